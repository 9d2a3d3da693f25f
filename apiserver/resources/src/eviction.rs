//! The subresource `eviction` of pods: a deletion that says why, if disruption budgets let it ([`crate::budget`]). Pure; the
//! caller deletes.

use keelstone_machinery::meta;
use keelstone_machinery::status::{ApiResult, ApiStatus};
use serde_json::{Value, json};

use crate::conditions;
use crate::json::{at, text};

/// Checks the body of an eviction of the pod `name`, and gives its deleteOptions (`Null` if it has none).
///
/// # Errors
/// 400 if the body names another pod.
pub fn validate<'a>(eviction: &'a Value, name: &str) -> ApiResult<&'a Value> {
    let given = text(eviction, "metadata.name");
    if !given.is_empty() && given != name {
        return Err(ApiStatus::bad_request("name in URL does not match name in Eviction object"));
    }
    Ok(at(eviction, "deleteOptions"))
}

/// True if the pod still has work to lose.
#[deprecated(since = "0.3.0", note = "every evicted pod is marked, as in Kubernetes")]
pub fn must_mark(pod: &Value) -> bool {
    crate::budget::counts(pod)
}

/// Writes into the pod's status why it goes.
pub fn mark(pod: &mut Value, now_unix_s: i64) {
    let condition = json!({
        "type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI",
        "message": "Eviction API: evicting", "lastTransitionTime": meta::rfc3339_from_unix(now_unix_s),
    });
    conditions::put(pod, condition);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies() {
        let body = json!({"metadata": {"name": "p"}, "deleteOptions": {"gracePeriodSeconds": 5}});
        assert_eq!(validate(&body, "p").map(|o| o["gracePeriodSeconds"].clone()), Ok(json!(5)));
        assert_eq!(validate(&body, "q").map_err(|e| e.code), Err(400));
        assert_eq!(validate(&json!({}), "q"), Ok(&Value::Null));
    }

    #[test]
    fn running_pods_say_why_they_go() {
        let mut pod = json!({"metadata": {"name": "p"}, "status": {"phase": "Running"}});
        mark(&mut pod, 0);
        assert_eq!(pod["status"]["conditions"][0]["reason"], "EvictionByEvictionAPI");
    }

    #[test]
    #[allow(deprecated)]
    fn only_a_running_pod_has_work_to_lose() {
        for (phase, has_work) in [("Running", true), ("Failed", false), ("Pending", false)] {
            assert_eq!(must_mark(&json!({"status": {"phase": phase}})), has_work, "{phase}");
        }
    }
}
