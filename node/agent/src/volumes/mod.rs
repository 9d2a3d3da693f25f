//! Volumes of pods. The volumes of storage drivers are mounted in `csi`.
//!
//! Files that come from the API, perhaps secrets, never lie on a disk: they are kept in one file system in memory for
//! all pods. Only the agent's own user enters the root folder; containers see the parts that are mounted for them.
//!
//! ```text
//! <root>/memory/<pod uid>/<volume>/           files from the API
//! <root>/pods/<pod uid>/volumes/<volume>/     emptyDir; with `medium: Memory` a file system of its own
//! <root>/pods/<pod uid>/subpaths/<mount key>  parts of volumes, mounted
//! <root>/pods/<pod uid>/etc-hosts
//! ```
#![allow(clippy::disallowed_methods)] // links, modes, owners and mounts are beyond what Env's disk offers

mod certificates;
mod claims;
mod content;
mod empty_dir;
pub mod files;
mod host_path;
mod hosts;
mod local;
mod nfs;
pub(crate) mod ownership;
pub mod provisioned;
mod refresh;
mod sub_path;
pub(crate) mod tokens;
mod trust;

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{
        atomic::{AtomicBool, Ordering::SeqCst},
        Arc, Mutex, PoisonError,
    },
};

pub(crate) use certificates::key_kind;
use certificates::Certificates;
use claims::Foreign;
pub(crate) use content::fs_group;
use content::Source;
use files::Files;
use k8s_openapi::{
    api::core::v1::{EmptyDirVolumeSource, HostPathVolumeSource, ImageVolumeSource, Pod, Volume},
    jiff::Timestamp,
};
use keelstone_client::{Client, Object};
use keelstone_env::Env;
use nfs::Share;
pub(crate) use refresh::refresh_forever;
use tokens::Tokens;

use crate::{
    config::AgentConfig,
    csi::{Csi, Wish},
    materials::MaterialError,
    mounts,
    objects::{Age, Objects},
    runtime::Mount,
};

/// A volume on this node.
#[derive(Clone, Debug)]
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
}

/// The work that is done on the node for one volume.
enum Make {
    Files(Files),
    EmptyDir(EmptyDirVolumeSource),
    HostPath(HostPathVolumeSource),
    Local { read_only: bool },
    Nfs(Share),
    Device,
}

/// Keeps writers out of a pod's folders once these are being removed.
#[derive(Default)]
struct Folders {
    are_gone: AtomicBool,
    /// A writer may wait long for its disk, so only threads that may block take this.
    writing: Mutex<()>,
}

pub struct Volumes {
    env: Env,
    client: Client,
    config: AgentConfig,
    objects: Arc<Objects>,
    csi: Arc<Csi>,
    tokens: Tokens,
    certificates: Certificates,
    /// False: nothing is written, as no container would see it.
    has_files: bool,
    pods: Mutex<BTreeMap<String, Arc<Folders>>>,
}

impl Volumes {
    pub fn new(
        env: &Env,
        client: &Client,
        config: &AgentConfig,
        objects: Arc<Objects>,
        csi: Arc<Csi>,
        has_files: bool,
    ) -> Self {
        Self {
            env: env.clone(),
            client: client.clone(),
            config: config.clone(),
            objects,
            csi,
            tokens: Tokens::new(env, client),
            certificates: Certificates::new(env, client, &config.node_name),
            has_files,
            pods: Mutex::default(),
        }
    }

    fn pod_dir(&self, uid: &str) -> PathBuf {
        self.config.root_dir.join("pods").join(uid)
    }

    /// The files from the API of all pods.
    fn memory_dir(&self) -> PathBuf {
        self.config.root_dir.join("memory")
    }

    /// Makes a pod's volumes for a container that starts; returns them by name. `live`: some container of the pod runs.
    ///
    /// # Errors
    /// If something that is not optional is missing, or cannot be written.
    pub async fn prepare(
        &self,
        pod: &Arc<Pod>,
        pod_ips: &[String],
        live: bool,
    ) -> Result<BTreeMap<String, Root>, MaterialError> {
        let folders = self.folders(pod.uid());
        let (mut roots, mut makes) = (BTreeMap::new(), Vec::new());
        for volume in pod.spec.iter().flat_map(|s| s.volumes.iter().flatten()) {
            if let Some(image) = volume.image.clone() {
                let path = PathBuf::new();
                let root = Root { path, read_only: true, is_own: false, image: Some(image), is_device: false };
                roots.insert(volume.name.clone(), root);
                continue;
            }
            let own = self.pod_dir(pod.uid()).join("volumes").join(&volume.name);
            let (foreign, foreign_read_only) = claims::foreign(&self.client, &self.objects, pod, volume)
                .await?
                .map_or((None, false), |(f, ro)| (Some(f), ro));
            let (path, make) = match (foreign, &volume.host_path, &volume.empty_dir) {
                (Some(Foreign::Csi(wish)), ..) => {
                    let root = self.of_driver(pod, &volume.name, &wish, &folders).await?;
                    roots.insert(volume.name.clone(), root);
                    continue;
                }
                (Some(Foreign::Device(path)), ..) => (PathBuf::from(path), Make::Device),
                (Some(Foreign::Local(path)), ..) => (PathBuf::from(path), Make::Local { read_only: foreign_read_only }),
                (Some(Foreign::Nfs(share)), ..) => (own, Make::Nfs(share)),
                (Some(Foreign::HostPath(host)), ..) => (self.host_path(&host), Make::HostPath(host)),
                (None, Some(host), _) => (self.host_path(host), Make::HostPath(host.clone())),
                (None, None, Some(empty)) => (own, Make::EmptyDir(empty.clone())),
                (None, None, None) => {
                    let files = self.source(pod, pod_ips, Age::New).files(volume).await?;
                    (self.memory_dir().join(pod.uid()).join(&volume.name), Make::Files(files))
                }
            };
            let read_only = foreign_read_only || matches!(make, Make::Files(_));
            let (is_own, is_device) =
                (!matches!(make, Make::HostPath(_) | Make::Nfs(_) | Make::Device), matches!(make, Make::Device));
            roots.insert(volume.name.clone(), Root { path: path.clone(), read_only, is_own, image: None, is_device });
            makes.push((volume.name.clone(), path, make));
        }
        self.make(pod, &folders, makes, live).await?;
        Ok(roots)
    }

    async fn of_driver(
        &self,
        pod: &Arc<Pod>,
        name: &str,
        wish: &Wish,
        folders: &Folders,
    ) -> Result<Root, MaterialError> {
        let is_gone = || folders.are_gone.load(SeqCst);
        let path = match self.has_files {
            true => self.csi.mount(pod, wish, &is_gone).await?,
            false => PathBuf::new(),
        };
        self.csi.note(pod, name, wish);
        Ok(Root { path, read_only: wish.read_only, is_own: true, image: None, is_device: wish.is_device })
    }

    /// Where a path of the host is: plug-ins share folders with the node, and with their own node alone.
    fn host_path(&self, host: &HostPathVolumeSource) -> PathBuf {
        self.csi.paths.own(Path::new(&host.path))
    }

    /// Gives the drivers of a running pod's volumes new tokens, and lets those volumes grow that have become larger.
    ///
    /// # Errors
    /// If a driver fails: the volume stays as it is.
    pub async fn look_after(&self, pod: &Arc<Pod>) -> Result<(), MaterialError> {
        for volume in pod.spec.iter().flat_map(|s| s.volumes.iter().flatten()).filter(|v| !is_from_api(v)) {
            if let Some((Foreign::Csi(wish), _)) = claims::foreign(&self.client, &self.objects, pod, volume).await? {
                self.csi.note(pod, &volume.name, &wish);
                self.csi.look_after(pod, &wish).await?;
            }
        }
        Ok(())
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

    /// Brings the files from the API up to date in a pod that runs.
    ///
    /// # Errors
    /// If something that is not optional is missing, or cannot be written: the files stay as they are.
    pub async fn refresh(&self, pod: &Arc<Pod>, pod_ips: &[String]) -> Result<(), MaterialError> {
        let folders = self.folders(pod.uid());
        let volumes = pod.spec.iter().flat_map(|s| s.volumes.iter().flatten());
        let from_api: Vec<&Volume> = volumes.filter(|v| is_from_api(v)).collect();
        for volume in from_api {
            let files = self.source(pod, pod_ips, Age::Recent).files(volume).await?;
            let path = self.memory_dir().join(pod.uid()).join(&volume.name);
            self.make(pod, &folders, vec![(volume.name.clone(), path, Make::Files(files))], true).await?;
        }
        Ok(())
    }

    fn source<'a>(&'a self, pod: &'a Arc<Pod>, pod_ips: &'a [String], age: Age) -> Source<'a> {
        let (objects, tokens, certificates) = (&self.objects, &self.tokens, &self.certificates);
        Source { config: &self.config, objects, tokens, certificates, pod, pod_ips, age }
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
        makes: Vec<(String, PathBuf, Make)>,
        live: bool,
    ) -> Result<(), MaterialError> {
        if !self.has_files {
            return Ok(());
        }
        for (name, path, make) in makes {
            let (pod, folders) = (pod.clone(), folders.clone());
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
                    self.write(folders, move || Ok(local::make(&path, &claims, &pod, read_only))).await?
                }
                Make::Files(files) => {
                    let moment = Timestamp::from_second(self.env.unix_time_s()).unwrap_or_default();
                    let moment =
                        format!("{}.{}", moment.strftime("%Y_%m_%d_%H_%M_%S"), self.env.random().below(1 << 32));
                    let (memory, older) = (self.memory_dir(), self.pod_dir(pod.uid()).join("volumes").join(&name));
                    let group = content::fs_group(&pod);
                    let write = move || {
                        in_memory(&memory)?;
                        files::write(&path, &files, group, &moment)?;
                        follow_older(&older, &files, group, &moment, live)
                    };
                    self.write(folders, move || Ok(write())).await?
                }
            };
            made.map_err(|error| MaterialError::Volume { volume: name, said: error.to_string() })?;
        }
        Ok(())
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
        let path = dir.join("etc-hosts");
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
        let (root, path) = (root.clone(), path.to_owned());
        let mount = move || match sub_path::mount(&root, &path, &at) {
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

    /// Pods of which something is left on the disk.
    pub fn left(&self) -> Vec<String> {
        let names = |dir: PathBuf| {
            let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
            entries.map(|e| e.file_name().to_string_lossy().into_owned())
        };
        match self.has_files {
            true => {
                let named = names(self.config.root_dir.join("pods")).chain(names(self.memory_dir()));
                named.chain(self.csi.pods()).collect()
            }
            false => Vec::new(),
        }
    }

    /// Removes a pod's volumes and logs; what is on the host's own paths stays.
    ///
    /// # Errors
    /// If something is still mounted: nothing is removed then, or it would go with what lies behind the mount.
    pub async fn discard(&self, uid: &str) -> io::Result<()> {
        self.tokens.forget(uid);
        self.certificates.forget(uid);
        let folders = self.folders(uid);
        if self.has_files {
            folders.are_gone.store(true, SeqCst);
            self.take_back(uid).await.map_err(io::Error::other)?;
            self.csi.forget(uid);
            let (dir, memory) = (self.pod_dir(uid), self.memory_dir().join(uid));
            let (logs, suffix) = (self.config.root_dir.join("logs"), format!("_{uid}"));
            let remove = move || {
                // Taking the lock waits for a write that is under way there.
                drop(folders.writing.lock());
                remove_unmounted(&dir)?;
                remove_unmounted(&memory)?;
                for entry in std::fs::read_dir(logs).into_iter().flatten().flatten() {
                    if entry.file_name().to_string_lossy().ends_with(&suffix) {
                        std::fs::remove_dir_all(entry.path())?;
                    }
                }
                Ok::<(), io::Error>(())
            };
            self.env.offload(remove).await?;
        }
        self.pods.lock().expect("no panic under this lock").remove(uid);
        Ok(())
    }
}

/// Makes the agent's root folder its own user's, also one that an older version has left open to others. Returns its
/// whole path: other programs are told of places in it.
///
/// # Errors
/// If it cannot be made.
pub fn make_root(dir: &Path) -> io::Result<PathBuf> {
    files::make_folders(dir, 0o700)?;
    files::make_folders(&dir.join(provisioned::FOLDER), 0o711)?;
    dir.canonicalize()
}

/// True if the volume has files that come from the API.
fn is_from_api(volume: &Volume) -> bool {
    volume.config_map.is_some()
        || volume.secret.is_some()
        || volume.downward_api.is_some()
        || volume.projected.is_some()
}

/// Makes sure that this folder lies in memory.
fn in_memory(dir: &Path) -> io::Result<()> {
    if mounts::is_mounted(dir)? {
        return Ok(());
    }
    files::make_folders(dir, 0o700)?;
    mounts::memory(dir, 0o700, None)
}

/// An older version kept these files on the disk. Containers that it has started look there for as long as they run.
fn follow_older(dir: &Path, files: &Files, group: Option<u32>, moment: &str, live: bool) -> io::Result<()> {
    match (dir.exists(), live) {
        (false, _) => Ok(()),
        (true, true) => files::write(dir, files, group, moment),
        (true, false) => std::fs::remove_dir_all(dir),
    }
}

fn remove_unmounted(dir: &Path) -> io::Result<()> {
    if !dir.exists() {
        return Ok(());
    }
    mounts::undo_below(dir)?;
    match mounts::below(dir)?.first() {
        Some(left) => Err(io::Error::other(format!("{} is still mounted", left.display()))),
        None => std::fs::remove_dir_all(dir),
    }
}
