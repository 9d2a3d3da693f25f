//! The steps of a program. A step that picks a container counts the init containers first, and does nothing if there
//! is none to pick.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::plain::items;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Program {
    /// The pod's spec.
    pub(super) spec: Value,
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) enum Step {
    /// A running container exits with 0.
    Succeed(usize),
    /// A running container writes a termination message and exits with 1.
    Fail(usize),
    /// A running container fails its probes until it restarts.
    FailProbes(usize),
    /// A running container appends a repeated text to a file, whose path is relative to its directory in /proc.
    Write { pick: usize, path: String, text: String, times: usize },
    /// Reads the logs of all containers with these query parameters.
    Logs(BTreeMap<String, String>),
    /// A container that runs or has run gets this image.
    Image { pick: usize, image: String },
    /// A running container's requests and limits of this resource are doubled.
    Resize { pick: usize, resource: String },
    /// A merge patch of the pod.
    Patch(Value),
    /// A strategic merge patch of a subresource of the pod.
    PatchPart { subresource: String, patch: Value },
    /// A merge patch of another object.
    Edit { resource: String, name: String, patch: Value },
    /// Deletes the pod. A finalizer keeps its last status.
    Delete,
}

/// The fields of a spec that have containers, each with the field of their statuses.
pub(super) const CONTAINERS: [(&str, &str); 3] = [
    ("initContainers", "initContainerStatuses"),
    ("containers", "containerStatuses"),
    ("ephemeralContainers", "ephemeralContainerStatuses"),
];

pub(super) fn items_mut(list: Option<&mut Value>) -> impl Iterator<Item = &mut Value> {
    list.and_then(Value::as_array_mut).into_iter().flatten()
}

impl Program {
    /// Removes the mounts and variables of volumes that the pod does not have.
    pub(super) fn without_dangling_mounts(mut self) -> Self {
        let volumes: Vec<Value> = items(&self.spec["volumes"]).map(|volume| volume["name"].clone()).collect();
        edit_containers(&mut self.spec, |container| {
            for (list, volume) in [("volumeMounts", "/name"), ("env", "/valueFrom/fileKeyRef/volumeName")] {
                if let Some(Value::Array(list)) = container.get_mut(list) {
                    list.retain(|item| item.pointer(volume).is_none_or(|name| volumes.contains(name)));
                }
            }
        });
        self
    }
}

pub(super) fn edit_containers(spec: &mut Value, edit: impl Fn(&mut Value)) {
    CONTAINERS.iter().for_each(|(field, _)| items_mut(spec.get_mut(field)).for_each(&edit));
}
