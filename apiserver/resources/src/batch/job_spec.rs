//! The specification of a job, alone or in a CronJob's template.

use keelstone_machinery::field::Causes;
use serde_json::{Value, json};

use super::{failure_policy, job, job_status, success_policy};
use crate::check;
use crate::equal;
use crate::json::{at, child, copy, default_if_absent, flag, get_mut, has, int, items, remove, size, text};
use crate::pod_spec::{defaults, validate};

const BACKOFF_LIMIT: i64 = 6;
const MANAGED_BY_BYTES_MAX: usize = 63;
/// Bounds of indexed jobs.
const PARALLELISM_MAX: i64 = 100_000;
const FAILED_INDEXES_MAX: i64 = 100_000;
/// A job with more completions than this, and a backoff for each index, has lower bounds.
const COMPLETIONS_HIGH: i64 = 100_000;
const HIGH_MAX: i64 = 10_000;

const FIXED: [&str; 6] =
    ["selector", "completionMode", "podFailurePolicy", "backoffLimitPerIndex", "managedBy", "successPolicy"];

/// For a Job or a CronJob whose Job spec is at `path`.
pub fn warnings(new: &Value, old: Option<&Value>, path: &str) -> Vec<String> {
    let mut out = crate::pod_spec::warnings::workload(new, old, &format!("{path}.template"));
    let (spec, is_changed) = (
        at(new, path),
        old.is_none_or(|old| keelstone_machinery::meta::generation(old) != keelstone_machinery::meta::generation(new)),
    );
    let is_large = int(spec, "completions") > Some(100_000) && int(spec, "parallelism") > Some(10_000);
    if is_changed && is_large && text(spec, "completionMode") == "Indexed" {
        out.push(format!(
            "{path}: In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, \
             Kubernetes might not be able to track completedIndexes when a big number of indexes fail"
        ));
    }
    out
}

pub fn default(spec: &mut Value) {
    if !has(spec, "completions") && !has(spec, "parallelism") {
        default_if_absent(spec, "completions", 1);
    }
    default_if_absent(spec, "parallelism", 1);
    let per_index = has(spec, "backoffLimitPerIndex");
    default_if_absent(spec, "backoffLimit", if per_index { i64::from(i32::MAX) } else { BACKOFF_LIMIT });
    default_if_absent(spec, "completionMode", "NonIndexed");
    default_if_absent(spec, "suspend", false);
    let replacement = if has(spec, "podFailurePolicy") { "Failed" } else { "TerminatingOrFailed" };
    default_if_absent(spec, "podReplacementPolicy", replacement);
    default_if_absent(spec, "manualSelector", false);
    if let Some(policy) = get_mut(spec, "podFailurePolicy") {
        failure_policy::default(policy);
    }
    if let Some(template) = child(spec, "template") {
        defaults::template(template);
    }
}

/// The rules of a specification at `path`, but for its selector.
pub fn check(spec: &Value, path: &str, causes: &mut Causes) {
    let counts = [
        "parallelism",
        "completions",
        "activeDeadlineSeconds",
        "backoffLimit",
        "ttlSecondsAfterFinished",
        "backoffLimitPerIndex",
        "maxFailedIndexes",
    ];
    for field in counts {
        check::not_negative(causes, &format!("{path}.{field}"), int(spec, field));
    }
    if has(spec, "maxFailedIndexes") && !has(spec, "backoffLimitPerIndex") {
        check::required(causes, &format!("{path}.backoffLimitPerIndex"), "when maxFailedIndexes is specified");
    }
    if has(spec, "managedBy") {
        let (manager, path) = (text(spec, "managedBy"), format!("{path}.managedBy"));
        check::domain_prefixed_path(causes, &path, manager);
        if manager.len() > MANAGED_BY_BYTES_MAX {
            check::too_long(causes, &path, MANAGED_BY_BYTES_MAX);
        }
    }
    let is_indexed = text(spec, "completionMode") == "Indexed";
    check::one_of(causes, &format!("{path}.completionMode"), text(spec, "completionMode"), &["Indexed", "NonIndexed"]);
    if is_indexed {
        check_indexed(spec, path, causes);
    } else {
        for field in ["backoffLimitPerIndex", "maxFailedIndexes", "successPolicy"].iter().filter(|f| has(spec, f)) {
            let detail = "requires indexed completion mode";
            check::invalid(causes, &format!("{path}.{field}"), at(spec, field), detail);
        }
    }
    failure_policy::check(spec, &format!("{path}.podFailurePolicy"), causes);
    if is_indexed && has(spec, "successPolicy") {
        success_policy::check(spec, &format!("{path}.successPolicy"), causes);
    }
    let replacement = format!("{path}.podReplacementPolicy");
    let known: &[&str] = if has(spec, "podFailurePolicy") { &["Failed"] } else { &["Failed", "TerminatingOrFailed"] };
    check::one_of(causes, &replacement, text(spec, "podReplacementPolicy"), known);
    check_template(spec, path, causes);
}

fn check_template(spec: &Value, path: &str, causes: &mut Causes) {
    validate::template(at(spec, "template"), &format!("{path}.template"), causes);
    let (policy, path) = (text(spec, "template.spec.restartPolicy"), format!("{path}.template.spec.restartPolicy"));
    match policy {
        "" | "Always" => check::required(causes, &path, "valid values: \"OnFailure\", \"Never\""),
        "OnFailure" if has(spec, "podFailurePolicy") => {
            let detail = "only \"Never\" is supported when podFailurePolicy is specified";
            check::invalid(causes, &path, &policy.into(), detail);
        }
        other => check::one_of(causes, &path, other, &["OnFailure", "Never"]),
    }
}

fn check_indexed(spec: &Value, path: &str, causes: &mut Causes) {
    let completions = int(spec, "completions");
    if completions.is_none() {
        check::required(causes, &format!("{path}.completions"), "when completion mode is Indexed");
    }
    let mut at_most = |field: &str, max: i64, when: &str| {
        if let Some(value) = int(spec, field).filter(|value| *value > max) {
            let detail = format!("must be less than or equal to {when}");
            check::invalid(causes, &format!("{path}.{field}"), &value.into(), &detail);
        }
    };
    at_most("parallelism", PARALLELISM_MAX, &format!("{PARALLELISM_MAX} when completion mode is Indexed"));
    if let Some(completions) = completions {
        at_most("maxFailedIndexes", completions, "completions");
    }
    at_most("maxFailedIndexes", FAILED_INDEXES_MAX, &FAILED_INDEXES_MAX.to_string());
    if completions.is_some_and(|count| count > COMPLETIONS_HIGH) && has(spec, "backoffLimitPerIndex") {
        let when =
            format!("{HIGH_MAX} when completions are above {COMPLETIONS_HIGH} and used with backoff limit per index");
        at_most("parallelism", HIGH_MAX, &when);
        at_most("maxFailedIndexes", HIGH_MAX, &when);
        if !has(spec, "maxFailedIndexes") {
            let detail = format!("must be specified when completions is above {COMPLETIONS_HIGH}");
            check::required(causes, &format!("{path}.maxFailedIndexes"), &detail);
        }
    }
}

/// Checks an update: it may change all fields except the fields that the job's pods were made from.
pub fn check_update(new: &Value, old: &Value, causes: &mut Causes) {
    for field in FIXED {
        equal::immutable(causes, &job::INFO, &format!("spec.{field}"), new, old);
    }
    let completions = "spec.completions";
    if !check::same(at(new, completions), at(old, completions)) {
        if text(new, "spec.completionMode") != "Indexed" {
            check::immutable(causes, completions, at(new, completions), at(old, completions));
        } else if has(new, completions) && int(new, completions) != int(new, "spec.parallelism") {
            let detail = "can only be modified in tandem with spec.parallelism";
            check::invalid(causes, completions, at(new, completions), detail);
        }
    }
    let is_at_rest = !has(old, "status.startTime") || job_status::is(old, "Suspended");
    if !flag(old, "spec.suspend") || !is_at_rest || int(old, "status.active").unwrap_or(0) != 0 {
        return equal::immutable(causes, &job::INFO, "spec.template", new, old);
    }
    let path = "spec.template.spec";
    if equal::differ(&job::INFO, path, at(new, path), &allowed(at(new, path), at(old, path))) {
        check::invalid(causes, path, at(new, path), "field is immutable");
    }
}

/// The old spec of the pods with what a suspended job may change taken from the new one.
fn allowed(new: &Value, old: &Value) -> Value {
    let mut spec = old.clone();
    for field in ["nodeSelector", "tolerations", "schedulingGates"] {
        copy(&mut spec, new, field);
    }
    if has(new, "affinity") {
        default_if_absent(&mut spec, "affinity", json!({}));
    }
    if let Some(affinity) = get_mut(&mut spec, "affinity") {
        copy(affinity, at(new, "affinity"), "nodeAffinity");
    }
    if !has(new, "affinity") && size(&spec, "affinity") == 0 {
        remove(&mut spec, "affinity");
    }
    for list in ["containers", "initContainers"] {
        let new = items(new, list);
        let old = get_mut(&mut spec, list).and_then(Value::as_array_mut).into_iter().flatten();
        for (old, new) in old.zip(new).filter(|(old, new)| text(old, "name") == text(new, "name")) {
            copy(old, new, "resources");
        }
    }
    spec
}

#[cfg(test)]
mod tests {
    use super::*;

    fn errors(more: Value) -> Vec<String> {
        let mut spec =
            json!({"template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}}});
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        default(&mut spec);
        let mut causes = Causes::new();
        check(&spec, "spec", &mut causes);
        causes.list().iter().map(|c| format!("{}: {}", c.field, c.message)).collect()
    }

    #[test]
    fn defaults() {
        let defaulted = |mut spec: Value| {
            default(&mut spec);
            ["completions", "parallelism", "backoffLimit"].map(|field| spec[field].clone())
        };
        assert_eq!(defaulted(json!({})), [json!(1), json!(1), json!(6)]);
        assert_eq!(defaulted(json!({"parallelism": 3})), [json!(null), json!(3), json!(6)]);
        assert_eq!(defaulted(json!({"backoffLimitPerIndex": 1}))[2], i32::MAX);
    }

    #[test]
    fn indexed_jobs() {
        assert_eq!(errors(json!({})), [""; 0]);
        assert_eq!(errors(json!({"completionMode": "Indexed", "parallelism": 2, "completions": 5})), [""; 0]);
        assert_eq!(
            errors(json!({"completionMode": "Indexed", "parallelism": 2})),
            ["spec.completions: Required value: when completion mode is Indexed"]
        );
        assert_eq!(
            errors(json!({"backoffLimitPerIndex": 1})),
            ["spec.backoffLimitPerIndex: Invalid value: 1: requires indexed completion mode"]
        );
        let many = |parallelism: i64| {
            errors(json!({"completionMode": "Indexed", "completions": 200_000, "parallelism": parallelism}))
        };
        assert_eq!((many(PARALLELISM_MAX).len(), many(PARALLELISM_MAX + 1).len()), (0, 1));
    }

    #[test]
    fn pods_are_not_restarted_for_ever() {
        let always = json!({"template": {"spec": {"containers": [{"name": "c", "image": "i"}]}}});
        assert_eq!(
            errors(always),
            ["spec.template.spec.restartPolicy: Required value: valid values: \"OnFailure\", \"Never\""]
        );
    }
}
