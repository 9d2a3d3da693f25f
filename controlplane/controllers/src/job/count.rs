//! Counts the pods of a job that have ended, each exactly once, whatever is deleted meanwhile.
//!
//! A pod holds a finalizer until it is counted. First its uid enters the job's status, then the finalizer goes, then the uid leaves
//! the status and the counter grows: the controller that goes on after a crash finds in the status which pods are
//! counted.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use k8s_openapi::api::{
    batch::v1::{Job, UncountedTerminatedPods},
    core::v1::Pod,
};
use keelstone_client::Object;
use keelstone_env::bug::{self, Bug};

use super::{
    indexes::Indexes,
    pods::{self, End},
    policy,
};
use crate::{common::pods as all_pods, constants::UNCOUNTED_PODS_MAX};

#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// Pods, or indexes, that have succeeded.
    pub succeeded: i32,
    pub failed: i32,
    /// The parts of the two above that are counters in the status already.
    pub settled: (i32, i32),
    /// The UIDs of the succeeded and of the failed pods that are not in those counters yet.
    uncounted: (BTreeSet<String>, BTreeSet<String>),
    pub completed: Indexes,
    pub failed_indexes: Indexes,
    /// Pods that may still do their work.
    pub active: Vec<Arc<Pod>>,
    /// Pods that are being deleted and have not ended.
    pub terminating: i32,
    /// Pods whose finalizer goes once the status is written.
    pub release: Vec<Arc<Pod>>,
    /// With `backoffLimitPerIndex`, the last failed pod of each index that waits for a new one. It keeps its finalizer
    /// until then, because only its annotations say how often the index has failed.
    pub unreplaced: BTreeMap<i32, Arc<Pod>>,
}

pub fn count(job: &Job, all: &[Arc<Pod>]) -> Counts {
    let mut counts = from_status(job, all);
    counts.active = all.iter().filter(|pod| all_pods::is_active(pod)).cloned().collect();
    counts.terminating = number(all.iter().filter(|pod| pod.is_terminating() && !all_pods::is_finished(pod)).count());
    let tracked = all.iter().filter(|pod| pods::is_tracked(pod));
    let ended: Vec<(&Arc<Pod>, End)> = tracked.filter_map(|pod| Some((pod, pods::end(job, pod)?))).collect();
    counts.note_indexes(job, &ended);
    let mut waiting = 0;
    for (pod, end) in ended {
        let unreplaced = pods::index(pod).and_then(|index| counts.unreplaced.get(&index));
        if unreplaced.is_some_and(|unreplaced| Arc::ptr_eq(unreplaced, pod)) && !counts.has(pod) {
            waiting += i32::from(policy::action(job, pod) != "Ignore");
        } else {
            counts.add(job, pod, end);
        }
    }
    counts.succeeded = match pods::is_indexed(job) {
        true => number(counts.completed.count()),
        false => counts.settled.0.saturating_add(number(counts.uncounted.0.len())),
    };
    counts.failed = counts.settled.1.saturating_add(number(counts.uncounted.1.len())).saturating_add(waiting);
    counts
}

/// What the status has counted. A pod that has lost its finalizer moves from its list to its counter.
fn from_status(job: &Job, all: &[Arc<Pod>]) -> Counts {
    let status = job.status.clone().unwrap_or_default();
    let tracked: BTreeSet<&str> = all.iter().filter(|pod| pods::is_tracked(pod)).map(|pod| pod.uid()).collect();
    let split = |counter: Option<i32>, uids: Option<Vec<String>>| -> (i32, BTreeSet<String>) {
        let (held, free): (BTreeSet<String>, BTreeSet<String>) = uids
            .into_iter()
            .flatten()
            .partition(|uid| tracked.contains(uid.as_str()) && !bug::planted(Bug::DoubleCount));
        (counter.unwrap_or(0).saturating_add(number(free.len())), held)
    };
    let old = status.uncounted_terminated_pods.unwrap_or_default();
    let (succeeded, failed) = (split(status.succeeded, old.succeeded), split(status.failed, old.failed));
    let indexes = |text: Option<String>| {
        let mut indexes = Indexes::parse(&text.unwrap_or_default());
        // The job may have been made smaller.
        indexes.truncate(job.spec.as_ref().and_then(|spec| spec.completions).unwrap_or(0));
        indexes
    };
    Counts {
        completed: indexes(status.completed_indexes),
        failed_indexes: indexes(status.failed_indexes),
        settled: (succeeded.0, failed.0),
        uncounted: (succeeded.1, failed.1),
        ..Counts::default()
    }
}

impl Counts {
    /// The job is over, and waits for no pod's result. The pods that it interrupts have failed only if the job has.
    pub fn close(&mut self, job: &Job, all: &[Arc<Pod>], has_failed: bool) {
        let released: BTreeSet<String> = self.release.iter().map(|pod| pod.uid().to_owned()).collect();
        for pod in all.iter().filter(|pod| pods::is_tracked(pod) && !released.contains(pod.uid())) {
            match pods::end(job, pod).or(has_failed.then_some(End::Failed)) {
                Some(end) => self.add(job, pod, end),
                None => self.release.push(pod.clone()),
            }
        }
    }

    pub fn uncounted(&self) -> UncountedTerminatedPods {
        let list = |uids: &BTreeSet<String>| (!uids.is_empty()).then(|| uids.iter().cloned().collect());
        UncountedTerminatedPods { succeeded: list(&self.uncounted.0), failed: list(&self.uncounted.1) }
    }

    fn has(&self, pod: &Pod) -> bool {
        self.uncounted.0.contains(pod.uid()) || self.uncounted.1.contains(pod.uid())
    }

    /// Counts and releases a pod, unless the status has no room for it yet.
    fn add(&mut self, job: &Job, pod: &Arc<Pod>, end: End) {
        if !self.has(pod) {
            if self.uncounted.0.len() + self.uncounted.1.len() >= UNCOUNTED_PODS_MAX {
                return;
            }
            let (is_indexed, uid) = (pods::is_indexed(job), pod.uid().to_owned());
            let is_foreign = is_indexed && pods::own_index(job, pod).is_none();
            match end {
                End::Succeeded if !is_indexed => _ = self.uncounted.0.insert(uid),
                End::Failed if !is_foreign && policy::action(job, pod) != "Ignore" => _ = self.uncounted.1.insert(uid),
                _ => {}
            }
        }
        self.release.push(pod.clone());
    }

    fn note_indexes(&mut self, job: &Job, ended: &[(&Arc<Pod>, End)]) {
        let with_index = |wanted: End| {
            let pods = ended.iter().filter(move |(_, end)| *end == wanted);
            pods.filter_map(|(pod, _)| Some((pods::own_index(job, pod)?, *pod)))
        };
        self.completed.extend(with_index(End::Succeeded).map(|(index, _)| index));
        let Some(limit) = job.spec.as_ref().and_then(|spec| spec.backoff_limit_per_index) else { return };
        let is_last = |pod: &Pod| match policy::action(job, pod) {
            "FailIndex" => true,
            "Ignore" => false,
            _ => i64::from(pods::failures_before(pod)) >= limit.into(),
        };
        self.failed_indexes.extend(with_index(End::Failed).filter(|(_, pod)| is_last(pod)).map(|(index, _)| index));
        self.failed_indexes.remove_all(&self.completed);
        let busy: BTreeSet<i32> = self.active.iter().filter_map(|pod| pods::index(pod)).collect();
        for (index, pod) in with_index(End::Failed) {
            let is_open =
                !busy.contains(&index) && !self.completed.contains(index) && !self.failed_indexes.contains(index);
            let is_later = |known: &Arc<Pod>| pods::tries_before(pod) >= pods::tries_before(known);
            if is_open && self.unreplaced.get(&index).is_none_or(is_later) {
                self.unreplaced.insert(index, pod.clone());
            }
        }
    }
}

pub fn number(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}
