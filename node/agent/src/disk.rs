//! How full a file system is, and how much lies in a folder.
#![allow(clippy::disallowed_methods)] // what is beyond Env's disk

use std::{
    collections::BTreeSet,
    ffi::OsStr,
    fs::{self, File, Metadata},
    io,
    os::unix::fs::MetadataExt,
    path::Path,
    time::Duration,
};

use keelstone_env::Env;

use crate::{constants::DISK_USAGE_S_MAX, tree};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    pub bytes: u64,
    /// The bytes that programs without special rights can still write.
    pub bytes_free: u64,
    /// 0 where the file system does not count them.
    pub inodes: u64,
    pub inodes_free: u64,
}

/// The file system in which this path lies.
///
/// # Errors
/// If the path is not there, or the file system does not answer.
pub async fn of(env: &Env, path: &Path) -> io::Result<Disk> {
    let path = path.to_owned();
    let measure = env.offload(move || {
        let found = nix::sys::statvfs::statvfs(&path)?;
        let unit = found.fragment_size();
        Ok(Disk {
            bytes: found.blocks().saturating_mul(unit),
            bytes_free: found.blocks_available().saturating_mul(unit),
            inodes: found.files(),
            inodes_free: found.files_available(),
        })
    });
    let answered = tokio::time::timeout(Duration::from_secs(DISK_USAGE_S_MAX), measure).await;
    answered.unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "the file system does not answer")))
}

/// What files take of their file system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    pub bytes: u64,
    pub inodes: u64,
}

impl std::iter::Sum for Size {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        sizes.fold(Self::default(), |sum, size| Self {
            bytes: sum.bytes.saturating_add(size.bytes),
            inodes: sum.inodes.saturating_add(size.inodes),
        })
    }
}

impl Disk {
    pub fn used(&self) -> Size {
        Size { bytes: self.bytes.saturating_sub(self.bytes_free), inodes: self.inodes.saturating_sub(self.inodes_free) }
    }
}

/// The size of a file, or of all in a directory; 0 if there is none. Links are not followed, and directories that are
/// mounted there are not counted.
pub async fn size_of(env: &Env, path: &Path) -> Size {
    let path = path.to_owned();
    env.offload(move || size(&path)).await
}

fn size(path: &Path) -> Size {
    let Ok(top) = fs::symlink_metadata(path) else { return Size::default() };
    let taken = |found: &Metadata| found.blocks().saturating_mul(512);
    if !top.is_dir() {
        return Size { bytes: taken(&top), inodes: 1 };
    }
    let (mut size, mut shared) = (Size { bytes: 0, inodes: 1 }, BTreeSet::new());
    let count = |_: &File, _: &OsStr, found: &Metadata| {
        let counts = match found.is_dir() {
            true => found.dev() == top.dev(),
            // On an overlay, files have another device than their folders. A file with several names is counted once.
            false => found.nlink() < 2 || shared.insert(found.ino()),
        };
        if counts {
            size = Size { bytes: size.bytes.saturating_add(taken(found)), inodes: size.inodes + 1 };
        }
        Ok(counts)
    };
    if let Err(error) = File::open(path).and_then(|top| tree::walk(&top, count, |_, _| Ok(()))) {
        tracing::info!(path = %path.display(), %error, "a directory's disk usage was only partly measured");
    }
    size
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_as_large_as_what_is_in_it() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("sub")).unwrap();
        let before = size(dir.path());
        fs::write(dir.path().join("sub/a"), vec![1; 100_000]).unwrap();
        fs::hard_link(dir.path().join("sub/a"), dir.path().join("b")).unwrap();
        std::os::unix::fs::symlink("/usr", dir.path().join("c")).unwrap();
        let grown = size(dir.path()).bytes - before.bytes;
        assert_eq!((before.inodes, size(dir.path()).inodes), (2, 4));
        assert!((100_000..200_000).contains(&grown), "{grown}");
        assert_eq!(size(&dir.path().join("none")), Size::default());
    }

    #[test]
    fn a_file_counts_whose_path_is_too_long_to_open() {
        use std::os::fd::AsRawFd;
        let dir = tempfile::tempdir().unwrap();
        let deepest = tree::nest(dir.path(), 1_000);
        let before = size(dir.path());
        fs::write(format!("/proc/self/fd/{}/hidden", deepest.as_raw_fd()), vec![1; 100_000]).unwrap();
        assert!(size(dir.path()).bytes >= before.bytes + 100_000);
        tree::remove(dir.path()).unwrap();
    }
}
