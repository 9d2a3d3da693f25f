//! Publishes volumes at the paths where a kubelet has them, for programs such as Velero and KubeVirt.
//!
//! ```text
//! <kubelet dir>/pods/<pod uid>/volumes/kubernetes.io~<plugin>/<name>   a bind mount of the volume
//! <root>/published/<pod uid>                                           an empty file: this agent made that directory
//! ```
//!
//! The data stays in the agent's own directories, so an upgrade moves nothing and an earlier release finds all of it.
//! Other agents may use the same kubelet directory, so an agent removes only what it has a record of. Nothing is ever
//! removed recursively there: a mount may lead to a persistent volume.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::atomic::Ordering::SeqCst,
    time::Duration,
};

use tokio::time::timeout;

use super::{
    Folders, Volumes,
    files::make_folders,
    places::{Kind, Place},
};
use crate::{constants::PUBLISH_S_MAX, mounts};

/// The kubelet's mode, which keeps other users of the machine from Secrets.
const MODE: u32 = 0o750;
/// Storage drivers mount and unmount what is in this directory.
const OF_DRIVERS: &str = "kubernetes.io~csi";

impl Volumes {
    pub(super) fn records_dir(&self) -> PathBuf {
        self.config.root_dir.join("published")
    }

    fn published_dir(&self, uid: &str) -> PathBuf {
        self.csi.paths.dir().join("pods").join(uid)
    }

    /// Whether a container that mounts this path of the host looks for the volumes of other pods there.
    pub fn holds_published(&self, host_path: &Path) -> bool {
        let dir = self.csi.paths.dir();
        self.has_files && (host_path == dir || host_path.starts_with(dir.join("pods")))
    }

    /// Makes the pod's directory and publishes these volumes in it, unless that has been done. No container needs them
    /// there, so a failure is only logged, and the next call tries again.
    pub(super) async fn publish(&self, uid: &str, places: Vec<Place>) {
        if !self.has_files {
            return;
        }
        let published = timeout(Duration::from_secs(PUBLISH_S_MAX), Box::pin(self.try_publish(uid, places))).await;
        if let Err(error) = published.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            tracing::warn!(dir = %self.published_dir(uid).display(), %error, "failed to publish a pod's volumes");
        }
    }

    async fn try_publish(&self, uid: &str, places: Vec<Place>) -> io::Result<()> {
        let (folders, dir) = (self.folders(uid), self.published_dir(uid));
        let mut due: Vec<(PathBuf, Place)> = places.into_iter().filter_map(|p| Some((mount_point(&p)?, p))).collect();
        due.retain(|(at, _)| !folders.published().contains(at));
        if due.is_empty() && folders.has_published_dir.load(SeqCst) {
            return Ok(());
        }
        let parents: Vec<PathBuf> = due.iter().filter_map(|(at, _)| at.parent().map(Path::to_owned)).collect();
        let (record, kubelet_dir) = (self.records_dir().join(uid), self.csi.paths.dir().to_owned());
        let unshared = (!self.is_kubelet_dir_shared.load(SeqCst)).then_some(kubelet_dir);
        let make = move || Ok(make_dirs(&record, &dir, &parents, unshared.as_deref()));
        let dir = self.write(folders.clone(), make).await.map_err(io::Error::other)??;
        self.is_kubelet_dir_shared.store(true, SeqCst);
        folders.has_published_dir.store(true, SeqCst);
        // Without the writers' lock: the pod must be able to end while an NFS server does not answer.
        self.env.offload(move || mount_all(&folders, &dir, due)).await
    }

    /// Removes what [`Self::publish`] has made, as work that blocks.
    pub(super) fn withdrawal(&self, uid: &str) -> impl FnOnce() -> io::Result<()> + use<> {
        let (record, dir) = (self.records_dir().join(uid), self.published_dir(uid));
        move || match record.try_exists()? {
            // The record comes first, so the directory may never have been made.
            true if !dir.exists() => fs::remove_file(record),
            true => withdraw(&dir).and_then(|()| fs::remove_file(record)),
            false => Ok(()),
        }
    }
}

/// The volume's path in its pod's directory. A claim goes by the name of its PersistentVolume, and a kubelet has no
/// directory for a hostPath.
fn mount_point(place: &Place) -> Option<PathBuf> {
    let name = if place.claim.is_some() { place.persistent_volume.as_ref()? } else { &place.volume };
    (place.kind != Kind::HostPath).then(|| Path::new("volumes").join(place.plugin.replace('/', "~")).join(name))
}

/// Returns the pod's directory as the kernel names it. `unshared`: the kubelet directory, on the first call.
fn make_dirs(record: &Path, dir: &Path, parents: &[PathBuf], unshared: Option<&Path>) -> io::Result<PathBuf> {
    make_folders(record.parent().unwrap_or(record), 0o700)?;
    fs::write(record, "")?;
    make_folders(dir, MODE)?;
    // Sharing may mount the directory on itself, which would hide earlier mounts and make them permanent.
    unshared.map_or(Ok(()), mounts::share)?;
    parents.iter().try_for_each(|parent| make_folders(&dir.join(parent), MODE))?;
    dir.canonicalize()
}

fn mount_all(folders: &Folders, dir: &Path, due: Vec<(PathBuf, Place)>) -> io::Result<()> {
    let mut result = Ok(());
    for (at, place) in due {
        // Before the mount, so that one that hangs takes one thread, and not one at each call.
        if !folders.published().insert(at.clone()) {
            continue;
        }
        let mounted = mount(&place, &dir.join(&at));
        if !matches!(mounted, Ok(true)) {
            folders.published().remove(&at);
        }
        result = result.and(mounted.map(drop));
    }
    result
}

/// False if the volume has not been set up yet.
fn mount(place: &Place, at: &Path) -> io::Result<bool> {
    // The kernel's table is asked, because a look at the directory may hang.
    if matches!(place.kind, Kind::Memory | Kind::Disk | Kind::Nfs) && !mounts::has(&place.path)? {
        return Ok(false);
    }
    match fs::create_dir(at) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        Err(_) if mounts::has(at)? => return Ok(true),
        _ => {}
    }
    let mounted = match place.kind {
        // KubeVirt mounts disks in an emptyDir from outside, and the pod must see them.
        Kind::EmptyDir | Kind::Memory => mounts::bind_both_ways(&place.path, at),
        _ => mounts::bind(&place.path, at),
    };
    let Err(error) = mounted else { return Ok(true) };
    // A backup must not take the empty directory for the volume.
    let _ = fs::remove_dir(at);
    if error.kind() == io::ErrorKind::NotFound { Ok(false) } else { Err(error) }
}

fn withdraw(dir: &Path) -> io::Result<()> {
    let volumes = dir.join("volumes");
    for plugin in entries(&volumes)?.into_iter().filter(|plugin| !plugin.ends_with(OF_DRIVERS)) {
        mounts::undo_below(&plugin)?;
        entries(&plugin)?.iter().chain([&plugin]).try_for_each(|empty| remove_if_empty(empty))?;
    }
    remove_if_empty(&volumes).and_then(|()| remove_if_empty(dir))
}

fn entries(dir: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(dir) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(Vec::new()),
        found => found?.map(|entry| Ok(entry?.path())).collect(),
    }
}

/// Files of other programs stay. A mount point is an error.
fn remove_if_empty(dir: &Path) -> io::Result<()> {
    use io::ErrorKind::{DirectoryNotEmpty, NotADirectory, NotFound};
    match fs::remove_dir(dir) {
        Err(error) if matches!(error.kind(), NotFound | DirectoryNotEmpty | NotADirectory) => Ok(()),
        removed => removed,
    }
}
