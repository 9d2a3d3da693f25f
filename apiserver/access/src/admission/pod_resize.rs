//! Refuses a resize that the pod's node cannot do (NodeDeclaredFeatureValidator and PodResizeValidator).

use std::sync::Arc;

use keelstone_machinery::{
    amounts, meta,
    node_features::{self, INIT_CONTAINER_RESIZE, POD_LEVEL_RESIZE},
    quantity::Quantity,
    status::{ApiResult, Cause},
};
use serde_json::Value;

use super::Request;
use crate::{Lister, authz::node::references::items};

/// # Errors
/// 403 if the node does not exist, lacks a feature that the resize needs, does not run Linux, or is too small.
pub async fn check(request: &Request, pod: &Value, old: Option<&Value>, lister: &Arc<dyn Lister>) -> ApiResult<()> {
    let is_resize = request.group.is_empty() && request.resource == "pods" && request.subresource == "resize";
    let name = pod["spec"]["nodeName"].as_str().unwrap_or_default();
    let Some(old) = old.filter(|old| is_resize && !name.is_empty() && is_resized(old, pod)) else { return Ok(()) };
    let node = lister.get_fresh("", "nodes", "", name).await?;
    let node: &Value = node.as_ref().ok_or_else(|| request.forbidden(&format!("node {name:?} not found")))?;
    let missing = missing_features(&old["spec"], &pod["spec"], &node["status"]).join(", ");
    if !missing.is_empty() {
        let text = format!("pod update requires features {missing} which are not available on node {name:?}");
        return Err(request.forbidden(&text));
    }
    let lacking = lacking_resources(pod, node).join("; ");
    let (reason, text) = match meta::label(node, "kubernetes.io/os").filter(|os| *os != "linux") {
        Some(os) => {
            ("UnsupportedPlatform", format!("pod resize is only supported on linux nodes, node {name:?} is {os:?}"))
        }
        None if lacking.is_empty() => return Ok(()),
        None => ("NodeCapacity", format!("node didn't have enough allocatable resources: {lacking}")),
    };
    let mut refused = request.forbidden(&text);
    let cause = Cause { reason: reason.into(), message: String::new(), field: String::new() };
    refused.details.get_or_insert_default().causes.push(cause);
    Err(refused)
}

fn is_resized(old: &Value, new: &Value) -> bool {
    old["metadata"]["generation"] != new["metadata"]["generation"]
}

fn missing_features(old: &Value, new: &Value, status: &Value) -> Vec<&'static str> {
    let differ = |old: &Value, new: &Value| {
        let read = |of: &Value| ["requests", "limits"].map(|list| amounts::read(&of["resources"][list]));
        read(old) != read(new)
    };
    let mut init = items(old, "/initContainers").zip(items(new, "/initContainers"));
    let resizes_init = init.any(|(old, new)| old["restartPolicy"] != "Always" && differ(old, new));
    let version = status["nodeInfo"]["kubeletVersion"].as_str().unwrap_or_default();
    let has =
        |feature| node_features::has(version, items(status, "/declaredFeatures").filter_map(Value::as_str), feature);
    let features = [(POD_LEVEL_RESIZE, differ(old, new)), (INIT_CONTAINER_RESIZE, resizes_init)];
    features.into_iter().filter_map(|(feature, is_needed)| (is_needed && !has(feature)).then_some(feature)).collect()
}

/// What the pod would lack even on its own.
fn lacking_resources(pod: &Value, node: &Value) -> Vec<String> {
    let (requests, allocatable) = (amounts::with_overhead(pod), amounts::read(&node["status"]["allocatable"]));
    let lacking = |name: &str, unit: fn(&Quantity) -> i64| {
        let [wanted, there] = [&requests, &allocatable].map(|all| all.get(name).map_or(0, unit));
        (wanted > there).then(|| format!("{name}, requested: {wanted}, allocatable: {there}"))
    };
    [lacking("cpu", Quantity::milli), lacking("memory", Quantity::units)].into_iter().flatten().collect()
}
