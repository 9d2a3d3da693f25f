//! Where the volumes of a pod are on this node, as far as its spec and its checkpoint say. The API is not asked.

use std::path::PathBuf;

use k8s_openapi::api::core::v1::{Pod, Volume};
use keelstone_client::Object;

use super::{Make, Resolved, Volumes, claims, is_from_api, provisioned, volumes_of};
use crate::checkpoint::Part;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// An emptyDir on the agent's disk.
    EmptyDir,
    /// An emptyDir that is a file system in memory.
    Memory,
    /// Files from the API.
    Files,
    HostPath,
    /// The directory of a local PersistentVolume.
    Local,
    /// The file system on the device of a local PersistentVolume.
    Disk,
    Nfs,
}

/// A volume that is a directory, and that no storage driver provides.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    /// Its name in the pod.
    pub volume: String,
    pub claim: Option<String>,
    pub persistent_volume: Option<String>,
    pub plugin: &'static str,
    pub kind: Kind,
    pub path: PathBuf,
}

impl Volumes {
    /// Leaves out the claims that have not been set up.
    pub(crate) fn places(&self, pod: &Pod) -> Vec<Place> {
        volumes_of(pod).into_iter().filter_map(|volume| self.place(pod, volume)).collect()
    }

    fn place(&self, pod: &Pod, volume: &Volume) -> Option<Place> {
        let own = self.volume_dir(pod.uid(), &volume.name);
        let (kind, path, persistent_volume) = match &volume.empty_dir {
            Some(source) if source.medium.as_deref().unwrap_or_default().is_empty() => (Kind::EmptyDir, own, None),
            Some(_) => (Kind::Memory, own, None),
            None if is_from_api(volume) => (Kind::Files, self.files_dir(pod, volume), None),
            None if volume.nfs.is_some() => (Kind::Nfs, own, None),
            None => {
                let resolved: Resolved = self.checkpoints.get(pod.uid(), Part::Volume(&volume.name))?;
                let kind = match resolved.make? {
                    Make::HostPath(_) => Kind::HostPath,
                    Make::Local { .. } => Kind::Local,
                    Make::Disk { .. } => Kind::Disk,
                    Make::Nfs(_) => Kind::Nfs,
                    Make::EmptyDir(_) | Make::Device => return None,
                };
                (kind, resolved.root.path, resolved.persistent_volume)
            }
        };
        let (claim, plugin) = (claims::claim_name(pod, volume), self.plugin(pod, volume)?);
        Some(Place { volume: volume.name.clone(), claim, persistent_volume, plugin, kind, path })
    }

    /// The pod's claims whose volumes are file systems of this node, with their directories.
    pub(crate) fn local_claims(&self, pod: &Pod) -> Vec<(String, PathBuf)> {
        let local = self.places(pod).into_iter().filter(|place| place.kind != Kind::Nfs);
        local.filter_map(|place| Some((place.claim?, place.path))).collect()
    }

    /// Those of them that the node's own provisioner has made.
    pub(super) fn provisioned(&self, pod: &Pod) -> Vec<(String, PathBuf)> {
        let folder = provisioned::folder(&self.config);
        self.local_claims(pod).into_iter().filter(|(_, path)| path.parent() == Some(folder.as_path())).collect()
    }

    /// The kubelet's plugin for a volume; `None` for one of a storage driver, and for a claim before its set-up.
    pub(crate) fn plugin(&self, pod: &Pod, volume: &Volume) -> Option<&'static str> {
        let by_spec = [
            (volume.empty_dir.is_some(), "kubernetes.io/empty-dir"),
            (volume.host_path.is_some(), "kubernetes.io/host-path"),
            (volume.config_map.is_some(), "kubernetes.io/configmap"),
            (volume.secret.is_some(), "kubernetes.io/secret"),
            (volume.downward_api.is_some(), "kubernetes.io/downward-api"),
            (volume.projected.is_some(), "kubernetes.io/projected"),
            (volume.image.is_some(), "kubernetes.io/image"),
            (volume.nfs.is_some(), "kubernetes.io/nfs"),
        ];
        let by_checkpoint = || {
            Some(match self.checkpoints.get::<Resolved>(pod.uid(), Part::Volume(&volume.name))?.make? {
                Make::EmptyDir(_) => "kubernetes.io/empty-dir",
                Make::HostPath(_) => "kubernetes.io/host-path",
                Make::Nfs(_) => "kubernetes.io/nfs",
                Make::Local { .. } | Make::Device | Make::Disk { .. } => "kubernetes.io/local-volume",
            })
        };
        by_spec.into_iter().find_map(|(is_it, name)| is_it.then_some(name)).or_else(by_checkpoint)
    }
}
