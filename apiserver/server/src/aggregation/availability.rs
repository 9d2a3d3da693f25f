//! Whether others' API servers are well: the condition `Available` of their APIServices.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::join_all;
use http::{Request, header};
use http_body_util::BodyExt;
use keelstone_access::{User, user::MASTERS};
use keelstone_machinery::{meta, openapi::V2Part};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use super::{GROUP, SERVICES, forward::introduce, remote::Remote};
use crate::{
    backend::Backend,
    body,
    bootstrap::ApiCaller,
    constants::{AVAILABILITY_ENDPOINTS_MAX, AVAILABILITY_TIMEOUT, OTHERS_DOCUMENT_BYTES_MAX, OTHERS_OPENAPI_INTERVAL},
    discovery::Other,
    service_endpoints,
    state::State,
};

/// The name under which this server asks.
const ASKING: &str = "system:kube-aggregator";

/// The last answers of each aggregated API server, by the name of its APIService.
pub type Lists = BTreeMap<String, Said>;

#[derive(Default)]
pub struct Said {
    resources: Vec<Value>,
    openapi: Option<Arc<V2Part>>,
    /// When it was last asked for its OpenAPI document.
    asked: Option<Instant>,
}

/// Checks all aggregated API servers, writes the conditions that changed, and shows the resources that they serve.
pub async fn check(state: &State, caller: &ApiCaller, lists: &mut Lists) {
    let services = state.lister.list(GROUP, "apiservices", None);
    let found = services.iter().filter_map(|service| Some((service, Remote::read(service)?)));
    let found: Vec<_> = found.collect();
    let asked = join_all(found.iter().map(|(service, remote)| check_one(state, caller, service, remote))).await;
    lists.retain(|name, _| found.iter().any(|(service, _)| meta::name(service) == name));
    let mut others = Vec::new();
    for ((service, remote), list) in found.iter().zip(asked) {
        let is_fresh = list.is_some();
        let said = lists.entry(meta::name(service).to_owned()).or_default();
        if let Some(list) = list {
            said.resources = list;
            let now = state.env.now();
            if said.asked.is_none_or(|asked| now - asked >= OTHERS_OPENAPI_INTERVAL) {
                (said.openapi, said.asked) = (openapi(state, remote).await, Some(now));
            }
        }
        let (group, version, resources) = (remote.group.clone(), remote.version.clone(), said.resources.clone());
        others.push(Other { group, version, resources, is_fresh, openapi: said.openapi.clone() });
    }
    state.served.join(&state.registry, others);
}

/// The resources that the remote server lists; `None` if the server is not well.
async fn check_one(state: &State, caller: &ApiCaller, service: &Value, remote: &Remote) -> Option<Vec<Value>> {
    let asked = match missing(state, service) {
        Some(missing) => Err(missing),
        None => ask(state, remote).await.map_err(|why| ("FailedDiscoveryCheck", why)),
    };
    state.aggregation.note_check(meta::name(service), asked.as_ref().err().map(|(reason, _)| *reason));
    let (status, reason, message) = match &asked {
        Ok(_) => ("True", "Passed", "all checks passed"),
        Err((reason, why)) => ("False", *reason, why.as_str()),
    };
    write(state, caller, service, (status, reason, message)).await;
    asked.ok()
}

/// Writes the condition if it is another than before.
async fn write(state: &State, caller: &ApiCaller, service: &Value, (status, reason, message): (&str, &str, &str)) {
    let mut conditions = service["status"]["conditions"].as_array().cloned().unwrap_or_default();
    let before = conditions.iter().position(|condition| condition["type"] == "Available");
    let old = before.map(|index| conditions.remove(index)).unwrap_or_default();
    if old["status"] == status && old["reason"] == reason {
        return;
    }
    let now = meta::rfc3339_from_unix(state.env.unix_time_s());
    let since = if old["status"] == status { old["lastTransitionTime"].clone() } else { json!(now) };
    let condition = json!({"type": "Available", "status": status, "reason": reason, "message": message, "lastTransitionTime": since});
    conditions.insert(0, condition);
    let mut changed = service.clone();
    changed["status"] = json!({"conditions": conditions});
    let name = meta::name(service);
    match caller.update(&format!("{SERVICES}/{name}/status"), &changed).await {
        Ok(_) => {
            tracing::info!(
                api_service = name,
                status,
                reason,
                %message,
                "the availability of an extension API server changed"
            )
        }
        // Another master was faster, or the next round does it.
        Err(error) if error.is_conflict() || error.is_not_found() => {}
        Err(error) => tracing::info!(api_service = name, %error, "failed to update the status of an APIService"),
    }
}

/// The reason and message of a fault in the APIService's Service, if it has one.
fn missing(state: &State, api_service: &Value) -> Option<(&'static str, String)> {
    let reference = &api_service["spec"]["service"];
    let text = |field: &str| reference[field].as_str().unwrap_or_default();
    let (namespace, name, port) = (text("namespace"), text("name"), reference["port"].as_u64().unwrap_or(443));
    let what = format!("service/{name} in {namespace:?}");
    let Some(found) = state.lister.get("", "services", namespace, name) else {
        return Some(("ServiceNotFound", format!("{what} is not present")));
    };
    if found["spec"]["type"] == "ExternalName" {
        return None;
    }
    let Ok(port_name) = service_endpoints::port_name(&found, port) else {
        return Some(("ServicePortError", format!("{what} is not listening on port {port}")));
    };
    if !service_endpoints::has_slices(&state.lister, namespace, name) {
        return Some(("EndpointsNotFound", format!("cannot find endpointslices for {what}")));
    }
    let ready =
        service_endpoints::endpoints(&state.lister, namespace, name, &port_name, service_endpoints::Whose::Anybody);
    let text = format!("endpointslices for {what} have no addresses with port name {port_name:?}");
    ready.is_empty().then_some(("MissingEndpoints", text))
}

/// Asks for its list of resources, at several endpoints at once.
async fn ask(state: &State, remote: &Remote) -> Result<Vec<Value>, String> {
    let backends = remote.backends(state).await?;
    let asked = backends.iter().take(AVAILABILITY_ENDPOINTS_MAX).map(|backend| ask_at(state, remote, backend));
    let mut last = Err(String::new());
    for answer in join_all(asked).await {
        if answer.is_ok() {
            return answer;
        }
        last = answer;
    }
    last
}

async fn ask_at(state: &State, remote: &Remote, backend: &Backend) -> Result<Vec<Value>, String> {
    let list = fetch(state, backend, &remote.path()).await?;
    Ok(list["resources"].as_array().cloned().unwrap_or_default())
}

/// The part of the remote server's OpenAPI document about its group version; `None` without a document.
async fn openapi(state: &State, remote: &Remote) -> Option<Arc<V2Part>> {
    let backend = remote.backends(state).await.ok()?.into_iter().next()?;
    let document = fetch(state, &backend, "/openapi/v2").await;
    let document =
        document.inspect_err(|why| tracing::debug!(%why, "an extension API server has no OpenAPI document")).ok()?;
    let (group, version) = (remote.group.clone(), remote.version.clone());
    // Such documents are large.
    let part = state.env.offload(move || V2Part::of_other(&document, &group, &version)).await;
    Some(Arc::new(part))
}

/// The JSON at a path of another API server.
async fn fetch(state: &State, backend: &Backend, path: &str) -> Result<Value, String> {
    let url = format!("https://{}{path}", backend.authority());
    let request = Request::get(path)
        .header(header::HOST, backend.authority())
        .header(header::ACCEPT, "application/json")
        .body(body::empty());
    let mut request = request.map_err(|error| error.to_string())?;
    introduce(request.headers_mut(), &User::new(ASKING, &[MASTERS]));
    let answered = async {
        let answer = backend.send(&state.env, request).await;
        let answer = answer.map_err(|why| format!("failing or missing response from {url}: {why}"))?;
        if !answer.status().is_success() {
            return Err(format!("bad status from {url}: {}", answer.status().as_u16()));
        }
        let body = answer.into_body().map_err(Into::into).boxed_unsync();
        let read = body::first_bytes(body, OTHERS_DOCUMENT_BYTES_MAX).await.map_err(|error| error.message)?;
        let read = read.map_err(|_| format!("the response from {url} exceeds {OTHERS_DOCUMENT_BYTES_MAX} bytes"))?;
        Ok(serde_json::from_slice(&read).unwrap_or_default())
    };
    timeout(AVAILABILITY_TIMEOUT, answered).await.unwrap_or_else(|_| Err(format!("timed out waiting for {url}")))
}
