use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use k8s_openapi::api::core::v1::TopologySpreadConstraint;
use keelstone_client::Object;

use crate::{
    node_info::NodeInfo,
    pod_info::PodInfo,
    selectors::{PodSelector, matches_node_affinity, untolerated},
    snapshot::Snapshot,
};

pub const HOSTNAME: &str = "kubernetes.io/hostname";
/// Marks a node without the topology key.
pub const MISSING: i64 = -1;

/// One topology spread constraint, with the pods that it counts in each domain.
pub struct Constraint {
    pub key: String,
    pub max_skew: i64,
    pub min_domains: usize,
    honor_affinity: bool,
    pub honor_taints: bool,
    selected: Arc<PodSelector>,
    /// The pod that is to be placed counts, too.
    pub counts_itself: bool,
    numbers: BTreeMap<String, usize>,
    domains: Vec<Domain>,
    /// How many of the domains that count have so many pods.
    levels: BTreeMap<i64, usize>,
    /// No two nodes share a domain: a node's mark is then how many pods its domain has, and otherwise the domain.
    pub is_per_node: bool,
}

#[derive(Clone, Copy, Default)]
struct Domain {
    nodes: usize,
    /// Some node in it counts.
    counts: bool,
    pods: i64,
}

impl Constraint {
    /// A profile's default constraint has no selector: it counts the pod's `companions`.
    pub fn new(constraint: &TopologySpreadConstraint, companions: Option<Arc<PodSelector>>, pod: &PodInfo) -> Self {
        let same = constraint.match_label_keys.as_deref().unwrap_or_default();
        let selected = companions
            .unwrap_or_else(|| Arc::new(PodSelector::new(constraint.label_selector.as_ref(), same, &[], &pod.pod)));
        Self {
            min_domains: constraint.min_domains.and_then(|n| usize::try_from(n).ok()).unwrap_or(1),
            honor_affinity: constraint.node_affinity_policy.as_deref() != Some("Ignore"),
            honor_taints: constraint.node_taints_policy.as_deref() == Some("Honor"),
            ..Self::default(&constraint.topology_key, constraint.max_skew, &selected, pod)
        }
    }

    pub fn default(key: &str, max_skew: i32, selected: &Arc<PodSelector>, pod: &PodInfo) -> Self {
        Self {
            key: key.to_owned(),
            max_skew: i64::from(max_skew),
            min_domains: 1,
            honor_affinity: true,
            honor_taints: false,
            counts_itself: selected.matches(pod.labels()),
            selected: selected.clone(),
            numbers: BTreeMap::new(),
            domains: Vec::new(),
            levels: BTreeMap::new(),
            is_per_node: true,
        }
    }

    /// Counts the pods on all nodes; nodes that lack one of the `keys` do not count.
    pub fn survey(&mut self, keys: &BTreeSet<String>, pod: &PodInfo, snapshot: &Snapshot) {
        for node in snapshot.nodes() {
            let Some(value) = node.label(&self.key) else { continue };
            let number = match self.numbers.get(value) {
                Some(number) => *number,
                None => {
                    self.numbers.insert(value.to_owned(), self.domains.len());
                    self.domains.push(Domain::default());
                    self.domains.len() - 1
                }
            };
            self.domains[number].nodes += 1;
            self.is_per_node &= self.domains[number].nodes == 1;
            if has_keys(keys, node) && self.takes_node(pod, node) {
                self.domains[number].counts = true;
                self.domains[number].pods += self.pods_on(node, pod);
            }
        }
        for domain in self.domains.iter().filter(|domain| domain.counts) {
            *self.levels.entry(domain.pods).or_default() += 1;
        }
    }

    fn takes_node(&self, pod: &PodInfo, node: &NodeInfo) -> bool {
        (!self.honor_affinity || matches_node_affinity(pod, node))
            && (!self.honor_taints || untolerated(pod, node, &["NoSchedule", "NoExecute"]).is_none())
    }

    /// Whether `other` counts when `pod` is to be placed.
    fn takes(&self, other: &PodInfo, pod: &PodInfo) -> bool {
        other.namespace() == pod.namespace()
            && !other.pod.is_terminating()
            && !self.selected.is_everything()
            && self.selected.matches(other.labels())
    }

    pub fn pods_on(&self, node: &NodeInfo, pod: &PodInfo) -> i64 {
        i64::try_from(node.pods.values().filter(|other| self.takes(other, pod)).count()).unwrap_or(i64::MAX)
    }

    /// Counts another pod that comes to this node (`by` is 1) or goes (-1).
    pub fn count(&mut self, keys: &BTreeSet<String>, pod: &PodInfo, other: &PodInfo, node: &NodeInfo, by: i64) {
        if !self.takes(other, pod) || !has_keys(keys, node) || !self.takes_node(pod, node) {
            return;
        }
        let Some(number) = node.label(&self.key).and_then(|value| self.numbers.get(value)) else { return };
        let domain = &mut self.domains[*number];
        if let Some(level) = self.levels.get_mut(&domain.pods) {
            *level -= 1;
            if *level == 0 {
                self.levels.remove(&domain.pods);
            }
        }
        domain.pods += by;
        *self.levels.entry(domain.pods).or_default() += 1;
    }

    /// The mark that stands for the node's domain: see `is_per_node`.
    pub fn mark(&self, node: &NodeInfo) -> i64 {
        let Some(number) = node.label(&self.key).and_then(|value| self.numbers.get(value)) else { return MISSING };
        if self.is_per_node { self.domains[*number].pods } else { i64::try_from(*number).unwrap_or(MISSING) }
    }

    /// The pods in the domain with this mark.
    pub fn pods(&self, mark: i64) -> i64 {
        if self.is_per_node {
            return mark;
        }
        usize::try_from(mark).ok().and_then(|number| self.domains.get(number)).map_or(0, |domain| domain.pods)
    }

    /// The pods in the domain with the fewest; none while there are too few domains.
    pub fn fewest(&self) -> i64 {
        let domains: usize = self.levels.values().sum();
        self.levels.first_key_value().filter(|_| domains >= self.min_domains).map_or(0, |(pods, _)| *pods)
    }
}

pub fn has_keys(keys: &BTreeSet<String>, node: &NodeInfo) -> bool {
    keys.iter().all(|key| node.label(key).is_some())
}
