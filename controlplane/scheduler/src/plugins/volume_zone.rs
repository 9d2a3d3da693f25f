use std::sync::Arc;

use keelstone_client::Object;
use keelstone_runtime::claims;

use crate::{
    framework::{Judge, Plugin, Refusal},
    node_info::NodeInfo,
    pod_info::PodInfo,
    snapshot::Snapshot,
};

/// A volume with zone or region labels can be used only there.
pub struct VolumeZone;

/// The topology labels, each with its current name.
const LABELS: [(&str, &str); 4] = [
    ("failure-domain.beta.kubernetes.io/zone", ZONE),
    ("failure-domain.beta.kubernetes.io/region", REGION),
    (ZONE, ZONE),
    (REGION, REGION),
];
const ZONE: &str = "topology.kubernetes.io/zone";
const REGION: &str = "topology.kubernetes.io/region";

struct VolumeZoneState {
    /// A label, its newer name, and the zones or regions where the volume is.
    topology: Vec<(&'static str, &'static str, Vec<String>)>,
}

impl Plugin for VolumeZone {
    fn name(&self) -> &'static str {
        "VolumeZone"
    }

    fn prepare(&self, pod: &Arc<PodInfo>, snapshot: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        let mut topology = Vec::new();
        for name in claims::of_pod(&pod.pod) {
            let claim = snapshot.storage.claim(pod.namespace(), &name);
            let volume = claim.and_then(|claim| snapshot.storage.volumes.get(claims::volume_of(claim)));
            for (label, newer) in LABELS {
                if let Some(value) = volume.and_then(|volume| volume.label(label)) {
                    topology.push((label, newer, value.split("__").map(str::to_owned).collect()));
                }
            }
        }
        Ok((!topology.is_empty()).then(|| Box::new(VolumeZoneState { topology }) as Box<dyn Judge>))
    }
}

impl Judge for VolumeZoneState {
    fn filter(&self, node: &NodeInfo) -> Option<Refusal> {
        // A node that does not say where it is may be anywhere.
        if LABELS.iter().all(|(label, _)| node.label(label).is_none()) {
            return None;
        }
        let is_here = |(label, newer, values): &(&str, &str, Vec<String>)| {
            let here = node.label(label).or_else(|| node.label(newer));
            here.is_some_and(|here| values.iter().any(|value| value == here))
        };
        if self.topology.iter().all(is_here) { None } else { Refusal::by_node("node(s) had no available volume zone") }
    }
}
