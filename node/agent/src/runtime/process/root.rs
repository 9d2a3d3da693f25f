//! The files that a container sees: the host's, with a scratch layer over them, and its volumes.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use nix::{
    mount::{MsFlags, mount as mount_at},
    sys::statvfs::{FsFlags, statvfs},
};

use super::{
    is_rootless,
    record::{ContainerRecord, MountRecord},
};
use crate::{
    mounts,
    overlay::{self, Overlay},
};

const NOTHING: Option<&str> = None;

/// Returns the container's root. The caller has a mount namespace of its own.
pub fn mount(scratch: &Path, spec: &ContainerRecord) -> io::Result<PathBuf> {
    // The scratch layer is in memory: a layer on the host's own file system would lie within what it covers.
    fs::create_dir_all(scratch)?;
    mount_at(Some("tmpfs"), scratch, Some("tmpfs"), MsFlags::empty(), NOTHING)?;
    let root = if is_rootless() { host_for_user(scratch, spec)? } else { host_for_root(scratch)? };
    ["sys", "proc", "tmp"].into_iter().try_for_each(|name| fs::create_dir_all(root.join(name)))?;
    mounts::bind(Path::new("/sys"), &root.join("sys"))?;
    mount_at(Some("tmpfs"), &root.join("tmp"), Some("tmpfs"), MsFlags::empty(), Some("mode=1777"))?;
    // Outer mounts first: they would cover the inner ones.
    let mut volumes: Vec<_> = spec.mounts.iter().map(|volume| (place(volume), volume)).collect();
    volumes.sort_by(|(one, _), (other, _)| one.cmp(other));
    for (place, volume) in volumes {
        let bound = bind(volume, &root.join(place.strip_prefix("/").unwrap_or(&place)));
        bound.map_err(|error| io::Error::other(format!("cannot mount {}: {error}", volume.container_path)))?;
    }
    if spec.read_only_root {
        mount_at(NOTHING, &root, NOTHING, MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY, NOTHING)
            .or_else(|_| make_read_only(&root))?;
    }
    Ok(root)
}

fn host_for_root(scratch: &Path) -> io::Result<PathBuf> {
    let (upper, work, root) = (scratch.join("upper"), scratch.join("work"), scratch.join("root"));
    for directory in [&upper, &work, &root] {
        fs::create_dir_all(directory)?;
    }
    let layers = format!("lowerdir=/,upperdir={},workdir={}", upper.display(), work.display());
    mount_at(Some("overlay"), &root, Some("overlay"), MsFlags::empty(), Some(layers.as_str()))?;
    devices(scratch, &root.join("dev"))?;
    Ok(root)
}

fn host_for_user(scratch: &Path, spec: &ContainerRecord) -> io::Result<PathBuf> {
    let overlay = Overlay::new(scratch);
    spec.mounts.iter().try_for_each(|volume| overlay.make_writable(&place(volume)))?;
    overlay.mount(Path::new("/"), &["sys", "proc", "tmp"])?;
    Ok(overlay.root())
}

/// The host's devices, in a layer of the container's own: files that it is given there do not come to the host.
fn devices(scratch: &Path, to: &Path) -> io::Result<()> {
    let (upper, work) = (scratch.join("devices"), scratch.join("devices-work"));
    for directory in [&upper, &work, to] {
        fs::create_dir_all(directory)?;
    }
    let host = Path::new("/dev");
    let layers = format!("lowerdir=/dev,upperdir={},workdir={}", upper.display(), work.display());
    mount_at(Some("overlay"), to, Some("overlay"), MsFlags::empty(), Some(layers.as_str()))?;
    // Terminals, shared memory and the like are mounts of their own. What lies below one of them comes with it.
    let mut inside: Vec<PathBuf> = mounts::below(host)?.into_iter().filter(|point| point != host).collect();
    inside.sort();
    inside.dedup_by(|point, above| point.starts_with(above));
    for point in inside {
        let at = to.join(point.strip_prefix(host).unwrap_or(&point));
        if at.exists() {
            mounts::bind(&point, &at)?;
        }
    }
    Ok(())
}

/// The volume's path without the host's links. One such as `/var/run` would lead out of the container's root.
fn place(volume: &MountRecord) -> PathBuf {
    let path = Path::new("/").join(&volume.container_path);
    let resolved = |above: &Path| Some(above.canonicalize().ok()?.join(path.strip_prefix(above).ok()?));
    // Without the slash that an empty remainder leaves.
    path.ancestors().find_map(resolved).unwrap_or(path).components().collect()
}

fn bind(volume: &MountRecord, to: &Path) -> io::Result<()> {
    overlay::bind(&volume.host_path, to, MsFlags::MS_REC)?;
    if volume.read_only {
        make_read_only(to)?;
    }
    Ok(())
}

fn make_read_only(point: &Path) -> nix::Result<()> {
    // A user namespace may not clear these flags.
    let kept = statvfs(point)?.flags() & (FsFlags::ST_NOSUID | FsFlags::ST_NODEV | FsFlags::ST_NOEXEC);
    let flags = MsFlags::from_bits_truncate(kept.bits()) | MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
    mount_at(NOTHING, point, NOTHING, flags, NOTHING)
}
