//! Keeps the node alive when memory, disk or process ids run short: what nobody needs goes first, then one pod at a time.
//! A pod that has written more than it may goes too.

mod rank;
pub mod signals;
mod storage;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::{EventType, Object};
use rank::Candidate;
use signals::{Condition, Pressure, Shortage, Signal, Stock};
use storage::Written;

use crate::{
    agent::Shared,
    cgroups::{amounts, is_critical},
    constants::{EVICTION_GRACE_S, PRESSURE_POLL_S, STORAGE_POLL_S},
    disk, images,
    metrics::{machine, machine::Memory, usage::NodeUsage},
    node_events::note_incident,
    pod::Failure,
    statics::is_static,
    termination_message, volumes,
};

#[derive(Default)]
pub struct Eviction {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    pressure: Pressure,
    /// Evictions by what was short.
    counts: BTreeMap<&'static str, u64>,
}

impl Eviction {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The pressure conditions: the resources that the node is short of, or was a moment ago.
    pub fn conditions(&self, now: tokio::time::Instant) -> Vec<Condition> {
        self.state().pressure.conditions(now)
    }

    pub fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.state().counts.clone()
    }
}

/// The eviction manager: checks the node for pressure for as long as the agent runs.
pub async fn watch_forever(shared: Arc<Shared>) {
    let mut storage_at = shared.env.now();
    loop {
        tokio::time::sleep(Duration::from_secs(PRESSURE_POLL_S)).await;
        let now = shared.env.now();
        if now.duration_since(storage_at) >= Duration::from_secs(STORAGE_POLL_S) {
            storage_at = now;
            limit_storage(&shared).await;
        }
        let Some(shortage) = find_shortage(&shared).await else { continue };
        tracing::warn!(signal = shortage.signal.name(), left = shortage.free, "the node is low on resources");
        let said = format!("Attempting to reclaim {}", shortage.signal.resource());
        note_incident(&shared, EventType::Warning, "EvictionThresholdMet", said);
        // Images that nobody uses are cheaper than pods.
        if shortage.signal.condition() == Condition::Disk {
            if let Some(store) = shared.runtime.images() {
                let freed_bytes = images::remove_unused(&shared, store, u64::MAX).await.unwrap_or(0);
                if freed_bytes > 0 && find_shortage(&shared).await.is_none() {
                    continue;
                }
            }
        }
        relieve(&shared, &shortage).await;
    }
}

/// Measures what there is, and notes what is short.
async fn find_shortage(shared: &Shared) -> Option<Shortage> {
    let [own, of_images] = machine::disks(shared).await;
    let read = |path: &str| {
        let text = shared.env.disk().read(path.as_ref()).unwrap_or_default();
        String::from_utf8_lossy(&text).into_owned()
    };
    let memory = Memory::parse(&read("/proc/meminfo"));
    let stock = |total, free| Stock { total, free };
    let stocks = BTreeMap::from([
        (Signal::Memory, stock(memory.total_bytes, memory.available_bytes())),
        (Signal::Disk, stock(own.bytes, own.bytes_free)),
        (Signal::Inodes, stock(own.inodes, own.inodes_free)),
        (Signal::ImageDisk, stock(of_images.bytes, of_images.bytes_free)),
        (Signal::ImageInodes, stock(of_images.inodes, of_images.inodes_free)),
        (Signal::Processes, processes(&read("/proc/sys/kernel/pid_max"), &read("/proc/loadavg"))),
    ]);
    shared.eviction.state().pressure.note(&shared.config.settings.eviction, &stocks, shared.env.now())
}

/// The kernel writes `0.1 0.2 0.3 running/all last`.
fn processes(most: &str, load: &str) -> Stock {
    let total = most.trim().parse().unwrap_or(0);
    let running = load.split_whitespace().nth(3).and_then(|f| f.split_once('/')?.1.parse::<u64>().ok()).unwrap_or(0);
    Stock { total, free: total.saturating_sub(running) }
}

/// Pods that may be ended for others. `None` while one is on its way out: it may be enough.
fn candidates(shared: &Shared) -> Option<Vec<Arc<Pod>>> {
    let mut found = Vec::new();
    for pod in shared.pods() {
        if !shared.sandboxes_of(pod.uid()).iter().any(|sandbox| sandbox.ready) {
            continue;
        }
        if shared.status_of(&pod).reason.as_deref() == Some("Evicted") {
            return None;
        }
        if !is_critical(&pod) && !is_static(&pod) && !pod.is_terminating() {
            found.push(pod);
        }
    }
    Some(found)
}

async fn relieve(shared: &Arc<Shared>, shortage: &Shortage) {
    let Some(pods) = candidates(shared) else { return };
    let node = shared.usage.get().unwrap_or_default();
    let signal = shortage.signal;
    let mut ranked = Vec::new();
    for pod in &pods {
        let usage = node.pod(pod.uid()).map(|pod| &pod.usage);
        let used = match signal {
            Signal::Memory => usage.map_or(0, |usage| usage.working_set_bytes),
            Signal::Processes => usage.map_or(0, |usage| usage.processes),
            _ => written(shared, pod, &node).await.total(),
        };
        let spec = pod.spec.as_ref();
        let requested = spec.map_or(0, |spec| amounts::requested(spec, signal.resource()) / 1000);
        ranked.push(Candidate {
            uid: pod.uid().to_owned(),
            priority: spec.and_then(|s| s.priority).unwrap_or(0),
            used,
            requested: u64::try_from(requested).unwrap_or(0),
        });
    }
    let Some(chosen) = rank::first(&ranked) else { return };
    let Some(pod) = pods.iter().find(|pod| pod.uid() == chosen.uid) else { return };
    let (resource, amount) = (signal.resource(), |number| signal.amount(number));
    let mut message = format!(
        "The node was low on resource: {resource}. Threshold quantity: {}, available: {}. ",
        amount(shortage.least),
        amount(shortage.free),
    );
    if chosen.used > chosen.requested {
        let (used, requested) = (amount(chosen.used), amount(chosen.requested));
        message += &format!(
            "Pod {} was using {used}, request is {requested}, has larger consumption of {resource}. ",
            pod.name()
        );
    }
    evict(shared, pod, signal.name(), message, Some(EVICTION_GRACE_S));
}

fn evict(shared: &Shared, pod: &Pod, signal: &'static str, message: String, grace_s: Option<u64>) {
    tracing::warn!(pod = %pod.key(), signal, message, "a pod is evicted");
    *shared.eviction.state().counts.entry(signal).or_default() += 1;
    shared.end_pod(pod.uid(), Failure { reason: "Evicted".into(), message, grace_s, disrupts: true });
}

/// Ends pods that have written more than they may.
async fn limit_storage(shared: &Arc<Shared>) {
    let limited = |pod: &Arc<Pod>| storage::is_limited(pod) && !pod.is_terminating();
    let pods: Vec<Arc<Pod>> = shared.pods().into_iter().filter(limited).collect();
    if pods.is_empty() {
        return;
    }
    let node = shared.usage.get().unwrap_or_default();
    for pod in pods.iter().filter(|pod| shared.sandboxes_of(pod.uid()).iter().any(|s| s.ready)) {
        let written = written(shared, pod, &node).await;
        if let Some(why) = storage::excess(pod, &written) {
            evict(shared, pod, "ephemeral-storage", why, Some(EVICTION_GRACE_S));
        }
    }
}

/// The pod's usage of the node's disk: volumes, logs, the containers' own layers, and the files that they are given.
async fn written(shared: &Shared, pod: &Pod, node: &NodeUsage) -> Written {
    let mut written = Written::default();
    for volume in storage::volumes_on_disk(pod) {
        let path = shared.volumes.own_path(pod.uid(), &std::path::Path::new("volumes").join(&volume));
        written.volumes.insert(volume, disk::size_of(&shared.env, &path).await);
    }
    for given in [volumes::HOSTS_FILE, termination_message::FOLDER] {
        written.given_files += disk::size_of(&shared.env, &shared.volumes.own_path(pod.uid(), given.as_ref())).await;
    }
    let own = node.pod(pod.uid()).into_iter().flat_map(|pod| &pod.containers);
    let own: BTreeMap<&str, u64> = own.map(|c| (c.name.as_str(), c.layer_bytes)).collect();
    let logs = shared.logs.of_pod(pod);
    for container in storage::containers(pod) {
        let log = disk::size_of(&shared.env, &logs.join(&container)).await;
        written.containers.insert(container.clone(), own.get(container.as_str()).copied().unwrap_or(0) + log);
    }
    written
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_tells_how_many_processes_there_can_be() {
        assert_eq!(processes("32768\n", "0.00 0.01 0.05 2/768 9999\n"), Stock { total: 32_768, free: 32_000 });
    }
}
