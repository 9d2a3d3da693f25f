//! The pause before a failed pod is replaced. It doubles with each further failure.

use std::{sync::Arc, time::Duration};

use k8s_openapi::{
    api::{batch::v1::Job, core::v1::Pod},
    jiff::{SignedDuration, Timestamp},
};
use keelstone_client::Object;
use keelstone_env::Backoff;

use super::pods::{self, End};
use crate::{
    common::{clock, pods as all_pods},
    constants::{JOB_BACKOFF_S, JOB_BACKOFF_S_MAX, JOB_FAILURES_KEPT_MAX},
};

/// A Job's latest failures since its last success. They are kept in memory, because failed pods may be deleted.
#[derive(Clone, Debug, Default)]
pub struct Failures {
    last_success: Option<Timestamp>,
    /// The time and the pod's UID, oldest first.
    latest: Vec<(Timestamp, String)>,
}

impl Failures {
    /// Notes the pods that have ended. Seeing a pod again changes nothing.
    pub fn note(&mut self, job: &Job, all: &[Arc<Pod>]) {
        // A terminating pod without the finalizer is noted already, or was deleted by the Job and has not failed.
        for pod in all.iter().filter(|pod| pods::is_tracked(pod) || !pod.is_terminating()) {
            match pods::end(job, pod) {
                Some(End::Succeeded) => self.last_success = self.last_success.max(Some(ended_at(pod))),
                Some(End::Failed) if self.latest.iter().all(|(_, uid)| uid != pod.uid()) => {
                    self.latest.push((ended_at(pod), pod.uid().to_owned()));
                    self.latest.sort();
                    self.latest.drain(..self.latest.len().saturating_sub(JOB_FAILURES_KEPT_MAX));
                }
                _ => {}
            }
        }
        self.latest.retain(|(time, _)| Some(*time) > self.last_success);
    }

    pub fn pause(&self, now: Timestamp) -> Duration {
        let earlier = u32::try_from(self.latest.len().saturating_sub(1)).unwrap_or(u32::MAX);
        self.latest.last().map_or(Duration::ZERO, |(time, _)| pause(earlier, *time, now))
    }
}

/// With `backoffLimitPerIndex`, the pause of the index whose last pod was `failed`.
pub fn pause_of_index(failed: &Pod, now: Timestamp) -> Duration {
    pause(pods::tries_before(failed), ended_at(failed), now)
}

fn pause(earlier_failures: u32, failed_at: Timestamp, now: Timestamp) -> Duration {
    let whole = Backoff::from_secs(JOB_BACKOFF_S, JOB_BACKOFF_S_MAX).nth(earlier_failures);
    whole.saturating_sub(clock::between(failed_at, now))
}

/// When the pod's last container exited, or else the best sign of when it stopped working.
fn ended_at(pod: &Pod) -> Timestamp {
    let containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let exits =
        containers.map(|container| Some(container.state.as_ref()?.terminated.as_ref()?.finished_at.as_ref()?.0));
    let exited = exits.collect::<Option<Vec<_>>>().and_then(|exits| exits.into_iter().max());
    let unready = all_pods::condition(pod, "Ready").filter(|ready| ready.status == "False");
    let deleted = || {
        let grace = SignedDuration::from_secs(pod.metadata.deletion_grace_period_seconds.unwrap_or(0));
        pod.metadata.deletion_timestamp.as_ref()?.0.checked_sub(grace).ok()
    };
    let ended = exited.or(unready.and_then(|ready| Some(ready.last_transition_time.as_ref()?.0))).or_else(deleted);
    ended.or(pod.metadata.creation_timestamp.as_ref().map(|time| time.0)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_failures_that_are_kept_reach_the_longest_pause() {
        let (mut failures, now) = (Failures::default(), Timestamp::UNIX_EPOCH);
        let pauses = (0..=JOB_FAILURES_KEPT_MAX).map(|uid| {
            let pod = json!({"metadata": {"uid": uid.to_string()}, "status": {"phase": "Failed"}});
            // The pods before it are gone.
            let pods = [Arc::new(serde_json::from_value(pod).unwrap())];
            (0..2).for_each(|_| failures.note(&Job::default(), &pods));
            failures.pause(now).as_secs()
        });
        assert_eq!(pauses.collect::<Vec<_>>(), [10, 20, 40, 80, 160, 320, 600, 600]);
        assert_eq!(failures.latest.len(), JOB_FAILURES_KEPT_MAX);
    }
}
