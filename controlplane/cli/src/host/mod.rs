//! The machine on which a master or a worker is installed: its units, its network and its pods, for `preflight` and
//! `reset`.

pub mod bundled_runtime;
pub mod containerd;
pub mod network;
pub mod pods;
pub mod service;

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use keelstone_agent::{
    Runtime, RuntimeError,
    cgroups::Driver,
    runtime::{
        SandboxState,
        cri::{CriOptions, CriRuntime},
    },
};
use keelstone_env::Env;
pub use keelstone_lifecycle::layout::{AGENT_UNIT, BACKUP_DIR, CONFIG_DIR, DATA_DIR, DOWNLOAD_DIR, SERVER_UNIT};
use nix::fcntl::{Flock, FlockArg};

use self::service::Service;
use crate::failure::Failure;

pub const UNIT_DIR: &str = "/etc/systemd/system";
/// Where systemd looks for units and their drop-ins, first in the first. The archive's and the package's units run what
/// the files of flags say.
const UNIT_DIRS: [&str; 5] = [
    UNIT_DIR,
    "/run/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];

pub const INGRESS_UNIT: &str = "keelstone-ingress.service";
pub const KUBEADM_UNIT: &str = "keelstone-kubeadm.service";
pub const PODS_UNIT: &str = "keelstone-pods.service";
pub const RUNTIME_UNIT: &str = "containerd.service";
pub const RUNTIME_SOCKET: &str = "/run/containerd/containerd.sock";

/// The CNI configuration of a worker's pods, the network that it names, and that network's bridge.
pub const POD_NETWORK: &str = "10-keelstone.conflist";
pub const POD_NETWORK_NAME: &str = "keelstone";
pub const POD_BRIDGE: &str = "keelstone0";
/// Where runtimes look for CNI configurations unless they are told otherwise.
pub const CNI_CONFIG_DIR: &str = "/etc/cni/net.d";

/// How long a command waits for a runtime that is starting.
const RUNTIME_START_S_MAX: u32 = 120;

/// Reads a unit file, with the files of variables that it names.
pub fn read_unit(path: &Path) -> Result<Service, Failure> {
    read_with_drop_ins(path, &[])
}

fn read_with_drop_ins(path: &Path, drop_ins: &[PathBuf]) -> Result<Service, Failure> {
    let files = std::iter::once(path).chain(drop_ins.iter().map(PathBuf::as_path));
    let text = files.map(crate::commands::read).collect::<Result<Vec<_>, _>>()?.join("\n");
    let service = Service::of_unit(&text, |file| fs::read_to_string(file).ok());
    service.map_err(|why| Failure::Usage(format!("{}: {why}", path.display())))
}

/// The service of this unit, if the machine has been set up to run it. systemd is not asked, because it may not run.
pub fn installed(unit: &str) -> Result<Option<Service>, Failure> {
    installed_in(&UNIT_DIRS.map(PathBuf::from), unit)
}

fn installed_in(dirs: &[PathBuf], unit: &str) -> Result<Option<Service>, Failure> {
    // A masked unit is a link to /dev/null.
    let Some(file) = dirs.iter().map(|dir| dir.join(unit)).find(|file| file.is_file()) else { return Ok(None) };
    // Drop-ins apply in the order of their names, and each hides those of its name in later directories.
    let mut drop_ins = BTreeMap::new();
    for dir in dirs.iter().rev().map(|dir| dir.join(format!("{unit}.d"))) {
        let names = names_in(&dir).into_iter().filter(|name| name.ends_with(".conf") && !name.starts_with('.'));
        drop_ins.extend(names.map(|name| (name.clone(), dir.join(name))));
    }
    let service = read_with_drop_ins(&file, &drop_ins.into_values().filter(|file| file.is_file()).collect::<Vec<_>>())?;
    Ok((file.starts_with(&dirs[0]) || service.has_flags()).then_some(service))
}

pub fn systemctl(arguments: &[&str]) -> io::Result<String> {
    keelstone_programs::run("systemctl", arguments, "")
}

/// The process of a unit that runs.
pub fn main_pid(unit: &str) -> Option<u32> {
    systemctl(&["show", "--value", "--property", "MainPID", unit]).ok()?.trim().parse().ok().filter(|pid| *pid != 0)
}

pub fn has_program(name: &str) -> bool {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).any(|folder| folder.join(name).is_file())
}

pub fn require_root(why: &str) -> Result<(), Failure> {
    match nix::unistd::geteuid().is_root() {
        true => Ok(()),
        false => Err(Failure::Usage(format!("run this command as root: {why}"))),
    }
}

/// Keeps other commands from changing the installation until the result is dropped, or the process ends.
pub fn lock() -> Result<Flock<fs::File>, Failure> {
    // A folder that every machine has, so that the lock leaves no file behind.
    Flock::lock(fs::File::open("/etc")?, FlockArg::LockExclusiveNonblock).map_err(|_| {
        Failure::Failed(
            "another `keelstone init`, `join`, `restore` or `reset` is running on this machine: wait for it".into(),
        )
    })
}

/// The names in a folder, sorted; none if it cannot be read.
pub fn names_in(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut names: Vec<String> = entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

/// What was not there counts as removed.
pub fn unless_missing(removed: io::Result<()>) -> io::Result<()> {
    removed.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// The container runtime of an agent, which shows the sandboxes of `node`.
pub fn runtime(agent: &Service, node: &str) -> CriRuntime {
    let is_systemd = agent.value("cgroup-driver") == "systemd";
    let options = CriOptions {
        socket: agent.value("runtime-socket").into(),
        node: node.to_owned(),
        cgroup_parent: agent.value("cgroup-parent"),
        cgroup_driver: if is_systemd { Driver::Systemd } else { Driver::Cgroupfs },
    };
    CriRuntime::new(Env::os(), options)
}

/// A runtime's sandboxes. containerd shows them only some seconds after systemd has called it started.
pub async fn sandboxes(runtime: &CriRuntime) -> Result<Vec<SandboxState>, RuntimeError> {
    for _ in 0..RUNTIME_START_S_MAX {
        match runtime.observe().await {
            Err(error) if error.is_starting() => tokio::time::sleep(Duration::from_secs(1)).await,
            answer => return answer,
        }
    }
    runtime.observe().await
}

/// The configuration of the containerd that runs here, as it is with its defaults and imports.
pub fn containerd() -> Option<containerd::Config> {
    let line = main_pid(RUNTIME_UNIT).and_then(|pid| fs::read_to_string(format!("/proc/{pid}/cmdline")).ok());
    let line = line.unwrap_or_default();
    let run = |arguments: &[&str]| keelstone_programs::run("containerd", arguments, "").ok();
    containerd::Config::ask(containerd::config_file(&line), run)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_is_found_and_amended_as_by_systemd() {
        let root = tempfile::tempdir().unwrap();
        let dirs = UNIT_DIRS.map(|dir| root.path().join(&dir[1..]));
        let put = |dir: &str, name: &str, text: &str| {
            let file = root.path().join(dir).join(format!("systemd/system/{AGENT_UNIT}{name}"));
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, format!("[Service]\n{text}")).unwrap();
            installed_in(&dirs, AGENT_UNIT).unwrap().map(|service| service.flags.words.join(" "))
        };
        assert_eq!(put("usr/local/lib", "", "ExecStart=keelstone agent $FLAGS"), None);
        for (dir, name, text, flags) in [
            ("lib", ".d/b.conf", "Environment=FLAGS=--name=a", "--name a"),
            ("lib", "", "ExecStart=keelstone agent --name=hidden", "--name a"),
            ("etc", ".d/a.conf", "Environment=FLAGS=--name=earlier", "--name a"),
            ("etc", ".d/c.conf.old", "Environment=FLAGS=--name=ignored", "--name a"),
            ("etc", ".d/b.conf", "Nice=1", "--name earlier"),
            ("run", ".d/c.conf", "ExecStart=\nExecStart=keelstone agent --port 1 $FLAGS", "--port 1 --name earlier"),
            ("etc", ".d/d.conf", "Environment=", "--port 1"),
        ] {
            assert_eq!(put(dir, name, text).unwrap().replace('=', " "), flags, "{dir} {name}");
        }
    }
}
