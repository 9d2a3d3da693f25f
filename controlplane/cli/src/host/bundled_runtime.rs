//! The service of the bundled containerd, for a worker whose machine has no container runtime. It has containerd's
//! usual name, socket and directories, so that operators' tools find it.

use std::{
    fs,
    path::{Path, PathBuf},
};

use keelstone_programs::bundle;

use super::{RUNTIME_UNIT, UNIT_DIR, UNIT_DIRS, systemctl};
use crate::{failure::Failure, preflight::put};

/// Not `config.toml`, which belongs to the distribution's package.
pub const CONFIG: &str = "/etc/containerd/keelstone.toml";

pub fn unit_file() -> PathBuf {
    Path::new(UNIT_DIR).join(RUNTIME_UNIT)
}

pub fn is_installed() -> bool {
    fs::read_to_string(unit_file()).is_ok_and(|unit| unit.contains(CONFIG))
}

/// Does nothing without a bundle, or if the machine has a unit for containerd, even a masked one.
pub fn install() -> Result<(), Failure> {
    let Some((runtime, cni)) = bundle::find(bundle::RUNTIME).zip(bundle::find(bundle::CNI)) else { return Ok(()) };
    if UNIT_DIRS.iter().any(|dir| Path::new(dir).join(RUNTIME_UNIT).exists()) {
        return Ok(());
    }
    println!("this machine has no containerd: using the one in {}", runtime.display());
    if !Path::new(CONFIG).exists() {
        put(Path::new(CONFIG), &include_str!("bundled_runtime.toml").replace("@CNI@", plain(&cni)?))?;
    }
    let unit = include_str!("bundled_runtime.service").replace("@CONFIG@", CONFIG);
    put(&unit_file(), &unit.replace("@RUNTIME@", plain(&runtime)?))?;
    Ok(systemctl(&["daemon-reload"]).map(drop)?)
}

/// A path that needs no quoting in a unit, in `PATH` or in TOML.
fn plain(path: &Path) -> Result<&str, Failure> {
    let is_plain = |text: &&str| text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-+".contains(c));
    path.to_str().filter(is_plain).ok_or_else(|| {
        Failure::Usage(format!("{} has special characters: install Keelstone in /usr/local", path.display()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_that_a_unit_would_interpret_is_refused() {
        assert_eq!(plain(Path::new("/opt/keelstone-0.3.0/lib")).ok(), Some("/opt/keelstone-0.3.0/lib"));
        for path in ["/a b", "/a%h", "/$A", "/a:b", "/a\"", "/a\nUser=b"] {
            assert!(plain(Path::new(path)).is_err(), "{path}");
        }
    }
}
