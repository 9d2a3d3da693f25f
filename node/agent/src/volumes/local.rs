//! Folders of the node that were set aside for volumes. They outlive their pods.
#![allow(clippy::disallowed_methods)]

use std::{fs, io, path::Path};

use k8s_openapi::api::core::v1::Pod;

use super::{files::make_folders, fs_group, ownership};

/// # Errors
/// If the directory is not there.
pub fn check(path: &Path) -> io::Result<()> {
    let shown = path.display();
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => Ok(()),
        Ok(_) => Err(io::Error::other(format!("{shown} is not a directory"))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(io::Error::other(format!(
            "the volume's directory {shown} does not exist on this node. Restore it from a backup of the node, or run \
             `mkdir -m 777 {shown}` there to start with an empty volume"
        ))),
        Err(error) => Err(error),
    }
}

/// Gives the volume to the pod's group, unless the file `done` says that this pod has had it. A later start must not undo
/// the modes that an earlier container has set, and a large volume takes long.
///
/// # Errors
/// If something cannot be changed.
pub fn give_once(path: &Path, done: &Path, pod: &Pod, read_only: bool) -> io::Result<()> {
    if read_only || fs_group(pod).is_none() || done.exists() {
        return Ok(());
    }
    ownership::give_to_pod(path, pod, read_only)?;
    make_folders(done.parent().unwrap_or(done), 0o700)?;
    fs::write(done, "")
}
