//! Slices of pods where systemd makes the cgroups: it undoes what others write, so it is asked, over its bus.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // runs systemd's own tool

use std::{io, process::Command};

use super::{Limits, files::weight};
use crate::constants::CPU_PERIOD_US;

const MANAGER: [&str; 3] =
    ["org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager"];
const NO_LIMIT: &str = "18446744073709551615";

/// Makes the slice at this path, if it is missing, with these limits.
///
/// # Errors
/// If systemd does not.
pub fn set(path: &str, limits: &Limits) -> io::Result<()> {
    let name = path.rsplit('/').next().unwrap_or_default();
    let properties = properties(limits);
    // A slice that is there already is changed.
    ask(&[&["StartTransientUnit", "ssa(sv)a(sa(sv))", name, "fail"][..], &words(&properties), &["0"]].concat())
        .or_else(|_| ask(&[&["SetUnitProperties", "sba(sv)", name, "true"][..], &words(&properties)].concat()))
}

/// Limits the processes and threads of a slice that [`set`] has made.
///
/// # Errors
/// If systemd does not.
pub fn limit_tasks(path: &str, tasks_max: u32) -> io::Result<()> {
    let name = path.rsplit('/').next().unwrap_or_default();
    ask(&["SetUnitProperties", "sba(sv)", name, "true", "1", "TasksMax", "t", &tasks_max.to_string()])
}

pub fn remove(path: &str) {
    let name = path.rsplit('/').next().unwrap_or_default();
    if let Err(error) = ask(&["StopUnit", "ss", name, "replace"]) {
        tracing::debug!(name, %error, "a pod's slice is not removed");
    }
}

fn ask(words: &[&str]) -> io::Result<()> {
    let output = Command::new("busctl").args(["--quiet", "call"]).args(MANAGER).args(words).output()?;
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned())),
    }
}

/// A list of names and values, each with its type, as `busctl` takes it.
fn words(properties: &[String]) -> Vec<&str> {
    properties.iter().map(String::as_str).collect()
}

fn properties(limits: &Limits) -> Vec<String> {
    let most = |value: i64| if value > 0 { value.to_string() } else { NO_LIMIT.to_owned() };
    let numbers = [
        ("CPUWeight", weight(limits.cpu_shares).to_string()),
        ("CPUQuotaPerSecUSec", most(limits.cpu_quota_us.saturating_mul(1_000_000 / CPU_PERIOD_US))),
        ("MemoryMax", most(limits.memory_bytes)),
    ];
    let count = numbers.len().to_string();
    std::iter::once(count).chain(numbers.into_iter().flat_map(|(name, v)| [name.into(), "t".into(), v])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_properties_of_the_slice() {
        let limits = Limits { cpu_shares: 1024, cpu_quota_us: 50_000, memory_bytes: 1 << 20 };
        let expected = "3 CPUWeight t 39 CPUQuotaPerSecUSec t 500000 MemoryMax t 1048576";
        assert_eq!(properties(&limits).join(" "), expected);
    }
}
