//! A disk whose files let another part step in, to measure them or to slow them.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::{Disk, DiskFile, DiskLock, Env, OpenMode};

/// Takes part in the writes and syncs of all files of a disk.
pub trait FileHooks: Send + Sync + 'static {
    fn before_write(&self, _bytes: usize) {}

    fn before_sync_dir(&self, _dir: &Path) {}

    /// Must call [`DiskFile::sync`] and return its result.
    fn sync(&self, file: &mut dyn DiskFile) -> io::Result<()>;
}

impl Env {
    /// This world with `hooks` on its disk.
    pub fn with_file_hooks(&self, hooks: Arc<dyn FileHooks>) -> Self {
        self.with_disk(Arc::new(HookedDisk { disk: self.disk().clone(), hooks }))
    }
}

struct HookedDisk {
    disk: Arc<dyn Disk>,
    hooks: Arc<dyn FileHooks>,
}

struct HookedFile {
    file: Box<dyn DiskFile>,
    hooks: Arc<dyn FileHooks>,
}

impl Disk for HookedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        let file = self.disk.open(path, mode)?;
        Ok(Box::new(HookedFile { file, hooks: Arc::clone(&self.hooks) }))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.disk.read(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        self.disk.list(dir)
    }

    fn exists(&self, path: &Path) -> bool {
        self.disk.exists(path)
    }

    fn birth_time_ns(&self, path: &Path) -> Option<u64> {
        self.disk.birth_time_ns(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.hooks.before_sync_dir(dir);
        self.disk.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<DiskLock> {
        self.disk.lock(path)
    }
}

impl DiskFile for HookedFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    fn write_all_at(&mut self, data: &[u8], offset: u64) -> io::Result<()> {
        self.hooks.before_write(data.len());
        self.file.write_all_at(data, offset)
    }

    fn set_len(&mut self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.hooks.sync(&mut *self.file)
    }
}
