use std::{borrow::Cow, sync::Arc};

use crate::{node_info::NodeInfo, pod_info::PodInfo, snapshot::Snapshot};

/// A plugin of the scheduling framework: one rule that filters nodes, scores them, or both.
pub trait Plugin: Send + Sync {
    /// The plugin's name in kube-scheduler's configuration.
    fn name(&self) -> &'static str;

    /// The weight of the plugin's score; 0 if it only filters.
    fn weight(&self) -> i64 {
        0
    }

    /// PreFilter and PreScore: computes the plugin's state for one pod, and for others of its shape. `None`
    /// skips the plugin.
    ///
    /// # Errors
    /// Why the pod cannot be placed on any node.
    fn prepare(&self, pod: &Arc<PodInfo>, snapshot: &Snapshot) -> Result<Option<Box<dyn Judge>>, String>;
}

/// Why a pod cannot run on a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Refusal {
    pub reasons: Vec<Cow<'static, str>>,
    /// Whether preemption may help: with fewer pods on the node, or near it, the answer may be another.
    pub by_pods: bool,
}

impl Refusal {
    /// The node itself will not do, whatever runs on it (`UnschedulableAndUnresolvable`).
    pub fn by_node(reason: impl Into<Cow<'static, str>>) -> Option<Self> {
        Some(Self { reasons: vec![reason.into()], by_pods: false })
    }

    /// Other pods are in the way (`Unschedulable`).
    pub fn by_pods(reason: impl Into<Cow<'static, str>>) -> Option<Self> {
        Some(Self { reasons: vec![reason.into()], by_pods: true })
    }
}

/// A plugin's Filter and Score for pods of one shape, over the state that [`Plugin::prepare`] has computed.
///
/// `filter` and `score` depend only on a node and its pods, so their results are cached until that node
/// changes. Results that also depend on the rest of the cluster are computed once for each group of
/// equivalent nodes: a node's `marks` are the facts that the plugin needs of it, and nodes with equal marks
/// get equal answers from `filter_marked` and `compare`. So the cost of a decision grows with the number of
/// different marks, not with the number of nodes.
pub trait Judge: Send {
    /// Why the pod cannot run on this node; `None` if it can, as far as the node and its pods tell.
    fn filter(&self, _node: &NodeInfo) -> Option<Refusal> {
        None
    }

    /// An error that `filter` has met on some node. It keeps the pod off all nodes, so that its owner notices.
    fn error(&self) -> Option<String> {
        None
    }

    /// The node's score, up to [`crate::constants::SCORE_MAX`], as far as it depends on no other node.
    fn score(&self, _node: &NodeInfo) -> i64 {
        0
    }

    /// Appends the node's marks; the same number of them for every node.
    fn marks(&self, _node: &NodeInfo, _marks: &mut Vec<i64>) {}

    /// Why the pod cannot run on nodes with these marks, as the cluster is now.
    fn filter_marked(&self, _marks: &[i64]) -> Option<Refusal> {
        None
    }

    /// NormalizeScore: scores the feasible groups against each other, from 0 to
    /// [`crate::constants::SCORE_MAX`]. Empty if the plugin rates them all the same.
    fn compare(&self, _groups: &[Group<'_>], _snapshot: &Snapshot) -> Vec<i64> {
        Vec::new()
    }

    /// AddPod (`by` is 1) and RemovePod (-1): updates the plugin's own counts for another pod on the node. A
    /// `NodeInfo` that is passed to the other methods has its pods already.
    fn count(&mut self, _other: &PodInfo, _node: &NodeInfo, _by: i64) {}

    /// Whether [`Judge::count`] has changed the marks of all nodes, so that the state must be prepared again.
    fn is_outdated(&self) -> bool {
        false
    }

    /// Whether the counts depend on the nodes' taints, so that the state must be prepared again when these change.
    fn counts_by_taints(&self) -> bool {
        false
    }
}

/// Nodes with equal marks.
#[derive(Clone, Copy, Debug)]
pub struct Group<'a> {
    pub marks: &'a [i64],
    /// The number of nodes in the group.
    pub nodes: usize,
}

/// `value * factor / divisor`, without overflow. The divisor is not 0.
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
