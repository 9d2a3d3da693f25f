//! Counts the pods of a job that have ended, each exactly once, whatever is deleted meanwhile.
//!
//! A pod holds a finalizer until it is counted. First its uid enters the job's status, then the finalizer goes, then the uid leaves
//! the status and the counter grows: the controller that goes on after a crash finds in the status which pods are
//! counted.

use std::{collections::BTreeSet, sync::Arc};

use k8s_openapi::api::{
    batch::v1::{Job, UncountedTerminatedPods},
    core::v1::Pod,
};
use keelstone_client::Object;
use keelstone_env::bug::{self, Bug};

use super::{
    indexes::Indexes,
    pods::{self, End},
};
use crate::constants::UNCOUNTED_PODS_MAX;

#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// Pods, or indexes, that have succeeded.
    pub succeeded: i32,
    pub failed: i32,
    /// The parts of the two above that are counters in the status already.
    pub settled: (i32, i32),
    pub uncounted: UncountedTerminatedPods,
    pub completed: Indexes,
    pub failed_indexes: Indexes,
    /// Pods that may still do their work.
    pub active: Vec<Arc<Pod>>,
    /// Pods that are being deleted and have not ended.
    pub terminating: i32,
    /// Pods whose finalizer goes once the status is written.
    pub release: Vec<Arc<Pod>>,
    /// The name of a pod for which the policy ends the job.
    pub fatal: Option<String>,
}

pub fn count(job: &Job, all: &[Arc<Pod>]) -> Counts {
    let status = job.status.clone().unwrap_or_default();
    let spec = job.spec.clone().unwrap_or_default();
    let tracked: BTreeSet<&str> = all.iter().filter(|pod| pods::is_tracked(pod)).map(|pod| pod.uid()).collect();
    let old = status.uncounted_terminated_pods.unwrap_or_default();
    let split = |uids: Option<Vec<String>>| -> (BTreeSet<String>, i32) {
        let (held, free): (BTreeSet<String>, BTreeSet<String>) = uids
            .into_iter()
            .flatten()
            .partition(|uid| tracked.contains(uid.as_str()) && !bug::planted(Bug::DoubleCount));
        (held, number(free.len()))
    };
    let ((mut succeeded, more_succeeded), (mut failed, more_failed)) = (split(old.succeeded), split(old.failed));
    let settled = (
        status.succeeded.unwrap_or(0).saturating_add(more_succeeded),
        status.failed.unwrap_or(0).saturating_add(more_failed),
    );
    let mut counts = Counts {
        completed: Indexes::parse(status.completed_indexes.as_deref().unwrap_or("")),
        failed_indexes: Indexes::parse(status.failed_indexes.as_deref().unwrap_or("")),
        settled,
        ..Counts::default()
    };
    let completions = spec.completions.unwrap_or(0);
    let is_index = |index: &i32| (0..completions).contains(index);
    // The job may have been made smaller.
    counts.completed.truncate(completions);
    counts.failed_indexes.truncate(completions);
    for pod in all {
        if pod.is_terminating() && !crate::common::pods::is_finished(pod) {
            counts.terminating += 1;
        }
        let Some(end) = pods::end(job, pod) else {
            if !pod.is_terminating() {
                counts.active.push(pod.clone());
            }
            continue;
        };
        let is_counted = succeeded.contains(pod.uid()) || failed.contains(pod.uid());
        if !pods::is_tracked(pod) || (!is_counted && succeeded.len() + failed.len() >= UNCOUNTED_PODS_MAX) {
            continue;
        }
        counts.release.push(pod.clone());
        if is_counted {
            continue;
        }
        let index = pods::index(pod).filter(is_index);
        match (end, pods::is_indexed(job)) {
            (End::Succeeded, true) => counts.completed.extend(index),
            (End::Succeeded, false) => drop(succeeded.insert(pod.uid().to_owned())),
            (End::Failed, is_indexed) => {
                let action = pods::action(job, pod);
                if action == "FailJob" {
                    counts.fatal.get_or_insert_with(|| pod.name().to_owned());
                }
                if action != "Ignore" {
                    failed.insert(pod.uid().to_owned());
                }
                let limit = spec.backoff_limit_per_index;
                let is_last = limit.is_some_and(|limit| pods::failures_before(pod) >= limit);
                if is_indexed && (action == "FailIndex" || is_last && action != "Ignore") {
                    counts.failed_indexes.extend(index);
                }
            }
        }
    }
    counts.failed_indexes.remove_all(&counts.completed);
    counts.succeeded = match pods::is_indexed(job) {
        true => number(counts.completed.count()),
        false => settled.0.saturating_add(number(succeeded.len())),
    };
    counts.failed = settled.1.saturating_add(number(failed.len()));
    let list = |uids: BTreeSet<String>| (!uids.is_empty()).then(|| uids.into_iter().collect());
    counts.uncounted = UncountedTerminatedPods { succeeded: list(succeeded), failed: list(failed) };
    counts
}

pub fn number(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}
