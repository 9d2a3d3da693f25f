use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use keelstone_env::Backoff;
use keelstone_runtime::devices::names_of;
use tokio::time::Instant;

use crate::{
    constants::{BACKOFF_MS_MAX, BACKOFF_MS_MIN, EARLY_FAILURES_MAX, UNSCHEDULABLE_S_MAX},
    pod_info::PodInfo,
};

/// Pods are ordered by priority (highest first), then by arrival.
type Rank = (Reverse<i32>, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Active,
    /// The pod waits until this time.
    Backoff(Instant),
    /// The pod waits for a change in the cluster, at most until this time.
    Unschedulable(Instant),
    /// The pod is in a scheduling cycle. The number counts the cluster's changes before the pod was popped.
    Taken(u64),
}

struct Entry {
    pod: Arc<PodInfo>,
    rank: Rank,
    attempts: u32,
    first_attempt: Instant,
    /// The pod is not tried before this time.
    not_before: Instant,
    stage: Stage,
}

/// The scheduling queue: pending pods that are active, in back-off or unschedulable. It reads no clock: the
/// caller passes the time in.
#[derive(Default)]
pub struct Queue {
    entries: BTreeMap<String, Entry>,
    active: BTreeSet<(Rank, String)>,
    timed: BTreeSet<(Instant, String)>,
    /// The pods that wait for a change in the cluster.
    unschedulable: BTreeSet<String>,
    /// The unschedulable pods that have affinity or spread constraints, and so depend on where other pods run.
    sociable: BTreeSet<String>,
    /// The pods in back-off that a change may have helped. The others are there because a request has failed.
    released: BTreeSet<(Rank, String)>,
    /// The attempts that have found no node since the last change.
    failures: usize,
    arrivals: u64,
    /// The number of changes in the cluster that may have made room for pods.
    changes: u64,
}

impl Queue {
    /// Adds a new pod, or updates a known pod. An unschedulable pod is retried if its requirements have changed.
    pub fn add(&mut self, pod: Arc<PodInfo>, now: Instant) {
        let Some(entry) = self.entries.get_mut(&pod.key) else {
            self.arrivals += 1;
            let rank = (Reverse(pod.priority()), self.arrivals);
            let key = pod.key.clone();
            self.active.insert((rank, key.clone()));
            self.entries.insert(
                key,
                Entry { pod, rank, attempts: 0, first_attempt: now, not_before: now, stage: Stage::Active },
            );
            return;
        };
        let changed = entry.pod.spec() != pod.spec()
            || entry.pod.labels() != pod.labels()
            || names_of(&entry.pod.pod) != names_of(&pod.pod);
        let another = entry.pod.uid() != pod.uid();
        let key = pod.key.clone();
        entry.pod = pod;
        if another {
            entry.attempts = 0;
            entry.not_before = now;
        }
        match entry.stage {
            Stage::Unschedulable(_) if changed || another => self.release(&key, now),
            // The scheduler is deciding on an outdated state of the pod.
            Stage::Taken(_) if changed || another => entry.stage = Stage::Taken(u64::MAX),
            _ => {}
        }
    }

    /// Forgets a pod that was deleted or placed.
    pub fn remove(&mut self, key: &str) {
        if let Some(entry) = self.entries.remove(key) {
            self.unlink(key, entry.rank, entry.stage);
        }
    }

    fn unlink(&mut self, key: &str, rank: Rank, stage: Stage) {
        match stage {
            Stage::Active => drop(self.active.remove(&(rank, key.to_owned()))),
            Stage::Backoff(at) => {
                self.timed.remove(&(at, key.to_owned()));
                self.released.remove(&(rank, key.to_owned()));
            }
            Stage::Unschedulable(at) => {
                self.timed.remove(&(at, key.to_owned()));
                self.unschedulable.remove(key);
                self.sociable.remove(key);
            }
            Stage::Taken(_) => {}
        }
    }

    fn put(&mut self, key: &str, stage: Stage) {
        let Some(entry) = self.entries.get_mut(key) else { return };
        let (rank, old) = (entry.rank, std::mem::replace(&mut entry.stage, stage));
        let spread = entry.pod.pod.spec.as_ref().and_then(|spec| spec.topology_spread_constraints.as_ref());
        let is_sociable = entry.pod.affinity.is_some() || spread.is_some();
        self.unlink(key, rank, old);
        match stage {
            Stage::Active => drop(self.active.insert((rank, key.to_owned()))),
            Stage::Backoff(at) => drop(self.timed.insert((at, key.to_owned()))),
            Stage::Unschedulable(at) => {
                self.timed.insert((at, key.to_owned()));
                self.unschedulable.insert(key.to_owned());
                if is_sociable {
                    self.sociable.insert(key.to_owned());
                }
            }
            Stage::Taken(_) => {}
        }
    }

    /// Makes a pod active, or lets the pod wait for the rest of its back-off.
    fn back_off(&mut self, key: &str, now: Instant) {
        if let Some(not_before) = self.entries.get(key).map(|entry| entry.not_before) {
            self.put(key, if not_before > now { Stage::Backoff(not_before) } else { Stage::Active });
        }
    }

    /// [`Queue::back_off`] for a pod that a change may have helped.
    fn release(&mut self, key: &str, now: Instant) {
        self.back_off(key, now);
        self.failures = 0;
        if let Some(entry) = self.entries.get(key).filter(|entry| entry.stage != Stage::Active) {
            self.released.insert((entry.rank, key.to_owned()));
        }
    }

    /// If no pod is active, ends the back-off of the first pod that a change may have helped.
    pub fn end_a_backoff(&mut self) {
        let is_worthwhile = self.active.is_empty() && self.failures < EARLY_FAILURES_MAX;
        if let Some((_, key)) = self.released.first().filter(|_| is_worthwhile).cloned() {
            self.put(&key, Stage::Active);
        }
    }

    /// Wakes the pods whose wait is over.
    fn wake(&mut self, now: Instant) {
        while let Some((_, key)) = self.timed.first().filter(|(at, _)| *at <= now).cloned() {
            self.put(&key, Stage::Active);
        }
    }

    /// Takes the next pod to place; [`Queue::failed`], [`Queue::retry`] or [`Queue::remove`] must follow.
    pub fn pop(&mut self, now: Instant) -> Option<Arc<PodInfo>> {
        self.wake(now);
        let (_, key) = self.active.first().cloned()?;
        self.put(&key, Stage::Taken(self.changes));
        let entry = self.entries.get_mut(&key)?;
        if entry.attempts == 0 {
            entry.first_attempt = now;
        }
        entry.attempts = entry.attempts.saturating_add(1);
        entry.not_before = now + backoff(entry.attempts);
        Some(entry.pod.clone())
    }

    /// How often a pod has been popped, and when first.
    pub fn attempts(&self, key: &str) -> Option<(u32, Instant)> {
        self.entries.get(key).map(|entry| (entry.attempts, entry.first_attempt))
    }

    /// Marks the pod as unschedulable. It waits for a change, unless the cluster has changed since it was popped.
    pub fn failed(&mut self, key: &str, now: Instant) {
        match self.entries.get(key).map(|entry| entry.stage) {
            Some(Stage::Taken(changes)) if changes == self.changes => {
                self.put(key, Stage::Unschedulable(now + Duration::from_secs(UNSCHEDULABLE_S_MAX)));
            }
            Some(Stage::Taken(_)) => self.release(key, now),
            _ => {}
        }
        self.failures += 1;
    }

    /// Retries an unschedulable pod that has lost its nominated node to another pod.
    pub fn nomination_lost(&mut self, key: &str, now: Instant) {
        if matches!(self.entries.get(key).map(|entry| entry.stage), Some(Stage::Unschedulable(_))) {
            self.release(key, now);
        }
    }

    /// Retries a pod after its back-off, because its binding or preemption failed.
    pub fn retry(&mut self, key: &str, now: Instant) {
        if matches!(self.entries.get(key).map(|entry| entry.stage), Some(Stage::Taken(_))) {
            self.back_off(key, now);
        }
    }

    /// Releases all unschedulable pods, because a change in the cluster may have made room.
    pub fn cluster_changed(&mut self, now: Instant) {
        self.changes += 1;
        self.failures = 0;
        while let Some(key) = self.unschedulable.pop_first() {
            self.release(&key, now);
        }
    }

    /// Retries the pods with affinity or spread constraints, which a newly bound pod may satisfy.
    pub fn pod_arrived(&mut self, now: Instant) {
        while let Some(key) = self.sociable.pop_first() {
            self.release(&key, now);
        }
    }

    pub fn keys(&self) -> Vec<String> {
        self.entries.keys().cloned().collect()
    }

    pub fn has_ready(&mut self, now: Instant) -> bool {
        self.wake(now);
        !self.active.is_empty()
    }

    /// The time at which the next waiting pod becomes active without a change in the cluster.
    pub fn next_wake(&self) -> Option<Instant> {
        self.timed.first().map(|(at, _)| *at)
    }

    /// How many pods are active, in back-off and unschedulable (the figures of `scheduler_pending_pods`).
    pub fn pending(&self) -> (usize, usize, usize) {
        (self.active.len(), self.timed.len() - self.unschedulable.len(), self.unschedulable.len())
    }
}

fn backoff(attempts: u32) -> Duration {
    Backoff::from_millis(BACKOFF_MS_MIN, BACKOFF_MS_MAX).nth(attempts.saturating_sub(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelstone_client::Object;
    use serde_json::json;

    fn pod(name: &str, priority: i32) -> Arc<PodInfo> {
        let pod = json!({"metadata": {"name": name, "namespace": "n", "uid": name}, "spec": {"containers": [], "priority": priority}});
        Arc::new(PodInfo::new(Arc::new(serde_json::from_value(pod).unwrap())))
    }

    fn popped(queue: &mut Queue, now: Instant) -> Option<String> {
        queue.pop(now).map(|pod| pod.pod.name().to_owned())
    }

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn priority_then_arrival() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        for (name, priority) in [("a", 0), ("b", 5), ("c", 5), ("d", -1)] {
            queue.add(pod(name, priority), now);
        }
        let order: Vec<_> = std::iter::from_fn(|| popped(&mut queue, now)).collect();
        assert_eq!(order, ["b", "c", "a", "d"]);
    }

    #[tokio::test(start_paused = true)]
    async fn what_does_not_fit_waits_for_a_change_and_its_backoff() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        queue.add(pod("a", 0), now);
        popped(&mut queue, now);
        queue.failed("n/a", now);
        assert_eq!(popped(&mut queue, now + 5 * SECOND), None);
        assert_eq!(queue.pending(), (0, 0, 1));
        queue.cluster_changed(now);
        assert_eq!((popped(&mut queue, now), queue.pending()), (None, (0, 1, 0)));
        assert_eq!(popped(&mut queue, now + SECOND).as_deref(), Some("a"));
        // A change while the decision is being made counts, and the back-off doubles.
        queue.cluster_changed(now + SECOND);
        queue.failed("n/a", now + SECOND);
        assert_eq!(popped(&mut queue, now + 2 * SECOND), None);
        assert_eq!(popped(&mut queue, now + 3 * SECOND).as_deref(), Some("a"));
        queue.failed("n/a", now + 3 * SECOND);
        assert_eq!(popped(&mut queue, now + SECOND * 303).as_deref(), Some("a"));
        assert_eq!(backoff(1), SECOND);
        assert_eq!(backoff(u32::MAX), 10 * SECOND);
    }

    #[tokio::test(start_paused = true)]
    async fn each_change_allows_a_limited_number_of_early_failures_and_none_after_an_error() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        queue.add(pod("refused", 1), now);
        popped(&mut queue, now);
        queue.retry("n/refused", now);
        let names: Vec<_> = (0..=EARLY_FAILURES_MAX).map(|number| number.to_string()).collect();
        names.iter().for_each(|name| queue.add(pod(name, 0), now));
        let fail_all = |queue: &mut Queue| {
            let fail = || {
                queue.end_a_backoff();
                popped(queue, now).inspect(|name| queue.failed(&format!("n/{name}"), now))
            };
            std::iter::from_fn(fail).collect::<Vec<_>>()
        };
        assert_eq!(fail_all(&mut queue), names);
        for _ in 0..2 {
            queue.cluster_changed(now);
            assert_eq!(fail_all(&mut queue), names[..EARLY_FAILURES_MAX]);
        }
        assert_eq!(queue.pending(), (0, 2, EARLY_FAILURES_MAX));
    }

    #[tokio::test(start_paused = true)]
    async fn a_changed_pod_is_tried_again_but_a_changed_status_is_not_enough() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        queue.add(pod("a", 0), now);
        popped(&mut queue, now);
        queue.failed("n/a", now);
        queue.add(pod("a", 0), now);
        assert_eq!(queue.pending(), (0, 0, 1));
        queue.add(pod("a", 1), now);
        assert_eq!(queue.pending(), (0, 1, 0));
        queue.remove("n/a");
        assert_eq!((queue.pending(), queue.next_wake()), ((0, 0, 0), None));
    }
}
