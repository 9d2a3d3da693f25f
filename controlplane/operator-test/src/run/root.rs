//! A process's own view of the files: it sees those of the machine or of an image, and its changes end with it.

use std::{
    fs, io,
    os::unix::fs::chroot,
    path::{Path, PathBuf},
};

use keelstone_agent::overlay::{Overlay, bind};
use nix::{
    mount::MsFlags,
    sched::{CloneFlags, unshare},
};

use super::sandbox::{OUTSIDE, POD, mount_memory};

const SCRATCH: &str = "/run/view";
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
        fs::create_dir_all(SCRATCH)?;
        mount_memory(SCRATCH)?;
        let overlay = Overlay::new(Path::new(SCRATCH));
        if self.base == Path::new("/") {
            let home = std::env::var_os("HOME").map(PathBuf::from);
            let written = [self.working_dir, Path::new("/var/tmp")].into_iter().chain(home.as_deref());
            written
                .chain(self.mounts.iter().map(|(path, _)| path.as_path()))
                .try_for_each(|path| overlay.make_writable(path))?;
        }
        overlay.mount(self.base, &[&KERNEL[..], &["run"]].concat())?;
        let inside = |path: &str| overlay.root().join(path.trim_start_matches('/'));
        for shared in KERNEL.map(|name| format!("/{name}")).iter().map(String::as_str).chain([POD, OUTSIDE]) {
            bind(Path::new(shared), &inside(shared), MsFlags::MS_REC)?;
        }
        chroot(overlay.root())?;
        ["/tmp", "/run/tmp"].into_iter().try_for_each(fs::create_dir_all)?;
        for (path, source) in &self.mounts {
            let mounted =
                source.as_ref().map_or_else(|| fs::create_dir_all(path), |from| bind(from, path, MsFlags::empty()));
            mounted.map_err(|error| io::Error::other(format!("{} cannot be mounted: {error}", path.display())))?;
        }
        fs::create_dir_all(self.working_dir)?;
        std::env::set_current_dir(self.working_dir)
    }
}
