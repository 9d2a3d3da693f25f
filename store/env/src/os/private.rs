//! A cluster's files hold keys and Secrets: only their owner may read them.

use std::{fs, io, os::unix::fs::PermissionsExt, path::Path};

use nix::sys::stat::{Mode, umask};

use crate::Env;

/// From now on, what this process makes is closed to everybody else.
pub fn begin() {
    umask(Mode::S_IRWXG | Mode::S_IRWXO);
}

/// Makes the directory durably if it is missing, and closes it: earlier versions left theirs open.
///
/// # Errors
/// If it cannot be made or read.
pub fn directory(path: &Path) -> io::Result<()> {
    Env::os().disk().create_dir_durably(path)?;
    if fs::metadata(path)?.permissions().mode() & 0o077 == 0 {
        return Ok(());
    }
    if let Err(error) = fs::set_permissions(path, fs::Permissions::from_mode(0o700)) {
        // The directory belongs to another user, who let this one in on purpose: the process still has to start.
        tracing::warn!(path = %path.display(), %error, "other users may read this directory; it should have mode 0700");
    }
    Ok(())
}

/// Runs `spawn` with the usual umask, for programs that are not ours: containerd unpacks images that every user of
/// a container must read.
pub fn with_usual_umask<T>(spawn: impl FnOnce() -> T) -> T {
    let own = umask(Mode::S_IWGRP | Mode::S_IWOTH);
    let done = spawn();
    umask(own);
    done
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_open_directory_of_an_earlier_version_is_closed() {
        let dir = tempfile::tempdir().unwrap();
        let old = dir.path().join("old");
        fs::create_dir(&old).unwrap();
        fs::set_permissions(&old, fs::Permissions::from_mode(0o755)).unwrap();
        for path in [old, dir.path().join("a/new")] {
            directory(&path).unwrap();
            assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o700);
        }
    }
}
