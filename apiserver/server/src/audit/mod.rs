//! The audit log: each request with its user and its answer, as kube-apiserver writes it to a file and sends it to a
//! webhook.
//!
//! A request's trail begins with its arrival. Once its user is known, the policy says how much of it is written down.
//! Facts that are learned on the way are added to the trail, and each stage writes a line.

mod event;
mod log;
mod policy;
mod webhook;

use std::{
    io,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, header};
use http_body_util::BodyExt;
use keelstone_access::User;
use keelstone_env::Env;
use keelstone_machinery::{
    meta,
    status::{ApiResult, ApiStatus},
};
use keelstone_metrics::Scrape;
use serde_json::value::RawValue;

pub use self::{
    event::Format,
    log::Files,
    policy::Policy,
    webhook::{AuditWebhookConfig, Batches},
};
use self::{
    event::{Event, Reference},
    log::Log,
    policy::{Level, Ruling, Stage},
};
use crate::{
    body::{self, Body},
    constants::AUDIT_ANSWER_BYTES_MAX,
    context::{Context, text_of},
    unread,
    webhook::{Client, Target},
};

/// By this header clients and servers name a request.
pub const AUDIT_ID: &str = "audit-id";

/// The way in which a request waits for its audit lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The request does not wait. Lines are lost if too many wait.
    Batch,
    /// The request waits for its lines. It is answered also if they cannot be written.
    Blocking,
    /// As `Blocking`, but refused if its first line cannot be written.
    BlockingStrict,
}

/// The settings of the audit log: which requests are written down, and where.
#[derive(Clone, Debug)]
pub struct AuditConfig {
    pub policy: Policy,
    pub files: Files,
    pub format: Format,
    pub mode: Mode,
    /// Lines that wait to be written.
    pub waiting_max: usize,
    /// A longer line goes without its objects, and then not at all; `None`: all lines stay whole.
    pub line_bytes_max: Option<usize>,
}

/// A destination of audit lines. Its mode says whether a request waits for the write.
struct Sink {
    /// The sink's name in metrics.
    plugin: &'static str,
    format: Format,
    mode: Mode,
    line_bytes_max: Option<usize>,
    log: Log,
}

/// The audit log of one API server.
pub struct Audit {
    env: Env,
    policy: Policy,
    sinks: Vec<Sink>,
    events: AtomicU64,
    rejected: AtomicU64,
}

/// The known facts about one request, kept until its last line is written.
pub struct Trail {
    audit: Arc<Audit>,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    event: Event,
    /// `None` until the user is known, and if nothing is to be written.
    ruling: Option<Ruling>,
    /// The client could not be authenticated.
    is_refused: bool,
    /// The answer has begun, and ends when its client wants.
    lasts: bool,
}

impl Audit {
    /// # Errors
    /// The file cannot be written.
    pub fn open(env: &Env, config: AuditConfig) -> io::Result<Self> {
        let AuditConfig { policy, files, format, mode, waiting_max, line_bytes_max } = config;
        let log = Log::open(env, files, waiting_max)?;
        Ok(Self::new(env, policy, Sink { plugin: "log", format, mode, line_bytes_max, log }))
    }

    /// A log that is sent to a webhook.
    pub fn send(env: &Env, config: AuditWebhookConfig, client: Arc<Client>, target: Target) -> Self {
        let AuditWebhookConfig { policy, mode, batches, event_bytes_max: line_bytes_max, .. } = config;
        let log = Log::sent(env, client, target, batches);
        Self::new(env, policy, Sink { plugin: "webhook", format: Format::Json, mode, line_bytes_max, log })
    }

    fn new(env: &Env, policy: Policy, sink: Sink) -> Self {
        for field in policy.unknown_fields() {
            tracing::warn!(field, "the audit policy has an unknown field, which is ignored: correct the policy");
        }
        for name in policy.unmatchable() {
            tracing::warn!(
                name,
                "this name in the audit policy matches no request: write it as in a URL, in lowercase"
            );
        }
        Self { env: env.clone(), policy, sinks: vec![sink], events: AtomicU64::new(0), rejected: AtomicU64::new(0) }
    }

    /// The same log, which goes where the other one goes, too.
    #[must_use]
    pub fn and(mut self, other: Option<Self>) -> Self {
        self.sinks.extend(other.into_iter().flat_map(|other| other.sinks));
        self
    }

    /// Waits until all lines are written.
    pub async fn finish(&self) {
        for sink in &self.sinks {
            sink.log.finish().await;
        }
    }

    /// A request has come: it has a name from now on.
    pub fn arrive(self: &Arc<Self>, headers: &mut HeaderMap) -> Arc<Trail> {
        let given = headers.get(AUDIT_ID).and_then(|id| id.to_str().ok()).filter(|id| !id.is_empty());
        let id = given.map_or_else(|| self.env.random().uuid(), str::to_owned);
        if let Ok(id) = HeaderValue::from_str(&id) {
            headers.insert(AUDIT_ID, id);
        }
        let event = Event { id, request_received_timestamp: self.now(), ..Event::default() };
        Arc::new(Trail { audit: self.clone(), inner: Mutex::new(Inner { event, ..Inner::default() }) })
    }

    fn now(&self) -> String {
        meta::now_micro_time(self.env.wall_now())
    }

    /// Adds the counters, under upstream's names.
    pub fn collect(&self, scrape: &mut Scrape) {
        scrape.counter("apiserver_audit_event_total", "Audit events.").value(&self.events);
        let help = "Requests that were refused because their audit event could not be written.";
        scrape.counter("apiserver_audit_requests_rejected_total", help).value(&self.rejected);
        let errors = scrape.counter("apiserver_audit_error_total", "Audit events that were lost.");
        self.sinks.iter().for_each(|sink| errors.sample(&[("plugin", sink.plugin)], sink.log.lost()));
    }

    #[deprecated(since = "0.2.0", note = "use `collect`")]
    pub fn render(&self, out: &mut String) {
        let mut scrape = Scrape::default();
        self.collect(&mut scrape);
        out.push_str(&scrape.finish());
    }

    /// The lines of a stage, and where they go; none if it is left out.
    fn lines(&self, inner: &Inner, stage: Stage) -> Vec<(&Sink, Vec<u8>)> {
        let ruling = inner.ruling.as_ref().filter(|ruling| !ruling.omitted.contains(&stage));
        let Some(Ruling { level, .. }) = ruling else { return Vec::new() };
        let (level, event) = (*level, &inner.event);
        let now = if stage == Stage::RequestReceived { event.request_received_timestamp.clone() } else { self.now() };
        self.events.fetch_add(1, Ordering::Relaxed);
        let line = |sink: &Sink| {
            let line = event.line(sink.format, level, stage, &now);
            let Some(bytes_max) = sink.line_bytes_max.filter(|max| line.len() > *max) else { return Some(line) };
            let mut short = Event { request_object: None, response_object: None, ..event.clone() };
            short.annotations.insert("audit.k8s.io/truncated".into(), "true".into());
            let line = short.line(sink.format, level, stage, &now);
            (line.len() <= bytes_max).then_some(line)
        };
        self.sinks.iter().filter_map(|sink| Some((sink, line(sink)?))).collect()
    }
}

impl Trail {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// True if so much of the request is written down.
    fn has(&self, level: Level) -> bool {
        self.lock().ruling.as_ref().is_some_and(|ruling| ruling.level >= level)
    }

    /// False if the line of a stage could not be written where it must be.
    async fn write(&self, stage: Stage) -> bool {
        let lines = self.audit.lines(&self.lock(), stage);
        let mut is_written = true;
        for (sink, line) in lines {
            match sink.mode {
                Mode::Batch => sink.log.leave(line),
                Mode::Blocking => {
                    sink.log.write(line).await;
                }
                Mode::BlockingStrict => is_written &= sink.log.write(line).await,
            }
        }
        is_written
    }

    fn describe(&self, context: &Context, user: &User) {
        let attributes = context.info.attributes(user);
        let mut inner = self.lock();
        inner.ruling = self.audit.policy.ruling(&attributes).cloned();
        let event = &mut inner.event;
        event.verb = attributes.verb;
        event.uri = match &context.raw_query {
            Some(query) => format!("{}?{query}", attributes.path),
            None => attributes.path,
        };
        event.user = event::user(user);
        event.user_agent = event::user_agent(context.header(header::USER_AGENT));
        event.source_ips =
            source_ips(&context.headers, context.connection.as_ref().map(|connection| connection.address()));
        event.object_ref = attributes.is_resource.then(|| Reference {
            resource: attributes.resource,
            subresource: attributes.subresource,
            namespace: attributes.namespace,
            name: attributes.name,
            api_group: attributes.group,
            api_version: attributes.version,
            ..Reference::default()
        });
    }

    /// The user is known.
    ///
    /// # Errors
    /// 500 if the log must have the request and cannot.
    pub async fn begin(&self, context: &Context, user: &User) -> ApiResult<()> {
        self.describe(context, user);
        if self.write(Stage::RequestReceived).await {
            return Ok(());
        }
        self.audit.rejected.fetch_add(1, Ordering::Relaxed);
        Err(ApiStatus::internal("failed to store audit event"))
    }

    /// The client's credentials are wrong.
    pub fn refuse(&self, context: &Context) {
        self.describe(context, &User::default());
        self.lock().is_refused = true;
    }

    /// The user acts as another one.
    pub fn impersonate(&self, user: &User) {
        self.lock().event.impersonated_user = Some(event::user(user));
    }

    /// The verb of the constrained mode that has allowed that.
    pub(crate) fn constrain_impersonation(&self, verb: &str) {
        self.lock().event.authentication_metadata = Some(serde_json::json!({"impersonationConstraint": verb}));
    }

    /// A note of authorization or admission.
    pub fn annotate(&self, key: &str, value: &str) {
        self.lock().event.annotations.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }

    /// The request's body has come.
    pub fn receive(&self, content_type: &str, body: &Bytes) {
        if body.is_empty() || !self.has(Level::Metadata) {
            return;
        }
        let mut inner = self.lock();
        let Some(Ruling { level, omits_managed_fields, .. }) = inner.ruling else { return };
        let Some(object) = event::request_object(content_type, body, omits_managed_fields) else { return };
        if inner.event.verb != "patch" {
            inner.event.name_object(&object);
        }
        if level >= Level::Request {
            inner.event.request_object = Some(object);
        }
    }

    /// The answer is there. If it lasts, the trail ends with it.
    pub async fn answer(self: Arc<Self>, mut answer: Response<Body>, lasts: bool) -> Response<Body> {
        let id = HeaderValue::from_str(&self.lock().event.id);
        id.into_iter().for_each(|id| drop(answer.headers_mut().insert(AUDIT_ID, id)));
        if !self.has(Level::Metadata) {
            return answer;
        }
        let code = answer.status().as_u16();
        if lasts {
            self.lock().event.response_status = Some(event::response_status(code, None));
            self.write(Stage::ResponseStarted).await;
            self.lock().lasts = true;
            return unread::holding(answer, self);
        }
        let (answer, object) = self.look_into(answer).await;
        let stage = {
            let mut inner = self.lock();
            inner.event.response_status = Some(event::response_status(code, object.as_deref()));
            if inner.ruling.as_ref().is_some_and(|ruling| ruling.level == Level::RequestResponse) {
                inner.event.response_object = object;
            }
            // Of these upstream writes this stage alone.
            if inner.is_refused { Stage::ResponseStarted } else { Stage::ResponseComplete }
        };
        self.write(stage).await;
        answer
    }

    /// The answer and its object, if that is needed.
    async fn look_into(&self, answer: Response<Body>) -> (Response<Body>, Option<Box<RawValue>>) {
        let verb = self.lock().event.verb.clone();
        let says_status = !answer.status().is_success() || verb.starts_with("delete");
        if !says_status && !self.has(Level::RequestResponse) {
            return (answer, None);
        }
        let content_type = text_of(answer.headers(), header::CONTENT_TYPE).to_owned();
        let omits = self.lock().ruling.as_ref().is_some_and(|ruling| ruling.omits_managed_fields);
        let (head, body) = answer.into_parts();
        match body::first_bytes(body, AUDIT_ANSWER_BYTES_MAX).await {
            Ok(Ok(bytes)) => {
                let object = event::object(&content_type, &bytes, omits);
                (Response::from_parts(head, body::full(bytes)), object)
            }
            Ok(Err(long)) => (Response::from_parts(head, long), None),
            Err(error) => {
                let broken = futures::stream::iter([Err(error.message.into())]);
                (Response::from_parts(head, http_body_util::StreamBody::new(broken).boxed_unsync()), None)
            }
        }
    }

    /// The handler has panicked.
    pub async fn panic(&self) {
        self.lock().event.response_status = Some(serde_json::json!({
            "metadata": {}, "status": "Failure", "message": "APIServer panic'd", "reason": "InternalError", "code": 500,
        }));
        self.write(Stage::Panic).await;
    }
}

/// An answer that lasts has ended once nobody holds its trail: neither its body nor a connection that speaks another
/// protocol by then.
impl Drop for Trail {
    fn drop(&mut self) {
        let inner = self.lock();
        if inner.lasts {
            let lines = self.audit.lines(&inner, Stage::ResponseComplete);
            lines.into_iter().for_each(|(sink, line)| sink.log.leave(line));
        }
    }
}

/// The addresses that proxies report, followed by the address of the connection.
fn source_ips(headers: &HeaderMap, connection: Option<&str>) -> Vec<String> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let told = text("x-forwarded-for").split(',').chain([text("x-real-ip")]);
    let mut found: Vec<String> = Vec::new();
    for ip in
        told.chain(connection).filter_map(|ip| ip.trim().trim_matches(['[', ']']).parse::<std::net::IpAddr>().ok())
    {
        let ip = ip.to_canonical().to_string();
        if !found.contains(&ip) {
            found.push(ip);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_comes_behind_its_proxies() {
        let mut headers = HeaderMap::new();
        assert_eq!(source_ips(&headers, None), [""; 0]);
        assert_eq!(source_ips(&headers, Some("[::ffff:10.0.0.1]")), ["10.0.0.1"]);
        headers.insert("x-forwarded-for", HeaderValue::from_static("192.0.2.1, nobody, 10.0.0.9"));
        headers.insert("x-real-ip", HeaderValue::from_static("192.0.2.1"));
        assert_eq!(source_ips(&headers, Some("10.0.0.1")), ["192.0.2.1", "10.0.0.9", "10.0.0.1"]);
    }
}
