//! The rules of resource requests and limits.

use keelstone_machinery::field::Causes;
use keelstone_machinery::quantity::Quantity;
use keelstone_machinery::validation;
use serde_json::{Value, json};

use crate::check::{self, Child};
use crate::core::resource_quota::COUNTED;
use crate::json::{at, entries, has, text};
use crate::pod_spec::totals::{self, HUGE_PAGES};

/// The resources that a container can ask for under a plain name, beside huge pages.
const OF_CONTAINERS: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];
const OF_PODS: [&str; 2] = ["cpu", "memory"];
const IN_QUOTAS: &str = "requests.";

/// The rules of a container's resources.
pub fn check(resources: &Value, path: &str, causes: &mut Causes) {
    check_amounts(resources, path, check_name, causes);
}

/// Checks the resources that the pod has beside its containers: the overhead of its sandbox, and amounts for all
/// containers together.
pub fn pod(spec: &Value, path: &str, causes: &mut Causes) {
    if has(spec, "overhead") {
        check(&json!({"limits": at(spec, "overhead")}), &path.child("overhead"), causes);
    }
    if !has(spec, "resources") {
        return;
    }
    let (resources, path) = (at(spec, "resources"), path.child("resources"));
    if text(spec, "os.name") == "windows" {
        return check::forbidden(causes, &path, "may not be set for a windows pod");
    }
    check_amounts(resources, &path, check_name_of_pod, causes);
    if has(resources, "claims") {
        check::forbidden(causes, &path.child("claims"), "claims may not be set for Resources at pod-level");
    }
    totals::check(spec, &path, causes);
}

/// How a resource may be called.
type NameRule = fn(&str, &str, &mut Causes);

fn check_amounts(resources: &Value, path: &str, rule: NameRule, causes: &mut Causes) {
    for list in ["limits", "requests"] {
        for (name, amount) in entries(resources, list) {
            let path = format!("{path}.{list}[{name}]");
            rule(name, &path, causes);
            check::amount(causes, &path, amount, is_whole(name));
            check_pages(name, amount, &path, causes);
        }
    }
    for (name, amount) in entries(resources, "requests") {
        compare(resources, path, name, amount, causes);
    }
    let names = || entries(resources, "limits").chain(entries(resources, "requests")).map(|(name, _)| name.as_str());
    if names().any(|name| name.starts_with(HUGE_PAGES)) && !names().any(|name| OF_PODS.contains(&name)) {
        check::forbidden(causes, path, "HugePages require cpu or memory");
    }
}

/// Huge pages come whole.
fn check_pages(name: &str, amount: &Value, path: &str, causes: &mut Causes) {
    let (Some(size), Ok(amount)) = (name.strip_prefix(HUGE_PAGES), Quantity::from_value(amount)) else { return };
    let size = Quantity::parse(size).ok().filter(|size| size.milli() > 0 && size.milli() % 1000 == 0);
    if size.is_none_or(|size| amount.units() % size.units() != 0) {
        let detail = format!("{amount} is not positive integer multiple of {name}");
        check::invalid(causes, path, &amount.to_string().into(), &detail);
    }
}

/// True if the amounts of a resource are whole numbers.
pub fn is_whole(name: &str) -> bool {
    COUNTED.contains(&name) || is_extended(name)
}

/// True if a container may request less of a resource than its limit.
pub fn can_overcommit(name: &str) -> bool {
    is_native(name) && !name.starts_with(HUGE_PAGES)
}

/// Of Kubernetes itself: a plain name, or one of its domain.
fn is_native(name: &str) -> bool {
    !name.contains('/') || name.contains("kubernetes.io/")
}

/// A resource that somebody else brings, such as `example.com/gpu`.
fn is_extended(name: &str) -> bool {
    let in_quotas = format!("{IN_QUOTAS}{name}");
    !is_native(name) && !name.starts_with(IN_QUOTAS) && validation::qualified_name(&in_quotas).is_empty()
}

/// False, with an error, for a name that no resource can have.
pub fn is_resource(name: &str, path: &str, causes: &mut Causes) -> bool {
    let faults = causes.len();
    check::qualified_name(causes, path, name);
    let counted = name.strip_prefix(IN_QUOTAS).or(name.strip_prefix("limits.")).unwrap_or(name);
    let is_known = || {
        OF_CONTAINERS.contains(&counted)
            || COUNTED.contains(&name)
            || name.strip_prefix(IN_QUOTAS).unwrap_or(name).starts_with(HUGE_PAGES)
            || ["storage", "requests.storage"].contains(&name)
    };
    if causes.len() == faults && !name.contains('/') && !is_known() {
        check::invalid(causes, path, &name.into(), "must be a standard resource type or fully qualified");
    }
    causes.len() == faults
}

/// The rules of a name by which a container asks for a resource.
pub fn check_name(name: &str, path: &str, causes: &mut Causes) {
    is_resource(name, path, causes);
    if !name.contains('/') && !OF_CONTAINERS.contains(&name) && !name.starts_with(HUGE_PAGES) {
        check::invalid(causes, path, &name.into(), "must be a standard resource for containers");
    } else if !is_native(name) && !is_extended(name) {
        check::invalid(causes, path, &name.into(), "doesn't follow extended resource name standard");
    }
}

fn check_name_of_pod(name: &str, path: &str, causes: &mut Causes) {
    if is_resource(name, path, causes) && !OF_PODS.contains(&name) && !name.starts_with(HUGE_PAGES) {
        check::not_supported(causes, path, &name.into(), &["cpu", HUGE_PAGES, "memory"]);
    }
}

fn compare(resources: &Value, path: &str, name: &str, amount: &Value, causes: &mut Causes) {
    let can_exceed = can_overcommit(name);
    let limit = at(resources, "limits").get(name);
    let Some(limit) = limit else {
        if !can_exceed {
            let detail = "Limit must be set for non overcommitable resources";
            check::required(causes, &path.child("limits"), detail);
        }
        return;
    };
    let (Ok(request), Ok(limit)) = (Quantity::from_value(amount), Quantity::from_value(limit)) else { return };
    let path = path.child("requests");
    if !can_exceed && request != limit {
        let detail = format!("must be equal to {name} limit of {limit}");
        check::invalid(causes, &path, &request.to_string().into(), &detail);
    } else if request > limit {
        let detail = format!("must be less than or equal to {name} limit of {limit}");
        check::invalid(causes, &path, &request.to_string().into(), &detail);
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::container_errors;
    use super::*;

    fn resources(value: Value) -> Vec<String> {
        container_errors("resources", value)
    }

    #[test]
    fn amounts() {
        assert!(resources(json!({"limits": {"cpu": "1", "memory": "1Gi"}, "requests": {"cpu": "100m"}})).is_empty());
        assert_eq!(
            resources(json!({"limits": {"cpu": "1"}, "requests": {"cpu": "2"}})),
            vec![
                "spec.containers[0].resources.requests: Invalid value: \"2\": must be less than or equal to cpu limit of 1"
            ]
        );
        assert_eq!(
            resources(json!({"requests": {"cpu": "-1"}})),
            vec![
                "spec.containers[0].resources.requests[cpu]: Invalid value: \"-1\": must be greater than or equal to 0"
            ]
        );
        assert_eq!(resources(json!({"requests": {"cpu": "x"}})).len(), 1);
        assert!(resources(json!({"requests": {"cpu": 1}})).is_empty());
    }

    #[test]
    fn names() {
        assert_eq!(resources(json!({"requests": {"gpu": "1"}, "limits": {"gpu": "1"}})).len(), 4);
        assert!(resources(json!({"requests": {"a.b/gpu": "1"}, "limits": {"a.b/gpu": "1"}})).is_empty());
        assert_eq!(
            resources(json!({"requests": {"a.b/gpu": "1"}})),
            vec![
                "spec.containers[0].resources.limits: Required value: Limit must be set for non overcommitable resources"
            ]
        );
        assert_eq!(resources(json!({"limits": {"a.b/gpu": "1500m"}})).len(), 1);
    }
}
