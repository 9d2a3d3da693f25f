use std::sync::Arc;

use k8s_openapi::api::core::v1::Toleration;
use keelstone_runtime::placement::tolerates;

use crate::{
    constants::TAINT_TOLERATION_WEIGHT,
    framework::{Group, Judge, Plugin, Refusal, normalize_by_max},
    node_info::NodeInfo,
    pod_info::PodInfo,
    selectors::untolerated,
    snapshot::Snapshot,
};

/// Keeps pods off nodes with taints that they do not tolerate, and prefers nodes with fewer `PreferNoSchedule` taints.
pub struct TaintToleration;

struct TaintTolerationState {
    pod: Arc<PodInfo>,
    /// The pod's tolerations that can match a `PreferNoSchedule` taint.
    soft: Vec<Toleration>,
}

impl Plugin for TaintToleration {
    fn name(&self) -> &'static str {
        "TaintToleration"
    }

    fn weight(&self) -> i64 {
        TAINT_TOLERATION_WEIGHT
    }

    fn prepare(&self, pod: &Arc<PodInfo>, _: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        let soft = |t: &&Toleration| matches!(t.effect.as_deref(), None | Some("" | "PreferNoSchedule"));
        let soft = pod.spec().tolerations.iter().flatten().filter(soft).cloned().collect();
        Ok(Some(Box::new(TaintTolerationState { pod: pod.clone(), soft })))
    }
}

impl Judge for TaintTolerationState {
    fn filter(&self, node: &NodeInfo) -> Option<Refusal> {
        untolerated(&self.pod, node, &["NoSchedule", "NoExecute"])?;
        Refusal::by_node("node(s) had untolerated taint(s)")
    }

    /// How many soft taints the pod does not tolerate.
    fn marks(&self, node: &NodeInfo, marks: &mut Vec<i64>) {
        let taints = node.taints().iter().filter(|taint| taint.effect == "PreferNoSchedule");
        let disliked = taints.filter(|taint| !self.soft.iter().any(|toleration| tolerates(toleration, taint)));
        marks.push(i64::try_from(disliked.count()).unwrap_or(i64::MAX));
    }

    fn compare(&self, groups: &[Group<'_>], _: &Snapshot) -> Vec<i64> {
        normalize_by_max(groups.iter().map(|group| group.marks[0]).collect(), true)
    }
}
