use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::{Pod, PodAffinityTerm, PodSpec};
use keelstone_client::Object;

use crate::{
    affinity::Affinity,
    constants::DEFAULT_SCHEDULER,
    resources::{Defaults, Resources, pod_requests},
};

/// A `hostPort` of a pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPort {
    pub protocol: String,
    pub port: i32,
    /// `0.0.0.0` for all addresses.
    pub address: String,
}

impl HostPort {
    /// Whether the two ports cannot be used on the same node.
    pub fn conflicts_with(&self, other: &Self) -> bool {
        let same_port = self.port == other.port && self.protocol == other.protocol;
        same_port && (self.address == other.address || self.address == ALL || other.address == ALL)
    }
}

const ALL: &str = "0.0.0.0";

/// A pod and what scheduling needs to know of it.
#[derive(Clone, Debug, PartialEq)]
pub struct PodInfo {
    /// `namespace/name`
    pub key: String,
    pub pod: Arc<Pod>,
    /// The node that the pod is assigned to or assumed on; empty if none.
    node: String,
    pub requests: Resources,
    pub score_requests: Resources,
    pub ports: Vec<HostPort>,
    pub affinity: Option<Arc<Affinity>>,
}

static NO_LABELS: BTreeMap<String, String> = BTreeMap::new();

impl PodInfo {
    pub fn new(pod: Arc<Pod>) -> Self {
        Self {
            key: pod.key(),
            node: node_of(&pod).to_owned(),
            requests: pod_requests(&pod, Defaults::NONE),
            score_requests: pod_requests(&pod, Defaults::of_running(&pod)),
            ports: pod.spec.as_ref().map(host_ports).unwrap_or_default(),
            affinity: Affinity::of(&pod).map(Arc::new),
            pod,
        }
    }

    /// The pod's spec.
    ///
    /// # Panics
    /// Never: a missing spec reads as an empty one.
    pub fn spec(&self) -> &PodSpec {
        static EMPTY: std::sync::OnceLock<PodSpec> = std::sync::OnceLock::new();
        self.pod.spec.as_ref().unwrap_or_else(|| EMPTY.get_or_init(PodSpec::default))
    }

    /// The node that the pod is assigned to; empty if none.
    pub fn node(&self) -> &str {
        &self.node
    }

    pub fn namespace(&self) -> &str {
        self.pod.namespace()
    }

    pub fn uid(&self) -> &str {
        self.pod.uid()
    }

    pub fn priority(&self) -> i32 {
        self.spec().priority.unwrap_or(0)
    }

    pub fn labels(&self) -> &BTreeMap<String, String> {
        self.pod.metadata.labels.as_ref().unwrap_or(&NO_LABELS)
    }

    #[deprecated(since = "0.2.0", note = "use `affinity`")]
    pub fn required_affinity(&self) -> &[PodAffinityTerm] {
        let affinity = self.spec().affinity.as_ref().and_then(|a| a.pod_affinity.as_ref());
        affinity.and_then(|a| a.required_during_scheduling_ignored_during_execution.as_deref()).unwrap_or_default()
    }

    #[deprecated(since = "0.2.0", note = "use `affinity`")]
    pub fn required_anti_affinity(&self) -> &[PodAffinityTerm] {
        let affinity = self.spec().affinity.as_ref().and_then(|a| a.pod_anti_affinity.as_ref());
        affinity.and_then(|a| a.required_during_scheduling_ignored_during_execution.as_deref()).unwrap_or_default()
    }

    /// Whether the other state of the same pod makes no difference to decisions on other pods.
    pub fn counts_like(&self, other: &Self) -> bool {
        let facts = |pod: &Self| (pod.priority(), pod.pod.is_terminating());
        self.uid() == other.uid()
            && self.node == other.node
            && self.requests == other.requests
            && self.score_requests == other.score_requests
            && self.ports == other.ports
            && self.labels() == other.labels()
            && self.affinity == other.affinity
            && facts(self) == facts(other)
    }

    /// The same pod with another node affinity, from which no other field here is derived.
    pub fn with_other_node_affinity(&self, pod: Pod) -> Self {
        Self { pod: Arc::new(pod), ..self.clone() }
    }

    /// The same pod as if it were assigned to a node.
    pub fn assigned_to(&self, node: &str) -> Self {
        Self { node: node.to_owned(), ..self.clone() }
    }
}

/// The node that a pod is assigned to; empty if none.
pub fn node_of(pod: &Pod) -> &str {
    pod.spec.as_ref().and_then(|s| s.node_name.as_deref()).unwrap_or_default()
}

/// The name of the scheduler that places a pod.
pub fn scheduler_of(pod: &Pod) -> &str {
    pod.spec.as_ref().and_then(|s| s.scheduler_name.as_deref()).unwrap_or(DEFAULT_SCHEDULER)
}

/// A pod's `status.nominatedNodeName`; empty if none.
pub fn nominated_node_of(pod: &Pod) -> &str {
    pod.status.as_ref().and_then(|s| s.nominated_node_name.as_deref()).unwrap_or_default()
}

/// Whether the pod has ended, and so uses no resources any more.
pub fn is_terminal(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|s| s.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

fn host_ports(spec: &PodSpec) -> Vec<HostPort> {
    let sidecars = spec.init_containers.iter().flatten();
    let sidecars = sidecars.filter(|container| container.restart_policy.as_deref() == Some("Always"));
    let ports = spec.containers.iter().chain(sidecars).flat_map(|container| container.ports.iter().flatten());
    let host_network = spec.host_network.unwrap_or(false);
    let taken = ports.filter_map(|port| {
        let number = port.host_port.filter(|p| *p > 0).or(host_network.then_some(port.container_port))?;
        let address = port.host_ip.clone().filter(|ip| !ip.is_empty());
        Some(HostPort {
            protocol: port.protocol.clone().unwrap_or_else(|| "TCP".into()),
            port: number,
            address: address.unwrap_or_else(|| ALL.into()),
        })
    });
    let mut taken: Vec<_> = taken.collect();
    taken.sort();
    taken.dedup();
    taken
}
