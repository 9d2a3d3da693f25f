//! Limits on the memory and the open files of a host's process.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::{Failure, Launch, Outcome, Work, isolation::WORK_ROOT};

const CGROUPS: &str = "/sys/fs/cgroup";
/// A cgroup is named `<PREFIX><run's work directory>.<host>`.
const PREFIX: &str = "keelstone-chaos-";

impl Launch {
    /// The same command, with at most `count` open files.
    #[must_use]
    pub fn with_open_files(self, count: u32) -> Self {
        self.through("prlimit", vec![format!("--nofile={count}"), "--".into()])
    }

    /// The same command, in the cgroup of `limit`.
    #[must_use]
    pub fn with_memory(self, limit: &MemoryLimit) -> Self {
        let members = limit.cgroup.join("cgroup.procs").display().to_string();
        self.through("sh", vec!["-c".into(), r#"echo $$ >"$0" && exec "$@""#.into(), members])
    }

    /// The wrapper replaces itself with the command, so signals still reach the right process.
    fn through(self, wrapper: &str, mut arguments: Vec<String>) -> Self {
        arguments.push(self.program.display().to_string());
        arguments.extend(self.arguments);
        Self { program: wrapper.into(), arguments }
    }
}

/// A cgroup whose processes are killed when they need too much memory. If a run is killed, the next one that limits
/// memory removes its cgroups.
#[derive(Debug)]
pub struct MemoryLimit {
    cgroup: PathBuf,
    /// The file with the limit, and the value that means none.
    setting: (&'static str, &'static str),
}

impl MemoryLimit {
    /// # Errors
    /// The memory controller is missing, or its cgroups are read-only.
    pub fn make(work: &Work, host: &str, bytes: u64) -> Outcome<Self> {
        let own = fs::read_to_string("/proc/self/cgroup")?;
        let (parent, setting) = match own.lines().find_map(|line| line.split_once(":memory:")) {
            Some((_, path)) => (format!("{CGROUPS}/memory{path}"), ("memory.limit_in_bytes", "-1")),
            // In cgroup v2, only the root may have both processes and children with limits.
            None => (CGROUPS.to_owned(), ("memory.max", "max")),
        };
        sweep(Path::new(&parent));
        let run = work.path().file_name().unwrap_or_default().to_string_lossy();
        let limit = Self { cgroup: Path::new(&parent).join(format!("{PREFIX}{run}.{host}")), setting };
        let made = fs::create_dir(&limit.cgroup).and_then(|()| limit.set(&bytes.to_string()));
        made.map_err(|e| Failure::impossible(format!("limiting memory needs a writable cgroup in {parent}: {e}")))?;
        Ok(limit)
    }

    /// # Errors
    /// The kernel refuses.
    pub fn lift(&self) -> Outcome<()> {
        Ok(self.set(self.setting.1)?)
    }

    fn set(&self, value: &str) -> std::io::Result<()> {
        fs::write(self.cgroup.join(self.setting.0), value)
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.cgroup);
    }
}

/// Removes the cgroups of runs whose work directory is gone.
fn sweep(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let run = name.strip_prefix(PREFIX).and_then(|rest| rest.split_once('.'));
        if run.is_some_and(|(run, _)| !Path::new(WORK_ROOT).join(run).exists()) {
            let _ = fs::remove_dir(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_limited_command_keeps_its_process_and_its_arguments() {
        let cgroup = tempfile::tempdir().unwrap();
        let limit = MemoryLimit { cgroup: cgroup.path().to_owned(), setting: ("memory.max", "max") };
        let arguments = ["-c", r#"echo "$$ $(ulimit -n) $0""#, "two words"].map(str::to_owned).to_vec();
        let launch = Launch { program: "sh".into(), arguments }.with_open_files(77).with_memory(&limit);
        let output = Command::new(launch.program).args(launch.arguments).output().unwrap();
        let joined = fs::read_to_string(cgroup.path().join("cgroup.procs")).unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), format!("{} 77 two words\n", joined.trim()));
    }
}
