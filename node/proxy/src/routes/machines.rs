//! Pure: the machines of the cluster as one of them sees them, from the objects of the API.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use ipnet::IpNet;
use k8s_openapi::api::core::v1 as core;
use keelstone_client::Object;
use serde::{Deserialize, Serialize};

use super::keys::{Key, NODE_ANNOTATION};
use crate::{
    Family,
    objects::{Node, is_special, range},
    reduced::{Meta, reduced},
};

/// A node with the ranges of its pods.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "core::Node")]
pub struct Neighbour {
    pub meta: Meta,
    pub addresses: Vec<IpAddr>,
    #[serde(serialize_with = "crate::reduced::ranges")]
    pub ranges: Vec<IpNet>,
    pub created_unix_s: i64,
    pub key: Option<Key>,
}

reduced!(Neighbour, core::Node, k8s_openapi::ClusterResourceScope);

impl From<core::Node> for Neighbour {
    fn from(node: core::Node) -> Self {
        let spec = node.spec.clone().unwrap_or_default();
        let mut texts = spec.pod_cidrs.unwrap_or_default();
        if texts.is_empty() {
            texts.extend(spec.pod_cidr);
        }
        let ranges = texts.iter().filter_map(|text| range(text)).collect();
        let created_unix_s = node.metadata.creation_timestamp.as_ref().map_or(0, |time| time.0.as_second());
        let key = node.annotation(NODE_ANNOTATION).and_then(Key::read);
        let Node { meta, addresses, .. } = Node::from(node);
        Self { meta, addresses, ranges, created_unix_s, key }
    }
}

/// Another machine. A master is one without ranges.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Peer {
    pub name: String,
    pub addresses: Vec<IpAddr>,
    pub ranges: Vec<IpNet>,
    pub key: Option<Key>,
}

impl Peer {
    pub fn master(address: IpAddr, key: Option<Key>) -> Self {
        Self { name: address.to_string(), addresses: vec![address], ranges: Vec::new(), key }
    }

    pub fn address(&self, family: Family) -> Option<IpAddr> {
        self.addresses.iter().copied().find(|address| family.has(address))
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Machines {
    /// The ranges of this machine's pods.
    pub own: Vec<IpNet>,
    /// Masters first, then Nodes from the oldest on. Their ranges do not overlap.
    pub peers: Vec<Peer>,
    /// The Nodes, each with its range, that get no route.
    pub refused: Vec<String>,
}

impl Machines {
    /// What the machine with the addresses `own` sees. A Node chooses its ranges itself, so only ranges within
    /// `cluster` count, if that has their family. Of Nodes whose ranges overlap, the older one is believed.
    pub fn new(nodes: &[Arc<Neighbour>], masters: &[Peer], own: &[IpAddr], cluster: &[IpNet]) -> Self {
        let is_here = |addresses: &[IpAddr]| addresses.iter().any(|address| own.contains(address));
        let is_for_pods = |range: &IpNet| {
            let is_of_family = |all: &IpNet| Family::of(&all.addr()) == Family::of(&range.addr());
            (!cluster.iter().any(is_of_family) || cluster.iter().any(|all| all.contains(range)))
                && !is_special(&range.network())
                && !own.iter().any(|address| range.contains(address))
        };
        let mut nodes: Vec<&Neighbour> = nodes.iter().map(|node| &**node).collect();
        nodes.sort_by_key(|node| (node.created_unix_s, &node.meta.name));
        let here = nodes.iter().filter(|node| is_here(&node.addresses));
        let mut machines = Self {
            own: here.flat_map(|node| node.ranges.clone()).collect(),
            peers: masters.iter().filter(|master| !is_here(&master.addresses)).cloned().collect(),
            refused: Vec::new(),
        };
        let mut taken = BTreeSet::new();
        for node in nodes {
            let (name, addresses) = (node.meta.name.to_string(), node.addresses.clone());
            let mut peer = Peer { name, addresses, ranges: Vec::new(), key: node.key };
            for range in &node.ranges {
                if peer.address(Family::of(&range.addr())).is_none() {
                    continue;
                }
                if !is_for_pods(range) || overlaps(&taken, range) {
                    machines.refused.push(format!("{} ({range})", peer.name));
                    continue;
                }
                taken.insert(*range);
                // A route would replace that of the node's own bridge.
                if !machines.own.contains(range) {
                    peer.ranges.push(*range);
                }
            }
            if !is_here(&peer.addresses) {
                machines.peers.push(peer);
            }
        }
        machines
    }

    /// The ranges of the pods of all other machines.
    pub fn ranges(&self) -> impl Iterator<Item = &IpNet> {
        self.peers.iter().flat_map(|peer| &peer.ranges)
    }

    pub fn has_pods(&self, family: Family) -> bool {
        self.own.iter().any(|range| family.has(&range.addr()))
    }
}

/// Whether a range has an address in common with one of `taken`.
pub fn overlaps(taken: &BTreeSet<IpNet>, range: &IpNet) -> bool {
    // Taken ranges do not overlap each other, so only the next ones on either side can overlap this one.
    let beside = [taken.range(..*range).next_back(), taken.range(*range..).next()];
    beside.into_iter().flatten().any(|other| other.contains(range) || range.contains(other))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn node(name: &str, addresses: &[&str], ranges: &[&str]) -> Arc<Neighbour> {
        let addresses: Vec<Value> = addresses.iter().map(|a| json!({"type": "InternalIP", "address": a})).collect();
        let node =
            json!({"metadata": {"name": name}, "spec": {"podCIDRs": ranges}, "status": {"addresses": addresses}});
        Arc::new(serde_json::from_value(node).unwrap())
    }

    /// The ranges that the machine 10.0.0.1 routes, each with its Node.
    fn routed(nodes: &[Arc<Neighbour>], cluster: &[&str]) -> Vec<String> {
        let cluster: Vec<IpNet> = cluster.iter().map(|range| range.parse().unwrap()).collect();
        let machines = Machines::new(nodes, &[], &["10.0.0.1".parse().unwrap()], &cluster);
        machines.peers.iter().flat_map(|peer| peer.ranges.iter().map(|to| format!("{to} {}", peer.name))).collect()
    }

    #[test]
    fn each_range_leads_to_its_node() {
        let nodes = [
            node("w3", &["10.0.0.3"], &["10.88.3.0/24"]),
            node("w1", &["10.0.0.1", "fd00::1"], &["10.88.1.0/24", "fd01:1::/64"]),
            node("w2", &["fd00::2", "10.0.0.2"], &["10.88.2.0/24", "fd01:2::/64"]),
            // Without an address, with a range of others, with our own, and with something else.
            node("x1", &[], &["10.88.4.0/24"]),
            node("x2", &["10.0.0.8"], &["10.88.3.128/25", "10.88.0.0/16", "10.88.1.0/24", "?"]),
        ];
        assert_eq!(routed(&nodes, &[]), ["10.88.2.0/24 w2", "fd01:2::/64 w2", "10.88.3.0/24 w3"]);
    }

    #[test]
    fn a_node_gets_no_route_to_addresses_of_others() {
        let younger = |node: Arc<Neighbour>| Arc::new(Neighbour { created_unix_s: 1, ..(*node).clone() });
        let nodes = [
            node("w2", &["10.0.0.2"], &["10.88.2.0/24"]),
            younger(node("a1", &["10.0.0.3"], &["10.88.2.0/25"])),
            // This one also claims our address.
            younger(node("a2", &["10.0.0.1"], &["10.88.0.0/16"])),
            node("outside", &["10.0.0.4"], &["192.0.2.0/24"]),
            node("machines", &["10.0.0.5"], &["10.0.0.0/25"]),
            node("special", &["10.0.0.6"], &["169.254.0.0/24", "0.0.0.0/8"]),
        ];
        assert_eq!(routed(&nodes, &["10.88.0.0/16"]), ["10.88.2.0/24 w2"]);
        assert_eq!(routed(&nodes, &[]), ["192.0.2.0/24 outside", "10.88.2.0/24 w2"]);
    }

    #[test]
    fn a_cluster_range_of_one_family_leaves_the_other_its_routes() {
        let nodes = [node("w2", &["10.0.0.2", "fd00::2"], &["10.88.2.0/24", "fd01:2::/64"])];
        let routes = |cluster: &str| routed(&nodes, &[cluster]).len();
        assert_eq!(["10.88.0.0/16", "fd01::/16", "10.99.0.0/16"].map(routes), [2, 2, 1]);
    }
}
