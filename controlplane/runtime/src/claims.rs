//! How claims find volumes: what the scheduler, which picks the node, and the binder, which ties the two, agree on.

use std::sync::Arc;

use k8s_openapi::api::{
    core::v1::{PersistentVolume, PersistentVolumeClaim, Pod},
    storage::v1::StorageClass,
};
use keelstone_client::Object;
use keelstone_machinery::{quantity::Quantity, selector::LabelSelector};
use serde_json::json;

/// The node for which a claim's volume is to be made. The scheduler writes it.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// The provisioner that makes a folder on the node. It is built in.
pub const FOLDER_PROVISIONER: &str = "keelstone.io/folder";
/// Where a node keeps such folders. Nodes without this annotation have none.
pub const NODE_FOLDERS: &str = "keelstone.io/volumes";
/// Classes with this provisioner have only the volumes that somebody has made by hand.
pub const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

pub const OLD_CLASS: &str = "volume.beta.kubernetes.io/storage-class";

/// The names of the claims that the pod uses, including the claims that are made for it.
pub fn of_pod(pod: &Pod) -> Vec<String> {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let name = |volume: &k8s_openapi::api::core::v1::Volume| match &volume.persistent_volume_claim {
        Some(claim) => Some(claim.claim_name.clone()),
        None => volume.ephemeral.as_ref().map(|_| format!("{}-{}", pod.name(), volume.name)),
    };
    volumes.filter_map(name).collect()
}

/// # Errors
/// If the claim, which has the name of one of the pod's ephemeral volumes, belongs to somebody else.
pub fn check_owner(claim: &PersistentVolumeClaim, pod: &Pod) -> Result<(), String> {
    match claim.controller_uid() == Some(pod.uid()) {
        true => Ok(()),
        false => Err(format!("PVC {} was not created for pod {} (pod is not owner)", claim.key(), pod.key())),
    }
}

/// The class that a claim asks for; empty if none.
pub fn class_of(claim: &PersistentVolumeClaim) -> &str {
    let named = claim.spec.as_ref().and_then(|spec| spec.storage_class_name.as_deref());
    claim.annotation(OLD_CLASS).or(named).unwrap_or_default()
}

/// The class that a volume is of; empty if none.
pub fn class_of_volume(volume: &PersistentVolume) -> &str {
    let named = volume.spec.as_ref().and_then(|spec| spec.storage_class_name.as_deref());
    volume.annotation(OLD_CLASS).or(named).unwrap_or_default()
}

/// The volume that the claim says is its own; empty if none.
pub fn volume_of(claim: &PersistentVolumeClaim) -> &str {
    claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref()).unwrap_or_default()
}

/// The built-in provisioner can serve the claim: its folders begin empty and are no devices.
pub fn fits_a_folder(claim: &PersistentVolumeClaim) -> bool {
    claim.spec.as_ref().is_none_or(|spec| {
        spec.data_source.is_none() && spec.data_source_ref.is_none() && spec.volume_mode.as_deref() != Some("Block")
    })
}

/// The claim has a volume, and pods can use it.
pub fn is_bound(claim: &PersistentVolumeClaim) -> bool {
    let phase = claim.status.as_ref().and_then(|status| status.phase.as_deref());
    phase == Some("Bound") && !volume_of(claim).is_empty()
}

/// Volumes of this class are chosen or made only when it is known where the first pod goes.
pub fn waits_for_pod(class: &StorageClass) -> bool {
    class.volume_binding_mode.as_deref() == Some("WaitForFirstConsumer")
}

/// How a volume names the claim that it is kept for.
pub fn reference(claim: &PersistentVolumeClaim) -> serde_json::Value {
    json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": claim.namespace(), "name": claim.name(),
        "uid": claim.uid(),
    })
}

/// The volume is kept for this claim: by the binder, or by the volume's creator.
pub fn is_reserved_for(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    let Some(reference) = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref()) else { return false };
    let uid = reference.uid.as_deref().unwrap_or_default();
    reference.name.as_deref() == Some(claim.name())
        && reference.namespace.as_deref() == Some(claim.namespace())
        && (uid.is_empty() || uid == claim.uid())
}

/// The volume has what the claim asks for, whichever claim it is kept for. A selector does not apply to a named volume.
pub fn serves(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    let selector = claim.spec.as_ref().and_then(|spec| spec.selector.as_ref()).filter(|_| volume_of(claim).is_empty());
    let selector = selector.map(|selector| {
        let selector = serde_json::to_value(selector).unwrap_or_default();
        LabelSelector::from_value(&selector).unwrap_or_else(|_| LabelSelector::nothing())
    });
    class_of_volume(volume) == class_of(claim)
        && can_hold(volume, claim)
        && selector.is_none_or(|selector| selector.matches_by(|key| volume.label(key)))
}

/// What a volume needs for a binding to begin, even if it is reserved.
fn can_hold(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    let (Some(has), Some(wants)) = (&volume.spec, &claim.spec) else { return false };
    !volume.is_terminating()
        && has.volume_attributes_class_name.as_deref().unwrap_or_default()
            == wants.volume_attributes_class_name.as_deref().unwrap_or_default()
        && is_usable(volume, claim)
}

/// What a volume needs even if its binding has begun.
fn is_usable(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    let (Some(has), Some(wants)) = (&volume.spec, &claim.spec) else { return false };
    let modes = has.access_modes.as_deref().unwrap_or_default();
    has_volume_mode(volume, claim)
        && wants.access_modes.iter().flatten().all(|mode| modes.contains(mode))
        && capacity(volume) >= wanted(claim)
}

/// Whether both are block devices or both are file systems. A pod that used a file system as a device would destroy it.
pub fn has_volume_mode(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    let has = volume.spec.as_ref().and_then(|spec| spec.volume_mode.as_deref());
    let wants = claim.spec.as_ref().and_then(|spec| spec.volume_mode.as_deref());
    (has == Some("Block")) == (wants == Some("Block"))
}

/// The volume that suits a claim best: the one that is kept for it, or else the smallest of the free ones with the fewest
/// access modes.
pub fn best<'a>(
    claim: &PersistentVolumeClaim,
    volumes: impl Iterator<Item = &'a Arc<PersistentVolume>>,
) -> Option<&'a Arc<PersistentVolume>> {
    let suits = |volume: &&Arc<PersistentVolume>| match volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref()) {
        None => serves(volume, claim),
        Some(_) if !is_reserved_for(volume, claim) => false,
        // With the UID, the binding has already begun.
        Some(kept) if kept.uid.as_deref() == Some(claim.uid()) => is_usable(volume, claim),
        Some(_) => can_hold(volume, claim),
    };
    let modes = |volume: &PersistentVolume| volume.spec.as_ref()?.access_modes.as_ref().map(Vec::len);
    volumes
        .filter(suits)
        .min_by_key(|volume| (!is_reserved_for(volume, claim), modes(volume), capacity(volume), volume.name()))
}

pub fn capacity(volume: &PersistentVolume) -> Option<Quantity> {
    let capacity = volume.spec.as_ref().and_then(|spec| spec.capacity.as_ref());
    capacity.and_then(|capacity| Quantity::parse(&capacity.get("storage")?.0).ok())
}

/// The size that the claim asks for.
pub fn wanted(claim: &PersistentVolumeClaim) -> Option<Quantity> {
    let resources = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref());
    resources.and_then(|resources| Quantity::parse(&resources.requests.as_ref()?.get("storage")?.0).ok())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn volume(name: &str, size: &str, more: Value) -> Arc<PersistentVolume> {
        let mut spec = json!({
            "capacity": {"storage": size}, "accessModes": ["ReadWriteOnce", "ReadOnlyMany"], "storageClassName": "fast",
        });
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let metadata = json!({"name": name, "labels": {"disk": name}});
        Arc::new(serde_json::from_value(json!({"metadata": metadata, "spec": spec})).unwrap())
    }

    fn claim(more: Value) -> PersistentVolumeClaim {
        let mut spec = json!({
            "accessModes": ["ReadWriteOnce"], "storageClassName": "fast", "resources": {"requests": {"storage": "2Gi"}},
        });
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let metadata = json!({"name": "data", "namespace": "x", "uid": "u1"});
        serde_json::from_value(json!({"metadata": metadata, "spec": spec})).unwrap()
    }

    fn chosen(claim: &PersistentVolumeClaim, volumes: &[Arc<PersistentVolume>]) -> String {
        best(claim, volumes.iter()).map(|volume| volume.name().to_owned()).unwrap_or_default()
    }

    #[test]
    fn the_smallest_volume_that_suffices_or_the_one_that_is_kept_for_the_claim() {
        let mut all = vec![
            volume("small", "1Gi", json!({})),
            volume("large", "10Gi", json!({})),
            volume("fits", "2048Mi", json!({})),
            volume("other", "2Gi", json!({"storageClassName": "slow"})),
            volume("block", "2Gi", json!({"volumeMode": "Block"})),
            volume("taken", "2Gi", json!({"claimRef": {"namespace": "x", "name": "data", "uid": "u0"}})),
        ];
        assert_eq!(chosen(&claim(json!({})), &all), "fits");
        assert_eq!(chosen(&claim(json!({"accessModes": ["ReadWriteMany"]})), &all), "");
        assert_eq!(chosen(&claim(json!({"selector": {"matchLabels": {"disk": "large"}}})), &all), "large");
        assert_eq!(chosen(&claim(json!({"volumeMode": "Block"})), &all), "block");
        all.push(volume("single", "20Gi", json!({"accessModes": ["ReadWriteOnce"]})));
        all.push(volume("too small", "1Gi", json!({"claimRef": {"namespace": "x", "name": "data"}})));
        assert_eq!(chosen(&claim(json!({})), &all), "single");
        all.push(volume("kept", "30Gi", json!({"claimRef": {"namespace": "x", "name": "data"}})));
        assert_eq!(chosen(&claim(json!({"volumeMode": "Block"})), &all), "block");
        assert_eq!(chosen(&claim(json!({})), &all), "kept");
    }

    #[test]
    fn claims_of_a_pod() {
        let pod: Pod =
            serde_json::from_value(json!({"metadata": {"name": "p"}, "spec": {"containers": [], "volumes": [
                {"name": "a", "persistentVolumeClaim": {"claimName": "data"}},
                {"name": "b", "ephemeral": {}}, {"name": "c", "emptyDir": {}},
            ]}}))
            .unwrap();
        assert_eq!(of_pod(&pod), ["data", "p-b"]);
    }
}
