use std::sync::Arc;

use crate::{
    constants::{BALANCED_ALLOCATION_WEIGHT, SCORE_MAX},
    framework::{Judge, Plugin},
    node_info::NodeInfo,
    pod_info::PodInfo,
    resources::Resources,
    snapshot::Snapshot,
};

/// Prefers nodes on which the pod brings the use of CPU and memory into like proportion.
pub struct BalancedAllocation;

struct BalancedAllocationState {
    requests: Resources,
}

impl Plugin for BalancedAllocation {
    fn name(&self) -> &'static str {
        "NodeResourcesBalancedAllocation"
    }

    fn weight(&self) -> i64 {
        BALANCED_ALLOCATION_WEIGHT
    }

    fn prepare(&self, pod: &Arc<PodInfo>, _: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        // A pod without requests unbalances nothing.
        let asks = pod.requests.cpu_milli > 0 || pod.requests.memory_bytes > 0;
        Ok(asks.then(|| Box::new(BalancedAllocationState { requests: pod.requests.clone() }) as Box<dyn Judge>))
    }
}

impl Judge for BalancedAllocationState {
    fn score(&self, node: &NodeInfo) -> i64 {
        let (requests, taken, all) = (&self.requests, &node.requested, &node.allocatable);
        let before = balance(taken.cpu_milli, taken.memory_bytes, all);
        let cpu = taken.cpu_milli.saturating_add(requests.cpu_milli);
        let after = balance(cpu, taken.memory_bytes.saturating_add(requests.memory_bytes), all);
        SCORE_MAX / 2 + (SCORE_MAX / 2 + after - before) / 2
    }
}

/// From half of the best score to the best. Floating point, as rounding decides between nodes.
fn balance(cpu_milli: i64, memory_bytes: i64, all: &Resources) -> i64 {
    let used = |asked: i64, all: i64| (all != 0).then(|| (asked as f64 / all as f64).min(1.0));
    // The standard deviation of two values is half their distance.
    let deviation = match (used(cpu_milli, all.cpu_milli), used(memory_bytes, all.memory_bytes)) {
        (Some(cpu), Some(memory)) => ((cpu - memory) / 2.0).abs(),
        _ => 0.0,
    };
    ((1.0 - deviation) * SCORE_MAX as f64) as i64
}
