//! Pure: the routes that a node needs, and the changes that lead there from the routes that it has.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use ipnet::IpNet;
use k8s_openapi::api::core::v1 as core;
use serde::{Deserialize, Serialize};

use super::{meet, via, DesiredRoutes};
use crate::{
    objects::{is_special, range, Node},
    reduced::{reduced, Meta},
    Family,
};

/// The routing protocol by which our routes are told from others.
pub const MARK: &str = "75";

/// Ranges of pods and the nodes that have them.
pub type Routes = BTreeMap<IpNet, IpAddr>;

/// A node with the ranges of its pods.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "core::Node")]
pub struct Neighbour {
    pub meta: Meta,
    pub addresses: Vec<IpAddr>,
    #[serde(serialize_with = "crate::reduced::ranges")]
    pub ranges: Vec<IpNet>,
    pub created_unix_s: i64,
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
        let Node { meta, addresses, .. } = Node::from(node);
        Self { meta, addresses, ranges, created_unix_s }
    }
}

/// The routes and ranges that the machine with the addresses `own` needs. A Node chooses its ranges itself, so only ranges
/// within `cluster` count, if that has their family. Of Nodes whose ranges meet, the older one is believed.
pub fn desired(nodes: &[Arc<Neighbour>], own: &[IpAddr], cluster: &[IpNet]) -> DesiredRoutes {
    let is_here = |node: &Neighbour| node.addresses.iter().any(|address| own.contains(address));
    let is_for_pods = |range: &IpNet| {
        let is_of_family = |all: &IpNet| all.addr().is_ipv4() == range.addr().is_ipv4();
        (!cluster.iter().any(is_of_family) || cluster.iter().any(|all| all.contains(range)))
            && !is_special(&range.network())
            && !own.iter().any(|address| range.contains(address))
    };
    let mut nodes: Vec<&Neighbour> = nodes.iter().map(|node| &**node).collect();
    nodes.sort_by_key(|node| (node.created_unix_s, &node.meta.name));
    let here = nodes.iter().filter(|node| is_here(node));
    let mut desired =
        DesiredRoutes { own: here.flat_map(|node| node.ranges.clone()).collect(), ..DesiredRoutes::default() };
    let mut taken = BTreeSet::<IpNet>::new();
    for node in nodes {
        for range in &node.ranges {
            let Some(via) = via(&node.addresses, range) else { continue };
            // Taken ranges do not meet each other, so only the next ones on either side can meet this one.
            let beside = [taken.range(..*range).next_back(), taken.range(*range..).next()];
            if !is_for_pods(range) || beside.into_iter().flatten().any(|other| meet(other, range)) {
                desired.refused.push(format!("{} ({range})", node.meta.name));
                continue;
            }
            taken.insert(*range);
            // A route would replace that of the node's own bridge.
            if !desired.own.contains(range) {
                desired.routes.insert(*range, via);
            }
        }
    }
    desired
}

/// Our routes in what `ip route show` lists.
pub fn found(listed: &str) -> Routes {
    let route = |line: &str| {
        let mut words = line.split_whitespace();
        let to = words.next()?;
        // A single address is listed without its length.
        let to = to.parse::<IpNet>().or_else(|_| to.parse::<IpAddr>().map(IpNet::from)).ok()?;
        let via = words.skip_while(|word| *word != "via").nth(1)?.parse().ok()?;
        Some((to, via))
    };
    listed.lines().filter_map(route).collect()
}

/// Commands for `ip -batch` that lead from what is found to what is wanted.
pub fn changes(found: &Routes, desired: &Routes) -> String {
    let gone = found.keys().filter(|range| !desired.contains_key(range));
    let mut text: String = gone.map(|range| format!("route del {range} proto {MARK}\n")).collect();
    for (range, via) in desired.iter().filter(|(range, via)| found.get(range) != Some(via)) {
        text.push_str(&format!("route replace {range} via {via} proto {MARK}\n"));
    }
    text
}

pub fn table(family: Family) -> String {
    format!("{} {}", family.name(), crate::constants::PODS_TABLE)
}

/// Gives the node's address to what its pods send out of the cluster, in one transaction. `None`: it has none.
pub fn masquerade(family: Family, own: &[IpNet], cluster: &[IpNet]) -> Option<String> {
    let (own, cluster) = (family.ranges(own)?, family.ranges(cluster)?);
    let (table, ip) = (table(family), family.name());
    Some(format!(
        "add table {table}\ndelete table {table}\ntable {table} {{\n  chain postrouting {{\n    \
         type nat hook postrouting priority srcnat\n    \
         {ip} saddr {own} {ip} daddr != {cluster} masquerade\n  }}\n}}\n"
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::{json, Value};

    use super::*;

    fn node(name: &str, addresses: &[&str], ranges: &[&str]) -> Arc<Neighbour> {
        let addresses: Vec<Value> = addresses.iter().map(|a| json!({"type": "InternalIP", "address": a})).collect();
        let node =
            json!({"metadata": {"name": name}, "spec": {"podCIDRs": ranges}, "status": {"addresses": addresses}});
        Arc::new(serde_json::from_value(node).unwrap())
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
        let desired = desired(&nodes, &["10.0.0.1".parse().unwrap()], &[]);
        assert_eq!(
            changes(&Routes::new(), &desired.routes),
            "route replace 10.88.2.0/24 via 10.0.0.2 proto 75\nroute replace 10.88.3.0/24 via 10.0.0.3 proto 75\n\
             route replace fd01:2::/64 via fd00::2 proto 75\n"
        );
        assert_eq!(
            masquerade(Family::V4, &desired.own, &["10.88.0.0/16".parse().unwrap()]).unwrap(),
            "add table ip keelstone-pods\ndelete table ip keelstone-pods\ntable ip keelstone-pods {\n  \
             chain postrouting {\n    type nat hook postrouting priority srcnat\n    \
             ip saddr { 10.88.1.0/24 } ip daddr != { 10.88.0.0/16 } masquerade\n  }\n}\n"
        );
        assert_eq!(masquerade(Family::V6, &desired.own, &[]), None);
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
        let routed = |cluster: &[IpNet]| -> Vec<String> {
            let routes = desired(&nodes, &["10.0.0.1".parse().unwrap()], cluster).routes;
            routes.iter().map(|(range, via)| format!("{range} {via}")).collect()
        };
        assert_eq!(routed(&["10.88.0.0/16".parse().unwrap()]), ["10.88.2.0/24 10.0.0.2"]);
        assert_eq!(routed(&[]), ["10.88.2.0/24 10.0.0.2", "192.0.2.0/24 10.0.0.4"]);
    }

    #[test]
    fn a_cluster_range_of_one_family_leaves_the_other_its_routes() {
        let nodes = [node("w2", &["10.0.0.2", "fd00::2"], &["10.88.2.0/24", "fd01:2::/64"])];
        let routes = |cluster: &str| desired(&nodes, &[], &[cluster.parse().unwrap()]).routes.len();
        assert_eq!(["10.88.0.0/16", "fd01::/16", "10.99.0.0/16"].map(routes), [2, 2, 1]);
    }

    #[test]
    fn only_what_differs_is_changed() {
        let found = found(
            "10.88.2.0/24 via 10.0.0.2 dev eth0 \n10.88.3.0/24 via 10.0.0.9 dev eth0 onlink \n10.88.9.9 via 10.0.0.4 dev eth0 \n\
             fd01:2::/64 via fd00::2 dev eth0 metric 1024 pref medium\nunreachable 10.1.0.0/16\n",
        );
        let desired = desired(
            &[
                node("w2", &["10.0.0.2", "fd00::2"], &["10.88.2.0/24", "fd01:2::/64"]),
                node("w3", &["10.0.0.3"], &["10.88.3.0/24"]),
            ],
            &["10.0.0.1".parse().unwrap()],
            &[],
        );
        assert_eq!(
            changes(&found, &desired.routes),
            "route del 10.88.9.9/32 proto 75\nroute replace 10.88.3.0/24 via 10.0.0.3 proto 75\n"
        );
    }
}
