//! Local volumes whose path is a block device, and whose pods want a file system on it. Each pod mounts the device for
//! itself: the kernel gives all of them the same file system, and closes it after the last.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // the machine's tools for file systems

use std::{
    fs, io,
    os::unix::fs::FileTypeExt,
    path::Path,
    process::{Command, Output},
    sync::{Mutex, PoisonError},
};

use keelstone_programs::run;
use serde::{Deserialize, Serialize};

use super::files::make_folders;
use crate::mounts;

/// The exit code of `blkid` that finds nothing, and that of `fsck` which leaves errors.
const BLANK: i32 = 2;
const DAMAGED: i32 = 4;

/// The source of a local volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Local {
    pub path: String,
    /// For a device that has no file system yet; without it ext4.
    pub fs_type: Option<String>,
    pub options: Vec<String>,
}

/// Blocks.
pub fn is_device(path: &str) -> bool {
    path.starts_with('/') && fs::metadata(path).is_ok_and(|found| found.file_type().is_block_device())
}

fn output(program: &str, arguments: &[&str]) -> io::Result<Output> {
    Command::new(program).args(arguments).output().map_err(|error| io::Error::other(format!("{program}: {error}")))
}

/// The type of the file system on a device; `None` only if nothing at all is on it.
fn file_system(device: &str) -> io::Result<Option<String>> {
    // `blkid` also finds nothing on a device that it cannot read.
    io::Read::read_exact(&mut fs::File::open(device)?, &mut [0; 512])?;
    let found = output("blkid", &["-p", "-s", "TYPE", "-s", "PTTYPE", "-o", "export", device])?;
    let text = String::from_utf8_lossy(&found.stdout);
    let why = match (found.status.code(), text.lines().find_map(|line| line.strip_prefix("TYPE="))) {
        (Some(BLANK), _) => return Ok(None),
        (Some(0), Some(kind)) => return Ok(Some(kind.to_owned())),
        (Some(0), None) => "has partitions: name one of them, or wipe the device".to_owned(),
        _ => format!("cannot be probed: {}", String::from_utf8_lossy(&found.stderr).trim()),
    };
    Err(io::Error::other(format!("{device} {why}")))
}

fn make_file_system(local: &Local) -> io::Result<String> {
    let kind = local.fs_type.as_deref().filter(|kind| !kind.is_empty()).unwrap_or("ext4");
    if !kind.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err(io::Error::other(format!("fsType {kind:?} is not the name of a file system")));
    }
    // No blocks are reserved for root.
    let flags: &[&str] = if kind.starts_with("ext") { &["-F", "-m0"] } else { &[] };
    run(&format!("mkfs.{kind}"), &[flags, &[local.path.as_str()]].concat(), "")?;
    Ok(kind.to_owned())
}

/// Mounts the device's file system, unless something is mounted there. A blank device gets one first. Blocks.
///
/// # Errors
/// If the device holds something else, or a tool fails.
pub fn mount(local: &Local, at: &Path, read_only: bool) -> io::Result<()> {
    // Two pods must not both find a device blank.
    static MOUNTING: Mutex<()> = Mutex::new(());
    if mounts::has(at)? {
        return Ok(());
    }
    let _mounting = MOUNTING.lock().unwrap_or_else(PoisonError::into_inner);
    let device = local.path.as_str();
    // As for the kubelet, a missing `fsck` does not count; it leaves a mounted device alone.
    let is_damaged = || output("fsck", &["-a", device]).is_ok_and(|checked| checked.status.code() == Some(DAMAGED));
    let kind = match file_system(device)? {
        None if read_only => return Err(io::Error::other(format!("{device} has no file system, and is read-only"))),
        None => make_file_system(local)?,
        Some(_) if !read_only && is_damaged() => {
            return Err(io::Error::other(format!("{device} is damaged: run fsck")));
        }
        Some(kind) => kind,
    };
    make_folders(at, 0o750)?;
    // Not `ro`, which no writer could share: the mounts of containers are read-only where they have to be.
    let options = [&["defaults".to_owned()], &local.options[..]].concat().join(",");
    run("mount", &["-t", &kind, "-o", &options, "--", device, &at.to_string_lossy()], "").map(drop)
}

/// Lets the file system that is mounted at `at` fill its device. Blocks.
///
/// # Errors
/// If it is of a type that cannot grow while it is mounted, or the tool fails.
pub fn grow(local: &Local, at: &Path) -> io::Result<()> {
    let at = at.to_string_lossy();
    match file_system(&local.path)?.as_deref() {
        Some("ext3" | "ext4") => run("resize2fs", &[&local.path], ""),
        Some("xfs") => run("xfs_growfs", &["-d", &at], ""),
        Some("btrfs") => run("btrfs", &["filesystem", "resize", "max", &at], ""),
        _ => Err(io::Error::other("only ext3, ext4, xfs and btrfs can grow")),
    }
    .map(drop)
}
