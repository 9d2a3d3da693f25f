//! `/metrics`: the agent's own numbers.

use std::collections::BTreeMap;

use keelstone_client::Object;
use keelstone_metrics::Scrape;

use crate::{agent::Shared, runtime::ContainerPhase};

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
        scrape.counter("kubelet_evictions", "Pods that were ended for others.").sample(&labels, count);
    }
    volumes(shared, &mut scrape);
    scrape.process();
    scrape
}

/// The metrics of the volumes that claims stand for.
fn volumes(shared: &Shared, scrape: &mut Scrape) {
    for volume in shared.csi.usages() {
        let (Some(claim), Some(disk)) = (volume.claim, volume.usage) else { continue };
        let labels = [("namespace", volume.namespace.as_str()), ("persistentvolumeclaim", claim.as_str())];
        for (name, help, value) in [
            ("kubelet_volume_stats_capacity_bytes", "Bytes of the volume.", disk.bytes),
            ("kubelet_volume_stats_available_bytes", "Bytes that can still be written.", disk.bytes_free),
            ("kubelet_volume_stats_used_bytes", "Bytes in use.", disk.bytes.saturating_sub(disk.bytes_free)),
            ("kubelet_volume_stats_inodes", "Files that the volume can have.", disk.inodes),
            ("kubelet_volume_stats_inodes_free", "Files that can still be made.", disk.inodes_free),
            ("kubelet_volume_stats_inodes_used", "Files.", disk.inodes.saturating_sub(disk.inodes_free)),
        ] {
            scrape.gauge(name, help).sample(&labels, value);
        }
    }
}
