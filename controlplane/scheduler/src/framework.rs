use std::{borrow::Cow, sync::Arc};

use crate::{node_info::NodeInfo, pod_info::PodInfo, snapshot::Snapshot};

/// One rule of scheduling.
pub trait Plugin: Send + Sync {
    /// Kubernetes' name for it.
    fn name(&self) -> &'static str;

    /// How much its score counts; 0 if it only filters.
    fn weight(&self) -> i64 {
        0
    }

    /// Prepares to judge nodes for one pod, and for others of its shape. `None`: the plugin has nothing to say about them.
    ///
    /// # Errors
    /// Why the pod cannot be placed on any node.
    fn prepare(&self, pod: &Arc<PodInfo>, snapshot: &Snapshot) -> Result<Option<Box<dyn Judge>>, String>;
}

/// Why a pod cannot run on a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Refusal {
    pub reasons: Vec<Cow<'static, str>>,
    /// With fewer pods on the node, or near it, the answer may be another.
    pub by_pods: bool,
}

impl Refusal {
    /// The node itself will not do, whatever runs on it.
    pub fn by_node(reason: impl Into<Cow<'static, str>>) -> Option<Self> {
        Some(Self { reasons: vec![reason.into()], by_pods: false })
    }

    /// Other pods are in the way.
    pub fn by_pods(reason: impl Into<Cow<'static, str>>) -> Option<Self> {
        Some(Self { reasons: vec![reason.into()], by_pods: true })
    }
}

/// A plugin's judgement on nodes, for pods of one shape.
///
/// Answers that follow from a node and its pods are asked for once, and again only when that node changes: `filter` and
/// `score`. Answers that also depend on the rest of the cluster are asked for once for all nodes that are alike: a
/// node's `marks` are the facts that the judge has to know of it, and nodes with equal marks get equal answers from
/// `filter_marked` and `compare`. So the cost of a decision grows with the number of different marks, not with the
/// number of nodes.
pub trait Judge: Send {
    /// Why the pod cannot run on this node; `None` if it can, as far as the node and its pods tell.
    fn filter(&self, _node: &NodeInfo) -> Option<Refusal> {
        None
    }

    /// How good the node is by itself, up to [`crate::constants::SCORE_MAX`].
    fn score(&self, _node: &NodeInfo) -> i64 {
        0
    }

    /// Adds the node's marks, for every node equally many.
    fn marks(&self, _node: &NodeInfo, _marks: &mut Vec<i64>) {}

    /// Why the pod cannot run on nodes with these marks, as the cluster is now.
    fn filter_marked(&self, _marks: &[i64]) -> Option<Refusal> {
        None
    }

    /// How good the nodes that are left are, compared with each other: 0 to [`crate::constants::SCORE_MAX`] for each group.
    /// Nothing: they are all the same to this judge.
    fn compare(&self, _groups: &[Group<'_>], _snapshot: &Snapshot) -> Vec<i64> {
        Vec::new()
    }

    /// Counts another pod on the node `by` times more: 1 if it comes there, -1 if it goes. Only what the judge remembers
    /// has to heed it: a node that it is asked about has its pods.
    fn count(&mut self, _other: &PodInfo, _node: &NodeInfo, _by: i64) {}

    /// Something was counted that gives all nodes other marks: another judge has to be prepared.
    fn is_outdated(&self) -> bool {
        false
    }

    /// Whether the judge's counts depend on the nodes' taints: then another judge has to be prepared when they change.
    fn counts_by_taints(&self) -> bool {
        false
    }
}

/// Nodes with equal marks.
#[derive(Clone, Copy, Debug)]
pub struct Group<'a> {
    pub marks: &'a [i64],
    /// How many there are.
    pub nodes: usize,
}

/// `value * factor / divisor`, whatever the product comes to. The divisor is not 0.
pub fn mul_div(value: i64, factor: i64, divisor: i64) -> i64 {
    let result = i128::from(value) * i128::from(factor) / i128::from(divisor);
    i64::try_from(result).unwrap_or(if result < 0 { i64::MIN } else { i64::MAX })
}

/// Scales scores so that the best becomes `SCORE_MAX` (or, reversed, the worst 0 and what has nothing the best).
pub fn normalize_by_max(mut scores: Vec<i64>, reverse: bool) -> Vec<i64> {
    let best = crate::constants::SCORE_MAX;
    let max = scores.iter().copied().max().unwrap_or(0);
    for score in &mut scores {
        let scaled = if max > 0 { mul_div(*score, best, max) } else { 0 };
        *score = if reverse { best - scaled } else { scaled };
    }
    scores
}
