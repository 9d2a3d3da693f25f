//! Which nodes run a DaemonSet's pod, and how a pod is made for one node.

use std::collections::BTreeMap;

use k8s_openapi::api::{
    apps::v1::DaemonSet,
    core::v1::{Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, Pod, PodSpec, Taint, Toleration},
};
use keelstone_client::Object;
use keelstone_machinery::meta::TEMPLATE_GENERATION;
use keelstone_runtime::placement::{NodeLabels, selects_node, untolerated};

use crate::common::{history::REVISION_LABEL, owned_pods, pods};

/// Whether a node is to have a DaemonSet's pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// The node runs the pod.
    Run,
    /// A pod that is there goes on, but none is created: a taint keeps new ones off.
    Keep,
    /// No pod belongs there.
    Remove,
}

/// Taints that the pods of every DaemonSet tolerate: they do their work on nodes in trouble, too.
const TOLERATED: [(&str, &str); 6] = [
    ("node.kubernetes.io/not-ready", "NoExecute"),
    ("node.kubernetes.io/unreachable", "NoExecute"),
    ("node.kubernetes.io/disk-pressure", "NoSchedule"),
    ("node.kubernetes.io/memory-pressure", "NoSchedule"),
    ("node.kubernetes.io/pid-pressure", "NoSchedule"),
    ("node.kubernetes.io/unschedulable", "NoSchedule"),
];
const NETWORK_UNAVAILABLE: (&str, &str) = ("node.kubernetes.io/network-unavailable", "NoSchedule");
/// Pods carry the count of [`TEMPLATE_GENERATION`] in this label.
const GENERATION_LABEL: &str = "pod-template-generation";
const BY_NAME: &str = "metadata.name";

/// Whether `node` is to have a pod of `set`.
pub fn placement(set: &DaemonSet, node: &Node) -> Placement {
    let none = BTreeMap::new();
    let spec = set.spec.template.spec.clone().unwrap_or_default();
    let labels = NodeLabels { name: node.name(), labels: node.metadata.labels.as_ref().unwrap_or(&none) };
    let named = spec.node_name.as_deref().filter(|name| !name.is_empty());
    if named.is_some_and(|name| name != node.name()) || !selects_node(&spec, labels) {
        return Placement::Remove;
    }
    let tolerations = tolerations(&spec);
    let taints: &[Taint] = node.spec.as_ref().and_then(|spec| spec.taints.as_deref()).unwrap_or_default();
    let repelled = |effects: &[&str]| untolerated(&tolerations, taints, effects).is_some();
    match (repelled(&["NoExecute"]), repelled(&["NoSchedule"])) {
        (true, _) => Placement::Remove,
        (false, true) => Placement::Keep,
        (false, false) => Placement::Run,
    }
}

fn tolerations(spec: &PodSpec) -> Vec<Toleration> {
    let on_host = spec.host_network == Some(true);
    let added = TOLERATED.into_iter().chain(on_host.then_some(NETWORK_UNAVAILABLE));
    let mut all = spec.tolerations.clone().unwrap_or_default();
    for (key, effect) in added {
        let exists = Toleration {
            key: Some(key.into()),
            effect: Some(effect.into()),
            operator: Some("Exists".into()),
            ..Toleration::default()
        };
        if !all.contains(&exists) {
            all.push(exists);
        }
    }
    all
}

/// A pod for one node. The scheduler places it there, so that it also counts and preempts as for all others.
pub fn new_pod(set: &DaemonSet, hash: &str, node: &str) -> Pod {
    let mut pod = owned_pods::from_template(set, &set.spec.template);
    let labels = pod.metadata.labels.get_or_insert_default();
    labels.insert(REVISION_LABEL.to_owned(), hash.to_owned());
    labels.extend(set.annotation(TEMPLATE_GENERATION).map(|count| (GENERATION_LABEL.to_owned(), count.to_owned())));
    let spec = pod.spec.get_or_insert_default();
    spec.tolerations = Some(tolerations(spec));
    let by_name = NodeSelectorRequirement {
        key: BY_NAME.to_owned(),
        operator: "In".to_owned(),
        values: Some(vec![node.to_owned()]),
    };
    let term = NodeSelectorTerm { match_fields: Some(vec![by_name]), ..NodeSelectorTerm::default() };
    let affinity = spec.affinity.get_or_insert_default().node_affinity.get_or_insert_default();
    affinity.required_during_scheduling_ignored_during_execution =
        Some(NodeSelector { node_selector_terms: vec![term] });
    pod
}

/// The node that a pod is on, or is meant for while it waits for the scheduler.
pub fn node_of(pod: &Pod) -> Option<&str> {
    let node = pods::node_name(pod);
    if !node.is_empty() {
        return Some(node);
    }
    let affinity = pod.spec.as_ref()?.affinity.as_ref()?.node_affinity.as_ref()?;
    let terms = &affinity.required_during_scheduling_ignored_during_execution.as_ref()?.node_selector_terms;
    let fields = terms.iter().flat_map(|term| term.match_fields.iter().flatten());
    let by_name = fields.into_iter().find(|field| field.key == BY_NAME)?;
    by_name.values.as_ref()?.first().map(String::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn set(spec: Value) -> DaemonSet {
        serde_json::from_value(json!({
            "metadata": {"name": "agent", "namespace": "n", "uid": "u"},
            "spec": {"selector": {}, "template": {"spec": spec}},
        }))
        .unwrap()
    }

    fn node(taints: Value) -> Node {
        serde_json::from_value(
            json!({"metadata": {"name": "n1", "labels": {"disk": "ssd"}}, "spec": {"taints": taints}}),
        )
        .unwrap()
    }

    #[test]
    fn taints_and_selectors_decide() {
        let plain = set(json!({"containers": []}));
        assert_eq!(placement(&plain, &node(json!([]))), Placement::Run);
        let cordoned = json!([{"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}]);
        assert_eq!(placement(&plain, &node(cordoned)), Placement::Run);
        assert_eq!(placement(&plain, &node(json!([{"key": "gpu", "effect": "NoSchedule"}]))), Placement::Keep);
        assert_eq!(placement(&plain, &node(json!([{"key": "gpu", "effect": "NoExecute"}]))), Placement::Remove);
        let elsewhere = set(json!({"containers": [], "nodeSelector": {"disk": "hdd"}}));
        assert_eq!(placement(&elsewhere, &node(json!([]))), Placement::Remove);
    }

    #[test]
    fn a_pod_is_meant_for_its_node_before_it_is_placed() {
        let pod = new_pod(&set(json!({"containers": []})), "h", "n1");
        assert_eq!(node_of(&pod), Some("n1"));
        assert_eq!(pod.label(REVISION_LABEL), Some("h"));
        assert_eq!(pod.spec.unwrap().tolerations.unwrap().len(), TOLERATED.len());
    }
}
