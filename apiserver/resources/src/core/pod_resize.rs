//! The subresource `resize` of pods: other amounts of processor and memory for containers that run.

use keelstone_machinery::field::Causes;
use serde_json::Value;

use super::pod::is_static;
use crate::check;
use crate::json::{at, copy, entries, get_mut, has, is_empty, items, items_mut, remove, text};
use crate::pod_spec::{qos, totals};

const LISTS: [&str; 2] = ["containers", "initContainers"];
const RESIZABLE: [&str; 2] = ["cpu", "memory"];
const ONLY: &str = "only cpu and memory resources are mutable";

/// Keeps all of the old pod but its resources. Returns the new specification.
pub fn spec(new: &Value, old: &Value) -> Value {
    let (new, mut spec) = (at(new, "spec"), at(old, "spec").clone());
    for list in LISTS {
        let names = |spec: &Value| items(spec, list).iter().map(|c| text(c, "name").to_owned()).collect::<Vec<_>>();
        if names(new) != names(&spec) {
            // Validation says that this is not possible.
            copy(&mut spec, new, list);
            continue;
        }
        for (container, asked) in items_mut(&mut spec, list).zip(items(new, list)) {
            copy(container, asked, "resources");
            copy(container, asked, "resizePolicy");
        }
    }
    if has(new, "resources") {
        copy(&mut spec, new, "resources");
    }
    totals::default(&mut spec);
    spec
}

pub fn validate(new: &Value, old: &Value, causes: &mut Causes) {
    if is_static(old) {
        return check::forbidden(causes, check::WHOLE, "static pods cannot be resized");
    }
    if text(old, "spec.os.name") == "windows" {
        return check::forbidden(causes, check::WHOLE, "windows pods cannot be resized");
    }
    let class = qos::class(at(old, "spec"));
    if class != qos::class(at(new, "spec")) {
        check::invalid(causes, "spec", &class.into(), "Pod QOS Class may not change as a result of resizing");
    }
    let running = items(old, "status.containerStatuses").iter().find(|status| has(status, "state.running"));
    if running.is_some_and(|status| !has(status, "resources")) {
        check::forbidden(causes, "spec", "Pod running on node without support for resize");
    }
    check_kept(at(new, "spec"), at(old, "spec"), "spec", causes);
    // Claims of the pod itself have an error of their own.
    if is_empty(new, "spec.resources.claims") && !check::same(&fixed(at(new, "spec")), &fixed(at(old, "spec"))) {
        check::forbidden(causes, "spec", ONLY);
    }
    let known = causes.len();
    LISTS.iter().for_each(|list| check_order(at(new, "spec"), at(old, "spec"), list, causes));
    if causes.len() > known {
        return;
    }
    for list in LISTS {
        let (new, old) = (items(at(new, "spec"), list), items(at(old, "spec"), list));
        for (index, (new, old)) in new.iter().zip(old).enumerate() {
            let path = format!("spec.{list}[{index}]");
            check_kept(new, old, &path, causes);
            if !check::same(&fixed(new), &fixed(old)) || !check::same(at(new, "resizePolicy"), at(old, "resizePolicy"))
            {
                check::forbidden(causes, if list == "containers" { "spec" } else { &path }, ONLY);
            }
            let restarts =
                items(new, "resizePolicy").iter().any(|policy| policy["restartPolicy"] == "RestartContainer");
            if list == "initContainers" && new["restartPolicy"] != "Always" && restarts && !check::same(new, old) {
                let detail = "non-sidecar init containers with a resize policy of RestartContainer cannot be resized";
                check::forbidden(causes, &path, detail);
            }
        }
    }
    // Kubernetes reports this only if nothing else is wrong.
    let has_amounts = ["spec.resources.requests", "spec.resources.limits"].iter().any(|list| !is_empty(new, list));
    if causes.is_empty() && has(new, "spec.resources") && !has(old, "spec.resources") && !has_amounts {
        check::forbidden(causes, "spec", ONLY);
    }
}

/// The containers of a list stay the same ones.
fn check_order(new: &Value, old: &Value, list: &str, causes: &mut Causes) {
    let (new, old) = (items(new, list), items(old, list));
    if new.len() != old.len() {
        let detail = format!("{list} may not be added or removed on resize");
        return check::forbidden(causes, &format!("spec.{list}"), &detail);
    }
    for (index, (new, old)) in new.iter().zip(old).enumerate() {
        if text(new, "name") != text(old, "name") {
            let detail = format!("{list} may not be renamed or reordered on resize");
            check::forbidden(causes, &format!("spec.{list}[{index}].name"), &detail);
        }
    }
}

/// The amounts that a container, or the pod itself, has given stay given.
fn check_kept(new: &Value, old: &Value, path: &str, causes: &mut Causes) {
    for list in ["requests", "limits"] {
        let field = format!("resources.{list}");
        if entries(old, &field).any(|(name, _)| at(new, &field).get(name).is_none()) {
            check::forbidden(causes, &format!("{path}.{field}"), &format!("resource {list} cannot be removed"));
        }
    }
}

/// The resources without the amounts that may change.
fn fixed(owner: &Value) -> Value {
    let mut resources = at(owner, "resources").clone();
    for list in ["requests", "limits"] {
        if let Some(amounts) = get_mut(&mut resources, list) {
            RESIZABLE.iter().for_each(|name| remove(amounts, name));
        }
        if is_empty(&resources, list) {
            remove(&mut resources, list);
        }
    }
    resources
}

#[cfg(test)]
mod tests {
    use crate::core::pod::Pods;
    use crate::testing::{update_errors_of, updated};
    use serde_json::{Value, json};

    fn pod(resources: Value) -> Value {
        let container = json!({"name": "a", "image": "x", "resources": resources});
        json!({"metadata": {}, "spec": {"containers": [container]}, "status": {"containerStatuses": [
            {"name": "a", "state": {"running": {}}, "resources": {}}]}})
    }

    fn errors(new: Value, old: Value) -> Vec<String> {
        update_errors_of(&Pods, "resize", pod(new), pod(old))
    }

    #[test]
    fn amounts_change_and_are_added() {
        let old = || json!({"requests": {"cpu": "1", "memory": "1Gi"}});
        assert!(errors(json!({"requests": {"cpu": "2", "memory": "1Gi"}, "limits": {"cpu": "3"}}), old()).is_empty());
        assert_eq!(
            errors(json!({"requests": {"cpu": "2"}}), old()),
            ["spec.containers[0].resources.requests: Forbidden: resource requests cannot be removed"]
        );
        assert_eq!(
            errors(json!({"requests": {"cpu": "1", "memory": "1Gi", "ephemeral-storage": "1"}}), old()),
            ["spec: Forbidden: only cpu and memory resources are mutable"]
        );
        let both = json!({"cpu": "1", "memory": "1Gi"});
        assert_eq!(
            errors(json!({"requests": both, "limits": both}), old()),
            ["spec: Invalid value: \"Burstable\": Pod QOS Class may not change as a result of resizing"]
        );
    }

    #[test]
    fn nothing_else_changes() {
        let old = pod(json!({"requests": {"cpu": "1"}}));
        let mut new = pod(json!({"requests": {"cpu": "2"}}));
        new["spec"]["nodeName"] = "w".into();
        new["spec"]["containers"][0]["image"] = "y".into();
        let after = updated(&Pods, "resize", new.clone(), &old);
        assert_eq!(after["spec"], pod(json!({"requests": {"cpu": "2"}}))["spec"]);
        new["spec"]["containers"][0]["name"] = "b".into();
        let renamed = "spec.containers[0].name: Forbidden: containers may not be renamed or reordered on resize";
        assert_eq!(update_errors_of(&Pods, "resize", new, old.clone()), [renamed]);
        let mut unable = old.clone();
        unable["status"]["containerStatuses"][0]["resources"] = Value::Null;
        let text = "spec: Forbidden: Pod running on node without support for resize";
        assert_eq!(update_errors_of(&Pods, "resize", old, unable), [text]);
    }
}
