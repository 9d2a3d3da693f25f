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
    images,
    metrics::{
        files::PodFiles,
        machine::{self, Memory, Processes},
        usage::NodeUsage,
    },
    node_events::note_incident,
    pod::Failure,
    statics::is_static,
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
        if shortage.signal.condition() == Condition::Disk
            && let Some(store) = shared.runtime.images()
        {
            let freed_bytes = images::remove_unused(&shared, store, u64::MAX).await.unwrap_or(0);
            if freed_bytes > 0 && find_shortage(&shared).await.is_none() {
                continue;
            }
        }
        relieve(&shared, &shortage).await;
    }
}

/// Measures what there is, and notes what is short.
async fn find_shortage(shared: &Shared) -> Option<Shortage> {
    let [own, of_images] = machine::disks(shared).await;
    let memory = Memory::parse(&machine::read(&shared.env, "/proc/meminfo"));
    let processes = Processes::read(&shared.env);
    let stock = |total, free| Stock { total, free };
    let stocks = BTreeMap::from([
        (Signal::Memory, stock(memory.total_bytes, memory.available_bytes())),
        (Signal::Disk, stock(own.bytes, own.bytes_free)),
        (Signal::Inodes, stock(own.inodes, own.inodes_free)),
        (Signal::ImageDisk, stock(of_images.bytes, of_images.bytes_free)),
        (Signal::ImageInodes, stock(of_images.inodes, of_images.inodes_free)),
        (Signal::Processes, stock(processes.max, processes.max.saturating_sub(processes.count))),
    ]);
    shared.eviction.state().pressure.note(&shared.config.settings.eviction, &stocks, shared.env.now())
}

fn may_be_evicted(pod: &Pod) -> bool {
    !is_critical(pod) && !is_static(pod) && !pod.is_terminating()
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
        if may_be_evicted(&pod) {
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
    evict(shared, pod, signal.name(), Failure { disrupts: true, ..eviction(message) });
}

fn eviction(message: String) -> Failure {
    Failure { grace_s: Some(EVICTION_GRACE_S), ..Failure::new("Evicted", message) }
}

fn evict(shared: &Shared, pod: &Pod, signal: &'static str, failure: Failure) {
    tracing::warn!(pod = %pod.key(), signal, message = failure.message, "a pod is evicted");
    *shared.eviction.state().counts.entry(signal).or_default() += 1;
    shared.end_pod(pod.uid(), failure);
}

/// Evicts pods that have written more than they may. That is their own fault, so it is no disruption.
async fn limit_storage(shared: &Arc<Shared>) {
    let limited = |pod: &Arc<Pod>| storage::is_limited(pod) && may_be_evicted(pod);
    let pods: Vec<Arc<Pod>> = shared.pods().into_iter().filter(limited).collect();
    if pods.is_empty() {
        return;
    }
    let node = shared.usage.get().unwrap_or_default();
    for pod in pods.iter().filter(|pod| shared.sandboxes_of(pod.uid()).iter().any(|s| s.ready)) {
        let written = written(shared, pod, &node).await;
        if let Some(why) = storage::excess(pod, &written) {
            evict(shared, pod, "ephemeral-storage", eviction(why));
        }
    }
}

/// The pod's usage of the node's disk: volumes, logs, the containers' own layers, and the files that they are given.
async fn written(shared: &Shared, pod: &Pod, node: &NodeUsage) -> Written {
    let files = PodFiles::measure_for_eviction(shared, pod).await;
    let layer_bytes = |name: &str| {
        let mut running = node.pod(pod.uid()).into_iter().flat_map(|pod| &pod.containers);
        running.find(|container| container.name == name).map_or(0, |container| container.layer.bytes)
    };
    Written {
        volumes: files.ephemeral_volumes().map(|volume| (volume.place.volume.clone(), volume.used.bytes)).collect(),
        containers: files.logs.iter().map(|(name, log)| (name.clone(), log.bytes + layer_bytes(name))).collect(),
        given_files: files.given.bytes,
    }
}
