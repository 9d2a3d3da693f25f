//! The kubelet's events on its Node: its start, a reboot, cordons, changes of conditions, and incidents.

use k8s_openapi::api::core::v1::{Node, NodeCondition, NodeStatus};
use keelstone_client::{EventType, Object, ObjectRef};

use crate::agent::Shared;

/// What earlier events of this agent have said.
#[derive(Default)]
pub struct NodeEvents {
    has_started: bool,
    is_unschedulable: bool,
}

impl NodeEvents {
    /// Records the agent's start and changes of the Node's spec.
    pub fn note_node(&mut self, shared: &Shared, node: &Node) {
        if !std::mem::replace(&mut self.has_started, true) {
            record(shared, node, EventType::Normal, "Starting", "Starting kubelet.".into());
        }
        let is_unschedulable = node.spec.as_ref().is_some_and(|spec| spec.unschedulable == Some(true));
        if std::mem::replace(&mut self.is_unschedulable, is_unschedulable) != is_unschedulable {
            record_state(shared, node, if is_unschedulable { "NodeNotSchedulable" } else { "NodeSchedulable" });
        }
    }
}

/// Records how `status`, which has just been written, differs from the one of `node`.
pub fn note_status(shared: &Shared, node: &Node, status: &NodeStatus) {
    let none = NodeStatus::default();
    let before = node.status.as_ref().unwrap_or(&none);
    let [old_boot, boot] =
        [before, status].map(|of| of.node_info.as_ref().map(|info| &info.boot_id).filter(|id| !id.is_empty()));
    if let Some((_, boot)) = old_boot.zip(boot).filter(|(old, new)| old != new) {
        let message = format!("Node {} has been rebooted, boot id: {boot}", node.name());
        record(shared, node, EventType::Warning, "Rebooted", message);
    }
    let is_new = |now: &&NodeCondition| {
        !before.conditions.iter().flatten().any(|old| old.type_ == now.type_ && old.status == now.status)
    };
    for reason in status.conditions.iter().flatten().filter(is_new).filter_map(reason) {
        record_state(shared, node, reason);
    }
}

fn reason(condition: &NodeCondition) -> Option<&'static str> {
    let (if_true, if_false) = match condition.type_.as_str() {
        "Ready" => ("NodeReady", "NodeNotReady"),
        "MemoryPressure" => ("NodeHasInsufficientMemory", "NodeHasSufficientMemory"),
        "DiskPressure" => ("NodeHasDiskPressure", "NodeHasNoDiskPressure"),
        "PIDPressure" => ("NodeHasInsufficientPID", "NodeHasSufficientPID"),
        _ => return None,
    };
    Some(if condition.status == "True" { if_true } else { if_false })
}

/// Records an incident of the machine, also before its Node is known.
pub fn note_incident(shared: &Shared, kind: EventType, reason: &str, message: impl Into<String>) {
    let node = ObjectRef::of(&*shared.node().unwrap_or_default());
    shared.events.event(&ObjectRef { name: shared.config.node_name.clone(), ..node }, kind, reason, message);
}

fn record_state(shared: &Shared, node: &Node, reason: &str) {
    record(shared, node, EventType::Normal, reason, format!("Node {} status is now: {reason}", node.name()));
}

fn record(shared: &Shared, node: &Node, kind: EventType, reason: &str, message: String) {
    // Hollow nodes start by the thousand, and have no machine to tell of.
    if shared.runtime.has_files() {
        shared.events.event(&ObjectRef::of(node), kind, reason, message);
    }
}
