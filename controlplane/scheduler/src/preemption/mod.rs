//! Preemption: an unschedulable pod may evict pods with lower priorities. Pure: picks the node and the victims.

mod budgets;
mod victims;

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::Object;

use crate::{
    constants::{CANDIDATES_MIN, CANDIDATES_PERCENT},
    judges::Judges,
    pod_info::PodInfo,
    schedule::explain,
    snapshot::Snapshot,
};
use budgets::Budgets;
use victims::{Candidate, victims_on};

/// The reason of the condition `DisruptionTarget` that tells an evicted pod from any other that ends.
pub const EVICTED_BY_SCHEDULER: &str = "PreemptionByScheduler";

/// The outcome of preemption for a pod that fits nowhere. Its text is for users.
#[derive(Clone, Debug, PartialEq)]
pub enum Preemption {
    /// These pods have to go, the most important first; then there is room on the node.
    Evict { node: String, victims: Vec<Arc<PodInfo>> },
    /// Nothing is to be evicted for now: why.
    Wait(&'static str),
    /// No eviction helps: why, for each node; empty if there are no nodes.
    Useless(String),
}

impl Preemption {
    /// The nodes without a reason of their own get the reason that evictions do not help.
    pub(crate) fn useless(nodes: usize, reasons: Vec<Cow<'static, str>>, examined: usize) -> Self {
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        reasons.into_iter().for_each(|reason| *counts.entry(reason.into_owned()).or_default() += 1);
        if nodes > examined {
            counts.insert("Preemption is not helpful for scheduling".into(), nodes - examined);
        }
        Self::Useless(explain(nodes, &counts))
    }
}

impl fmt::Display for Preemption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Evict { node, victims } => {
                let count = victims.len();
                write!(f, "found a potential placement for pod on node {node}, preempting {count} victims")
            }
            Self::Wait(why) => f.write_str(why),
            Self::Useless(why) => f.write_str(why),
        }
    }
}

/// Finds the node with the fewest and least important victims, among those `taken` by other pods.
pub fn preempt(
    judges: &mut Judges,
    snapshot: &Snapshot,
    pod: &PodInfo,
    taken: &[Arc<str>],
    nodes: usize,
) -> Preemption {
    if pod.spec().preemption_policy.as_deref() == Some("Never") {
        return Preemption::Wait("not eligible due to preemptionPolicy=Never.");
    }
    if is_being_made_free(snapshot, pod, taken) {
        return Preemption::Wait("not eligible due to a terminating pod on the nominated node.");
    }
    let budgets = Budgets::new(snapshot);
    let enough = CANDIDATES_MIN.max(taken.len() * CANDIDATES_PERCENT / 100);
    let (mut candidates, mut reasons, mut examined): (Vec<Candidate>, Vec<_>, usize) = (Vec::new(), Vec::new(), 0);
    let first = first(pod, taken.len(), enough);
    for node in taken.iter().cycle().skip(first).take(taken.len()).filter_map(|node| snapshot.node(node)) {
        match victims_on(judges, snapshot, &budgets, pod, node) {
            Ok(candidate) => candidates.push(candidate),
            Err(refused) => {
                examined += 1;
                reasons.extend(refused);
            }
        }
        if candidates.len() >= enough && candidates.iter().any(|candidate| candidate.violations == 0) {
            break;
        }
    }
    match candidates.into_iter().min_by_key(Candidate::rank) {
        Some(Candidate { node, victims, .. }) => Preemption::Evict { node: node.to_owned(), victims },
        None => Preemption::useless(nodes, reasons, examined),
    }
}

/// The victims that a preemption for this pod would have, by node.
pub fn victims(
    judges: &mut Judges,
    snapshot: &Snapshot,
    pod: &PodInfo,
    taken: &[&str],
) -> BTreeMap<String, BTreeSet<String>> {
    let (budgets, mut victims) = (Budgets::new(snapshot), BTreeMap::new());
    for node in taken.iter().filter_map(|node| snapshot.node(node)) {
        if let Ok(candidate) = victims_on(judges, snapshot, &budgets, pod, node) {
            let keys = candidate.victims.iter().map(|victim| victim.key.clone()).collect();
            victims.insert(node.name.to_string(), keys);
        }
    }
    victims
}

/// Whether this pod's victims are still terminating on its nominated node, and nothing else keeps it away from there.
fn is_being_made_free(snapshot: &Snapshot, pod: &PodInfo, taken: &[Arc<str>]) -> bool {
    let nominated = snapshot.nominations().node_of(&pod.key);
    let node = nominated.filter(|name| taken.iter().any(|node| **node == ***name)).and_then(|name| snapshot.node(name));
    node.is_some_and(|node| node.pods.values().any(|other| other.priority() < pod.priority() && is_evicted(&other.pod)))
}

fn is_evicted(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let target = conditions.find(|condition| condition.type_ == "DisruptionTarget");
    let by_scheduler = |reason: Option<&str>| reason == Some(EVICTED_BY_SCHEDULER);
    pod.is_terminating() && target.is_some_and(|c| c.status == "True" && by_scheduler(c.reason.as_deref()))
}

/// The node at which the search begins. Where only some nodes are examined, each pod begins elsewhere, so
/// that not always the same nodes lose their pods.
fn first(pod: &PodInfo, nodes: usize, enough: usize) -> usize {
    if nodes <= enough {
        return 0;
    }
    pod.uid().bytes().fold(0, |hash: usize, byte| hash.wrapping_mul(31).wrapping_add(usize::from(byte))) % nodes
}
