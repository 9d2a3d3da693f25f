use std::sync::Arc;

use crate::{
    framework::{Judge, Plugin, Refusal},
    node_info::NodeInfo,
    pod_info::PodInfo,
    snapshot::Snapshot,
};

/// A pod that names its node runs there or nowhere.
pub struct NodeName;

struct NodeNameState {
    node_name: String,
}

impl Plugin for NodeName {
    fn name(&self) -> &'static str {
        "NodeName"
    }

    fn prepare(&self, pod: &Arc<PodInfo>, _: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        let node_name = pod.node().to_owned();
        Ok((!node_name.is_empty()).then(|| Box::new(NodeNameState { node_name }) as Box<dyn Judge>))
    }
}

impl Judge for NodeNameState {
    fn filter(&self, node: &NodeInfo) -> Option<Refusal> {
        if *node.name == *self.node_name {
            None
        } else {
            Refusal::by_node("node(s) didn't match the requested node name")
        }
    }
}
