use std::net::IpAddr;

use ipnet::IpNet;

use crate::{family::Family, policy::Gate};

/// The configuration of one node's proxy.
#[derive(Clone, Debug)]
pub struct ProxyConfig {
    pub node_name: String,
    /// The node's addresses, until its object names some.
    pub node_addresses: Vec<IpAddr>,
    pub pods: PodTraffic,
    /// The addresses that Services get. Traffic to an address that no Service has is dropped.
    pub service_cidrs: Vec<IpNet>,
    pub node_ports: NodePorts,
    /// All traffic to Services gets the node's address, also that of pods.
    pub masquerade_all: bool,
    /// Holds NetworkPolicies too; an agent waits at this gate before it starts a pod's containers.
    pub policies: Option<Gate>,
    /// Where `/healthz` and `/livez` are served, for load balancers and probes.
    pub health_address: Option<String>,
    /// Where `/metrics` is served.
    pub metrics_address: Option<String>,
}

impl ProxyConfig {
    /// The configuration for a node in a cluster with these addresses; all else is as kube-proxy has it.
    pub fn new(node_name: &str, cluster_cidrs: Vec<IpNet>, service_cidrs: Vec<IpNet>) -> Self {
        Self {
            node_name: node_name.to_owned(),
            node_addresses: Vec::new(),
            pods: PodTraffic::From(cluster_cidrs),
            service_cidrs,
            node_ports: NodePorts::Primary,
            masquerade_all: false,
            policies: Some(Gate::default()),
            health_address: Some("0.0.0.0:10256".into()),
            metrics_address: Some("127.0.0.1:10249".into()),
        }
    }
}

/// By what traffic of the cluster's pods is told from that of others, which gets the node's address on its way to a
/// Service: the answers must come back this way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodTraffic {
    /// Pod traffic comes from these ranges. In an address family without a range, pod traffic is not told apart.
    From(Vec<IpNet>),
    /// Pod traffic comes through this interface, or through the interfaces with this prefix (`veth*`).
    Through(String),
}

impl PodTraffic {
    /// Matches pods' traffic (or all other, with `!=`); `None` if it cannot be told.
    pub fn rule(&self, family: Family, is: &str) -> Option<String> {
        match self {
            Self::From(cidrs) => Some(format!("{} saddr {is}{}", family.name(), family.ranges(cidrs)?)),
            Self::Through(interface) => Some(format!("iifname {is}\"{interface}\"")),
        }
    }
}

/// The addresses of the node at which node ports are open. It is never a loopback address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodePorts {
    /// The addresses that the Node object names.
    Primary,
    /// The addresses within these ranges.
    Within(Vec<IpNet>),
    All,
}
