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

/// The places of UDP Services, each with the endpoints that serve it. Flows to others of its endpoints are stale. As with
/// TCP, a flow may stay with an endpoint that new ones would not go to.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Flows {
    places: BTreeMap<SocketAddr, Arc<BTreeSet<SocketAddr>>>,
}

impl Flows {
    pub fn add(&mut self, service: &Service, slices: &[Arc<Slice>], family: Family, here: &Node) {
        for port in service.ports.iter().filter(|port| port.protocol == Protocol::Udp) {
            let serving = Arc::new(serving(port, slices, family));
            let own = service.cluster_ips.iter().chain(&service.external_ips).chain(&service.balancer_ips);
            let at_port = |number: u16| move |address: &IpAddr| SocketAddr::new(*address, number);
            let places = own.map(at_port(port.port));
            let node_places = port.node_port.into_iter().flat_map(|number| here.addresses.iter().map(at_port(number)));
            for place in places.chain(node_places).filter(|place| family.has(&place.ip())) {
                self.places.insert(place, serving.clone());
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    pub fn is_stale(&self, to: &SocketAddr, endpoint: &SocketAddr) -> bool {
        self.places.get(to).is_some_and(|serving| !serving.contains(endpoint))
    }
}
