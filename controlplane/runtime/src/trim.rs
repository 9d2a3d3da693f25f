//! Cuts a cached pod down to what the scheduler and the controllers read.

use k8s_openapi::api::core::v1::{Container, Pod, Volume};

/// Drops the parts of the spec that only the pod's node needs: a decoded volume alone takes kilobytes, and every pod has
/// one for its token. Metadata and status stay whole, so the pod may still be sent to its subresource `status`.
pub(crate) fn trim_pod(pod: &mut Pod) {
    let Some(spec) = &mut pod.spec else { return };
    spec.volumes.iter_mut().for_each(|volumes| volumes.retain(|volume| !is_made_by_node(volume)));
    for container in spec.containers.iter_mut().chain(spec.init_containers.iter_mut().flatten()) {
        let Container { name, image, ports, resources, restart_policy, .. } = std::mem::take(container);
        *container = Container { name, image, ports, resources, restart_policy, ..Container::default() };
    }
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
