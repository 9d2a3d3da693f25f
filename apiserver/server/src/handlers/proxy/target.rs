//! Where a request is passed on to: `name`, `name:port` or `scheme:name:port` of a pod, service or node.

use std::sync::{Arc, atomic::Ordering};

use keelstone_env::TlsConnector;
use keelstone_machinery::{
    meta,
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

use crate::{
    backend::Backend,
    handlers::Call,
    node_client::agent_of,
    service_endpoints::{self, Whose, is_proxyable, port_of},
};

pub struct Target {
    pub backend: Backend,
}

/// The scheme, name and port in the last part of the path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Named<'a> {
    is_https: bool,
    name: &'a str,
    /// A number or a name; empty: the first one.
    port: &'a str,
}

fn named(text: &str) -> Option<Named<'_>> {
    let parts: Vec<&str> = text.split(':').collect();
    let (scheme, name, port) = match parts.as_slice() {
        [name] => ("", *name, ""),
        [name, port] => ("", *name, *port),
        [scheme, name, port] => (*scheme, *name, *port),
        _ => return None,
    };
    let known = ["", "http", "https"].contains(&scheme) && !name.is_empty();
    known.then_some(Named { is_https: scheme == "https", name, port })
}

impl Target {
    pub async fn of(call: &Call<'_>) -> ApiResult<Self> {
        let (resource, text) = (call.context.info.resource.as_str(), call.name());
        let kind = resource.trim_end_matches('s');
        let named = named(text).ok_or_else(|| ApiStatus::bad_request(format!("invalid {kind} request {text:?}")))?;
        let backend = match resource {
            "pods" => pod(call, named).await?,
            "services" => service(call, named).await?,
            _ => node(call, named).await?,
        };
        Ok(Self { backend })
    }
}

/// Backends' certificates are signed by nobody that this server knows.
fn unverified(call: &Call<'_>, named: Named<'_>) -> ApiResult<Option<Arc<dyn TlsConnector>>> {
    if !named.is_https {
        return Ok(None);
    }
    let tls = call.state.env.tls().unverified();
    tls.map(Some).map_err(|error| ApiStatus::internal(error.to_string()))
}

fn backend(call: &Call<'_>, named: Named<'_>, address: &str, port: u16) -> ApiResult<Backend> {
    if !is_proxyable(address) {
        return Err(ApiStatus::bad_request("address not allowed"));
    }
    Ok(Backend { host: address.to_owned(), port, tls: unverified(call, named)?, server_name: None, common_name: None })
}

fn number(port: &str) -> ApiResult<u16> {
    port.parse().map_err(|_| ApiStatus::bad_request(format!("invalid port {port:?}")))
}

async fn pod(call: &Call<'_>, named: Named<'_>) -> ApiResult<Backend> {
    let pod = call.store.get(call.namespace(), named.name, "").await?;
    let pod = pod.value();
    let port = match named.port {
        "" => first_port(pod).unwrap_or(if named.is_https { 443 } else { 80 }),
        port => number(port)?,
    };
    backend(call, named, address(pod), port)
}

fn address(pod: &Value) -> &str {
    let first = pod.pointer("/status/podIPs/0/ip").or_else(|| pod.pointer("/status/podIP"));
    first.and_then(Value::as_str).unwrap_or_default()
}

fn first_port(pod: &Value) -> Option<u16> {
    let containers = pod["spec"]["containers"].as_array()?;
    containers.iter().find_map(|container| port_of(&container["ports"][0]["containerPort"]))
}

async fn service(call: &Call<'_>, named: Named<'_>) -> ApiResult<Backend> {
    let mut port = named.port.to_owned();
    if let Ok(number) = port.parse::<u64>() {
        let service = call.store.get(call.namespace(), named.name, "").await?;
        port = service_endpoints::port_name(service.value(), number).map_err(ApiStatus::service_unavailable)?;
    }
    let ready = service_endpoints::endpoints(&call.state.lister, call.namespace(), named.name, &port, Whose::Pods);
    if ready.is_empty() {
        return Err(ApiStatus::service_unavailable(service_endpoints::no_endpoints(named.name)));
    }
    let chosen = call.state.env.random().below(ready.len() as u64);
    let (address, port) = &ready[usize::try_from(chosen).unwrap_or(0)];
    backend(call, named, address, *port)
}

async fn node(call: &Call<'_>, named: Named<'_>) -> ApiResult<Backend> {
    let node = call.store.get("", named.name, "").await?;
    let agent = agent_of(call.state, node.value())?;
    if named.port.is_empty() || named.port == agent.port.to_string() {
        // Any path is asked for with this server's rights, so it must be that node's agent that answers.
        let is_verified = call.state.verifies_nodes.load(Ordering::Relaxed);
        let common_name = is_verified.then(|| format!("system:node:{}", meta::name(node.value())));
        return Ok(Backend { common_name, ..agent });
    }
    backend(call, named, &agent.host, number(named.port)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_a_scheme_and_a_port() {
        let all = |text| named(text).map(|n| (n.is_https, n.name, n.port));
        assert_eq!(all("web"), Some((false, "web", "")));
        assert_eq!(all("web:http"), Some((false, "web", "http")));
        assert_eq!(all("https:web:443"), Some((true, "web", "443")));
        assert_eq!(all("https:web:"), Some((true, "web", "")));
        for wrong in ["", ":80", "ftp:web:21", "a:b:c:d"] {
            assert_eq!(all(wrong), None, "{wrong}");
        }
    }
}
