//! The kernel's files of cgroups, in the one hierarchy (version 2) or in one for each controller (version 1).
#![allow(clippy::disallowed_methods)] // the kernel's interface

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::LazyLock,
};

use super::Limits;
use crate::constants::CPU_PERIOD_US;

pub const ROOT: &str = "/sys/fs/cgroup";
const CONTROLLERS: [&str; 2] = ["cpu", "memory"];

pub fn is_unified() -> bool {
    // Asked for each file of each cgroup; it changes only with a reboot.
    static IS_UNIFIED: LazyLock<bool> = LazyLock::new(|| Path::new(ROOT).join("cgroup.controllers").exists());
    *IS_UNIFIED
}

/// The machine counts swap for each cgroup.
pub fn has_swap_limits() -> bool {
    let of_own = || {
        let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let path = own.lines().find_map(|l| l.strip_prefix("0::/")).unwrap_or_default().to_owned();
        Path::new(ROOT).join(path).join("memory.swap.max").exists()
    };
    match is_unified() {
        // The topmost cgroup has no limits.
        true => of_own() || Path::new(ROOT).join("system.slice/memory.swap.max").exists(),
        false => Path::new(ROOT).join("memory/memory.memsw.limit_in_bytes").exists(),
    }
}

/// As the runtime's contract names them: `2MB`, `1GB`. None where they are not counted.
pub fn huge_page_sizes() -> Vec<String> {
    let controllers = fs::read_to_string(Path::new(ROOT).join("cgroup.controllers")).unwrap_or_default();
    if !controllers.split_whitespace().any(|c| c == "hugetlb") && !Path::new(ROOT).join("hugetlb").exists() {
        return Vec::new();
    }
    let folders = fs::read_dir("/sys/kernel/mm/hugepages").into_iter().flatten().flatten();
    let names = folders.map(|f| f.file_name().to_string_lossy().into_owned());
    let sizes = names.filter_map(|n| n.strip_prefix("hugepages-")?.strip_suffix("kB")?.parse::<u64>().ok());
    sizes.map(huge_page_name).collect()
}

/// A size of pages as it stands in the names of the kernel's files.
pub fn huge_page_name(kib: u64) -> String {
    match kib {
        0..1024 => format!("{kib}KB"),
        1024..1_048_576 => format!("{}MB", kib >> 10),
        _ => format!("{}GB", kib >> 20),
    }
}

/// Makes the cgroup, if it is missing, with these limits.
///
/// # Errors
/// If the kernel refuses one. The others are set.
pub fn set(path: &str, limits: &Limits) -> io::Result<()> {
    set_below(Path::new(ROOT), is_unified(), path, limits)
}

fn set_below(root: &Path, unified: bool, path: &str, limits: &Limits) -> io::Result<()> {
    let inside = path.trim_start_matches('/');
    let mut result = Ok(());
    let mut note = |done: io::Result<()>| {
        if result.is_ok() {
            result = done;
        }
    };
    if unified {
        note(make_unified(root, Path::new(inside), &CONTROLLERS));
    }
    for (controller, file, value) in values(limits, unified) {
        let dir = if unified { root.join(inside) } else { root.join(controller).join(inside) };
        note(fs::create_dir_all(&dir).and_then(|()| fs::write(dir.join(file), value)));
    }
    result
}

/// Children get a controller only if each cgroup above hands it down.
pub fn make_unified(root: &Path, inside: &Path, controllers: &[&str]) -> io::Result<()> {
    let mut dir = root.to_owned();
    for part in inside {
        for controller in controllers {
            fs::write(dir.join("cgroup.subtree_control"), format!("+{controller}"))?;
        }
        dir.push(part);
        fs::create_dir_all(&dir)?;
    }
    Ok(())
}

/// Controller, file, text.
fn values(limits: &Limits, unified: bool) -> Vec<(&'static str, &'static str, String)> {
    let most = |value: i64, none: &str| if value > 0 { value.to_string() } else { none.to_owned() };
    match unified {
        true => vec![
            ("cpu", "cpu.weight", weight(limits.cpu_shares).to_string()),
            ("cpu", "cpu.max", format!("{} {CPU_PERIOD_US}", most(limits.cpu_quota_us, "max"))),
            ("memory", "memory.max", most(limits.memory_bytes, "max")),
        ],
        false => vec![
            ("cpu", "cpu.shares", limits.cpu_shares.to_string()),
            ("cpu", "cpu.cfs_quota_us", most(limits.cpu_quota_us, "-1")),
            ("memory", "memory.limit_in_bytes", most(limits.memory_bytes, "-1")),
        ],
    }
}

/// Shares from 2 to 262144 as weights from 1 to 10000.
pub fn weight(shares: i64) -> i64 {
    1 + (shares.clamp(2, 262_144) - 2) * 9999 / 262_142
}

/// Where a class's weight is, with the least and the most that it can be.
fn weight_file(class: &str) -> (PathBuf, &'static str, i64, i64) {
    let inside = class.trim_start_matches('/');
    match is_unified() {
        true => (Path::new(ROOT).join(inside), "cpu.weight", 1, 10_000),
        false => (Path::new(ROOT).join("cpu").join(inside), "cpu.shares", 2, 262_144),
    }
}

fn of_pods(dir: &Path, file: &str) -> io::Result<i64> {
    let pods = fs::read_dir(dir)?.flatten().filter(|entry| entry.path().is_dir());
    Ok(pods.filter_map(|pod| fs::read_to_string(pod.path().join(file)).ok()?.trim().parse::<i64>().ok()).sum())
}

/// Gives a class of pods as much as its pods have together.
///
/// # Errors
/// If the kernel refuses.
pub fn balance(class: &str) -> io::Result<()> {
    let (dir, file, least, most) = weight_file(class);
    fs::write(dir.join(file), of_pods(&dir, file)?.clamp(least, most).to_string())
}

/// The sum of the CPU weights of a class's pods, as shares.
///
/// # Errors
/// If the kernel does not tell.
pub fn shares_of_pods(class: &str) -> io::Result<i64> {
    let (dir, file, _, _) = weight_file(class);
    let sum = of_pods(&dir, file)?;
    Ok(if is_unified() { 2 + (sum - 1).max(0) * 262_142 / 9999 } else { sum })
}

pub fn exists(path: &str) -> bool {
    let inside = path.trim_start_matches('/');
    Path::new(ROOT).join(inside).exists() || Path::new(ROOT).join("cpu").join(inside).exists()
}

/// Removes an empty cgroup.
pub fn remove(path: &str) {
    let inside = path.trim_start_matches('/');
    let controllers = fs::read_dir(ROOT).into_iter().flatten().flatten().map(|e| e.path());
    for hierarchy in std::iter::once(PathBuf::from(ROOT)).chain(controllers) {
        // Never more than a folder without children or processes: the kernel refuses others.
        let _ = fs::remove_dir(hierarchy.join(inside));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits { cpu_shares: 512, cpu_quota_us: 50_000, memory_bytes: 0 };

    fn written(unified: bool) -> Vec<(String, String)> {
        let root = tempfile::tempdir().unwrap();
        set_below(root.path(), unified, "/kubepods/pod1", &LIMITS).unwrap();
        let mut found = Vec::new();
        let mut folders = vec![root.path().to_owned()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).unwrap().flatten() {
                match entry.path().is_dir() {
                    true => folders.push(entry.path()),
                    false => {
                        let path = entry.path().strip_prefix(root.path()).unwrap().display().to_string();
                        found.push((path, fs::read_to_string(entry.path()).unwrap()));
                    }
                }
            }
        }
        found.sort();
        found
    }

    #[test]
    fn sizes_of_huge_pages_have_the_kernels_names() {
        assert_eq!([64, 1024, 2048, 512 << 10, 1 << 20].map(huge_page_name), ["64KB", "1MB", "2MB", "512MB", "1GB"]);
    }

    #[test]
    fn limits_are_written_in_both_versions() {
        let pairs = |list: &[(&str, &str)]| -> Vec<(String, String)> {
            list.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect()
        };
        assert_eq!(
            written(false),
            pairs(&[
                ("cpu/kubepods/pod1/cpu.cfs_quota_us", "50000"),
                ("cpu/kubepods/pod1/cpu.shares", "512"),
                ("memory/kubepods/pod1/memory.limit_in_bytes", "-1"),
            ])
        );
        assert_eq!(
            written(true),
            pairs(&[
                ("cgroup.subtree_control", "+memory"),
                ("kubepods/cgroup.subtree_control", "+memory"),
                ("kubepods/pod1/cpu.max", "50000 100000"),
                ("kubepods/pod1/cpu.weight", "20"),
                ("kubepods/pod1/memory.max", "max"),
            ])
        );
        assert_eq!([weight(2), weight(1024), weight(262_144)], [1, 39, 10_000]);
    }
}
