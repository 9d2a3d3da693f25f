//! The steps of a program. A step that picks a container counts the init containers first, and does nothing if there
//! is none to pick.

use serde::{Deserialize, Serialize};
use serde_json::Value;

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

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(super) fn items_mut(list: Option<&mut Value>) -> impl Iterator<Item = &mut Value> {
    list.and_then(Value::as_array_mut).into_iter().flatten()
}

impl Program {
    /// Removes the mounts of volumes that the pod does not have.
    pub(super) fn without_dangling_mounts(mut self) -> Self {
        let volumes: Vec<Value> = items(&self.spec["volumes"]).map(|volume| volume["name"].clone()).collect();
        for (field, _) in CONTAINERS {
            for container in items_mut(self.spec.get_mut(field)) {
                if let Some(Value::Array(mounts)) = container.get_mut("volumeMounts") {
                    mounts.retain(|mount| volumes.contains(&mount["name"]));
                }
            }
        }
        self
    }
}
