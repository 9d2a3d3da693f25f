//! The resource usage of the node and its pods at this moment.
#![allow(clippy::disallowed_methods)] // the kernel's interface

use std::{collections::BTreeMap, fs};

use keelstone_client::Object;

use super::machine::Memory;
use crate::{
    agent::Shared,
    cgroups::{
        disks::{self, DiskIo},
        usage::{self, Usage},
    },
    disk::{self, Disk, Size},
    runtime::PodIdentity,
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Interface {
    pub name: String,
    pub received_bytes: u64,
    pub received_packets: u64,
    pub received_errors: u64,
    pub received_drops: u64,
    pub sent_bytes: u64,
    pub sent_packets: u64,
    pub sent_errors: u64,
    pub sent_drops: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerUsage {
    pub name: String,
    pub id: String,
    pub image: String,
    pub cgroup: String,
    pub started_unix_ns: i64,
    pub usage: Usage,
    /// What the container has written in its own layer.
    pub layer: Size,
    pub disks: BTreeMap<String, DiskIo>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodUsage {
    pub pod: PodIdentity,
    pub cgroup: String,
    pub started_unix_ns: i64,
    pub usage: Usage,
    /// None on the host's network: they would be the host's.
    pub interfaces: Vec<Interface>,
    pub containers: Vec<ContainerUsage>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeUsage {
    pub time_unix_ns: i64,
    /// When the machine was started.
    pub booted_unix_s: i64,
    /// Of the node's own cgroup if it has one, as several nodes may be on one machine; else of the machine.
    pub usage: Usage,
    pub cgroup: String,
    /// The agent's process, as `kubelet`, and all pods together, as `pods`.
    pub system: Vec<ContainerUsage>,
    pub memory_total_bytes: u64,
    pub huge_pages_bytes: u64,
    pub swap_free_bytes: u64,
    pub cores: u64,
    pub pods: Vec<PodUsage>,
    /// The file systems of the claims with local volumes, by namespace and name.
    pub local_claims: BTreeMap<(String, String), Disk>,
}

impl NodeUsage {
    pub fn pod(&self, uid: &str) -> Option<&PodUsage> {
        self.pods.iter().find(|pod| pod.pod.uid == uid)
    }

    /// Works out how much processor time was used per second since an earlier measurement.
    pub fn compare(&mut self, before: &Self) {
        let passed_ns = u64::try_from(self.time_unix_ns.saturating_sub(before.time_unix_ns)).unwrap_or(0);
        self.usage.compare(&before.usage, passed_ns);
        let compare_all = |containers: &mut [ContainerUsage], before: &[ContainerUsage]| {
            for container in containers {
                if let Some(old) = before.iter().find(|old| old.id == container.id) {
                    container.usage.compare(&old.usage, passed_ns);
                }
            }
        };
        compare_all(&mut self.system, &before.system);
        for pod in &mut self.pods {
            let Some(old) = before.pod(&pod.pod.uid) else { continue };
            pod.usage.compare(&old.usage, passed_ns);
            compare_all(&mut pod.containers, &old.containers);
        }
    }
}

/// The facts about a pod that are known before the kernel is asked.
struct PodToMeasure {
    usage: PodUsage,
    on_host: bool,
}

pub async fn measure(shared: &Shared) -> NodeUsage {
    let layers = shared.runtime.layers().await.unwrap_or_default();
    let (mut to_measure, mut local_claims) = (Vec::new(), BTreeMap::new());
    for pod in shared.pods() {
        let Some(sandbox) = shared.sandboxes_of(pod.uid()).into_iter().find(|s| s.ready) else { continue };
        let Ok(Some(cgroup)) = shared.runtime.cgroup(&pod).await else { continue };
        for (claim, path) in shared.volumes.local_claims(&pod) {
            let disk = disk::of(&shared.env, &path).await;
            local_claims.extend(disk.map(|disk| ((pod.namespace().to_owned(), claim), disk)));
        }
        let running = sandbox.containers.iter().filter(|c| c.is_running());
        let containers = running.map(|c| {
            let id = c.id.split_once("://").map_or(c.id.as_str(), |(_, id)| id).to_owned();
            let (bytes, inodes) = layers.get(&id).copied().unwrap_or_default();
            ContainerUsage {
                name: c.name.clone(),
                id,
                image: c.image.clone(),
                started_unix_ns: c.started_unix_ns,
                layer: Size { bytes, inodes },
                ..ContainerUsage::default()
            }
        });
        let containers = containers.collect();
        let (pod_id, started_unix_ns) = (sandbox.pod.clone(), sandbox.created_unix_ns);
        let usage = PodUsage { pod: pod_id, cgroup, started_unix_ns, containers, ..PodUsage::default() };
        to_measure.push(PodToMeasure { usage, on_host: pod.spec.as_ref().and_then(|s| s.host_network) == Some(true) });
    }
    let (env, own) = (shared.env.clone(), shared.runtime.node_cgroup().to_owned());
    let of_pods = shared.runtime.pods_cgroup().await;
    NodeUsage { local_claims, ..shared.env.offload(move || measured(&env, &own, of_pods, to_measure)).await }
}

fn system(pods_cgroup: Option<String>, booted_unix_s: i64) -> Vec<ContainerUsage> {
    let named = |name: &str, started_unix_ns, usage| ContainerUsage {
        name: name.into(),
        id: name.into(),
        started_unix_ns,
        usage,
        ..ContainerUsage::default()
    };
    // Not its cgroup, which the agent may share with a login session or a whole machine.
    let agent = keelstone_env::process_stats().map(|stats| {
        let (cpu_ns, bytes) = ((stats.cpu_s * 1e9) as u64, stats.resident_bytes);
        let usage =
            Usage { cpu_ns, memory_bytes: bytes, working_set_bytes: bytes, rss_bytes: bytes, ..Usage::default() };
        named("kubelet", (stats.start_time_s * 1e9) as i64, usage)
    });
    let pods = pods_cgroup.and_then(|cgroup| {
        let usage = usage::of(&cgroup)?;
        Some(ContainerUsage { cgroup, ..named("pods", booted_unix_s.saturating_mul(1_000_000_000), usage) })
    });
    agent.into_iter().chain(pods).collect()
}

fn measured(
    env: &keelstone_env::Env,
    own_cgroup: &str,
    pods_cgroup: Option<String>,
    to_measure: Vec<PodToMeasure>,
) -> NodeUsage {
    let since = env.wall_now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let memory = Memory::parse(&fs::read_to_string("/proc/meminfo").unwrap_or_default());
    let usage = match usage::of(own_cgroup).filter(|_| !own_cgroup.is_empty()) {
        Some(usage) => usage,
        // The topmost cgroup does not count all of the machine's memory.
        None => Usage {
            memory_bytes: memory.used_bytes(),
            working_set_bytes: memory.working_set_bytes(),
            swap_bytes: memory.swap_used_bytes,
            ..usage::of("/").unwrap_or_default()
        },
    };
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    let booted = stat.lines().find_map(|line| line.strip_prefix("btime ")?.trim().parse().ok());
    NodeUsage {
        time_unix_ns: i64::try_from(since.as_nanos()).unwrap_or(i64::MAX),
        booted_unix_s: booted.unwrap_or(0),
        usage,
        cgroup: own_cgroup.to_owned(),
        system: system(pods_cgroup, booted.unwrap_or(0)),
        memory_total_bytes: memory.total_bytes,
        huge_pages_bytes: memory.huge_pages_bytes,
        swap_free_bytes: memory.swap_free_bytes,
        cores: std::thread::available_parallelism().map_or(1, |n| n.get() as u64),
        pods: to_measure.into_iter().map(measured_pod).collect(),
        local_claims: BTreeMap::new(),
    }
}

fn measured_pod(to_measure: PodToMeasure) -> PodUsage {
    let mut pod = to_measure.usage;
    pod.usage = usage::of(&pod.cgroup).unwrap_or_default();
    let children = usage::children(&pod.cgroup);
    for container in &mut pod.containers {
        // Runtimes put different words around the id.
        if let Some(own) = children.iter().find(|path| path.contains(&container.id)) {
            container.usage = usage::of(own).unwrap_or_default();
            container.disks = disks::of(own);
            container.cgroup.clone_from(own);
        }
    }
    let process = children.iter().find_map(|path| usage::process(path)).filter(|_| !to_measure.on_host);
    let table = process.and_then(|pid| fs::read_to_string(format!("/proc/{pid}/net/dev")).ok());
    pod.interfaces = table.map(|text| interfaces(&text)).unwrap_or_default();
    pod
}

/// The lines of `/proc/net/dev`, without the loopback.
pub(super) fn interfaces(table: &str) -> Vec<Interface> {
    let lines = table.lines().filter_map(|line| line.split_once(':'));
    let all = lines.map(|(name, counts)| {
        let counts: Vec<u64> = counts.split_whitespace().filter_map(|n| n.parse().ok()).collect();
        let at = |index: usize| counts.get(index).copied().unwrap_or(0);
        Interface {
            name: name.trim().to_owned(),
            received_bytes: at(0),
            received_packets: at(1),
            received_errors: at(2),
            received_drops: at(3),
            sent_bytes: at(8),
            sent_packets: at(9),
            sent_errors: at(10),
            sent_drops: at(11),
        }
    });
    all.filter(|interface| interface.name != "lo").collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_table_of_interfaces_is_read() {
        let table = "Inter-|   Receive\n face |bytes    packets errs drop fifo frame compressed multicast|bytes\n\
                     \x20   lo:  1 1 0 0 0 0 0 0 1 1 0 0 0 0 0 0\n  eth0: 10 2 3 4 0 0 0 0 50 6 7 8 0 0 0 0\n";
        let expected = Interface {
            name: "eth0".into(),
            received_bytes: 10,
            received_packets: 2,
            received_errors: 3,
            received_drops: 4,
            sent_bytes: 50,
            sent_packets: 6,
            sent_errors: 7,
            sent_drops: 8,
        };
        assert_eq!(interfaces(table), [expected]);
    }

    #[test]
    fn a_rate_needs_two_measurements_of_the_same_container() {
        let container = |id: &str, cpu_ns: u64| ContainerUsage {
            id: id.into(),
            usage: Usage { cpu_ns, ..Usage::default() },
            ..ContainerUsage::default()
        };
        let node = |time_s: i64, containers: Vec<ContainerUsage>| NodeUsage {
            time_unix_ns: time_s * 1_000_000_000,
            pods: vec![PodUsage { containers, ..PodUsage::default() }],
            ..NodeUsage::default()
        };
        let before = node(10, vec![container("a", 5_000_000_000), container("b", 0)]);
        let mut now = node(20, vec![container("a", 10_000_000_000), container("c", 7)]);
        now.compare(&before);
        let rates: Vec<_> = now.pods[0].containers.iter().map(|c| c.usage.cpu_nano_cores).collect();
        assert_eq!(rates, [Some(500_000_000), None]);
        let mut same_moment = before.clone();
        same_moment.compare(&before);
        assert_eq!(same_moment.usage.cpu_nano_cores, None);
    }
}
