use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{NodeSelectorTerm, Volume};
use keelstone_runtime::claims;

use crate::{extended::Extended, plugins::needed_feature, pod_info::PodInfo, resources::Resources, snapshot::Snapshot};

/// A pod's shape (equivalence class): all of its parts that plugins read, so that pods of one shape get the
/// same results on every node. `None` for a pod that uses claims, which are reserved for one pod or another.
pub fn shape_of(pod: &PodInfo, snapshot: &Snapshot) -> Option<Vec<u8>> {
    let spec = pod.spec();
    if !claims::of_pod(&pod.pod).is_empty() || spec.resource_claims.as_ref().is_some_and(|claims| !claims.is_empty()) {
        return None;
    }
    if Extended::of(pod, &snapshot.devices).is_some() {
        return None;
    }
    let containers = spec.containers.iter().chain(spec.init_containers.iter().flatten());
    let images: Vec<_> = containers.map(|container| container.image.as_deref()).collect();
    let ports: Vec<_> = pod.ports.iter().map(|port| (&port.protocol, port.port, &port.address)).collect();
    let volumes: Vec<_> = spec.volumes.iter().flatten().filter(|volume| affects_scheduling(volume)).collect();
    let is_spread_by_default = spec.topology_spread_constraints.as_ref().is_none_or(Vec::is_empty);
    let companions = is_spread_by_default.then(|| snapshot.owners.companions(&pod.pod)).flatten();
    let amounts = |of: &Resources| (of.cpu_milli, of.memory_bytes, of.storage_bytes, of.others.clone());
    let shape = (
        (pod.namespace(), pod.labels(), pod.priority(), pod.node(), &spec.scheduling_group, needed_feature(pod)),
        (&spec.node_selector, &spec.affinity, &spec.tolerations, &spec.topology_spread_constraints),
        (amounts(&pod.requests), amounts(&pod.score_requests), ports, images, volumes),
        companions.map(|companions| format!("{companions:?}")),
    );
    serde_json::to_vec(&shape).ok()
}

/// Whether some plugin reads volumes of this type. All others have names and contents that differ from pod to pod.
fn affects_scheduling(volume: &Volume) -> bool {
    volume.gce_persistent_disk.is_some()
        || volume.aws_elastic_block_store.is_some()
        || volume.iscsi.is_some()
        || volume.rbd.is_some()
        || volume.image.is_some()
}

/// The one node that the pod's affinity names, as a DaemonSet's pods do, and the pod without that
/// requirement: all pods of a DaemonSet then have one shape.
pub fn without_named_node(pod: &PodInfo) -> Option<(String, PodInfo)> {
    let required = |pod: &PodInfo| -> Option<NodeSelectorTerm> {
        let affinity = pod.spec().affinity.as_ref()?.node_affinity.as_ref()?;
        let terms = &affinity.required_during_scheduling_ignored_during_execution.as_ref()?.node_selector_terms;
        (terms.len() == 1).then(|| terms[0].clone())
    };
    let mut term = required(pod)?;
    let [field] = term.match_fields.as_deref()? else { return None };
    let [name] = field.values.as_deref()? else { return None };
    if field.key != "metadata.name" || field.operator != "In" {
        return None;
    }
    let name = name.clone();
    term.match_fields = None;
    let mut stripped = (*pod.pod).clone();
    let affinity = stripped.spec.as_mut()?.affinity.as_mut()?.node_affinity.as_mut()?;
    affinity.required_during_scheduling_ignored_during_execution = affinity
        .required_during_scheduling_ignored_during_execution
        .take()
        .filter(|_| term.match_expressions.as_ref().is_some_and(|expressions| !expressions.is_empty()))
        .map(|mut required| {
            required.node_selector_terms = vec![term];
            required
        });
    Some((name, pod.with_other_node_affinity(stripped)))
}

/// The nodes that the pod's affinity names, if every one of its terms names some; all others can be skipped.
pub fn named_nodes(pod: &PodInfo) -> Option<BTreeSet<&str>> {
    let affinity = pod.spec().affinity.as_ref()?.node_affinity.as_ref()?;
    let terms = &affinity.required_during_scheduling_ignored_during_execution.as_ref()?.node_selector_terms;
    fn names(term: &NodeSelectorTerm) -> Option<BTreeSet<&str>> {
        let fields = term.match_fields.iter().flatten().filter(|f| f.key == "metadata.name" && f.operator == "In");
        let sets = fields.map(|f| f.values.iter().flatten().map(String::as_str).collect::<BTreeSet<_>>());
        sets.reduce(|a, b| a.intersection(&b).copied().collect())
    }
    let mut all = BTreeSet::new();
    for term in terms {
        all.extend(names(term)?);
    }
    (!terms.is_empty()).then_some(all)
}
