//! A run in network, mount and PID namespaces of its own: bridges and addresses are private, and whatever it
//! started ends with it, also after a failure.

use std::{
    ffi::OsStr,
    fs,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
};

use nix::{
    sched::{CloneFlags, unshare},
    unistd::{getegid, geteuid},
};

use crate::{Failure, Outcome, found, shell, sweep, work::Work};

/// Names the run's folder, and tells the inner process that it is inside.
const MARK: &str = "KEELSTONE_CHAOS_ISOLATED";
/// Below it every run has a folder for what it does not keep.
pub const WORK_ROOT: &str = "/var/tmp/keelstone-chaos";
/// Runs a command as the first process of new mount and PID namespaces. More options may follow.
pub(crate) const UNSHARE: [&str; 6] = ["unshare", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child=KILL"];
/// Named network namespaces are files in /run/netns, so a private one leaves nothing behind.
const PREPARE: &str = r#"ip link set lo up && mkdir -p /run/netns && mount -t tmpfs netns /run/netns || exit 2
exec "$@""#;

/// A command that runs `program` as the first process of new network, mount and PID namespaces. It needs root.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(UNSHARE[0]);
    command.args(&UNSHARE[1..]).args(["--net", "--", "sh", "-c", PREPARE, "sh"]).arg(program);
    command
}

/// Returns inside the namespaces; outside, the process is replaced by one inside.
///
/// # Errors
/// [`Failure::Impossible`]: not root, or a program is missing; one line says which.
pub fn enter() -> Outcome<Work> {
    if let Some(folder) = std::env::var_os(MARK) {
        return Ok(Work::taken_over(PathBuf::from(folder)));
    }
    require_root()?;
    require(&["unshare", "ip", "mount"])?;
    let root = Path::new(WORK_ROOT);
    let swept = sweep(root);
    if swept > 0 {
        eprintln!("removed what {swept} interrupted runs had left in {WORK_ROOT}");
    }
    let folder = Work::make(root)?.hand_over();
    let error = command(std::env::current_exe()?).args(std::env::args_os().skip(1)).env(MARK, folder).exec();
    Err(Failure::impossible(format!("unshare (of util-linux): {error}")))
}

/// # Errors
/// [`Failure::Impossible`] with all programs of `programs` that are not there.
pub fn require(programs: &[&str]) -> Outcome<()> {
    let missing: Vec<&str> = programs.iter().copied().filter(|p| found(p).is_none()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(Failure::impossible(format!("not installed: {}", missing.join(", "))))
}

pub(crate) fn require_root() -> Outcome<()> {
    geteuid().is_root().then_some(()).ok_or_else(|| Failure::impossible("this needs root: it makes namespaces"))
}

/// Moves this process, which must have only one thread, into a network with only loopback. Unlike [`enter`], it works
/// without root, through a user namespace.
///
/// # Errors
/// [`Failure::Impossible`]: the kernel refuses.
pub fn leave_network() -> Outcome<()> {
    let (user, group) = (geteuid(), getegid());
    let create = |flags| unshare(flags).map_err(|error| Failure::impossible(format!("creating a namespace: {error}")));
    if !user.is_root() {
        create(CloneFlags::CLONE_NEWUSER)?;
        fs::write("/proc/self/uid_map", format!("0 {user} 1"))?;
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/gid_map", format!("0 {group} 1"))?;
    }
    create(CloneFlags::CLONE_NEWNET)?;
    shell(&["ip", "link", "set", "lo", "up"]).map(drop)
}
