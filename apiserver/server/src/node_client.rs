//! How nodes' agents are reached.

use std::{io, path::PathBuf, sync::Arc};

use http::{Request, Response, header};
use http_body_util::BodyExt;
use keelstone_env::{ClientTls, Env, TlsConnector, TlsFiles, following_connector};
use keelstone_machinery::{
    meta,
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

use crate::{
    backend::Backend,
    body::{self, Body},
    config::ApiServerConfig,
    constants::NODE_PORT_DEFAULT,
    state::State,
};

/// The kinds of a node's addresses, the most wanted first.
const ADDRESS_TYPES: [&str; 3] = ["InternalIP", "Hostname", "ExternalIP"];

/// How the serving certificates of kubelets are verified, if not with the cluster's CA.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KubeletTrust {
    /// With the CAs in this file, which is read again when it changes: kube-apiserver's `--kubelet-certificate-authority`.
    CaFile(PathBuf),
    /// Not at all, as kube-apiserver without that flag. The kubelets of kubeadm sign their own certificates.
    Unverified,
}

/// The TLS client for kubelets; `None` without a client certificate for them.
///
/// # Errors
/// If a certificate, the key or a file cannot be used.
pub fn connector(
    env: &Env,
    config: &ApiServerConfig,
    trust: Option<KubeletTrust>,
) -> io::Result<Option<Arc<dyn TlsConnector>>> {
    let Some(tls) = &config.node_client else { return Ok(None) };
    // Requests to nodes are HTTP/1.1, and a kubelet takes HTTP/2 if it is offered.
    let (tls, files) = (ClientTls { alpn: vec!["http/1.1".into()], ..tls.clone() }, config.node_client_files.clone());
    let connector = match trust {
        None => following_connector(env, &tls, files.as_ref()),
        Some(KubeletTrust::CaFile(ca)) => {
            following_connector(env, &tls, Some(&TlsFiles { ca: Some(ca), ..files.unwrap_or_default() }))
        }
        Some(KubeletTrust::Unverified) => env.with_tls_files(files.as_ref()).tls().unverified_as(tls.identity.as_ref()),
    };
    connector.map(Some)
}

/// The agent of a node, as a backend.
///
/// # Errors
/// 500 if the node names no address, or this server has no certificate for agents.
pub fn agent_of(state: &State, node: &Value) -> ApiResult<Backend> {
    let (host, port) = address_of(node)?;
    let backend = Backend { host, port, tls: state.node_tls.borrow().clone(), server_name: None, common_name: None };
    if backend.tls.is_none() {
        return Err(unreachable(node, &backend, "this API server has no client certificate for node agents"));
    }
    Ok(backend)
}

/// The agent of the node on which a pod is.
///
/// # Errors
/// As [`agent_of`]; 404 if the node is gone.
pub async fn agent_of_pod(state: &State, node_name: &str) -> ApiResult<(Backend, Value)> {
    let nodes = state.registry.get("", "v1", "nodes").ok_or_else(ApiStatus::no_such_path)?;
    let node = nodes.get("", node_name, "").await?.value().clone();
    Ok((agent_of(state, &node)?, node))
}

/// 500 with the reason why an agent has not answered.
pub fn unreachable(node: &Value, agent: &Backend, why: &str) -> ApiStatus {
    let (name, address) = (meta::name(node), agent.authority());
    ApiStatus::internal(format!("error dialing backend: node {name:?} at {address} cannot be reached: {why}"))
}

/// Sends a GET to the agent of the node on which a pod is.
///
/// # Errors
/// As [`agent_of_pod`]; 500 if there is no answer.
pub async fn get(state: &State, node_name: &str, path: &str) -> ApiResult<Response<Body>> {
    let (agent, node) = agent_of_pod(state, node_name).await?;
    let request = Request::get(path).header(header::HOST, agent.authority()).body(body::empty());
    let request = request.map_err(|error| unreachable(&node, &agent, &error.to_string()))?;
    let response = agent.send(&state.env, request).await.map_err(|why| unreachable(&node, &agent, &why))?;
    Ok(response.map(|body| body.map_err(Into::into).boxed_unsync()))
}

/// Where the node's agent listens.
fn address_of(node: &Value) -> ApiResult<(String, u16)> {
    let addresses = node.pointer("/status/addresses").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    let of_type = |wanted: &str| addresses.iter().find(|a| a["type"] == wanted).and_then(|a| a["address"].as_str());
    let Some(host) = ADDRESS_TYPES.iter().find_map(|t| of_type(t)) else {
        return Err(ApiStatus::internal(format!("no preferred addresses found on node {:?}", meta::name(node))));
    };
    let port = node.pointer("/status/daemonEndpoints/kubeletEndpoint/Port").and_then(Value::as_u64);
    let port = port.and_then(|p| u16::try_from(p).ok()).filter(|p| *p != 0).unwrap_or(NODE_PORT_DEFAULT);
    Ok((host.to_owned(), port))
}
