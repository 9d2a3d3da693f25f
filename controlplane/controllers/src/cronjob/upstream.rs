//! Replays the schedules whose times `tests/upstream/cronjob` has recorded from Kubernetes.

use k8s_openapi::{api::batch::v1::CronJob, jiff::Timestamp};
use serde_json::{Value, from_value, json};

use super::{plan, times};

/// The times of the first runs. Before each run, a new leader takes over halfway, and sleeps for as long as its plan says.
fn runs(case: &Value, count: usize) -> Vec<Timestamp> {
    let spec = json!({"schedule": case["schedule"], "timeZone": case["timeZone"], "jobTemplate": {}});
    let mut cron: CronJob =
        from_value(json!({"metadata": {"creationTimestamp": case["start"]}, "spec": spec})).unwrap();
    let (schedule, zone) = times::of(&cron.spec).unwrap();
    let mut now = cron.metadata.creation_timestamp.as_ref().unwrap().0;
    let mut run = || {
        let plan = |now| plan::plan(&cron, &[], &schedule, &zone, now);
        now += std::time::Duration::from_secs(plan(now).next?.as_secs() / 2);
        now += Some(plan(now)).filter(|plan| plan.due.is_none())?.next?;
        let (plan, job) = (plan(now), plan::new_job(&cron, now, &zone));
        cron.status = Some(plan::started(&plan.status, &job, plan.due?, &[]));
        Some(now)
    };
    std::iter::from_fn(&mut run).take(count).collect()
}

#[test]
#[allow(clippy::disallowed_methods, reason = "the cases are in a file, and another one may be named")]
fn jobs_start_when_those_of_kubernetes_do() {
    let path = std::env::var("CRONJOB_CASES").unwrap_or_else(|_| "tests/upstream/cronjob/cases.jsonl".into());
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    let mut found = Vec::new();
    for line in text.lines() {
        let case: Value = serde_json::from_str(line).unwrap();
        let theirs: Vec<Timestamp> =
            case["times"].as_array().unwrap().iter().map(|at| at.as_str().unwrap().parse().unwrap()).collect();
        let ours = runs(&case, theirs.len().max(1));
        if ours != theirs {
            found.push(format!("{line}\n    ours {ours:?}"));
        }
    }
    assert!(!text.is_empty(), "{path} has no cases");
    assert!(found.is_empty(), "{} of {} schedules differ:\n{}", found.len(), text.lines().count(), found.join("\n"));
}
