//! How pods select nodes and other pods.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{NodeSelectorTerm, Pod, Taint},
    apimachinery::pkg::apis::meta::v1::LabelSelector as ApiSelector,
};
use keelstone_machinery::selector::LabelSelector;
use keelstone_runtime::placement::{self, NodeLabels};

use crate::{node_info::NodeInfo, pod_info::PodInfo};

/// Reads a label selector; a missing one, or one that the API server should not have taken, selects nothing.
pub fn label_selector(selector: Option<&ApiSelector>) -> LabelSelector {
    let Some(selector) = selector else { return LabelSelector::nothing() };
    let value = serde_json::to_value(selector).ok();
    value.and_then(|value| LabelSelector::from_value(&value).ok()).unwrap_or_else(LabelSelector::nothing)
}

/// A label selector, with conditions on further keys whose values come from a pod: equal for `same`,
/// different for `other`. Keys that the pod does not have are left out.
#[derive(Debug, PartialEq)]
pub struct PodSelector {
    selector: LabelSelector,
    same: BTreeMap<String, String>,
    other: BTreeMap<String, String>,
}

impl PodSelector {
    pub fn new(selector: Option<&ApiSelector>, same: &[String], other: &[String], pod: &Pod) -> Self {
        let values = |keys: &[String]| {
            let labels = pod.metadata.labels.as_ref();
            let found = keys.iter().filter_map(|key| Some((key.clone(), labels?.get(key)?.clone())));
            found.collect()
        };
        Self { selector: label_selector(selector), same: values(same), other: values(other) }
    }

    /// A selector, and labels that are to be equal.
    pub fn with(selector: LabelSelector, same: BTreeMap<String, String>) -> Self {
        Self { selector, same, other: BTreeMap::new() }
    }

    pub fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.same.iter().all(|(key, value)| labels.get(key) == Some(value))
            && self.other.iter().all(|(key, value)| labels.get(key) != Some(value))
            && self.selector.matches(labels)
    }

    /// True if the selector has no conditions at all.
    pub fn is_everything(&self) -> bool {
        self.selector.is_everything() && self.same.is_empty() && self.other.is_empty()
    }
}

/// The pod's node selector and required node affinity take this node.
pub fn matches_node_affinity(pod: &PodInfo, node: &NodeInfo) -> bool {
    placement::selects_node(pod.spec(), labels_of(node))
}

/// A term without conditions selects nothing.
pub fn matches_term(term: &NodeSelectorTerm, node: &NodeInfo) -> bool {
    placement::term_matches(term, labels_of(node))
}

pub fn labels_of(node: &NodeInfo) -> NodeLabels<'_> {
    NodeLabels { name: &node.name, labels: node.labels() }
}

/// The first taint of one of these effects that the pod does not tolerate.
pub fn untolerated<'n>(pod: &PodInfo, node: &'n NodeInfo, effects: &[&str]) -> Option<&'n Taint> {
    placement::untolerated(pod.spec().tolerations.as_deref().unwrap_or_default(), node.taints(), effects)
}
