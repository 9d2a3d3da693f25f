//! Parts of volumes. Containers may write to a volume at any time, also while another container starts, so no path in
//! it is trusted: the kernel resolves it from the volume's root and refuses each step that leads out (openat2 with
//! `RESOLVE_BENEATH`), and what it has opened is mounted, not the path.
#![allow(clippy::disallowed_methods)]

use std::{
    fs::{self, File, Permissions},
    io::{self, Read},
    os::{
        fd::{AsFd, AsRawFd, OwnedFd},
        unix::fs::{MetadataExt, PermissionsExt},
    },
    path::{Component, Path, PathBuf},
};

use nix::{
    errno::Errno,
    fcntl::{OFlag, OpenHow, ResolveFlag, openat2},
    sys::stat::{Mode, mkdirat},
};

use super::{
    Root,
    files::{DATA, make_folders},
};
use crate::{constants::ENV_FILE_BYTES_MAX, mounts};

/// Mounts the file or folder `path` of a volume at `at`, in the place of what an earlier start has mounted there.
/// Missing folders are made as the volume's root is, if it may be written. A part that files from the API lack is an empty
/// folder outside of their volume, where it hides no key that comes later.
///
/// # Errors
/// If the path leads out of the volume, or is missing.
pub fn mount(root: &Root, is_from_api: bool, path: &str, at: &Path) -> io::Result<()> {
    let mut parts: Vec<&str> = path.split('/').filter(|p| !p.is_empty() && *p != ".").collect();
    if Path::new(path).components().any(|c| matches!(c, Component::ParentDir | Component::RootDir)) {
        return Err(io::Error::other("the path leads outside its volume"));
    }
    let volume = File::open(&root.path)?;
    // The folders of mount points have only links, which lead nowhere once such a folder is mounted alone.
    if is_from_api && parts.first().is_some_and(|first| !first.starts_with("..")) {
        parts.insert(0, DATA);
    }
    let part = match open(&volume, &parts, !root.read_only) {
        Err(error) if is_from_api && error.kind() == io::ErrorKind::NotFound => {
            mounts::undo_below(at)?;
            make_mount_point(at, true)?;
            return share_like(&volume, at);
        }
        opened => opened?,
    };
    let is_folder = File::from(part.try_clone()?).metadata()?.is_dir();
    mounts::undo_below(at)?;
    make_mount_point(at, is_folder)?;
    mounts::bind(&PathBuf::from(format!("/proc/self/fd/{}", part.as_raw_fd())), at)
}

/// The text of a file in a volume; `None` if there is no such file.
///
/// # Errors
/// If the path leads out of the volume, is no file, or is longer than the bound.
pub fn read(root: &Root, path: &str) -> io::Result<Option<String>> {
    let parts: Vec<&str> = path.split('/').filter(|p| !p.is_empty()).collect();
    let file = match resolve(&File::open(&root.path)?, &parts) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        found => File::from(found?),
    };
    let metadata = file.metadata()?;
    // Anything else may never end.
    if !metadata.is_file() || metadata.len() > ENV_FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it is not a regular file of at most {ENV_FILE_BYTES_MAX} bytes")));
    }
    let mut text = String::new();
    let file = File::open(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    file.take(ENV_FILE_BYTES_MAX).read_to_string(&mut text)?;
    Ok(Some(text))
}

fn resolve(volume: &File, parts: &[&str]) -> io::Result<OwnedFd> {
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    let path = if parts.is_empty() { ".".to_owned() } else { parts.join("/") };
    loop {
        return match openat2(volume.as_fd(), path.as_str(), how) {
            // Something was renamed meanwhile: the kernel cannot be sure, and asks for another try.
            Err(Errno::EAGAIN) => continue,
            Err(Errno::EXDEV) => Err(io::Error::other("the path leads outside its volume")),
            Err(Errno::ENOSYS) => Err(io::Error::other("this machine's kernel is older than 5.6")),
            opened => Ok(opened?),
        };
    }
}

/// Opens the path, making the folders that are missing one by one, each from a handle of the one above it.
fn open(volume: &File, parts: &[&str], make: bool) -> io::Result<OwnedFd> {
    let opened = resolve(volume, parts);
    let (Some((last, above)), true) = (parts.split_last(), make) else { return opened };
    if !opened.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::NotFound) {
        return opened;
    }
    let parent = open(volume, above, make)?;
    match mkdirat(parent.as_fd(), *last, Mode::S_IRWXU) {
        Err(error) if error != Errno::EEXIST => return Err(error.into()),
        _ => {}
    }
    let made = resolve(volume, parts)?;
    share_like(volume, format!("/proc/self/fd/{}", made.as_raw_fd()).as_ref())?;
    Ok(made)
}

/// Gives a new directory the group and the mode of the volume's root.
fn share_like(volume: &File, directory: &Path) -> io::Result<()> {
    let root = volume.metadata()?;
    std::os::unix::fs::chown(directory, None, Some(root.gid()))?;
    fs::set_permissions(directory, Permissions::from_mode(root.mode() & 0o7777))
}

/// A file or folder to mount on.
fn make_mount_point(at: &Path, is_folder: bool) -> io::Result<()> {
    let found = fs::symlink_metadata(at).ok();
    match (found, is_folder) {
        (Some(m), true) if m.is_dir() => return Ok(()),
        (Some(m), false) if m.is_file() => return Ok(()),
        // An earlier start mounted something of the other kind. The place itself is empty.
        (Some(m), _) if m.is_dir() => fs::remove_dir(at)?,
        (Some(_), _) => fs::remove_file(at)?,
        (None, _) => {}
    }
    make_folders(at.parent().unwrap_or(at), 0o700)?;
    match is_folder {
        true => fs::create_dir(at),
        false => File::create(at).map(drop),
    }
}
