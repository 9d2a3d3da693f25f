//! (29) After the faults, on slow hardware: scheduler and controllers scale a Deployment and keep their Leases, also
//! scale it without the master that led the store, and give up no worker but a dead one.

use std::time::Duration;

use keelstone_checkers::{Violation, objects, undisturbed};
use keelstone_client::ClientResult;
use keelstone_controllers::node_lifecycle::NodeLifecycleConfig;
use tokio::time::sleep;

use super::{Scenario, fault_hosts, node_loss, settle, workloads::web};
use crate::{
    constants::LIVENESS_TIME_MAX,
    faults::{Fault, Kind, Process},
    hardware::{Hardware, PROGRESS},
    simulation::Wish,
};

/// Longer than a holder may fail to renew its Lease, and than that Lease lasts.
const STEADY_TIME: Duration = Duration::from_secs(20);

/// # Errors
/// Work that is not done in time, and a worker or a Lease that is given up without a cause.
pub async fn check(scenario: &Scenario) -> Result<(), Violation> {
    let knobs = &scenario.plan.knobs;
    let settled = revision(scenario);
    set_hardware(scenario, knobs.hardware).await;
    scale(scenario, 2).await?;

    let steady_from = revision(scenario);
    scale(scenario, 4).await?;
    sleep(STEADY_TIME).await;
    let steady = steady_from..=revision(scenario);

    strike(scenario, Process::Kill, scenario.members.leader());
    scale(scenario, web::REPLICAS_MAX).await?;
    scenario.shared.wish(Wish::Heal);
    settle::settled(scenario).await?;
    let alive = settled..=revision(scenario);

    if knobs.node_loss > 0 {
        notices_a_dead_worker(scenario).await?;
    }
    set_hardware(scenario, Hardware::default()).await;
    settle::settled(scenario).await?;
    settle::read_log(scenario).await?;
    let changes = objects::changes(&scenario.log.events());
    undisturbed::check_workers(&changes, &alive)?;
    undisturbed::check_leaders(&changes, &steady)?;
    scenario.shared.saw("slow_cluster_worked");
    Ok(())
}

async fn scale(scenario: &Scenario, replicas: u64) -> Result<(), Violation> {
    let (hardware, client) = (scenario.shared.hardware(), scenario.user(0));
    let is_scaled = || async {
        let deployment = web::api(&client, "apps", "deployments").get(web::NAME).await?.0;
        if deployment["spec"]["replicas"] != replicas {
            web::scale(&client, replicas).await?;
        }
        let status = &deployment["status"];
        ClientResult::Ok(status["replicas"] == replicas && status["readyReplicas"] == replicas)
    };
    let bound = hardware.stretch(LIVENESS_TIME_MAX);
    let late = || Violation::new(PROGRESS, format!("no {replicas} ready replicas after {bound:?} ({hardware:?})"));
    node_loss::until(bound, is_scaled).await.map(drop).ok_or_else(late)
}

async fn notices_a_dead_worker(scenario: &Scenario) -> Result<(), Violation> {
    let node = scenario.workers.last().map(|worker| worker.node.clone()).unwrap_or_default();
    let bound = scenario.shared.hardware().stretch(NodeLifecycleConfig::default().grace_period + STEADY_TIME);
    strike(scenario, Process::PowerLoss, Some(node_loss::HOST.to_owned()));
    let noticed = node_loss::until(bound, || node_loss::is_not_ready(scenario, &node)).await;
    noticed.ok_or_else(|| Violation::new(PROGRESS, format!("{node} is still ready {bound:?} after it went away")))?;
    scenario.shared.wish(Wish::Heal);
    scenario.shared.saw("slow_node_lost");
    Ok(())
}

fn strike(scenario: &Scenario, kind: Process, host: Option<String>) {
    let (kind, hosts) = (Kind::Process(kind), host.into_iter().collect());
    scenario.shared.wish(Wish::Strike(Fault { at_ms: 0, for_ms: 0, kind, hosts, links: Vec::new(), amount: 0 }));
}

async fn set_hardware(scenario: &Scenario, hardware: Hardware) {
    scenario.shared.wish(Wish::Hardware(hardware, fault_hosts()));
    sleep(2 * scenario.plan.knobs.tick()).await;
}

/// The newest revision that a member has applied.
fn revision(scenario: &Scenario) -> i64 {
    scenario.members.all().values().map(|member| member.mvcc.revision()).max().unwrap_or(0)
}
