use std::net::IpAddr;

use k8s_openapi::{NamespaceResourceScope, api::core::v1 as core};
use serde::{Deserialize, Serialize};

use crate::{
    objects::{Protocol, address, number},
    reduced::{Meta, reduced},
};

/// A pod as policies see it. One that has ended, or is on its node's network, has no addresses here: policies neither
/// find it nor hold for it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "core::Pod")]
pub struct Pod {
    pub meta: Meta,
    pub labels: Box<[(Box<str>, Box<str>)]>,
    pub addresses: Vec<IpAddr>,
    pub node: Box<str>,
    pub ports: Box<[NamedPort]>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NamedPort {
    pub name: Box<str>,
    pub protocol: Protocol,
    pub port: u16,
}

reduced!(Pod, core::Pod, NamespaceResourceScope);

impl Pod {
    pub fn label_value(&self, key: &str) -> Option<&str> {
        self.labels.iter().find(|(known, _)| **known == *key).map(|(_, value)| &**value)
    }
}

impl From<core::Pod> for Pod {
    fn from(pod: core::Pod) -> Self {
        let meta = Meta::from(&pod);
        let (spec, status) = (pod.spec.unwrap_or_default(), pod.status.unwrap_or_default());
        let is_apart =
            spec.host_network == Some(true) || matches!(status.phase.as_deref(), Some("Succeeded" | "Failed"));
        let mut addresses: Vec<IpAddr> =
            status.pod_ips.iter().flatten().filter_map(|ip| address(&ip.ip)).filter(|_| !is_apart).collect();
        if addresses.is_empty() && !is_apart {
            addresses.extend(status.pod_ip.as_deref().and_then(address));
        }
        // Sidecars serve too.
        let containers = spec.containers.iter().chain(spec.init_containers.iter().flatten());
        let ports = containers.flat_map(|container| container.ports.iter().flatten()).filter_map(|port| {
            Some(NamedPort {
                name: port.name.as_deref()?.into(),
                protocol: Protocol::read(port.protocol.as_deref())?,
                port: number(port.container_port)?,
            })
        });
        let labels = pod.metadata.labels.unwrap_or_default();
        Self {
            meta,
            ports: ports.collect(),
            labels: labels.into_iter().map(|(key, value)| (key.into(), value.into())).collect(),
            addresses,
            node: spec.node_name.unwrap_or_default().into(),
        }
    }
}
