//! The parts of the API's objects that the proxy keeps: hardly a tenth of each.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr},
};

use ipnet::IpNet;
use k8s_openapi::{
    NamespaceResourceScope,
    api::{core::v1 as core, discovery::v1 as discovery},
};
use keelstone_client::Object;
use serde::{Deserialize, Serialize};

use crate::reduced::{Meta, reduced};

const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// Cluster autoscalers put it on a node that they are about to remove.
const LEAVING_TAINT: &str = "ToBeDeletedByClusterAutoscaler";
/// Says when the pod or service changed that a slice follows.
const TRIGGER_ANNOTATION: &str = "endpoints.kubernetes.io/last-change-trigger-time";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Protocol {
    Tcp,
    Udp,
    Sctp,
}

impl Protocol {
    /// Absent means TCP; `None` for what is no protocol of services.
    pub fn read(name: Option<&str>) -> Option<Self> {
        match name {
            None | Some("" | "TCP") => Some(Self::Tcp),
            Some("UDP") => Some(Self::Udp),
            Some("SCTP") => Some(Self::Sctp),
            Some(_) => None,
        }
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        })
    }
}

/// Names the node that announces the addresses of a load balancer; the control plane writes it.
const ANNOUNCER_ANNOTATION: &str = "keelstone.io/announced-by";

/// A Service that has addresses of its own; others have no ports here.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "core::Service")]
pub struct Service {
    pub meta: Meta,
    /// Events name it.
    pub uid: Box<str>,
    pub cluster_ips: Vec<IpAddr>,
    pub external_ips: Vec<IpAddr>,
    /// Addresses of a load balancer that come to the node as they are.
    pub balancer_ips: Vec<IpAddr>,
    /// The node to which neighbours send what is for these.
    pub announcer: Box<str>,
    /// The clients that may use the addresses of the load balancer; empty: all clients.
    #[serde(serialize_with = "crate::reduced::ranges")]
    pub source_ranges: Vec<IpNet>,
    pub ports: Vec<ServicePort>,
    /// How long a client stays with its endpoint.
    pub affinity_s: Option<u32>,
    pub is_internal_local: bool,
    pub is_external_local: bool,
    pub health_check_port: Option<u16>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ServicePort {
    pub name: Box<str>,
    pub protocol: Protocol,
    pub port: u16,
    pub node_port: Option<u16>,
}

reduced!(Service, core::Service, NamespaceResourceScope);

impl From<core::Service> for Service {
    fn from(service: core::Service) -> Self {
        let meta = Meta::from(&service);
        let announcer = service.annotation(ANNOUNCER_ANNOTATION).unwrap_or_default().into();
        let uid = service.uid().into();
        let spec = service.spec.unwrap_or_default();
        let kind = spec.type_.as_deref().unwrap_or("ClusterIP");
        let mut cluster_ips = addresses(spec.cluster_ips.iter().flatten());
        if cluster_ips.is_empty() {
            cluster_ips = addresses(&spec.cluster_ip);
        }
        if cluster_ips.is_empty() || kind == "ExternalName" {
            return Self { meta, uid, ..Self::default() };
        }
        let ports = spec.ports.unwrap_or_default().into_iter().filter_map(|port| {
            Some(ServicePort {
                name: port.name.unwrap_or_default().into(),
                protocol: Protocol::read(port.protocol.as_deref())?,
                port: number(port.port)?,
                node_port: port.node_port.and_then(number),
            })
        });
        let external_ips = addresses(spec.external_ips.iter().flatten());
        let ingress = service.status.and_then(|status| status.load_balancer?.ingress).unwrap_or_default();
        let balancer_ips = ingress.iter().filter(|i| i.ip_mode.as_deref().unwrap_or("VIP") == "VIP");
        let is_reached_from_outside = matches!(kind, "NodePort" | "LoadBalancer") || !external_ips.is_empty();
        let is_external_local = is_reached_from_outside && spec.external_traffic_policy.as_deref() == Some("Local");
        let sticky = spec.session_affinity.as_deref() == Some("ClientIP");
        let timeout_s = spec.session_affinity_config.and_then(|config| config.client_ip?.timeout_seconds);
        let checked = kind == "LoadBalancer" && is_external_local;
        Self {
            meta,
            uid,
            cluster_ips,
            external_ips,
            balancer_ips: addresses(balancer_ips.filter_map(|ingress| ingress.ip.as_ref())),
            announcer,
            source_ranges: spec.load_balancer_source_ranges.iter().flatten().filter_map(|r| range(r)).collect(),
            ports: ports.collect(),
            affinity_s: sticky.then(|| timeout_s.and_then(|s| u32::try_from(s).ok()).unwrap_or(10_800)),
            is_internal_local: spec.internal_traffic_policy.as_deref() == Some("Local"),
            is_external_local,
            health_check_port: spec.health_check_node_port.filter(|_| checked).and_then(number),
        }
    }
}

/// An EndpointSlice.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "discovery::EndpointSlice")]
pub struct Slice {
    pub meta: Meta,
    /// The name of its Service.
    pub service: Box<str>,
    /// In the order of their names.
    pub ports: Box<[SlicePort]>,
    pub endpoints: Box<[Endpoint]>,
    /// When what it follows changed, in milliseconds since 1970.
    pub triggered_unix_ms: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SlicePort {
    pub name: Box<str>,
    pub protocol: Protocol,
    pub port: u16,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Endpoint {
    pub address: IpAddr,
    pub is_ready: bool,
    pub is_serving: bool,
    pub is_terminating: bool,
    pub node: Option<Box<str>>,
    pub hints: Option<Box<Hints>>,
}

/// The zones and nodes for which an endpoint is meant, if any is near enough.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Hints {
    pub zones: Vec<Box<str>>,
    pub nodes: Vec<Box<str>>,
}

reduced!(Slice, discovery::EndpointSlice, NamespaceResourceScope);

impl Slice {
    /// `namespace/name` of its Service.
    pub fn service_key(&self) -> String {
        format!("{}/{}", self.meta.namespace, self.service)
    }
}

impl From<discovery::EndpointSlice> for Slice {
    fn from(slice: discovery::EndpointSlice) -> Self {
        let trigger = slice.annotation(TRIGGER_ANNOTATION).and_then(|t| t.parse::<k8s_openapi::jiff::Timestamp>().ok());
        let ports = slice.ports.iter().flatten().filter_map(|port| {
            Some(SlicePort {
                name: port.name.as_deref().unwrap_or_default().into(),
                protocol: Protocol::read(port.protocol.as_deref())?,
                port: port.port.and_then(number)?,
            })
        });
        let mut ports: Box<[SlicePort]> = ports.collect();
        ports.sort_by(|a, b| a.name.cmp(&b.name));
        Self {
            service: slice.label(SERVICE_NAME_LABEL).unwrap_or_default().into(),
            ports,
            triggered_unix_ms: trigger.map(|time| time.as_millisecond()),
            meta: Meta::from(&slice),
            endpoints: slice.endpoints.into_iter().flatten().filter_map(endpoint).collect(),
        }
    }
}

fn endpoint(endpoint: discovery::Endpoint) -> Option<Endpoint> {
    let conditions = endpoint.conditions.unwrap_or_default();
    let hints = endpoint.hints.map(|hints| Hints {
        zones: hints.for_zones.into_iter().flatten().map(|zone| zone.name.into()).collect(),
        nodes: hints.for_nodes.into_iter().flatten().map(|node| node.name.into()).collect(),
    });
    Some(Endpoint {
        // All addresses of an endpoint lead to the same pod.
        address: address(endpoint.addresses.first()?)?,
        is_ready: conditions.ready.unwrap_or(true),
        is_serving: conditions.serving.unwrap_or(true),
        is_terminating: conditions.terminating.unwrap_or(false),
        node: endpoint.node_name.map(Into::into),
        hints: hints.filter(|hints| *hints != Hints::default()).map(Box::new),
    })
}

/// The node that the proxy serves.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "core::Node")]
pub struct Node {
    pub meta: Meta,
    pub addresses: Vec<IpAddr>,
    pub zone: Box<str>,
    /// The node is being removed from the cluster.
    pub is_leaving: bool,
}

reduced!(Node, core::Node, k8s_openapi::ClusterResourceScope);

impl Node {
    /// A node of which only the name and the addresses are known, without its object.
    pub fn named(name: &str, addresses: Vec<IpAddr>) -> Self {
        Self { meta: Meta { name: name.into(), ..Meta::default() }, addresses, ..Self::default() }
    }
}

impl From<core::Node> for Node {
    fn from(node: core::Node) -> Self {
        let status = node.status.as_ref().and_then(|status| status.addresses.as_ref());
        let internal = status.into_iter().flatten().filter(|address| address.type_ == "InternalIP");
        let taints = node.spec.as_ref().and_then(|spec| spec.taints.as_ref());
        Self {
            meta: Meta::from(&node),
            addresses: addresses(internal.map(|address| &address.address)),
            zone: node.label(ZONE_LABEL).unwrap_or_default().into(),
            is_leaving: node.is_terminating() || taints.into_iter().flatten().any(|taint| taint.key == LEAVING_TAINT),
        }
    }
}

pub fn number(port: i32) -> Option<u16> {
    u16::try_from(port).ok().filter(|port| *port != 0)
}

fn addresses<'a>(texts: impl IntoIterator<Item = &'a String>) -> Vec<IpAddr> {
    texts.into_iter().filter_map(|text| address(text)).collect()
}

/// An address. Old objects may have zeros in front of the numbers of one, which are decimal all the same.
pub fn address(text: &str) -> Option<IpAddr> {
    text.parse().ok().or_else(|| {
        let numbers: Vec<u8> = text.split('.').map(str::parse).collect::<Result<_, _>>().ok()?;
        Some(Ipv4Addr::from(<[u8; 4]>::try_from(numbers).ok()?).into())
    })
}

/// True for addresses that mean something else on each host or link: unspecified, loopback, link-local, and link-local
/// multicast. No Service may take them, or lead there.
pub fn is_special(address: &IpAddr) -> bool {
    let address = address.to_canonical();
    let is_of_link = match address {
        IpAddr::V4(v4) => v4.is_link_local() || matches!(v4.octets(), [224, 0, 0, _]),
        IpAddr::V6(v6) => v6.is_unicast_link_local() || v6.segments()[0] & 0xff0f == 0xff02,
    };
    is_of_link || address.is_unspecified() || address.is_loopback()
}

pub fn range(text: &str) -> Option<IpNet> {
    let (base, length) = text.trim().split_once('/')?;
    Some(IpNet::new(address(base)?, length.parse().ok()?).ok()?.trunc())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn addresses_are_read_as_upstream_reads_them() {
        assert_eq!(address("10.096.0.010"), address("10.96.0.10"));
        assert_eq!(address("fd00:0::1"), address("fd00::1"));
        assert_eq!([address("10.96.0"), address("None"), address("")], [None; 3]);
        assert_eq!(range(" 10.1.2.3/08 ").map(|r| r.to_string()).as_deref(), Some("10.0.0.0/8"));
    }

    #[test]
    fn services_without_addresses_have_no_ports() {
        for spec in [json!({"clusterIP": "None"}), json!({"type": "ExternalName", "externalName": "a.b"}), json!({})] {
            let mut spec = spec;
            spec["ports"] = json!([{"port": 80}]);
            let service: Service = serde_json::from_value(json!({"metadata": {"name": "s"}, "spec": spec})).unwrap();
            assert_eq!(service.ports, []);
            assert_eq!(service.name(), "s");
        }
    }
}
