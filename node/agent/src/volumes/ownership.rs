//! Gives a volume to the pod's group. Containers may be at work in it, so no path is followed: each file is opened from the
//! folder that holds it, and changed through that handle.
#![allow(clippy::disallowed_methods)]

use std::{
    ffi::OsStr,
    fs::{self, File, Metadata, Permissions},
    io,
    os::{
        fd::AsRawFd,
        unix::fs::{MetadataExt, PermissionsExt, chown},
    },
    path::Path,
};

use k8s_openapi::api::core::v1::Pod;
use nix::{
    fcntl::{OFlag, openat},
    sys::stat::Mode,
};

use super::content::fs_group;
use crate::tree;

const FILE_MODE: u32 = 0o660;
const READ_ONLY_FILE_MODE: u32 = 0o440;
/// New files in a folder belong to the group too.
const FOLDER_MODE: u32 = 0o2110;

/// Gives a volume to the pod's group, if it has one.
///
/// # Errors
/// If something cannot be changed.
pub fn give_to_pod(path: &Path, pod: &Pod, read_only: bool) -> io::Result<()> {
    let security = pod.spec.as_ref().and_then(|s| s.security_context.as_ref());
    let only_if_needed = security.and_then(|s| s.fs_group_change_policy.as_deref()) == Some("OnRootMismatch");
    fs_group(pod).map_or(Ok(()), |group| give(path, group, read_only, only_if_needed))
}

/// `only_if_needed`: nothing is done if the topmost folder is right already (`OnRootMismatch`).
///
/// # Errors
/// If something cannot be changed.
fn give(path: &Path, group: u32, read_only: bool, only_if_needed: bool) -> io::Result<()> {
    let top = File::open(path)?;
    let more = if read_only { READ_ONLY_FILE_MODE } else { FILE_MODE };
    let found = top.metadata()?;
    let wanted = more | FOLDER_MODE;
    if only_if_needed && found.gid() == group && found.mode() & wanted == wanted {
        return Ok(());
    }
    let visit = |folder: &File, name: &OsStr, _: &Metadata| -> io::Result<bool> {
        let entry = match openat(folder, name, OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC, Mode::empty()) {
            Err(nix::errno::Errno::ENOENT) => return Ok(false),
            opened => File::from(opened?),
        };
        let kind = entry.metadata()?.file_type();
        if !kind.is_symlink() {
            change(&entry, group, if kind.is_dir() { wanted } else { more })?;
        }
        Ok(true)
    };
    tree::walk(&top, visit, |_, _| Ok(()))?;
    // The topmost folder last: it says that all below it is done.
    change(&top, group, wanted)
}

fn change(handle: &File, group: u32, more: u32) -> io::Result<()> {
    let path = format!("/proc/self/fd/{}", handle.as_raw_fd());
    chown(&path, None, Some(group))?;
    let mode = fs::metadata(&path)?.mode() & 0o7777;
    fs::set_permissions(&path, Permissions::from_mode(mode | more))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_and_folders_become_the_groups_and_links_are_left() {
        let (dir, outside) = (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
        let (top, group) = (dir.path().join("v"), nix::unistd::getegid().as_raw());
        fs::create_dir_all(top.join("sub")).unwrap();
        fs::write(top.join("sub/file"), "").unwrap();
        std::os::unix::fs::symlink(outside.path(), top.join("link")).unwrap();
        let set = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o7777;
        set(&top, 0o700);
        set(&top.join("sub"), 0o700);
        set(&top.join("sub/file"), 0o600);
        set(outside.path(), 0o600);
        give(&top, group, false, true).unwrap();
        let modes = [mode(&top), mode(&top.join("sub")), mode(&top.join("sub/file")), mode(outside.path())];
        assert_eq!(modes, [0o2770, 0o2770, 0o660, 0o600]);
        set(&top.join("sub/file"), 0o600);
        give(&top, group, false, true).unwrap();
        assert_eq!(mode(&top.join("sub/file")), 0o600, "the top was right already");
        give(&top, group, false, false).unwrap();
        assert_eq!(mode(&top.join("sub/file")), 0o660);
    }
}
