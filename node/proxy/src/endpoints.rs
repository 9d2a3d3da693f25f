//! The endpoints of a Service that are used on this node.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use keelstone_client::Object;

use crate::{
    family::Family,
    objects::{Endpoint, Hints, Node, ServicePort, Slice, is_special},
};

/// The endpoints of one port of a Service.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Endpoints {
    /// For traffic that may go anywhere in the cluster.
    pub cluster: Vec<SocketAddr>,
    /// For traffic that must stay on this node.
    pub local: Vec<SocketAddr>,
    /// Pods of this node that traffic of this node may reach: their own traffic may come back to them.
    pub neighbours: Vec<IpAddr>,
}

impl Endpoints {
    /// Nobody serves, on whatever node.
    pub fn is_empty(&self) -> bool {
        self.cluster.is_empty()
    }

    pub fn of(port: &ServicePort, slices: &[Arc<Slice>], family: Family, here: &Node) -> Self {
        let mut all = candidates(port, slices, family);
        // A node whose own address is a loopback address is the only machine of its cluster.
        let is_alone = here.addresses.iter().any(IpAddr::is_loopback);
        all.retain(|endpoint, _| !is_special(&endpoint.ip()) || (is_alone && endpoint.ip().is_loopback()));
        let node = here.name();
        let is_local = |endpoint: &Endpoint| endpoint.node.as_deref() == Some(node);
        let near = nearest(all.values().filter(|e| e.is_ready).copied(), node, &here.zone);
        let cluster = ready_or_ending(&all, |_| true, |endpoint| near.takes(endpoint, node, &here.zone));
        let local = ready_or_ending(&all, is_local, |_| true);
        let reached = |address: &SocketAddr| is_local(all[address]).then(|| address.ip());
        let mut neighbours: Vec<IpAddr> = cluster.iter().chain(&local).filter_map(reached).collect();
        neighbours.sort_unstable();
        neighbours.dedup();
        Self { cluster, local, neighbours }
    }
}

/// Every address that the slices have for a port. While an address goes from one pod to the next, both may be there:
/// the pod counts that does not end.
fn candidates<'a>(port: &ServicePort, slices: &'a [Arc<Slice>], family: Family) -> BTreeMap<SocketAddr, &'a Endpoint> {
    let mut all = BTreeMap::new();
    for slice in slices {
        let first = slice.ports.partition_point(|p| p.name < port.name);
        let named = slice.ports[first..].iter().take_while(|p| p.name == port.name);
        for slice_port in named.filter(|p| p.protocol == port.protocol) {
            for endpoint in slice.endpoints.iter().filter(|endpoint| family.has(&endpoint.address)) {
                let known = all.entry(SocketAddr::new(endpoint.address, slice_port.port)).or_insert(endpoint);
                if !endpoint.is_terminating {
                    *known = endpoint;
                }
            }
        }
    }
    all
}

/// The ready endpoints of a scope that are `chosen`, or else the endpoints that still serve while they end.
fn ready_or_ending(
    all: &BTreeMap<SocketAddr, &Endpoint>,
    in_scope: impl Fn(&Endpoint) -> bool,
    chosen: impl Fn(&Endpoint) -> bool,
) -> Vec<SocketAddr> {
    let pick = |wanted: &dyn Fn(&Endpoint) -> bool| -> Vec<SocketAddr> {
        all.iter().filter(|(_, e)| in_scope(e) && wanted(e)).map(|(address, _)| *address).collect()
    };
    let ready = pick(&|endpoint| endpoint.is_ready && chosen(endpoint));
    if ready.is_empty() {
        return pick(&|endpoint| endpoint.is_serving && endpoint.is_terminating);
    }
    ready
}

/// How near the endpoints are that hints keep traffic to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Near {
    Node,
    Zone,
    Anywhere,
}

impl Near {
    fn takes(self, endpoint: &Endpoint, node: &str, zone: &str) -> bool {
        let hints = endpoint.hints.as_deref();
        match self {
            Self::Node => hints.is_some_and(|hints| hints.nodes.iter().any(|name| **name == *node)),
            Self::Zone => hints.is_some_and(|hints| hints.zones.iter().any(|name| **name == *zone)),
            Self::Anywhere => true,
        }
    }
}

/// Hints count only if every endpoint has some of a kind, and one of them means this node or its zone.
fn nearest<'a>(ready: impl Iterator<Item = &'a Endpoint> + Clone, node: &str, zone: &str) -> Near {
    let counts = |near: Near, names: fn(&Hints) -> &Vec<Box<str>>| {
        ready.clone().all(|endpoint| endpoint.hints.as_deref().is_some_and(|hints| !names(hints).is_empty()))
            && ready.clone().any(|endpoint| near.takes(endpoint, node, zone))
    };
    if counts(Near::Node, |hints| &hints.nodes) {
        Near::Node
    } else if counts(Near::Zone, |hints| &hints.zones) {
        Near::Zone
    } else {
        Near::Anywhere
    }
}

/// All endpoints that still serve a port, whatever their node and their hints.
pub fn serving(port: &ServicePort, slices: &[Arc<Slice>], family: Family) -> BTreeSet<SocketAddr> {
    let all = candidates(port, slices, family);
    all.into_iter().filter(|(_, endpoint)| endpoint.is_serving).map(|(address, _)| address).collect()
}

/// How many pods of this node are ready to serve a Service, by any of its ports.
pub fn ready_here(slices: &[Arc<Slice>], here: &Node) -> usize {
    let endpoints = slices.iter().flat_map(|slice| slice.endpoints.iter());
    let ready = endpoints.filter(|e| e.is_ready && e.node.as_deref() == Some(here.name()));
    ready.map(|endpoint| endpoint.address).collect::<BTreeSet<IpAddr>>().len()
}
