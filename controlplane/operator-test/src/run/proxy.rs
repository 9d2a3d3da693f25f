//! Passes the operator's requests on to the API server, notes them, and injects the plan's faults.

use std::{convert::Infallible, future::pending, sync::Arc};

use bytes::Bytes;
use http::{HeaderMap, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use keelstone_apiserver::{Body, BoxError, Query, RequestInfo, constants::REQUEST_BYTES_MAX};
use keelstone_env::TlsAcceptor;
use keelstone_machinery::{codec, gvk::GroupResource, meta, percent, status::ApiStatus};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};

use super::{Run, cluster::LEADER_ANNOTATION, connections, operator::Command, websocket::Switch};
use crate::{
    Kind, Point,
    constants::CONNECTIONS_MAX,
    fields::shorten,
    recording::{Lane, Write, key},
};

/// The faults that last.
#[derive(Clone, Debug, Default)]
pub struct Gate {
    /// The step in which the operator was cut off.
    pub cut: Option<usize>,
    /// The event at which the watches of its resource have stopped.
    pub missed: Option<Missed>,
    /// The revision of the API server's cache.
    pub stale: Option<i64>,
    /// Only the cache of this resource is stale.
    pub lagging: Option<String>,
    /// Each one ends all watches.
    pub failovers: usize,
    /// The watches of a paused copy stay silent, also once it has resumed.
    pub paused: usize,
    pub resumed: usize,
}

#[derive(Clone, Debug)]
pub struct Missed {
    pub resource: String,
    pub key: String,
    pub revision: i64,
}

impl Gate {
    pub fn stale_of(&self, resource: &str) -> Option<i64> {
        self.stale.filter(|_| self.lagging.as_ref().is_none_or(|only| only == resource))
    }

    /// Whether the operator is kept from doing its work.
    pub fn is_closed(&self) -> bool {
        self.cut.is_some() || self.missed.is_some() || self.stale.is_some()
    }
}

/// A request on a resource.
pub struct Call {
    pub info: RequestInfo,
    pub query: Query,
    /// `deployments.apps`.
    pub resource: String,
    pub request: Request<Bytes>,
}

impl Run {
    pub async fn gate_is(&self, condition: impl FnMut(&Gate) -> bool) {
        // The sender lives as long as the run.
        let _ = self.gate.subscribe().wait_for(condition).await;
    }

    pub async fn serve(self: Arc<Self>, listener: TcpListener, tls: Arc<dyn TlsAcceptor>) {
        let each = |stream: TcpStream| {
            let (run, tls) = (self.clone(), tls.clone());
            async move {
                let serving = async {
                    stream.set_nodelay(true)?;
                    let io = TokioIo::new(tls.accept(Box::new(stream)).await?.io);
                    let switch = Switch::default();
                    let service = service_fn(|request| switch.answer(request, |request| run.clone().answer(request)));
                    http1::Builder::new().serve_connection(io, service).with_upgrades().await?;
                    switch.carry().await
                };
                tokio::select! {
                    biased;
                    () = run.gate_is(|gate| gate.cut.is_some()) => {}
                    // A connection that breaks is the operator's business.
                    _ = serving => {}
                }
            }
        };
        connections::serve(listener, CONNECTIONS_MAX, each).await;
    }

    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Result<Response<Body>, BoxError> {
        let (mut head, body) = request.into_parts();
        let body = Limited::new(body, REQUEST_BYTES_MAX).collect().await?.to_bytes();
        self.note_connected();
        let query = Query::parse(head.uri.query().unwrap_or_default());
        let info = RequestInfo::parse(&head.method, head.uri.path(), &query);
        if !info.is_resource || (info.is_long_running(&query) && info.verb != "watch") {
            return Ok(self.upstream.call_local(Request::from_parts(head, body)).await);
        }
        prefer_json(&mut head.headers)?;
        let resource = GroupResource { group: info.group.clone(), resource: info.resource.clone() }.to_string();
        let (verb, what) = (info.verb.clone(), describe(&info, &resource));
        let call = Call { info, query, resource, request: Request::from_parts(head, body) };
        let response = match verb.as_str() {
            "watch" => self.clone().watch(call).await,
            "get" | "list" => self.read(call).await?,
            _ => self.write(call).await?,
        };
        if is_refusal(&verb, response.status()) {
            self.journal().note_refusal(format!("the API server refused to {what}: {}", response.status()));
        }
        Ok(response)
    }

    fn note_connected(&self) {
        let mut journal = self.journal();
        if !std::mem::replace(&mut journal.is_connected, true) {
            journal.touch();
        }
    }

    async fn read(&self, Call { info, query, resource, mut request }: Call) -> Result<Response<Body>, BoxError> {
        if self.job.spec.ignores(&resource) {
            return Ok(self.upstream.call_local(request).await);
        }
        // Only this resourceVersion allows an old answer.
        let stale = self
            .gate
            .borrow()
            .stale_of(&resource)
            .filter(|_| info.verb == "list" && query.get("resourceVersion") == "0");
        if let Some(revision) = stale {
            let selected = |name| Some(query.get(name)).filter(|selector| !selector.is_empty());
            let old = keelstone_client::Query::new()
                .optional("labelSelector", selected("labelSelector"))
                .optional("fieldSelector", selected("fieldSelector"))
                .optional("resourceVersion", Some(revision))
                .optional("resourceVersionMatch", Some("Exact"));
            *request.uri_mut() = old.onto(info.path.clone()).parse()?;
        }
        let (response, object) = self.forward(request).await?;
        let what = match response.status().is_success() {
            true => format!("@{}{}", meta::resource_version(&object), if stale.is_some() { ", stale" } else { "" }),
            false => response.status().to_string(),
        };
        self.journal()
            .note(Lane::Read, format!("{} {}: {what}", info.verb, key(&resource, &info.namespace, &info.name)));
        Ok(response)
    }

    async fn write(&self, Call { info, resource, request, .. }: Call) -> Result<Response<Body>, BoxError> {
        let target =
            if info.subresource.is_empty() { resource.clone() } else { format!("{resource}/{}", info.subresource) };
        let (point, release) = (self.journal().next_write(&info.verb, &target), release(&resource, request.body()));
        let is_noted = release.is_none() && !self.job.spec.ignores(&resource);
        if is_noted {
            self.before_write(&point).await;
        }
        let sent = format!("{} {target} {}: no answer", info.verb, info.name);
        let place = is_noted.then(|| self.journal().note_request(sent));
        let before = self.cluster.revision();
        let (response, object) = self.forward(request).await?;
        let name = if info.name.is_empty() { meta::name(&object) } else { &info.name };
        let (status, key) = (response.status(), key(&resource, &info.namespace, name));
        if let Some(patch) = release.filter(|_| status.is_success()) {
            let path = if info.name.is_empty() {
                format!("{}/{}", info.path, percent::encode(name))
            } else {
                info.path.clone()
            };
            let mut journal = self.journal();
            journal.releases.insert(path, patch);
            journal.recording.has_lease = true;
        }
        let Some(place) = place else { return Ok(response) };
        let removes = info.verb.starts_with("delete") || info.subresource == "eviction";
        let has_changed = status.is_success()
            && (removes || meta::resource_version(&object).parse().is_ok_and(|at: i64| at > before));
        let fault = {
            let mut journal = self.journal();
            let reason = object["message"].as_str().map_or(String::new(), |message| format!(", {}", shorten(message)));
            journal.note_answer(place, format!("{} {target} {name}: {status}{reason}", info.verb), has_changed);
            if !has_changed {
                return Ok(response);
            }
            // Another write may have overtaken this one.
            let point = journal.next_write(&info.verb, &target);
            journal.note_write(Write { point: point.clone(), key, before, after: self.cluster.revision() });
            if let Some(fault) = journal.take_fault(&point, &[Kind::Stale, Kind::Lag, Kind::Failover]) {
                journal.scheduled.push((fault, before));
            }
            let fault = journal.take_fault(&point, &[Kind::Kill, Kind::LostAnswer]);
            fault.inspect(|fault| journal.note(Lane::Fault, fault.to_string()))
        };
        match fault.map(|fault| fault.kind) {
            Some(Kind::Kill) => {
                self.command(Command::Restart);
                pending().await
            }
            Some(_) => Ok(refusal(&ApiStatus::new(504, "Timeout", "Timeout: request did not complete in time"))),
            None => Ok(response),
        }
    }

    async fn before_write(&self, point: &Point) {
        let Some(fault) = self.journal().take_fault(point, &[Kind::Cut, Kind::Pause]) else { return };
        self.journal().note(Lane::Fault, fault.to_string());
        if fault.kind == Kind::Cut {
            self.gate.send_modify(|gate| gate.cut = Some(point.step));
            return pending().await;
        }
        let resumed = self.gate.borrow().resumed;
        self.journal().scheduled.push((fault, 0));
        self.gate.send_modify(|gate| gate.paused += 1);
        self.command(Command::Pause);
        self.gate_is(|gate| gate.resumed > resumed).await;
    }

    /// The answer, and its body as JSON.
    async fn forward(&self, request: Request<Bytes>) -> Result<(Response<Body>, Value), BoxError> {
        let (head, body) = self.upstream.call_local(request).await.into_parts();
        let body = body.collect().await?.to_bytes();
        let object = serde_json::from_slice(&body).unwrap_or_default();
        Ok((Response::from_parts(head, full(body)), object))
    }
}

/// If a write takes or renews a leader's lock, the patch that releases it.
fn release(resource: &str, body: &[u8]) -> Option<Value> {
    match resource {
        "leases.coordination.k8s.io" => Some(json!({"spec": {"holderIdentity": ""}})),
        "configmaps" if String::from_utf8_lossy(body).contains(LEADER_ANNOTATION) => {
            Some(json!({"metadata": {"annotations": {LEADER_ANNOTATION: "{}"}}}))
        }
        _ => None,
    }
}

/// `list pods in default`.
fn describe(info: &RequestInfo, resource: &str) -> String {
    let part = |before: &str, text: &str| if text.is_empty() { String::new() } else { format!("{before}{text}") };
    format!("{} {resource}{}{}", info.verb, part("/", &info.subresource), part(" in ", &info.namespace))
}

/// Whether a response points to a missing right, a missing definition or an invalid object, and so will come again.
fn is_refusal(verb: &str, status: StatusCode) -> bool {
    match status {
        StatusCode::FORBIDDEN => true,
        StatusCode::NOT_FOUND => matches!(verb, "list" | "watch" | "create"),
        // A client tries a streaming list first, and falls back on a list.
        StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY => verb != "watch",
        _ => false,
    }
}

/// Clients that ask for protobuf take JSON too, as they must for custom resources.
fn prefer_json(headers: &mut HeaderMap) -> Result<(), BoxError> {
    let accept = headers.get(header::ACCEPT).map_or(Ok(codec::JSON), |accept| accept.to_str())?;
    headers.insert(header::ACCEPT, accept.replace(codec::PROTOBUF, codec::JSON).parse()?);
    headers.remove(header::ACCEPT_ENCODING);
    Ok(())
}

pub fn refusal(status: &ApiStatus) -> Response<Body> {
    let mut response = Response::new(full(status.to_value().to_string().into()));
    *response.status_mut() = status.code.try_into().unwrap_or_default();
    response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static(codec::JSON));
    response
}

fn full(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(|never: Infallible| match never {}).boxed_unsync()
}
