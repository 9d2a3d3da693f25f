//! A plugin with another weight, or without its filter.

use std::sync::Arc;

use crate::{
    framework::{Group, Judge, Plugin},
    node_info::NodeInfo,
    pod_info::PodInfo,
    snapshot::Snapshot,
};

#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    pub filters: bool,
    pub weight: i64,
}

pub struct Tuned {
    pub plugin: Box<dyn Plugin>,
    pub tuning: Tuning,
}

impl Plugin for Tuned {
    fn name(&self) -> &'static str {
        self.plugin.name()
    }

    fn weight(&self) -> i64 {
        self.tuning.weight
    }

    fn prepare(&self, pod: &Arc<PodInfo>, snapshot: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        let judge = self.plugin.prepare(pod, snapshot)?;
        Ok(judge.map(|judge| if self.tuning.filters { judge } else { Box::new(OnlyScores(judge)) }))
    }
}

struct OnlyScores(Box<dyn Judge>);

impl Judge for OnlyScores {
    fn score(&self, node: &NodeInfo) -> i64 {
        self.0.score(node)
    }

    fn marks(&self, node: &NodeInfo, marks: &mut Vec<i64>) {
        self.0.marks(node, marks);
    }

    fn compare(&self, groups: &[Group<'_>], snapshot: &Snapshot) -> Vec<i64> {
        self.0.compare(groups, snapshot)
    }

    fn count(&mut self, other: &PodInfo, node: &NodeInfo, by: i64) {
        self.0.count(other, node, by);
    }

    fn is_outdated(&self) -> bool {
        self.0.is_outdated()
    }

    fn counts_by_taints(&self) -> bool {
        self.0.counts_by_taints()
    }
}
