//! After the faults, while all is well, the master of the acting scheduler vanishes without a word: the next pod is bound
//! within two seconds, whatever the lease's duration.

use std::time::Duration;

use keelstone_checkers::Violation;
use keelstone_client::{DeleteOptions, DynamicObject};
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{
    Scenario,
    workloads::{rivals, web},
};

const INVARIANT: &str = "fail-over in time";
const BOUND_WITHIN: Duration = Duration::from_secs(2);
const OUTAGE: Duration = Duration::from_secs(3);
/// The last faults' leases have run out by then, and all members follow the store's leader.
const CALM: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const POD: &str = "after-fail-over";

/// # Errors
/// A pod that was bound too late.
pub async fn check(scenario: &Scenario) -> Result<(), Violation> {
    if scenario.masters.iter().any(|master| scenario.shared.is_away(master)) {
        return Ok(());
    }
    sleep(CALM).await;
    let fail = |story: String| Violation::new(INVARIANT, story);
    let lease = rivals::leases(&scenario.user(0)).get(rivals::SCHEDULER).await.map_err(|e| fail(e.to_string()))?;
    let holder = lease.0["spec"]["holderIdentity"].as_str().unwrap_or_default();
    let (lost, others): (Vec<_>, Vec<_>) = scenario.masters.iter().partition(|master| holder.starts_with(*master));
    let lost = lost.first().ok_or_else(|| fail(format!("no master holds the scheduler's lease, but {holder:?}")))?;
    let pods = web::api(&scenario.user_at(others[0]), "", "pods");
    let spec = json!({"containers": [{"name": "web", "image": "web:1"}], "terminationGracePeriodSeconds": 0});
    let pod = DynamicObject(json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": POD}, "spec": spec}));
    let begun = Instant::now();
    scenario.shared.ask_outage(lost, OUTAGE);
    let bound = async {
        loop {
            sleep(POLL_INTERVAL).await;
            match pods.get_opt(POD).await {
                Ok(Some(pod)) if pod.0["spec"]["nodeName"].is_string() => return,
                // A creation that fails is repeated in the next round.
                Ok(None) => drop(pods.create(&pod).await),
                _ => {}
            }
        }
    };
    timeout(BOUND_WITHIN, bound).await.map_err(|_| {
        fail(format!("{BOUND_WITHIN:?} after {lost} had vanished with the scheduler, no pod was bound"))
    })?;
    scenario.shared.saw("master_lost");
    sleep_until(begun + OUTAGE).await;
    pods.delete(POD, &DeleteOptions::default()).await.map(drop).map_err(|e| fail(e.to_string()))
}
