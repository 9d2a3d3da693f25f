//! A process's own view of the files: it sees those of the machine or of an image, and its changes end with it.

use std::{
    fs, io,
    os::unix::fs::{chroot, symlink},
    path::{Path, PathBuf},
};

use nix::{
    mount::{mount, MsFlags},
    sched::{unshare, CloneFlags},
};

use super::sandbox::{mount_memory, OUTSIDE, POD};

const ROOT: &str = "/run/view/root";
const UPPER: &str = "/run/view/upper";
const WORK: &str = "/run/view/work";
/// An overlay would hide their live content.
const KERNEL: [&str; 3] = ["dev", "proc", "sys"];

pub struct View<'a> {
    /// `/`, or an unpacked image.
    pub base: &'a Path,
    pub working_dir: &'a Path,
    /// A file or directory below [`POD`] for each path in the view. Without one, the path is only made a directory.
    pub mounts: Vec<(PathBuf, Option<PathBuf>)>,
}

impl View<'_> {
    /// Moves the calling thread into the view for good; the processes that it starts inherit it.
    pub fn enter(&self) -> io::Result<()> {
        unshare(CloneFlags::CLONE_NEWNS)?;
        fs::create_dir_all("/run/view")?;
        mount_memory("/run/view")?;
        if self.base == Path::new("/") {
            let home = std::env::var_os("HOME").map(PathBuf::from);
            let written = [self.working_dir, Path::new("/var/tmp")].into_iter().chain(home.as_deref());
            written.chain(self.mounts.iter().map(|(path, _)| path.as_path())).try_for_each(make_writable)?;
        }
        self.mirror()?;
        let inside = |path: &str| Path::new(ROOT).join(path.trim_start_matches('/'));
        for shared in KERNEL.map(|name| format!("/{name}")).iter().map(String::as_str).chain([POD, OUTSIDE]) {
            bind(Path::new(shared), &inside(shared), MsFlags::MS_REC)?;
        }
        chroot(ROOT)?;
        ["/tmp", "/run/tmp"].into_iter().try_for_each(fs::create_dir_all)?;
        for (path, source) in &self.mounts {
            let mounted =
                source.as_ref().map_or_else(|| fs::create_dir_all(path), |from| bind(from, path, MsFlags::empty()));
            mounted.map_err(|error| io::Error::other(format!("{} cannot be mounted: {error}", path.display())))?;
        }
        fs::create_dir_all(self.working_dir)?;
        std::env::set_current_dir(self.working_dir)
    }

    /// In a user namespace, a directory with mounts below it can be neither overlaid nor bound alone. Its entries can.
    fn mirror(&self) -> io::Result<()> {
        let (mut pending, mut number) = (vec![PathBuf::new()], 0);
        while let Some(path) = pending.pop() {
            let (from, to) = (self.base.join(&path), Path::new(ROOT).join(&path));
            // Like the user, the process does without what it cannot reach.
            let Ok(found) = from.symlink_metadata() else { continue };
            number += 1;
            if found.is_symlink() {
                symlink(fs::read_link(&from)?, &to)?;
            } else if !found.is_dir() {
                drop(bind(&from, &to, MsFlags::empty()));
            } else if overlay(&from, &path, number).or_else(|_| bind(&from, &to, MsFlags::empty())).is_err() {
                match fs::read_dir(&from) {
                    Ok(entries) => pending.extend(
                        entries.flatten().map(|entry| path.join(entry.file_name())).filter(|at| !is_replaced(at)),
                    ),
                    Err(_) => drop(bind(&from, &to, MsFlags::MS_REC)),
                }
            }
        }
        Ok(())
    }
}

fn is_replaced(path: &Path) -> bool {
    KERNEL.iter().chain(&["run"]).any(|name| path == Path::new(name))
}

/// A directory that exists in the upper layer belongs to the user, even if it is root's on the machine.
fn make_writable(path: &Path) -> io::Result<()> {
    let existing = path.ancestors().filter(|at| at.is_dir()).find_map(|at| at.canonicalize().ok()).unwrap_or_default();
    fs::create_dir_all(Path::new(UPPER).join(existing.strip_prefix("/").unwrap_or(&existing)))
}

fn overlay(lower: &Path, path: &Path, number: usize) -> io::Result<()> {
    let [to, upper, work] =
        [Path::new(ROOT).join(path), Path::new(UPPER).join(path), Path::new(WORK).join(number.to_string())];
    [&to, &upper, &work].into_iter().try_for_each(fs::create_dir_all)?;
    let escaped = |path: &Path| path.to_string_lossy().replace('\\', r"\\").replace(',', r"\,").replace(':', r"\:");
    let options =
        format!("userxattr,lowerdir={},upperdir={},workdir={}", escaped(lower), escaped(&upper), escaped(&work));
    Ok(mount(Some("overlay"), &to, Some("overlay"), MsFlags::empty(), Some(options.as_str()))?)
}

fn bind(from: &Path, to: &Path, flags: MsFlags) -> io::Result<()> {
    if from.is_dir() {
        fs::create_dir_all(to)?;
    } else if !to.exists() {
        fs::create_dir_all(to.parent().unwrap_or(to))?;
        fs::write(to, "")?;
    }
    Ok(mount(Some(from), to, None::<&str>, MsFlags::MS_BIND | flags, None::<&str>)?)
}
