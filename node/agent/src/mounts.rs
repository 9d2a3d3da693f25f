//! Mounts of this machine: found from what the kernel says, never remembered, so that an agent that was killed finds
//! its own again.
#![allow(clippy::disallowed_methods)] // the kernel's tables

use std::{
    ffi::OsString,
    fs, io,
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

const TABLE: &str = "/proc/self/mountinfo";
const NOTHING: Option<&str> = None;

/// Mount points at or below `dir`, the newest first: so they can be undone in order.
///
/// # Errors
/// If it is not known. It must not be taken for none: what lies behind a mount would be removed with the folder.
pub fn below(dir: &Path) -> io::Result<Vec<PathBuf>> {
    // The kernel names mount points without links.
    let dir = match dir.canonicalize() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        found => found?,
    };
    let mut found = points()?;
    found.retain(|point| point.starts_with(&dir));
    found.reverse();
    Ok(found)
}

fn points() -> io::Result<Vec<PathBuf>> {
    let table = fs::read(TABLE)?;
    let lines = table.split(|b| *b == b'\n');
    Ok(lines.filter_map(|line| line.split(|b| *b == b' ').nth(4).map(unescaped)).collect())
}

/// Something is mounted at this path, which has no links in it. What is mounted is not asked: it may never answer.
///
/// # Errors
/// If it is not known.
pub fn has(path: &Path) -> io::Result<bool> {
    Ok(points()?.iter().any(|point| point == path))
}

/// The kernel writes spaces and the like as `\040`.
fn unescaped(field: &[u8]) -> PathBuf {
    let (mut out, mut at) = (Vec::with_capacity(field.len()), 0);
    while let Some(byte) = field.get(at) {
        let digits = field.get(at + 1..at + 4).filter(|_| *byte == b'\\').and_then(|d| std::str::from_utf8(d).ok());
        let code = digits.and_then(|d| u8::from_str_radix(d, 8).ok());
        out.push(code.unwrap_or(*byte));
        at += if code.is_some() { 4 } else { 1 };
    }
    PathBuf::from(OsString::from_vec(out))
}

/// Something is mounted at this very path.
///
/// # Errors
/// If it is not known.
pub fn is_mounted(path: &Path) -> io::Result<bool> {
    // Every pod asks at each refresh of its files, and the table grows with the pods. Linux 5.8 and later need no table.
    match statx(CWD, path, AtFlags::empty(), StatxFlags::empty()) {
        Ok(file) if file.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT) => {
            Ok(file.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
        }
        _ => is_in_table(path),
    }
}

fn is_in_table(path: &Path) -> io::Result<bool> {
    Ok(path.exists() && has(&path.canonicalize()?)?)
}

/// Undoes all mounts at or below `dir`, at once even if they are in use.
///
/// # Errors
/// If one cannot be undone.
pub fn undo_below(dir: &Path) -> io::Result<()> {
    below(dir)?.iter().try_for_each(|point| Ok(umount2(point, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW)?))
}

/// Mounts an empty file system in memory. It is kept out of swap where the kernel can (from 6.4).
///
/// # Errors
/// If this process may not mount.
pub fn memory(at: &Path, mode: u32, size_bytes: Option<u64>) -> io::Result<()> {
    let size = size_bytes.map(|size| format!(",size={size}")).unwrap_or_default();
    let options = format!("mode={mode:o}{size}");
    let mounted = |options: &str| mount(Some("tmpfs"), at, Some("tmpfs"), MsFlags::empty(), Some(options));
    Ok(mounted(&format!("{options},noswap")).or_else(|_| mounted(&options))?)
}

/// Mounts an empty file system whose files are made of huge pages.
///
/// # Errors
/// If this process may not mount, or the machine has no pages of this size.
pub fn huge_pages(at: &Path, mode: u32, page_bytes: u64) -> io::Result<()> {
    let options = format!("mode={mode:o},pagesize={page_bytes}");
    Ok(mount(Some("hugetlbfs"), at, Some("hugetlbfs"), MsFlags::empty(), Some(options.as_str()))?)
}

/// Shows a file or folder at another place too, with what is mounted below it.
///
/// # Errors
/// If this process may not mount, or the place is not of the same kind.
pub fn bind(from: &Path, to: &Path) -> io::Result<()> {
    bind_both_ways(from, to)?;
    // On a machine whose mounts are shared, undoing this one would else undo those below the original too.
    Ok(mount(NOTHING, to, NOTHING, MsFlags::MS_SLAVE | MsFlags::MS_REC, NOTHING)?)
}

/// As [`bind`], but if `from` is on a shared mount, later mounts below either place also appear below the other.
///
/// # Errors
/// As [`bind`].
pub fn bind_both_ways(from: &Path, to: &Path) -> io::Result<()> {
    Ok(mount(Some(from), to, NOTHING, MsFlags::MS_BIND | MsFlags::MS_REC, NOTHING)?)
}

/// Makes sure that what is mounted below `dir` in one mount namespace is seen in the others: a container may then mount
/// something there for all. Machines with systemd have all their mounts so.
///
/// # Errors
/// If this process may not mount.
pub fn share(dir: &Path) -> io::Result<()> {
    // Two pods must not both mount the directory on itself.
    static SHARING: Mutex<()> = Mutex::new(());
    let _sharing = SHARING.lock().unwrap_or_else(PoisonError::into_inner);
    let dir = dir.canonicalize()?;
    let table = fs::read(TABLE)?;
    let mounts = table.split(|b| *b == b'\n').filter_map(|line| {
        let mut fields = line.split(|b| *b == b' ').skip(4);
        let point = unescaped(fields.next()?);
        let is_shared = fields.take_while(|field| *field != b"-").any(|field| field.starts_with(b"shared:"));
        Some((point, is_shared))
    });
    // The deepest one counts, and of several at one place the newest.
    let holding =
        mounts.filter(|(point, _)| dir.starts_with(point)).max_by_key(|(point, _)| point.components().count());
    match holding {
        Some((_, true)) => return Ok(()),
        Some((point, false)) if point == dir => {}
        _ => bind_both_ways(&dir, &dir)?,
    }
    Ok(mount(NOTHING, &dir, NOTHING, MsFlags::MS_SHARED, NOTHING)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_escapes_are_undone() {
        assert_eq!(unescaped(br"/a\040b\134c"), Path::new(r"/a b\c"));
        assert_eq!(unescaped(br"/a\04"), Path::new(r"/a\04"));
        assert!(below(Path::new("/")).unwrap().contains(&"/proc".into()));
    }

    #[test]
    fn a_mount_point_is_found_with_and_without_the_table() {
        let dir = tempfile::tempdir().unwrap();
        let (link, missing) = (dir.path().join("link"), dir.path().join("missing"));
        std::os::unix::fs::symlink("/proc", &link).unwrap();
        let points = [(Path::new("/proc"), true), (&link, true), (Path::new("/proc/self"), false)];
        for (path, expected) in points.into_iter().chain([(dir.path(), false), (&missing, false)]) {
            assert_eq!([is_mounted(path).unwrap(), is_in_table(path).unwrap()], [expected; 2], "{}", path.display());
        }
    }
}
