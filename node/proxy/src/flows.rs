//! The UDP flows that are to be forgotten after a change of endpoints.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use crate::{
    endpoints::serving,
    family::Family,
    objects::{Node, Protocol, Service, Slice},
};

/// The frontends of UDP Services, each with the endpoints that serve it. Flows to others of its endpoints are stale. As with
/// TCP, a flow may stay with an endpoint that new ones would not go to.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Flows {
    frontends: BTreeMap<SocketAddr, Arc<BTreeSet<SocketAddr>>>,
}

impl Flows {
    pub fn add(&mut self, service: &Service, slices: &[Arc<Slice>], family: Family, here: &Node) {
        for port in service.ports.iter().filter(|port| port.protocol == Protocol::Udp) {
            let serving = Arc::new(serving(port, slices, family));
            let own = service.cluster_ips.iter().chain(&service.external_ips).chain(&service.balancer_ips);
            let at_port = |number: u16| move |address: &IpAddr| SocketAddr::new(*address, number);
            let frontends = own.map(at_port(port.port));
            let node_frontends =
                port.node_port.into_iter().flat_map(|number| here.addresses.iter().map(at_port(number)));
            for frontend in frontends.chain(node_frontends).filter(|frontend| family.has(&frontend.ip())) {
                self.frontends.insert(frontend, serving.clone());
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.frontends.is_empty()
    }

    pub fn is_stale(&self, to: &SocketAddr, endpoint: &SocketAddr) -> bool {
        self.frontends.get(to).is_some_and(|serving| !serving.contains(endpoint))
    }
}
