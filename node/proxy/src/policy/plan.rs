//! The items that policies and pods need in the table of a family.
//!
//! Only the pods of this node have rules. A new pod elsewhere is an element in the sets of the peers that select it,
//! and no rule changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use super::{
    pod::Pod,
    ports::LocalPod,
    rules::{Peer, Policy, Port, Selected},
};
use crate::{
    family::Family,
    objects::Protocol,
    table::{Part, name_hash, word},
};

/// The policies that hold for pods of this node, and what they ask for.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Policies {
    by_key: BTreeMap<String, Policy>,
    /// By the names of their sets.
    peers: BTreeMap<String, Selected>,
    ports: BTreeSet<(Protocol, String)>,
    /// Labels of namespaces by name.
    namespaces: BTreeMap<String, BTreeMap<String, String>>,
}

impl Policies {
    pub fn new(
        policies: impl Iterator<Item = Policy>,
        pods_here: &[impl AsRef<Pod>],
        namespaces: BTreeMap<String, BTreeMap<String, String>>,
    ) -> Self {
        let mut all = Self { namespaces, ..Self::default() };
        for policy in policies.filter(|policy| pods_here.iter().any(|pod| policy.selects(pod.as_ref()))) {
            for rule in policy.rules() {
                for peer in rule.peers.iter().flatten() {
                    if let Peer::Pods(selected) = peer {
                        all.peers.insert(selected.set(), selected.clone());
                    }
                }
                for port in rule.ports.iter().flatten() {
                    if let Port::Named { protocol, name } = port {
                        all.ports.insert((*protocol, name.clone()));
                    }
                }
            }
            all.by_key.insert(policy.key.clone(), policy);
        }
        all
    }

    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.by_key.keys()
    }

    /// The sets that rules ask for. They are there even if nobody is in them.
    pub fn sets(&self, family: Family) -> Part {
        let address = family.address_type();
        let mut part = Part::default();
        for name in self.peers.keys() {
            part.set(&**name, &format!("type {address};"));
        }
        for (protocol, name) in &self.ports {
            part.set(Port::set(*protocol, name), &format!("type {address} . inet_service;"));
        }
        part
    }

    /// The chains of a policy: what it allows.
    pub fn policy(&self, key: &str, family: Family) -> Part {
        let mut part = Part::default();
        let Some(policy) = self.by_key.get(key) else { return part };
        for (direction, rules, peer, verdict) in
            [(INGRESS, &policy.ingress, "saddr", "accept"), (EGRESS, &policy.egress, "daddr", "goto ingress")]
        {
            let Some(rules) = rules else { continue };
            let mut lines = Vec::new();
            for rule in rules {
                let allow = |conditions: Vec<String>| conditions.into_iter().map(|is| format!("{is}{verdict}"));
                if rule.peers.is_none() || rule.ports.as_ref().is_none_or(|ports| ports.len() <= 1) {
                    lines.extend(allow(rule.conditions(family, peer)));
                    continue;
                }
                // With a chain for the ports, peers and ports add up instead of multiplying.
                let ports: Vec<String> = allow(rule.port_conditions(family)).collect();
                let name = format!("{direction}-ports-{}", name_hash(&ports.join("\n")));
                lines.extend(rule.peer_conditions(family, peer).iter().map(|peer| format!("{peer}jump {name}")));
                part.chain(name, &ports);
            }
            part.chain(chain(direction, key), &lines);
        }
        part
    }

    /// The policies that exceed a bound, each with the bound.
    pub(super) fn too_large(&self) -> impl Iterator<Item = (&String, &str)> {
        self.by_key.iter().filter_map(|(key, policy)| Some((key, policy.exceeded()?)))
    }

    /// A pod of this node as the bridge's rules need it. `told` are addresses that the API does not know yet.
    pub(super) fn local(&self, pod: &Pod, told: &[IpAddr]) -> LocalPod {
        let mut holding = self.by_key.values().filter(|policy| policy.selects(pod));
        LocalPod {
            addresses: pod.addresses.iter().chain(told).copied().collect::<BTreeSet<_>>().into_iter().collect(),
            isolates_ingress: holding.clone().any(|policy| policy.ingress.is_some()),
            isolates_egress: holding.any(|policy| policy.egress.is_some()),
        }
    }

    /// The items that a pod needs: its places in sets and, if it is of this node, its chains.
    /// `told` are addresses that the API does not know yet.
    pub fn pod(&self, pod: &Pod, told: &[IpAddr], is_here: bool, family: Family) -> Part {
        let mut part = Part::default();
        for address in pod.addresses.iter().chain(told).filter(|address| family.has(address)) {
            for (set, selected) in &self.peers {
                if selected.has(pod, &self.namespaces) {
                    part.member(set.clone(), address.to_string());
                }
            }
            for port in &pod.ports {
                if self.ports.contains(&(port.protocol, port.name.to_string())) {
                    part.member(Port::set(port.protocol, &port.name), format!("{address} . {}", port.port));
                }
            }
            if !is_here {
                continue;
            }
            for (direction, map) in [(INGRESS, "ingress-pods"), (EGRESS, "egress-pods")] {
                let holding = self.by_key.values().filter(|policy| policy.selects(pod));
                let holding = holding.filter(|policy| match direction {
                    INGRESS => policy.ingress.is_some(),
                    _ => policy.egress.is_some(),
                });
                // Any of them may allow it; what none does is dropped.
                let mut rules: Vec<String> =
                    holding.map(|policy| format!("jump {}", chain(direction, &policy.key))).collect();
                if rules.is_empty() {
                    continue;
                }
                rules.push("drop".into());
                // Pods that the same policies hold for share their chain.
                let name = format!("{direction}-pods-{}", name_hash(&rules.join("\n")));
                part.lead(map, address.to_string(), &format!("goto {name}"));
                part.chain(name, &rules);
                part.member("loops", format!("{address} . {address}"));
            }
        }
        part
    }
}

const INGRESS: &str = "ingress";
const EGRESS: &str = "egress";

/// The chain that has a policy's rules. A chain's name holds 255 letters, that of a policy with its namespace more.
fn chain(direction: &str, policy: &str) -> String {
    match policy.len() {
        ..=200 => format!("{direction}-policy-{}", word(policy)),
        _ => format!("{direction}-policy-{}", name_hash(policy)),
    }
}
