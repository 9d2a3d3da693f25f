//! Waits until the controllers have done all that a step gives them to do.

use std::time::Duration;

use super::run::Run;
use crate::{
    alike::Difference,
    rest::{Pace, Rest, Seen},
};

const PACE: Pace = Pace {
    poll_interval: Duration::from_millis(100),
    // Kubernetes' Job controller collects changes for a second.
    quiet_time: Duration::from_millis(1_500),
    patience: Duration::from_secs(6),
    step_time_max: Duration::from_secs(60),
};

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
    let mut rest = Rest::new(&PACE);
    loop {
        match rest.see(Some(runs.each_ref().map(Run::versions))) {
            Seen::Late => return,
            Seen::AtRest if is_enough(runs) => return,
            _ => rest.pause().await,
        }
    }
}
