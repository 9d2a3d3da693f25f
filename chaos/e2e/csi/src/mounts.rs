//! Mounts of the driver: real ones, or what takes their place where it may not mount.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use nix::mount::{MntFlags, MsFlags, mount, umount2};

const NOTHING: Option<&str> = None;

/// The mounts that would be made: the source of each, by mount point.
pub type Pretended = BTreeMap<PathBuf, PathBuf>;

/// Mount points as the kernel lists them.
fn points() -> io::Result<Vec<PathBuf>> {
    let table = fs::read_to_string("/proc/self/mountinfo")?;
    Ok(table.lines().filter_map(|line| line.split(' ').nth(4).map(PathBuf::from)).collect())
}

pub fn has(pretended: Option<&Pretended>, at: &Path) -> io::Result<bool> {
    match pretended {
        Some(pretended) => Ok(pretended.contains_key(at)),
        None => Ok(points()?.iter().any(|point| point == at)),
    }
}

/// Shows `from` at `at`, once.
pub fn bind(pretended: Option<&mut Pretended>, from: &Path, at: &Path, read_only: bool) -> io::Result<()> {
    match pretended {
        Some(pretended) => drop(pretended.insert(at.to_owned(), from.to_owned())),
        None if has(None, at)? => {}
        None => {
            fs::create_dir_all(at)?;
            mount(Some(from), at, NOTHING, MsFlags::MS_BIND, NOTHING)?;
            if read_only {
                let flags = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
                mount(NOTHING, at, NOTHING, flags, NOTHING)?;
            }
        }
    }
    Ok(())
}

/// Takes away what is mounted there, and the folder.
pub fn undo(pretended: Option<&mut Pretended>, at: &Path) -> io::Result<()> {
    if let Some(pretended) = pretended {
        pretended.remove(at);
        return Ok(());
    }
    if has(None, at)? {
        umount2(at, MntFlags::UMOUNT_NOFOLLOW)?;
    }
    match fs::remove_dir(at) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
