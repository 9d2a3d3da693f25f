//! The filter chain: every request passes it, from the network or from within the process.

use std::{panic::AssertUnwindSafe, pin::pin, sync::Arc, time::Duration};

use futures::FutureExt;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, header};
use hyper::upgrade::OnUpgrade;
use keelstone_access::{
    Attributes, User,
    authn::{Authenticator, CertificateDetails, Impersonation, impersonated_user},
    user::{ALL_UNAUTHENTICATED, ANONYMOUS},
};
use keelstone_env::{Cost, Identity};
use keelstone_machinery::{
    cluster_header::CLUSTER_HEADER,
    codec,
    fence::FENCE_HEADER,
    history_header::{HISTORY_HEADER, History},
    status::{ApiResult, ApiStatus},
};
use keelstone_storage::{Fence, Phase, Spent};
use tokio::time::timeout;
use tracing::Instrument;

use crate::{
    aggregation,
    audit::AUDIT_ID,
    backend::Upgrade,
    body::{self, Body},
    cluster_uid::Expectation,
    connections::Connection,
    constants::{REQUEST_TIMEOUT, RETRY_AFTER_S},
    context::Context,
    fence,
    flow::{Class, Seat},
    handlers, health, history,
    metrics::Labels,
    network_view, paths, perturb,
    query::Query,
    request_info::RequestInfo,
    request_log, respond,
    state::State,
    unread,
};

/// Where a request comes from, with what is known of its sender before authentication.
#[derive(Clone, Debug)]
pub enum Caller {
    /// A component in this process, which needs no authentication.
    InProcess(User),
    /// A network client, with its verified client certificate. `is_untrusted`: it showed one that failed verification.
    Connection { certificate: Option<Identity>, details: Option<Arc<CertificateDetails>>, is_untrusted: bool },
}

/// Answers one request. Never fails: every error becomes a Status.
pub async fn serve(state: Arc<State>, caller: Caller, mut request: Request<Body>) -> Response<Body> {
    let expected = request.headers_mut().remove(CLUSTER_HEADER);
    let cluster = expected.map(|expected| Expectation::new(&state, expected));
    let fenced = fence::accept(&mut request);
    let asks_for_history = request.headers_mut().remove(HISTORY_HEADER).is_some();
    let (audit_id, span) = request_log::identify(&state.env, request.headers_mut());
    let mut response = match cluster.as_ref().map_or(Ok(()), Expectation::check) {
        Ok(()) => {
            // By reference: each wrapper would else copy this large future.
            let served = pin!(serve_here(state.clone(), caller, request));
            Spent::scope(served).instrument(span).await
        }
        Err(refusal) => respond::status(&refusal, respond::Style::default()),
    };
    response.headers_mut().insert(AUDIT_ID, audit_id);
    if let Some(cluster) = cluster {
        cluster.answer(&mut response);
    }
    if let Some(fenced) = fenced {
        response.headers_mut().insert(FENCE_HEADER, fenced);
    }
    if asks_for_history && response.status().is_success() {
        let history = History::new(state.env.now() - state.started, state.cacher.revision().unsigned_abs());
        response.headers_mut().extend(
            HeaderValue::try_from(history.to_string()).map(|value| (HeaderName::from_static(HISTORY_HEADER), value)),
        );
    }
    response
}

/// Answers a request that is meant for this cluster.
async fn serve_here(state: Arc<State>, caller: Caller, request: Request<Body>) -> Response<Body> {
    Cost::Requests.add(1);
    let started = state.env.now();
    let (mut head, body) = request.into_parts();
    let query = Query::parse(head.uri.query().unwrap_or_default());
    let info = RequestInfo::parse(&head.method, head.uri.path(), &query);
    let long_running = info.is_long_running(&query);
    let store = state.registry.get(&info.group, &info.version, &info.resource).filter(|_| !info.is_past());
    if let (None, Some(authority)) = (head.headers.get(header::HOST), head.uri.authority()) {
        // HTTP/2 names the host beside the headers.
        if let Ok(host) = authority.as_str().parse() {
            head.headers.insert(header::HOST, host);
        }
    }
    let trail = state.audit.as_ref().map(|audit| audit.arrive(&mut head.headers));
    let connection = head.extensions.remove::<Arc<Connection>>();
    let upgrade = head.extensions.remove::<OnUpgrade>().filter(|_| head.headers.contains_key(header::UPGRADE));
    let labels = Labels::new(&info, &query, &head.headers, store.as_ref().map(|store| store.info()));
    let context = Context {
        info,
        labels,
        store,
        query,
        raw_query: head.uri.query().map(str::to_owned),
        method: head.method,
        headers: head.headers,
        upgrade: upgrade.map(|upgraded| Upgrade {
            connection: upgraded,
            permit: connection.clone(),
            trail: trail.clone(),
        }),
        connection,
        user: User::default(),
        has_network_view: false,
        now_unix_s: state.env.unix_time_s(),
        perturbed: None,
        trail: trail.clone(),
    };
    let path = context.info.path.clone();
    let is_head = context.method == Method::HEAD;
    let style = context.error_style();
    let answered = AssertUnwindSafe(run_filters(&state, caller, context, body, long_running)).catch_unwind().await;
    let response = match (answered, trail) {
        (Ok(answer), None) => answer,
        (Ok(answer), Some(trail)) => trail.answer(answer, long_running).await,
        (Err(_), trail) => {
            tracing::error!(%path, "a handler panicked");
            if let Some(trail) = trail {
                trail.panic().await;
            }
            let text = "This request caused apiserver to panic. Look in the logs for details.";
            respond::status(&ApiStatus::internal(text), style)
        }
    };
    let (duration, spent) = ((!long_running).then(|| state.env.now() - started), Spent::so_far());
    state.metrics.record(labels, response.status().as_u16(), duration, spent);
    if let Some(duration) = duration {
        state.slow_requests.note(&state.env, labels.verb, &path, response.status(), duration, spent);
    }
    if is_head {
        return respond::without_body(response);
    }
    response
}

async fn run_filters(
    state: &Arc<State>,
    caller: Caller,
    mut context: Context,
    body: Body,
    long_running: bool,
) -> Response<Body> {
    let (style, labels) = (context.error_style(), context.labels);
    match authenticate_and_impersonate(state, &caller, &context).await {
        Ok(user) => context.user = user,
        Err(error) => return respond::status(&error, style),
    }
    let time_max = match (!long_running).then(|| time_max(&context.query)).transpose() {
        Ok(time_max) => time_max,
        Err(error) => return respond::status(&error, style),
    };
    let attributes = match &context.info {
        info if info.is_past() && !info.is_resource => history::permission(&context.user, &info.namespace),
        info => info.attributes(&context.user),
    };
    let class = state.flow.classify(&attributes, context.info.is_read());
    // A request that lasts for as long as its client wants takes no seat; a watch takes one until it is open.
    let takes_seat = !long_running || context.info.verb == "watch";
    let work = authorize_and_handle(state, context, &attributes, &class, body, takes_seat);
    let result = match time_max {
        None => work.await,
        Some(time_max) => timeout(time_max, work).await.unwrap_or_else(|_| {
            state.metrics.record_termination(labels, 504);
            let text = "request did not complete within requested timeout - context deadline exceeded";
            Err(ApiStatus::new(504, "Timeout", format!("Timeout: {text}")))
        }),
    };
    let mut response = result.unwrap_or_else(|error| respond::status(&error, style));
    if takes_seat {
        class.show(response.headers_mut());
    }
    response
}

/// How long a request may take. The parameter `timeout` can only shorten that.
///
/// # Errors
/// 400 if the parameter is no duration.
fn time_max(query: &Query) -> ApiResult<Duration> {
    let text = query.get("timeout");
    let wanted_ns = if text.is_empty() { Some(0) } else { codec::parse_duration(text) };
    match wanted_ns {
        Some(..=0) => Ok(REQUEST_TIMEOUT),
        Some(wanted_ns) => Ok(Duration::from_nanos(wanted_ns.unsigned_abs()).min(REQUEST_TIMEOUT)),
        None => Err(ApiStatus::bad_request(format!(
            "invalid timeout specified in the request URL - {text:?} is not a duration such as 30s"
        ))),
    }
}

/// Authenticates the request and applies impersonation; returns the user that it runs as.
async fn authenticate_and_impersonate(state: &State, caller: &Caller, context: &Context) -> ApiResult<User> {
    let authenticated = authenticate(state, caller, context).await;
    if let Some(trail) = &context.trail {
        match &authenticated {
            Ok(user) => trail.begin(context, user).await?,
            Err(_) => trail.refuse(context),
        }
    }
    let user = authenticated?;
    let headers = context.headers.iter().map(|(name, value)| (name.as_str(), value));
    let Some(wanted) = impersonated_user(headers)? else {
        return Ok(user);
    };
    let request = context.info.attributes(&user);
    // On the heap, because few requests need it.
    let impersonation = Box::pin(Impersonation::authorize(&state.authorizer, &request, &wanted)).await?;
    if let Some(trail) = &context.trail {
        trail.impersonate(&impersonation.user);
        impersonation.constraint.iter().for_each(|verb| trail.constrain_impersonation(verb));
    }
    Ok(impersonation.user)
}

async fn authenticate(state: &State, caller: &Caller, context: &Context) -> ApiResult<User> {
    match caller {
        Caller::InProcess(user) => Ok(user.clone()),
        Caller::Connection { certificate, details, is_untrusted } => {
            let authorization = authorization(&context.headers)?;
            let authenticator = &state.authenticator;
            let mut user = authenticator.authenticate(certificate.as_ref(), authorization, context.now_unix_s).await?;
            details.iter().for_each(|details| details.add_to(&mut user));
            authenticator.check_anonymous(&user, &context.info.path)?;
            // A token may stand in for a bad certificate, but who shows bad credentials is not anonymous.
            if *is_untrusted && user.name == ANONYMOUS {
                return Err(ApiStatus::unauthorized(""));
            }
            note_stale_token(state, context, authorization, &user);
            let has_slot = |connection: &Arc<Connection>| connection.settle(certificate.as_ref());
            let is_within_limit =
                user.in_group(ALL_UNAUTHENTICATED) || context.connection.as_ref().is_none_or(has_slot);
            // A health probe is always answered, or a load balancer would take this server for dead.
            if !is_within_limit && !health::is_probe(&context.info.path) {
                return Err(ApiStatus::too_many_requests(
                    "Too many connections, please try again later.",
                    RETRY_AFTER_S,
                ));
            }
            Ok(user)
        }
    }
}

/// Tells the metrics and the audit log of a pod that does not read its renewed token.
fn note_stale_token(state: &State, context: &Context, authorization: Option<&str>, user: &User) {
    let Some(stale_s) = Authenticator::stale_token_s(authorization, user, context.now_unix_s) else { return };
    state.metrics.record_stale_token();
    if let Some(trail) = &context.trail {
        let said = format!("subject: {}, seconds after warning threshold: {stale_s}", user.name);
        trail.annotate("authentication.k8s.io/stale-token", &said);
    }
}

/// The `Authorization` header.
///
/// # Errors
/// 401 if it is not UTF-8: a client that shows an unreadable credential is not anonymous.
fn authorization(headers: &HeaderMap) -> ApiResult<Option<&str>> {
    let value = headers.get(header::AUTHORIZATION);
    let text = value.map(|value| std::str::from_utf8(value.as_bytes())).transpose();
    text.map_err(|_| ApiStatus::unauthorized(""))
}

/// Authorization, reading the body, priority and fairness, then the handler.
async fn authorize_and_handle(
    state: &Arc<State>,
    mut context: Context,
    attributes: &Attributes,
    class: &Class,
    body: Body,
    takes_seat: bool,
) -> ApiResult<Response<Body>> {
    let has_roles = state.is_bootstrapped() && state.required_caches.has_roles();
    let mut decision = state.authorizer.authorize_fresh(attributes).await;
    if let Some(narrower) = network_view::grant(state, attributes, &decision).await {
        (decision, context.has_network_view) = (narrower, true);
    }
    if let Some(trail) = &context.trail {
        trail.annotate("authorization.k8s.io/decision", if decision.allowed { "allow" } else { "forbid" });
        trail.annotate("authorization.k8s.io/reason", &decision.reason);
    }
    match decision.check(attributes) {
        Err(refusal) if has_roles => return Err(refusal),
        // A balancer must learn that this server is not ready; the default roles allow that to everybody.
        Err(_) if context.info.is_read() && health::is_probe(&context.info.path) => {}
        // Without a quorum a server cannot load its roles, and that is when an operator needs the status most.
        Err(_) if !decision.denied && reads_status_by_default(&context) => {}
        Err(refusal) => {
            let text = format!("the API server has not loaded its roles yet: {}", refusal.message);
            return Err(ApiStatus::service_unavailable(text).with_retry_after(RETRY_AFTER_S));
        }
        Ok(()) => {}
    }
    let turn = match context.info.is_past() {
        true => Box::pin(history::admit(state, &context, attributes)).await?,
        false => None,
    };
    let fence = fence::take(state, &mut context).await?;
    if let Some(remote) = state.aggregation.find(&context.info.path) {
        if let Some(fence) = fence {
            fence.check().await?;
        }
        let seat = take_seat(state, class, &context).await?;
        let answer = Box::pin(aggregation::forward(state, &remote, &context, body)).await;
        seat.leave();
        return Ok(answer);
    }
    if context.info.is_proxy() {
        // A body that is passed on is never in memory as a whole, however large it is.
        return handle(state, context, turn, body).await;
    }
    // The body's memory counts until the request has ended.
    let mut room = None;
    let body = if context.info.has_body() {
        let room = room.insert(state.bodies.room(class.level(), &context.user.name));
        let body = body::receive(body, room, &state.env).await?;
        if let Some(trail) = &context.trail {
            trail.receive(context.header(header::CONTENT_TYPE), &body);
        }
        body::full(body)
    } else {
        body::empty()
    };
    if !takes_seat {
        return Fence::scope(fence, handle(state, context, turn, body)).await;
    }
    let watching = state.flow.watch(&context);
    let seat = take_seat(state, class, &context).await?;
    let answer = Fence::scope(fence, handle(state, context, turn, body)).await;
    seat.leave();
    let answer = answer?;
    if let Some(watching) = watching {
        return Ok(unread::holding(answer, watching));
    }
    // The response to a write is sent in any case.
    let Some(bytes) = unread::large(&answer).filter(|_| class.reads()) else { return Ok(answer) };
    let mut room = state.answers.room(class.level(), &attributes.user.name);
    room.grow(bytes)?;
    Ok(unread::holding(answer, room))
}

/// Whether the request is for the cluster's status, by a user whom the default bindings allow that.
fn reads_status_by_default(context: &Context) -> bool {
    let groups = ["keelstone:cluster-admins", "kubeadm:cluster-admins", "system:monitoring"];
    context.info.is_read()
        && context.info.path == paths::CLUSTER_STATUS
        && groups.iter().any(|group| context.user.in_group(group))
}

/// # Errors
/// 429 if priority and fairness has no seat for the request.
async fn take_seat(state: &State, class: &Class, context: &Context) -> ApiResult<Seat> {
    let _timer = Phase::Queue.timer(&state.env);
    state.flow.enter(class, context).await.inspect_err(|_| state.metrics.record_termination(context.labels, 429))
}

/// Runs the handler, with the faults that a perturbation plan injects before and after it.
async fn handle(
    state: &Arc<State>,
    mut context: Context,
    turn: Option<history::Turn<'_>>,
    body: Body,
) -> ApiResult<Response<Body>> {
    if let Some(turn) = turn {
        return Box::pin(history::answer(state, context, turn)).await;
    }
    if !context.info.is_resource {
        return Box::pin(paths::answer(state, &context)).await;
    }
    let Some(perturber) = state.perturber.as_ref().filter(|p| p.observes(&context.user.name)) else {
        return handlers::answer(state, &context, body).await;
    };
    let perturbed = perturb::begin(perturber, &context).await?;
    let lost = perturbed.trouble.lost_answer();
    context.perturbed = Some(perturbed);
    let done = handlers::answer(state, &context, body).await?;
    lost.map_or(Ok(done), Err)
}
