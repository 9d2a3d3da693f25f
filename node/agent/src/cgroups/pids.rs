//! The limit on the processes and threads of a pod.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // the kernel's interface

use std::{fs, io, io::Write, path::Path};

use super::{Driver, files, systemd};

/// Limits the cgroup at this path, which [`super::set`] has made.
///
/// # Errors
/// If the kernel or systemd refuses.
pub fn limit_pids(driver: Driver, path: &str, pids_max: u32) -> io::Result<()> {
    match driver {
        Driver::Cgroupfs => limit_below(Path::new(files::ROOT), files::is_unified(), path, pids_max),
        Driver::Systemd => systemd::limit_tasks(path, pids_max),
    }
}

fn limit_below(root: &Path, unified: bool, path: &str, pids_max: u32) -> io::Result<()> {
    let inside = Path::new(path.trim_start_matches('/'));
    let dir = if unified { root.join(inside) } else { root.join("pids").join(inside) };
    match unified {
        true => files::make_unified(root, inside, &["pids"])?,
        // Without the controller, this would make ordinary directories.
        false => fs::metadata(root.join("pids")).and_then(|_| fs::create_dir_all(&dir))?,
    }
    fs::OpenOptions::new().write(true).open(dir.join("pids.max"))?.write_all(pids_max.to_string().as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_written_in_both_versions_and_only_where_the_kernel_has_it() {
        for (unified, inside) in [(true, "kubepods/pod1"), (false, "pids/kubepods/pod1")] {
            let root = tempfile::tempdir().unwrap();
            let (dir, limit) = (root.path().join(inside), || limit_below(root.path(), unified, "/kubepods/pod1", 7));
            assert_eq!(limit().unwrap_err().kind(), io::ErrorKind::NotFound);
            fs::create_dir_all(&dir).and_then(|()| fs::write(dir.join("pids.max"), "")).unwrap();
            limit().unwrap();
            assert_eq!(fs::read_to_string(dir.join("pids.max")).unwrap(), "7");
            let handed_down = fs::read_to_string(root.path().join("kubepods/cgroup.subtree_control")).ok();
            assert_eq!(handed_down.as_deref(), unified.then_some("+pids"));
        }
    }
}
