use std::sync::Arc;

use k8s_openapi::api::core::v1::Taint;
use keelstone_runtime::placement::tolerates;

use crate::{
    framework::{Judge, Plugin, Refusal},
    node_info::NodeInfo,
    pod_info::PodInfo,
    snapshot::Snapshot,
};

/// Keeps pods off cordoned nodes, unless they tolerate the taint that goes with it.
pub struct NodeUnschedulable;

struct NodeUnschedulableState {
    tolerated: bool,
}

impl Plugin for NodeUnschedulable {
    fn name(&self) -> &'static str {
        "NodeUnschedulable"
    }

    fn prepare(&self, pod: &Arc<PodInfo>, _: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        let taint =
            Taint { key: "node.kubernetes.io/unschedulable".into(), effect: "NoSchedule".into(), ..Taint::default() };
        let tolerated = pod.spec().tolerations.iter().flatten().any(|toleration| tolerates(toleration, &taint));
        Ok(Some(Box::new(NodeUnschedulableState { tolerated })))
    }
}

impl Judge for NodeUnschedulableState {
    fn filter(&self, node: &NodeInfo) -> Option<Refusal> {
        if node.is_unschedulable() && !self.tolerated { Refusal::by_node("node(s) were unschedulable") } else { None }
    }
}
