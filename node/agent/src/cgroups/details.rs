//! What the kernel says of a cgroup in addition to its `usage`: its limits, rarer counters, and pressure.
#![allow(clippy::disallowed_methods)] // the kernel's interface

use std::fs;

use super::{
    files::is_unified,
    usage::{folder, number, table},
};

/// Version 1 shows "no limit" as a number above this one.
const LIMIT_MAX: u64 = 1 << 62;
/// The unit of `cpuacct.stat`.
const TICK_NS: u64 = 10_000_000;

/// A limit is `None` where the cgroup has none.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Details {
    pub cpu_user_ns: u64,
    pub cpu_system_ns: u64,
    pub cpu_shares: u64,
    pub cpu_period_us: u64,
    pub cpu_quota_us: Option<u64>,
    pub memory_limit_bytes: Option<u64>,
    pub memory_reservation_bytes: Option<u64>,
    /// In version 1, of memory and swap together.
    pub swap_limit_bytes: Option<u64>,
    pub memory_peak_bytes: u64,
    pub mapped_file_bytes: u64,
    pub active_file_bytes: u64,
    pub inactive_file_bytes: u64,
    /// How often the memory has reached its limit.
    pub memory_limit_hits: u64,
    pub oom_kills: u64,
    pub threads_max: Option<u64>,
    /// Only version 2 has these.
    pub cpu_pressure: Option<Pressure>,
    pub memory_pressure: Option<Pressure>,
    pub io_pressure: Option<Pressure>,
}

/// Pressure stall information: the time in which some tasks, or all of them, have waited for a resource.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Pressure {
    pub some: Stall,
    pub full: Stall,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Stall {
    pub total_us: u64,
    /// Percentages of the last 10, 60 and 300 seconds.
    pub averages: [f64; 3],
}

/// Blocks.
pub fn of(path: &str) -> Details {
    let read =
        |controller: &str, file: &str| fs::read_to_string(folder(controller, path).join(file)).unwrap_or_default();
    match is_unified() {
        true => unified(|file| read("", file)),
        false => split(read),
    }
}

fn limit(text: &str) -> Option<u64> {
    text.trim().parse().ok().filter(|limit| (1..LIMIT_MAX).contains(limit))
}

fn field(text: &str, name: &str) -> u64 {
    table(text).get(name).copied().unwrap_or(0)
}

fn pressure(text: &str) -> Option<Pressure> {
    let stall = |kind: &str| {
        let line = text.lines().find(|line| line.starts_with(kind))?;
        let value = |name: &str| line.split(' ').find_map(|pair| pair.strip_prefix(name)).unwrap_or_default();
        let averages = ["avg10=", "avg60=", "avg300="].map(|name| value(name).parse().unwrap_or(0.0));
        Some(Stall { total_us: number(value("total=")), averages })
    };
    // Older kernels have no line `full` for the CPU.
    Some(Pressure { some: stall("some")?, full: stall("full").unwrap_or_default() })
}

fn unified(read: impl Fn(&str) -> String) -> Details {
    let [cpu, cpu_max, memory, events] = ["cpu.stat", "cpu.max", "memory.stat", "memory.events"].map(&read);
    let (quota, period) = cpu_max.split_once(' ').unwrap_or_default();
    let weight = limit(&read("cpu.weight")).map(|weight| weight.min(10_000));
    Details {
        cpu_user_ns: field(&cpu, "user_usec").saturating_mul(1000),
        cpu_system_ns: field(&cpu, "system_usec").saturating_mul(1000),
        // The inverse of `files::weight`.
        cpu_shares: weight.map_or(0, |weight| 2 + (weight - 1) * 262_142 / 9_999),
        cpu_period_us: number(period),
        cpu_quota_us: limit(quota),
        memory_limit_bytes: limit(&read("memory.max")),
        memory_reservation_bytes: limit(&read("memory.min")),
        swap_limit_bytes: read("memory.swap.max").trim().parse().ok(),
        memory_peak_bytes: number(&read("memory.peak")),
        mapped_file_bytes: field(&memory, "file_mapped"),
        active_file_bytes: field(&memory, "active_file"),
        inactive_file_bytes: field(&memory, "inactive_file"),
        memory_limit_hits: field(&events, "max"),
        oom_kills: field(&events, "oom_kill"),
        threads_max: limit(&read("pids.max")),
        cpu_pressure: pressure(&read("cpu.pressure")),
        memory_pressure: pressure(&read("memory.pressure")),
        io_pressure: pressure(&read("io.pressure")),
    }
}

fn split(read: impl Fn(&str, &str) -> String) -> Details {
    let (cpu, memory) = (read("cpuacct", "cpuacct.stat"), read("memory", "memory.stat"));
    Details {
        cpu_user_ns: field(&cpu, "user").saturating_mul(TICK_NS),
        cpu_system_ns: field(&cpu, "system").saturating_mul(TICK_NS),
        cpu_shares: number(&read("cpu", "cpu.shares")),
        cpu_period_us: number(&read("cpu", "cpu.cfs_period_us")),
        cpu_quota_us: limit(&read("cpu", "cpu.cfs_quota_us")),
        memory_limit_bytes: limit(&read("memory", "memory.limit_in_bytes")),
        memory_reservation_bytes: limit(&read("memory", "memory.soft_limit_in_bytes")),
        swap_limit_bytes: limit(&read("memory", "memory.memsw.limit_in_bytes")),
        memory_peak_bytes: number(&read("memory", "memory.max_usage_in_bytes")),
        mapped_file_bytes: field(&memory, "total_mapped_file"),
        active_file_bytes: field(&memory, "total_active_file"),
        inactive_file_bytes: field(&memory, "total_inactive_file"),
        memory_limit_hits: number(&read("memory", "memory.failcnt")),
        oom_kills: field(&read("memory", "memory.oom_control"), "oom_kill"),
        threads_max: limit(&read("pids", "pids.max")),
        ..Details::default()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn both_versions_say_the_same(
            [user, system, peak, mapped, active, inactive, hits, kills] in prop::array::uniform8(0..1_u64 << 30),
            [quota, bytes, reserved, threads] in prop::array::uniform4(prop::option::of(1..1_u64 << 40)),
        ) {
            let or = |limit: Option<u64>, none: &str| limit.map_or(none.to_owned(), |limit| limit.to_string());
            let second = unified(|file| match file {
                "cpu.stat" => format!("user_usec {}\nsystem_usec {}\n", user * 10_000, system * 10_000),
                "cpu.max" => format!("{} 100000\n", or(quota, "max")),
                "cpu.weight" => "10000\n".into(),
                "memory.max" => or(bytes, "max") + "\n",
                "memory.min" => or(reserved, "0"),
                "memory.swap.max" => "max\n".into(),
                "memory.peak" => peak.to_string(),
                "memory.stat" => format!("file_mapped {mapped}\ninactive_file {inactive}\nactive_file {active}\n"),
                "memory.events" => format!("high 1\nmax {hits}\noom 1\noom_kill {kills}\n"),
                "pids.max" => or(threads, "max"),
                _ => String::new(),
            });
            let none = "9223372036854771712\n";
            let first = split(|_, file| match file {
                "cpuacct.stat" => format!("user {user}\nsystem {system}\n"),
                "cpu.shares" => "262144\n".into(),
                "cpu.cfs_period_us" => "100000\n".into(),
                "cpu.cfs_quota_us" => or(quota, "-1"),
                "memory.limit_in_bytes" => or(bytes, none),
                "memory.soft_limit_in_bytes" => or(reserved, none),
                "memory.max_usage_in_bytes" => peak.to_string(),
                "memory.stat" => {
                    format!("total_mapped_file {mapped}\ntotal_inactive_file {inactive}\ntotal_active_file {active}\n")
                }
                "memory.failcnt" => hits.to_string(),
                "memory.oom_control" => format!("oom_kill_disable 0\nunder_oom 0\noom_kill {kills}\n"),
                "pids.max" => or(threads, "max"),
                _ => none.into(),
            });
            prop_assert_eq!((first.cpu_quota_us, first.memory_limit_bytes, first.oom_kills), (quota, bytes, kills));
            prop_assert_eq!(first, second);
        }
    }

    #[test]
    fn pressure_is_read_where_the_kernel_has_it() {
        let some = Stall { total_us: 70, averages: [1.5, 0.25, 0.0] };
        let line = "some avg10=1.50 avg60=0.25 avg300=0.00 total=70\n";
        assert_eq!(pressure(line), Some(Pressure { some, full: Stall::default() }));
        let both = pressure(&format!("{line}full avg10=0.00 avg60=0.00 avg300=2.00 total=9\n"));
        assert_eq!(both.unwrap().full, Stall { total_us: 9, averages: [0.0, 0.0, 2.0] });
        assert_eq!(pressure(""), None);
    }
}
