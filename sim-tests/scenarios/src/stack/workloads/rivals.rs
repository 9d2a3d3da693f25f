//! (12) Whoever writes the Lease of a fenced holder ends its term, at any moment: an operator who clears the holder, and
//! a scheduler or controllers of their own process, which are not fenced and have to be waited out.

use std::time::Duration;

use keelstone_client::{CancellationToken, Client, DynamicApi, LeaderConfig, Object, TcpOptions};
use keelstone_env::Random;
use keelstone_machinery::{
    fence::{FENCE_ANNOTATION, FencingToken},
    gvk::GroupVersionResource,
};
use keelstone_runtime::run_when_leader;
use keelstone_scheduler::SchedulerConfig;
use tokio::{task::JoinHandle, time::sleep};

use super::Workload;
use crate::stack::{CLIENT, Scenario, master};

pub const NAME: &str = "rivals";
pub const SCHEDULER: &str = "kube-scheduler";
pub const CONTROLLERS: &str = "kube-controller-manager";
const PAUSE_MS_MAX: u64 = 4_000;
/// A rival stands for election for up to this.
const RIVAL_MS_MAX: u64 = 8_000;
const RIVAL_PERCENT: u64 = 30;

pub struct Rivals;

impl Workload for Rivals {
    fn name(&self) -> &'static str {
        NAME
    }

    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>> {
        [SCHEDULER, CONTROLLERS].map(|lease| tokio::spawn(run(scenario.clone(), lease))).into()
    }
}

pub fn leases(client: &Client) -> DynamicApi {
    client.dynamic(&GroupVersionResource::new("coordination.k8s.io", "v1", "leases")).within("kube-system")
}

async fn run(scenario: Scenario, lease: &'static str) {
    let (random, api) = (scenario.random(lease), leases(&scenario.user(0)));
    for round in 0.. {
        sleep(Duration::from_millis(random.below(PAUSE_MS_MAX))).await;
        if !scenario.effort.goes_on() {
            return;
        }
        let rival = random.chance(RIVAL_PERCENT).then(|| format!("{CLIENT}_{round}"));
        if seize(&api, lease, rival.as_deref().unwrap_or_default()).await.is_some() {
            scenario.shared.saw("leases_seized");
        }
        if let Some(rival) = rival {
            stand(&scenario, lease, &rival, Duration::from_millis(random.below(RIVAL_MS_MAX))).await;
        }
    }
}

/// Names another holder if the present one is fenced, and leaves the annotation as client-go would.
async fn seize(api: &DynamicApi, name: &str, holder: &str) -> Option<()> {
    let mut lease = api.get(name).await.ok()?;
    let token = FencingToken::parse(lease.annotation(FENCE_ANNOTATION)?)?;
    let spec = &mut lease.0["spec"];
    token.is_of(spec["holderIdentity"].as_str()?, spec["leaseTransitions"].as_u64().unwrap_or(0)).then_some(())?;
    (spec["holderIdentity"], spec["leaseTransitions"]) = (holder.into(), (token.epoch + 1).into());
    api.update(&lease).await.ok().map(drop)
}

/// Runs a candidate without a fence, which then dies without giving the lease back.
async fn stand(scenario: &Scenario, lease: &str, identity: &str, lasting: Duration) {
    let addresses = master::api_addresses(&scenario.masters, &scenario.masters[0]);
    let options = TcpOptions::new(addresses).tls(master::client_tls(&format!("system:{lease}"), &[]));
    let client = Client::tcp(&scenario.env, options).expect("valid addresses").named(lease);
    let election = master::election(&scenario.plan.knobs);
    let config = LeaderConfig {
        lease_s: election.lease_s,
        renew_deadline: election.renew_deadline,
        retry_period: election.retry_period,
        release_on_stop: false,
        ..LeaderConfig::new("kube-system", lease, identity)
    };
    let work = |context| async move {
        match lease {
            SCHEDULER => Box::pin(keelstone_scheduler::run(context, SchedulerConfig::default())).await,
            _ => Box::pin(keelstone_controllers::run(context, master::controllers(&scenario.plan.knobs))).await,
        }
    };
    let stop = CancellationToken::new();
    let die = async {
        sleep(lasting).await;
        stop.cancel();
    };
    tokio::join!(run_when_leader(&client, config, &stop, work), die);
}
