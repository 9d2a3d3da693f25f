//! What an operator does to folders while no process uses them: `cp -r` and `rm -r`, each followed by a sync. The faults of
//! the disk do not strike these.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use super::{Change, Inode, SimDisk, moved};

/// All that a folder held at one moment.
#[derive(Clone, Debug)]
pub struct FolderCopy {
    root: PathBuf,
    folders: Vec<PathBuf>,
    files: Vec<(PathBuf, Vec<u8>)>,
}

/// A snapshot of a whole disk, as of a virtual machine: what was durable, with its birth times.
#[derive(Clone)]
pub struct DiskImage {
    folders: BTreeMap<PathBuf, u64>,
    names: BTreeMap<PathBuf, u64>,
    inodes: BTreeMap<u64, Inode>,
}

impl SimDisk {
    pub fn image(&self) -> DiskImage {
        let state = self.state();
        let durable = |id: &u64| {
            let inode = state.inodes.get(id)?;
            Some((*id, Inode { current: inode.durable.clone(), pending: Vec::new(), ..inode.clone() }))
        };
        let inodes = state.durable_names.values().filter_map(durable).collect();
        DiskImage { folders: state.folders.clone(), names: state.durable_names.clone(), inodes }
    }

    /// Rolls the disk back to an image of its own, or makes it a clone of another disk.
    pub fn put_image(&self, image: &DiskImage) {
        self.replace();
        let (mut state, DiskImage { folders, names, inodes }) = (self.state(), image.clone());
        (state.folders, state.durable_names, state.names, state.inodes) = (folders, names.clone(), names, inodes);
    }

    /// The path and length of each file below `root`.
    pub fn sizes(&self, root: &Path) -> Vec<(PathBuf, usize)> {
        let state = self.state();
        let files = state.names.iter().filter(|(path, _)| path.starts_with(root));
        files.filter_map(|(path, id)| Some((path.clone(), state.inodes.get(id)?.current.len()))).collect()
    }

    pub fn copy_folder(&self, root: &Path) -> FolderCopy {
        let state = self.state();
        let files = state.names.iter().filter(|(path, _)| path.starts_with(root));
        FolderCopy {
            root: root.to_owned(),
            folders: state.folders.keys().filter(|path| path.starts_with(root)).cloned().collect(),
            files: files.filter_map(|(path, id)| Some((path.clone(), state.inodes.get(id)?.current.clone()))).collect(),
        }
    }

    /// Puts `copy` in the place of the folder `root`. All in it is born now.
    pub fn put_folder(&self, root: &Path, copy: &FolderCopy) {
        self.erase(root);
        let mut state = self.state();
        copy.folders.iter().for_each(|folder| state.create_folder(&moved(folder, &copy.root, root)));
        for (path, content) in &copy.files {
            let (id, path) = (state.next_inode(), moved(path, &copy.root, root));
            let mut inode = Inode { current: content.clone(), ..Inode::default() };
            inode.make_durable(&Change::Write { offset: 0, data: content.clone() }, usize::MAX);
            state.inodes.insert(id, inode);
            state.names.insert(path.clone(), id);
            state.durable_names.insert(path, id);
        }
    }

    /// Removes a file or a folder for good.
    pub fn erase(&self, root: &Path) {
        let mut state = self.state();
        state.folders.retain(|path, _| !path.starts_with(root));
        state.names.retain(|path, _| !path.starts_with(root));
        state.durable_names.retain(|path, _| !path.starts_with(root));
        state.pending_names.retain(|change| !change.names.iter().any(|(path, _)| path.starts_with(root)));
    }
}

#[cfg(test)]
mod tests {
    use keelstone_env::Disk;

    use super::*;

    #[test]
    fn an_image_has_what_was_durable_with_its_birth_times() {
        let (disk, [kept, unsynced]) = (SimDisk::new(1, "h"), ["/kept", "/unsynced"].map(Path::new));
        disk.write_atomically(kept, b"old").unwrap();
        disk.open(unsynced, keelstone_env::OpenMode::CreateNew).unwrap();
        let (image, born) = (disk.image(), disk.birth_time_ns(kept));
        disk.write_atomically(kept, b"newer").unwrap();
        for disk in [&disk, &SimDisk::new(1, "clone")] {
            disk.put_image(&image);
            assert_eq!((disk.sizes(Path::new("/")), disk.birth_time_ns(kept)), (vec![(kept.to_owned(), 3)], born));
        }
    }

    #[test]
    fn a_copy_has_the_content_and_another_birth_time_which_a_rename_and_a_crash_keep() {
        let (disk, [first, second, file]) = (SimDisk::new(1, "h"), ["/a", "/b", "/b/file"].map(Path::new));
        disk.create_dir_all(first).unwrap();
        let born = disk.birth_time_ns(first);
        disk.write_atomically(&first.join("file"), b"old").unwrap();
        disk.rename(first, second).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        disk.crash();
        assert!(born.is_some() && disk.birth_time_ns(second) == born);
        let copy = disk.copy_folder(second);
        disk.write_atomically(file, b"new").unwrap();
        for disk in [&disk, &SimDisk::new(1, "other")] {
            disk.put_folder(second, &copy);
            disk.crash();
            assert_eq!(disk.read(file).unwrap(), b"old");
            assert!(disk.birth_time_ns(second).is_some_and(|again| Some(again) != born));
        }
        disk.erase(second);
        disk.crash();
        assert!(!disk.exists(second) && !disk.exists(file));
    }
}
