//! Keelstone in the place of the `etcd` and the `kube-apiserver` that controller-runtime's envtest starts.

mod apiserver;
mod cluster;

use std::{
    io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

pub use apiserver::run as run_apiserver;
use clap::Args;
pub use cluster::start as start_cluster;

use crate::failure::Failure;

pub const APISERVER: &str = "kube-apiserver";

#[derive(Args)]
pub struct EnvtestArguments {
    /// The directory for the links; it is created if it does not exist.
    dir: PathBuf,
}

/// Prints the folder, for `KUBEBUILDER_ASSETS`.
pub fn run(EnvtestArguments { dir }: &EnvtestArguments) -> Result<(), Failure> {
    let refused = |error: io::Error| Failure::Usage(format!("{}: {error}", dir.display()));
    let dir = std::fs::create_dir_all(dir).and_then(|()| dir.canonicalize()).map_err(refused)?;
    let program = std::env::current_exe()?;
    let mut links = vec![("etcd", program.clone()), (APISERVER, program)];
    match kubectl(&dir) {
        Some(kubectl) => links.push(("kubectl", kubectl)),
        None => eprintln!("keelstone: kubectl is not on the PATH; only tests that call it need it"),
    }
    if let Some((name, _)) = links.iter().find(|(name, _)| dir.join(name).exists() && !dir.join(name).is_symlink()) {
        return Err(Failure::Usage(format!("{} already contains {name}: choose another directory", dir.display())));
    }
    for (name, target) in links {
        // In one step: other packages of the same `go test` may be starting these programs.
        let new = dir.join(format!(".{name}-{}", std::process::id()));
        symlink(target, &new).and_then(|()| std::fs::rename(&new, dir.join(name))).map_err(refused)?;
    }
    println!("{}", dir.display());
    Ok(())
}

fn kubectl(own: &Path) -> Option<PathBuf> {
    let folders = std::env::var_os("PATH")?;
    let mut others =
        std::env::split_paths(&folders).filter_map(|folder| folder.canonicalize().ok()).filter(|folder| folder != own);
    others.find_map(|folder| Some(folder.join("kubectl")).filter(|file| file.is_file()))
}
