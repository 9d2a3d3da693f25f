//! The status that the controller of a job may write: counters that only grow, and an end that is reported once.

use std::collections::BTreeSet;

use keelstone_machinery::field::Causes;
use serde_json::Value;

use super::indexes;
use crate::check;
use crate::columns::{condition, unix_s};
use crate::json::{at, flag, has, int, is_empty, items, text};

/// The rules of a change of the status; `job` and `old` are whole objects.
pub fn check(job: &Value, old: &Value, causes: &mut Causes) {
    for count in ["active", "succeeded", "failed", "ready", "terminating"] {
        let path = format!("status.{count}");
        check::not_negative(causes, &path, int(job, &path));
    }
    check_uncounted(job, causes);
    check_conditions(job, old, causes);
    check_times(job, old, causes);
    check_counts(job, old, causes);
    check_indexes(job, old, causes);
}

/// True if a condition of this type holds.
pub fn is(job: &Value, of: &str) -> bool {
    items(job, "status.conditions").iter().any(|condition| condition["type"] == of && condition["status"] == "True")
}

fn is_finished(job: &Value) -> bool {
    is(job, "Complete") || is(job, "Failed")
}

fn check_uncounted(job: &Value, causes: &mut Causes) {
    let mut seen = BTreeSet::new();
    for list in ["succeeded", "failed"] {
        let path = format!("status.uncountedTerminatedPods.{list}");
        for (index, uid) in items(job, &path).iter().filter_map(Value::as_str).enumerate() {
            if uid.is_empty() {
                check::invalid(causes, &format!("{path}[{index}]"), &uid.into(), "must not be empty");
            } else if !seen.insert(uid) {
                check::duplicate(causes, &format!("{path}[{index}]"), uid);
            }
        }
    }
}

fn check_conditions(job: &Value, old: &Value, causes: &mut Causes) {
    let mut wrong = |detail: &str| check::invalid(causes, "status.conditions", &Value::Null, detail);
    for (one, another, detail) in [
        ("Complete", "Failed", "cannot set Complete=True and Failed=true conditions"),
        ("Complete", "FailureTarget", "cannot set Complete=True and FailureTarget=true conditions"),
        ("SuccessCriteriaMet", "Failed", "cannot set SuccessCriteriaMet=True and Failed=true conditions"),
        ("SuccessCriteriaMet", "FailureTarget", "cannot set SuccessCriteriaMet=True and FailureTarget=true conditions"),
    ] {
        if is(job, one) && is(job, another) {
            wrong(detail);
        }
    }
    if is(job, "Failed") && !is(old, "Failed") && !is(job, "FailureTarget") {
        wrong("cannot set Failed=True condition without the FailureTarget=true condition");
    }
    if is(job, "Complete") && !is(old, "Complete") && !is(job, "SuccessCriteriaMet") {
        wrong("cannot set Complete=True condition without the SuccessCriteriaMet=true condition");
    }
    if is(old, "Complete") && !is(old, "SuccessCriteriaMet") && is(job, "SuccessCriteriaMet") {
        wrong("cannot set SuccessCriteriaMet=True for Job already has Complete=true conditions");
    }
    for end in ["Failed", "Complete", "FailureTarget"] {
        if is(old, end) && !is(job, end) {
            wrong(&format!("cannot disable the terminal {end}=True condition"));
        }
    }
    if is(old, "SuccessCriteriaMet") && !is(job, "SuccessCriteriaMet") {
        wrong("cannot disable the SuccessCriteriaMet=True condition");
    }
}

fn check_times(job: &Value, old: &Value, causes: &mut Causes) {
    let (start, end) = ("status.startTime", "status.completionTime");
    let mut wrong = |path: &str, detail: &str| check::invalid(causes, path, at(job, path), detail);
    if has(job, end) && !is(job, "Complete") {
        wrong(end, "cannot set completionTime when there is no Complete=True condition");
    }
    if let (Some(started), Some(ended)) = (unix_s(text(job, start)), unix_s(text(job, end)))
        && ended < started
    {
        wrong(end, "must be equal to or after `startTime`");
    }
    if has(job, end) && has(old, end) && at(job, end) != at(old, end) {
        wrong(end, "field is immutable");
    }
    let resumes = is(old, "Suspended") && text(condition(job, "Suspended"), "status") == "False";
    if has(old, start) && at(job, start) != at(old, start) && !flag(job, "spec.suspend") && !resumes {
        wrong(start, "field is immutable for unsuspended job once set");
    }
    if is(job, "Complete") && !has(job, end) {
        check::required(causes, end, "completionTime is required for Complete jobs");
    }
    let never_starts = flag(job, "spec.suspend") && int(job, "spec.completions") == Some(0);
    let lacks_start = |job: &Value| is_finished(job) && !has(job, start);
    if lacks_start(job) && !lacks_start(old) && !never_starts {
        check::required(causes, start, "startTime is required for finished job");
    }
}

fn check_counts(job: &Value, old: &Value, causes: &mut Causes) {
    let count = |object: &Value, name: &str| int(object, &format!("status.{name}")).unwrap_or(0);
    let mut wrong = |name: &str, detail: &str| {
        let path = format!("status.{name}");
        check::invalid(causes, &path, at(job, &path), detail);
    };
    // Such a job can be scaled down, and then loses indexes that have succeeded.
    let is_elastic =
        text(job, "spec.completionMode") == "Indexed" && int(job, "spec.completions") == int(job, "spec.parallelism");
    for name in ["failed", "succeeded"] {
        if count(job, name) < count(old, name) && !(is_elastic && name == "succeeded") {
            wrong(name, &format!("cannot decrease the {name} counter"));
        }
    }
    if count(job, "ready") > count(job, "active") {
        wrong("ready", "cannot set more ready pods than active");
    }
    if !is_finished(job) {
        return;
    }
    for name in ["active", "terminating"] {
        if count(job, name) > 0 {
            wrong(name, &format!("{name}>0 is invalid for finished job"));
        }
    }
    let uncounted = ["succeeded", "failed"].map(|list| format!("status.uncountedTerminatedPods.{list}"));
    if uncounted.iter().any(|list| !is_empty(job, list)) {
        wrong("uncountedTerminatedPods", "must be empty for finished job");
    }
}

/// Lists that stay as they were are not judged: a job that was scaled down has indexes beyond its completions.
fn check_indexes(job: &Value, old: &Value, causes: &mut Causes) {
    let is_changed = |name: &str| job["status"][name] != old["status"][name];
    let completions = int(job, "spec.completions").unwrap_or(i64::MAX);
    let mut wrong = |name: &str, detail: &str| {
        let path = format!("status.{name}");
        if is_changed(name) {
            check::invalid(causes, &path, at(job, &path), detail);
        }
    };
    if !is_empty(job, "status.completedIndexes") && text(job, "spec.completionMode") != "Indexed" {
        wrong("completedIndexes", "cannot set non-empty completedIndexes when non-indexed completion mode");
    }
    if has(job, "status.failedIndexes") && !has(job, "spec.backoffLimitPerIndex") {
        wrong("failedIndexes", "cannot set non-null failedIndexes when backoffLimitPerIndex is null");
    }
    let mut parsed = |name: &str| match indexes::parse(text(job, &format!("status.{name}")), completions) {
        Ok(intervals) => intervals,
        Err(why) => {
            wrong(name, &format!("error parsing {name}: {why}"));
            Vec::new()
        }
    };
    let (completed, failed) = (parsed("completedIndexes"), parsed("failedIndexes"));
    if let Some(first) = indexes::first_common(&completed, &failed) {
        let (path, detail) =
            ("status.failedIndexes", format!("failedIndexes and completedIndexes overlap at index: {first}"));
        check::invalid(causes, path, at(job, path), &detail);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn errors(status: Value, old: Value) -> Vec<String> {
        let job = |status: Value| json!({"spec": {"completions": 5, "completionMode": "Indexed"}, "status": status});
        let mut causes = Causes::new();
        check(&job(status), &job(old), &mut causes);
        causes.list().iter().map(|cause| cause.field.clone()).collect()
    }

    #[test]
    fn the_end_is_told_once_and_whole() {
        let conditions =
            |all: &[&str]| -> Value { all.iter().map(|of| json!({"type": of, "status": "True"})).collect() };
        let (start, end) = ("2026-01-01T00:00:00Z", "2026-01-01T00:01:00Z");
        let done = json!({
            "conditions": conditions(&["SuccessCriteriaMet", "Complete"]), "startTime": start, "completionTime": end,
        });
        assert_eq!(errors(done.clone(), json!({"startTime": start})), [""; 0]);
        assert_eq!(errors(json!({"startTime": start}), done.clone()).len(), 2, "both conditions are gone");
        let early = json!({"conditions": conditions(&["Complete"]), "startTime": start, "completionTime": end});
        assert_eq!(errors(early, json!({"startTime": start})), ["status.conditions"]);
        let mut moved = done.clone();
        moved["completionTime"] = "2026-01-01T00:02:00Z".into();
        assert_eq!(errors(moved, done), ["status.completionTime"]);
    }

    #[test]
    fn counters_grow_and_indexes_are_either() {
        assert_eq!(errors(json!({"succeeded": 1}), json!({"succeeded": 2})), ["status.succeeded"]);
        assert_eq!(errors(json!({"active": 1, "ready": 2}), json!({})), ["status.ready"]);
        assert_eq!(errors(json!({"completedIndexes": "0-2"}), json!({})), [""; 0]);
        assert_eq!(errors(json!({"completedIndexes": "7"}), json!({})), ["status.completedIndexes"]);
    }
}
