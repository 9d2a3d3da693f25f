//! The steps in which a quota, a LimitRange, a disruption budget or a namespace's Pod Security labels come, change or go.

use rand::{Rng, rngs::StdRng};
use serde_json::{Value, json};

use super::{
    CATALOG,
    steps::{APPLY, JSON_PATCH, MERGE},
    template::{Extent, sample},
};
use crate::program::{NAMESPACE, Step};

/// The time for a policy to reach the caches of admission.
const PAUSE: &str = "300ms";

pub(super) fn change(random: &mut StdRng, kind: &str) -> Vec<Step> {
    let Some(policy) = CATALOG.kinds.iter().find(|policy| policy.kind == kind) else { return Vec::new() };
    let Some((api_version, template)) = policy.versions.first_key_value() else { return Vec::new() };
    let name = if policy.is_global { NAMESPACE } else { "policy" };
    let (title, url) = (format!("the {kind}"), format!("{}/{name}", policy.collection(api_version)));
    let apply = |object| Step::new(&title, "PATCH", &format!("{url}?fieldManager=policy")).body(APPLY, object);
    let mut object = json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}});
    let steps = if policy.is_global {
        object["metadata"]["labels"] = sample(random, &CATALOG.security, Extent::Whole);
        vec![apply(object)]
    } else if random.random_bool(0.2) {
        vec![Step::new(&title, "DELETE", &url)]
    } else {
        object["spec"] = sample(random, &template["spec!"], Extent::Whole);
        // The part of the policy's controller, which does not run here.
        let status = match object["spec"]["hard"].as_object() {
            Some(hard) => json!({"hard": hard, "used": hard.keys().map(|name| (name, "0")).collect::<Value>()}),
            None => sample(random, &template["status"], Extent::Whole),
        };
        let report = (!status.is_null()).then(|| {
            let patch = json!([{"op": "add", "path": "/status", "value": status}]);
            Step::new("its status", "PATCH", &format!("{url}/status?fieldManager=controller")).body(JSON_PATCH, patch)
        });
        std::iter::once(apply(object)).chain(report).collect()
    };
    steps.into_iter().map(|step| step.header("Pause", PAUSE)).collect()
}

/// Shows what admission has charged for the program's writes.
pub(super) fn read_usage() -> Step {
    Step::new("the quota's usage", "GET", &format!("/api/v1/namespaces/{NAMESPACE}/resourcequotas/policy"))
}

/// Evicts the pod at `url` once it runs, because a pending pod costs its budget nothing, and shows both afterwards.
pub(super) fn evict(random: &mut StdRng, url: &str, name: &str) -> [Step; 4] {
    let ready = json!({"type": "Ready", "status": if random.random_bool(0.7) { "True" } else { "False" }});
    let status = json!({"status": {"phase": "Running", "conditions": [ready]}});
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}});
    [
        Step::new("merge patch status", "PATCH", &format!("{url}/status?fieldManager=kubelet")).body(MERGE, status),
        Step::new("eviction", "POST", &format!("{url}/eviction")).body("json", eviction),
        Step::new("get", "GET", url),
        Step::new("the budget", "GET", &format!("/apis/policy/v1/namespaces/{NAMESPACE}/poddisruptionbudgets/policy")),
    ]
}
