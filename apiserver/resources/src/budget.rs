//! The charge that an eviction makes against a disruption budget. Pure; the caller writes.

use keelstone_machinery::{
    meta,
    selector::LabelSelector,
    status::{ApiResult, ApiStatus, Cause, Details},
};
use serde_json::{Value, json};

use crate::{
    conditions,
    constants::DISRUPTED_PODS_MAX,
    json::{at, has, int, set, size, text},
    pod_is_finished,
};

const REFUSED: &str = "Cannot evict pod as it would violate the pod's disruption budget.";
const RETRY_AFTER_S: u32 = 10;

/// The pod still serves somebody: it has begun, and is neither finished nor going.
pub fn counts(pod: &Value) -> bool {
    !pod_is_finished(pod) && text(pod, "status.phase") != "Pending" && !has(pod, "metadata.deletionTimestamp")
}

fn is_ready(pod: &Value) -> bool {
    let mut conditions = crate::json::items(pod, "status.conditions").iter();
    conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

/// The pod does not serve now, and may begin to.
pub fn may_begin(pod: &Value) -> bool {
    let serves = counts(pod) && is_ready(pod);
    !serves && !pod_is_finished(pod) && !has(pod, "metadata.deletionTimestamp")
}

/// Checks that a pod which its budget let go for free, as it was `then`, has not begun to run or to serve since.
///
/// # Errors
/// [`changed`].
pub fn check_still_free(then: &Value, now: &Value) -> ApiResult<()> {
    if counts(now) && (!counts(then) || is_ready(now)) {
        return Err(changed());
    }
    Ok(())
}

/// A 429 after which clients repeat the eviction by themselves.
pub fn changed() -> ApiStatus {
    refused("The pod has changed during its eviction.", Some(1))
}

/// The budget is for this pod.
pub fn covers(budget: &Value, pod: &Value) -> bool {
    let selector = LabelSelector::from_value(at(budget, "spec.selector")).unwrap_or_else(|_| LabelSelector::nothing());
    selector.matches_by(|key| meta::label(pod, key))
}

/// Takes the pod from the budget's status. False if it is not to be counted, as it serves nobody now.
///
/// # Errors
/// 429 if no more pods may go, or if the budget is not worked out yet.
pub fn spend(budget: &mut Value, pod: &Value, now_unix_s: i64) -> ApiResult<bool> {
    let name = meta::name(budget).to_owned();
    let count = |field: &str| int(budget, &format!("status.{field}")).unwrap_or(0);
    let (allowed, healthy, desired) = (count("disruptionsAllowed"), count("currentHealthy"), count("desiredHealthy"));
    if !is_ready(pod) {
        let always = text(budget, "spec.unhealthyPodEvictionPolicy") == "AlwaysAllow";
        if always || desired > 0 && healthy >= desired {
            return Ok(false);
        }
    }
    if count("observedGeneration") < meta::generation(budget) {
        return Err(refused(
            &format!("The disruption budget {name} is still being processed by the server."),
            Some(RETRY_AFTER_S),
        ));
    }
    if size(budget, "status.disruptedPods") >= DISRUPTED_PODS_MAX {
        return Err(refused(
            &format!("The disruption budget {name} has too many evicted pods that are not deleted yet."),
            Some(RETRY_AFTER_S),
        ));
    }
    if allowed < 1 {
        let detail = format!("The disruption budget {name} needs {desired} healthy pods and has {healthy} currently");
        // client-go silently repeats a request ten times if it is told when: `kubectl drain` would hang without a word.
        return Err(refused(&detail, None));
    }
    let now = meta::rfc3339_from_unix(now_unix_s);
    if let Some(status) = crate::json::get_mut(budget, "status") {
        set(status, "disruptionsAllowed", allowed - 1);
        if !status["disruptedPods"].is_object() {
            set(status, "disruptedPods", json!({}));
        }
        status["disruptedPods"][meta::name(pod)] = now.as_str().into();
    }
    if allowed == 1 {
        let generation = int(budget, "status.observedGeneration");
        conditions::put(
            budget,
            json!({
                "type": "DisruptionAllowed", "status": "False", "reason": "InsufficientPods", "message": "",
                "observedGeneration": generation, "lastTransitionTime": now,
            }),
        );
    }
    Ok(true)
}

fn refused(detail: &str, retry_after_s: Option<u32>) -> ApiStatus {
    let cause = Cause { reason: "DisruptionBudget".into(), message: detail.into(), field: String::new() };
    ApiStatus::too_many_requests(REFUSED, RETRY_AFTER_S).with_details(Details {
        causes: vec![cause],
        retry_after_s,
        ..Details::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(allowed: i64, observed: i64) -> Value {
        json!({
            "metadata": {"name": "b", "generation": 2}, "spec": {"selector": {"matchLabels": {"app": "x"}}},
            "status": {"disruptionsAllowed": allowed, "observedGeneration": observed, "currentHealthy": 3, "desiredHealthy": 2},
        })
    }

    fn pod(ready: &str) -> Value {
        let status = json!({"phase": "Running", "conditions": [{"type": "Ready", "status": ready}]});
        json!({"metadata": {"name": "p", "labels": {"app": "x"}}, "status": status})
    }

    #[test]
    fn a_budget_is_spent_once() {
        let mut budget = budget(1, 2);
        assert!(covers(&budget, &pod("True")) && counts(&pod("True")));
        assert_eq!(spend(&mut budget, &pod("True"), 0), Ok(true));
        assert_eq!(budget["status"]["disruptedPods"]["p"], "1970-01-01T00:00:00Z");
        let refusal = spend(&mut budget, &pod("True"), 0).unwrap_err();
        assert_eq!((refusal.code, refusal.causes()[0].reason.as_str()), (429, "DisruptionBudget"));
        assert_eq!(refusal.retry_after_s(), None);
        assert_eq!(refusal.causes()[0].message, "The disruption budget b needs 2 healthy pods and has 3 currently");
    }

    #[test]
    fn pods_that_serve_nobody_cost_nothing() {
        assert_eq!(spend(&mut budget(0, 2), &pod("False"), 0), Ok(false));
        assert_eq!(spend(&mut budget(5, 1), &pod("True"), 0).map_err(|e| e.code), Err(429), "not worked out yet");
    }

    #[test]
    fn a_pod_that_has_begun_meanwhile_does_not_go_for_free() {
        let pod = |phase: &str, ready: &str| json!({"status": {"phase": phase, "conditions": [{"type": "Ready", "status": ready}]}});
        let [pending, starting, serving] = [pod("Pending", "False"), pod("Running", "False"), pod("Running", "True")];
        assert_eq!([&pending, &starting, &serving].map(may_begin), [true, true, false]);
        for (then, now, is_free) in [
            (&pending, &pending, true),
            (&pending, &starting, false),
            (&starting, &starting, true),
            (&starting, &serving, false),
        ] {
            assert_eq!(check_still_free(then, now).is_ok(), is_free, "{then} {now}");
        }
    }
}
