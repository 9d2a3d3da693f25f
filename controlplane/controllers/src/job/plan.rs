use std::{sync::Arc, time::Duration};

use k8s_openapi::{
    api::{
        batch::v1::{Job, JobCondition, JobStatus, UncountedTerminatedPods},
        core::v1::Pod,
    },
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::Timestamp,
};
use keelstone_client::Object;

use super::{
    backoff::Failures,
    count::{self, Counts},
    finish::{self, COMPLETE, FAILED, FAILURE_TARGET, SUCCESS_MET, SUSPENDED},
    pods,
    work::work,
};
use crate::{
    common::{clock, pods as all_pods},
    constants::REPLICA_BURST_MAX,
};

/// The writes to make, in this order.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    pub status: JobStatus,
    /// Pods that the status has counted, or is not to count: their finalizer goes.
    pub release: Vec<Arc<Pod>>,
    pub delete: Vec<Arc<Pod>>,
    pub create: Vec<Pod>,
    /// The job has been over for long enough and goes itself.
    pub expired: bool,
    /// Something changes by then, by time alone.
    pub next: Option<Duration>,
}

/// Decides on a job with all its pods.
pub fn plan(job: &Job, all: &[Arc<Pod>], now: Timestamp) -> Plan {
    plan_after(&mut Failures::default(), job, all, now)
}

/// [`plan`], with the failures of earlier pods that may be gone.
pub(super) fn plan_after(failures: &mut Failures, job: &Job, all: &[Arc<Pod>], now: Timestamp) -> Plan {
    let mut plan = Plan { status: job.status.clone().unwrap_or_default(), ..Plan::default() };
    if finish::is_finished(job) {
        plan.release = all.iter().filter(|pod| pods::is_tracked(pod)).cloned().collect();
        let left = time_to_live(job, now);
        plan.expired = left.is_some_and(|left| left.is_zero());
        plan.next = left.filter(|left| !left.is_zero());
        return plan;
    }
    failures.note(job, all);
    let mut counts = count::count(job, all);
    let verdict = finish::verdict(job, &counts, all, now);
    let goes_on = verdict.is_none();
    match verdict {
        Some(verdict) => {
            counts.close(job, all, verdict.0 == FAILURE_TARGET);
            end(&mut plan, &counts, verdict, now);
        }
        // The garbage collector deals with its pods.
        None if job.is_terminating() => counts.close(job, all, false),
        None if finish::is_suspended(job) => suspend(&mut plan, &counts, now),
        None => {
            resume(&mut plan.status, now);
            work(&mut plan, job, &counts, all, failures, now);
        }
    }
    write_counts(&mut plan.status, job, &counts);
    // As in Kubernetes, a Job that is resumed too late to run gets its start time with its next status.
    let lacks_start = plan.status.start_time.is_none() && !finish::is_suspended(job);
    if lacks_start && job.status.as_ref().is_none_or(|old| status_differs(old, &plan.status)) {
        plan.status.start_time = Some(Time(now));
    }
    plan.release = counts.release;
    plan.delete.truncate(REPLICA_BURST_MAX);
    if goes_on {
        // A pod that the job itself has no more use for has not failed.
        plan.release.extend(plan.delete.iter().filter(|pod| pods::is_tracked(pod)).cloned());
    }
    plan
}

fn time_to_live(job: &Job, now: Timestamp) -> Option<Duration> {
    let ttl = clock::seconds(job.spec.as_ref()?.ttl_seconds_after_finished?);
    let conditions = job.status.as_ref()?.conditions.iter().flatten();
    let ended = conditions.filter(|condition| [COMPLETE, FAILED].contains(&condition.type_.as_str()));
    let since = ended.filter_map(|condition| condition.last_transition_time.as_ref()).map(|time| time.0).min()?;
    Some(ttl.saturating_sub(clock::between(since, now)))
}

fn write_counts(status: &mut JobStatus, job: &Job, counts: &Counts) {
    let ready = counts.active.iter().filter(|pod| all_pods::is_ready(pod)).count();
    status.active = Some(count::number(counts.active.len()));
    status.ready = Some(count::number(ready));
    status.terminating = Some(counts.terminating);
    status.uncounted_terminated_pods = Some(counts.uncounted());
    status.failed = Some(counts.settled.1);
    if pods::is_indexed(job) {
        status.succeeded = Some(counts.succeeded);
        status.completed_indexes = Some(counts.completed.to_string()).filter(|indexes| !indexes.is_empty());
        if job.spec.as_ref().is_some_and(|spec| spec.backoff_limit_per_index.is_some()) {
            status.failed_indexes = Some(counts.failed_indexes.to_string());
        }
    } else {
        status.succeeded = Some(counts.settled.0);
    }
}

fn suspend(plan: &mut Plan, counts: &Counts, now: Timestamp) {
    plan.delete = counts.active.clone();
    plan.status.start_time = None;
    finish::set(&mut plan.status, (SUSPENDED, "JobSuspended", "Job suspended".into()), "True", now);
}

fn resume(status: &mut JobStatus, now: Timestamp) {
    if finish::holds(status, SUSPENDED) {
        finish::set(status, (SUSPENDED, "JobResumed", "Job resumed".into()), "False", now);
    }
    status.start_time.get_or_insert(Time(now));
}

/// Removes what still runs. The end is told once all pods are gone and counted.
fn end(plan: &mut Plan, counts: &Counts, verdict: finish::Verdict, now: Timestamp) {
    plan.delete = counts.active.clone();
    let (of, reason, message) = verdict.clone();
    let reason = match plan.status.conditions.iter().flatten().find(|condition| condition.type_ == of) {
        Some(known) => known.reason.clone().unwrap_or_default(),
        None => reason.to_owned(),
    };
    finish::set(&mut plan.status, verdict, "True", now);
    let is_counted = counts.uncounted() == UncountedTerminatedPods::default();
    if !counts.active.is_empty() || counts.terminating > 0 || !is_counted {
        return;
    }
    // The API server demands a start time of a finished job, also of a suspended one.
    plan.status.start_time.get_or_insert(Time(now));
    let end = if of == SUCCESS_MET { COMPLETE } else { FAILED };
    finish::set(&mut plan.status, (end, "", message), "True", now);
    let conditions = plan.status.conditions.iter_mut().flatten();
    conditions.filter(|condition| condition.type_ == end).for_each(|condition| condition.reason = Some(reason.clone()));
    if of != FAILURE_TARGET {
        plan.status.completion_time = Some(Time(now));
    }
}

/// Whether writing `new` would change anything that readers see.
pub fn status_differs(old: &JobStatus, new: &JobStatus) -> bool {
    let counts = |status: &JobStatus| {
        [status.active, status.ready, status.succeeded, status.failed, status.terminating]
            .map(|count| count.unwrap_or(0))
    };
    let lists = |status: &JobStatus| {
        let uncounted = status.uncounted_terminated_pods.clone().unwrap_or_default();
        let indexes = [status.completed_indexes.clone(), status.failed_indexes.clone()];
        (
            uncounted.succeeded.unwrap_or_default(),
            uncounted.failed.unwrap_or_default(),
            indexes.map(Option::unwrap_or_default),
        )
    };
    let times = |status: &JobStatus| (status.start_time.clone(), status.completion_time.clone());
    counts(old) != counts(new)
        || lists(old) != lists(new)
        || times(old) != times(new)
        || old.conditions.clone().unwrap_or_default() != new.conditions.clone().unwrap_or_default()
}

/// The condition that says how the job has ended.
pub fn end_of(status: &JobStatus) -> Option<&JobCondition> {
    status
        .conditions
        .iter()
        .flatten()
        .find(|condition| [COMPLETE, FAILED].contains(&condition.type_.as_str()) && condition.status == "True")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::constants::JOB_BACKOFF_S;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    fn job(spec: Value) -> Job {
        let mut whole = json!({"template": {"spec": {"containers": [{"name": "c"}]}}});
        whole.as_object_mut().unwrap().extend(spec.as_object().unwrap().clone());
        serde_json::from_value(json!({"metadata": {"name": "j", "namespace": "n", "uid": "u"}, "spec": whole})).unwrap()
    }

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_second(1_000_000 + seconds).unwrap()
    }

    /// The API and the nodes: pods that were created run, and end as `ends` says, one after the other.
    struct World {
        job: Job,
        pods: Vec<Arc<Pod>>,
        made: usize,
        now: i64,
    }

    impl World {
        fn new(spec: Value) -> Self {
            Self { job: job(spec), pods: Vec::new(), made: 0, now: 0 }
        }

        fn change(&mut self, uid: &str, change: impl FnOnce(&mut Pod)) {
            let pod = self.pods.iter_mut().find(|pod| pod.uid() == uid).unwrap();
            change(Arc::make_mut(pod));
        }

        /// Carries a plan out as the reconciler does; `crash` leaves out what follows the status.
        fn step(&mut self, crash: bool) -> Plan {
            let plan = plan(&self.job, &self.pods, at(self.now));
            self.job.status = Some(plan.status.clone());
            if crash {
                return plan;
            }
            for pod in &plan.release {
                self.change(pod.uid(), |pod| pod.metadata.finalizers = None);
            }
            for pod in &plan.delete {
                self.pods.retain(|other| other.uid() != pod.uid());
            }
            for mut pod in plan.create.clone() {
                self.made += 1;
                pod.metadata.uid = Some(format!("{:03}", self.made));
                pod.status = serde_json::from_value(json!({"phase": "Running"})).unwrap();
                self.pods.push(Arc::new(pod));
            }
            plan
        }

        fn end_one(&mut self, succeeds: bool) {
            let running =
                self.pods.iter().find(|pod| all_pods::phase(pod) == "Running").map(|pod| pod.uid().to_owned());
            let Some(uid) = running else { return };
            let phase = if succeeds { "Succeeded" } else { "Failed" };
            let finished = at(self.now).to_string();
            let ended = json!({"phase": phase, "containerStatuses": [{"name": "c", "image": "", "imageID": "", "ready": false,
                "restartCount": 0, "state": {"terminated": {"exitCode": 1, "finishedAt": finished}}}]});
            self.change(&uid, |pod| pod.status = serde_json::from_value(ended).unwrap());
        }

        fn ended(&self) -> Option<String> {
            end_of(self.job.status.as_ref()?).map(|end| end.type_.clone())
        }
    }

    #[test]
    fn a_job_completes_with_its_pod() {
        let mut world = World::new(json!({"completions": 1, "parallelism": 1}));
        assert_eq!(world.step(false).create.len(), 1);
        world.end_one(true);
        (0..4).for_each(|_| drop(world.step(false)));
        let status = world.job.status.clone().unwrap();
        assert_eq!((world.ended().as_deref(), status.succeeded, world.made), (Some("Complete"), Some(1), 1));
        assert!(status.completion_time.is_some() && holds_both(&status));
    }

    fn holds_both(status: &JobStatus) -> bool {
        finish::holds(status, SUCCESS_MET) && finish::holds(status, COMPLETE)
    }

    #[test]
    fn a_terminating_pod_keeps_its_index_if_the_job_replaces_only_failed_pods() {
        let spec =
            json!({"completions": 3, "parallelism": 2, "completionMode": "Indexed", "podReplacementPolicy": "Failed"});
        let mut world = World::new(spec);
        world.step(false);
        world.change("001", |pod| pod.metadata.deletion_timestamp = Some(Time(at(0))));
        world.change("002", |pod| pod.status = serde_json::from_value(json!({"phase": "Succeeded"})).unwrap());
        assert_eq!(world.step(false).create.iter().map(pods::index).collect::<Vec<_>>(), [Some(2)]);
    }

    #[test]
    fn failures_are_bounded_and_spaced() {
        let mut world = World::new(json!({"completions": 1, "parallelism": 1, "backoffLimit": 1}));
        world.step(false);
        world.end_one(false);
        world.step(false);
        assert_eq!(world.step(false).next, Some(Duration::from_secs(JOB_BACKOFF_S)));
        world.now += 10;
        assert_eq!(world.step(false).create.len(), 1);
        world.end_one(false);
        (0..4).for_each(|_| drop(world.step(false)));
        assert_eq!((world.ended().as_deref(), world.made), (Some("Failed"), 2));
    }

    #[test]
    fn a_suspended_job_has_no_pods() {
        let mut world = World::new(json!({"completions": 2, "parallelism": 2}));
        world.step(false);
        world.job.spec.as_mut().unwrap().suspend = Some(true);
        let plan = world.step(false);
        assert_eq!((plan.delete.len(), plan.release.len()), (2, 2), "they do not count as failed");
        world.job.spec.as_mut().unwrap().suspend = Some(false);
        assert_eq!(world.step(false).create.len(), 2);
    }

    #[test]
    fn restarts_in_place_count_as_failures() {
        let template = json!({"spec": {"restartPolicy": "OnFailure", "containers": [{"name": "c"}]}});
        let mut world = World::new(json!({"completions": 1, "backoffLimit": 2, "template": template}));
        world.step(false);
        for (restarts, end) in [(1, None), (2, Some("Failed"))] {
            let container = json!({"name": "c", "image": "", "imageID": "", "ready": false, "restartCount": restarts});
            let status = json!({"phase": "Running", "containerStatuses": [container]});
            world.change("001", |pod| pod.status = serde_json::from_value(status).unwrap());
            (0..3).for_each(|_| drop(world.step(false)));
            assert_eq!(world.ended().as_deref(), end);
        }
    }

    #[test]
    fn a_job_that_shrinks_gives_up_the_indexes_beyond() {
        let mut world = World::new(json!({"completions": 4, "parallelism": 4, "completionMode": "Indexed"}));
        world.step(false);
        world.change("003", |pod| pod.status = serde_json::from_value(json!({"phase": "Succeeded"})).unwrap());
        world.step(false);
        let spec = world.job.spec.as_mut().unwrap();
        (spec.completions, spec.parallelism) = (Some(2), Some(2));
        let plan = world.step(false);
        assert_eq!(plan.status.completed_indexes, None);
        assert_eq!(plan.delete.iter().map(|pod| pods::index(pod)).collect::<Vec<_>>(), [Some(3)]);
    }

    #[test]
    fn an_ignored_failure_costs_its_index_no_try() {
        let ignore = json!({"rules": [{"action": "Ignore", "onExitCodes": {"operator": "In", "values": [1]}}]});
        let spec = json!({"completions": 1, "completionMode": "Indexed", "backoffLimitPerIndex": 1, "podFailurePolicy": ignore});
        let mut world = World::new(spec);
        world.step(false);
        world.end_one(false);
        world.now += 1000;
        assert_eq!(pods::failures_before(&world.step(false).create[0]), 0);
    }

    #[test]
    fn the_largest_numbers_make_one_burst_of_pods() {
        let plain = job(json!({"parallelism": i32::MAX}));
        assert_eq!(plan(&plain, &[], at(0)).create.len(), REPLICA_BURST_MAX);
        let policy = json!({"rules": [{"succeededIndexes": "0-2147483646"}]});
        let spec = json!({"completions": i32::MAX, "parallelism": 100_000, "completionMode": "Indexed", "successPolicy": policy});
        let mut indexed = job(spec);
        indexed.status = Some(JobStatus { completed_indexes: Some("0-1999999999".into()), ..JobStatus::default() });
        let plan = plan(&indexed, &[], at(0));
        assert_eq!((plan.create.len(), pods::index(&plan.create[0])), (REPLICA_BURST_MAX, Some(2_000_000_000)));
        assert_eq!(plan.status.succeeded, Some(2_000_000_000));
    }

    #[test]
    fn a_large_template_is_copied_a_few_times_only() {
        let template = json!({"spec": {"containers": [{"name": "c", "args": ["x".repeat(300_000)]}]}});
        let job = job(json!({"parallelism": 500, "template": template}));
        assert_eq!(plan(&job, &[], at(0)).create.len(), 3);
    }

    #[test]
    fn the_rule_that_is_met_is_named() {
        let rules = json!([{"succeededIndexes": "0-999999"}, {"succeededIndexes": "5-999999", "succeededCount": 3}]);
        let mut job =
            job(json!({"completions": 1_000_000, "completionMode": "Indexed", "successPolicy": {"rules": rules}}));
        for (completed, message) in [("0-6", None), ("0-6,9", Some("Matched rules at index 1"))] {
            job.status = Some(JobStatus { completed_indexes: Some(completed.into()), ..JobStatus::default() });
            let status = plan(&job, &[], at(0)).status;
            assert_eq!(end_of(&status).and_then(|end| end.message.as_deref()), message);
        }
    }

    proptest! {
        /// Whatever fails, and wherever the controller is killed: each success is counted once, no index is done twice, and the
        /// job ends.
        #[test]
        fn each_pod_counts_once(completions in 1..6i32, parallelism in 1..4i32, indexed in any::<bool>(),
            steps in proptest::collection::vec((any::<bool>(), any::<bool>()), 0..40))
        {
            let mode = if indexed { "Indexed" } else { "NonIndexed" };
            let spec = json!({"completions": completions, "parallelism": parallelism, "completionMode": mode, "backoffLimit": 1000});
            let mut world = World::new(spec);
            for (succeeds, crash) in steps {
                world.now += 1000;
                world.step(crash);
                world.end_one(succeeds);
            }
            for _ in 0..40 {
                world.now += 1000;
                world.step(false);
                world.end_one(true);
            }
            prop_assert_eq!(world.ended(), Some("Complete".to_owned()));
            let succeeded = world.pods.iter().filter(|pod| all_pods::phase(pod) == "Succeeded").count();
            let status = world.job.status.clone().unwrap();
            prop_assert_eq!(status.succeeded, Some(i32::try_from(succeeded).unwrap()));
            prop_assert_eq!(succeeded, usize::try_from(completions).unwrap());
        }
    }
}
