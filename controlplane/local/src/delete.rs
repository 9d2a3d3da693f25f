//! `keelstone delete`.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use clap::Args;
use keelstone_agent::containerd;

use super::{
    commands::{existing, no_cluster, stop},
    known::{self, Known},
    rootless,
    spec::ClusterSpec,
};
use crate::Error;

/// What a cluster's directory has in addition to those of its masters and workers.
const OWN_ENTRIES: [&str; 8] = ["bin", "cluster.json", "faults.json", "images", "kubeconfig", "logs", "pids", "pki"];

#[derive(Args)]
pub struct DeleteArguments {
    /// The directories of the clusters, as `keelstone clusters` lists them.
    #[arg(value_name = "DIR", required = true)]
    dirs: Vec<PathBuf>,
}

/// # Errors
/// If a directory has no cluster, or has files of the user.
pub fn delete(arguments: &DeleteArguments) -> Result<(), Error> {
    for dir in &arguments.dirs {
        let (dir, spec, processes) = match ClusterSpec::is_in(dir) {
            true => existing(dir)?,
            false => {
                let Known { dir, spec, processes } = known::find(&resolved(dir)?).ok_or_else(|| no_cluster(dir))?;
                (dir, spec, processes)
            }
        };
        stop(&dir, &spec, &processes);
        if dir.exists() {
            remove(&dir, &spec).map_err(|error| {
                Error::Failed(format!("the cluster is stopped, but {} was not deleted: {error}", dir.display()))
            })?;
        }
        known::forget(&dir);
        println!("deleted the cluster in {}", dir.display());
    }
    Ok(())
}

/// The path that `canonicalize` gave while the directory existed.
fn resolved(dir: &Path) -> io::Result<PathBuf> {
    let dir: PathBuf = std::path::absolute(dir)?.components().collect();
    let below = |above: &Path| {
        Some(above.canonicalize().ok()?.components().chain(dir.strip_prefix(above).ok()?.components()).collect())
    };
    Ok(dir.ancestors().find_map(below).unwrap_or_default())
}

fn remove(dir: &Path, spec: &ClusterSpec) -> io::Result<()> {
    let machines =
        spec.masters.iter().map(|master| &*master.name).chain(spec.workers.iter().map(|worker| &*worker.name));
    let own: Vec<&str> = machines.chain(OWN_ENTRIES).collect();
    // `up --dir .` may have put the cluster among the user's files.
    if let Some(other) = fs::read_dir(dir)?.flatten().find(|entry| !own.iter().any(|name| entry.file_name() == *name)) {
        let name = other.file_name();
        return Err(io::Error::other(format!(
            "{} is not part of it; move that away, or delete the files yourself",
            name.display()
        )));
    }
    // A volume's files belong to somebody else.
    if let Some(point) = containerd::mounts_below(dir)?.first() {
        return Err(io::Error::other(format!("{} is mounted; unmount it and try again", point.display())));
    }
    match fs::remove_dir_all(dir) {
        Err(_) if spec.has_user_namespace => rootless::remove_files(dir),
        removed => removed,
    }
}
