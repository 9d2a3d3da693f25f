//! The objects that a cluster has from its first start, beside roles: the priorities of the system's own pods, the
//! priority levels of requests, and the range of Service addresses.

use keelstone_machinery::status::ApiResult;
use keelstone_resources::SYSTEM_PRIORITY_CLASSES;
use serde_json::json;

use super::{
    ApiCaller,
    objects::{create, ensure_created},
};
use crate::flow;

const PRIORITIES: &str = "/apis/scheduling.k8s.io/v1/priorityclasses";
const RANGES: &str = "/apis/networking.k8s.io/v1/servicecidrs";
/// The range that each cluster has.
const RANGE: &str = "kubernetes";

/// # Errors
/// The first Status that is not "already there".
pub async fn ensure(caller: &ApiCaller, ranges: &[ipnet::IpNet]) -> ApiResult<()> {
    let classes = SYSTEM_PRIORITY_CLASSES.iter().map(|(name, value)| {
        let whose = if name.contains("node") { "on its node" } else { "in the cluster" };
        json!({
            "apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": name}, "value": value,
            "description": format!("For pods of the system that must run {whose}."),
        })
    });
    ensure_created(caller, PRIORITIES, &classes.collect::<Vec<_>>()).await?;
    flow::ensure_defaults(caller).await?;
    let ranges: Vec<String> = ranges.iter().map(ToString::to_string).collect();
    let range = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR",
        "metadata": {"name": RANGE}, "spec": {"cidrs": ranges},
    });
    let path = format!("{RANGES}/{RANGE}");
    match caller.read(&path).await? {
        None => create(caller, RANGES, &range).await,
        // The cluster has become dual-stack.
        Some(mut stored) if ranges.len() > 1 && stored["spec"]["cidrs"] == json!(ranges[..1]) => {
            stored["spec"] = range["spec"].clone();
            caller.update(&path, &stored).await.map(drop)
        }
        Some(_) => Ok(()),
    }
}
