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
#![allow(clippy::disallowed_methods)] // links, modes, owners and mounts are beyond what Env's disk offers

mod capacity;
mod certificates;
mod claims;
mod content;
mod device;
mod empty_dir;
pub mod files;
mod folders;
pub(crate) mod growth;
mod host_path;
mod hosts;
mod local;
mod nested;
mod nfs;
pub(crate) mod ownership;
pub mod provisioned;
mod refresh;
mod sub_path;
pub(crate) mod tokens;
mod trust;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::{
        atomic::{AtomicBool, Ordering::SeqCst},
        Arc, Mutex, PoisonError,
    },
};

pub(crate) use capacity::measure_forever;
pub(crate) use certificates::key_kind;
use certificates::Certificates;
use claims::{Foreign, Found};
pub(crate) use content::fs_group;
use content::Source;
use device::Local;
use files::Files;
pub use folders::{make_root, memory_dir, mount_memory};
use k8s_openapi::{
    api::core::v1::{EmptyDirVolumeSource, HostPathVolumeSource, ImageVolumeSource, Pod, Volume},
    jiff::Timestamp,
};
use keelstone_client::{Client, EventRecorder, Object};
use keelstone_env::Env;
use keelstone_metrics::Histograms;
use nfs::Share;
pub(crate) use refresh::refresh_forever;
use serde::{Deserialize, Serialize};
use tokens::Tokens;

use crate::{
    budget::Budget,
    checkpoint::{Checkpoints, Part},
    config::AgentConfig,
    csi::{Csi, Wish},
    materials::MaterialError,
    mounts,
    objects::{Age, Objects},
    runtime::Mount,
    tree,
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
    /// A writer may wait long for its disk, so only threads that may block take this.
    writing: Mutex<()>,
    /// What the files from the API count for, by volume; and the mount points among them, by container.
    file_bytes: Mutex<BTreeMap<String, usize>>,
}

impl Folders {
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
            pods: Mutex::default(),
            durations: Histograms::new(["operation_name", "volume_plugin", "status"], &SET_UP_BUCKETS_S),
        }
    }

    fn pod_dir(&self, uid: &str) -> PathBuf {
        self.config.root_dir.join("pods").join(uid)
    }

    /// Makes a pod's volumes for a container that starts; returns them by name. `live`: some container of the pod runs. A
    /// volume that was set up before stays as it is if the API or its driver fails now.
    ///
    /// # Errors
    /// If something that is not optional is missing, or cannot be written.
    pub async fn prepare(
        &self,
        pod: &Arc<Pod>,
        pod_ips: &[String],
        live: bool,
    ) -> Result<BTreeMap<String, Root>, MaterialError> {
        let (folders, mut roots) = (self.folders(pod.uid()), BTreeMap::new());
        let mounted = mounted_names(pod);
        // The source of files that nobody sees need not exist.
        for volume in volumes_of(pod).iter().filter(|v| !is_from_api(v) || mounted.contains(v.name.as_str())) {
            let begun = self.env.now();
            let root = self.prepare_one(pod, volume, pod_ips, &folders, live).await;
            let status = if root.is_ok() { "success" } else { "fail-unknown" };
            let labels = ["volume_mount", self.plugin(pod, volume).unwrap_or(CSI_PLUGIN), status];
            self.durations.observe(labels, self.env.now() - begun);
            roots.insert(volume.name.clone(), root?);
        }
        Ok(roots)
    }

    async fn prepare_one(
        &self,
        pod: &Arc<Pod>,
        volume: &Volume,
        pod_ips: &[String],
        folders: &Arc<Folders>,
        live: bool,
    ) -> Result<Root, MaterialError> {
        let set_up = Box::pin(self.set_up(pod, volume, pod_ips, folders, live));
        let resolved = match needs_api(volume) {
            true => self.checkpoints.fresh_or_last(pod, Part::Volume(&volume.name), set_up).await,
            false => set_up.await,
        };
        let Resolved { root, make } = resolved.map_err(|error| error.of_volume(&volume.name))?;
        if let Some(make) = make {
            self.make(pod, folders, &volume.name, root.path.clone(), make).await?;
        }
        Ok(root)
    }

    /// The part of a volume's making that may need the API.
    async fn set_up(
        &self,
        pod: &Arc<Pod>,
        volume: &Volume,
        pod_ips: &[String],
        folders: &Arc<Folders>,
        live: bool,
    ) -> Result<Resolved, MaterialError> {
        let (resolved, wish) = self.resolve(pod, volume).await?;
        if let Some(wish) = wish {
            if self.has_files {
                self.csi.mount(pod, &wish, &|| folders.are_gone.load(SeqCst)).await?;
            }
            self.csi.note(pod, &volume.name, &wish);
        } else if is_from_api(volume) {
            self.write_files(pod, volume, pod_ips, folders, Age::New, live).await?;
        }
        Ok(resolved)
    }

    /// Where a volume is on this node, and what its storage driver is to be asked for. Changes nothing.
    async fn resolve(&self, pod: &Pod, volume: &Volume) -> Result<(Resolved, Option<Box<Wish>>), MaterialError> {
        let Found { source: foreign, read_only, group, .. } =
            claims::foreign(&self.client, &self.objects, pod, volume).await?;
        let path = self.pod_dir(pod.uid()).join("volumes").join(&volume.name);
        let own = Root { path, read_only, is_own: true, image: None, is_device: false, group };
        let (root, make) = match (foreign.or(volume.host_path.clone().map(Foreign::HostPath)), &volume.empty_dir) {
            (Some(Foreign::Csi(wish)), _) => {
                let root = Root { path: self.csi.paths.own(&wish.target(pod.uid())), is_device: wish.is_device, ..own };
                return Ok((Resolved { root, make: None }, Some(wish)));
            }
            (Some(Foreign::Device(path)), _) => {
                (Root { path: path.into(), is_own: false, is_device: true, ..own }, Some(Make::Device))
            }
            (Some(Foreign::Local(local)), _) => {
                let path = local.path.clone();
                match self.has_files && self.env.offload(move || device::is_device(&path)).await {
                    true => (own, Some(Make::Disk { local, read_only })),
                    false => (Root { path: local.path.into(), ..own }, Some(Make::Local { read_only })),
                }
            }
            (Some(Foreign::Nfs(share)), _) => (Root { is_own: false, ..own }, Some(Make::Nfs(share))),
            (Some(Foreign::HostPath(host)), _) => {
                (Root { path: self.host_path(&host), is_own: false, ..own }, Some(Make::HostPath(host)))
            }
            (None, Some(empty)) => (own, Some(Make::EmptyDir(empty.clone()))),
            (None, None) if volume.image.is_some() => {
                let image = volume.image.clone();
                (Root { path: PathBuf::new(), read_only: true, is_own: false, image, ..own }, None)
            }
            (None, None) if is_from_api(volume) => {
                (Root { path: self.files_dir(pod, volume), read_only: true, ..own }, None)
            }
            (None, None) => return Err(content::unknown_type(volume)),
        };
        Ok((Resolved { root, make }, None))
    }

    /// Adds the volumes of a running pod to its checkpoint. All of them were set up before its first container started.
    pub async fn complete_checkpoint(&self, pod: &Pod) {
        for volume in volumes_of(pod) {
            // A release that kept files from the API on the disk has left none in memory.
            if !needs_api(volume) || (is_from_api(volume) && !files::is_written(&self.files_dir(pod, volume))) {
                continue;
            }
            let request = Box::pin(async { self.resolve(pod, volume).await.map(|(resolved, _)| resolved) });
            self.checkpoints.put_if_missing(pod.uid(), Part::Volume(&volume.name), request).await;
        }
    }

    /// The pod's claims whose volumes are file systems of this node, with their folders.
    pub(crate) fn local_claims(&self, pod: &Pod) -> Vec<(String, PathBuf)> {
        let local = |volume: &Volume| {
            let claim = claims::claim_name(pod, volume)?;
            let Resolved { root, make } = self.checkpoints.get(pod.uid(), Part::Volume(&volume.name))?;
            matches!(make?, Make::Local { .. } | Make::Disk { .. } | Make::HostPath(_)).then_some((claim, root.path))
        };
        volumes_of(pod).iter().filter_map(local).collect()
    }

    /// Those of them that the node's own provisioner has made.
    fn provisioned(&self, pod: &Pod) -> Vec<(String, PathBuf)> {
        let folder = provisioned::folder(&self.config);
        self.local_claims(pod).into_iter().filter(|(_, path)| path.parent() == Some(folder.as_path())).collect()
    }

    /// The kubelet's plug-in for a volume; `None` for one of a storage driver, and for a claim before its set-up.
    pub(crate) fn plugin(&self, pod: &Pod, volume: &Volume) -> Option<&'static str> {
        let by_spec = [
            (volume.empty_dir.is_some(), "kubernetes.io/empty-dir"),
            (volume.host_path.is_some(), "kubernetes.io/host-path"),
            (volume.config_map.is_some(), "kubernetes.io/configmap"),
            (volume.secret.is_some(), "kubernetes.io/secret"),
            (volume.downward_api.is_some(), "kubernetes.io/downward-api"),
            (volume.projected.is_some(), "kubernetes.io/projected"),
            (volume.image.is_some(), "kubernetes.io/image"),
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

    /// Lets the local volumes of a running pod grow whose PersistentVolume has become larger.
    async fn grow_local(&self, pod: &Pod, events: &EventRecorder) {
        for volume in volumes_of(pod).iter().filter(|volume| claims::claim_name(pod, volume).is_some()) {
            let Some(Resolved { root, make }) = self.checkpoints.get(pod.uid(), Part::Volume(&volume.name)) else {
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

    /// Where a path of the host is: plug-ins share folders with the node, and with their own node alone.
    fn host_path(&self, host: &HostPathVolumeSource) -> PathBuf {
        self.csi.paths.own(Path::new(&host.path))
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

    /// Brings the files from the API up to date in a pod that runs. Returns the failures: such a volume keeps its files,
    /// and holds up no other.
    pub async fn refresh(&self, pod: &Arc<Pod>, pod_ips: &[String]) -> Vec<MaterialError> {
        let (folders, mut failures) = (self.folders(pod.uid()), Vec::new());
        let mounted = mounted_names(pod);
        for volume in volumes_of(pod).iter().filter(|v| is_from_api(v) && mounted.contains(v.name.as_str())) {
            match self.write_files(pod, volume, pod_ips, &folders, Age::Recent, true).await {
                Ok(()) => {}
                Err(error @ MaterialError::Api(_)) => failures.push(error),
                Err(error) => failures.push(error.of_volume(&volume.name)),
            }
        }
        failures
    }

    fn files_dir(&self, pod: &Pod, volume: &Volume) -> PathBuf {
        memory_dir(&self.config).join(pod.uid()).join(&volume.name)
    }

    /// Whether this folder is a volume with files from the API.
    fn is_files_dir(&self, pod: &Pod, path: &Path) -> bool {
        path.parent() == Some(&memory_dir(&self.config).join(pod.uid()))
    }

    async fn write_files(
        &self,
        pod: &Arc<Pod>,
        volume: &Volume,
        pod_ips: &[String],
        folders: &Arc<Folders>,
        age: Age,
        live: bool,
    ) -> Result<(), MaterialError> {
        let of_others = folders.bytes_without(&volume.name);
        let (objects, tokens, certificates) = (&self.objects, &self.tokens, &self.certificates);
        let budget = Budget::of_files(of_others);
        let source = Source { config: &self.config, objects, tokens, certificates, pod, pod_ips, age, budget };
        let files = source.files(volume).await?;
        folders.count_bytes(&volume.name, source.budget.spent() - of_others);
        if !self.has_files {
            return Ok(());
        }
        let moment = Timestamp::from_second(self.env.unix_time_s()).unwrap_or_default();
        let moment = format!("{}.{}", moment.strftime("%Y_%m_%d_%H_%M_%S"), self.env.random().below(1 << 32));
        let (memory, path) = (memory_dir(&self.config), self.files_dir(pod, volume));
        let (older, group) = (self.pod_dir(pod.uid()).join("volumes").join(&volume.name), content::fs_group(pod));
        let write = move || {
            mount_memory(&memory)?;
            files::write(&path, &files, group, &moment)?;
            follow_older(&older, &files, group, &moment, live)
        };
        let written = self.write(folders.clone(), move || Ok(write())).await?;
        written.map_err(|error| MaterialError::Volume { volume: volume.name.clone(), said: error.to_string() })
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

    async fn make(
        &self,
        pod: &Arc<Pod>,
        folders: &Arc<Folders>,
        name: &str,
        path: PathBuf,
        make: Make,
    ) -> Result<(), MaterialError> {
        if !self.has_files {
            return Ok(());
        }
        let (pod, folders) = (pod.clone(), folders.clone());
        let owned = self.pod_dir(pod.uid()).join("owned").join(name);
        let made = match make {
            // These write nothing in the pod's folders, so that the pod can end while their file system hangs.
            Make::HostPath(host) => {
                self.env.offload(move || host_path::check(&path, host.type_.as_deref().unwrap_or(""))).await
            }
            Make::Device => self.env.offload(move || host_path::check(&path, "BlockDevice")).await,
            Make::Nfs(share) => nfs::mount(&self.env, &path, &share).await,
            Make::EmptyDir(source) => {
                let node_bytes = self.config.for_pods().memory_bytes;
                self.write(folders, move || Ok(empty_dir::make(&path, &pod, &source, node_bytes))).await?
            }
            Make::Local { read_only } => {
                let claims = provisioned::folder(&self.config);
                let make =
                    move || local::make(&path, &claims).and_then(|()| local::give_once(&path, &owned, &pod, read_only));
                self.write(folders, move || Ok(make())).await?
            }
            Make::Disk { local: disk, read_only } => {
                let make = move || {
                    device::mount(&disk, &path, read_only)
                        .and_then(|()| local::give_once(&path, &owned, &pod, read_only))
                };
                self.write(folders, move || Ok(make())).await?
            }
        };
        made.map_err(|error| MaterialError::Volume { volume: name.to_owned(), said: error.to_string() })
    }

    /// Makes sure that what a driver mounts in the folders of plug-ins is seen outside of its container.
    ///
    /// # Errors
    /// If these folders cannot be shared.
    pub async fn share(&self, host_path: &Path) -> Result<(), MaterialError> {
        let dir = self.csi.paths.dir().to_owned();
        if !host_path.starts_with(&dir) || !self.has_files {
            return Ok(());
        }
        let shared = self.env.offload(move || mounts::share(&dir)).await;
        shared.map_err(|source| MaterialError::Io { what: host_path.display().to_string(), source })
    }

    /// The mounts that every container has beside its volumes: `/etc/hosts`.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub async fn well_known(&self, pod: &Arc<Pod>, pod_ips: &[String]) -> Result<Vec<Mount>, MaterialError> {
        let dir = self.pod_dir(pod.uid());
        let path = dir.join(HOSTS_FILE);
        let mount =
            Mount { host_path: path.clone(), container_path: "/etc/hosts".into(), relabel: true, ..Mount::default() };
        if self.has_files {
            let text = hosts::text(&self.config, pod, pod_ips);
            let write = move || {
                let written = files::make_folders(&dir, 0o700).and_then(|()| files::write_plain(&path, &text, 0o644));
                written.map_err(|source| MaterialError::Io { what: "/etc/hosts".into(), source })
            };
            self.write(self.folders(pod.uid()), write).await?;
        }
        Ok(vec![mount])
    }

    /// A path in the pod's own folder.
    pub fn own_path(&self, uid: &str, path: &Path) -> PathBuf {
        self.pod_dir(uid).join(path)
    }

    /// An empty file in the pod's own folder that every user may write, once it is mounted for him. `old` goes.
    ///
    /// # Errors
    /// If it cannot be made.
    pub async fn empty_file(&self, pod: &Pod, path: PathBuf, old: Option<PathBuf>) -> Result<PathBuf, MaterialError> {
        let at = self.own_path(pod.uid(), &path);
        let old = old.map(|old| self.own_path(pod.uid(), &old));
        let make = move || {
            let _ = old.map(std::fs::remove_file);
            let made = files::make_folders(at.parent().unwrap_or(&at), 0o700);
            let made = made.and_then(|()| files::write_plain(&at, "", 0o666));
            made.map(|()| at).map_err(|source| MaterialError::Io { what: path.display().to_string(), source })
        };
        self.write(self.folders(pod.uid()), make).await
    }

    /// A part of a volume, mounted at a place of the agent's own: a container that changes the volume cannot move what
    /// another one is given. `mount_key` is the same at each start of the container.
    ///
    /// # Errors
    /// If the path leads out of the volume, or is missing where it cannot be made.
    pub async fn sub_path(
        &self,
        pod: &Pod,
        root: &Root,
        path: &str,
        mount_key: &str,
    ) -> Result<PathBuf, MaterialError> {
        if path.is_empty() || !self.has_files {
            return Ok(root.path.clone());
        }
        let at = self.pod_dir(pod.uid()).join("subpaths").join(mount_key);
        let is_from_api = self.is_files_dir(pod, &root.path);
        let (root, path) = (root.clone(), path.to_owned());
        let mount = move || match sub_path::mount(&root, is_from_api, &path, &at) {
            Ok(()) => Ok(at),
            Err(source) => Err(MaterialError::Io { what: format!("subPath {path:?}"), source }),
        };
        self.write(self.folders(pod.uid()), mount).await
    }

    /// The text of a file that a container has left in a volume; `None` if there is none.
    ///
    /// # Errors
    /// If it leads out of the volume, or cannot be read as text.
    pub async fn read(&self, root: &Root, path: &str) -> io::Result<Option<String>> {
        let (root, path) = (root.clone(), path.to_owned());
        match self.has_files {
            true => self.env.offload(move || sub_path::read(&root, &path)).await,
            false => Ok(None),
        }
    }
}

fn volumes_of(pod: &Pod) -> &[Volume] {
    pod.spec.as_ref().and_then(|spec| spec.volumes.as_deref()).unwrap_or_default()
}

/// The volumes that some container mounts.
fn mounted_names(pod: &Pod) -> BTreeSet<&str> {
    let Some(spec) = &pod.spec else { return BTreeSet::new() };
    let usual = spec.init_containers.iter().flatten().chain(&spec.containers).map(|c| &c.volume_mounts);
    let ephemeral = spec.ephemeral_containers.iter().flatten().map(|c| &c.volume_mounts);
    usual.chain(ephemeral).flatten().flatten().map(|mount| mount.name.as_str()).collect()
}

/// True if the volume cannot be set up without the API.
fn needs_api(volume: &Volume) -> bool {
    let is_claimed = volume.persistent_volume_claim.is_some() || volume.ephemeral.is_some();
    is_from_api(volume) || is_claimed || volume.csi.is_some()
}

/// True if the volume has files that come from the API.
fn is_from_api(volume: &Volume) -> bool {
    volume.config_map.is_some()
        || volume.secret.is_some()
        || volume.downward_api.is_some()
        || volume.projected.is_some()
}

/// An older version kept these files on the disk. Containers that it has started look there for as long as they run.
fn follow_older(dir: &Path, files: &Files, group: Option<u32>, moment: &str, live: bool) -> io::Result<()> {
    match (dir.exists(), live) {
        (false, _) => Ok(()),
        (true, true) => files::write(dir, files, group, moment),
        (true, false) => tree::remove(dir),
    }
}
