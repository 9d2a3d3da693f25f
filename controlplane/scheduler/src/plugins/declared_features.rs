use std::sync::Arc;

use keelstone_machinery::node_features::{self, RESTART_ALL_CONTAINERS};

use crate::{
    framework::{Judge, Plugin, Refusal},
    node_info::NodeInfo,
    pod_info::PodInfo,
    snapshot::Snapshot,
};

/// Keeps pods off nodes that do not declare the features that they need.
pub struct NodeDeclaredFeatures;

struct Needs(&'static str);

/// Kubernetes' other features for scheduling are alpha, and the API server does not take their fields.
pub(crate) fn needed_feature(pod: &PodInfo) -> Option<&'static str> {
    let containers = pod.spec().containers.iter().chain(pod.spec().init_containers.iter().flatten());
    let mut rules = containers.flat_map(|container| container.restart_policy_rules.iter().flatten());
    rules.any(|rule| rule.action == "RestartAllContainers").then_some(RESTART_ALL_CONTAINERS)
}

impl Plugin for NodeDeclaredFeatures {
    fn name(&self) -> &'static str {
        "NodeDeclaredFeatures"
    }

    fn prepare(&self, pod: &Arc<PodInfo>, _: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        Ok(needed_feature(pod).map(|feature| Box::new(Needs(feature)) as _))
    }
}

impl Judge for Needs {
    fn filter(&self, node: &NodeInfo) -> Option<Refusal> {
        let (version, declared) = node.features();
        if node_features::has(version, declared.iter().map(String::as_str), self.0) {
            None
        } else {
            Refusal::by_node("node(s) didn't match Pod's required features")
        }
    }
}
