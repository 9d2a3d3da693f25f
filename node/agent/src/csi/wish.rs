//! The volume that a pod wants of a storage driver: from a persistent volume, or from the pod's own spec.

use std::{collections::BTreeMap, path::PathBuf};

use k8s_openapi::api::core::v1::{CSIVolumeSource, PersistentVolume, PersistentVolumeClaim, Pod, SecretReference};
use keelstone_client::Object;

use super::paths;
use crate::volumes::growth::Growth;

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
            growth: Growth::of(volume, claim),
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
