//! The folders that plug-ins and nodes share. Every driver's manifest names them below `/var/lib/kubelet`; nodes that share a
//! machine have a folder of their own for it, and each sees only its own under that name.
//!
//! ```text
//! plugins_registry/<driver>-reg.sock                                   how plug-ins register
//! plugins/<driver>/csi.sock                                            the driver
//! plugins/kubernetes.io/csi/<driver>/<hash>/globalmount                a staged volume
//! plugins/kubernetes.io/csi/volumeDevices/staging/<volume>             a staged block device
//! plugins/kubernetes.io/csi/volumeDevices/publish/<volume>/<pod uid>   a pod's block device
//! pods/<pod uid>/volumes/kubernetes.io~csi/<volume>/mount              a pod's volume
//! ```

use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

/// The name by which all know the folder.
const KNOWN: &str = "/var/lib/kubelet";
const OF_DRIVERS: &str = "plugins/kubernetes.io/csi";

/// Plug-ins are given the well-known paths; [`Paths::own`] says where they are on this machine.
#[derive(Clone, Debug)]
pub struct Paths {
    dir: PathBuf,
}

impl Paths {
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    /// Where a path that a plug-in or a manifest names is on this machine.
    pub fn own(&self, known: &Path) -> PathBuf {
        match known.strip_prefix(KNOWN) {
            Ok(rest) if rest.as_os_str().is_empty() => self.dir.clone(),
            Ok(rest) => self.dir.join(rest),
            Err(_) => known.to_owned(),
        }
    }

    /// The folder itself, on this machine.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Where plug-ins put the sockets by which they register, on this machine.
    pub fn registry(&self) -> PathBuf {
        self.dir.join("plugins_registry")
    }
}

/// Where a driver stages a volume.
pub fn staging(driver: &str, handle: &str, device_of: Option<&str>) -> PathBuf {
    let drivers = Path::new(KNOWN).join(OF_DRIVERS);
    match device_of {
        Some(volume) => drivers.join("volumeDevices/staging").join(volume),
        None => drivers.join(driver).join(hash(&[handle])).join("globalmount"),
    }
}

/// Where a driver publishes a volume for a pod. `volume` is the name of the persistent volume, or of the pod's own.
pub fn target(pod: &str, volume: &str, is_device: bool) -> PathBuf {
    let known = Path::new(KNOWN);
    match is_device {
        true => known.join(OF_DRIVERS).join("volumeDevices/publish").join(volume).join(pod),
        false => known.join("pods").join(pod).join("volumes/kubernetes.io~csi").join(volume).join("mount"),
    }
}

/// The handle of a volume that lives and ends with its pod.
pub fn inline_handle(pod: &str, volume: &str) -> String {
    format!("csi-{}", hash(&[pod, volume]))
}

/// Removes an empty folder or file that a driver has left, and those above it that were only for this volume and are empty
/// then. Whatever still has something in it, or on it, stays.
#[allow(clippy::disallowed_methods)] // only empty ones: Env's disk removes folders with what is in them
pub fn remove_empty(path: &Path, dir: &Path) {
    let _ = std::fs::remove_file(path);
    for folder in path.ancestors() {
        let Ok(rest) = folder.strip_prefix(dir) else { return };
        // Drivers have these mounted in their containers, where one that is made anew is never seen.
        let shared_depth = if rest.starts_with("pods") { 1 } else { Path::new(OF_DRIVERS).components().count() + 1 };
        let is_shared = rest.components().count() <= shared_depth;
        if is_shared || std::fs::remove_dir(folder).is_err_and(|e| e.kind() != std::io::ErrorKind::NotFound) {
            return;
        }
    }
}

fn hash(parts: &[&str]) -> String {
    base16ct::lower::encode_string(&Sha256::digest(parts.concat()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_sees_its_own_folder_under_the_known_name() {
        let paths = Paths::new(Path::new("/data/w1"));
        let own = |known: &str| paths.own(Path::new(known)).display().to_string();
        assert_eq!(own("/var/lib/kubelet/plugins/x/csi.sock"), "/data/w1/plugins/x/csi.sock");
        assert_eq!(own("/var/lib/kubelet"), "/data/w1");
        assert_eq!(own("/var/lib/kubelets"), "/var/lib/kubelets");
        assert_eq!(
            Paths::new(Path::new(KNOWN)).own(Path::new("/var/lib/kubelet/pods")),
            Path::new("/var/lib/kubelet/pods")
        );
    }

    #[test]
    fn paths_are_those_that_drivers_expect() {
        let staged = staging("d.example", "h", None).display().to_string();
        let hash = "aaa9402664f1a41f40ebbc52c9993eb66aeb366602958fdfaa283b71e64db123";
        assert_eq!(staged, format!("/var/lib/kubelet/plugins/kubernetes.io/csi/d.example/{hash}/globalmount"));
        let mounted = target("u1", "pv", false).display().to_string();
        assert_eq!(mounted, "/var/lib/kubelet/pods/u1/volumes/kubernetes.io~csi/pv/mount");
    }

    #[test]
    #[allow(clippy::disallowed_methods)]
    fn folders_that_drivers_have_mounted_stay() {
        let dir = tempfile::tempdir().unwrap();
        let paths = Paths::new(dir.path());
        for (path, stays) in [
            (staging("d", "h", None), "plugins/kubernetes.io/csi/d"),
            (staging("d", "h", Some("pv")), "plugins/kubernetes.io/csi/volumeDevices"),
            (target("u", "pv", false), "pods"),
        ] {
            let own = paths.own(&path);
            std::fs::create_dir_all(&own).unwrap();
            remove_empty(&own, paths.dir());
            let mut left = std::fs::read_dir(dir.path().join(stays)).unwrap();
            assert!(left.next().is_none(), "{}", path.display());
        }
    }
}
