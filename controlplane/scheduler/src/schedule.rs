use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    constants::RANKINGS_MAX,
    framework::Plugin,
    pod_info::PodInfo,
    preemption::{Preemption, preempt},
    ranking::Ranking,
    shape::{named_nodes, shape_of, without_named_node},
    snapshot::Snapshot,
};

/// The result of a scheduling cycle.
#[derive(Clone, Debug, PartialEq)]
pub enum Decision {
    Node(String),
    /// The pod is unschedulable: the message for its events and its condition, and whether preemption helps.
    Nowhere(String, Preemption),
}

/// The reason for refusing all other nodes when a pod names its nodes.
pub const OTHER_NODE: &str = "node(s) didn't satisfy plugin(s) [NodeAffinity]";

/// Decides on a node for a pod, by the snapshot alone. Pure: the same snapshot and pod give the same decision.
pub fn schedule(plugins: &[Box<dyn Plugin>], snapshot: &Snapshot, pod: &PodInfo) -> Decision {
    Rankings::default().schedule(plugins, snapshot, pod)
}

/// The cache of node rankings from earlier pods. It changes no decision, only its cost.
#[derive(Default)]
pub struct Rankings {
    /// By the shape of the pods, with the time of the last use.
    kept: BTreeMap<Vec<u8>, (u64, Ranking)>,
    uses: u64,
}

impl Rankings {
    /// The scheduling cycle: picks the feasible node with the best score; of equally good ones the first by
    /// name. The pod's nominated node comes before all others.
    pub fn schedule(&mut self, plugins: &[Box<dyn Plugin>], snapshot: &Snapshot, pod: &PodInfo) -> Decision {
        let nodes = snapshot.len();
        if nodes == 0 {
            let useless = Preemption::Useless(String::new());
            return Decision::Nowhere("no nodes available to schedule pods".into(), useless);
        }
        let named = without_named_node(pod);
        let (node, asked) = named.map_or((None, Arc::new(pod.clone())), |(node, pod)| (Some(node), Arc::new(pod)));
        let shape = shape_of(&asked, snapshot);
        let kept = shape.as_ref().and_then(|shape| self.kept.remove(shape));
        let kept = kept.and_then(|(_, mut ranking)| ranking.catch_up(snapshot).then_some(ranking));
        let mut ranking = match kept.map_or_else(|| make(plugins, snapshot, &asked), Ok) {
            Ok(ranking) => ranking,
            Err(reason) => {
                let why = format!("0/{nodes} nodes are available: {reason}.");
                return Decision::Nowhere(why, Preemption::useless(nodes, Vec::new(), 0));
            }
        };
        let decision = decide(&mut ranking, snapshot, pod, node.as_deref(), nodes);
        if let Some(shape) = shape {
            self.keep(shape, ranking);
        }
        decision
    }

    fn keep(&mut self, shape: Vec<u8>, ranking: Ranking) {
        self.uses += 1;
        if self.kept.len() == RANKINGS_MAX {
            let oldest = self.kept.iter().min_by_key(|(_, (used, _))| *used).map(|(shape, _)| shape.clone());
            oldest.iter().for_each(|shape| drop(self.kept.remove(shape)));
        }
        self.kept.insert(shape, (self.uses, ranking));
    }
}

fn make(plugins: &[Box<dyn Plugin>], snapshot: &Snapshot, pod: &Arc<PodInfo>) -> Result<Ranking, String> {
    let named = named_nodes(pod);
    if named.as_ref().is_some_and(BTreeSet::is_empty) {
        return Err("pod affinity terms conflict".into());
    }
    Ranking::new(plugins, snapshot, pod, named.as_ref())
}

/// The decision; the pod takes no other node than `only`, if there is one.
fn decide(ranking: &mut Ranking, snapshot: &Snapshot, pod: &PodInfo, only: Option<&str>, nodes: usize) -> Decision {
    if let Some(error) = ranking.judges.error() {
        return Decision::Nowhere(error, Preemption::Useless(String::new()));
    }
    let nominated = snapshot.nominations().node_of(&pod.key).and_then(|name| snapshot.node(name));
    if let Some(node) = nominated.filter(|node| only.is_none_or(|only| *node.name == *only)) {
        let expected = snapshot.nominations().before(pod.priority(), &node.name, &pod.key);
        if ranking.judges.filter_beside(node, &expected).is_none() {
            return Decision::Node(node.name.to_string());
        }
    }
    let best = match only {
        None => ranking.best(snapshot),
        Some(only) => ranking.knows(only).then_some(only).filter(|only| ranking.refusal_of(only).is_none()),
    };
    if let Some(node) = best {
        return Decision::Node(node.to_owned());
    }
    let mut reasons: BTreeMap<String, usize> = BTreeMap::new();
    let mut others = nodes;
    let refusals: Vec<_> = match only {
        None => ranking.refusals().collect(),
        Some(only) => ranking.refusal_of(only).into_iter().map(|refusal| (refusal, 1)).collect(),
    };
    for (refusal, count) in refusals {
        others -= count;
        refusal.reasons.iter().for_each(|reason| *reasons.entry(reason.to_string()).or_default() += count);
    }
    if others > 0 {
        reasons.insert(OTHER_NODE.into(), others);
    }
    let mut taken = ranking.taken();
    taken.retain(|node| only.is_none_or(|only| **node == *only));
    Decision::Nowhere(explain(nodes, &reasons), preempt(&mut ranking.judges, snapshot, pod, &taken, nodes))
}

/// The `FailedScheduling` message: why no node is feasible, with the number of nodes for each reason.
pub fn explain(nodes: usize, reasons: &BTreeMap<String, usize>) -> String {
    let mut counted: Vec<String> = reasons.iter().map(|(reason, count)| format!("{count} {reason}")).collect();
    counted.sort();
    format!("0/{nodes} nodes are available: {}.", counted.join(", "))
}
