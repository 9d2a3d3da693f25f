//! In-place resize of a running pod. What counts on a node is what it has allocated to a pod, not what the
//! pod's spec requests: that is allocated once there is room. Pure.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{Container, Pod, ResourceRequirements},
    apimachinery::pkg::api::resource::Quantity,
};
use serde::{Deserialize, Serialize};

/// The resources that a running container can get more or less of.
const ELASTIC: [&str; 2] = ["cpu", "memory"];

/// The resources that a pod has got from its node. They are kept on disk: after a restart of the agent the spec may ask for more.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Allocation {
    /// By the container's name.
    pub given: BTreeMap<String, ResourceRequirements>,
    /// The resources of running containers, by their ids.
    pub actual: BTreeMap<String, ResourceRequirements>,
}

/// Why a pod is not given what its spec asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The resize is `Infeasible` on a node of this size; else it is `Deferred` until other pods have left.
    pub is_final: bool,
    pub message: String,
}

fn containers(pod: &Pod) -> impl Iterator<Item = &Container> {
    pod.spec.iter().flat_map(|s| s.init_containers.iter().flatten().chain(&s.containers))
}

/// The resources in the spec, by the container's name.
pub fn asked(pod: &Pod) -> BTreeMap<String, ResourceRequirements> {
    containers(pod).map(|c| (c.name.clone(), c.resources.clone().unwrap_or_default())).collect()
}

/// The pod as if its spec asked for what it was given.
pub fn with_given(pod: &Pod, given: &BTreeMap<String, ResourceRequirements>) -> Pod {
    let mut pod = pod.clone();
    let spec = pod.spec.iter_mut();
    let all = spec.flat_map(|s| s.init_containers.iter_mut().flatten().chain(&mut s.containers));
    for container in all {
        if let Some(given) = given.get(&container.name) {
            container.resources = Some(given.clone());
        }
    }
    pod
}

/// The step for a running container whose resources differ from the resources that it should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    None,
    InPlace,
    Restart,
}

pub(super) fn change(container: &Container, actual: &ResourceRequirements) -> Change {
    let given = container.resources.clone().unwrap_or_default();
    let amount = |of: &Option<BTreeMap<String, Quantity>>, name: &str| of.as_ref().and_then(|of| of.get(name).cloned());
    let differs = |name: &&str| {
        amount(&given.requests, name) != amount(&actual.requests, name)
            || amount(&given.limits, name) != amount(&actual.limits, name)
    };
    let changed: Vec<&str> = ELASTIC.into_iter().filter(differs).collect();
    let restarts = |name: &&str| {
        let policy = container.resize_policy.iter().flatten().find(|policy| policy.resource_name == **name);
        policy.is_some_and(|policy| policy.restart_policy == "RestartContainer")
    };
    match changed.is_empty() {
        true => Change::None,
        false if changed.iter().any(restarts) => Change::Restart,
        false => Change::InPlace,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn container(resources: serde_json::Value) -> Container {
        let policy = json!([{"resourceName": "memory", "restartPolicy": "RestartContainer"},
                            {"resourceName": "cpu", "restartPolicy": "NotRequired"}]);
        serde_json::from_value(json!({"name": "a", "resources": resources, "resizePolicy": policy})).unwrap()
    }

    #[test]
    fn a_container_is_changed_as_its_policy_says() {
        let before = json!({"requests": {"cpu": "1", "memory": "1Gi"}, "limits": {"cpu": "2"}});
        let actual = container(before.clone()).resources.unwrap();
        for (resources, expected) in [
            (before, Change::None),
            (json!({"requests": {"cpu": "2", "memory": "1Gi"}, "limits": {"cpu": "2"}}), Change::InPlace),
            (json!({"requests": {"cpu": "1", "memory": "1Gi"}}), Change::InPlace),
            (json!({"requests": {"cpu": "2", "memory": "2Gi"}, "limits": {"cpu": "2"}}), Change::Restart),
        ] {
            assert_eq!(change(&container(resources.clone()), &actual), expected, "{resources}");
        }
    }

    #[test]
    fn what_was_given_counts_and_not_what_is_asked_for() {
        let pod = |cpu: &str| -> Pod {
            let container = container(json!({"requests": {"cpu": cpu}}));
            serde_json::from_value(json!({"spec": {"containers": [container]}})).unwrap()
        };
        assert_eq!(with_given(&pod("2"), &asked(&pod("1"))), pod("1"));
    }
}
