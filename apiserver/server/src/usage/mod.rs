//! `metrics.k8s.io`: the resource usage of nodes and pods, for `kubectl top` and autoscalers. Nothing is collected in
//! advance: for each request the server asks the nodes that it is about, whose agents measure all the time.

mod figures;
mod nodes;
mod schema;

use std::collections::BTreeSet;

pub use figures::{NODE_METRICS, POD_METRICS};
use figures::{of_node, of_pod};
use http::{Response, StatusCode};
use keelstone_machinery::{
    gvk::GroupResource,
    meta,
    status::{ApiResult, ApiStatus},
};
use keelstone_registry::ListParams;
use keelstone_storage::StoredObject;
pub use nodes::Figures;
pub use schema::definition;
use serde_json::{Value, json};

use crate::{body::Body, context::Context, respond, state::State};

/// # Errors
/// 404 if there is no such node or pod, or nothing was measured of it yet.
pub async fn answer(state: &State, context: &Context) -> ApiResult<Response<Body>> {
    let info = &context.info;
    let is_of_pods = info.resource == POD_METRICS.plural;
    let is_list = info.verb == "list";
    let fits_scope = if is_of_pods { is_list || !info.namespace.is_empty() } else { info.namespace.is_empty() };
    if !info.subresource.is_empty() || !fits_scope {
        return Err(ApiStatus::no_such_path());
    }
    if !["get", "list"].contains(&info.verb.as_str()) {
        return Err(ApiStatus::method_not_allowed());
    }
    let (style, _) = context.negotiate(false)?;
    let objects = objects(state, context).await?;
    let objects: Vec<&Value> = objects.iter().map(StoredObject::value).collect();
    let items = if is_of_pods { of_pods(state, &objects).await } else { of_nodes(state, &objects).await };
    let answer = if is_list {
        let kind = if is_of_pods { POD_METRICS.list_kind() } else { NODE_METRICS.list_kind() };
        json!({"kind": kind, "apiVersion": POD_METRICS.gvk().api_version(), "metadata": {}, "items": items})
    } else {
        let resource = GroupResource { group: POD_METRICS.group.into(), resource: info.resource.clone() };
        items.into_iter().next().ok_or_else(|| ApiStatus::not_found(&resource, &info.name))?
    };
    Ok(respond::object(StatusCode::OK, &answer, style))
}

/// The nodes or pods that the request names or selects.
async fn objects(state: &State, context: &Context) -> ApiResult<Vec<StoredObject>> {
    let info = &context.info;
    let store = state.registry.get("", "v1", &info.resource).ok_or_else(ApiStatus::no_such_path)?;
    let cached = "0".to_owned();
    if !info.name.is_empty() {
        return Ok(vec![store.get(&info.namespace, &info.name, &cached).await?]);
    }
    let params = ListParams {
        label_selector: context.query.get("labelSelector").to_owned(),
        field_selector: context.query.get("fieldSelector").to_owned(),
        resource_version: cached,
        ..ListParams::default()
    };
    Ok(store.list(&info.namespace, &params).await?.objects)
}

async fn of_nodes(state: &State, nodes: &[&Value]) -> Vec<Value> {
    let figures = nodes::all(state, nodes.iter().map(|node| meta::name(node)).collect()).await;
    nodes.iter().filter_map(|node| of_node(node, figures.get(meta::name(node))?)).collect()
}

async fn of_pods(state: &State, pods: &[&Value]) -> Vec<Value> {
    let node = |pod: &Value| pod["spec"]["nodeName"].as_str().unwrap_or_default().to_owned();
    let running: Vec<&Value> = pods.iter().copied().filter(|pod| pod["status"]["phase"] == "Running").collect();
    let names: BTreeSet<String> = running.iter().map(|pod| node(pod)).collect();
    let figures = nodes::all(state, names.iter().map(String::as_str).collect()).await;
    running.iter().filter_map(|pod| of_pod(pod, figures.get(&node(pod))?)).collect()
}
