use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use k8s_openapi::{
    api::{
        apps::v1::{DaemonSet, DaemonSetStatus},
        core::v1::{Node, Pod},
    },
    jiff::Timestamp,
};
use keelstone_client::Object;

use super::{
    nodes::{self, Placement},
    rolling,
};
use crate::{
    common::{clock, history::REVISION_LABEL, pods},
    constants::REPLICA_BURST_MAX,
};

/// The pods to create and to delete now, at most [`REPLICA_BURST_MAX`] of each.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// The nodes that get a pod.
    pub create: Vec<String>,
    pub delete: Vec<Arc<Pod>>,
    pub status: DaemonSetStatus,
    /// The status changes by then, by time alone.
    pub next: Option<Duration>,
}

/// One node with the set's pods on it that are not being deleted, in the order of [`seniority`].
pub(super) struct NodePods {
    pub node: String,
    pub placement: Placement,
    pub pods: Vec<Arc<Pod>>,
    /// The pods that are being deleted and still run.
    pub leaving: Vec<Arc<Pod>>,
}

impl NodePods {
    pub fn is_empty(&self) -> bool {
        self.pods.is_empty() && self.leaving.is_empty()
    }
}

/// Decides on all nodes. `hash` is the current template's; `pods` are all of the set; `replace_in` says how long a node
/// whose pod has failed waits for a new one.
pub fn plan(
    set: &DaemonSet,
    hash: &str,
    all_nodes: &[Arc<Node>],
    all_pods: &[Arc<Pod>],
    replace_in: &dyn Fn(&str) -> Duration,
    now: Timestamp,
) -> Plan {
    plan_for_hashes(set, &[hash], all_nodes, all_pods, replace_in, now)
}

/// [`plan`] for a template that has several `hashes`.
pub(super) fn plan_for_hashes(
    set: &DaemonSet,
    hashes: &[&str],
    all_nodes: &[Arc<Node>],
    all_pods: &[Arc<Pod>],
    replace_in: &dyn Fn(&str) -> Duration,
    now: Timestamp,
) -> Plan {
    let mut plan = Plan::default();
    let by_node = pods_by_node(set, all_nodes, all_pods, &mut plan);
    let min_ready = clock::seconds(set.spec.min_ready_seconds.unwrap_or(0));
    let is_new = |pod: &Pod| pod.label(REVISION_LABEL).is_some_and(|hash| hashes.contains(&hash));
    let (mut waits, may_surge) = (Vec::new(), rolling::surge(set, 1) > 0);
    for on_node in &by_node {
        let (failed, running): (Vec<_>, Vec<_>) = on_node.pods.iter().cloned().partition(|pod| pods::is_finished(pod));
        if on_node.placement == Placement::Remove {
            plan.delete.extend(on_node.pods.iter().cloned());
            continue;
        }
        if !failed.is_empty() {
            let wait = replace_in(&on_node.node);
            match wait.is_zero() {
                true => plan.delete.extend(failed),
                false => waits.push(wait),
            }
        } else if on_node.placement == Placement::Run && (on_node.is_empty() || may_surge && on_node.pods.is_empty()) {
            plan.create.push(on_node.node.clone());
        }
        // One pod stays; with a surge, one old and one new pod.
        for kept_new in [true, false] {
            plan.delete.extend(running.iter().filter(|pod| (may_surge && is_new(pod)) == kept_new).skip(1).cloned());
        }
    }
    rolling::plan(set, &by_node, &is_new, min_ready, now, &mut plan);
    plan.status = status(set, &by_node, &is_new, min_ready, now);
    let pods = by_node.iter().flat_map(|on_node| &on_node.pods);
    waits.extend(pods.filter_map(|pod| pods::available_in(pod, min_ready, now)));
    plan.next = waits.into_iter().filter(|wait| !wait.is_zero()).min();
    let mut seen = BTreeSet::new();
    plan.delete.retain(|pod| seen.insert(pod.uid().to_owned()));
    plan.create.truncate(REPLICA_BURST_MAX);
    plan.delete.truncate(REPLICA_BURST_MAX);
    plan
}

/// The set's pods by node. Pods of nodes that are gone are deleted.
fn pods_by_node(set: &DaemonSet, all_nodes: &[Arc<Node>], all_pods: &[Arc<Pod>], plan: &mut Plan) -> Vec<NodePods> {
    let mut by_node: BTreeMap<&str, NodePods> = all_nodes
        .iter()
        .map(|node| {
            let placement = nodes::placement(set, node);
            (node.name(), NodePods { node: node.name().to_owned(), placement, pods: Vec::new(), leaving: Vec::new() })
        })
        .collect();
    for pod in all_pods {
        match nodes::node_of(pod).and_then(|node| by_node.get_mut(node)) {
            _ if pod.is_terminating() && pods::is_finished(pod) => {}
            Some(on_node) if pod.is_terminating() => on_node.leaving.push(pod.clone()),
            Some(on_node) => on_node.pods.push(pod.clone()),
            None if pod.is_terminating() => {}
            None => plan.delete.push(pod.clone()),
        }
    }
    let mut by_node: Vec<NodePods> = by_node.into_values().collect();
    for on_node in &mut by_node {
        on_node.pods.sort_by(|a, b| seniority(a).cmp(&seniority(b)));
    }
    by_node
}

/// Bound pods come first, and then the older ones.
fn seniority(pod: &Pod) -> impl Ord + '_ {
    (pods::node_name(pod).is_empty(), &pod.metadata.creation_timestamp, pod.name())
}

fn status(
    set: &DaemonSet,
    by_node: &[NodePods],
    is_new: &dyn Fn(&Pod) -> bool,
    min_ready: Duration,
    now: Timestamp,
) -> DaemonSetStatus {
    let old = set.status.clone().unwrap_or_default();
    let mut status = DaemonSetStatus {
        collision_count: old.collision_count,
        conditions: old.conditions,
        observed_generation: set.metadata.generation,
        ..DaemonSetStatus::default()
    };
    let (mut updated, mut available) = (0, 0);
    for on_node in by_node {
        if on_node.placement != Placement::Run {
            status.number_misscheduled += i32::from(!on_node.is_empty());
            continue;
        }
        status.desired_number_scheduled += 1;
        // A node is not updated while its old pod still runs.
        let Some(pod) = on_node.pods.iter().chain(&on_node.leaving).min_by_key(|pod| seniority(pod)) else { continue };
        status.current_number_scheduled += 1;
        status.number_ready += i32::from(pods::is_ready(pod));
        available += i32::from(pods::available_in(pod, min_ready, now).is_some_and(|wait| wait.is_zero()));
        updated += i32::from(is_new(pod));
    }
    status.number_available = Some(available);
    status.updated_number_scheduled = Some(updated);
    status.number_unavailable = Some(status.desired_number_scheduled.saturating_sub(available).max(0));
    status
}

/// Whether writing `new` would change anything that readers see.
pub fn status_differs(old: &DaemonSetStatus, new: &DaemonSetStatus) -> bool {
    let counts = |status: &DaemonSetStatus| {
        let optional = [status.number_available, status.updated_number_scheduled, status.number_unavailable];
        (
            [
                status.desired_number_scheduled,
                status.current_number_scheduled,
                status.number_misscheduled,
                status.number_ready,
            ],
            optional.map(|count| count.unwrap_or(0)),
            status.observed_generation.unwrap_or(0),
        )
    };
    counts(old) != counts(new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    pub fn set(strategy: Value) -> DaemonSet {
        serde_json::from_value(json!({
            "metadata": {"name": "agent", "namespace": "n", "uid": "u", "generation": 2},
            "spec": {"selector": {"matchLabels": {"a": "b"}}, "updateStrategy": strategy,
                "template": {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": []}}},
        }))
        .unwrap()
    }

    pub fn nodes(count: usize) -> Vec<Arc<Node>> {
        (0..count)
            .map(|i| Arc::new(serde_json::from_value(json!({"metadata": {"name": format!("n{i}")}})).unwrap()))
            .collect()
    }

    pub fn pod(node: usize, hash: &str, ready: bool) -> Arc<Pod> {
        let name = format!("p{node}{hash}");
        let ready = if ready { "True" } else { "False" };
        Arc::new(
            serde_json::from_value(json!({
                "metadata": {"name": name, "uid": name, "labels": {REVISION_LABEL: hash}},
                "spec": {"nodeName": format!("n{node}"), "containers": []},
                "status": {"phase": "Running", "conditions": [
                    {"type": "Ready", "status": ready, "lastTransitionTime": "2026-01-01T00:00:00Z"}]},
            }))
            .unwrap(),
        )
    }

    pub fn decide(set: &DaemonSet, nodes: &[Arc<Node>], pods: &[Arc<Pod>]) -> Plan {
        plan(set, "new", nodes, pods, &|_| Duration::ZERO, "2026-01-01T01:00:00Z".parse().unwrap())
    }

    fn names(pods: &[Arc<Pod>]) -> Vec<&str> {
        pods.iter().map(|pod| pod.name()).collect()
    }

    #[test]
    fn each_node_gets_one_pod() {
        let set = set(json!({"type": "OnDelete"}));
        let plan = decide(&set, &nodes(3), &[pod(0, "new", true)]);
        assert_eq!((plan.create, names(&plan.delete)), (vec!["n1".to_owned(), "n2".to_owned()], vec![]));
        assert_eq!((plan.status.desired_number_scheduled, plan.status.number_ready), (3, 1));
        let plan = decide(&set, &nodes(1), &[pod(0, "new", true), pod(1, "new", true)]);
        assert_eq!((plan.create.len(), names(&plan.delete)), (0, vec!["p1new"]), "its node is gone");
    }

    #[test]
    fn a_pod_on_a_node_that_takes_no_new_one_stays_and_counts_as_misscheduled() {
        let tainted = json!({"metadata": {"name": "n1"}, "spec": {"taints": [{"key": "k", "effect": "NoSchedule"}]}});
        let nodes = [nodes(1), vec![Arc::new(serde_json::from_value(tainted).unwrap())]].concat();
        let plan = decide(&set(json!({"type": "OnDelete"})), &nodes, &[pod(0, "old", false), pod(1, "new", true)]);
        assert!(plan.delete.is_empty());
        let status = plan.status;
        assert_eq!(
            (status.desired_number_scheduled, status.current_number_scheduled, status.number_misscheduled),
            (1, 1, 1)
        );
        // By these `kubectl rollout status` would take the update for done.
        assert_eq!((status.updated_number_scheduled, status.number_available), (Some(0), Some(0)));
    }

    #[test]
    fn a_rolling_update_keeps_all_but_one_available() {
        let set = set(json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 1, "maxSurge": 0}}));
        let old = |ready: [bool; 3]| (0..3).map(|i| pod(i, "old", ready[i])).collect::<Vec<_>>();
        assert_eq!(names(&decide(&set, &nodes(3), &old([true, true, true])).delete).len(), 1);
        assert_eq!(names(&decide(&set, &nodes(3), &old([true, false, true])).delete), ["p1old"]);
        let waiting = [pod(0, "new", false), pod(1, "old", true), pod(2, "old", true)];
        assert!(decide(&set, &nodes(3), &waiting).delete.is_empty(), "the first new pod is not available yet");
        assert!(decide(&self::set(json!({"type": "OnDelete"})), &nodes(3), &old([true; 3])).delete.is_empty());
    }

    #[test]
    fn a_surge_replaces_before_it_removes() {
        let set = set(json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}}));
        let old = [pod(0, "old", true), pod(1, "old", true)];
        let plan = decide(&set, &nodes(2), &old);
        assert_eq!((plan.create.len(), plan.delete.len()), (1, 0));
        let both = [pod(0, "old", true), pod(0, "new", true), pod(1, "old", true)];
        let plan = decide(&set, &nodes(2), &both);
        assert_eq!((plan.create, names(&plan.delete)), (vec!["n1".to_owned()], vec!["p0old"]));
    }

    #[test]
    fn a_failed_pod_of_a_surge_waits_out_its_pause() {
        let set = set(json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}}));
        let mut failed = (*pod(0, "new", false)).clone();
        failed.status.as_mut().unwrap().phase = Some("Failed".into());
        let pods = [pod(0, "old", true), Arc::new(failed), pod(1, "old", true)];
        let plan = plan(&set, "new", &nodes(2), &pods, &|_| Duration::from_secs(60), Timestamp::UNIX_EPOCH);
        assert_eq!((plan.create.len(), plan.delete.len()), (0, 0));
    }
}
