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
    resources::{Resources, requests_for_score},
    snapshot::Snapshot,
};

/// The requests of a node's pods fit into its allocatable resources. By default the least allocated node is preferred.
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

struct ResourcesFitState {
    requests: Resources,
    /// The requests for scoring, with defaults for containers that have none.
    score_requests: Resources,
    strategy: ScoringStrategy,
    /// Extended resources that a claim serves are left to DynamicResources.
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
        let score_requests = requests_for_score(pod.spec());
        let mut requests = pod.requests.clone();
        requests.others.retain(|name, _| !self.ignores(name));
        let extended = Extended::of(pod, &snapshot.devices);
        Ok(Some(Box::new(ResourcesFitState {
            requests,
            score_requests,
            strategy: self.scoring_strategy.clone(),
            extended,
        })))
    }
}

impl Judge for ResourcesFitState {
    fn filter(&self, node: &NodeInfo) -> Option<Refusal> {
        let (requests, free, taken) = (&self.requests, &node.allocatable, &node.requested);
        let (mut reasons, mut by_pods): (Vec<Cow<'static, str>>, _) = (Vec::new(), true);
        if i64::try_from(node.pods.len()).unwrap_or(i64::MAX) >= node.pods_max {
            reasons.push("Too many pods".into());
        }
        let mut lacks = |request: i64, free: i64, taken: i64| {
            // Not even an empty node has that much.
            by_pods &= request <= free.max(0);
            request > 0 && request > free.saturating_sub(taken)
        };
        if lacks(requests.cpu_milli, free.cpu_milli, taken.cpu_milli) {
            reasons.push("Insufficient cpu".into());
        }
        if lacks(requests.memory_bytes, free.memory_bytes, taken.memory_bytes) && !bug::planted(Bug::UncountedMemory) {
            reasons.push("Insufficient memory".into());
        }
        if lacks(requests.storage_bytes, free.storage_bytes, taken.storage_bytes) {
            reasons.push("Insufficient ephemeral-storage".into());
        }
        let of =
            |amounts: &std::collections::BTreeMap<String, i64>, name: &str| amounts.get(name).copied().unwrap_or(0);
        for (name, amount) in &requests.others {
            let is_claimed = self.extended.as_ref().is_some_and(|extended| extended.serves(name, node));
            if !is_claimed && lacks(*amount, of(&free.others, name), of(&taken.others, name)) {
                reasons.push(format!("Insufficient {name}").into());
            }
        }
        (!reasons.is_empty()).then_some(Refusal { reasons, by_pods })
    }

    fn score(&self, node: &NodeInfo) -> i64 {
        self.strategy.score(&self.score_requests, node)
    }
}
