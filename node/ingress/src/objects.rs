use k8s_openapi::{NamespaceResourceScope, api::core::v1 as core};
use keelstone_proxy::{Meta, objects::number, reduced};
use serde::{Deserialize, Serialize};

/// The part of a Service that is kept: its ports.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "core::Service")]
pub struct Service {
    pub meta: Meta,
    pub ports: Vec<ServicePort>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ServicePort {
    pub name: Box<str>,
    pub port: u16,
}

reduced!(Service, core::Service, NamespaceResourceScope);

impl From<core::Service> for Service {
    fn from(service: core::Service) -> Self {
        let meta = Meta::from(&service);
        let ports = service.spec.and_then(|spec| spec.ports).unwrap_or_default().into_iter();
        let tcp = ports.filter(|port| matches!(port.protocol.as_deref(), None | Some("TCP")));
        let ports = tcp.filter_map(|port| {
            Some(ServicePort { port: number(port.port)?, name: port.name.unwrap_or_default().into() })
        });
        Self { ports: ports.collect(), meta }
    }
}
