use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, PoisonError, RwLock},
};

use keelstone_client::Store;
use keelstone_proxy::{
    Family,
    endpoints::Endpoints,
    objects::{Node, Protocol, ServicePort, Slice},
};

use crate::{
    objects::Service,
    routes::{Port, Target},
};

pub const BY_SERVICE: &str = "service";

/// The pods behind the ports of a Service.
type Pods = BTreeMap<Port, Arc<[SocketAddr]>>;

/// The pods behind targets, found when they are first asked for, and again after a change.
pub struct Backends {
    services: Store<Service>,
    slices: Store<Slice>,
    here: Node,
    /// By Service.
    known: RwLock<BTreeMap<String, Pods>>,
}

impl Backends {
    pub fn new(services: Store<Service>, slices: Store<Slice>, here: Node) -> Self {
        Self { services, slices, here, known: RwLock::default() }
    }

    /// The addresses of ready pods, or of pods that still serve while they end.
    pub fn endpoints(&self, target: &Target) -> Arc<[SocketAddr]> {
        let known = self.known.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(endpoints) = known.get(&target.service).and_then(|ports| ports.get(&target.port)) {
            return endpoints.clone();
        }
        drop(known);
        // A change is told after the stores have it. Looked at under the lock, an older state is forgotten again.
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        let endpoints = self.resolve(target);
        known.entry(target.service.clone()).or_default().insert(target.port.clone(), endpoints.clone());
        endpoints
    }

    fn resolve(&self, target: &Target) -> Arc<[SocketAddr]> {
        let service = self.services.get(&target.service);
        let port = service.iter().flat_map(|service| &service.ports).find(|port| match &target.port {
            Port::Name(name) => *port.name == **name,
            Port::Number(number) => port.port == *number,
        });
        let Some(port) = port else { return Arc::default() };
        let port = ServicePort { name: port.name.clone(), protocol: Protocol::Tcp, port: port.port, node_port: None };
        let slices = self.slices.by_index(BY_SERVICE, &target.service);
        // Both families lead to the same pods.
        let of = Family::ALL.map(|family| Endpoints::of(&port, &slices, family, &self.here).cluster);
        of.into_iter().find(|endpoints| !endpoints.is_empty()).unwrap_or_default().into()
    }

    /// Something of this Service has changed.
    pub fn forget(&self, service: &str) {
        self.known.write().unwrap_or_else(PoisonError::into_inner).remove(service);
    }

    pub fn forget_all(&self) {
        self.known.write().unwrap_or_else(PoisonError::into_inner).clear();
    }
}
