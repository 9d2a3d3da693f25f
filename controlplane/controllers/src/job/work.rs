//! The pods that a running Job creates and deletes.

use std::{cmp::Reverse, collections::BTreeSet, sync::Arc, time::Duration};

use k8s_openapi::{
    api::{batch::v1::Job, core::v1::Pod},
    jiff::Timestamp,
};

use super::{
    backoff::{self, Failures},
    count::Counts,
    finish,
    indexes::Indexes,
    plan::Plan,
    pods,
};
use crate::common::{burst, pods as all_pods};

pub fn work(plan: &mut Plan, job: &Job, counts: &Counts, all: &[Arc<Pod>], failures: &Failures, now: Timestamp) {
    let Some(spec) = &job.spec else { return };
    let amount = |number: i32| usize::try_from(number).unwrap_or(0);
    let wanted = match spec.completions {
        Some(completions) => amount(spec.parallelism.unwrap_or(1).min(completions.saturating_sub(counts.succeeded))),
        // The first success says that the queue is empty, and the other pods finish their work.
        None if counts.succeeded > 0 => counts.active.len(),
        None => amount(spec.parallelism.unwrap_or(1)),
    };
    plan.next = finish::time_left(job, now);
    plan.delete = surplus(job, &counts.active, wanted);
    let leaving = if pods::waits_for_end(job) { amount(counts.terminating) } else { 0 };
    let missing = wanted.saturating_sub(counts.active.len() + leaving).min(burst::copies_max(&spec.template));
    if missing == 0 || !plan.delete.is_empty() {
        return;
    }
    let indexes: Vec<Option<i32>> = match pods::is_indexed(job) {
        true => free_indexes(job, counts, all).take(missing).map(Some).collect(),
        false => vec![None; missing],
    };
    for index in indexes {
        let replaced = index.and_then(|index| counts.unreplaced.get(&index)).map(Arc::as_ref);
        let pause = match spec.backoff_limit_per_index {
            Some(_) => replaced.map_or(Duration::ZERO, |failed| backoff::pause_of_index(failed, now)),
            None => failures.pause(now),
        };
        match pause.is_zero() {
            true => plan.create.push(pods::new_pod(job, index, replaced)),
            false => plan.next = Some(plan.next.map_or(pause, |next| next.min(pause))),
        }
    }
}

/// The pods without an index of their own, and then the least advanced ones beyond the `wanted` number.
fn surplus(job: &Job, active: &[Arc<Pod>], wanted: usize) -> Vec<Arc<Pod>> {
    let mut ranked = active.to_vec();
    ranked.sort_by_cached_key(|pod| {
        let progress =
            (!all_pods::node_name(pod).is_empty(), all_pods::phase(pod) == "Running", all_pods::is_ready(pod));
        let (ready, created) = (all_pods::ready_since(pod), pod.metadata.creation_timestamp.clone());
        Reverse((progress, Reverse((ready, all_pods::restarts_max(pod), created)), pods::index(pod)))
    });
    let mut taken = BTreeSet::new();
    let (mut kept, mut surplus): (Vec<_>, Vec<_>) = ranked
        .into_iter()
        .partition(|pod| !pods::is_indexed(job) || pods::own_index(job, pod).is_some_and(|index| taken.insert(index)));
    surplus.extend(kept.drain(wanted.min(kept.len())..).rev());
    surplus
}

/// The indexes that are not finished and that no pod works on.
fn free_indexes(job: &Job, counts: &Counts, all: &[Arc<Pod>]) -> impl Iterator<Item = i32> + use<> {
    let mut taken = Indexes::default();
    // With the policy `Failed`, that includes a pod that is terminating.
    taken.extend(all.iter().filter(|pod| pods::end(job, pod).is_none()).filter_map(|pod| pods::index(pod)));
    let completions = job.spec.as_ref().and_then(|spec| spec.completions).unwrap_or(0);
    Indexes::missing([&taken, &counts.completed, &counts.failed_indexes], completions)
}
