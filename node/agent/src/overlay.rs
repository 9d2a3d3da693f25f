//! A writable copy of a directory tree whose changes stay in a scratch directory. It also works in a user namespace.
#![allow(clippy::disallowed_methods)] // a leaf: it mounts

use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use nix::mount::{MsFlags, mount};

pub struct Overlay {
    scratch: PathBuf,
}

impl Overlay {
    /// `scratch` is an empty file system of its own.
    pub fn new(scratch: &Path) -> Self {
        Self { scratch: scratch.to_owned() }
    }

    /// Where the copy appears.
    pub fn root(&self) -> PathBuf {
        self.scratch.join("root")
    }

    /// Lets the user create `path` in a copy of `/`, even in a directory of root. Call it before [`Overlay::mount`].
    ///
    /// # Errors
    /// If the scratch directory cannot be written.
    pub fn make_writable(&self, path: &Path) -> io::Result<()> {
        // A directory that exists in the upper layer belongs to the user.
        let existing =
            path.ancestors().filter(|at| at.is_dir()).find_map(|at| at.canonicalize().ok()).unwrap_or_default();
        fs::create_dir_all(self.scratch.join("upper").join(existing.strip_prefix("/").unwrap_or(&existing)))
    }

    /// Copies `base`. The caller mounts something else on its entries `replaced`, so they may be left out. What cannot be
    /// overlaid is bound, and changes to that reach the original.
    ///
    /// # Errors
    /// If the scratch directory cannot be written.
    pub fn mount(&self, base: &Path, replaced: &[&str]) -> io::Result<()> {
        let is_copied = |path: &PathBuf| !replaced.iter().any(|name| path == Path::new(name));
        let (mut pending, mut number) = (vec![PathBuf::new()], 0);
        while let Some(path) = pending.pop() {
            let (from, to) = (base.join(&path), self.root().join(&path));
            // Like the user, the copy does without what it cannot reach.
            let Ok(found) = from.symlink_metadata() else { continue };
            number += 1;
            if found.is_symlink() {
                symlink(fs::read_link(&from)?, &to)?;
            } else if !found.is_dir() {
                drop(bind(&from, &to, MsFlags::empty()));
            } else if self.overlay(&from, &path, number).or_else(|_| bind(&from, &to, MsFlags::empty())).is_err() {
                // In a user namespace, a directory with mounts below it can be neither overlaid nor bound alone. Its
                // entries can.
                match fs::read_dir(&from) {
                    Ok(entries) => {
                        pending.extend(entries.flatten().map(|entry| path.join(entry.file_name())).filter(is_copied))
                    }
                    Err(_) => drop(bind(&from, &to, MsFlags::MS_REC)),
                }
            }
        }
        Ok(())
    }

    fn overlay(&self, lower: &Path, path: &Path, number: usize) -> io::Result<()> {
        let (to, upper) = (self.root().join(path), self.scratch.join("upper").join(path));
        let work = self.scratch.join("work").join(number.to_string());
        [&to, &upper, &work].into_iter().try_for_each(fs::create_dir_all)?;
        let escaped = |path: &Path| path.to_string_lossy().replace('\\', r"\\").replace(',', r"\,").replace(':', r"\:");
        let options =
            format!("userxattr,lowerdir={},upperdir={},workdir={}", escaped(lower), escaped(&upper), escaped(&work));
        Ok(mount(Some("overlay"), &to, Some("overlay"), MsFlags::empty(), Some(options.as_str()))?)
    }
}

/// Shows `from` at `to`, which is created if it is missing.
///
/// # Errors
/// If `to` cannot be created, or this process may not mount.
pub fn bind(from: &Path, to: &Path, flags: MsFlags) -> io::Result<()> {
    if from.is_dir() {
        fs::create_dir_all(to)?;
    } else if !to.exists() {
        fs::create_dir_all(to.parent().unwrap_or(to))?;
        fs::write(to, "")?;
    }
    Ok(mount(Some(from), to, None::<&str>, MsFlags::MS_BIND | flags, None::<&str>)?)
}
