use std::sync::Arc;

use crate::{
    framework::{Judge, Plugin, Refusal},
    node_info::NodeInfo,
    pod_info::PodInfo,
    snapshot::Snapshot,
};

/// A `hostPort` is used by one pod only.
pub struct NodePorts;

struct NodePortsState {
    pod: Arc<PodInfo>,
}

impl Plugin for NodePorts {
    fn name(&self) -> &'static str {
        "NodePorts"
    }

    fn prepare(&self, pod: &Arc<PodInfo>, _: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        Ok((!pod.ports.is_empty()).then(|| Box::new(NodePortsState { pod: pod.clone() }) as Box<dyn Judge>))
    }
}

impl Judge for NodePortsState {
    fn filter(&self, node: &NodeInfo) -> Option<Refusal> {
        let taken = node.ports().any(|taken| self.pod.ports.iter().any(|wanted| wanted.conflicts_with(taken)));
        if taken { Refusal::by_pods("node(s) didn't have free ports for the requested pod ports") } else { None }
    }
}
