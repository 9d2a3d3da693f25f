//! Folders of the node that were set aside for volumes. They outlive their pods.
#![allow(clippy::disallowed_methods)]

use std::{fs, io, os::unix::fs::PermissionsExt, path::Path};

use k8s_openapi::api::core::v1::Pod;

use super::{files::make_folders, fs_group, ownership};

const MODE: u32 = 0o777;

/// Checks the folder. One that the agent's own provisioner has named (directly in `own`) is made when its first pod comes.
///
/// # Errors
/// If it is not there.
pub fn make(path: &Path, own: &Path) -> io::Result<()> {
    if path.parent() == Some(own) && !path.exists() {
        fs::create_dir(path)?;
        fs::set_permissions(path, fs::Permissions::from_mode(MODE))?;
    }
    if !fs::metadata(path)?.is_dir() {
        return Err(io::Error::other(format!("{} is no folder", path.display())));
    }
    Ok(())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_folders_of_the_own_provisioner_are_made() {
        let dir = tempfile::tempdir().unwrap();
        let own = dir.path().join("claims");
        fs::create_dir(&own).unwrap();
        make(&own.join("pvc-1"), &own).unwrap();
        assert_eq!(fs::metadata(own.join("pvc-1")).unwrap().permissions().mode() & 0o777, 0o777);
        assert!(make(&dir.path().join("other"), &own).is_err());
        assert!(make(&own.join("a/b"), &own).is_err());
    }
}
