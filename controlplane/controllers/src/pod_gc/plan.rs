use std::{collections::BTreeSet, sync::Arc};

use k8s_openapi::{
    api::core::v1::{Node, Pod},
    jiff::Timestamp,
};
use keelstone_client::Object;

use crate::{
    common::{evict::mark, pods},
    node_lifecycle::plan::{Ready, ready},
};

pub const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// Pods to be deleted at once, without a grace period.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// Finished, the oldest first.
    pub finished: Vec<Arc<Pod>>,
    /// The pods whose node does not exist.
    pub orphaned: Vec<Arc<Pod>>,
    /// Being deleted, and no agent knows them.
    pub unscheduled: Vec<Arc<Pod>>,
    /// Being deleted on a node that an operator has taken out of service: nobody there answers.
    pub unserved: Vec<Arc<Pod>>,
}

/// `gone` are nodes that certainly do not exist, `unserved` those out of service; `finished_max` finished pods are kept.
pub fn plan(all: &[Arc<Pod>], gone: &BTreeSet<String>, unserved: &BTreeSet<String>, finished_max: usize) -> Plan {
    let mut finished: Vec<_> = all.iter().filter(|pod| pods::is_finished(pod) && !pod.is_terminating()).collect();
    finished.sort_by_key(|pod| (pod.metadata.creation_timestamp.clone(), pod.key()));
    finished.truncate(finished.len().saturating_sub(finished_max));
    let on_gone = |pod: &&Arc<Pod>| gone.contains(pods::node_name(pod));
    let unscheduled = |pod: &&Arc<Pod>| pod.is_terminating() && pods::node_name(pod).is_empty();
    let out_of_service = |pod: &&Arc<Pod>| pod.is_terminating() && unserved.contains(pods::node_name(pod));
    Plan {
        unserved: all.iter().filter(out_of_service).cloned().collect(),
        finished: finished.into_iter().cloned().collect(),
        orphaned: all.iter().filter(on_gone).cloned().collect(),
        unscheduled: all.iter().filter(unscheduled).cloned().collect(),
    }
}

/// Nodes that an operator has taken out of service, and that do not answer.
pub fn unserved_nodes(nodes: &[Arc<Node>]) -> BTreeSet<String> {
    let is_unserved = |node: &&Arc<Node>| {
        let mut taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
        ready(node) != Ready::True && taints.any(|taint| taint.key == OUT_OF_SERVICE)
    };
    nodes.iter().filter(is_unserved).map(|node| Object::name(&**node).to_owned()).collect()
}

/// The names of nodes that pods are assigned to and that are not among `present`.
pub fn missing_nodes(all: &[Arc<Pod>], present: &BTreeSet<String>) -> BTreeSet<String> {
    let named = all.iter().map(|pod| pods::node_name(pod)).filter(|name| !name.is_empty());
    named.filter(|name| !present.contains(*name)).map(str::to_owned).collect()
}

/// The pod as it is to be seen before it goes: failed, and why. `None` if it has ended already. `is_orphaned`: its node does
/// not exist.
pub fn failed(pod: &Pod, is_orphaned: bool, now: Timestamp) -> Option<Pod> {
    if pods::is_finished(pod) {
        return None;
    }
    let mut failed = pod.clone();
    let status = failed.status.get_or_insert_default();
    status.phase = Some("Failed".to_owned());
    if !is_orphaned {
        return Some(failed);
    }
    mark(&mut failed, "DeletionByPodGC", "PodGC: node no longer exists", now);
    Some(failed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn pod(name: &str, node: &str, phase: &str, terminating: bool) -> Arc<Pod> {
        let at = terminating.then_some("2026-01-01T00:00:00Z");
        Arc::new(
            serde_json::from_value(json!({
                "metadata": {"name": name, "namespace": "n", "uid": name, "deletionTimestamp": at},
                "spec": {"nodeName": node, "containers": []}, "status": {"phase": phase}}))
            .unwrap(),
        )
    }

    fn names(pods: &[Arc<Pod>]) -> Vec<&str> {
        pods.iter().map(|pod| pod.name()).collect()
    }

    #[test]
    fn what_nobody_else_removes() {
        let all = [
            pod("a", "here", "Running", false),
            pod("b", "gone", "Running", false),
            pod("c", "", "Pending", true),
            pod("d", "", "Pending", false),
            pod("e", "here", "Succeeded", false),
            pod("f", "here", "Failed", false),
        ];
        let gone = missing_nodes(&all, &BTreeSet::from(["here".to_owned()]));
        assert_eq!(gone, BTreeSet::from(["gone".to_owned()]));
        let none = BTreeSet::new();
        let plan_1 = plan(&all, &gone, &none, 1);
        assert_eq!(names(&plan_1.orphaned), ["b"]);
        assert_eq!(names(&plan_1.unscheduled), ["c"]);
        assert_eq!(names(&plan_1.finished), ["e"]);
        assert!(plan(&all, &gone, &none, 2).finished.is_empty());
        let failed = failed(&all[1], true, "2026-01-01T00:00:00Z".parse().unwrap()).unwrap();
        assert_eq!(pods::phase(&failed), "Failed");
    }

    #[test]
    fn pods_leave_a_node_that_is_out_of_service_and_does_not_answer() {
        let node = |name: &str, ready: &str, taint: &str| -> Arc<Node> {
            let node = json!({"metadata": {"name": name}, "spec": {"taints": [{"key": taint, "effect": "NoExecute"}]},
                              "status": {"conditions": [{"type": "Ready", "status": ready}]}});
            Arc::new(serde_json::from_value(node).unwrap())
        };
        let nodes = [node("a", "Unknown", OUT_OF_SERVICE), node("b", "True", OUT_OF_SERVICE), node("c", "False", "x")];
        let unserved = unserved_nodes(&nodes);
        assert_eq!(unserved, BTreeSet::from(["a".to_owned()]));
        let all = [pod("1", "a", "Running", true), pod("2", "a", "Running", false), pod("3", "b", "Running", true)];
        assert_eq!(names(&plan(&all, &BTreeSet::new(), &unserved, 9).unserved), ["1"]);
    }

    proptest! {
        #[test]
        fn applying_the_plan_settles(
            pods in proptest::collection::vec(("|here|gone|lost", "Pending|Running|Succeeded|Failed", any::<bool>()), 0..12),
            finished_max in 0..4usize,
        ) {
            let all: Vec<_> = (0..)
                .zip(&pods)
                .map(|(number, (node, phase, terminating))| pod(&format!("p{number}"), node, phase, *terminating))
                .collect();
            let gone = missing_nodes(&all, &BTreeSet::from(["here".to_owned()]));
            let unserved = BTreeSet::from(["lost".to_owned()]);
            let first = plan(&all, &gone, &unserved, finished_max);
            let doomed: Vec<_> = [&first.finished, &first.orphaned, &first.unscheduled, &first.unserved].into_iter().flatten().collect();
            for pod in &doomed {
                let ended = failed(pod, true, Timestamp::UNIX_EPOCH).unwrap_or_else(|| Pod::clone(pod));
                prop_assert!(failed(&ended, true, Timestamp::UNIX_EPOCH).is_none());
            }
            let left: Vec<_> = all.iter().filter(|pod| !doomed.contains(pod)).cloned().collect();
            let then = plan(&left, &gone, &unserved, finished_max);
            prop_assert!(then.unserved.is_empty() && then.finished.is_empty() && then.orphaned.is_empty() && then.unscheduled.is_empty(), "{:?}", then);
            let safe = |pod: &&Arc<Pod>| !pod.is_terminating() && !pods::is_finished(pod) && !gone.contains(pods::node_name(pod));
            prop_assert_eq!(all.iter().filter(safe).count(), left.iter().filter(safe).count(), "no other pod goes");
        }
    }
}
