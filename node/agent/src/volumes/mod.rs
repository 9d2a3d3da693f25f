//! Volumes of pods. The volumes of storage drivers are mounted in `csi`.
//!
//! Files that come from the API, perhaps secrets, never lie on a disk: they are kept in one file system in memory for
//! all pods. Only the agent's own user enters the root folder; containers see the parts that are mounted for them.
//!
//! ```text
//! <root>/memory/<pod uid>/<volume>/           files from the API
//! <root>/memory/<pod uid>/.checkpoint/        see `checkpoint`
//! <root>/pods/<pod uid>/volumes/<volume>/     emptyDir; with `medium: Memory` a file system of its own
//! <root>/pods/<pod uid>/subpaths/<mount key>  parts of volumes, mounted
//! <root>/pods/<pod uid>/owned/<volume>        an empty file: this local volume was given to the pod's group
//! <root>/pods/<pod uid>/etc-hosts
//! ```
//!
//! `kubelet_dir` mounts the volumes a second time, where programs expect those of a kubelet.
#![allow(clippy::disallowed_methods)] // links, modes, owners and mounts are beyond what Env's disk offers

mod api_files;
mod capacity;
mod certificates;
mod claims;
mod container_mounts;
mod content;
mod device;
mod empty_dir;
pub mod files;
mod first_use;
mod folders;
pub(crate) mod growth;
mod host_path;
mod hosts;
mod kubelet_dir;
mod local;
mod nested;
mod nfs;
pub(crate) mod ownership;
mod places;
pub mod provisioned;
mod refresh;
mod set_up;
mod sub_path;
pub(crate) mod tokens;
mod trust;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

pub(crate) use capacity::measure_forever;
use certificates::Certificates;
pub(crate) use certificates::key_kind;
use claims::{Foreign, Found};
pub(crate) use content::fs_group;
use device::Local;
pub use folders::{make_root, memory_dir, mount_memory};
use k8s_openapi::api::core::v1::{EmptyDirVolumeSource, HostPathVolumeSource, ImageVolumeSource, Pod, PodSpec, Volume};
use keelstone_client::{Client, EventRecorder, Object};
use keelstone_env::Env;
use keelstone_metrics::Histograms;
use nfs::Share;
pub(crate) use places::{Kind, Place};
pub(crate) use refresh::refresh_forever;
use serde::{Deserialize, Serialize};
use tokens::Tokens;

use crate::{
    checkpoint::{Checkpoints, Part},
    config::AgentConfig,
    csi::Csi,
    materials::MaterialError,
    mounts,
    objects::Objects,
};

/// `/etc/hosts`, in the pod's folder.
pub const HOSTS_FILE: &str = "etc-hosts";
pub(crate) const CSI_PLUGIN: &str = "kubernetes.io/csi";
const SET_UP_BUCKETS_S: [f64; 13] = [0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 15.0, 25.0, 50.0, 120.0, 300.0, 600.0];

/// A volume on this node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Root {
    pub path: PathBuf,
    /// Whatever the mount says: files from the API are never written by containers.
    pub read_only: bool,
    /// The pod has it for itself.
    pub is_own: bool,
    /// An image in place of the path.
    pub image: Option<ImageVolumeSource>,
    /// The path is a block device.
    pub is_device: bool,
    /// A group that the pod's containers join for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<i64>,
}

/// A volume as far as the API has a say in it: a part of the pod's checkpoint.
#[derive(Serialize, Deserialize)]
struct Resolved {
    root: Root,
    /// `None` for images, files from the API, and volumes of drivers.
    make: Option<Make>,
    /// The one that a claim is bound to. Release 0.2.0 did not write it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    persistent_volume: Option<String>,
}

/// The work that the node does for a volume at each start, without the API.
#[derive(Serialize, Deserialize)]
enum Make {
    EmptyDir(EmptyDirVolumeSource),
    HostPath(HostPathVolumeSource),
    Local {
        read_only: bool,
    },
    Nfs(Share),
    Device,
    /// The file system on a device.
    Disk {
        local: Local,
        read_only: bool,
    },
}

/// Keeps writers out of a pod's folders once these are being removed.
#[derive(Default)]
struct Folders {
    are_gone: AtomicBool,
    /// The claims of all provisioned volumes record that their directories exist.
    are_recorded: AtomicBool,
    /// A writer may wait long for its disk, so only threads that may block take this.
    writing: Mutex<()>,
    /// What the files from the API count for, by volume; and the mount points among them, by container.
    file_bytes: Mutex<BTreeMap<String, usize>>,
    /// The pod has its directory in the kubelet directory.
    has_published_dir: AtomicBool,
    /// The paths in that directory at which volumes are mounted, or are being mounted.
    published: Mutex<BTreeSet<PathBuf>>,
}

impl Folders {
    fn published(&self) -> MutexGuard<'_, BTreeSet<PathBuf>> {
        self.published.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn bytes_without(&self, key: &str) -> usize {
        let all = self.file_bytes.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().filter(|(other, _)| *other != key).map(|(_, bytes)| bytes).sum()
    }

    fn count_bytes(&self, key: &str, bytes: usize) {
        self.file_bytes.lock().unwrap_or_else(PoisonError::into_inner).insert(key.to_owned(), bytes);
    }
}

pub struct Volumes {
    env: Env,
    client: Client,
    config: AgentConfig,
    objects: Arc<Objects>,
    checkpoints: Arc<Checkpoints>,
    csi: Arc<Csi>,
    tokens: Tokens,
    certificates: Certificates,
    /// False: nothing is written, as no container would see it.
    has_files: bool,
    is_kubelet_dir_shared: AtomicBool,
    pods: Mutex<BTreeMap<String, Arc<Folders>>>,
    /// Of set-ups: by operation, plug-in and status.
    pub(crate) durations: Histograms<3>,
}

impl Volumes {
    pub fn new(
        env: &Env,
        client: &Client,
        config: &AgentConfig,
        objects: Arc<Objects>,
        checkpoints: Arc<Checkpoints>,
        csi: Arc<Csi>,
        has_files: bool,
    ) -> Self {
        Self {
            env: env.clone(),
            client: client.clone(),
            config: config.clone(),
            objects,
            checkpoints,
            csi,
            tokens: Tokens::new(env, client),
            certificates: Certificates::new(env, client, &config.node_name),
            has_files,
            is_kubelet_dir_shared: AtomicBool::new(false),
            pods: Mutex::default(),
            durations: Histograms::new(["operation_name", "volume_plugin", "status"], &SET_UP_BUCKETS_S),
        }
    }

    fn pod_dir(&self, uid: &str) -> PathBuf {
        self.config.root_dir.join("pods").join(uid)
    }

    /// The directory of an emptyDir, or the mount point of a disk or an NFS share.
    fn volume_dir(&self, uid: &str, volume: &str) -> PathBuf {
        self.pod_dir(uid).join("volumes").join(volume)
    }

    /// Lets the local volumes of a running pod grow whose PersistentVolume has become larger.
    async fn grow_local(&self, pod: &Pod, events: &EventRecorder) {
        for volume in volumes_of(pod).into_iter().filter(|volume| claims::claim_name(pod, volume).is_some()) {
            let Some(Resolved { root, make, .. }) = self.checkpoints.get(pod.uid(), Part::Volume(&volume.name)) else {
                continue;
            };
            let disk = match make {
                Some(Make::Disk { local, read_only: false }) => Some(local),
                // Nobody enlarges the volumes of the node's own provisioner.
                Some(Make::Local { .. } | Make::Device)
                    if !root.path.starts_with(provisioned::folder(&self.config)) =>
                {
                    None
                }
                _ => continue,
            };
            let found = claims::foreign(&self.client, &self.objects, pod, volume).await;
            let Ok(Found { growth: Some(growth), .. }) = found else { continue };
            let grow = move || disk.map_or(Ok(()), |local| device::grow(&local, &root.path));
            let expand =
                async { self.env.offload(grow).await.map_err(|error| growth::Failure::Final(error.to_string())) };
            growth.carry_out(&self.client, events, pod, expand).await;
        }
    }

    /// Gives the drivers of a running pod's volumes new tokens, and lets those volumes grow that have become larger.
    /// Returns the failures: such a volume stays as it is, and holds up no other.
    pub async fn look_after(&self, pod: &Arc<Pod>) -> Vec<MaterialError> {
        let mut failures = Vec::new();
        for volume in volumes_of(pod) {
            match claims::foreign(&self.client, &self.objects, pod, volume).await {
                Ok(Found { source: Some(Foreign::Csi(wish)), .. }) => {
                    self.csi.note(pod, &volume.name, &wish);
                    failures.extend(self.csi.look_after(pod, &wish).await.err());
                }
                other => failures.extend(other.err()),
            }
        }
        failures
    }

    /// Takes back the volumes that storage drivers have mounted for a pod of which nothing runs any more.
    ///
    /// # Errors
    /// The reason why a volume cannot be taken back.
    pub async fn take_back(&self, uid: &str) -> Result<(), String> {
        if !self.has_files {
            return Ok(());
        }
        // Parts of the volumes are mounted beside them.
        let parts = self.pod_dir(uid).join("subpaths");
        let undone = self.env.offload(move || mounts::undo_below(&parts)).await;
        undone.map_err(|error| format!("a part of a volume is still mounted: {error}"))?;
        self.csi.take_back(uid).await
    }

    fn folders(&self, uid: &str) -> Arc<Folders> {
        self.pods.lock().expect("no panic under this lock").entry(uid.to_owned()).or_default().clone()
    }

    /// Writes for a pod, where blocking is allowed, unless its folders have been removed.
    async fn write<T: Send + 'static>(
        &self,
        folders: Arc<Folders>,
        work: impl FnOnce() -> Result<T, MaterialError> + Send + 'static,
    ) -> Result<T, MaterialError> {
        let written = move || {
            let _writing = folders.writing.lock().unwrap_or_else(PoisonError::into_inner);
            match folders.are_gone.load(SeqCst) {
                true => Err(MaterialError::Missing("the pod's volumes have been removed".into())),
                false => work(),
            }
        };
        self.env.offload(written).await
    }
}

/// The volumes that some container mounts or has as a device. The node ignores the others: their sources need not exist.
pub(crate) fn used_volumes(spec: &PodSpec) -> impl Iterator<Item = &Volume> {
    let usual = spec.init_containers.iter().flatten().chain(&spec.containers);
    let ephemeral = spec.ephemeral_containers.iter().flatten().map(|c| (&c.volume_mounts, &c.volume_devices));
    let mut names = BTreeSet::new();
    for (mounts, devices) in usual.map(|c| (&c.volume_mounts, &c.volume_devices)).chain(ephemeral) {
        names.extend(mounts.iter().flatten().map(|mount| &mount.name));
        names.extend(devices.iter().flatten().map(|device| &device.name));
    }
    spec.volumes.iter().flatten().filter(move |volume| names.contains(&volume.name))
}

pub(crate) fn volumes_of(pod: &Pod) -> Vec<&Volume> {
    pod.spec.iter().flat_map(used_volumes).collect()
}

/// True if the volume has files that come from the API.
fn is_from_api(volume: &Volume) -> bool {
    volume.config_map.is_some()
        || volume.secret.is_some()
        || volume.downward_api.is_some()
        || volume.projected.is_some()
}
