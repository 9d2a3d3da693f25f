use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::{Node, Taint};
use keelstone_client::Object;
use keelstone_machinery::quantity::Quantity;

use crate::{
    pod_info::{HostPort, PodInfo},
    resources::Resources,
};

/// A node with its pods, and the sums over them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeInfo {
    pub name: Arc<str>,
    /// `None`: pods are assigned to a node that does not exist (any more, or yet).
    pub node: Option<Arc<Node>>,
    pub allocatable: Resources,
    pub pods_max: i64,
    pub pods: BTreeMap<String, Arc<PodInfo>>,
    /// The number of pods here with inter-pod affinity or anti-affinity.
    affine: usize,
    pub requested: Resources,
    pub score_requested: Resources,
}

static NO_LABELS: BTreeMap<String, String> = BTreeMap::new();

impl NodeInfo {
    pub fn new(name: &str) -> Self {
        Self { name: name.into(), ..Self::default() }
    }

    pub fn set_node(&mut self, node: Option<Arc<Node>>) {
        let allocatable = node.as_ref().and_then(|n| n.status.as_ref()).and_then(|s| s.allocatable.as_ref());
        self.allocatable = Resources::read(allocatable);
        let pods = allocatable.and_then(|a| a.get("pods")).and_then(|q| Quantity::parse(&q.0).ok());
        self.pods_max = pods.map_or(0, |q| q.units());
        self.node = node;
    }

    pub fn labels(&self) -> &BTreeMap<String, String> {
        self.node.as_ref().and_then(|n| n.metadata.labels.as_ref()).unwrap_or(&NO_LABELS)
    }

    pub fn label(&self, key: &str) -> Option<&str> {
        self.node.as_ref()?.label(key)
    }

    pub fn taints(&self) -> &[Taint] {
        self.node.as_deref().map(crate::snapshot::taints).unwrap_or_default()
    }

    pub fn is_unschedulable(&self) -> bool {
        self.node.as_ref().and_then(|n| n.spec.as_ref()).and_then(|s| s.unschedulable).unwrap_or(false)
    }

    /// The kubelet's version, and the features that it declares.
    pub(crate) fn features(&self) -> (&str, &[String]) {
        let status = self.node.as_ref().and_then(|node| node.status.as_ref());
        let version = status.and_then(|status| status.node_info.as_ref()).map_or("", |info| &info.kubelet_version);
        (version, status.and_then(|status| status.declared_features.as_deref()).unwrap_or_default())
    }

    /// The pods with inter-pod affinity or anti-affinity.
    pub fn affine_pods(&self) -> impl Iterator<Item = &Arc<PodInfo>> {
        self.pods.values().filter(|pod| pod.affinity.is_some()).take(self.affine)
    }

    /// The host ports that the node's pods use.
    pub fn ports(&self) -> impl Iterator<Item = &HostPort> {
        self.pods.values().flat_map(|pod| pod.ports.iter())
    }

    pub fn add_pod(&mut self, pod: Arc<PodInfo>) {
        self.remove_pod(&pod.key);
        self.requested.add(&pod.requests);
        self.score_requested.add(&pod.score_requests);
        self.affine += usize::from(pod.affinity.is_some());
        self.pods.insert(pod.key.clone(), pod);
    }

    /// Replaces a pod by its new state, if that changes nothing for scheduling, as with most status updates.
    pub fn renew_pod(&mut self, pod: &Arc<PodInfo>) -> bool {
        let Some(known) = self.pods.get_mut(&pod.key).filter(|known| known.counts_like(pod)) else { return false };
        *known = pod.clone();
        true
    }

    pub fn remove_pod(&mut self, key: &str) -> Option<Arc<PodInfo>> {
        let pod = self.pods.remove(key)?;
        self.affine -= usize::from(pod.affinity.is_some());
        if self.requested.is_capped() || self.score_requested.is_capped() {
            (self.requested, self.score_requested) = Default::default();
            for pod in self.pods.values() {
                self.requested.add(&pod.requests);
                self.score_requested.add(&pod.score_requests);
            }
        } else {
            self.requested.subtract(&pod.requests);
            self.score_requested.subtract(&pod.score_requests);
        }
        Some(pod)
    }
}
