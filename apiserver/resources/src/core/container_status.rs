//! The rules of what a pod's status says of its containers.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_machinery::field::Causes;
use serde_json::Value;

use crate::check;
use crate::json::{at, by_name, entries, has, int, is_empty, items, text};

const HEALTH_MESSAGE_BYTES_MAX: usize = 1024;
const EPHEMERAL: &str = "spec.ephemeralContainers";
/// The lists of statuses, each with its containers.
const LISTS: [(&str, &str); 3] = [
    ("status.containerStatuses", "spec.containers"),
    ("status.initContainerStatuses", "spec.initContainers"),
    ("status.ephemeralContainerStatuses", EPHEMERAL),
];

/// Only changed parts are judged: an earlier release may have stored anything.
pub fn check(new: &Value, old: &Value, causes: &mut Causes) {
    for (list, of_containers) in LISTS {
        let (before, mut devices) = (by_name(items(old, list)), None);
        for (index, status) in items(new, list).iter().enumerate() {
            let name = text(status, "name");
            let is_changed =
                |field| !is_empty(status, field) && before.get(name).is_none_or(|old| old[field] != status[field]);
            if is_changed("user") && has(status, "user.linux") {
                check_user(new, at(status, "user.linux"), &format!("{list}[{index}].user.linux"), causes);
            }
            if !is_changed("allocatedResourcesStatus") {
                continue;
            }
            let path = format!("{list}[{index}].allocatedResourcesStatus");
            if of_containers == EPHEMERAL {
                check::forbidden(causes, &path, "must not be specified in container status");
            } else {
                let devices = devices.get_or_insert_with(|| device_names(new, of_containers));
                check_health(items(status, "allocatedResourcesStatus"), devices.get(name), &path, causes);
            }
        }
    }
}

fn check_user(pod: &Value, user: &Value, path: &str, causes: &mut Causes) {
    if text(pod, "spec.os.name") == "windows" {
        return check::forbidden(causes, path, "cannot be set for a windows pod");
    }
    check::in_range(causes, &format!("{path}.uid"), int(user, "uid"), 0, u32::MAX.into());
    check::id(causes, &format!("{path}.gid"), int(user, "gid"));
    for (index, group) in items(user, "supplementalGroups").iter().enumerate() {
        check::id(causes, &format!("{path}.supplementalGroups[{index}]"), group.as_i64());
    }
}

/// For each container of a list, the names under which its devices are reported: its requests, and its parts of claims.
fn device_names<'a>(pod: &'a Value, list: &str) -> BTreeMap<&'a str, BTreeSet<String>> {
    let of_claim = |claim: &str, request: &str| match request {
        "" => format!("claim:{claim}"),
        request => format!("claim:{claim}/{request}"),
    };
    let of_container = |container: &Value| {
        let claims = items(container, "resources.claims")
            .iter()
            .map(|claim| of_claim(text(claim, "name"), text(claim, "request")));
        entries(container, "resources.requests").map(|(name, _)| name.clone()).chain(claims).collect::<BTreeSet<_>>()
    };
    let mut names: BTreeMap<_, _> = items(pod, list).iter().map(|c| (text(c, "name"), of_container(c))).collect();
    let extended = at(pod, "status.extendedResourceClaimStatus");
    for mapping in items(extended, "requestMappings") {
        if let Some(names) = names.get_mut(text(mapping, "containerName")) {
            names.insert(of_claim(text(extended, "resourceClaimName"), text(mapping, "requestName")));
        }
    }
    names
}

/// `names` is `None` if the pod has no such container.
fn check_health(resources: &[Value], names: Option<&BTreeSet<String>>, path: &str, causes: &mut Causes) {
    for (index, resource) in resources.iter().enumerate() {
        let path = format!("{path}[{index}]");
        if names.is_some_and(|names| !names.contains(text(resource, "name"))) {
            let detail = "must be one of the container's resource requests, or 'claim:<claimName>[/<requestName>]' of its claims";
            check::invalid(causes, &format!("{path}.name"), &resource["name"], detail);
        }
        let mut seen = BTreeSet::new();
        for (index, device) in items(resource, "resources").iter().enumerate() {
            let path = |field: &str| format!("{path}.resources[{index}].{field}");
            check::one_of(causes, &path("health"), text(device, "health"), &["Healthy", "Unhealthy", "Unknown"]);
            if device["message"] == "" {
                check::required(causes, &path("message"), "must be non-empty if specified");
            }
            check::bytes_at_most(causes, &path("message"), text(device, "message").len(), HEALTH_MESSAGE_BYTES_MAX);
            if !seen.insert(text(device, "resourceID")) {
                check::duplicate(causes, &path("resourceID"), text(device, "resourceID"));
            }
        }
    }
}

/// A container that has ended for good stays ended.
pub fn check_transitions(new: &Value, old: &Value, causes: &mut Causes) {
    let containers = items(old, "spec.containers").iter().chain(items(old, "spec.initContainers"));
    let mut rules = containers.flat_map(|container| items(container, "restartPolicyRules"));
    let all_can_restart = rules.any(|rule| rule["action"] == "RestartAllContainers");
    for (list, of_containers) in LISTS {
        let (statuses, containers) = (by_name(items(new, list)), by_name(items(old, of_containers)));
        for (index, before) in items(old, list).iter().enumerate().filter(|(_, before)| has(before, "state.terminated"))
        {
            let (name, code) = (text(before, "name"), int(before, "state.terminated.exitCode").unwrap_or(0));
            let may_restart =
                || all_can_restart || containers.get(name).is_some_and(|container| restarts(container, old, code));
            let is_back = statuses.get(name).is_some_and(|status| !has(status, "state.terminated"));
            if is_back && (of_containers == EPHEMERAL || !may_restart()) {
                check::forbidden(
                    causes,
                    &format!("{list}[{index}].state"),
                    "may not be transitioned to non-terminated state",
                );
            }
        }
    }
}

/// True if a container starts again after it has ended with this code.
fn restarts(container: &Value, pod: &Value, code: i64) -> bool {
    let applies = |rule: &Value| {
        items(rule, "exitCodes.values").iter().any(|value| *value == code) == (text(rule, "exitCodes.operator") == "In")
    };
    items(container, "restartPolicyRules").iter().any(applies)
        || match container["restartPolicy"].as_str().unwrap_or(text(pod, "spec.restartPolicy")) {
            "Never" => false,
            "OnFailure" => code != 0,
            _ => true,
        }
}

#[cfg(test)]
mod tests {
    use crate::{Pods, testing::context};
    use keelstone_machinery::field::Causes;
    use keelstone_registry::{Resource, WriteContext};
    use serde_json::json;

    #[test]
    fn only_a_node_can_say_that_an_ended_container_is_back() {
        let pod = |state: &str| {
            json!({"spec": {"restartPolicy": "Never", "containers": [{"name": "c"}]},
                "status": {"containerStatuses": [{"name": "c", "state": {state: {}}}]}})
        };
        for (group, count) in [("system:nodes", 0), ("system:masters", 1)] {
            let (context, mut causes) =
                (WriteContext { user: json!({"groups": [group]}), ..context("status") }, Causes::new());
            Pods.validate_writer(&context, &pod("waiting"), Some(&pod("terminated")), &mut causes);
            assert_eq!(causes.len(), count, "{group}");
        }
    }
}
