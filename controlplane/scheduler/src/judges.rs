use std::{collections::BTreeMap, ops::Range, sync::Arc};

use crate::{
    framework::{Group, Judge, Plugin, Refusal},
    node_info::NodeInfo,
    pod_info::PodInfo,
    snapshot::Snapshot,
};

/// The prepared states of all plugins for pods of one shape (kube-scheduler's `CycleState`). Pods can be
/// removed from a node, or added to one, to see what that would change.
pub struct Judges(Vec<PreparedPlugin>);

struct PreparedPlugin {
    name: &'static str,
    weight: i64,
    judge: Box<dyn Judge>,
    /// This plugin's part of a node's marks.
    marks: Range<usize>,
}

impl Judges {
    /// # Errors
    /// Why the pod cannot be placed on any node.
    pub fn prepare(plugins: &[Box<dyn Plugin>], snapshot: &Snapshot, pod: &Arc<PodInfo>) -> Result<Self, String> {
        let (mut prepared, mut marks) = (Vec::with_capacity(plugins.len()), Vec::new());
        let any = snapshot.nodes().next();
        for plugin in plugins {
            if let Some(judge) = plugin.prepare(pod, snapshot)? {
                let from = marks.len();
                any.into_iter().for_each(|node| judge.marks(node, &mut marks));
                prepared.push(PreparedPlugin {
                    name: plugin.name(),
                    weight: plugin.weight(),
                    judge,
                    marks: from..marks.len(),
                });
            }
        }
        Ok(Self(prepared))
    }

    /// Whether some plugin's result depends on the cluster as a whole.
    pub fn have_marks(&self) -> bool {
        self.0.iter().any(|plugin| !plugin.marks.is_empty())
    }

    pub fn are_outdated(&self) -> bool {
        self.0.iter().any(|plugin| plugin.judge.is_outdated())
    }

    pub fn count_by_taints(&self) -> bool {
        self.0.iter().any(|plugin| plugin.judge.counts_by_taints())
    }

    /// The refusal of the first plugin that refuses the node for its own properties and for the pods on it.
    pub fn filter_alone(&self, node: &NodeInfo) -> Option<Refusal> {
        self.0.iter().find_map(|plugin| plugin.judge.filter(node))
    }

    /// The first error that a plugin's filter has met.
    pub fn error(&self) -> Option<String> {
        self.0
            .iter()
            .find_map(|plugin| Some(format!("running {:?} filter plugin: {}", plugin.name, plugin.judge.error()?)))
    }

    pub fn marks(&self, node: &NodeInfo) -> Vec<i64> {
        let mut marks = Vec::with_capacity(self.0.last().map_or(0, |plugin| plugin.marks.end));
        for plugin in &self.0 {
            plugin.judge.marks(node, &mut marks);
            debug_assert_eq!(marks.len(), plugin.marks.end, "a plugin gives all nodes equally many marks");
        }
        marks
    }

    pub fn filter_marked(&self, marks: &[i64]) -> Option<Refusal> {
        self.0.iter().find_map(|plugin| plugin.judge.filter_marked(&marks[plugin.marks.clone()]))
    }

    pub fn filter(&self, node: &NodeInfo) -> Option<Refusal> {
        self.filter_alone(node).or_else(|| self.filter_marked(&self.marks(node)))
    }

    /// Filters the node with the nominated pods `expected` on it, and again without them: it is not certain
    /// that they come.
    pub fn filter_beside(&mut self, node: &NodeInfo, expected: &[Arc<PodInfo>]) -> Option<Refusal> {
        if expected.is_empty() {
            return self.filter(node);
        }
        let mut fuller = node.clone();
        expected.iter().for_each(|pod| self.add(&mut fuller, pod));
        let refusal = self.filter(&fuller);
        expected.iter().for_each(|pod| self.remove(&mut fuller, pod));
        refusal.or_else(|| self.filter(node))
    }

    pub fn add(&mut self, node: &mut NodeInfo, pod: &Arc<PodInfo>) {
        node.add_pod(pod.clone());
        self.count(pod, node, 1);
    }

    pub fn remove(&mut self, node: &mut NodeInfo, pod: &Arc<PodInfo>) {
        node.remove_pod(&pod.key);
        self.count(pod, node, -1);
    }

    pub fn count(&mut self, pod: &PodInfo, node: &NodeInfo, by: i64) {
        self.0.iter_mut().for_each(|plugin| plugin.judge.count(pod, node, by));
    }

    /// The weighted sum of the scores that depend on this node alone.
    pub fn score(&self, node: &NodeInfo) -> i64 {
        let weighted =
            self.0.iter().filter(|plugin| plugin.weight > 0).map(|plugin| plugin.weight * plugin.judge.score(node));
        weighted.fold(0, i64::saturating_add)
    }

    /// The weighted sums of the groups' normalized scores.
    pub fn compare(&self, groups: &[Group<'_>], snapshot: &Snapshot) -> Vec<i64> {
        let mut totals = vec![0_i64; groups.len()];
        for plugin in self.0.iter().filter(|plugin| plugin.compares()) {
            totals.iter_mut().zip(plugin.compare(groups, snapshot)).for_each(|(total, score)| *total += score);
        }
        totals
    }

    /// The weighted scores of each of the nodes, by plugin.
    pub fn scores(&self, nodes: &[&NodeInfo], snapshot: &Snapshot) -> Vec<BTreeMap<&'static str, i64>> {
        let marks: Vec<Vec<i64>> = nodes.iter().map(|node| self.marks(node)).collect();
        let groups: Vec<Group<'_>> = marks.iter().map(|marks| Group { marks, nodes: 1 }).collect();
        let mut scores = vec![BTreeMap::new(); nodes.len()];
        for plugin in self.0.iter().filter(|plugin| plugin.weight > 0) {
            let compared = if plugin.compares() { plugin.compare(&groups, snapshot) } else { Vec::new() };
            for (index, (node, scores)) in nodes.iter().zip(&mut scores).enumerate() {
                let compared = compared.get(index).copied().unwrap_or(0);
                scores.insert(plugin.name, plugin.weight * plugin.judge.score(node) + compared);
            }
        }
        scores
    }
}

impl PreparedPlugin {
    fn compares(&self) -> bool {
        !self.marks.is_empty() && self.weight > 0
    }

    /// Weighted scores of the groups; nothing if they are all the same.
    fn compare(&self, groups: &[Group<'_>], snapshot: &Snapshot) -> Vec<i64> {
        let own = groups.iter().map(|group| Group { marks: &group.marks[self.marks.clone()], nodes: group.nodes });
        let mut scores = self.judge.compare(&own.collect::<Vec<_>>(), snapshot);
        debug_assert!(scores.is_empty() || scores.len() == groups.len(), "a score for each group, or none");
        scores.iter_mut().for_each(|score| *score *= self.weight);
        scores
    }
}
