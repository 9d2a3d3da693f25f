//! Amounts that a pod has for all its containers together (`spec.resources`), beside the containers' own amounts.

use keelstone_machinery::amounts::{Amounts, of_containers, read};
use keelstone_machinery::field::Causes;
use serde_json::Value;

use crate::check;
use crate::json::{at, child, is_empty, items, set};

/// Before the size of huge pages in the name of their resource.
pub const HUGE_PAGES: &str = "hugepages-";

/// True for what a pod can have as a whole.
fn is_shared(name: &str) -> bool {
    ["cpu", "memory"].contains(&name) || name.starts_with(HUGE_PAGES)
}

fn amounts(owner: &Value, list: &str) -> Amounts {
    read(&owner["resources"][list])
}

/// Completes the amounts of a pod that has some: from its containers, and requests from limits.
pub fn default(spec: &mut Value) {
    if is_empty(spec, "resources.requests") && is_empty(spec, "resources.limits") {
        return;
    }
    let (mut requests, mut limits) = (amounts(spec, "requests"), amounts(spec, "limits"));
    let (wanted, allowed) = (of_containers(spec, "requests"), of_containers(spec, "limits"));
    for (name, amount) in allowed.iter().filter(|(name, _)| name.starts_with(HUGE_PAGES)) {
        if !requests.contains_key(name) {
            limits.entry(name.clone()).or_insert(*amount);
        }
    }
    for (name, amount) in wanted.iter().filter(|(name, _)| is_shared(name) && !name.starts_with(HUGE_PAGES)) {
        requests.entry(name.clone()).or_insert(*amount);
    }
    for (name, amount) in limits.iter().filter(|(name, _)| is_shared(name)) {
        requests.entry(name.clone()).or_insert(*amount);
    }
    let containers =
        || ["containers", "initContainers", "ephemeralContainers"].into_iter().flat_map(|list| items(spec, list));
    for (name, request) in requests.iter().filter(|(name, _)| is_shared(name)) {
        let is_limited = containers().all(|container| at(container, "resources.limits").get(name).is_some());
        if let Some(amount) = allowed.get(name).filter(|_| is_limited) {
            limits.entry(name.clone()).or_insert(*amount.max(request));
        }
    }
    let Some(resources) = child(spec, "resources") else { return };
    for (list, amounts) in [("requests", requests), ("limits", limits)] {
        let Some(list) = child(resources, list) else { continue };
        for (name, amount) in amounts {
            if list.get(&name).is_none() {
                set(list, &name, amount.to_string());
            }
        }
    }
    for list in ["requests", "limits"] {
        if is_empty(resources, list) {
            crate::json::remove(resources, list);
        }
    }
}

/// The containers fit into what their pod has; `path` is that of its `resources`.
pub fn check(spec: &Value, path: &str, causes: &mut Causes) {
    let (requests, limits) = (amounts(spec, "requests"), amounts(spec, "limits"));
    let mut fits = |own: &Amounts, needed: Amounts, list: &str, is_checked: fn(&str) -> bool| {
        for (name, needed) in needed.iter().filter(|(name, _)| is_checked(name)) {
            if let Some(own) = own.get(name).filter(|own| needed > *own) {
                let detail = format!("must be greater than or equal to aggregate container {list} of {needed}");
                check::invalid(causes, &format!("{path}.{list}[{name}]"), &own.to_string().into(), &detail);
            }
        }
    };
    fits(&requests, of_containers(spec, "requests"), "requests", |_| true);
    fits(&limits, of_containers(spec, "limits"), "limits", |name| name.starts_with(HUGE_PAGES));
    for (index, container) in items(spec, "containers").iter().enumerate() {
        for (name, amount) in amounts(container, "limits") {
            if let Some(most) = limits.get(&name).filter(|most| amount > **most) {
                let detail = format!("must be less than or equal to pod limits of {most}");
                let path = format!("{path}.containers[{index}][{name}].limits");
                check::invalid(causes, &path, &amount.to_string().into(), &detail);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod(resources: Value) -> Value {
        let container = |cpu: &str| json!({"resources": {"requests": {"cpu": cpu}, "limits": {"cpu": cpu}}});
        let mut sidecar = container("100m");
        sidecar["restartPolicy"] = "Always".into();
        json!({"resources": resources, "containers": [container("200m"), container("300m")], "initContainers": [sidecar, container("1")]})
    }

    #[test]
    fn missing_amounts_come_from_the_containers() {
        let completed = |resources: Value| {
            let mut spec = pod(resources);
            default(&mut spec);
            spec["resources"].take()
        };
        assert_eq!(
            completed(json!({"limits": {"memory": "1Gi"}})),
            json!({"limits": {"cpu": "1100m", "memory": "1Gi"}, "requests": {"cpu": "1100m", "memory": "1Gi"}})
        );
        assert_eq!(completed(json!({})), json!({}));
    }

    #[test]
    fn containers_fit_into_their_pod() {
        let errors = |resources: Value| {
            let mut causes = Causes::new();
            check(&pod(resources), "spec.resources", &mut causes);
            causes.list().iter().map(|cause| cause.field.clone()).collect::<Vec<_>>()
        };
        assert_eq!(errors(json!({"requests": {"cpu": "1100m"}, "limits": {"cpu": "2"}})), [""; 0]);
        assert_eq!(errors(json!({"requests": {"cpu": "1"}})), ["spec.resources.requests[cpu]"]);
        assert_eq!(errors(json!({"limits": {"cpu": "250m"}})), ["spec.resources.containers[1][cpu].limits"]);
    }
}
