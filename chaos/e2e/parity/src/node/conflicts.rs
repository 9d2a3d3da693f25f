//! Removes from a sampled pod what does not go with the rest of it. `pods.yaml` chooses each field independently.

use serde_json::Value;

use super::program::edit_containers;
use crate::{generate::remove, plain::items};

pub(super) fn resolve(spec: &mut Value) {
    make_valid(spec);
    avoid_shared_ports(spec);
    avoid_optional_files(spec);
}

/// The API server would reject these combinations.
fn make_valid(spec: &mut Value) {
    let is_set = |field: &str| spec[field] == true;
    let conflicts = [
        ("/dnsPolicy", spec["dnsPolicy"] == "None" && spec["dnsConfig"].is_null()),
        ("/hostnameOverride", is_set("hostNetwork") || is_set("setHostnameAsFQDN")),
        ("/securityContext/sysctls", is_set("hostNetwork")),
        ("/shareProcessNamespace", is_set("hostPID")),
    ];
    conflicts.into_iter().filter(|(_, exists)| *exists).for_each(|(pointer, _)| remove(spec, pointer));
    if spec["restartPolicy"] == "Never" {
        edit_containers(spec, |container| remove(container, "/resizePolicy"));
    }
}

/// On the node's network, a probe or a hook could reach the pod of another program.
fn avoid_shared_ports(spec: &mut Value) {
    if spec["hostNetwork"] == true {
        for pointer in ["/ports", "/startupProbe", "/readinessProbe", "/livenessProbe", "/lifecycle/preStop"] {
            edit_containers(spec, |container| remove(container, pointer));
        }
    }
}

/// A kubelet does not start the container if the file is missing; docs/concepts/nodes.md lists that.
fn avoid_optional_files(spec: &mut Value) {
    let writes_variables = items(&spec["initContainers"]).any(|init| init["command"].to_string().contains("variables"));
    if !writes_variables {
        edit_containers(spec, |container| remove(container, "/env/0/valueFrom/fileKeyRef/optional"));
    }
}
