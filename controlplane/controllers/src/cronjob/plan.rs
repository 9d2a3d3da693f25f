use std::{cmp::Reverse, sync::Arc, time::Duration};

use k8s_openapi::{
    api::{
        batch::v1::{CronJob, CronJobStatus, Job},
        core::v1::ObjectReference,
    },
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time},
    jiff::{Timestamp, tz::TimeZone},
};
use keelstone_client::Object;
use keelstone_cron::Schedule;
use keelstone_env::bug::{self, Bug};

use crate::{
    common::{clock, ownership},
    constants::MISSED_RUNS_MAX,
};

/// Says for which time a job was made. Jobs that people make from a CronJob lack it, and are never its active runs.
const SCHEDULED: &str = "batch.kubernetes.io/cronjob-scheduled-timestamp";

/// The actions to take for a CronJob.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// A job is to be made for this time.
    pub due: Option<Timestamp>,
    /// Runs that have to end before that.
    pub replaced: Vec<Arc<Job>>,
    /// The time has come, but an earlier run goes on.
    pub is_held_up: bool,
    /// Finished runs that nobody wants to see any more.
    pub old: Vec<Arc<Job>>,
    pub status: CronJobStatus,
    /// When to requeue.
    pub next: Option<Duration>,
}

/// How a job has ended; `None` while it runs.
pub fn end_of(job: &Job) -> Option<&str> {
    let conditions = job.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let mut ends = conditions.filter(|c| c.status == "True" && ["Complete", "Failed"].contains(&c.type_.as_str()));
    ends.next().map(|condition| condition.type_.as_str())
}

/// `jobs` are the jobs that the CronJob controls.
pub fn plan(cron: &CronJob, jobs: &[Arc<Job>], schedule: &Schedule, zone: &TimeZone, now: Timestamp) -> Plan {
    let spec = cron.spec.clone();
    let old_status = cron.status.clone().unwrap_or_default();
    let mut active: Vec<&Arc<Job>> = jobs.iter().filter(|job| !is_manual(job) && end_of(job).is_none()).collect();
    let completed = |job: &&Arc<Job>| end_of(job) == Some("Complete");
    let ended = |job: &Arc<Job>| job.status.as_ref().and_then(|status| status.completion_time.clone());
    let last_success = jobs.iter().filter(completed).filter_map(ended).chain(old_status.last_successful_time).max();
    let mut plan = Plan {
        old: old(jobs, [("Complete", spec.successful_jobs_history_limit), ("Failed", spec.failed_jobs_history_limit)]),
        status: CronJobStatus {
            active: (!active.is_empty()).then(|| active.iter().map(|job| reference(job)).collect()),
            last_schedule_time: old_status.last_schedule_time.clone(),
            last_successful_time: last_success,
        },
        ..Plan::default()
    };
    if spec.suspend == Some(true) {
        return plan;
    }
    let latest = match schedule {
        Schedule::Times(_) => now,
        // These times depend on the last run. If that is in the future, the clock may be corrected at any moment.
        Schedule::Every(_) => {
            let since = last_run(cron, now).min(now);
            schedule.last(since, now, zone).unwrap_or(since)
        }
    };
    plan.next = schedule.next(latest, zone).map(|next| clock::between(now, next));
    let due = schedule.last(counted_from(cron, now), now, zone);
    // The job for this time exists already if the last attempt failed to write the status.
    active.retain(|job| due.is_none_or(|due| job.name() != job_name(cron, due)));
    match spec.concurrency_policy.as_deref() {
        Some("Forbid") if due.is_some() && !active.is_empty() => plan.is_held_up = true,
        Some("Replace") if due.is_some() => {
            plan.replaced = active.into_iter().cloned().collect();
            plan.due = due;
        }
        _ => plan.due = due,
    }
    plan
}

/// Whether somebody else has made this job from the CronJob.
pub(super) fn is_manual(job: &Job) -> bool {
    job.annotation(SCHEDULED).is_none()
}

/// Whether more than [`MISSED_RUNS_MAX`] runs are due, of which only the last one starts.
pub(super) fn has_missed_many(cron: &CronJob, schedule: &Schedule, zone: &TimeZone, now: Timestamp) -> bool {
    let next = |time: &Timestamp| schedule.next(*time, zone).filter(|next| *next <= now);
    std::iter::successors(next(&counted_from(cron, now)), next).nth(MISSED_RUNS_MAX).is_some()
}

/// The time of the last run, or else of the creation.
fn last_run(cron: &CronJob, now: Timestamp) -> Timestamp {
    let last = cron.status.as_ref().and_then(|status| status.last_schedule_time.as_ref());
    last.or(cron.metadata.creation_timestamp.as_ref()).map_or(now, |time| time.0)
}

/// The runs after this time are still to start.
fn counted_from(cron: &CronJob, now: Timestamp) -> Timestamp {
    let since = last_run(cron, now);
    let earliest = cron.spec.starting_deadline_seconds.map(|deadline_s| now.as_second().saturating_sub(deadline_s));
    earliest.and_then(|earliest| Timestamp::from_second(earliest).ok()).map_or(since, |earliest| earliest.max(since))
}

fn job_name(cron: &CronJob, due: Timestamp) -> String {
    format!("{}-{}", cron.name(), due.as_second().div_euclid(60))
}

/// The oldest of the runs that have ended in each way, beyond the number that is kept.
fn old(runs: &[Arc<Job>], kept: [(&str, Option<i32>); 2]) -> Vec<Arc<Job>> {
    let of = |(end, kept): (&str, Option<i32>)| {
        let mut ended: Vec<_> = runs.iter().filter(|job| end_of(job) == Some(end)).cloned().collect();
        let started = |job: &Arc<Job>| job.status.as_ref().and_then(|status| status.start_time.clone());
        ended.sort_by_key(|job| Reverse((started(job), job.name().to_owned())));
        ended.split_off(kept.map_or(ended.len(), |kept| usize::try_from(kept).unwrap_or(0).min(ended.len())))
    };
    kept.into_iter().flat_map(of).filter(|job| !job.is_terminating()).collect()
}

/// The job for this time.
pub fn new_job(cron: &CronJob, due: Timestamp, zone: &TimeZone) -> Job {
    let template = cron.spec.clone().job_template;
    let metadata = template.metadata.unwrap_or_default();
    let mut annotations = metadata.annotations.unwrap_or_default();
    let offset = due.to_zoned(zone.clone()).strftime("%Y-%m-%dT%H:%M:%S%:z").to_string();
    annotations.insert(SCHEDULED.to_owned(), offset.replace("+00:00", "Z"));
    Job {
        metadata: ObjectMeta {
            name: Some(job_name(cron, due)),
            namespace: Some(cron.namespace().to_owned()),
            labels: metadata.labels,
            annotations: Some(annotations),
            owner_references: Some(vec![ownership::controller_reference(cron)]),
            ..ObjectMeta::default()
        },
        spec: template.spec,
        status: None,
    }
}

/// The status once the job for this time is there.
pub fn started(status: &CronJobStatus, job: &Job, due: Timestamp, replaced: &[Arc<Job>]) -> CronJobStatus {
    let mut active = status.active.clone().unwrap_or_default();
    active
        .retain(|run| !replaced.iter().map(Arc::as_ref).chain([job]).any(|job| run.uid.as_deref() == Some(job.uid())));
    active.push(reference(job));
    let last_schedule_time =
        if bug::planted(Bug::RepeatedRun) { status.last_schedule_time.clone() } else { Some(Time(due)) };
    CronJobStatus { active: Some(active), last_schedule_time, ..status.clone() }
}

fn reference(job: &Job) -> ObjectReference {
    ObjectReference {
        api_version: Some("batch/v1".into()),
        kind: Some("Job".into()),
        name: Some(job.name().to_owned()),
        namespace: Some(job.namespace().to_owned()),
        uid: Some(job.uid().to_owned()),
        resource_version: Some(job.resource_version().to_owned()),
        ..ObjectReference::default()
    }
}

/// Whether the statuses differ. Active runs are compared by uid, whatever version of them was seen.
pub fn differs(old: &CronJobStatus, new: &CronJobStatus) -> bool {
    let active = |status: &CronJobStatus| -> Vec<Option<String>> {
        let mut active: Vec<_> = status.active.iter().flatten().map(|run| run.uid.clone()).collect();
        active.sort();
        active
    };
    let times = |status: &CronJobStatus| (status.last_schedule_time.clone(), status.last_successful_time.clone());
    active(old) != active(new) || times(old) != times(new)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn at(time: &str) -> Timestamp {
        format!("2026-01-01T{time}Z").parse().unwrap()
    }

    fn planned(spec: Value, last: Option<&str>, jobs: &[Arc<Job>], now: &str) -> Plan {
        let mut cron = json!({
            "metadata": {"name": "c", "namespace": "x", "uid": "u", "creationTimestamp": at("00:00:30").to_string()},
            "spec": {"schedule": "", "jobTemplate": {}},
            "status": {"lastScheduleTime": last.map(|time| at(time).to_string())},
        });
        cron["spec"].as_object_mut().unwrap().extend(spec.as_object().unwrap().clone());
        let schedule = Schedule::parse("*/10 * * * *").unwrap();
        plan(&serde_json::from_value(cron).unwrap(), jobs, &schedule, &TimeZone::UTC, at(now))
    }

    fn job(name: &str, end: Option<&str>) -> Arc<Job> {
        let conditions = end.map(|end| json!([{"type": end, "status": "True"}]));
        Arc::new(
            serde_json::from_value(json!({
                "metadata": {"name": name, "uid": name, "annotations": {SCHEDULED: "x"}},
                "status": {"conditions": conditions, "startTime": at(&format!("00:0{name}:00")).to_string()},
            }))
            .unwrap(),
        )
    }

    #[test]
    fn a_job_is_made_for_the_last_time_that_has_come() {
        let due = |last, now| planned(json!({}), last, &[], now).due;
        assert_eq!(due(None, "00:05:00"), None);
        assert_eq!(due(None, "00:10:00"), Some(at("00:10:00")));
        assert_eq!(due(None, "00:35:10"), Some(at("00:30:00")), "missed times are made up for once");
        assert_eq!(due(Some("00:30:00"), "00:35:10"), None);
        assert_eq!(planned(json!({"startingDeadlineSeconds": 60}), None, &[], "00:35:10").due, None);
        assert_eq!(planned(json!({"suspend": true}), None, &[], "00:35:10").due, None);
        assert_eq!(planned(json!({}), None, &[], "00:35:10").next, Some(Duration::from_secs(290)));
        assert_eq!(planned(json!({}), Some("09:00:00"), &[], "00:35:10").next, Some(Duration::from_secs(290)));
    }

    #[test]
    fn runs_that_go_on() {
        let jobs = [job("1", None), job("2", Some("Complete"))];
        let with = |policy: &str| planned(json!({"concurrencyPolicy": policy}), None, &jobs, "00:10:00");
        assert!(with("Allow").due.is_some() && with("Allow").replaced.is_empty());
        assert!(with("Forbid").due.is_none() && with("Forbid").is_held_up);
        assert!(with("Replace").due.is_some() && with("Replace").replaced.len() == 1);
        assert_eq!(with("Allow").status.active.unwrap().len(), 1);
    }

    #[test]
    fn a_run_that_the_status_lacks_neither_replaces_nor_holds_up_itself() {
        let mut own = (*job("1", None)).clone();
        own.metadata.name = Some("c-29453770".into());
        for policy in ["Forbid", "Replace"] {
            let plan = planned(json!({"concurrencyPolicy": policy}), None, &[Arc::new(own.clone())], "00:10:00");
            assert_eq!((plan.due, plan.replaced.len()), (Some(at("00:10:00")), 0));
            assert_eq!(started(&plan.status, &own, at("00:10:00"), &[]).active.unwrap().len(), 1);
        }
    }

    #[test]
    fn many_runs_are_missed_from_the_hundred_and_first_on() {
        let cron = json!({"metadata": {"creationTimestamp": at("00:00:30").to_string()}, "spec": {"jobTemplate": {}}});
        let (cron, schedule) = (serde_json::from_value(cron).unwrap(), Schedule::parse("* * * * *").unwrap());
        let missed = ["01:40:59", "01:41:00"].map(|now| has_missed_many(&cron, &schedule, &TimeZone::UTC, at(now)));
        assert_eq!(missed, [false, true]);
    }

    #[test]
    fn the_newest_finished_runs_are_kept() {
        let jobs = [job("1", Some("Complete")), job("2", Some("Complete")), job("3", Some("Failed"))];
        let limits = json!({"successfulJobsHistoryLimit": 1, "failedJobsHistoryLimit": 0});
        let old: Vec<String> =
            planned(limits, None, &jobs, "00:05:00").old.iter().map(|job| job.name().to_owned()).collect();
        assert_eq!(old, ["1", "3"]);
    }

    #[test]
    fn jobs_are_named_after_their_minute() {
        let cron: CronJob =
            serde_json::from_value(json!({"metadata": {"name": "c"}, "spec": {"jobTemplate": {}}})).unwrap();
        let job = new_job(&cron, at("00:10:00"), &TimeZone::UTC);
        assert_eq!(job.name(), "c-29453770");
        assert_eq!(job.annotation(SCHEDULED), Some("2026-01-01T00:10:00Z"));
    }
}
