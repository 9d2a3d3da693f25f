use std::sync::Arc;

use k8s_openapi::api::core::v1::{self, PreferredSchedulingTerm};
use serde::Deserialize;

use crate::{
    constants::NODE_AFFINITY_WEIGHT,
    framework::{Group, Judge, Plugin, Refusal, normalize_by_max},
    node_info::NodeInfo,
    pod_info::PodInfo,
    selectors::{matches_node_affinity, matches_term},
    snapshot::Snapshot,
};

/// The pod's node selector and node affinity, required and preferred.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct NodeAffinity {
    /// The profile's `addedAffinity`, which holds for all its pods beside their own.
    added_affinity: Option<Arc<v1::NodeAffinity>>,
}

struct NodeAffinityState {
    pod: Arc<PodInfo>,
    added: Option<Arc<v1::NodeAffinity>>,
}

impl Plugin for NodeAffinity {
    fn name(&self) -> &'static str {
        "NodeAffinity"
    }

    fn weight(&self) -> i64 {
        NODE_AFFINITY_WEIGHT
    }

    fn prepare(&self, pod: &Arc<PodInfo>, _: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        let spec = pod.spec();
        let affinity = spec.affinity.as_ref().and_then(|affinity| affinity.node_affinity.as_ref());
        let has_terms = spec.node_selector.is_some() || affinity.is_some() || self.added_affinity.is_some();
        Ok(has_terms.then(|| {
            Box::new(NodeAffinityState { pod: pod.clone(), added: self.added_affinity.clone() }) as Box<dyn Judge>
        }))
    }
}

impl NodeAffinityState {
    fn preferred(&self) -> impl Iterator<Item = &PreferredSchedulingTerm> {
        let affinity = self.pod.spec().affinity.as_ref().and_then(|a| a.node_affinity.as_ref());
        let both = affinity.into_iter().chain(self.added.as_deref());
        both.flat_map(|affinity| affinity.preferred_during_scheduling_ignored_during_execution.iter().flatten())
    }
}

impl Judge for NodeAffinityState {
    fn filter(&self, node: &NodeInfo) -> Option<Refusal> {
        let added =
            self.added.as_ref().and_then(|added| added.required_during_scheduling_ignored_during_execution.as_ref());
        if added.is_some_and(|added| !added.node_selector_terms.iter().any(|term| matches_term(term, node))) {
            Refusal::by_node("node(s) didn't match scheduler-enforced node affinity")
        } else if matches_node_affinity(&self.pod, node) {
            None
        } else {
            Refusal::by_node("node(s) didn't match Pod's node affinity/selector")
        }
    }

    /// The weight of the preferred terms that the node meets.
    fn marks(&self, node: &NodeInfo, marks: &mut Vec<i64>) {
        if self.preferred().next().is_some() {
            let met = self.preferred().filter(|term| matches_term(&term.preference, node));
            marks.push(met.map(|term| i64::from(term.weight)).fold(0, i64::saturating_add));
        }
    }

    fn compare(&self, groups: &[Group<'_>], _: &Snapshot) -> Vec<i64> {
        normalize_by_max(groups.iter().map(|group| group.marks[0]).collect(), false)
    }
}
