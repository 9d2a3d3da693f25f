//! Walks folders that containers fill. Such a tree may be deeper than a stack or a path allows, and may change meanwhile.
//! So the walk is a loop, has a few open files whatever the tree's shape, and follows no link.
#![allow(clippy::disallowed_methods)] // handles of folders are beyond Env's disk

use std::{
    ffi::{OsStr, OsString},
    fs::{self, File, Metadata},
    io,
    os::{fd::AsRawFd, unix::fs::MetadataExt},
    path::Path,
};

use nix::{
    errno::Errno,
    fcntl::{OFlag, openat},
    sys::stat::Mode,
    unistd::{UnlinkatFlags, unlinkat},
};

/// A folder on the way from the top to the one that is open.
struct Level {
    name: OsString,
    /// Device and inode.
    id: (u64, u64),
    /// The folders in it that are still to be entered.
    pending: Vec<OsString>,
}

/// Calls `visit` for each entry below `top`, with the folder that holds it. A folder is entered if `visit` returns true, and
/// given to `leave` afterwards. Entries that go or move meanwhile may be left out.
///
/// # Errors
/// If a folder cannot be read, and the first error of `visit` or `leave`.
pub fn walk(
    top: &File,
    mut visit: impl FnMut(&File, &OsStr, &Metadata) -> io::Result<bool>,
    mut leave: impl FnMut(&File, &OsStr) -> io::Result<()>,
) -> io::Result<()> {
    let mut folder = top.try_clone()?;
    let mut levels = vec![read(&folder, OsString::new(), &mut visit)?];
    while let Some(mut level) = levels.pop() {
        if let Some(name) = level.pending.pop() {
            levels.push(level);
            if let Some(below) = open(&folder, &name)? {
                folder = below;
                levels.push(read(&folder, name, &mut visit)?);
            }
        } else if let Some(parent) = levels.last() {
            match open(&folder, "..".as_ref())? {
                Some(above) if id(&above)? == parent.id => {
                    folder = above;
                    leave(&folder, &level.name)?;
                }
                // The folder was moved.
                _ => folder = reopen(top, &mut levels)?,
            }
        }
    }
    Ok(())
}

fn read(
    folder: &File,
    name: OsString,
    visit: &mut impl FnMut(&File, &OsStr, &Metadata) -> io::Result<bool>,
) -> io::Result<Level> {
    let mut pending = Vec::new();
    for entry in fs::read_dir(format!("/proc/self/fd/{}", folder.as_raw_fd()))? {
        let entry = entry?;
        let metadata = match entry.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            found => found?,
        };
        if visit(folder, &entry.file_name(), &metadata)? && metadata.is_dir() {
            pending.push(entry.file_name());
        }
    }
    Ok(Level { name, id: id(folder)?, pending })
}

/// `None` if there is no folder of this name any more.
fn open(parent: &File, name: &OsStr) -> io::Result<Option<File>> {
    match openat(parent, name, OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC, Mode::empty()) {
        Err(Errno::ENOENT | Errno::ENOTDIR | Errno::ELOOP) => Ok(None),
        opened => Ok(Some(opened?.into())),
    }
}

/// Goes down from the top by the levels' names as far as they still lead, and drops the other levels.
fn reopen(top: &File, levels: &mut Vec<Level>) -> io::Result<File> {
    let (mut folder, mut reached) = (top.try_clone()?, 1);
    for level in levels.iter().skip(1) {
        let Some(below) = open(&folder, &level.name)? else { break };
        (folder, reached) = (below, reached + 1);
    }
    levels.truncate(reached);
    Ok(folder)
}

fn id(folder: &File) -> io::Result<(u64, u64)> {
    folder.metadata().map(|found| (found.dev(), found.ino()))
}

/// Removes a folder with all that is in it; of a link, only the link.
///
/// # Errors
/// If it is not there, or something stays.
pub fn remove(path: &Path) -> io::Result<()> {
    if !fs::symlink_metadata(path)?.is_dir() {
        return fs::remove_file(path);
    }
    let unlink = |folder: &File, name: &OsStr, kind: UnlinkatFlags| match unlinkat(folder, name, kind) {
        Ok(()) | Err(Errno::ENOENT) => Ok(()),
        Err(error) => Err(io::Error::from(error)),
    };
    let visit = |folder: &File, name: &OsStr, found: &Metadata| match found.is_dir() {
        true => Ok(true),
        false => unlink(folder, name, UnlinkatFlags::NoRemoveDir).map(|()| false),
    };
    walk(&File::open(path)?, visit, |folder, name| unlink(folder, name, UnlinkatFlags::RemoveDir))?;
    fs::remove_dir(path)
}

/// Makes folders within each other, deeper than a path can name, and returns the last one.
#[cfg(test)]
pub fn nest(top: &Path, depth: usize) -> File {
    (0..depth).fold(File::open(top).unwrap(), |folder, _| {
        nix::sys::stat::mkdirat(&folder, "deep", Mode::S_IRWXU).unwrap();
        open(&folder, "deep".as_ref()).unwrap().unwrap()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deep_tree_is_removed_on_a_small_stack_and_links_are_not_followed() {
        let (dir, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let top = dir.path().join("volume");
        fs::create_dir_all(top.join("a/b")).unwrap();
        fs::write(top.join("a/b/file"), "").unwrap();
        fs::write(outside.path().join("stays"), "").unwrap();
        std::os::unix::fs::symlink(outside.path(), top.join("a/link")).unwrap();
        nest(&top, 2_000);
        let small = std::thread::Builder::new().stack_size(128 << 10);
        std::thread::scope(|scope| small.spawn_scoped(scope, || remove(&top)).unwrap().join().unwrap()).unwrap();
        assert!(!top.exists() && outside.path().join("stays").exists());
    }

    #[test]
    fn a_folder_that_moves_leads_the_walk_nowhere_else() {
        let dir = tempfile::tempdir().unwrap();
        let top = dir.path().join("volume");
        for folder in ["volume/a/one/mark", "volume/a/two/mark", "one/outside", "two/outside"] {
            fs::create_dir_all(dir.path().join(folder)).unwrap();
        }
        let mut names = Vec::new();
        let visit = |folder: &File, name: &OsStr, _: &Metadata| {
            names.push(name.to_string_lossy().into_owned());
            if name == "mark" {
                let open = fs::read_link(format!("/proc/self/fd/{}", folder.as_raw_fd()))?;
                fs::rename(open, top.join(format!("moved-{}", names.len())))?;
            }
            Ok(true)
        };
        walk(&File::open(&top).unwrap(), visit, |_, _| Ok(())).unwrap();
        names.sort();
        assert_eq!(names, ["a", "mark", "mark", "one", "two"]);
    }
}
