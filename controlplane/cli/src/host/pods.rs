//! Ends the processes of a node's pods by their cgroups, without the container runtime.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use keelstone_agent::cgroups::{Driver, Qos};
use keelstone_env::eventually_blocking;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use super::{AGENT_UNIT, installed, names_in, require_root, service::Service};
use crate::failure::Failure;

const CGROUPS: &str = "/sys/fs/cgroup";
/// Between SIGTERM and SIGKILL: the default of `terminationGracePeriodSeconds`.
const GRACE: Duration = Duration::from_secs(30);
/// A process that outlasts SIGKILL by this time hangs in the kernel.
const KILLED_TIME_MAX: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(100);

/// `keelstone stop-pods`, which systemd runs at a shutdown.
pub fn run() -> Result<(), Failure> {
    require_root("it terminates the pods of this node")?;
    installed(AGENT_UNIT)?.map_or(Ok(()), |agent| stop(&agent).map(drop))
}

/// The cgroups that hold all pods of this agent, by either driver and in every hierarchy, each before those inside it.
pub fn cgroups(agent: &Service) -> Vec<PathBuf> {
    let root = Path::new(CGROUPS);
    let hierarchies = names_in(root).into_iter().map(|name| root.join(name)).filter(|path| !path.is_symlink());
    let hierarchies: Vec<PathBuf> =
        if root.join("cgroup.controllers").exists() { vec![root.to_owned()] } else { hierarchies.collect() };
    let parent = agent.value("cgroup-parent");
    let tops = [Driver::Cgroupfs, Driver::Systemd].map(|driver| driver.of_class(&parent, Qos::Guaranteed));
    let mut found: Vec<PathBuf> =
        hierarchies.iter().flat_map(|all| tops.iter().map(|top| all.join(top.trim_start_matches('/')))).collect();
    found.retain(|cgroup| cgroup.is_dir());
    let mut at = 0;
    while let Some(next) = found.get(at).cloned() {
        found.extend(names_in(&next).iter().map(|name| next.join(name)).filter(|inside| inside.is_dir()));
        at += 1;
    }
    found
}

/// Sends SIGTERM to every process, and SIGKILL once none is left that could react to it. Returns how many there were.
pub fn stop(agent: &Service) -> Result<usize, Failure> {
    let processes = || {
        let lists =
            cgroups(agent).into_iter().filter_map(|cgroup| fs::read_to_string(cgroup.join("cgroup.procs")).ok());
        let mut pids: Vec<i32> = lists.collect::<String>().lines().filter_map(|pid| pid.parse().ok()).collect();
        // Those of another PID namespace are listed as 0, which `kill` takes for this process' group.
        pids.retain(|pid| *pid > 0);
        pids.sort_unstable();
        pids.dedup();
        pids
    };
    let signal = |pids: &[i32], signal| {
        for pid in pids {
            // It may have ended meanwhile.
            let _ = kill(Pid::from_raw(*pid), signal);
        }
    };
    let all = processes();
    signal(&all, Signal::SIGTERM);
    let status = |pid: &i32| fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let _ = eventually_blocking(GRACE, POLL, || !processes().iter().any(|pid| handles_sigterm(&status(pid))));
    let are_gone = eventually_blocking(KILLED_TIME_MAX, POLL, || {
        let left = processes();
        signal(&left, Signal::SIGKILL);
        left.is_empty()
    });
    match are_gone {
        true => Ok(all.len()),
        false => {
            Err(Failure::Failed(format!("the pod processes {:?} survived SIGKILL; reboot the machine", processes())))
        }
    }
}

/// Whether /proc/PID/status shows a handler for SIGTERM, or that it is blocked to be read later. The first process of a
/// container does not even get the signal otherwise.
fn handles_sigterm(status: &str) -> bool {
    let masks = status.lines().filter_map(|line| line.strip_prefix("SigCgt:").or_else(|| line.strip_prefix("SigBlk:")));
    let bit = 1 << (Signal::SIGTERM as u32 - 1);
    masks.filter_map(|mask| u64::from_str_radix(mask.trim(), 16).ok()).any(|mask| mask & bit != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_process_that_can_react_to_sigterm_is_waited_for() {
        assert!(handles_sigterm("SigBlk:\t0000000000000000\nSigCgt:\t0000000000014002\n"));
        assert!(handles_sigterm("SigBlk:\t0000000000004000\nSigCgt:\t0000000000000000\n"));
        assert!(!handles_sigterm("SigIgn:\t0000000000004000\nSigCgt:\t0000000000010002\n") && !handles_sigterm(""));
    }
}
