use std::{collections::BTreeMap, sync::Arc};

use serde::Deserialize;

use crate::{
    affinity::Term,
    constants::{HARD_POD_AFFINITY_WEIGHT, INTER_POD_AFFINITY_WEIGHT, SCORE_MAX},
    framework::{Group, Judge, Plugin, Refusal},
    node_info::NodeInfo,
    pod_info::PodInfo,
    snapshot::{Namespaces, Snapshot},
};

/// Inter-pod affinity and anti-affinity: required and preferred terms, of the pod and of the pods that run.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct InterPodAffinity {
    /// How much the required affinity of a running pod attracts the pods that it selects.
    hard_pod_affinity_weight: Option<u8>,
}

/// Marks a node without the topology key.
const MISSING: i64 = -1;

/// The domains of one topology key, with the counts that the terms with this key give them.
struct Topology {
    key: String,
    numbers: BTreeMap<String, usize>,
    domains: Vec<Domain>,
    /// No two nodes share a domain: a node's marks are then the counts of its domain, and otherwise the domain.
    is_per_node: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Domain {
    /// The pod's required affinity terms, counted for each pod here that matches all of them.
    required: i64,
    /// The pods here that the pod's anti-affinity selects.
    avoided: i64,
    /// The pods here whose anti-affinity selects the pod.
    forbidden: i64,
    /// The sum of the weights of the preferred terms.
    preferred: i64,
}

impl Domain {
    fn add(&mut self, other: &Self, by: i64) {
        self.required += by * other.required;
        self.avoided += by * other.avoided;
        self.forbidden += by * other.forbidden;
        self.preferred += by * other.preferred;
    }
}

impl Topology {
    fn new(key: &str, snapshot: &Snapshot) -> Self {
        let (mut numbers, mut is_per_node) = (BTreeMap::new(), true);
        for value in snapshot.nodes().filter_map(|node| node.label(key)) {
            if numbers.contains_key(value) {
                is_per_node = false;
            } else {
                numbers.insert(value.to_owned(), numbers.len());
            }
        }
        Self { key: key.to_owned(), domains: vec![Domain::default(); numbers.len()], numbers, is_per_node }
    }

    fn number(&self, node: &NodeInfo) -> Option<usize> {
        self.numbers.get(node.label(&self.key)?).copied()
    }

    /// The node's two marks for this topology: see `is_per_node`.
    fn marks(&self, node: &NodeInfo) -> [i64; 2] {
        let Some(number) = self.number(node) else { return [MISSING, 0] };
        if !self.is_per_node {
            return [i64::try_from(number).unwrap_or(MISSING), 0];
        }
        let domain = &self.domains[number];
        let flag = |is: i64, bit: i64| if is > 0 { bit } else { 0 };
        [flag(domain.required, 1) + flag(domain.avoided, 2) + flag(domain.forbidden, 4), domain.preferred]
    }

    /// The counts of the domain with these marks; `None` if the node has no domain.
    fn domain(&self, marks: &[i64]) -> Option<Domain> {
        let (first, preferred) = (marks[0], marks[1]);
        if first == MISSING {
            None
        } else if self.is_per_node {
            Some(Domain { required: first & 1, avoided: first & 2, forbidden: first & 4, preferred })
        } else {
            self.domains.get(usize::try_from(first).ok()?).copied()
        }
    }
}

struct InterPodAffinityState {
    hard_weight: i64,
    pod: Arc<PodInfo>,
    namespaces: Arc<Namespaces>,
    topologies: Vec<Topology>,
    /// The matches of the required affinity terms in the whole cluster.
    required: i64,
    matches_itself: bool,
    /// False during `prepare`, when counting a pod may still add a topology.
    is_ready: bool,
    is_outdated: bool,
}

impl Plugin for InterPodAffinity {
    fn name(&self) -> &'static str {
        "InterPodAffinity"
    }

    fn weight(&self) -> i64 {
        INTER_POD_AFFINITY_WEIGHT
    }

    fn prepare(&self, pod: &Arc<PodInfo>, snapshot: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        let mut state = InterPodAffinityState {
            hard_weight: self.hard_pod_affinity_weight.map_or(HARD_POD_AFFINITY_WEIGHT, i64::from),
            pod: pod.clone(),
            namespaces: snapshot.namespaces(),
            topologies: Vec::new(),
            required: 0,
            matches_itself: false,
            is_ready: false,
            is_outdated: false,
        };
        if let Some(own) = &pod.affinity {
            state.matches_itself = own.near.iter().all(|term| matches(term, pod, &state.namespaces));
            let terms = own.near.iter().chain(&own.away).chain(own.preferred.iter().map(|(term, _)| term));
            for term in terms {
                state.topology(&term.key, snapshot);
            }
        }
        for node in snapshot.nodes() {
            if pod.affinity.is_some() {
                node.pods.values().for_each(|other| state.update_counts(other, node, 1, Some(snapshot)));
            } else {
                node.affine_pods().for_each(|other| state.update_counts(other, node, 1, Some(snapshot)));
            }
        }
        state.is_ready = true;
        Ok(Some(Box::new(state)))
    }
}

impl InterPodAffinityState {
    fn topology(&mut self, key: &str, snapshot: &Snapshot) -> usize {
        self.topologies.iter().position(|topology| topology.key == key).unwrap_or_else(|| {
            self.topologies.push(Topology::new(key, snapshot));
            self.topologies.len() - 1
        })
    }

    /// Updates the counts of the node's domains by the terms that `other`, on this node, and the pod have for each
    /// other.
    fn update_counts(&mut self, other: &PodInfo, node: &NodeInfo, by: i64, snapshot: Option<&Snapshot>) {
        let (pod, namespaces) = (self.pod.clone(), self.namespaces.clone());
        for (key, counts) in matched_terms(&pod, other, &namespaces, self.hard_weight) {
            if node.label(key).is_none() {
                continue;
            }
            let known = self.topologies.iter().position(|topology| topology.key == key);
            let Some(index) = known.or_else(|| Some(self.topology(key, snapshot?))) else {
                self.is_outdated = true;
                return;
            };
            self.required += by * counts.required;
            let topology = &mut self.topologies[index];
            if let Some(number) = topology.number(node) {
                topology.domains[number].add(&counts, by);
            }
        }
    }

    /// The counts of the domains of nodes with these marks, by topology.
    fn domains<'a>(&'a self, marks: &'a [i64]) -> impl Iterator<Item = (&'a Topology, Option<Domain>)> {
        self.topologies.iter().zip(marks.as_chunks::<2>().0).map(|(topology, marks)| (topology, topology.domain(marks)))
    }

    fn affinity_is_met(&self, marks: &[i64]) -> bool {
        let Some(own) = self.pod.affinity.as_ref().filter(|own| !own.near.is_empty()) else { return true };
        let required = |term: &Term| {
            let mut domains = self.domains(marks);
            domains
                .find(|(topology, _)| topology.key == term.key)
                .and_then(|(_, domain)| domain)
                .map(|d| d.required > 0)
        };
        let Some(met) = own.near.iter().map(required).collect::<Option<Vec<_>>>() else { return false };
        // The first of a group that wants to be near its own kind may go anywhere.
        met.into_iter().all(|met| met) || self.required == 0 && self.matches_itself
    }
}

fn matches(term: &Term, pod: &PodInfo, namespaces: &Namespaces) -> bool {
    static NO_LABELS: BTreeMap<String, String> = BTreeMap::new();
    term.matches(pod.labels(), pod.namespace(), namespaces.get(pod.namespace()).unwrap_or(&NO_LABELS))
}

/// The terms that the pod and a running pod have for each other: each as a topology key, and its counts for the domain
/// where the other runs.
fn matched_terms<'a>(
    pod: &'a PodInfo,
    other: &'a PodInfo,
    namespaces: &Namespaces,
    hard_weight: i64,
) -> Vec<(&'a str, Domain)> {
    const NONE: Domain = Domain { required: 0, avoided: 0, forbidden: 0, preferred: 0 };
    let mut matched_terms: Vec<(&str, Domain)> = Vec::new();
    if let Some(own) = &pod.affinity {
        let selects = |term: &&Term| matches(term, other, namespaces);
        if own.near.iter().all(|term| selects(&term)) {
            matched_terms.extend(own.near.iter().map(|term| (term.key.as_str(), Domain { required: 1, ..NONE })));
        }
        let away = own.away.iter().filter(selects);
        matched_terms.extend(away.map(|term| (term.key.as_str(), Domain { avoided: 1, ..NONE })));
        let preferred = own.preferred.iter().filter(|(term, _)| selects(&term));
        matched_terms
            .extend(preferred.map(|(term, weight)| (term.key.as_str(), Domain { preferred: *weight, ..NONE })));
    }
    if let Some(theirs) = &other.affinity {
        let selects = |term: &&Term| matches(term, pod, namespaces);
        let away = theirs.away.iter().filter(selects);
        matched_terms.extend(away.map(|term| (term.key.as_str(), Domain { forbidden: 1, ..NONE })));
        let near = theirs.near.iter().filter(selects);
        let hard = Domain { preferred: hard_weight, ..NONE };
        matched_terms.extend(near.map(|term| (term.key.as_str(), hard)));
        let preferred = theirs.preferred.iter().filter(|(term, _)| selects(&term));
        matched_terms
            .extend(preferred.map(|(term, weight)| (term.key.as_str(), Domain { preferred: *weight, ..NONE })));
    }
    matched_terms
}

impl Judge for InterPodAffinityState {
    fn marks(&self, node: &NodeInfo, marks: &mut Vec<i64>) {
        self.topologies.iter().for_each(|topology| marks.extend(topology.marks(node)));
    }

    fn filter_marked(&self, marks: &[i64]) -> Option<Refusal> {
        let any = |of: fn(&Domain) -> i64| self.domains(marks).any(|(_, domain)| domain.is_some_and(|d| of(&d) > 0));
        if !self.affinity_is_met(marks) {
            Refusal::by_node("node(s) didn't match pod affinity rules")
        } else if any(|domain| domain.avoided) {
            Refusal::by_pods("node(s) didn't match pod anti-affinity rules")
        } else if any(|domain| domain.forbidden) {
            Refusal::by_pods("node(s) didn't satisfy existing pods anti-affinity rules")
        } else {
            None
        }
    }

    fn count(&mut self, other: &PodInfo, node: &NodeInfo, by: i64) {
        debug_assert!(self.is_ready, "counted only after it was prepared");
        self.update_counts(other, node, by, None);
    }

    fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    fn compare(&self, groups: &[Group<'_>], _: &Snapshot) -> Vec<i64> {
        let preferred = |group: &Group<'_>| -> i64 {
            self.domains(group.marks).filter_map(|(_, domain)| Some(domain?.preferred)).sum()
        };
        let scores: Vec<i64> = groups.iter().map(preferred).collect();
        let (least, most) = (scores.iter().min().copied().unwrap_or(0), scores.iter().max().copied().unwrap_or(0));
        // Floating point, as rounding decides between nodes.
        let normalize = |score: i64| {
            if most > least { (SCORE_MAX as f64 * ((score - least) as f64 / (most - least) as f64)) as i64 } else { 0 }
        };
        scores.into_iter().map(normalize).collect()
    }
}
