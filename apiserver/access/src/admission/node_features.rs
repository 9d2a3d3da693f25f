//! Refuses a resize that the pod's node cannot do (NodeDeclaredFeatureValidator).

use std::{collections::BTreeMap, sync::Arc};

use keelstone_machinery::{
    node_features::{self, INIT_CONTAINER_RESIZE, POD_LEVEL_RESIZE},
    quantity::Quantity,
    status::ApiResult,
};
use serde_json::Value;

use super::Request;
use crate::Lister;

/// # Errors
/// 403 if the node does not declare a feature that the resize needs, or does not exist.
pub async fn check(request: &Request, pod: &Value, old: Option<&Value>, lister: &Arc<dyn Lister>) -> ApiResult<()> {
    let is_resize = request.group.is_empty() && request.resource == "pods" && request.subresource == "resize";
    let name = pod["spec"]["nodeName"].as_str().unwrap_or_default();
    let Some(old) = old.filter(|_| is_resize && !name.is_empty()) else { return Ok(()) };
    let mut missing = needed(&old["spec"], &pod["spec"]);
    if missing.is_empty() {
        return Ok(());
    }
    let node = lister.get_fresh("", "nodes", "", name).await?;
    let status = &node.as_ref().ok_or_else(|| request.forbidden(&format!("node {name:?} not found")))?["status"];
    let version = status["nodeInfo"]["kubeletVersion"].as_str().unwrap_or_default();
    let declared = || items(&status["declaredFeatures"]).filter_map(Value::as_str);
    missing.retain(|feature| !node_features::has(version, declared(), feature));
    if missing.is_empty() {
        return Ok(());
    }
    let missing = missing.join(", ");
    Err(request.forbidden(&format!("pod update requires features {missing} which are not available on node {name:?}")))
}

fn needed(old: &Value, new: &Value) -> Vec<&'static str> {
    let mut init = items(&old["initContainers"]).zip(items(&new["initContainers"]));
    let resizes_init = init.any(|(old, new)| old["restartPolicy"] != "Always" && amounts(old) != amounts(new));
    let features = [(POD_LEVEL_RESIZE, amounts(old) != amounts(new)), (INIT_CONTAINER_RESIZE, resizes_init)];
    features.into_iter().filter_map(|(feature, is_needed)| is_needed.then_some(feature)).collect()
}

/// The requests and limits of a container or a whole pod.
fn amounts(of: &Value) -> [BTreeMap<&String, Option<Quantity>>; 2] {
    ["requests", "limits"].map(|kind| {
        let all = of["resources"][kind].as_object().into_iter().flatten();
        all.map(|(name, amount)| (name, Quantity::from_value(amount).ok())).collect()
    })
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
