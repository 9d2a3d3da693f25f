//! Members of the store, and an operator who makes mistakes while the other faults go on: wrong folders and flags
//! ([`mistakes`]), changes of the membership ([`changes`]), recoveries and restores ([`disasters`]). After a mistake the
//! operator does what docs/guides/members.md says ([`admin`]).
//!
//! Checked: one cluster answers and has every acknowledged write (`lineage.rs`); a member ends only after a mistake, and
//! then names a reason; each cluster has one leader a term and equal states; the documented steps end in a whole cluster.
//!
//! No member can know of these, so the operator does none of them: a roll-back that keeps the birth times of files, and the
//! loss of more than a minority of the folders without a recovery or a restore. A mistake that only the answers of others
//! can reveal is made while all other faults pause.

mod admin;
mod changes;
mod clients;
mod disasters;
mod machines;
mod mistakes;

use std::{sync::Arc, time::Duration};

use keelstone_checkers::{Violation, lineage};
use keelstone_world::SeededRandom;

use crate::{
    Report,
    constants::*,
    effort::Effort,
    faults::{self, Act, Fault, Kind, Nemesis},
    plan::Plan,
    simulation::{self, Shared, Stage},
};
use admin::Admin;
use clients::Clients;
use machines::Machines;

/// The only workload.
pub const WORKLOAD: &str = "sets";
const CLIENT: &str = "client";
/// The hosts that may have a member.
const HOSTS: [&str; 5] = ["m1", "m2", "m3", "m4", "m5"];
/// A host that never has one: for another cluster, or the clone of a member.
const OUTSIDER: &str = "outsider";
/// No act begins after this. Acts wait for each other and for repairs, and the last one needs its time before the run ends.
const ACTS_TIME_MAX: Duration = SAFETY_TIME_MAX.saturating_sub(LIVENESS_TIME_MAX);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The hosts that faults may strike.
pub fn fault_hosts() -> faults::Hosts {
    faults::Hosts { masters: HOSTS.map(str::to_owned).to_vec(), workers: vec![], clients: vec![CLIENT.to_owned()] }
}

pub fn run(plan: &Arc<Plan>, shared: &Shared, report: &mut Report) -> Result<(), Violation> {
    let hosts = simulation::hosts(plan.seed, HOSTS.into_iter().chain([OUTSIDER, CLIENT]).map(str::to_owned));
    let mut sim = simulation::build(plan);
    let machines = Machines::new(plan, &hosts, shared);
    for host in HOSTS.into_iter().chain([OUTSIDER]) {
        let machines = machines.clone();
        sim.host(host, move || machines.clone().serve(host));
    }
    let clients =
        Clients { env: hosts[CLIENT].env(), machines: machines.clone(), effort: Effort::new(shared, plan, 1) };
    let (acts, others): (Vec<_>, Vec<_>) =
        plan.faults.iter().cloned().partition(|fault| matches!(fault.kind, Kind::Act(_)));
    let mut admin = Admin::new(clients.clone());
    sim.client(CLIENT, async move {
        if let Err(violation) = admin.work(&acts).await {
            admin.machines.shared.violated(violation);
        }
        Ok(())
    });
    let mut nemesis = Nemesis::new(plan.seed, hosts, machines.members.clone(), others);
    let driven = simulation::drive(&mut sim, &mut nemesis, shared, |now| machines.members.compare_states(now));
    report.faults.clone_from(nemesis.fired());
    report.idle_faults = nemesis.idle();
    report.simulated_s = sim.elapsed().as_secs_f64();
    [report.known, report.failed, report.unknown] = clients.effort.counts();
    report.operations = report.known + report.failed + report.unknown;
    // A broken history says more than the end of a host that it led to.
    lineage::check(&machines.history.borrow())?;
    driven
}

fn now() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}

impl Admin {
    async fn work(&mut self, acts: &[Fault]) -> Result<(), Violation> {
        for host in HOSTS {
            tokio::task::spawn_local(self.clients.clone().run(host));
        }
        self.in_time("the founding", async |admin| admin.found().await).await?;
        for fault in acts {
            tokio::time::sleep(Duration::from_millis(fault.at_ms).saturating_sub(now())).await;
            if now() > ACTS_TIME_MAX {
                break;
            }
            self.in_time(&fault.to_string(), async |admin| admin.act(fault).await).await?;
        }
        while self.clients.effort.goes_on() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.machines.shared.set_stage(Stage::LoadEnded);
        self.in_time("the last repair", async |admin| {
            admin.repair().await;
            for host in &admin.wanted {
                while !admin.clients.read(host).await {}
            }
        })
        .await
    }

    /// Faults may keep `work` from its end only for as long as they last.
    async fn in_time(&mut self, what: &str, work: impl AsyncFnOnce(&mut Self)) -> Result<(), Violation> {
        let time_max = FAULTS_TIME_MAX.saturating_sub(now()) + LIVENESS_TIME_MAX;
        let ended = tokio::time::timeout(time_max, work(self)).await;
        ended.map_err(|_| Violation::new("liveness", format!("the operator is stuck in {what}: {}", self.describe())))
    }

    async fn act(&mut self, fault: &Fault) {
        let Kind::Act(act) = fault.kind else { return };
        // Changes of the membership meet whatever the last act has left.
        if !matches!(act, Act::Add | Act::Remove | Act::Replace) {
            self.repair().await;
        }
        tracing::info!(at = ?now(), %fault, "the operator acts");
        self.random = SeededRandom::new(fault.amount.unsigned_abs());
        self.pause = Duration::from_millis(fault.for_ms);
        match act {
            Act::EmptyFolder => self.empty_folder().await,
            Act::OldFolder => self.old_folder().await,
            Act::ForeignFolder => self.foreign_folder().await,
            Act::StaleFlags => self.stale_flags().await,
            Act::StartTwice => self.start_twice().await,
            Act::Add => self.add().await,
            Act::Remove => self.remove().await,
            Act::Replace => self.replace().await,
            Act::Recover => self.recover().await,
            Act::Restore => self.restore().await,
            Act::NeedlessRecover => self.needless_recover().await,
            Act::NeedlessRestore => self.needless_restore().await,
        }
        self.machines.shared.wish(simulation::Wish::Count(fault.kind));
    }
}
