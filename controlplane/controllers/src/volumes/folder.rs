use k8s_openapi::api::{
    core::v1::{Node, PersistentVolume, PersistentVolumeClaim},
    storage::v1::StorageClass,
};
use keelstone_client::Object;
use keelstone_runtime::claims::{self, FOLDER_PROVISIONER, NODE_FOLDERS, SELECTED_NODE, class_of};
use serde_json::json;

use super::protect;

pub(super) const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
const HOSTNAME: &str = "kubernetes.io/hostname";

/// The volume for a claim: a folder on this node. `None` if the node keeps none.
pub fn new(claim: &PersistentVolumeClaim, class: Option<&StorageClass>, node: &Node) -> Option<PersistentVolume> {
    let folders = node.annotation(NODE_FOLDERS)?;
    let name = name(claim);
    let spec = claim.spec.as_ref()?;
    let size = spec.resources.as_ref()?.requests.as_ref()?.get("storage")?;
    let host = node.label(HOSTNAME).unwrap_or_else(|| node.name());
    let reclaim = class.and_then(|class| class.reclaim_policy.as_deref()).unwrap_or("Delete");
    let volume = json!({
        "metadata": {
            "name": name, "finalizers": [protect::OF_VOLUME],
            "annotations": {PROVISIONED_BY: FOLDER_PROVISIONER, SELECTED_NODE: node.name()},
        },
        "spec": {
            "capacity": {"storage": size}, "accessModes": spec.access_modes, "volumeMode": "Filesystem",
            "persistentVolumeReclaimPolicy": reclaim, "storageClassName": class_of(claim),
            "claimRef": claims::reference(claim),
            "local": {"path": format!("{}/{name}", folders.trim_end_matches('/'))},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [
                {"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": [host]}]},
            ]}},
        },
    });
    serde_json::from_slice(volume.to_string().as_bytes()).ok()
}

pub fn name(claim: &PersistentVolumeClaim) -> String {
    format!("pvc-{}", claim.uid())
}

/// The node whose folder the volume is; `None` if it is no folder of ours.
pub fn node_of(volume: &PersistentVolume) -> Option<&str> {
    volume.annotation(SELECTED_NODE).filter(|_| volume.annotation(PROVISIONED_BY) == Some(FOLDER_PROVISIONER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_a_local_volume_of_its_node() {
        let claim: PersistentVolumeClaim = serde_json::from_value(json!({
            "metadata": {"name": "data", "namespace": "x", "uid": "u1"},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
        }))
        .unwrap();
        let node =
            |annotations| serde_json::from_value(json!({"metadata": {"name": "n1", "annotations": annotations}}));
        assert_eq!(new(&claim, None, &node(json!({})).unwrap()), None);
        let volume = new(&claim, None, &node(json!({NODE_FOLDERS: "/data/"})).unwrap()).unwrap();
        assert_eq!((volume.name(), node_of(&volume)), ("pvc-u1", Some("n1")));
        let spec = volume.spec.unwrap();
        assert_eq!(spec.local.unwrap().path, "/data/pvc-u1");
        assert_eq!(spec.claim_ref.unwrap().uid.as_deref(), Some("u1"));
    }
}
