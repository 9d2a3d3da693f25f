//! The volume that a pod wants of a storage driver: from a persistent volume, or from the pod's own spec.

use std::{collections::BTreeMap, path::PathBuf};

use k8s_openapi::api::core::v1::{CSIVolumeSource, PersistentVolume, PersistentVolumeClaim, Pod, SecretReference};
use keelstone_client::{object_key, Object};
use keelstone_machinery::quantity::Quantity;

use super::paths;

/// Names of the states in which a claim waits for its node to let the file system grow.
const GROWTH_IS_DUE: [&str; 2] = ["NodeResizePending", "NodeResizeInProgress"];

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Wish {
    pub driver: String,
    pub handle: String,
    /// The persistent volume, or the pod's own.
    pub volume: String,
    pub claim: Option<String>,
    /// The volume lives and ends with its pod.
    pub is_inline: bool,
    /// A device in place of a file system.
    pub is_device: bool,
    pub read_only: bool,
    pub access_modes: Vec<String>,
    pub fs_type: String,
    pub mount_options: Vec<String>,
    pub attributes: BTreeMap<String, String>,
    pub stage_secret: Option<SecretReference>,
    pub publish_secret: Option<SecretReference>,
    pub expand_secret: Option<SecretReference>,
    pub growth: Option<Growth>,
}

/// The volume has become larger, and what is on it is to follow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Growth {
    pub namespace: String,
    pub claim: String,
    /// As the volume says it.
    pub size: String,
    pub bytes: i64,
}

impl Growth {
    pub fn claim_key(&self) -> String {
        object_key(&self.namespace, &self.claim)
    }
}

impl Wish {
    /// `None` if the volume is of another type. `read_only`: as the pod says it.
    pub fn of_volume(volume: &PersistentVolume, claim: &PersistentVolumeClaim, read_only: bool) -> Option<Self> {
        let spec = volume.spec.as_ref()?;
        let source = spec.csi.as_ref()?;
        Some(Self {
            driver: source.driver.clone(),
            handle: source.volume_handle.clone(),
            volume: volume.name().to_owned(),
            claim: Some(claim.name().to_owned()),
            is_inline: false,
            is_device: spec.volume_mode.as_deref() == Some("Block"),
            read_only,
            access_modes: spec.access_modes.clone().unwrap_or_default(),
            fs_type: source.fs_type.clone().unwrap_or_default(),
            mount_options: spec.mount_options.clone().unwrap_or_default(),
            attributes: source.volume_attributes.clone().unwrap_or_default(),
            stage_secret: source.node_stage_secret_ref.clone(),
            publish_secret: source.node_publish_secret_ref.clone(),
            expand_secret: source.node_expand_secret_ref.clone(),
            growth: growth(volume, claim),
        })
    }

    pub fn of_pod(pod: &Pod, volume: &str, source: &CSIVolumeSource) -> Self {
        let secret = source.node_publish_secret_ref.as_ref();
        Self {
            driver: source.driver.clone(),
            handle: paths::inline_handle(pod.uid(), volume),
            volume: volume.to_owned(),
            is_inline: true,
            read_only: source.read_only.unwrap_or(false),
            fs_type: source.fs_type.clone().unwrap_or_default(),
            attributes: source.volume_attributes.clone().unwrap_or_default(),
            publish_secret: secret.map(|secret| SecretReference {
                name: Some(secret.name.clone()),
                namespace: Some(pod.namespace().to_owned()),
            }),
            ..Self::default()
        }
    }

    pub fn target(&self, pod: &str) -> PathBuf {
        paths::target(pod, &self.volume, self.is_device)
    }

    pub fn staging(&self) -> PathBuf {
        paths::staging(&self.driver, &self.handle, self.is_device.then_some(self.volume.as_str()))
    }
}

fn growth(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> Option<Growth> {
    let states = claim.status.as_ref()?.allocated_resource_statuses.as_ref()?;
    states.get("storage").filter(|state| GROWTH_IS_DUE.contains(&state.as_str()))?;
    let size = volume.spec.as_ref()?.capacity.as_ref()?.get("storage")?.0.clone();
    let bytes = Quantity::parse(&size).ok()?.milli() / 1000;
    Some(Growth { namespace: claim.namespace().to_owned(), claim: claim.name().to_owned(), size, bytes })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_volume_grows_while_its_claim_says_so() {
        let volume: PersistentVolume = serde_json::from_value(json!({
            "metadata": {"name": "pv"},
            "spec": {"capacity": {"storage": "2Gi"}, "csi": {"driver": "d", "volumeHandle": "h"}, "volumeMode": "Block"},
        }))
        .unwrap();
        let wish = |state: serde_json::Value| {
            let claim =
                json!({"metadata": {"name": "c", "namespace": "n"}, "status": {"allocatedResourceStatuses": state}});
            Wish::of_volume(&volume, &serde_json::from_value(claim).unwrap(), false).unwrap()
        };
        assert!(wish(json!({})).is_device);
        assert_eq!(wish(json!({"storage": "ControllerResizeInProgress"})).growth, None);
        let growth = wish(json!({"storage": "NodeResizePending"})).growth.unwrap();
        assert_eq!((growth.claim_key().as_str(), growth.size.as_str(), growth.bytes), ("n/c", "2Gi", 2 << 30));
    }
}
