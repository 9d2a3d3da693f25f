//! The agent's folders on the node: making them at its start, and removing those of a pod.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError, atomic::Ordering::SeqCst},
};

use super::{Volumes, files, provisioned};
use crate::{config::AgentConfig, mounts, tree};

impl Volumes {
    /// Pods of which something is left on the disk.
    pub fn left(&self) -> Vec<String> {
        let names = |dir: PathBuf| {
            let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
            entries.map(|e| e.file_name().to_string_lossy().into_owned())
        };
        match self.has_files {
            true => {
                let dirs = [self.config.root_dir.join("pods"), memory_dir(&self.config), self.records_dir()];
                dirs.into_iter().flat_map(names).chain(self.csi.pods()).collect()
            }
            false => Vec::new(),
        }
    }

    /// Removes a pod's volumes; what is on the host's own paths stays.
    ///
    /// # Errors
    /// If something is still mounted: nothing is removed then, or it would go with what lies behind the mount.
    pub async fn discard(&self, uid: &str) -> io::Result<()> {
        self.tokens.forget(uid);
        self.certificates.forget(uid);
        let folders = self.folders(uid);
        if self.has_files {
            folders.are_gone.store(true, SeqCst);
            self.take_back(uid).await.map_err(io::Error::other)?;
            self.csi.forget(uid);
            let (dir, memory) = (self.pod_dir(uid), memory_dir(&self.config).join(uid));
            let withdraw = self.withdrawal(uid);
            let remove = move || {
                // Taking the lock waits for a write that is under way there.
                drop(folders.writing.lock());
                withdraw()?;
                remove_unmounted(&dir)?;
                remove_unmounted(&memory)
            };
            self.env.offload(remove).await?;
        }
        self.pods.lock().expect("no panic under this lock").remove(uid);
        Ok(())
    }
}

/// Makes the agent's root folder its own user's, also one that an older version has left open to others. Returns its
/// whole path: other programs are told of places in it.
///
/// # Errors
/// If it cannot be made.
pub fn make_root(dir: &Path) -> io::Result<PathBuf> {
    files::make_folders(dir, 0o700)?;
    files::make_folders(&dir.join(provisioned::FOLDER), 0o711)?;
    dir.canonicalize()
}

/// The folder of all pods' files from the API, and of their checkpoints.
pub fn memory_dir(config: &AgentConfig) -> PathBuf {
    config.root_dir.join("memory")
}

/// Makes sure that this folder lies in memory. Blocks.
///
/// # Errors
/// If this process may not mount.
pub fn mount_memory(dir: &Path) -> io::Result<()> {
    // A second mount would hide the files that another pod has written to the first.
    static MOUNTING: Mutex<()> = Mutex::new(());
    let _mounting = MOUNTING.lock().unwrap_or_else(PoisonError::into_inner);
    if mounts::is_mounted(dir)? {
        return Ok(());
    }
    files::make_folders(dir, 0o700)?;
    mounts::memory(dir, 0o700, None)
}

fn remove_unmounted(dir: &Path) -> io::Result<()> {
    if !dir.exists() {
        return Ok(());
    }
    mounts::undo_below(dir)?;
    match mounts::below(dir)?.first() {
        Some(left) => Err(io::Error::other(format!("{} is still mounted", left.display()))),
        None => tree::remove(dir),
    }
}
