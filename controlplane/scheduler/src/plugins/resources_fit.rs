use std::{borrow::Cow, sync::Arc};

use keelstone_env::bug::{self, Bug};
use serde::Deserialize;

use super::scoring_strategy::ScoringStrategy;
use crate::{
    constants::RESOURCES_FIT_WEIGHT,
    extended::Extended,
    framework::{Judge, Plugin, Refusal},
    node_info::NodeInfo,
    pod_info::PodInfo,
    resources::{requests_for_score, Resources},
    snapshot::Snapshot,
};

/// A node's pods ask for no more than it has. By default the node with the most left is preferred.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct NodeResourcesFit {
    pub scoring_strategy: ScoringStrategy,
    /// Extended resources that need not fit, by their names and by the domains of their names.
    ignored_resources: Vec<String>,
    ignored_resource_groups: Vec<String>,
}

impl NodeResourcesFit {
    fn ignores(&self, name: &String) -> bool {
        let Some((domain, _)) = name.split_once('/') else { return false };
        self.ignored_resources.contains(name) || self.ignored_resource_groups.iter().any(|group| group == domain)
    }
}

struct Judgement {
    wanted: Resources,
    /// The same when nodes are compared.
    wanted_for_score: Resources,
    strategy: ScoringStrategy,
    /// DynamicResources judges what a claim serves.
    extended: Option<Extended>,
}

impl Plugin for NodeResourcesFit {
    fn name(&self) -> &'static str {
        "NodeResourcesFit"
    }

    fn weight(&self) -> i64 {
        RESOURCES_FIT_WEIGHT
    }

    fn prepare(&self, pod: &Arc<PodInfo>, snapshot: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        let wanted_for_score = requests_for_score(pod.spec());
        let mut wanted = pod.requests.clone();
        wanted.others.retain(|name, _| !self.ignores(name));
        let extended = Extended::of(pod, &snapshot.devices);
        Ok(Some(Box::new(Judgement { wanted, wanted_for_score, strategy: self.scoring_strategy.clone(), extended })))
    }
}

impl Judge for Judgement {
    fn filter(&self, node: &NodeInfo) -> Option<Refusal> {
        let (wanted, free, taken) = (&self.wanted, &node.allocatable, &node.requested);
        let (mut reasons, mut by_pods): (Vec<Cow<'static, str>>, _) = (Vec::new(), true);
        if i64::try_from(node.pods.len()).unwrap_or(i64::MAX) >= node.pods_max {
            reasons.push("Too many pods".into());
        }
        let mut lacks = |wanted: i64, free: i64, taken: i64| {
            // Not even an empty node has that much.
            by_pods &= wanted <= free.max(0);
            wanted > 0 && wanted > free.saturating_sub(taken)
        };
        if lacks(wanted.cpu_milli, free.cpu_milli, taken.cpu_milli) {
            reasons.push("Insufficient cpu".into());
        }
        if lacks(wanted.memory_bytes, free.memory_bytes, taken.memory_bytes) && !bug::planted(Bug::UncountedMemory) {
            reasons.push("Insufficient memory".into());
        }
        if lacks(wanted.storage_bytes, free.storage_bytes, taken.storage_bytes) {
            reasons.push("Insufficient ephemeral-storage".into());
        }
        let of =
            |amounts: &std::collections::BTreeMap<String, i64>, name: &str| amounts.get(name).copied().unwrap_or(0);
        for (name, amount) in &wanted.others {
            let is_claimed = self.extended.as_ref().is_some_and(|extended| extended.serves(name, node));
            if !is_claimed && lacks(*amount, of(&free.others, name), of(&taken.others, name)) {
                reasons.push(format!("Insufficient {name}").into());
            }
        }
        (!reasons.is_empty()).then_some(Refusal { reasons, by_pods })
    }

    fn score(&self, node: &NodeInfo) -> i64 {
        self.strategy.score(&self.wanted_for_score, node)
    }
}
