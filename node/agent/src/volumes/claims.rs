//! Volumes that a claim stands for: what the claim is bound to, as a pod's own volume would say it.

use k8s_openapi::api::core::v1::{
    HostPathVolumeSource, NFSVolumeSource, PersistentVolume, PersistentVolumeClaim, PersistentVolumeSpec, Pod, Volume,
};
use keelstone_client::{Client, Object};

use super::{device::Local, growth::Growth, nfs::Share};
use crate::{csi::Wish, materials::MaterialError, objects::Objects};

/// A volume that is not made by the agent.
#[derive(Clone, Debug, PartialEq)]
pub enum Foreign {
    HostPath(HostPathVolumeSource),
    /// A folder or a device of the node that was set aside for a file system.
    Local(Local),
    Nfs(Share),
    /// A storage driver gives it.
    Csi(Box<Wish>),
    /// A block device of the node.
    Device(String),
}

/// Names a group that the pods of a volume join, such as the owner of an NFS share.
const GROUP: &str = "pv.beta.kubernetes.io/gid";

/// What the API says of a volume. Without a source the agent makes the volume itself.
#[derive(Default)]
pub struct Found {
    pub source: Option<Foreign>,
    pub read_only: bool,
    pub group: Option<i64>,
    pub growth: Option<Growth>,
    pub claim: Option<Box<PersistentVolumeClaim>>,
}

/// The source of the volume.
///
/// # Errors
/// If its claim is not bound, or to something that this node cannot mount.
pub async fn foreign(client: &Client, objects: &Objects, pod: &Pod, volume: &Volume) -> Result<Found, MaterialError> {
    if let Some(csi) = &volume.csi {
        let source = Some(Foreign::Csi(Box::new(Wish::of_pod(pod, &volume.name, csi))));
        return Ok(Found { source, read_only: csi.read_only.unwrap_or(false), ..Found::default() });
    }
    if let Some(nfs) = &volume.nfs {
        let source = Some(Foreign::Nfs(share(nfs, &[])));
        return Ok(Found { source, read_only: nfs.read_only.unwrap_or(false), ..Found::default() });
    }
    let Some(name) = claim_name(pod, volume) else { return Ok(Found::default()) };
    let read_only = volume.persistent_volume_claim.as_ref().is_some_and(|claim| claim.read_only == Some(true));
    let claims = client.namespaced::<PersistentVolumeClaim>(pod.namespace());
    let claim = objects.retry_forbidden(|| claims.get_opt(&name)).await?;
    let claim = claim.ok_or_else(|| MaterialError::Missing(format!("persistentvolumeclaim \"{name}\" not found")))?;
    if claim.is_terminating() && !has_started(pod) {
        return Err(MaterialError::Missing(format!("persistentvolumeclaim {name} is being deleted")));
    }
    let bound = bound(&claim, volume.ephemeral.is_some().then(|| pod.uid()))?;
    let volumes = client.resource::<PersistentVolume>();
    let found = objects.retry_forbidden(|| volumes.get_opt(bound)).await?;
    let found = found.ok_or_else(|| MaterialError::Missing(format!("persistentvolume \"{bound}\" not found")))?;
    let spec = found.spec.clone().unwrap_or_default();
    if spec.claim_ref.as_ref().and_then(|r| r.uid.as_deref()) != Some(claim.uid()) {
        return Err(MaterialError::Missing(format!("persistentvolume {bound} is bound to another claim than {name}")));
    }
    let source = match Wish::of_volume(&found, &claim, read_only) {
        Some(wish) => Foreign::Csi(Box::new(wish)),
        None => source(bound, &spec)?,
    };
    let group = found.annotation(GROUP).and_then(|group| group.parse::<u32>().ok()).map(i64::from);
    let growth = Growth::of(&found, &claim);
    Ok(Found { source: Some(source), read_only, group, growth, claim: Some(Box::new(claim)) })
}

/// The claim that a volume stands for, if it does.
pub fn claim_name(pod: &Pod, volume: &Volume) -> Option<String> {
    let named = volume.persistent_volume_claim.as_ref().map(|claim| claim.claim_name.clone());
    named.or_else(|| volume.ephemeral.as_ref().map(|_| format!("{}-{}", pod.name(), volume.name)))
}

/// Whether a container of the pod was ever started. Only such a pod keeps a deleted claim for certain: the controller
/// may have let the claim go before it saw the pod.
pub fn has_started(pod: &Pod) -> bool {
    let lists = pod.status.iter().flat_map(|status| [&status.init_container_statuses, &status.container_statuses]);
    lists.flatten().flatten().any(|container| container.container_id.is_some() || container.restart_count > 0)
}

/// The volume that a claim is bound to. `owner`: the pod for which it was made.
fn bound<'a>(claim: &'a PersistentVolumeClaim, owner: Option<&str>) -> Result<&'a str, MaterialError> {
    let name = claim.name();
    let wrong = |why: &str| Err(MaterialError::Missing(format!("persistentvolumeclaim {name} {why}")));
    let mut owners = claim.metadata.owner_references.iter().flatten();
    if owner.is_some_and(|uid| !owners.any(|o| o.uid == uid && o.controller == Some(true))) {
        return wrong("was not created for this pod");
    }
    let is_bound = claim.status.as_ref().and_then(|s| s.phase.as_deref()) == Some("Bound");
    match claim.spec.as_ref().and_then(|s| s.volume_name.as_deref()).filter(|v| !v.is_empty() && is_bound) {
        Some(volume) => Ok(volume),
        None => wrong("is not bound"),
    }
}

fn share(nfs: &NFSVolumeSource, options: &[String]) -> Share {
    Share {
        server: nfs.server.clone(),
        path: nfs.path.clone(),
        options: options.to_vec(),
        read_only: nfs.read_only.unwrap_or(false),
    }
}

fn source(name: &str, spec: &PersistentVolumeSpec) -> Result<Foreign, MaterialError> {
    if spec.volume_mode.as_deref() == Some("Block") {
        let device = spec.local.as_ref().map(|local| Foreign::Device(local.path.clone()));
        let lacks = || {
            MaterialError::Missing(format!(
                "persistentvolume {name} is a block device, which this node does not support"
            ))
        };
        return device.ok_or_else(lacks);
    }
    if let Some(host) = &spec.host_path {
        return Ok(Foreign::HostPath(host.clone()));
    }
    if let Some(local) = &spec.local {
        let options = spec.mount_options.clone().unwrap_or_default();
        return Ok(Foreign::Local(Local { path: local.path.clone(), fs_type: local.fs_type.clone(), options }));
    }
    match &spec.nfs {
        Some(nfs) => Ok(Foreign::Nfs(share(nfs, spec.mount_options.as_deref().unwrap_or_default()))),
        None => {
            Err(MaterialError::Missing(format!("persistentvolume {name} has a type that this node does not support")))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_claim_has_to_be_bound_and_to_belong_to_its_pod() {
        let claim = |phase: &str, owner: &str| -> PersistentVolumeClaim {
            let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": owner, "controller": true});
            serde_json::from_value(json!({
                "metadata": {"name": "c", "ownerReferences": [owner]},
                "spec": {"volumeName": "pv"}, "status": {"phase": phase},
            }))
            .unwrap()
        };
        assert_eq!(bound(&claim("Bound", "u"), None).unwrap(), "pv");
        assert_eq!(bound(&claim("Bound", "u"), Some("u")).unwrap(), "pv");
        let said = |claim, owner| bound(&claim, owner).unwrap_err().to_string();
        assert_eq!(said(claim("Pending", "u"), None), "persistentvolumeclaim c is not bound");
        assert!(said(claim("Bound", "other"), Some("u")).ends_with("was not created for this pod"));
    }

    #[test]
    fn a_pod_has_started_once_any_container_has() {
        for list in ["initContainerStatuses", "containerStatuses"] {
            for (id, restarts, expected) in [(None, 0, false), (Some("c://1"), 0, true), (None, 1, true)] {
                let container = json!({"name": "c", "containerID": id, "restartCount": restarts});
                let pod = serde_json::from_value(json!({"status": {list: [container]}})).unwrap();
                assert_eq!(has_started(&pod), expected, "{container}");
            }
        }
    }

    #[test]
    fn volumes_are_what_the_node_can_mount() {
        let of = |spec: serde_json::Value| source("pv", &serde_json::from_value(spec).unwrap());
        assert_eq!(
            of(json!({"local": {"path": "/data"}})).unwrap(),
            Foreign::Local(Local { path: "/data".into(), ..Local::default() })
        );
        let nfs = of(json!({"nfs": {"server": "s", "path": "/p", "readOnly": true}, "mountOptions": ["hard"]}));
        let share = Share { server: "s".into(), path: "/p".into(), options: vec!["hard".into()], read_only: true };
        assert_eq!(nfs.unwrap(), Foreign::Nfs(share));
        assert!(of(json!({"csi": {"driver": "d", "volumeHandle": "h"}})).is_err());
        let device = of(json!({"local": {"path": "/dev/sdb"}, "volumeMode": "Block"}));
        assert_eq!(device.unwrap(), Foreign::Device("/dev/sdb".into()));
    }
}
