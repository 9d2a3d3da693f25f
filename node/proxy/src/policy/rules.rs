//! The rules of a NetworkPolicy, ready to be matched.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;
use k8s_openapi::{
    api::networking::v1 as networking,
    apimachinery::pkg::{apis::meta::v1 as meta, util::intstr::IntOrString},
};
use keelstone_client::Object;
use keelstone_machinery::selector::LabelSelector;

use super::pod::Pod;
use crate::{
    constants::{POLICY_RULES_MAX, POLICY_SELECTORS_MAX},
    family::Family,
    objects::{Protocol, number, range},
    table::name_hash,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    pub namespace: String,
    /// `namespace/name`.
    pub key: String,
    pods: LabelSelector,
    /// `None`: it says nothing about traffic in this direction.
    pub ingress: Option<Vec<Rule>>,
    pub egress: Option<Vec<Rule>>,
    /// The bound that the policy exceeds. It then isolates its pods and allows nothing.
    exceeded: Option<String>,
}

/// Traffic that is allowed: with any of these peers, and to any of these ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// `None`: any peer.
    pub peers: Option<Vec<Peer>>,
    /// `None`: any port, and also traffic that has no ports.
    pub ports: Option<Vec<Port>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Peer {
    Pods(Selected),
    Range { range: IpNet, except: Vec<IpNet> },
}

/// Pods, wherever they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selected {
    namespaces: Namespaces,
    pods: LabelSelector,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Namespaces {
    One(String),
    With(LabelSelector),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Port {
    Numbers {
        protocol: Protocol,
        first: u16,
        last: u16,
    },
    /// The pod that is reached says which one it is.
    Named {
        protocol: Protocol,
        name: String,
    },
}

impl Policy {
    pub fn read(policy: &networking::NetworkPolicy) -> Self {
        let spec = policy.spec.clone().unwrap_or_default();
        let namespace = policy.namespace().to_owned();
        let is_about = |direction: &str, by_default: bool| match spec.policy_types.as_deref() {
            None | Some([]) => by_default,
            Some(types) => types.iter().any(|known| known == direction),
        };
        let (ingress, egress) = (spec.ingress.unwrap_or_default(), spec.egress.unwrap_or_default());
        let rule = |peers: Option<Vec<networking::NetworkPolicyPeer>>, ports: Option<Vec<_>>| Rule {
            peers: peers
                .filter(|peers| !peers.is_empty())
                .map(|all| all.iter().filter_map(|p| peer(p, &namespace)).collect()),
            ports: ports.filter(|ports| !ports.is_empty()).map(|all| all.iter().filter_map(port).collect()),
        };
        let mut read = Self {
            key: policy.key(),
            // Absent selects all, as empty does.
            pods: selector(&spec.pod_selector.unwrap_or_default()),
            ingress: is_about("Ingress", true)
                .then(|| ingress.into_iter().map(|allowed| rule(allowed.from, allowed.ports)).collect()),
            egress: is_about("Egress", !egress.is_empty())
                .then(|| egress.into_iter().map(|allowed| rule(allowed.to, allowed.ports)).collect()),
            namespace,
            exceeded: None,
        };
        read.exceeded = read.measure();
        if read.exceeded.is_some() {
            read.ingress.iter_mut().chain(&mut read.egress).for_each(Vec::clear);
        }
        read
    }

    fn measure(&self) -> Option<String> {
        if self.rules().map(Rule::size).sum::<usize>() > POLICY_RULES_MAX {
            return Some(format!("{POLICY_RULES_MAX} peers and ports"));
        }
        let peers = self.rules().flat_map(|rule| rule.peers.iter().flatten());
        let selectors = peers.filter_map(|peer| if let Peer::Pods(pods) = peer { Some(pods.set()) } else { None });
        let is_many = selectors.collect::<BTreeSet<_>>().len() > POLICY_SELECTORS_MAX;
        is_many.then(|| format!("{POLICY_SELECTORS_MAX} different selectors of peers"))
    }

    /// The bound that the policy exceeds, in words. Such a policy isolates its pods and allows nothing.
    pub fn exceeded(&self) -> Option<&str> {
        self.exceeded.as_deref()
    }

    /// True if the policy applies to this pod.
    pub fn selects(&self, pod: &Pod) -> bool {
        self.namespace == pod.namespace() && self.pods.matches_by(|key| pod.label_value(key))
    }

    /// True if the policy applies to the pods of its namespace that have these labels.
    pub fn selects_labels(&self, labels: &BTreeMap<String, String>) -> bool {
        self.pods.matches(labels)
    }

    pub fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.ingress.iter().chain(&self.egress).flatten()
    }
}

/// A selector that no API server should have accepted selects nothing: policies rather allow too little.
fn selector(selector: &meta::LabelSelector) -> LabelSelector {
    let value = serde_json::to_value(selector).unwrap_or_default();
    LabelSelector::from_value(&value).unwrap_or_else(|_| LabelSelector::nothing())
}

fn peer(peer: &networking::NetworkPolicyPeer, namespace: &str) -> Option<Peer> {
    if let Some(block) = &peer.ip_block {
        let except = block.except.iter().flatten().filter_map(|text| range(text)).collect();
        return Some(Peer::Range { range: range(&block.cidr)?, except });
    }
    let namespaces = match &peer.namespace_selector {
        None => Namespaces::One(namespace.to_owned()),
        Some(labels) => Namespaces::With(selector(labels)),
    };
    let pods = peer.pod_selector.as_ref().map_or_else(LabelSelector::everything, selector);
    Some(Peer::Pods(Selected { namespaces, pods }))
}

fn port(port: &networking::NetworkPolicyPort) -> Option<Port> {
    let protocol = Protocol::read(port.protocol.as_deref())?;
    Some(match &port.port {
        None => Port::Numbers { protocol, first: 0, last: u16::MAX },
        Some(IntOrString::Int(first)) => {
            let first = number(*first)?;
            Port::Numbers { protocol, first, last: port.end_port.and_then(number).unwrap_or(first) }
        }
        Some(IntOrString::String(name)) => Port::Named { protocol, name: name.clone() },
    })
}

impl Selected {
    /// The set of the addresses of these pods: one for all policies that ask for the same.
    pub fn set(&self) -> String {
        let namespaces = match &self.namespaces {
            Namespaces::One(name) => format!("={name}"),
            Namespaces::With(labels) => format!("{labels:?}"),
        };
        format!("peers-{}", name_hash(&format!("{namespaces} {:?}", self.pods)))
    }

    /// `labels` has the labels of each namespace, by its name.
    pub fn has(&self, pod: &Pod, labels: &BTreeMap<String, BTreeMap<String, String>>) -> bool {
        let in_namespace = match &self.namespaces {
            Namespaces::One(name) => name == pod.namespace(),
            Namespaces::With(selector) => labels.get(pod.namespace()).is_some_and(|labels| selector.matches(labels)),
        };
        in_namespace && self.pods.matches_by(|key| pod.label_value(key))
    }
}

impl Rule {
    /// The conditions under which traffic is allowed, one a line of `nft`, each peer with each port. `end` is `saddr` or
    /// `daddr`, whichever is the peer's.
    pub fn conditions(&self, family: Family, end: &str) -> Vec<String> {
        let (peers, ports) = (self.peer_conditions(family, end), self.port_conditions(family));
        peers.iter().flat_map(|peer| ports.iter().map(move |port| format!("{peer}{port}"))).collect()
    }

    /// The conditions of which the peer must meet one. All ranges without exceptions are one condition.
    pub fn peer_conditions(&self, family: Family, end: &str) -> Vec<String> {
        let Some(peers) = &self.peers else { return vec![String::new()] };
        let whole = family.ranges(peers.iter().filter_map(Peer::whole_range));
        let others = peers.iter().filter(|peer| peer.whole_range().is_none());
        let others = others.filter_map(|peer| peer.condition(family, end));
        others.chain(whole.map(|ranges| format!("{} {end} {ranges} ", family.name()))).collect()
    }

    /// The conditions of which the port must meet one.
    pub fn port_conditions(&self, family: Family) -> Vec<String> {
        let Some(ports) = &self.ports else { return vec![String::new()] };
        ports.iter().map(|port| port.condition(family.name())).collect()
    }

    /// The number of its conditions for peers and for ports together, at the most.
    fn size(&self) -> usize {
        let peers = self.peers.iter().flatten();
        let (whole, all) = (peers.clone().filter_map(Peer::whole_range).count(), peers.count());
        (all - whole + whole.min(1) + self.ports.as_ref().map_or(0, Vec::len)).max(1)
    }
}

impl Peer {
    fn whole_range(&self) -> Option<&IpNet> {
        match self {
            Self::Range { range, except } if except.is_empty() => Some(range),
            _ => None,
        }
    }

    /// `None` if nobody of this family can be one.
    fn condition(&self, family: Family, end: &str) -> Option<String> {
        let ip = family.name();
        match self {
            Self::Pods(selected) => Some(format!("{ip} {end} @{} ", selected.set())),
            Self::Range { range, except } => {
                let range = family.ranges([range])?;
                let except = family.ranges(except).map(|except| format!("{ip} {end} != {except} "));
                Some(format!("{ip} {end} {range} {}", except.unwrap_or_default()))
            }
        }
    }
}

impl Port {
    fn condition(&self, ip: &str) -> String {
        match self {
            Self::Numbers { protocol, first: 0, last: u16::MAX } => format!("meta l4proto {protocol} "),
            Self::Numbers { protocol, first, last } if first == last => format!("{protocol} dport {first} "),
            Self::Numbers { protocol, first, last } => format!("{protocol} dport {first}-{last} "),
            Self::Named { protocol, name } => {
                format!("{ip} daddr . {protocol} dport @{} ", Self::set(*protocol, name))
            }
        }
    }

    /// The set of the places that are called so.
    pub fn set(protocol: Protocol, name: &str) -> String {
        format!("ports-{}", name_hash(&format!("{protocol} {name}")))
    }
}
