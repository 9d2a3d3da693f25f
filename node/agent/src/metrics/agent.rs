//! `/metrics`: the agent's own numbers.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::Object;
use keelstone_metrics::Scrape;

use crate::{
    agent::Shared,
    runtime::{ContainerPhase, SandboxState},
    volumes::{CSI_PLUGIN, volumes_of},
};

/// Containers that have ended, by their type, exit code and reason.
#[derive(Default)]
pub struct Terminations(Mutex<BTreeMap<[String; 3], u64>>);

impl Terminations {
    fn counts(&self) -> MutexGuard<'_, BTreeMap<[String; 3], u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts the end of the newest run of a container.
    pub fn count(&self, pod: &Pod, sandboxes: &[SandboxState], name: &str) {
        let runs = sandboxes.iter().flat_map(|sandbox| &sandbox.containers).filter(|run| run.name == name);
        if let Some(ContainerPhase::Exited { code, reason, .. }) =
            runs.max_by_key(|run| run.attempt).map(|run| &run.phase)
        {
            let is_main = pod.spec.iter().flat_map(|spec| &spec.containers).any(|container| container.name == name);
            let kind = if is_main { "container" } else { "init_container" };
            *self.counts().entry([kind.to_owned(), code.to_string(), reason.clone()]).or_default() += 1;
        }
    }
}

pub fn scrape(shared: &Shared) -> Scrape {
    let mut scrape = Scrape::default();
    scrape.gauge("kubelet_node_name", "The node's name.").sample(&[("node", &shared.config.node_name)], 1.0);
    let (mut running_pods, mut containers) =
        (0.0, BTreeMap::from([("created", 0.0), ("exited", 0.0), ("running", 0.0)]));
    for pod in shared.pods() {
        let sandboxes = shared.sandboxes_of(pod.uid());
        running_pods += f64::from(u8::from(sandboxes.iter().any(|s| s.ready)));
        for container in sandboxes.iter().flat_map(|s| &s.containers) {
            let state = match container.phase {
                ContainerPhase::Created => "created",
                ContainerPhase::Running => "running",
                ContainerPhase::Exited { .. } => "exited",
                ContainerPhase::Unknown => "unknown",
            };
            *containers.entry(state).or_default() += 1.0;
        }
    }
    scrape.gauge("kubelet_running_pods", "Pods whose sandbox is up.").value(running_pods);
    for (state, count) in containers {
        let labels = [("container_state", state)];
        scrape.gauge("kubelet_running_containers", "Containers by their state.").sample(&labels, count);
    }
    for (signal, count) in shared.eviction.counts() {
        let labels = [("eviction_signal", signal)];
        scrape.counter("kubelet_evictions", "Pods that were evicted.").sample(&labels, count);
    }
    for ([kind, code, reason], count) in shared.terminations.counts().iter() {
        let labels = [("container_type", kind.as_str()), ("exit_code", code.as_str()), ("reason", reason.as_str())];
        scrape
            .counter("kubelet_terminated_containers_total", "Containers that have terminated.")
            .sample(&labels, *count);
    }
    volume_counts(shared, &mut scrape);
    volumes(shared, &mut scrape);
    shared.durations.collect(&mut scrape);
    shared.volumes.durations.add_to(scrape.histogram("storage_operation_duration_seconds", "Volume setup operations."));
    shared.runtime.collect(&mut scrape);
    shared.client.meter().collect(&mut scrape);
    shared.reporter.get().into_iter().for_each(|reporter| reporter(&mut scrape));
    scrape.process();
    scrape
}

/// The volumes that pods want, and those that they have: all are set up before a pod's first container starts.
fn volume_counts(shared: &Shared, scrape: &mut Scrape) {
    let (of_drivers, mut counts) = (shared.csi.usages(), BTreeMap::<_, u64>::new());
    for pod in shared.pods().iter().filter(|pod| !shared.has_ended(pod.uid())) {
        let has_begun = shared.sandboxes_of(pod.uid()).iter().any(|sandbox| !sandbox.containers.is_empty());
        for volume in volumes_of(pod) {
            let of_driver = of_drivers.iter().find(|mounted| mounted.pod == pod.uid() && mounted.name == volume.name);
            let name = of_driver.map(|mounted| format!("{CSI_PLUGIN}:{}", mounted.driver));
            let Some(name) = name.or_else(|| shared.volumes.plugin(pod, volume).map(str::to_owned)) else { continue };
            *counts.entry((name.clone(), "desired_state_of_world")).or_default() += 1;
            *counts.entry((name, "actual_state_of_world")).or_default() += u64::from(has_begun);
        }
    }
    for ((name, state), count) in counts {
        let labels = [("plugin_name", name.as_str()), ("state", state)];
        scrape.gauge("volume_manager_total_volumes", "Volumes of pods.").sample(&labels, count);
    }
}

/// The metrics of the volumes that claims stand for.
fn volumes(shared: &Shared, scrape: &mut Scrape) {
    // Pods may share a claim.
    let mut claims = shared.usage.get().map(|usage| usage.local_claims.clone()).unwrap_or_default();
    claims.extend(
        shared.csi.usages().into_iter().filter_map(|volume| Some(((volume.namespace, volume.claim?), volume.usage?))),
    );
    for ((namespace, claim), disk) in claims {
        let labels = [("namespace", namespace.as_str()), ("persistentvolumeclaim", claim.as_str())];
        for (name, help, value) in [
            ("kubelet_volume_stats_capacity_bytes", "Capacity of the volume in bytes.", disk.bytes),
            ("kubelet_volume_stats_available_bytes", "Available bytes in the volume.", disk.bytes_free),
            ("kubelet_volume_stats_used_bytes", "Bytes in use.", disk.bytes.saturating_sub(disk.bytes_free)),
            ("kubelet_volume_stats_inodes", "Maximum number of inodes in the volume.", disk.inodes),
            ("kubelet_volume_stats_inodes_free", "Free inodes in the volume.", disk.inodes_free),
            ("kubelet_volume_stats_inodes_used", "Files.", disk.inodes.saturating_sub(disk.inodes_free)),
        ] {
            scrape.gauge(name, help).sample(&labels, value);
        }
    }
}
