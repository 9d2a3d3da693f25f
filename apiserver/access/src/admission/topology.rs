//! PodTopologyLabels: a pod gets the zone and the region of its node, so that it can read them through the downward API.

use std::sync::Arc;

use keelstone_machinery::{meta, status::ApiResult};
use serde_json::Value;

use super::Request;
use crate::Lister;

const LABELS: [&str; 2] = ["topology.kubernetes.io/region", "topology.kubernetes.io/zone"];

/// Labels a new pod that names its node, or a Binding, whose labels then go to its pod.
pub(super) async fn add_labels(request: &Request, object: &mut Value, lister: &Arc<dyn Lister>) -> ApiResult<()> {
    let node = match (request.group.as_str(), request.resource.as_str(), request.subresource.as_str()) {
        ("", "pods", "") => object["spec"]["nodeName"].as_str(),
        ("", "pods", "binding") if object["target"]["kind"] == "Node" => object["target"]["name"].as_str(),
        _ => None,
    };
    let Some(node) = node.filter(|node| !node.is_empty()) else { return Ok(()) };
    for (key, value) in lister.node_labels(node, &LABELS).await? {
        meta::set_label(object, key, Some(&value));
    }
    Ok(())
}
