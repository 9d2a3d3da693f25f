//! The user's list of local clusters, in `~/.local/state/keelstone/clusters`.
//!
//! An entry has what is needed to stop a cluster whose directory is gone: the link `dir`, and copies of `cluster.json`
//! and `pids`. Without a writable home directory, clusters work but are not listed.

use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use keelstone_agent::containerd;
use keelstone_env::private;

use super::{network, process::Processes, spec::ClusterSpec};
use crate::Error;

/// A cluster of the list.
pub struct Known {
    pub dir: PathBuf,
    pub spec: ClusterSpec,
    pub processes: Processes,
}

fn entries() -> Option<PathBuf> {
    let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|dir| dir.is_absolute());
    Some(state.or_else(|| Some(std::env::home_dir()?.join(".local/state")))?.join("keelstone/clusters"))
}

/// Where the entry of the cluster in `dir` is, or would be.
pub fn entry(dir: &Path) -> Option<PathBuf> {
    Some(entries()?.join(containerd::tag(dir)))
}

pub fn remember(dir: &Path, spec: &ClusterSpec) {
    let write = |entry: PathBuf| -> io::Result<()> {
        private::directory(&entry.join("pids"))?;
        spec.save(&entry)?;
        for file in fs::read_dir(dir.join("pids")).into_iter().flatten().flatten() {
            fs::copy(file.path(), entry.join("pids").join(file.file_name()))?;
        }
        symlink(dir, entry.join("dir"))
    };
    drop(entry(dir).map(write));
}

pub fn forget(dir: &Path) {
    drop(entry(dir).map(fs::remove_dir_all));
}

pub fn find(dir: &Path) -> Option<Known> {
    read(&entry(dir)?).filter(|known| known.dir == dir)
}

fn read(entry: &Path) -> Option<Known> {
    let (dir, spec) = (fs::read_link(entry.join("dir")).ok()?, ClusterSpec::load(entry).ok()??);
    Some(Known { dir, spec, processes: Processes::recorded_in(entry) })
}

/// All clusters, by their directories. Forgets those of which nothing is left.
pub fn all() -> Vec<Known> {
    let entries = entries().and_then(|dir| fs::read_dir(dir).ok()).into_iter().flatten().flatten();
    let (mut all, gone): (Vec<_>, Vec<_>) =
        entries.filter_map(|entry| read(&entry.path())).partition(|known| known.has_directory() || known.has_remains());
    gone.iter().for_each(|known| forget(&known.dir));
    all.sort_by(|one, other| one.dir.cmp(&other.dir));
    all
}

/// The ports of all clusters, also of stopped ones.
pub fn ports() -> Vec<u16> {
    all().iter().flat_map(|known| known.spec.ports()).collect()
}

impl Known {
    fn has_directory(&self) -> bool {
        ClusterSpec::is_in(&self.dir)
    }

    /// Whether it has processes or a network.
    pub fn has_remains(&self) -> bool {
        self.running() > 0 || self.spec.workers.iter().any(|one| network::namespace_file(&self.dir, &one.name).exists())
    }

    fn running(&self) -> usize {
        self.processes.names().iter().filter_map(|name| self.processes.running(name)).count()
    }

    fn state(&self) -> String {
        match (self.running(), self.processes.names().len()) {
            _ if !self.has_directory() => "directory gone".into(),
            (0, _) => "stopped".into(),
            (running, all) if running == all => "running".into(),
            (running, all) => format!("{running} of {all} running"),
        }
    }
}

/// `keelstone clusters`.
///
/// # Errors
/// If the list cannot be printed.
pub fn list() -> Result<(), Error> {
    let all = all();
    if all.is_empty() {
        eprintln!("You have no local cluster. `keelstone up` creates one.");
        return Ok(());
    }
    let row = |[state, masters, workers, runtime, api, dir]: [String; 6]| {
        format!("{state:18}{masters:9}{workers:9}{runtime:9}{api:17}{dir}\n")
    };
    let mut table = row(["STATE", "MASTERS", "WORKERS", "RUNTIME", "API", "DIRECTORY"].map(String::from));
    for known @ Known { dir, spec, .. } in &all {
        let [masters, workers] = [spec.masters.len(), spec.workers.len()].map(|count| count.to_string());
        table += &row([
            known.state(),
            masters,
            workers,
            spec.runtime.clone(),
            spec.balancer_address(),
            dir.display().to_string(),
        ]);
    }
    match io::Write::write_all(&mut io::stdout(), table.as_bytes()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}
