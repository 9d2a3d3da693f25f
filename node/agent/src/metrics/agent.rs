//! `/metrics`: the agent's own numbers.
#![allow(clippy::disallowed_methods)] // the kernel's interface

use std::{collections::BTreeMap, fs};

use keelstone_client::Object;

use super::text::{At, Text};
use crate::{agent::Shared, runtime::ContainerPhase};

const NOW: At = At(None);

pub fn text(shared: &Shared) -> Text {
    let mut text = Text::default();
    text.gauge("kubelet_node_name", "The node's name.", &[("node", &shared.config.node_name)], 1.0, NOW);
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
    text.gauge("kubelet_running_pods", "Pods whose sandbox is up.", &[], running_pods, NOW);
    for (state, count) in containers {
        let labels = [("container_state", state)];
        text.gauge("kubelet_running_containers", "Containers by their state.", &labels, count, NOW);
    }
    for (signal, count) in shared.eviction.counts() {
        let labels = [("eviction_signal", signal)];
        text.counter("kubelet_evictions", "Pods that were ended for others.", &labels, count as f64, NOW);
    }
    volumes(shared, &mut text);
    process(&mut text);
    text
}

/// The metrics of the volumes that claims stand for.
fn volumes(shared: &Shared, text: &mut Text) {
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
            text.gauge(name, help, &labels, value as f64, NOW);
        }
    }
}

/// The process as a whole, as the kernel counts it.
fn process(text: &mut Text) {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields: Vec<f64> = stat
        .rsplit_once(')')
        .map_or("", |(_, rest)| rest)
        .split_whitespace()
        .map(|f| f.parse().unwrap_or(0.0))
        .collect();
    // Counted from the field after the program's name.
    let at = |index: usize| fields.get(index).copied().unwrap_or(0.0);
    let ticks = nix::unistd::sysconf(nix::unistd::SysconfVar::CLK_TCK).ok().flatten().unwrap_or(100) as f64;
    let page = nix::unistd::sysconf(nix::unistd::SysconfVar::PAGE_SIZE).ok().flatten().unwrap_or(4096) as f64;
    let cpu = (at(11) + at(12)) / ticks;
    text.counter("process_cpu_seconds_total", "Processor time that this process has used.", &[], cpu, NOW);
    text.gauge("process_resident_memory_bytes", "Memory of this process.", &[], at(21) * page, NOW);
    text.gauge("process_virtual_memory_bytes", "Addresses that this process has mapped.", &[], at(20), NOW);
    let files = fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
    text.gauge("process_open_fds", "Files that this process has open.", &[], files as f64, NOW);
}
