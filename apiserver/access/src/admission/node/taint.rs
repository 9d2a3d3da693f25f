//! TaintNodesByCondition.

use serde_json::{Value, json};

const NOT_READY: &str = "node.kubernetes.io/not-ready";

/// A new node takes no pods until it has said that it is ready.
pub(in crate::admission) fn add_not_ready_taint(node: &mut Value) {
    let tainted = node.pointer("/spec/taints").and_then(Value::as_array).into_iter().flatten();
    if tainted.clone().any(|t| t["key"] == NOT_READY && t["effect"] == "NoSchedule") || !node.is_object() {
        return;
    }
    let mut taints: Vec<Value> = tainted.cloned().collect();
    taints.push(json!({"key": NOT_READY, "effect": "NoSchedule"}));
    if !node["spec"].is_object() {
        node["spec"] = json!({});
    }
    node["spec"]["taints"] = Value::Array(taints);
}
