//! Validation of pods and pod templates, with Kubernetes' rules and texts.

mod affinity;
mod claims;
mod container;
mod driver_source;
mod env;
mod mounts;
mod os;
mod probe;
mod resources;
mod scheduling;
mod security;
mod spec;
mod volume;
mod volume_source;

pub use affinity::node_selector;
pub use driver_source::iscsi_interface_fault;
use keelstone_machinery::field::Causes;
pub use resources::{can_overcommit, check as container_resources, check_name as resource_name, is_resource, is_whole};
pub use scheduling::toleration;
use serde_json::Value;
pub use volume_source::check as volume_source;

use super::{annotations, containers};
use crate::check::{self, Child};
use crate::core::pod::is_static;
use crate::json::{at, has, is_empty, is_new, items, text};

/// The errors of a pod, beyond its metadata's.
pub fn pod(pod: &Value, causes: &mut Causes) {
    let spec = at(pod, "spec");
    spec::check(spec, text(pod, "metadata.name"), "spec", causes);
    annotations::check(pod, "metadata.annotations", causes);
    if is_new(pod) {
        annotations::check_fields(pod, "spec", causes);
    }
    // A template may have a blank image, which a tool fills in later.
    for (path, container) in containers(spec, "spec") {
        let image = text(container, "image");
        if image.trim() != image {
            let detail = "must not have leading or trailing whitespace";
            check::invalid(causes, &path.child("image"), &image.into(), detail);
        }
    }
    if is_empty(spec, "serviceAccountName") {
        check_no_tokens(spec, causes);
    }
    if is_static(pod) && !is_empty(spec, "resourceClaims") {
        check::forbidden(causes, check::WHOLE, "static pods do not support resource claims");
    }
    if is_new(pod) && !is_empty(pod, "spec.schedulingGates") && !is_empty(pod, "spec.nodeName") {
        check::forbidden(causes, "spec.nodeName", "cannot be set until all schedulingGates have been cleared");
    }
    if is_new(pod) && !is_empty(pod, "spec.ephemeralContainers") {
        check::forbidden(causes, "spec.ephemeralContainers", "cannot be set on create");
    }
}

fn check_no_tokens(spec: &Value, causes: &mut Causes) {
    for (index, volume) in items(spec, "volumes").iter().enumerate() {
        let sources = items(volume, "projected.sources").iter().enumerate();
        for (number, _) in sources.filter(|(_, source)| has(source, "serviceAccountToken")) {
            let path = format!("spec.volumes[{index}].projected.sources[{number}].serviceAccountToken");
            check::forbidden(causes, &path, "must not be specified when serviceAccountName is not set");
        }
    }
}

/// The errors of a pod template at `path`.
pub fn template(template: &Value, path: &str, causes: &mut Causes) {
    let (of_annotations, of_spec) = (path.child("annotations"), path.child("spec"));
    check::labels(causes, &path.child("labels"), template, "metadata.labels");
    check::annotations(causes, &of_annotations, template, "metadata.annotations");
    spec::check(at(template, "spec"), "", &of_spec, causes);
    annotations::check(template, &of_annotations, causes);
    annotations::check_fields(template, &of_spec, causes);
    if !is_empty(template, "spec.ephemeralContainers") {
        let detail = "ephemeral containers not allowed in pod template";
        check::forbidden(causes, &path.child("spec.ephemeralContainers"), detail);
    }
}

#[cfg(test)]
pub(super) mod testing {
    use keelstone_machinery::field::Causes;
    use serde_json::{Value, json};

    /// The errors of a pod's specification after `change`, with paths from `spec`.
    pub fn errors(change: impl FnOnce(&mut Value)) -> Vec<String> {
        let mut spec = json!({"containers": [{"name": "c", "image": "i"}]});
        change(&mut spec);
        crate::pod_spec::defaults::pod_spec(&mut spec);
        let mut causes = Causes::new();
        super::pod(&json!({"spec": spec}), &mut causes);
        causes.list().iter().map(|c| format!("{}: {}", c.field, c.message)).collect()
    }

    /// The errors after setting one field of the only container.
    pub fn container_errors(field: &str, value: Value) -> Vec<String> {
        errors(|spec| spec["containers"][0][field] = value)
    }
}
