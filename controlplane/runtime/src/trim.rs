//! Cuts a cached pod down to what the scheduler and the controllers read.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{Container, Pod, PodSpec, PodStatus, ResourceRequirements, Volume},
    apimachinery::pkg::api::resource,
};
use keelstone_machinery::quantity::Quantity;

/// Drops the parts that only the pod's node needs: a decoded volume alone takes kilobytes, and every pod has
/// one for its token. A trimmed pod must not be written back, only patched.
pub(crate) fn trim_pod(pod: &mut Pod) {
    let Some(spec) = &mut pod.spec else { return };
    spec.volumes.iter_mut().for_each(|volumes| volumes.retain(|volume| !is_made_by_node(volume)));
    for container in spec.containers.iter_mut().chain(spec.init_containers.iter_mut().flatten()) {
        let Container { name, image, ports, resources, restart_policy, restart_policy_rules, .. } =
            std::mem::take(container);
        *container =
            Container { name, image, ports, resources, restart_policy, restart_policy_rules, ..Container::default() };
    }
    let Some(status) = &mut pod.status else { return };
    let is_redundant = repeats_spec(status, spec);
    if is_redundant {
        (status.allocated_resources, status.resources) = (None, None);
    }
    for container in status.container_statuses.iter_mut().chain(&mut status.init_container_statuses).flatten() {
        (container.volume_mounts, container.user, container.container_id) = (None, None, None);
        container.image_id.clear();
        if is_redundant {
            (container.allocated_resources, container.resources) = (None, None);
        }
    }
}

/// Whether the resources in the status tell the scheduler and quotas nothing beyond the spec. They do during a resize.
fn repeats_spec(status: &PodStatus, spec: &PodSpec) -> bool {
    let containers = || spec.containers.iter().chain(spec.init_containers.iter().flatten());
    let mut statuses = status.container_statuses.iter().chain(&status.init_container_statuses).flatten();
    let sum = |name: &str| {
        let amounts = spec.containers.iter().filter_map(|container| requests(&container.resources)?.get(name));
        amounts.filter_map(|amount| Quantity::parse(&amount.0).ok()).fold(Quantity::from_units(0), Quantity::add)
    };
    let mut of_pod = status.allocated_resources.iter().chain(requests(&status.resources)).flatten();
    spec.resources.is_none()
        && status.conditions.iter().flatten().all(|condition| !condition.type_.starts_with("PodResize"))
        && of_pod.all(|(name, amount)| Quantity::parse(&amount.0).is_ok_and(|amount| amount <= sum(name)))
        && statuses.all(|status| {
            let asked = containers().find(|container| container.name == status.name).map_or(&None, |c| &c.resources);
            status
                .allocated_resources
                .iter()
                .chain(requests(&status.resources))
                .all(|given| Some(given) == requests(asked))
                && limits(&status.resources).is_none_or(|given| Some(given) == limits(asked))
        })
}

fn limits(resources: &Option<ResourceRequirements>) -> Option<&BTreeMap<String, resource::Quantity>> {
    resources.as_ref()?.limits.as_ref()
}

fn requests(resources: &Option<ResourceRequirements>) -> Option<&BTreeMap<String, resource::Quantity>> {
    resources.as_ref()?.requests.as_ref()
}

fn is_made_by_node(volume: &Volume) -> bool {
    volume.projected.is_some()
        || volume.config_map.is_some()
        || volume.secret.is_some()
        || volume.downward_api.is_some()
        || volume.empty_dir.is_some()
        || volume.host_path.is_some()
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_resources_in_the_status_stay_during_a_resize() {
        let resources = json!({"requests": {"cpu": "1"}});
        let settled = json!({
            "metadata": {}, "spec": {"containers": [{"name": "a", "resources": resources}], "resources": null},
            "status": {
                "conditions": [{"type": "Ready"}], "allocatedResources": {"cpu": "1000m"}, "resources": resources,
                "containerStatuses": [{"name": "a", "allocatedResources": {"cpu": "1"}, "resources": resources}],
            },
        });
        for (pointer, value, stay) in [
            ("/status/conditions/0/type", json!("Ready"), false),
            ("/status/conditions/0/type", json!("PodResizePending"), true),
            ("/spec/resources", resources, true),
            ("/status/allocatedResources/cpu", json!("2"), true),
            ("/status/resources/requests/cpu", json!("2"), true),
            ("/status/containerStatuses/0/allocatedResources/cpu", json!("2"), true),
            ("/status/containerStatuses/0/resources/requests/cpu", json!("2"), true),
            ("/status/containerStatuses/0/resources", json!({"limits": {"cpu": "2"}}), true),
        ] {
            let mut whole = settled.clone();
            *whole.pointer_mut(pointer).unwrap() = value;
            let mut pod = from_value(whole).unwrap();
            trim_pod(&mut pod);
            assert_eq!(json!(pod.status).to_string().matches("cpu").count(), if stay { 4 } else { 0 }, "{pointer}");
        }
    }

    #[test]
    fn what_decides_placement_and_endpoints_stays() {
        let container = json!({
            "name": "a", "image": "b", "ports": [{"containerPort": 1}], "resources": {"limits": {"cpu": "1"}},
            "restartPolicy": "Always",
        });
        let kept = json!({"metadata": {"name": "p"}, "status": {"phase": "Running"}, "spec": {
            "containers": [container], "initContainers": [container],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "c"}}, {"name": "tool", "image": {}}],
        }});
        let mut whole = kept.clone();
        whole["spec"]["initContainers"][0]["env"] = json!([{"name": "A"}]);
        whole["spec"]["volumes"].as_array_mut().unwrap().push(json!({"name": "token", "projected": {}}));
        let mut pod = from_value(whole).unwrap();
        trim_pod(&mut pod);
        assert_eq!(pod, from_value(kept).unwrap());
    }
}
