//! `exec`, `attach` and `portforward` of pods: the client is joined with the agent of the pod's node, which speaks all
//! protocols of all clients.

use http::{HeaderMap, HeaderName, Request, Response, Uri, header};
use keelstone_machinery::{
    percent,
    status::{ApiResult, ApiStatus},
};
use serde_json::{Value, json};

use super::{
    Call,
    container::{container_of, node_of},
    hook::Hook,
};
use crate::{
    body::{self, Body},
    node_client::{agent_of_pod, unreachable},
    query::Query,
};

/// Headers that choose the protocol. No others reach the agent: it believes this server and nobody else.
const PROTOCOL_HEADERS: [HeaderName; 7] = [
    header::CONNECTION,
    header::UPGRADE,
    header::SEC_WEBSOCKET_KEY,
    header::SEC_WEBSOCKET_VERSION,
    header::SEC_WEBSOCKET_PROTOCOL,
    header::SEC_WEBSOCKET_EXTENSIONS,
    HeaderName::from_static("x-stream-protocol-version"),
];

impl Call<'_> {
    pub(super) async fn connect(&self) -> ApiResult<Response<Body>> {
        let (info, query) = (&self.context.info, &self.context.query);
        let mut options = if info.subresource == "portforward" { ports(query)? } else { streams(query) };
        self.authorize_create().await?;
        self.admit_connection(&mut options).await?;
        let pod = self.store.get(self.namespace(), self.name(), "").await?;
        let pod = pod.value();
        let pod_path = format!("{}/{}", self.namespace(), self.name());
        let path = if info.subresource == "portforward" {
            format!("/portForward/{pod_path}?{}", agent_query(&options))
        } else {
            let container = container_of(pod, options["container"].as_str().unwrap_or_default())?;
            format!("/{}/{pod_path}/{container}?{}", info.subresource, agent_query(&options))
        };
        let Some(node) = node_of(pod) else {
            return Err(ApiStatus::bad_request(format!("pod {} does not have a host assigned", self.name())));
        };
        let Some(client) = self.context.upgrade.clone() else {
            return Err(ApiStatus::bad_request("Upgrade request required"));
        };
        let (agent, node) = agent_of_pod(self.state, node).await?;
        let mut request = Request::new(body::empty());
        *request.method_mut() = self.context.method.clone();
        *request.uri_mut() =
            path.trim_end_matches('?').parse::<Uri>().map_err(|e| ApiStatus::internal(e.to_string()))?;
        *request.headers_mut() = protocol_headers(&self.context.headers);
        if let Ok(host) = agent.authority().parse() {
            request.headers_mut().insert(header::HOST, host);
        }
        agent.pass_on(self.state, request, Some(client)).await.map_err(|why| unreachable(&node, &agent, &why))
    }

    /// Asks admission about the options with which a client wants to be joined, which it may change.
    pub(super) async fn admit_connection(&self, options: &mut Value) -> ApiResult<()> {
        if crate::options::is_dry_run(&self.context.query) {
            return Err(ApiStatus::bad_request("dryRun is not supported"));
        }
        let kind = self.store.info().subresource(&self.context.info.subresource).map_or("", |sub| sub.kind);
        (options["kind"], options["apiVersion"]) = (json!(kind), json!("v1"));
        Hook::new(self, false).connect(options).await
    }

    /// A user who may only read must not run commands, although browsers can ask for these by GET alone.
    async fn authorize_create(&self) -> ApiResult<()> {
        let mut attributes = self.context.info.attributes(&self.context.user);
        if attributes.verb == "create" {
            return Ok(());
        }
        attributes.verb = "create".into();
        self.state.authorizer.authorize_fresh(&attributes).await.check(&attributes)
    }
}

fn protocol_headers(headers: &HeaderMap) -> HeaderMap {
    let chosen = headers.iter().filter(|(name, _)| PROTOCOL_HEADERS.contains(name));
    chosen.map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// PodExecOptions or PodAttachOptions, which are in the query.
fn streams(query: &Query) -> Value {
    let mut options = json!({});
    for name in ["stdin", "stdout", "stderr", "tty"].into_iter().filter(|name| query.flag(name)) {
        options[name] = json!(true);
    }
    if !query.get("container").is_empty() {
        options["container"] = json!(query.get("container"));
    }
    let command: Vec<&str> = query.all("command").collect();
    if !command.is_empty() {
        options["command"] = json!(command);
    }
    options
}

/// PodPortForwardOptions. A parameter may have several ports.
fn ports(query: &Query) -> ApiResult<Value> {
    let number = |port: &str| {
        port.parse().map_err(|_| ApiStatus::bad_request(format!("ports: {port:?} is not a number from 0 to 65535")))
    };
    let ports: Vec<u16> =
        query.all("ports").flat_map(|ports| ports.split(',')).map(number).collect::<ApiResult<_>>()?;
    Ok(if ports.is_empty() { json!({}) } else { json!({"ports": ports}) })
}

/// The options in the agent's words.
fn agent_query(options: &Value) -> String {
    let names = [("stdin", "input"), ("stdout", "output"), ("stderr", "error"), ("tty", "tty")];
    let flags = names.into_iter().filter(|(name, _)| options[*name] == true).map(|(_, name)| format!("{name}=1"));
    let list = |field: &str| options[field].as_array().into_iter().flatten();
    let command = list("command").filter_map(Value::as_str).map(|word| format!("command={}", percent::encode(word)));
    let ports = list("ports").map(|port| format!("port={port}"));
    flags.chain(command).chain(ports).collect::<Vec<_>>().join("&")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_are_in_the_agents_words() {
        let query =
            Query::parse("command=sh&command=-c&command=a+%26%26+b&stdin=true&stdout=1&stderr=false&container=c");
        assert_eq!(agent_query(&streams(&query)), "input=1&output=1&command=sh&command=-c&command=a%20%26%26%20b");
        assert_eq!(streams(&query)["container"], "c");
        let forwarded = |query| ports(&Query::parse(query)).ok().map(|options| agent_query(&options));
        assert_eq!(forwarded("ports=80&ports=443,8080").unwrap(), "port=80&port=443&port=8080");
        assert_eq!(["", "ports=80,x", "ports=65536"].map(forwarded), [Some(String::new()), None, None]);
    }
}
