//! The machine on which a master or a worker is installed: its units, its network and its pods, for `preflight` and
//! `reset`.

pub mod containerd;
pub mod network;
pub mod pods;
pub mod service;

use std::{fs, io, path::Path, time::Duration};

use keelstone_agent::{
    cgroups::Driver,
    runtime::{
        cri::{CriOptions, CriRuntime},
        SandboxState,
    },
    Runtime, RuntimeError,
};
use keelstone_env::Env;
pub use keelstone_lifecycle::layout::{AGENT_UNIT, BACKUP_DIR, CONFIG_DIR, DATA_DIR, DOWNLOAD_DIR, SERVER_UNIT};
use nix::fcntl::{Flock, FlockArg};

use self::service::Service;
use crate::failure::Failure;

pub const UNIT_DIR: &str = "/etc/systemd/system";
/// The package's units, which run what the files of flags say. Those in [`UNIT_DIR`] replace them.
const PACKAGED_UNIT_DIR: &str = "/lib/systemd/system";

pub const INGRESS_UNIT: &str = "keelstone-ingress.service";
pub const KUBEADM_UNIT: &str = "keelstone-kubeadm.service";
pub const PODS_UNIT: &str = "keelstone-pods.service";
pub const RUNTIME_UNIT: &str = "containerd.service";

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
    let text = crate::commands::read(path)?;
    let service = Service::of_unit(&text, |file| fs::read_to_string(file).ok());
    service.map_err(|why| Failure::Usage(format!("{}: {why}", path.display())))
}

/// The service of this unit, if the machine has been set up to run it.
pub fn installed(unit: &str) -> Result<Option<Service>, Failure> {
    let (own, packaged) = (Path::new(UNIT_DIR).join(unit), Path::new(PACKAGED_UNIT_DIR).join(unit));
    // A masked unit is a link to /dev/null.
    if own.is_file() {
        return read_unit(&own).map(Some);
    }
    Ok(packaged.is_file().then(|| read_unit(&packaged)).transpose()?.filter(Service::has_flags))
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
    let mut arguments: Vec<&str> = containerd::config_file(&line).into_iter().flat_map(|f| ["--config", f]).collect();
    arguments.extend(["config", "dump"]);
    containerd::Config::parse(&keelstone_programs::run("containerd", &arguments, "").ok()?)
}
