//! The machine's memory, processes and disks.

use std::path::Path;

use keelstone_env::Env;

use crate::{
    agent::Shared,
    disk::{self, Disk},
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    pub total_bytes: u64,
    /// Reserved for huge pages, whether in use or not. It is neither free nor in the working set.
    pub huge_pages_bytes: u64,
    free_bytes: u64,
    /// The pages of programs and of files.
    used_bytes: u64,
    /// Caches that the kernel drops when memory is needed.
    reclaimable_bytes: u64,
    /// Files in memory that nobody has used lately.
    idle_files_bytes: u64,
    pub swap_used_bytes: u64,
    pub swap_free_bytes: u64,
}

impl Memory {
    /// Reads `/proc/meminfo`.
    pub fn parse(text: &str) -> Self {
        let of = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
            line.and_then(|l| l.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0).saturating_mul(1024)
        };
        Self {
            total_bytes: of("MemTotal"),
            huge_pages_bytes: of("Hugetlb"),
            free_bytes: of("MemFree"),
            used_bytes: ["AnonPages", "Buffers", "Cached", "SwapCached"]
                .map(of)
                .into_iter()
                .fold(0, u64::saturating_add),
            reclaimable_bytes: of("SReclaimable"),
            idle_files_bytes: of("Inactive(file)"),
            swap_used_bytes: of("SwapTotal").saturating_sub(of("SwapFree")),
            swap_free_bytes: of("SwapFree"),
        }
    }

    /// As the kubelet counts: without the kernel's own memory.
    pub fn used_bytes(&self) -> u64 {
        self.used_bytes
    }

    pub fn working_set_bytes(&self) -> u64 {
        self.used_bytes().saturating_sub(self.idle_files_bytes)
    }

    /// The memory that pods can still get. The kubelet counts all of the kernel's own as available, and so may evict too late.
    pub fn available_bytes(&self) -> u64 {
        self.free_bytes.saturating_add(self.idle_files_bytes).saturating_add(self.reclaimable_bytes)
    }
}

/// The machine's process IDs, which threads need too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Processes {
    pub max: u64,
    pub count: u64,
}

impl Processes {
    pub fn read(env: &Env) -> Self {
        Self::parse(&read(env, "/proc/sys/kernel/pid_max"), &read(env, "/proc/loadavg"))
    }

    /// The kernel writes the load as `0.1 0.2 0.3 running/all last`.
    fn parse(max: &str, load: &str) -> Self {
        let count = load.split_whitespace().nth(3).and_then(|field| field.split_once('/')?.1.parse().ok());
        Self { max: max.trim().parse().unwrap_or(0), count: count.unwrap_or(0) }
    }
}

/// A file of the kernel; empty if there is none.
pub fn read(env: &Env, path: &str) -> String {
    String::from_utf8_lossy(&env.disk().read(path.as_ref()).unwrap_or_default()).into_owned()
}

/// The disk of the agent, and that of images.
pub async fn disks(shared: &Shared) -> [Disk; 2] {
    let own = disk::of(&shared.env, &shared.config.root_dir).await.unwrap_or_default();
    let folder = match shared.runtime.images() {
        Some(images) => images.folder().await.ok().flatten(),
        None => None,
    };
    let of_images = match folder.as_deref().map(Path::to_owned) {
        Some(folder) => disk::of(&shared.env, &folder).await.unwrap_or(own),
        None => own,
    };
    [own, of_images]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_table_is_read() {
        let text = "MemTotal: 100 kB\nMemFree: 20 kB\nInactive: 50 kB\nInactive(file): 30 kB\nSwapTotal: 9 kB\n\
                    SwapFree: 4 kB\nAnonPages: 25 kB\nBuffers: 2 kB\nCached: 37 kB\nSwapCached: 1 kB\nSReclaimable: 10 kB\n";
        let memory = Memory::parse(text);
        assert_eq!((memory.working_set_bytes(), memory.available_bytes()), (35 << 10, 60 << 10));
        assert_eq!(memory.swap_used_bytes, 5 << 10);
        let with_huge_pages = Memory::parse(&format!("{text}Hugepagesize: 2 kB\nHugetlb: 4 kB\n"));
        assert_eq!((with_huge_pages.huge_pages_bytes, with_huge_pages.available_bytes()), (4 << 10, 60 << 10));
    }

    #[test]
    fn the_kernel_tells_how_many_processes_there_can_be() {
        assert_eq!(Processes::parse("32768\n", "0.00 0.01 0.05 2/768 9999\n"), Processes { max: 32_768, count: 768 });
    }
}
