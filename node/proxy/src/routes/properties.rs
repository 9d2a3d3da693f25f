//! The plans of all machines of a generated cluster, checked against each other.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use ipnet::IpNet;
use proptest::prelude::*;

use super::{
    keys::Key,
    machines::{Machines, Neighbour, Peer},
    plan::{Device, Kind, Path, Plan, Underlay, gateway, mac},
};
use crate::{Family, constants::TUNNEL_MTU_MIN, reduced::Meta};

#[derive(Clone, Debug)]
struct Machine {
    number: u8,
    subnet: u8,
    is_master: bool,
    has_ipv6: bool,
    has_key: bool,
    mtu: u32,
}

impl Machine {
    fn addresses(&self) -> Vec<IpAddr> {
        let Self { number, subnet, .. } = self;
        let both = [format!("10.0.{subnet}.{number}"), format!("fd00:{subnet}::{number}")];
        both[..=usize::from(self.has_ipv6 && !self.is_master)].iter().map(|text| text.parse().unwrap()).collect()
    }

    fn ranges(&self) -> Vec<IpNet> {
        let both = [format!("10.88.{}.0/24", self.number), format!("fd88:0:0:{}::/64", self.number)];
        let count = if self.is_master { 0 } else { self.addresses().len() };
        both[..count].iter().map(|text| text.parse().unwrap()).collect()
    }

    fn key(&self) -> Option<Key> {
        self.has_key.then_some(Key([self.number; 32]))
    }

    fn node(&self) -> Neighbour {
        let meta = Meta { name: format!("n{}", self.number).into(), ..Meta::default() };
        Neighbour { meta, addresses: self.addresses(), ranges: self.ranges(), created_unix_s: 0, key: self.key() }
    }

    /// What it knows of the cluster, in which there is also the Node `extra`.
    fn sees(&self, all: &[Self], extra: Option<Neighbour>) -> (Machines, Underlay) {
        let nodes = all.iter().filter(|one| !one.is_master).map(Self::node).chain(extra);
        let masters = all.iter().filter(|one| one.is_master && !self.is_master);
        let masters: Vec<Peer> = masters.map(|one| Peer::master(one.addresses()[0], one.key())).collect();
        let path = |other: &Self| Path { is_on_link: other.subnet == self.subnet, mtu: self.mtu };
        let paths = all.iter().flat_map(|other| other.addresses().into_iter().map(move |to| (to, path(other))));
        let machines = Machines::new(&nodes.map(Arc::new).collect::<Vec<_>>(), &masters, &self.addresses(), &cluster());
        (machines, Underlay { sources: self.addresses(), paths: paths.collect() })
    }

    fn plain(&self, all: &[Self]) -> Plan {
        let (machines, underlay) = self.sees(all, None);
        Plan::plain(&machines, &underlay)
    }

    fn encrypted(&self, all: &[Self], extra: Option<Neighbour>) -> Plan {
        let (machines, underlay) = self.sees(all, extra);
        Plan::encrypted(&machines, &underlay, &cluster())
    }
}

fn cluster() -> Vec<IpNet> {
    vec!["10.88.0.0/16".parse().unwrap(), "fd88::/48".parse().unwrap()]
}

fn machines(subnets: u8) -> impl Strategy<Value = Vec<Machine>> {
    let mtu = prop::sample::select(vec![576, 1330, 1460, 1500, 9000]);
    let one = (0..subnets, prop::bool::weighted(0.3), any::<bool>(), prop::bool::weighted(0.8), mtu);
    prop::collection::vec(one, 1..7).prop_map(|all| {
        let machine = |((subnet, is_master, has_ipv6, has_key, mtu), number)| Machine {
            number,
            subnet,
            is_master,
            has_ipv6,
            has_key,
            mtu,
        };
        all.into_iter().zip(1..).map(machine).collect()
    })
}

/// Each machine with each range of another one, and the addresses of both in the range's family.
fn calls(all: &[Machine]) -> Vec<(&Machine, IpAddr, &Machine, IpAddr, IpNet)> {
    let mut calls = Vec::new();
    for (from, to) in all.iter().flat_map(|from| all.iter().map(move |to| (from, to))) {
        let of_families = from.addresses().into_iter().zip(to.addresses()).zip(to.ranges());
        calls.extend(of_families.map(|((source, address), range)| (from, source, to, address, range)));
    }
    calls.retain(|(from, _, to, ..)| from.number != to.number);
    calls
}

proptest! {
    #[test]
    fn only_machines_on_other_links_get_a_tunnel_and_it_works_both_ways(all in machines(3)) {
        for (from, source, to, address, range) in calls(&all) {
            let (there, back, family) = (from.plain(&all), to.plain(&all), Family::of(&source));
            let hop = there.routes[&(Kind::Pods, range)];
            let reply = back.routes.get(&(Kind::Replies, source.into()));
            if from.subnet == to.subnet {
                prop_assert_eq!((hop.gateway, hop.tunnel, reply), (Some(address), None, None));
                continue;
            }
            let device = Device::Vxlan(family);
            prop_assert_eq!((hop.gateway, hop.tunnel), (Some(gateway(address)), Some((device, source))));
            prop_assert_eq!(reply.unwrap().gateway, Some(gateway(source)));
            prop_assert!(there.tunnels[&family].peers.contains(&address));
            prop_assert!(back.tunnels[&family].peers.contains(&source));
            prop_assert_ne!(mac(source), mac(address));
            let overhead = if family == Family::V4 { 50 } else { 70 };
            prop_assert_eq!(there.devices[&device], (from.mtu - overhead).max(TUNNEL_MTU_MIN));
        }
    }

    #[test]
    fn one_link_needs_nothing_but_direct_routes(all in machines(1)) {
        for plan in all.iter().map(|machine| machine.plain(&all)) {
            prop_assert!(plan.routes.iter().all(|((kind, _), hop)| *kind == Kind::Pods && hop.tunnel.is_none()));
            prop_assert_eq!(Plan { routes: plan.routes.clone(), ..Plan::default() }, plan);
        }
    }

    #[test]
    fn with_encryption_a_range_is_reached_by_its_nodes_key_or_not_at_all(all in machines(3)) {
        for (from, source, to, address, range) in calls(&all) {
            let (mut there, back) = (from.encrypted(&all, None), to.encrypted(&all, None));
            let hop = there.routes.get(&(Kind::Pods, range)).map(|hop| hop.tunnel);
            prop_assert_eq!(hop, to.has_key.then_some(Some((Device::WireGuard, source))));
            prop_assert_eq!(there.cut_off.contains(&*to.node().meta.name), !to.has_key);
            if let (Some(own), Some(other)) = (from.key(), to.key()) {
                prop_assert!(there.wireguard[&other].allowed.is_superset(&BTreeSet::from([range, address.into()])));
                prop_assert!(back.wireguard[&own].allowed.contains(&source.into()));
                prop_assert!(back.routes.contains_key(&(Kind::Replies, source.into())));
                prop_assert_eq!(there.devices[&Device::WireGuard], (from.mtu - 60).max(TUNNEL_MTU_MIN));
            }
            there.give_up(Device::WireGuard);
            prop_assert!(there.routes.keys().all(|(kind, _)| *kind == Kind::Closed));
            prop_assert!(there.routes.keys().any(|(_, closed)| closed.contains(&range)));
        }
    }

    #[test]
    fn a_new_node_takes_no_addresses_from_other_keys(all in machines(3), victim: prop::sample::Index, of_pod: bool) {
        let victim = victim.get(&all);
        let pod = victim.ranges().first().and_then(|range| range.hosts().nth(5)).filter(|_| of_pod);
        let addresses = pod.map_or_else(|| victim.addresses(), |pod| vec![pod]);
        let extra = Neighbour { addresses, created_unix_s: 1, key: Some(Key([99; 32])), ..victim.node() };
        for machine in all.iter().filter(|machine| machine.number != victim.number) {
            let (before, mut after) = (machine.encrypted(&all, None), machine.encrypted(&all, Some(extra.clone())));
            let got = after.wireguard.remove(&Key([99; 32])).unwrap_or_default().allowed;
            let of_others = before.wireguard.values().flat_map(|peer| &peer.allowed);
            prop_assert!(of_others.clone().all(|theirs| got.iter().all(|own| !theirs.contains(own))));
            prop_assert_eq!(before.wireguard, after.wireguard);
        }
    }
}
