//! The cgroups of a bed: one in each hierarchy, with a child for each machine.

use std::{
    fmt::Write,
    fs,
    path::{Path, PathBuf},
    thread::sleep,
    time::Duration,
};

use crate::{Failure, Outcome, constants::POLL, shell};

pub const ROOT: &str = "/sys/fs/cgroup";
/// The file in a bed's directory that lists them. It also marks the directory as that of a bed.
pub const LIST: &str = "cgroups";
/// The cgroup of a machine's processes, below the machine's own.
const PROCESSES: &str = "system.slice";
/// The kernel needs a moment to release the last processes. A cgroup that is busy for longer stays.
const REMOVAL_TIME_MAX: Duration = Duration::from_secs(5);

pub struct Cgroup {
    /// Where its hierarchy is mounted.
    pub hierarchy: PathBuf,
    pub path: PathBuf,
}

pub struct Cgroups(pub Vec<Cgroup>);

impl Cgroups {
    /// Chooses the cgroups of a new bed, and lists them in its directory.
    pub fn choose(bed: &Path) -> Outcome<()> {
        let mut list = String::new();
        for line in fs::read_to_string("/proc/self/cgroup")?.lines() {
            let Some((controllers, own)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(':')) else {
                continue;
            };
            let (hierarchy, parent) = match controllers.trim_start_matches("name=") {
                // In version 2, a cgroup that has processes, as ours does, cannot give controllers to children.
                "" => (ROOT.to_owned(), ""),
                controllers => (format!("{ROOT}/{controllers}"), own.trim_end_matches('/')),
            };
            if Path::new(&hierarchy).join("cgroup.procs").exists() {
                let _ = writeln!(list, "{hierarchy} {hierarchy}{parent}/keelstone-bed-{}", std::process::id());
            }
        }
        Ok(fs::write(bed.join(LIST), list)?)
    }

    pub fn of(bed: &Path) -> Outcome<Self> {
        let list = fs::read_to_string(bed.join(LIST))?;
        let pairs = list.lines().filter_map(|line| line.split_once(' '));
        Ok(Self(pairs.map(|(hierarchy, path)| Cgroup { hierarchy: hierarchy.into(), path: path.into() }).collect()))
    }

    pub fn create(&self, machine: &str) -> Outcome<()> {
        for Cgroup { path, .. } in &self.0 {
            for level in [path.clone(), path.join(machine), path.join(machine).join(PROCESSES)] {
                fs::create_dir_all(&level).map_err(|error| failure(&level, &error))?;
                // In version 1, a new cpuset has no CPUs and no memory.
                if level.join("cpuset.effective_cpus").exists() {
                    for file in ["cpuset.cpus", "cpuset.mems"] {
                        write(&level.join(file), &fs::read_to_string(level.join("..").join(file))?)?;
                    }
                }
            }
            // In version 2, a cgroup has only the controllers that its parent enables.
            if let Ok(controllers) = fs::read_to_string(path.join("cgroup.controllers")) {
                let enabled: Vec<String> = controllers.split_whitespace().map(|name| format!("+{name}")).collect();
                write(&path.join("cgroup.subtree_control"), &enabled.join(" "))?;
            }
        }
        Ok(())
    }

    /// Moves this process to the top of a machine's cgroups.
    pub fn enter_root(&self, machine: &str) -> Outcome<()> {
        self.0.iter().try_for_each(|cgroup| write(&cgroup.path.join(machine).join("cgroup.procs"), "0"))
    }

    /// Moves this process to the other processes of a machine.
    pub fn enter(&self, machine: &str) -> Outcome<()> {
        self.enter_root(&format!("{machine}/{PROCESSES}"))
    }

    /// Removes the cgroups of one machine, or all.
    pub fn remove(&self, machine: Option<&str>) {
        for path in self.0.iter().map(|cgroup| cgroup.path.join(machine.unwrap_or_default())) {
            let delete = ["find", &path.to_string_lossy(), "-depth", "-type", "d", "-delete"];
            let mut waited = Duration::ZERO;
            while path.is_dir() && shell(&delete).is_err() && waited < REMOVAL_TIME_MAX {
                sleep(POLL);
                waited += POLL;
            }
        }
    }
}

fn write(file: &Path, text: &str) -> Outcome<()> {
    fs::write(file, text).map_err(|error| failure(file, &error))
}

fn failure(path: &Path, error: &std::io::Error) -> Failure {
    Failure::impossible(format!("{}: {error}", path.display()))
}
