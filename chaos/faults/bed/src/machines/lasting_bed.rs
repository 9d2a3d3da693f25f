//! A bed that lasts from `bed up` to `bed down`, and keeps its state in a directory.

use std::{
    env,
    ffi::OsString,
    fs::{self, File},
    path::{self, Path, PathBuf},
    process::Command,
};

use nix::{
    sched::{CloneFlags, setns},
    unistd::Pid,
};

use super::{
    ADMINISTRATOR,
    cgroups::{self, Cgroups},
    exec, first_process,
};
use crate::{Failure, Outcome, isolation, network, shell};

const DIRECTORY: &str = "BED";
const SCRIPTS: &str = "BED_SCRIPTS";
/// The bed's first process only reaps orphans.
const IDLE: &str = "echo ready; while :; do sleep infinity & wait; done";
/// Variables that would lead a command away from the bed.
const UNSET: [&str; 7] =
    ["http_proxy", "https_proxy", "all_proxy", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "KUBECONFIG"];

pub struct LastingBed {
    pub directory: PathBuf,
    /// The directory with the script `boot` and the stand-ins for systemctl, ssh and scp.
    pub scripts: PathBuf,
}

impl LastingBed {
    pub fn from_environment() -> Outcome<Self> {
        let path = |variable, default: &str| {
            let value = env::var_os(variable).filter(|value| !value.is_empty());
            resolve(Path::new(&value.unwrap_or_else(|| default.into())))
        };
        Ok(Self { directory: path(DIRECTORY, "run/bed")?, scripts: path(SCRIPTS, "chaos/e2e/bed")? })
    }

    /// With these, another process finds this bed from any working directory.
    pub fn variables(&self) -> [(&str, &Path); 2] {
        [(DIRECTORY, &self.directory), (SCRIPTS, &self.scripts)]
    }

    pub fn machines(&self) -> PathBuf {
        self.directory.join("machines")
    }

    pub fn shared(&self) -> PathBuf {
        self.directory.join("shared")
    }

    fn home(&self) -> PathBuf {
        self.directory.join("home")
    }

    fn has_been_up(&self) -> bool {
        self.directory.join(cgroups::LIST).exists()
    }

    pub fn up(&self, program: Option<&Path>) -> Outcome<()> {
        let shown = self.directory.display();
        if first_process::find(&self.directory).is_some() {
            return Err(Failure::impossible(format!("{shown} is already up; `bed down` stops it")));
        }
        if self.directory.exists() && !self.has_been_up() {
            return Err(Failure::impossible(format!("{shown} exists and is not a bed; choose another directory")));
        }
        self.down()?;
        remove(std::slice::from_ref(&self.directory))?;
        [self.machines(), self.shared(), self.home()].iter().try_for_each(fs::create_dir_all)?;
        Cgroups::choose(&self.directory)?;
        program.map_or(Ok(()), |program| self.install(program))?;
        let pid = first_process::start(&self.directory, isolation::command("bash").args(["-c", IDLE]))?;
        setns(File::open(format!("/proc/{pid}/ns/net"))?, CloneFlags::CLONE_NEWNET).map_err(std::io::Error::from)?;
        network::create_bridge(ADMINISTRATOR, []).inspect_err(|_| drop(self.down()))
    }

    /// Replaces the file, so that running processes keep the old one.
    pub fn install(&self, program: &Path) -> Outcome<()> {
        let part = self.shared().join("keelstone.part");
        fs::copy(program, &part).map_err(|error| {
            Failure::impossible(format!("copying {} to {}: {error}", program.display(), part.display()))
        })?;
        Ok(fs::rename(part, self.shared().join("keelstone"))?)
    }

    pub fn down(&self) -> Outcome<()> {
        if !self.has_been_up() {
            return Ok(());
        }
        first_process::stop(&self.directory)?;
        Cgroups::of(&self.directory)?.remove(None);
        let mut paths = vec![self.directory.join("pid"), self.shared()];
        for machine in fs::read_dir(self.machines()).into_iter().flatten().flatten() {
            paths.extend(["pid", "disk.img"].map(|file| machine.path().join(file)));
        }
        remove(&paths)
    }

    /// Returns inside the bed's namespaces. Outside, this process is replaced by one inside, with the same arguments.
    pub fn enter(&self) -> Outcome<&Self> {
        if !first_process::belongs_to(Pid::from_raw(1), &self.directory) {
            let is_down = || Failure::impossible(format!("{} is not up; `bed up` starts it", self.directory.display()));
            let pid = first_process::find(&self.directory).ok_or_else(is_down)?;
            let mut command = Command::new("nsenter");
            command.args(["--target", &pid.to_string(), "--net", "--mount", "--pid", "--"]);
            exec(command.arg(env::current_exe()?).args(env::args_os().skip(1)).envs(self.variables()))?;
        }
        Ok(self)
    }

    /// Replaces this process with `program` on the administrator's machine.
    pub fn exec(&self, program: &OsString, arguments: &[OsString]) -> Outcome<()> {
        let inherited = env::var_os("PATH").unwrap_or_default();
        let own = [self.scripts.join("bin"), self.scripts.clone(), self.shared()];
        let path = env::join_paths(own.into_iter().chain(env::split_paths(&inherited)));
        let mut command = Command::new(program);
        command.args(arguments).current_dir(self.home()).env("HOME", self.home()).env("PWD", self.home());
        for variable in UNSET {
            command.env_remove(variable);
        }
        exec(command.env("PATH", path.map_err(std::io::Error::other)?).envs(self.variables()))
    }
}

/// The absolute path without symbolic links, whose last parts need not exist yet.
fn resolve(path: &Path) -> Outcome<PathBuf> {
    let path = path::absolute(path)?;
    let below = |ancestor: &Path| Some(ancestor.canonicalize().ok()?.join(path.strip_prefix(ancestor).ok()?));
    Ok(path.ancestors().find_map(below).as_ref().unwrap_or(&path).components().collect())
}

/// Removes what exists of these paths, but nothing on another filesystem that is mounted below them.
fn remove(paths: &[PathBuf]) -> Outcome<()> {
    let paths: Vec<_> = paths.iter().map(|path| path.to_string_lossy()).collect();
    let words = ["rm", "-rf", "--one-file-system"].into_iter().chain(paths.iter().map(AsRef::as_ref));
    shell(&words.collect::<Vec<_>>()).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn up_and_down_leave_a_directory_alone_that_is_not_a_bed() {
        let directory = tempfile::tempdir().unwrap();
        let bed = LastingBed { directory: directory.path().into(), scripts: PathBuf::new() };
        fs::create_dir(bed.shared()).unwrap();
        assert!(bed.up(None).unwrap_err().text().contains("is not a bed"));
        bed.down().unwrap();
        assert!(bed.shared().is_dir());
    }

    #[test]
    fn a_bed_has_the_same_path_before_and_after_it_exists() {
        let directory = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(".", directory.path().join("link")).unwrap();
        let (given, real) = (directory.path().join("link/a/b/"), directory.path().canonicalize().unwrap().join("a/b"));
        assert_eq!(resolve(&given).unwrap().as_os_str(), real.as_os_str());
        fs::create_dir_all(&real).unwrap();
        assert_eq!(resolve(&given).unwrap().as_os_str(), real.as_os_str());
    }
}
