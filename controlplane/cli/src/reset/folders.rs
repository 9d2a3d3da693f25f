//! Removes folders below which volumes may be mounted, and none of those volumes' data.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use keelstone_programs::run;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use serde::Deserialize;

use crate::{failure::Failure, host};

/// A folder that is or holds one of these is not Keelstone's alone, whatever a flag says.
const SHARED: [&str; 12] =
    ["/boot", "/etc", "/home", "/mnt", "/opt", "/root", "/run", "/srv", "/tmp", "/usr/local", "/var/lib", "/var/log"];
/// Each round uncovers the mounts that others have hidden. What is mounted after the last one stops the reset.
const UNMOUNT_ROUNDS_MAX: usize = 16;

#[derive(Deserialize)]
struct Mounts {
    filesystems: Vec<Mount>,
}

#[derive(Deserialize)]
struct Mount {
    target: PathBuf,
    /// The folder of the file system that is shown at the target.
    fsroot: Option<PathBuf>,
}

/// Refuses a folder of the whole machine.
pub fn check(folder: &Path) -> Result<(), Failure> {
    let real = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
    match folder.is_relative() || SHARED.iter().any(|shared| Path::new(shared).starts_with(&real)) {
        true => Err(Failure::Usage(format!(
            "{} may be shared with other software: clean it up manually, remove its flag, and retry",
            folder.display()
        ))),
        false => Ok(()),
    }
}

/// Unmounts what is below a folder, and removes it. A disk that is mounted at the folder itself is emptied and stays.
pub fn remove(folder: &Path) -> Result<(), Failure> {
    let failed = |why: &dyn std::fmt::Display| Failure::Failed(format!("{}: {why}", folder.display()));
    let real = match folder.canonicalize() {
        Ok(real) => real,
        Err(error) => return host::unless_missing(Err(error)).map_err(|error| failed(&error)),
    };
    let own = unmount_below(&real)?;
    println!("removing {}", folder.display());
    // Containers make trees that are deeper than `remove_dir_all` can go.
    run("find", &[&real.to_string_lossy(), "-xdev", "-mindepth", "1", "-delete"], "")?;
    let device = |path: &Path| fs::metadata(path).map(|about| about.dev()).ok();
    // The agent mounts the plug-ins' folder on itself, to share what is mounted below it.
    let is_on_itself = |mount: &Mount| {
        mount.fsroot.as_deref().and_then(Path::file_name) == real.file_name()
            && device(&real) == device(&real.join(".."))
    };
    if !own.iter().all(is_on_itself) {
        return Ok(());
    }
    own.iter().try_for_each(|mount| umount2(&mount.target, MntFlags::MNT_DETACH)).map_err(|error| failed(&error))?;
    fs::remove_dir(&real).and_then(|()| host::unless_missing(fs::remove_file(folder))).map_err(|error| failed(&error))
}

/// Unmounts what is below a folder, if that is there.
pub fn unmount_volumes(folder: &Path) -> Result<(), Failure> {
    folder.canonicalize().map_or(Ok(()), |real| unmount_below(&real).map(drop))
}

/// Returns the mounts at the folder itself, once there is none below it.
fn unmount_below(folder: &Path) -> Result<Vec<Mount>, Failure> {
    let mut problem = String::new();
    for _ in 0..UNMOUNT_ROUNDS_MAX {
        // Not to know the mounts is an error: a folder of the same disk that is mounted here looks like any other.
        let listed = run("findmnt", &["--json", "--list", "--output", "TARGET,FSROOT"], "")?;
        let all = serde_json::from_str::<Mounts>(&listed)?.filesystems.into_iter();
        let inside = all.filter(|mount| mount.target.starts_with(folder));
        let (own, below): (Vec<Mount>, Vec<Mount>) = inside.partition(|mount| mount.target == folder);
        if below.is_empty() {
            return Ok(own);
        }
        let holds = |one: &Path| below.iter().any(|other| other.target != one && other.target.starts_with(one));
        for Mount { target, .. } in below.iter().filter(|mount| holds(&mount.target)) {
            // Else the mounts inside a volume would also be undone at the volume's own place.
            let nothing = None::<&str>;
            let _ = mount(nothing, target, nothing, MsFlags::MS_REC | MsFlags::MS_SLAVE, nothing);
        }
        for Mount { target, .. } in below.iter().rev() {
            match umount2(target, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW) {
                Ok(()) => println!("unmounted {}", target.display()),
                Err(error) => problem = format!(" ({}: {error})", target.display()),
            }
        }
    }
    Err(Failure::Failed(format!(
        "cannot remove {}: volumes are mounted under it{problem}: unmount them",
        folder.display()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_of_the_whole_machine_is_refused() {
        for shared in ["/", "/var", "/var/lib/", "/etc/../usr", "", "data"] {
            assert!(check(Path::new(shared)).is_err(), "{shared}");
        }
        assert!(check(Path::new("/var/lib/keelstone/node")).is_ok() && check(Path::new("/mnt/disk")).is_ok());
    }
}
