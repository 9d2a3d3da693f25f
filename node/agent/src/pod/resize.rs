//! In-place resize of a running pod. What counts on a node is what it has allocated to a pod, not what the
//! pod's spec requests: that is allocated once there is room. Pure.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::{Container, Pod, ResourceRequirements};
use serde::{Deserialize, Serialize};

use crate::{
    cgroups::amounts::{Side, amount, limit},
    runtime::SandboxState,
};

/// The resources that a running container can get more or less of.
const ELASTIC: [&str; 2] = ["cpu", "memory"];
/// Stands for `spec.resources` among the names of containers and, after a container's id, among their ids.
const OF_POD: &str = "/pod";

/// The resources that a pod has got from its node. They are kept on disk: after a restart of the agent the spec may ask for more.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Allocation {
    /// By the container's name.
    pub given: BTreeMap<String, ResourceRequirements>,
    /// The resources of running containers, by their ids.
    pub actual: BTreeMap<String, ResourceRequirements>,
}

impl Allocation {
    /// Notes that a run has the resources of its container and of its pod as a whole.
    pub(crate) fn actuate(&mut self, id: &str, pod: &Pod, container: &Container) {
        self.actual.insert(id.to_owned(), container.resources.clone().unwrap_or_default());
        self.actual.extend(of_pod(pod).map(|resources| (format!("{id}{OF_POD}"), resources.clone())));
    }

    /// Allocates what the pod asks for.
    pub(crate) fn grant(&mut self, pod: &Pod) {
        // The runs so far have no resources of the pod, which is now a difference to act on.
        if of_pod(pod).is_some() && !self.given.contains_key(OF_POD) {
            let keys: Vec<String> = self.actual.keys().map(|id| format!("{id}{OF_POD}")).collect();
            self.actual.extend(keys.into_iter().map(|key| (key, ResourceRequirements::default())));
        }
        self.given = asked(pod);
    }

    pub(crate) fn forget(&mut self, has_ended: impl Fn(&str) -> bool) {
        self.actual.retain(|key, _| !has_ended(key.strip_suffix(OF_POD).unwrap_or(key)));
    }

    /// The resources of the whole pod under which a run was started or last resized.
    fn actual_of_pod(&self, id: &str) -> Option<&ResourceRequirements> {
        self.actual.get(&format!("{id}{OF_POD}"))
    }

    /// What a run needs to get the resources of its container and of its pod.
    pub(super) fn change(&self, id: &str, pod: &Pod, container: &Container) -> Change {
        let Some(actual) = self.actual.get(id) else { return Change::None };
        let (own, actual_of_pod) = (container.resources.as_ref(), self.actual_of_pod(id));
        if !differs(own, actual) && !actual_of_pod.is_some_and(|actual| differs(of_pod(pod), actual)) {
            return Change::None;
        }
        // Of the pod's resources, only a limit that the container inherits is a reason to restart it.
        let restarts = container.resize_policy.iter().flatten().any(|policy| {
            let name = &policy.resource_name;
            let amounts = |own, of_pod| (amount(own, Side::Requests, name).unwrap_or(0), limit(own, of_pod, name));
            policy.restart_policy == "RestartContainer"
                && amounts(own, of_pod(pod)) != amounts(Some(actual), actual_of_pod.or(of_pod(pod)))
        });
        if restarts { Change::Restart } else { Change::InPlace }
    }

    /// The resources of the whole pod, if it has any: given, and in force.
    pub(super) fn of_pod(&self) -> Option<(&ResourceRequirements, &ResourceRequirements)> {
        let given = self.given.get(OF_POD)?;
        let older = self.actual.iter().find(|(key, actual)| key.ends_with(OF_POD) && *actual != given);
        Some((given, older.map_or(given, |(_, actual)| actual)))
    }

    /// Whether a running container does not have what was given yet.
    pub(crate) fn is_changing(&self, sandboxes: &[SandboxState]) -> bool {
        let differs =
            |actual: Option<&ResourceRequirements>, name: &str| actual.is_some() && actual != self.given.get(name);
        let mut runs = sandboxes.iter().flat_map(|s| &s.containers).filter(|run| run.is_running());
        // Ephemeral containers are given nothing.
        runs.any(|run| {
            self.given.contains_key(&run.name)
                && (differs(self.actual.get(&run.id), &run.name) || differs(self.actual_of_pod(&run.id), OF_POD))
        })
    }
}

pub(super) fn of_pod(pod: &Pod) -> Option<&ResourceRequirements> {
    pod.spec.as_ref()?.resources.as_ref()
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
    let own = containers(pod).map(|c| (c.name.clone(), c.resources.clone().unwrap_or_default()));
    own.chain(of_pod(pod).map(|resources| (OF_POD.to_owned(), resources.clone()))).collect()
}

/// Whether [`asked`] equals `given`, without a copy: each admission asks this of every pod on the node.
pub fn asks_for(pod: &Pod, given: &BTreeMap<String, ResourceRequirements>) -> bool {
    let none = ResourceRequirements::default();
    let own = || containers(pod).map(|c| (c.name.as_str(), c.resources.as_ref().unwrap_or(&none)));
    let all = || own().chain(of_pod(pod).map(|resources| (OF_POD, resources)));
    all().count() == given.len() && all().all(|(name, resources)| given.get(name) == Some(resources))
}

/// The pod as if its spec asked for what it was given.
pub fn with_given(pod: &Pod, given: &BTreeMap<String, ResourceRequirements>) -> Pod {
    let mut pod = pod.clone();
    if let Some((spec, given)) = pod.spec.as_mut().zip(given.get(OF_POD)) {
        spec.resources = Some(given.clone());
    }
    let spec = pod.spec.iter_mut();
    let all = spec.flat_map(|s| s.init_containers.iter_mut().flatten().chain(&mut s.containers));
    for container in all {
        if let Some(given) = given.get(&container.name) {
            container.resources = Some(given.clone());
        }
    }
    pod
}

/// As [`with_given`], but without a copy if the pod has what it asks for, or no allocation yet.
pub(crate) fn allocated(pod: Arc<Pod>, allocation: Option<&Allocation>) -> Arc<Pod> {
    match allocation {
        Some(allocation) if !asks_for(&pod, &allocation.given) => Arc::new(with_given(&pod, &allocation.given)),
        _ => pod,
    }
}

/// The step for a running container whose resources differ from the resources that it should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    None,
    InPlace,
    Restart,
}

/// Compares the notation too, as [`Allocation::is_changing`] does: otherwise such a resize would never complete.
fn differs(given: Option<&ResourceRequirements>, actual: &ResourceRequirements) -> bool {
    ELASTIC.into_iter().any(|name| {
        let [given, actual] = [given, Some(actual)].map(|of| {
            [of.and_then(|of| of.requests.as_ref()?.get(name)), of.and_then(|of| of.limits.as_ref()?.get(name))]
        });
        given != actual
    })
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
        let (mut allocation, pod) = (Allocation::default(), Pod::default());
        allocation.actuate("run", &pod, &container(before.clone()));
        for (resources, expected) in [
            (before, Change::None),
            (json!({"requests": {"cpu": "2", "memory": "1Gi"}, "limits": {"cpu": "2"}}), Change::InPlace),
            (json!({"requests": {"cpu": "1", "memory": "1Gi"}}), Change::InPlace),
            (json!({"requests": {"cpu": "1", "memory": "1073741824"}, "limits": {"cpu": "2"}}), Change::InPlace),
            (json!({"requests": {"cpu": "2", "memory": "2Gi"}, "limits": {"cpu": "2"}}), Change::Restart),
        ] {
            assert_eq!(allocation.change("run", &pod, &container(resources.clone())), expected, "{resources}");
        }
    }

    #[test]
    fn a_resize_of_the_pod_restarts_a_container_only_for_a_limit_that_it_inherits() {
        let memory = |side: &str, amount: &str| json!({side: {"memory": amount}});
        for (own, of_pod, expected) in [
            (json!({}), memory("limits", "2Gi"), Change::Restart),
            (memory("limits", "0"), memory("limits", "2Gi"), Change::Restart),
            (json!({}), memory("requests", "2Gi"), Change::InPlace),
            (json!({}), json!({"limits": {"cpu": "1"}}), Change::InPlace),
            (memory("limits", "1Gi"), memory("limits", "2Gi"), Change::InPlace),
            (memory("limits", "1Gi"), json!(null), Change::None),
        ] {
            let own = container(own);
            let [before, after]: [Pod; 2] = [&json!(null), &of_pod].map(|resources| {
                serde_json::from_value(json!({"spec": {"containers": [own], "resources": resources}})).unwrap()
            });
            let mut allocation = Allocation { given: asked(&before), ..Allocation::default() };
            allocation.actuate("run", &before, &own);
            allocation.grant(&after);
            assert_eq!(allocation.change("run", &after, &own), expected, "{of_pod}");
            allocation.actuate("run", &after, &own);
            assert_eq!(allocation.change("run", &after, &own), Change::None, "{of_pod}");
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
