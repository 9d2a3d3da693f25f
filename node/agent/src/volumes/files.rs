//! Files that come from the API, kept as the kubelet keeps them: a folder of one moment, reached through a link that
//! is swapped in one step, so that a container sees the old files or the new, never a mixture.
//!
//! ```text
//! config/..data                        -> ..2026_01_01_12_00_00.12 (swapped in one step)
//! config/..2026_01_01_12_00_00.12/key
//! config/key                           -> ..data/key
//! config/sub/cache/                    a mount point: outside of `..data`, so that it outlasts a swap
//! config/sub/key                       -> ../..data/sub/key
//! ```
#![allow(clippy::disallowed_methods)] // links, modes and owners are beyond what Env's disk offers

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::{OsStr, OsString},
    fs, io,
    os::unix::fs::{MetadataExt, PermissionsExt, chown, lchown, symlink},
    path::{Component, Path, PathBuf},
};

use crate::tree;

pub const DATA: &str = "..data";
const DATA_NEXT: &str = "..data_tmp";
const FOLDER_MODE: u32 = 0o755;
/// The additional rights of the pod's group: read files, enter folders; new files in a folder belong to it too.
const GROUP_FILE_MODE: u32 = 0o440;
const GROUP_FOLDER_MODE: u32 = 0o2550;

/// A file as it is to be on the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    pub content: Vec<u8>,
    pub mode: u32,
    pub owner: u32,
}

/// By their paths within the volume.
pub type Files = BTreeMap<String, File>;

/// Makes a folder with exactly this mode, whatever the umask is, and those above it that are missing.
pub fn make_folders(path: &Path, mode: u32) -> io::Result<()> {
    let missing: Vec<&Path> = path.ancestors().take_while(|p| !p.as_os_str().is_empty() && !p.exists()).collect();
    for folder in missing.into_iter().rev() {
        match fs::create_dir(folder) {
            // Another task has made it meanwhile.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && folder.is_dir() => {}
            made => made?,
        }
        set_mode(folder, mode)?;
    }
    set_mode(path, mode)
}

fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, fs::Permissions::from_mode(mode))
}

/// Writes one file with exactly this mode. A process that has it open, or mounted, sees the new content.
pub fn write_plain(path: &Path, content: &str, mode: u32) -> io::Result<()> {
    fs::write(path, content)?;
    set_mode(path, mode)
}

/// Writes `files` into `dir` unless they are there: readers see all of the old ones or all of the new ones. They have
/// exactly the given modes and, if there is one, the pod's group. `moment` names the new folder.
pub fn write(dir: &Path, files: &Files, group: Option<u32>, moment: &str) -> io::Result<()> {
    write_with_mode(dir, FOLDER_MODE, files, group, moment)
}

/// As [`write`], and gives `dir` this mode.
pub(super) fn write_with_mode(
    dir: &Path,
    mode: u32,
    files: &Files,
    group: Option<u32>,
    moment: &str,
) -> io::Result<()> {
    if let Some(path) = files.keys().find(|path| !is_plain(path)) {
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("{path:?} is not a valid path within a volume"),
        ));
    }
    let ownership = Ownership { group };
    ownership.folder(dir, mode)?;
    let old = fs::read_link(dir.join(DATA)).ok();
    // An interrupted write may have left files behind: they are removed.
    for entry in fs::read_dir(dir)?.flatten() {
        let name = entry.file_name();
        if name == DATA_NEXT {
            fs::remove_file(entry.path())?;
        } else if entry.file_type()?.is_dir() && name.to_string_lossy().starts_with("..") && !is(&old, &name) {
            tree::remove(&entry.path())?;
        }
    }
    let wanted = ownership.wanted(files);
    if old.is_some() && ownership.read(&dir.join(DATA))? == wanted {
        return link(dir);
    }
    let fresh = dir.join(format!("..{moment}"));
    ownership.folder(&fresh, FOLDER_MODE)?;
    for (path, file) in &wanted {
        let to = fresh.join(path);
        let folders: Vec<&Path> = Path::new(path).ancestors().skip(1).collect();
        folders.iter().rev().try_for_each(|folder| ownership.folder(&fresh.join(folder), FOLDER_MODE))?;
        fs::write(&to, &file.content)?;
        chown(&to, Some(file.owner).filter(|o| *o != 0), group)?;
        set_mode(&to, file.mode)?;
    }
    symlink(fresh.file_name().unwrap_or_default(), dir.join(DATA_NEXT))?;
    fs::rename(dir.join(DATA_NEXT), dir.join(DATA))?;
    link(dir)?;
    old.map_or(Ok(()), |old| tree::remove(&dir.join(old)))
}

/// Whether [`write`] has ever succeeded in this folder.
pub fn is_written(dir: &Path) -> bool {
    dir.join(DATA).exists()
}

fn is(link: &Option<PathBuf>, name: &OsStr) -> bool {
    link.as_ref().is_some_and(|link| link.as_os_str() == name)
}

/// The path without `.` parts and spare slashes, which validation accepts: `./a//b/` is `a/b`.
pub fn clean(path: &str) -> String {
    let parts = Path::new(path).components().filter(|part| *part != Component::CurDir);
    parts.collect::<PathBuf>().to_string_lossy().into_owned()
}

/// Relative, and without steps back.
fn is_plain(path: &str) -> bool {
    !path.is_empty() && Path::new(path).components().all(|c| matches!(c, Component::Normal(_)))
}

/// Plain, and not named as what is kept here in addition to files.
fn is_inside(path: &str) -> bool {
    is_plain(path) && !path.starts_with("..")
}

/// Makes mount points in a folder that [`write`] has written: a folder where the flag is true, else a file. A path that is
/// not within the volume is left to the runtime.
pub fn make_mount_points<'a>(dir: &Path, mut points: impl Iterator<Item = (&'a Path, bool)>) -> io::Result<()> {
    let made = points.try_for_each(|(point, is_folder)| {
        if !point.to_str().is_some_and(is_inside) {
            return Ok(());
        }
        let (mut at, point) = (dir.to_owned(), dir.join(point));
        let deepest = if is_folder { &point } else { point.parent().unwrap_or(dir) };
        for name in deepest.strip_prefix(dir).unwrap_or(Path::new("")) {
            at.push(name);
            if at.is_symlink() {
                fs::remove_file(&at)?;
            }
            if !at.exists() {
                make_folders(&at, FOLDER_MODE)?;
            }
        }
        // A file of this name stays: other containers may read it.
        let is_key = dir.join(DATA).join(point.strip_prefix(dir).unwrap_or(&point)).exists();
        match is_folder || is_key || point.exists() {
            true => Ok(()),
            false => write_plain(&point, "", 0o644),
        }
    });
    link(dir).and(made)
}

/// Makes the links by which containers know the files, and removes the links of files that are gone. They lie at the top,
/// and in the folders of mount points.
fn link(dir: &Path) -> io::Result<()> {
    // Each with the way from it to the same folder in `DATA`.
    let mut folders = vec![(PathBuf::new(), PathBuf::from(DATA))];
    while let Some((folder, target)) = folders.pop() {
        let mut names: BTreeSet<OsString> = match fs::read_dir(dir.join(DATA).join(&folder)) {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                BTreeSet::new()
            }
            entries => entries?.flatten().map(|entry| entry.file_name()).collect(),
        };
        for entry in fs::read_dir(dir.join(&folder))?.flatten() {
            let (name, kind) = (entry.file_name(), entry.file_type()?);
            let is_wanted = names.remove(&name);
            let path = folder.join(&name);
            if path == Path::new(DATA) || (kind.is_dir() && !is_inside(&path.to_string_lossy())) {
                continue;
            }
            if kind.is_dir() {
                folders.push((path, Path::new("..").join(&target).join(&name)));
            } else if kind.is_symlink() && !is_wanted {
                fs::remove_file(entry.path())?;
            }
        }
        for name in names {
            let link = dir.join(&folder).join(&name);
            symlink(target.join(&name), &link)?;
            lchown(&link, Some(fs::metadata(dir.join(DATA).join(&folder).join(&name))?.uid()), None)?;
        }
    }
    Ok(())
}

struct Ownership {
    group: Option<u32>,
}

impl Ownership {
    /// The files with what the group adds to their modes.
    fn wanted(&self, files: &Files) -> Files {
        let more = if self.group.is_some() { GROUP_FILE_MODE } else { 0 };
        files.iter().map(|(path, file)| (path.clone(), File { mode: file.mode | more, ..file.clone() })).collect()
    }

    fn folder(&self, path: &Path, mode: u32) -> io::Result<()> {
        fs::create_dir_all(path)?;
        chown(path, None, self.group)?;
        let more = if self.group.is_some() { GROUP_FOLDER_MODE } else { 0 };
        set_mode(path, mode | more)
    }

    /// The files in the folder. A file of another group belongs to another program.
    fn read(&self, dir: &Path) -> io::Result<Files> {
        let (mut files, mut folders) = (Files::new(), vec![String::new()]);
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(dir.join(&folder))? {
                let entry = entry?;
                let path = Path::new(&folder).join(entry.file_name()).to_string_lossy().into_owned();
                let metadata = entry.metadata()?;
                if metadata.is_dir() {
                    folders.push(path);
                } else if self.group.is_none_or(|group| group == metadata.gid()) {
                    let mode = metadata.mode() & 0o7777;
                    files.insert(path, File { content: fs::read(entry.path())?, mode, owner: metadata.uid() });
                }
            }
        }
        Ok(files)
    }
}

#[cfg(test)]
mod tests {
    use nix::{
        sys::stat::{Mode, umask},
        unistd::geteuid,
    };

    use super::*;

    fn files(list: &[(&str, &str, u32)]) -> Files {
        let owner = geteuid().as_raw();
        let file = |text: &str, mode| File { content: text.into(), mode, owner };
        list.iter().map(|(path, text, mode)| ((*path).to_owned(), file(text, *mode))).collect()
    }

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & 0o7777
    }

    #[test]
    fn files_are_swapped_in_one_step_and_old_ones_go() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("volume");
        let read = |path: &str| fs::read_to_string(dir.join(path)).unwrap();
        write(&dir, &files(&[("a", "1", 0o600), ("sub/b", "2", 0o644)]), None, "1").unwrap();
        assert_eq!((read("a"), read("sub/b")), ("1".into(), "2".into()));
        // Nothing is touched while nothing changes, and what a crash left goes.
        symlink("..9", dir.join(DATA_NEXT)).unwrap();
        fs::create_dir(dir.join("..9")).unwrap();
        write(&dir, &files(&[("a", "1", 0o600), ("sub/b", "2", 0o644)]), None, "2").unwrap();
        assert_eq!(fs::read_link(dir.join(DATA)).unwrap(), Path::new("..1"));
        write(&dir, &files(&[("a", "3", 0o600)]), None, "3").unwrap();
        assert_eq!(read("a"), "3");
        let mut left: Vec<_> = fs::read_dir(&dir).unwrap().map(|e| e.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, ["..3", "..data", "a"]);
        // A change of the mode alone counts too.
        write(&dir, &files(&[("a", "3", 0o400)]), None, "4").unwrap();
        assert_eq!(mode(&dir.join("a")), 0o400);
    }

    #[test]
    fn mount_points_stay_while_the_files_beside_them_change() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("volume");
        let read = |path: &str| fs::read_to_string(dir.join(path)).unwrap();
        write(&dir, &files(&[("a", "1", 0o644), ("sub/b", "2", 0o644), ("sub/c", "3", 0o644)]), None, "1").unwrap();
        let points = [("sub/x/cache", true), ("file", false), ("sub/b", false), ("../out", true), ("..data/x", true)];
        make_mount_points(&dir, points.into_iter().map(|(path, is_folder)| (Path::new(path), is_folder))).unwrap();
        assert_eq!(["a", "sub/b", "sub/c", "file"].map(read), ["1", "2", "3", ""]);
        assert!(!dir.join("../out").exists() && !dir.join("..data/x").exists());
        write(&dir, &files(&[("sub/b", "4", 0o644), ("sub/x/d", "5", 0o644)]), None, "2").unwrap();
        assert_eq!(["sub/b", "sub/x/d", "file"].map(read), ["4", "5", ""]);
        assert!(dir.join("sub/x/cache").is_dir() && !dir.join("sub/c").is_symlink() && !dir.join("a").is_symlink());
    }

    #[test]
    fn several_tasks_may_make_one_folder_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let (path, together) = (dir.path().join("a/".repeat(200)), std::sync::Barrier::new(8));
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    together.wait();
                    make_folders(&path, 0o700).unwrap();
                });
            }
        });
        assert_eq!(mode(&path), 0o700);
    }

    #[test]
    fn modes_and_groups_are_exact_whatever_the_umask_is() {
        let dir = tempfile::tempdir().unwrap();
        let old = umask(Mode::from_bits_truncate(0o077));
        let plain = dir.path().join("plain");
        write(&plain, &files(&[("sub/a", "", 0o644), ("b", "", 0o777), ("c", "", 0o400)]), None, "1").unwrap();
        let modes = ["", "sub", "sub/a", "b", "c"].map(|path| mode(&plain.join(path)));
        let group = nix::unistd::getegid().as_raw();
        let shared = dir.path().join("shared");
        write(&shared, &files(&[("sub/a", "", 0o400), ("b", "", 0o600)]), Some(group), "1").unwrap();
        umask(old);
        assert_eq!(modes, [0o755, 0o755, 0o644, 0o777, 0o400]);
        let modes = ["", "sub", "sub/a", "b"].map(|path| mode(&shared.join(path)));
        assert_eq!(modes, [0o2755, 0o2755, 0o440, 0o640]);
    }

    #[test]
    fn the_volume_has_its_own_mode_and_a_link_belongs_to_the_owner_of_its_file() {
        let dir = tempfile::tempdir().unwrap();
        // Only root can give a file away.
        let owner = if geteuid().is_root() { 2000 } else { geteuid().as_raw() };
        let token = Files::from([("token".to_owned(), File { content: Vec::new(), mode: 0o600, owner })]);
        for (group, expected) in [(None, [0o1777, 0o755]), (Some(nix::unistd::getegid().as_raw()), [0o3777, 0o2755])] {
            let volume = dir.path().join(format!("{group:?}"));
            write_with_mode(&volume, 0o1777, &token, group, "1").unwrap();
            assert_eq!([mode(&volume), mode(&volume.join(DATA))], expected);
            assert_eq!(fs::symlink_metadata(volume.join("token")).unwrap().uid(), owner);
        }
    }

    #[test]
    fn paths_that_lead_out_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        for path in ["", ".", "/a", "../a", "./../a", "a/../../b"] {
            assert!(write(dir.path(), &files(&[(&clean(path), "", 0o600)]), None, "1").is_err(), "{path}");
        }
    }
}
