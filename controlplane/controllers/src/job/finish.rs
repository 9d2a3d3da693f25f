//! When a job is over, and why.

use std::{sync::Arc, time::Duration};

use k8s_openapi::{
    api::{
        batch::v1::{Job, JobCondition, JobStatus},
        core::v1::Pod,
    },
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::Timestamp,
};

use super::{
    count::Counts,
    indexes::Indexes,
    pods::{self, End},
    policy,
};
use crate::common::{clock, pods as all_pods};

pub const COMPLETE: &str = "Complete";
pub const FAILED: &str = "Failed";
pub const SUCCESS_MET: &str = "SuccessCriteriaMet";
pub const FAILURE_TARGET: &str = "FailureTarget";
pub const SUSPENDED: &str = "Suspended";

/// A condition that is about to hold: type, reason, message.
pub type Verdict = (&'static str, &'static str, String);

pub fn holds(status: &JobStatus, condition: &str) -> bool {
    status.conditions.iter().flatten().any(|known| known.type_ == condition && known.status == "True")
}

pub fn is_finished(job: &Job) -> bool {
    job.status.as_ref().is_some_and(|status| holds(status, COMPLETE) || holds(status, FAILED))
}

pub fn is_suspended(job: &Job) -> bool {
    job.spec.as_ref().and_then(|spec| spec.suspend) == Some(true)
}

/// Sets a condition; its time changes only with its status.
pub fn set(status: &mut JobStatus, (of, reason, message): Verdict, value: &str, now: Timestamp) {
    let conditions = status.conditions.get_or_insert_default();
    let known = conditions.iter_mut().find(|condition| condition.type_ == of);
    let new = JobCondition {
        type_: of.to_owned(),
        status: value.to_owned(),
        reason: Some(reason.to_owned()),
        message: Some(message),
        last_probe_time: Some(Time(now)),
        last_transition_time: Some(Time(now)),
    };
    match known {
        Some(known) if known.status == value => {}
        Some(known) => *known = new,
        None => conditions.push(new),
    }
}

/// The time that is left until `activeDeadlineSeconds`.
pub fn time_left(job: &Job, now: Timestamp) -> Option<Duration> {
    let start = job.status.as_ref()?.start_time.as_ref().filter(|_| !is_suspended(job))?;
    let limit = clock::seconds(job.spec.as_ref()?.active_deadline_seconds?);
    Some(limit.saturating_sub(clock::between(start.0, now)))
}

/// How often the containers of the unfinished pods were started again.
fn restarts(all: &[Arc<Pod>]) -> i32 {
    let statuses = all.iter().filter(|pod| !all_pods::is_finished(pod)).filter_map(|pod| pod.status.as_ref());
    let containers = statuses.flat_map(|of| of.container_statuses.iter().chain(&of.init_container_statuses).flatten());
    containers.map(|container| container.restart_count).fold(0, i32::saturating_add)
}

/// Why the job's work is over; `None` while it goes on.
pub fn verdict(job: &Job, counts: &Counts, all: &[Arc<Pod>], now: Timestamp) -> Option<Verdict> {
    let spec = job.spec.as_ref()?;
    let status = job.status.clone().unwrap_or_default();
    if let Some(known) = status.conditions.iter().flatten().find(|condition| {
        condition.status == "True" && [SUCCESS_MET, FAILURE_TARGET].contains(&condition.type_.as_str())
    }) {
        let of = if known.type_ == SUCCESS_MET { SUCCESS_MET } else { FAILURE_TARGET };
        return Some((of, "", known.message.clone().unwrap_or_default()));
    }
    let mut failed = all.iter().filter(|pod| pods::end(job, pod) == Some(End::Failed));
    if let Some(cause) = failed.find_map(|pod| policy::fatal_cause(job, pod)) {
        return Some((FAILURE_TARGET, "PodFailurePolicy", cause));
    }
    let limit = spec.backoff_limit.unwrap_or(6);
    let in_place = spec.template.spec.as_ref().and_then(|pod| pod.restart_policy.as_deref()) == Some("OnFailure");
    if counts.failed > limit || (in_place && restarts(all) >= limit.max(1)) {
        let said = "Job has reached the specified backoff limit";
        return Some((FAILURE_TARGET, "BackoffLimitExceeded", said.into()));
    }
    if time_left(job, now).is_some_and(|left| left.is_zero()) {
        return Some((FAILURE_TARGET, "DeadlineExceeded", "Job was active longer than specified deadline".into()));
    }
    let failed_indexes = counts.failed_indexes.count();
    if spec.max_failed_indexes.is_some_and(|max| failed_indexes > usize::try_from(max).unwrap_or(0)) {
        let said = "Job has exceeded the specified maximal number of failed indexes";
        return Some((FAILURE_TARGET, "MaxFailedIndexesExceeded", said.into()));
    }
    let open = spec.completions.map(|wanted| usize::try_from(wanted.saturating_sub(counts.succeeded)).unwrap_or(0));
    if failed_indexes > 0 && open.is_some_and(|open| open <= failed_indexes) {
        return Some((FAILURE_TARGET, "FailedIndexes", "Job has failed indexes".into()));
    }
    for (number, rule) in spec.success_policy.iter().flat_map(|policy| &policy.rules).enumerate() {
        let asked = rule.succeeded_indexes.as_deref().map(Indexes::parse);
        let done = asked.as_ref().map_or(counts.completed.count(), |asked| asked.count_common(&counts.completed));
        let wanted = rule.succeeded_count.map(|count| usize::try_from(count).unwrap_or(0));
        if done >= wanted.or(asked.map(|asked| asked.count())).unwrap_or(usize::MAX) {
            return Some((SUCCESS_MET, "SuccessPolicy", format!("Matched rules at index {number}")));
        }
    }
    // Without `completions`, the first success says that no work is left to begin.
    let is_done =
        open.map_or(counts.succeeded > 0 && (counts.active.is_empty() || is_suspended(job)), |open| open == 0);
    is_done.then(|| (SUCCESS_MET, "CompletionsReached", "Reached expected number of succeeded pods".into()))
}
