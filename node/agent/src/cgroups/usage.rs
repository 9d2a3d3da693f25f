//! A cgroup's usage of processors and memory, from the kernel's own counts.
#![allow(clippy::disallowed_methods)] // the kernel's interface

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use super::files::{ROOT, is_unified};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub cpu_ns: u64,
    /// The recent CPU usage, in nanocores; `None` before the second measurement.
    pub cpu_nano_cores: Option<u64>,
    /// The periods in which the cgroup was to run, and the periods in which its limit throttled it.
    pub cpu_periods: u64,
    pub cpu_throttled_periods: u64,
    pub cpu_throttled_ns: u64,
    pub memory_bytes: u64,
    /// The memory in use, without the pages that the kernel can drop at once.
    pub working_set_bytes: u64,
    pub rss_bytes: u64,
    pub cache_bytes: u64,
    pub swap_bytes: u64,
    pub page_faults: u64,
    pub major_page_faults: u64,
    pub processes: u64,
}

impl Usage {
    /// Works out the rate since an earlier measurement.
    pub fn compare(&mut self, before: &Self, passed_ns: u64) {
        let used_ns = u128::from(self.cpu_ns.saturating_sub(before.cpu_ns));
        let rate = (used_ns * 1_000_000_000).checked_div(u128::from(passed_ns));
        self.cpu_nano_cores = rate.map(|rate| u64::try_from(rate).unwrap_or(u64::MAX));
    }
}

/// A controller's folder of this cgroup.
pub(super) fn folder(controller: &str, path: &str) -> PathBuf {
    let inside = path.trim_start_matches('/');
    match is_unified() {
        true => Path::new(ROOT).join(inside),
        false => Path::new(ROOT).join(controller).join(inside),
    }
}

/// `None` if there is no such cgroup.
pub fn of(path: &str) -> Option<Usage> {
    let unified = is_unified();
    if !folder("memory", path).exists() {
        return None;
    }
    let read =
        |controller: &str, file: &str| fs::read_to_string(folder(controller, path).join(file)).unwrap_or_default();
    Some(match unified {
        true => unified_usage(|file| read("", file)),
        false => cgroup_v1_usage(read),
    })
}

pub(super) fn number(text: &str) -> u64 {
    text.trim().parse().unwrap_or(0)
}

/// Lines of a name and a number.
pub(super) fn table(text: &str) -> BTreeMap<&str, u64> {
    text.lines().filter_map(|line| line.split_once(' ')).map(|(name, value)| (name, number(value))).collect()
}

fn unified_usage(read: impl Fn(&str) -> String) -> Usage {
    let (cpu, memory) = (read("cpu.stat"), read("memory.stat"));
    let (cpu, memory) = (table(&cpu), table(&memory));
    let of = |table: &BTreeMap<&str, u64>, name: &str| table.get(name).copied().unwrap_or(0);
    let used = number(&read("memory.current"));
    Usage {
        cpu_ns: of(&cpu, "usage_usec").saturating_mul(1000),
        cpu_nano_cores: None,
        cpu_periods: of(&cpu, "nr_periods"),
        cpu_throttled_periods: of(&cpu, "nr_throttled"),
        cpu_throttled_ns: of(&cpu, "throttled_usec").saturating_mul(1000),
        memory_bytes: used,
        working_set_bytes: used.saturating_sub(of(&memory, "inactive_file")),
        rss_bytes: of(&memory, "anon"),
        cache_bytes: of(&memory, "file"),
        swap_bytes: number(&read("memory.swap.current")),
        page_faults: of(&memory, "pgfault"),
        major_page_faults: of(&memory, "pgmajfault"),
        processes: number(&read("pids.current")),
    }
}

fn cgroup_v1_usage(read: impl Fn(&str, &str) -> String) -> Usage {
    let (cpu, memory) = (read("cpu", "cpu.stat"), read("memory", "memory.stat"));
    let (cpu, memory) = (table(&cpu), table(&memory));
    let of = |table: &BTreeMap<&str, u64>, name: &str| table.get(name).copied().unwrap_or(0);
    let used = number(&read("memory", "memory.usage_in_bytes"));
    Usage {
        cpu_ns: number(&read("cpuacct", "cpuacct.usage")),
        cpu_nano_cores: None,
        cpu_periods: of(&cpu, "nr_periods"),
        cpu_throttled_periods: of(&cpu, "nr_throttled"),
        cpu_throttled_ns: of(&cpu, "throttled_time"),
        memory_bytes: used,
        working_set_bytes: used.saturating_sub(of(&memory, "total_inactive_file")),
        rss_bytes: of(&memory, "total_rss"),
        cache_bytes: of(&memory, "total_cache"),
        swap_bytes: of(&memory, "total_swap"),
        page_faults: of(&memory, "total_pgfault"),
        major_page_faults: of(&memory, "total_pgmajfault"),
        processes: number(&read("pids", "pids.current")),
    }
}

/// The cgroups below this one.
pub fn children(path: &str) -> Vec<String> {
    let entries = fs::read_dir(folder("memory", path)).into_iter().flatten().flatten();
    let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    folders.map(|entry| format!("{}/{}", path.trim_end_matches('/'), entry.file_name().to_string_lossy())).collect()
}

/// A process in this cgroup itself.
pub fn process(path: &str) -> Option<u32> {
    let list = fs::read_to_string(folder("memory", path).join("cgroup.procs")).ok()?;
    list.lines().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_count_the_same() {
        let unified = unified_usage(|file| {
            let text = match file {
                "cpu.stat" => "usage_usec 5000\nnr_periods 7\nnr_throttled 2\nthrottled_usec 30\n",
                "memory.stat" => "anon 10\nfile 30\ninactive_file 20\npgfault 4\npgmajfault 1\n",
                "memory.current" => "100\n",
                "memory.swap.current" => "5\n",
                "pids.current" => "3\n",
                _ => "",
            };
            text.to_owned()
        });
        let split = cgroup_v1_usage(|_, file| {
            let text = match file {
                "cpu.stat" => "nr_periods 7\nnr_throttled 2\nthrottled_time 30000\n",
                "cpuacct.usage" => "5000000\n",
                "memory.stat" => {
                    "cache 1\ntotal_cache 30\ntotal_rss 10\ntotal_swap 5\ntotal_inactive_file 20\n\
                     total_pgfault 4\ntotal_pgmajfault 1\n"
                }
                "memory.usage_in_bytes" => "100\n",
                "pids.current" => "3\n",
                _ => "",
            };
            text.to_owned()
        });
        assert_eq!(unified, split);
        assert_eq!((unified.cpu_ns, unified.working_set_bytes), (5_000_000, 80));
    }
}
