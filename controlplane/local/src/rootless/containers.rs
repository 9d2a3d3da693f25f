//! Containers without root: the whole cluster runs in namespaces in which its user is root.

use std::{
    env,
    ffi::OsString,
    fs::{self, File},
    io,
    os::unix::{fs::MetadataExt, process::CommandExt},
    path::Path,
    process::Command,
};

use clap::Args;
use keelstone_agent::containerd;
use nix::{
    sched::{CloneFlags, setns},
    unistd::geteuid,
};

use super::holder;
use crate::{
    Error,
    commands::{ClusterArguments, entered, stop},
    process::Processes,
    spec::ClusterSpec,
};

/// The process that listens on the machine's port for the load balancer.
pub const FORWARDER: &str = "forwarder";
/// The process that connects the cluster's network to the outside.
const UPLINK: &str = "uplink";
/// The files of images belong to several users, so the namespace needs the user's subordinate IDs.
const USERS: [&str; 2] = ["--map-root-user", "--map-auto"];
const NAMESPACES: [&str; 9] =
    [USERS[0], USERS[1], "--mount", "--propagation=slave", "--net", "sh", "-c", include_str!("prepare.sh"), "prepare"];

#[derive(Args)]
pub struct ShellArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// The command to run [default: $SHELL].
    #[arg(last = true)]
    command: Vec<OsString>,
}

/// Why this user cannot have containers.
pub fn usable() -> Result<(), String> {
    containerd::installed()?;
    if Command::new("newuidmap").output().is_err() {
        return Err("newuidmap of the package uidmap is not installed".into());
    }
    holder::probe(&NAMESPACES)
}

/// Whether the cluster has namespaces of its own, or would have, and this process is not in them.
pub fn is_outside(spec: &ClusterSpec, processes: &Processes) -> bool {
    let users = |process: &str| fs::read_link(format!("/proc/{process}/ns/user")).ok();
    let holder = processes.running(holder::NAME);
    spec.has_user_namespace && holder.is_none_or(|holder| users(&holder.pid.to_string()) != users("self"))
}

/// Starts the namespaces and their connections to the machine, and joins them.
pub fn start(dir: &Path, spec: &ClusterSpec, processes: &Processes) -> Result<(), Error> {
    if !is_outside(spec, processes) {
        return Ok(());
    }
    if processes.running(holder::NAME).is_none() {
        // What still runs is in namespaces that can no longer be joined.
        stop(dir, spec, processes);
    }
    let pid = holder::start(processes, &NAMESPACES)?.to_string();
    let forward = ["forward".into(), "--dir".into(), dir.display().to_string()];
    processes.start(FORWARDER, &env::current_exe()?, &forward)?;
    let uplink = ["--configure", "--mtu=65520", "--disable-host-loopback", &pid, "uplink"].map(String::from);
    let tun = || File::options().write(true).open("/dev/net/tun").map_err(|error| format!("/dev/net/tun: {error}"));
    let slirp = |_| processes.start(UPLINK, Path::new("slirp4netns"), &uplink).map_err(|e| format!("slirp4netns: {e}"));
    if let Err(why) = tun().and_then(slirp) {
        println!("the cluster cannot pull images or reach other machines ({why}); `keelstone load` adds images");
    }
    join(dir, spec, processes)
}

/// Moves this process into the namespaces of a running cluster that has its own. The process must have one thread.
pub fn join(dir: &Path, spec: &ClusterSpec, processes: &Processes) -> Result<(), Error> {
    let Some(holder) = processes.running(holder::NAME).filter(|_| is_outside(spec, processes)) else { return Ok(()) };
    check_user(dir, spec)?;
    let join = || -> io::Result<()> {
        let working = env::current_dir();
        let [user, mount, net] =
            ["user", "mnt", "net"].map(|kind| File::open(format!("/proc/{}/ns/{kind}", holder.pid)));
        for namespace in [user?, mount?, net?] {
            setns(namespace, CloneFlags::empty())?;
        }
        // A new mount namespace resets it. Only relative paths need it, and it may be closed to this user.
        drop(working.and_then(env::set_current_dir));
        Ok(())
    };
    join().map_err(|error| Error::Failed(format!("cannot enter the cluster's namespaces: {error}")))?;
    // Ordinary users do not have nft on their PATH.
    let mut path = env::var_os("PATH").unwrap_or_default();
    path.push(":/usr/sbin:/sbin");
    // SAFETY: only a process with one thread can enter a user namespace.
    #[allow(unsafe_code)]
    unsafe {
        env::set_var("PATH", path);
    }
    Ok(())
}

/// Another user, even root, would have other IDs in the namespaces.
pub fn check_user(dir: &Path, spec: &ClusterSpec) -> Result<(), Error> {
    match fs::metadata(ClusterSpec::file(dir))?.uid() {
        owner if spec.has_user_namespace && owner != geteuid().as_raw() => {
            Err(Error::Usage(format!("the user {owner} created this cluster without root; run this as that user")))
        }
        _ => Ok(()),
    }
}

/// Lets this process reach the masters of the cluster in `dir`. The process must have one thread.
///
/// # Errors
/// If there is no cluster, or it is another user's.
pub fn enter(dir: &Path) -> Result<(), Error> {
    entered(dir).map(drop)
}

/// `keelstone shell`. Returns only if the command cannot be started.
///
/// # Errors
/// As [`enter`], or if the command cannot be started.
pub fn shell(arguments: &ShellArguments) -> Result<(), Error> {
    let (dir, spec, processes) = entered(&arguments.cluster.dir)?;
    if is_outside(&spec, &processes) {
        return Err(Error::Usage("the cluster is not running; `keelstone up` starts it".into()));
    }
    let shell = env::var_os("SHELL").unwrap_or("sh".into());
    let (program, words) = arguments.command.split_first().unwrap_or((&shell, &[]));
    let mut command = Command::new(program);
    let error = keelstone_env::private::with_usual_umask(|| {
        command.args(words).env("KUBECONFIG", dir.join("kubeconfig")).exec()
    });
    Err(Error::Usage(format!("cannot run {}: {error}", program.display())))
}

/// Removes a directory whose files belong to the user's subordinate IDs.
pub fn remove_files(dir: &Path) -> io::Result<()> {
    let remove = ["rm", "-rf", "--one-file-system", "--", &dir.to_string_lossy()];
    keelstone_programs::run("unshare", &[&USERS[..], &remove].concat(), "").map(drop)
}
