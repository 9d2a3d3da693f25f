//! The pods of unreachable nodes leave Endpoints and EndpointSlices, unless they are the last ones.

use std::{collections::BTreeSet, sync::Arc};

use k8s_openapi::{
    api::core::v1::{Node, Pod, Service},
    jiff::Timestamp,
};
use keelstone_client::{Object, Store};
use keelstone_env::bug::{self, Bug};

use super::{endpoints, pods};
use crate::{node_lifecycle::plan::not_ready, node_reachability::plan::is_unreachable};

/// Whether the node of this name is unreachable.
pub fn is_node(nodes: &Store<Node>, name: &str) -> bool {
    nodes.get(name).is_some_and(|node| is_unreachable(&node))
}

/// Maps a node to the keys of the Services that have pods on it, if it is unreachable.
pub fn services_on(pods: &Store<Pod>, services: &Store<Service>) -> impl Fn(&Node) -> Vec<String> + use<> {
    endpoints::services_on(pods, services, is_unreachable)
}

/// Replaces each ready pod of an unreachable node by a copy that is not ready, if ready pods of other nodes serve all its
/// ports. The node may only be cut off from the masters, so its pod is better than none.
pub fn avoid(service: &Service, selected: &mut [Arc<Pod>], is_unreachable: impl Fn(&str) -> bool) {
    let (doubted, others): (Vec<_>, Vec<_>) = selected.iter_mut().partition(|pod| is_unreachable(pods::node_name(pod)));
    if doubted.is_empty() || is_node_local(service) {
        return;
    }
    let ready = others.iter().filter(|pod| endpoints::serves(pod) && pods::is_ready(pod) && !pod.is_terminating());
    let served: BTreeSet<_> = ready.flat_map(|pod| offers(service, pod)).collect();
    for pod in doubted {
        if offers(service, pod).is_subset(&served) || bug::planted(Bug::LastEndpointDoubted) {
            // The copy is never written, so its time does not matter.
            *pod = not_ready(pod, Timestamp::UNIX_EPOCH).map_or_else(|| pod.clone(), Arc::new);
        }
    }
}

/// Whether a node's clients use only the pods of that node, so that no pod of another node can replace them.
fn is_node_local(service: &Service) -> bool {
    let policy = service.spec.as_ref().and_then(|spec| spec.internal_traffic_policy.as_deref());
    policy == Some("Local") && !endpoints::is_headless(service)
}

/// What clients can ask of a pod, for each family that it has an address of (true: IPv6): the Service's ports by name, and
/// the address itself (`None`).
fn offers(service: &Service, pod: &Pod) -> BTreeSet<(bool, Option<String>)> {
    let ports = endpoints::ports(service, pod);
    let names = || ports.iter().map(|port| Some(port.name.clone())).chain([None]);
    let families = [false, true].into_iter().filter(|ipv6| !endpoints::addresses(pod, *ipv6).is_empty());
    families.flat_map(|ipv6| names().map(move |name| (ipv6, name))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn pod(node: &str) -> Value {
        json!({"spec": {"nodeName": node, "containers": [{"name": "c", "ports": [{"name": "http", "containerPort": 80}]}]},
            "status": {"podIP": "10.0.0.1", "conditions": [{"type": "Ready", "status": "True"}]}})
    }

    /// Whether a pod of the unreachable node stays ready beside `other`.
    fn stays_beside(other: &Value) -> bool {
        let service = serde_json::from_value(json!({"spec": {"ports": [{"port": 80, "targetPort": "http"}]}})).unwrap();
        let mut selected = [pod("dead"), other.clone()].map(|pod| Arc::new(serde_json::from_value(pod).unwrap()));
        avoid(&service, &mut selected, |node| node == "dead");
        pods::is_ready(&selected[0])
    }

    #[test]
    fn a_pod_stays_if_its_node_can_use_no_other() {
        for (policy, address, stays) in
            [("Local", "10.96.0.5", true), ("Local", "None", false), ("Cluster", "10.96.0.5", false)]
        {
            let spec = json!({"internalTrafficPolicy": policy, "clusterIP": address, "ports": [{"port": 80}]});
            let mut selected = [pod("dead"), pod("alive")].map(|pod| Arc::new(serde_json::from_value(pod).unwrap()));
            avoid(&serde_json::from_value(json!({"spec": spec})).unwrap(), &mut selected, |node| node == "dead");
            assert_eq!(pods::is_ready(&selected[0]), stays, "{policy} {address}");
        }
    }

    #[test]
    fn a_pod_leaves_only_if_another_can_take_its_traffic() {
        assert!(!stays_beside(&pod("alive")));
        assert!(stays_beside(&pod("dead")));
        for (pointer, value) in [
            ("/status/conditions/0/status", json!("False")),
            ("/status/podIP", json!("fd00::1")),
            ("/spec/containers/0/ports/0/name", json!("other")),
        ] {
            let mut other = pod("alive");
            *other.pointer_mut(pointer).unwrap() = value;
            assert!(stays_beside(&other), "{other}");
        }
        let mut terminating = pod("alive");
        terminating["metadata"] = json!({"deletionTimestamp": "2026-01-01T00:00:00Z"});
        assert!(stays_beside(&terminating));
    }
}
