//! Waits until the controllers have done all that a step gives them to do.

use std::time::Duration;

use tokio::time::{sleep, Instant};

use super::run::Run;
use crate::alike::Difference;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Clusters are at rest after this time without a change. Kubernetes' Job controller collects changes for a second.
const QUIET_TIME: Duration = Duration::from_millis(1_500);
/// Clusters that differ get this long without a change to agree.
const PATIENCE: Duration = Duration::from_secs(6);
/// Clusters that never come to rest are compared after this time.
const STEP_TIME_MAX: Duration = Duration::from_secs(60);

/// Waits until the clusters are at rest and `compare` finds nothing. Returns what it finds if that does not happen.
pub(super) async fn rest<'a, const N: usize>(
    runs: &mut [Run<'a>; N],
    compare: impl Fn(&mut [Run<'a>; N]) -> Vec<Difference>,
) -> Vec<Difference> {
    wait(runs, |runs| compare(runs).is_empty()).await;
    compare(runs)
}

/// Waits as long as for clusters that differ.
pub(super) async fn wait_out<const N: usize>(runs: &mut [Run<'_>; N]) {
    wait(runs, |_| false).await;
}

async fn wait<'a, const N: usize>(runs: &mut [Run<'a>; N], is_enough: impl Fn(&mut [Run<'a>; N]) -> bool) {
    let begun = Instant::now();
    let (mut versions, mut changed, mut was_asked) = (runs.each_ref().map(Run::versions), begun, false);
    while changed.elapsed() < PATIENCE && begun.elapsed() < STEP_TIME_MAX {
        sleep(POLL_INTERVAL).await;
        let now = runs.each_ref().map(Run::versions);
        if now != versions {
            (versions, changed, was_asked) = (now, Instant::now(), false);
        } else if changed.elapsed() >= QUIET_TIME && !std::mem::replace(&mut was_asked, true) && is_enough(runs) {
            return;
        }
    }
}
