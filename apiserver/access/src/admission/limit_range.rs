//! LimitRanger: containers get the default requests and limits of their namespace's LimitRanges, and pods,
//! containers and claims stay within the bounds there.

use std::sync::Arc;

use keelstone_machinery::{meta, status::ApiResult};
use serde_json::{Map, Value, json};

use super::{Operation, Request};
use crate::{
    Lister,
    quota::amounts::{Amounts, of_pod, read},
};

/// The annotation that records which requests and limits were set by default.
const ANNOTATION: &str = "kubernetes.io/limit-ranger";

fn limits(request: &Request, lister: &Arc<dyn Lister>) -> Vec<Value> {
    let ranges = lister.list("", "limitranges", Some(&request.namespace));
    ranges.iter().flat_map(|range| range["spec"]["limits"].as_array().cloned().unwrap_or_default()).collect()
}

fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    ["containers", "initContainers"].into_iter().flat_map(|list| pod["spec"][list].as_array().into_iter().flatten())
}

/// False for an object that is being deleted: a range that came later must not keep anybody from removing finalizers.
pub(super) fn applies_to(old: Option<&Value>) -> bool {
    old.and_then(meta::deletion_timestamp).is_none()
}

/// Sets the default requests and limits on containers that have none.
pub(super) fn add_defaults(request: &Request, pod: &mut Value, lister: &Arc<dyn Lister>) {
    let mut given = Vec::new();
    for limit in limits(request, lister).iter().filter(|limit| limit["type"] == "Container") {
        for (list, what) in [("containers", "container"), ("initContainers", "init container")] {
            let containers = pod["spec"].get_mut(list).and_then(Value::as_array_mut);
            for container in containers.into_iter().flatten().filter(|container| container.is_object()) {
                for (field, from, kind) in [("requests", "defaultRequest", "request"), ("limits", "default", "limit")] {
                    let Some(defaults) = limit[from].as_object().filter(|defaults| !defaults.is_empty()) else {
                        continue;
                    };
                    let names = fill(&mut container["resources"][field], defaults);
                    if !names.is_empty() {
                        let name = container["name"].as_str().unwrap_or_default();
                        given.push(format!("{} {kind} for {what} {name}", names.join(", ")));
                    }
                }
            }
        }
    }
    if !given.is_empty() {
        pod["metadata"]["annotations"][ANNOTATION] = json!(format!("LimitRanger plugin set: {}", given.join("; ")));
    }
}

/// Adds the amounts that are not there. Returns their names.
fn fill(amounts: &mut Value, defaults: &Map<String, Value>) -> Vec<String> {
    let mut names = Vec::new();
    for (name, amount) in defaults {
        if amounts[name].is_null() {
            amounts[name] = amount.clone();
            names.push(name.clone());
        }
    }
    names
}

/// Refuses what is out of bounds. A pod's amounts are set on creation and by `resize`.
pub(super) fn check(
    request: &Request,
    object: Option<&Value>,
    old: Option<&Value>,
    lister: &Arc<dyn Lister>,
) -> ApiResult<()> {
    let Some(object) = object.filter(|_| applies_to(old)) else { return Ok(()) };
    let resized = request.operation == Operation::Update && request.subresource == "resize";
    let pod = request.resource == "pods" && (resized || request.operation == Operation::Create);
    if !request.group.is_empty() || !(pod || request.resource == "persistentvolumeclaims") {
        return Ok(());
    }
    if !resized && !request.subresource.is_empty() {
        return Ok(());
    }
    let mut wrong = Vec::new();
    for limit in limits(request, lister) {
        match (limit["type"].as_str(), pod) {
            (Some("Container"), true) => {
                for resources in containers(object).map(|container| &container["resources"]) {
                    let (requests, limits) = (read(&resources["requests"]), read(&resources["limits"]));
                    wrong.extend(out_of_bounds(&limit, &requests, Some(&limits)));
                }
            }
            (Some("Pod"), true) => {
                let (requests, limits) = (of_pod(object, "requests"), of_pod(object, "limits"));
                wrong.extend(out_of_bounds(&limit, &requests, Some(&limits)));
            }
            (Some("PersistentVolumeClaim"), false) => {
                let requests = read(&object["spec"]["resources"]["requests"]);
                wrong.extend(out_of_bounds(&limit, &requests, None));
            }
            _ => {}
        }
    }
    wrong.dedup();
    match wrong.as_slice() {
        [] => Ok(()),
        [one] => Err(request.forbidden(one)),
        several => Err(request.forbidden(&format!("[{}]", several.join(", ")))),
    }
}

/// Upstream's words for each amount that is out of one entry's bounds. Claims have no limits.
fn out_of_bounds(limit: &Value, requests: &Amounts, limits: Option<&Amounts>) -> Vec<String> {
    let of = limit["type"].as_str().unwrap_or_default();
    let mut wrong = Vec::new();
    for (name, least) in read(&limit["min"]) {
        let text = format!("minimum {name} usage per {of} is {least}");
        match (requests.get(&name), limits.and_then(|limits| limits.get(&name))) {
            (None, _) => wrong.push(format!("{text}.  No request is specified")),
            (Some(request), _) if *request < least => wrong.push(format!("{text}, but request is {request}")),
            (_, Some(limit)) if *limit < least => wrong.push(format!("{text}, but limit is {limit}")),
            _ => {}
        }
    }
    for (name, most) in read(&limit["max"]) {
        let text = format!("maximum {name} usage per {of} is {most}");
        match (requests.get(&name), limits.map(|limits| limits.get(&name))) {
            (_, Some(None)) => wrong.push(format!("{text}.  No limit is specified")),
            (None, None) => wrong.push(format!("{text}.  No request is specified")),
            (_, Some(Some(limit))) if *limit > most => wrong.push(format!("{text}, but limit is {limit}")),
            (Some(request), _) if *request > most => wrong.push(format!("{text}, but request is {request}")),
            _ => {}
        }
    }
    let Some(limits) = limits else { return wrong };
    for (name, most) in read(&limit["maxLimitRequestRatio"]) {
        let text = format!("{name} max limit to request ratio per {of} is {most}");
        let given = |amounts: &Amounts| amounts.get(&name).copied().filter(|amount| !amount.is_zero());
        match (given(requests), given(limits)) {
            (None, _) => wrong.push(format!("{text}, but no request is specified or request is 0")),
            (_, None) => wrong.push(format!("{text}, but no limit is specified or limit is 0")),
            (Some(request), Some(limit)) => {
                #[allow(clippy::cast_precision_loss)] // a ratio that people write
                let (ratio, most) = (limit.milli() as f64 / request.milli() as f64, most.milli() as f64 / 1000.0);
                if ratio > most {
                    wrong.push(format!("{text}, but provided ratio is {ratio:.6}"));
                }
            }
        }
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FixedLister, admission::testing::request};

    fn lister(limit: Value) -> Arc<dyn Lister> {
        let mut lister = FixedLister::default();
        lister.add(
            "",
            "limitranges",
            json!({"metadata": {"name": "r", "namespace": "n"}, "spec": {"limits": [limit]}}),
        );
        Arc::new(lister)
    }

    fn refused(resource: &str, limit: Value, object: Value) -> String {
        let outcome = check(&request(resource, "x"), Some(&object), None, &lister(limit));
        outcome.err().map_or_else(String::new, |error| error.message)
    }

    fn pod(resources: &[Value]) -> Value {
        let containers: Vec<Value> = resources.iter().map(|r| json!({"name": "c", "resources": r})).collect();
        json!({"metadata": {}, "spec": {"containers": containers}})
    }

    #[test]
    fn containers_get_what_they_do_not_ask_for() {
        let limit =
            json!({"type": "Container", "default": {"cpu": "2", "memory": "1Gi"}, "defaultRequest": {"cpu": "1"}});
        let mut pod = pod(&[json!({"limits": {"memory": "2Gi"}})]);
        add_defaults(&request("pods", "x"), &mut pod, &lister(limit));
        let resources = json!({"limits": {"memory": "2Gi", "cpu": "2"}, "requests": {"cpu": "1"}});
        assert_eq!(pod["spec"]["containers"][0]["resources"], resources);
        let said = "LimitRanger plugin set: cpu request for container c; cpu limit for container c";
        assert_eq!(pod["metadata"]["annotations"][ANNOTATION], said);
    }

    #[test]
    fn amounts_at_the_bounds_are_taken_and_others_refused() {
        let limit = |of: &str| json!({"type": of, "min": {"cpu": "1"}, "max": {"cpu": "4"}, "maxLimitRequestRatio": {"cpu": "2"}});
        let of = |request: &str, limit: &str| json!({"requests": {"cpu": request}, "limits": {"cpu": limit}});
        for (request, most, text) in [
            ("1", "2", ""),
            ("2", "4", ""),
            ("999m", "1", "minimum cpu usage per Container is 1, but request is 999m"),
            ("3", "4001m", "maximum cpu usage per Container is 4, but limit is 4001m"),
            ("1", "3", "cpu max limit to request ratio per Container is 2, but provided ratio is 3.000000"),
        ] {
            let said = refused("pods", limit("Container"), pod(&[of(request, most)]));
            assert_eq!(said.trim_start_matches("pods \"x\" is forbidden: "), text);
        }
        assert_eq!(refused("pods", limit("Pod"), pod(&[of("1", "2"), of("1", "2")])), "");
        let said = refused("pods", limit("Pod"), pod(&[of("2", "3"), of("2", "2")]));
        assert!(said.ends_with("maximum cpu usage per Pod is 4, but limit is 5"), "{said}");
    }

    #[test]
    fn claims_have_requests_alone() {
        let limit = json!({"type": "PersistentVolumeClaim", "min": {"storage": "1Gi"}, "max": {"storage": "2Gi"}});
        let claim = |size: &str| json!({"spec": {"resources": {"requests": {"storage": size}}}});
        assert_eq!(refused("persistentvolumeclaims", limit.clone(), claim("2Gi")), "");
        let said = refused("persistentvolumeclaims", limit, claim("3Gi"));
        assert!(said.ends_with("maximum storage usage per PersistentVolumeClaim is 2Gi, but request is 3Gi"), "{said}");
    }
}
