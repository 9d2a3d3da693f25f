use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, Version, header, uri::PathAndQuery};
use hyper::body::Incoming;

use crate::{
    body::{self, Body},
    headers::{self, Client},
    passing::Passing,
    refusal::{NO_HOST, NO_POD, NO_RULE, NO_TUNNELS, Refusal},
    routes::host_name,
    state::State,
    tunnel,
};

/// Answers a request: by a pod, or with the reason why no pod does.
pub async fn answer(state: &Arc<State>, client: &Client, request: Request<Incoming>) -> Response<Body> {
    let response = forward(state, client, request).await.unwrap_or_else(|refusal| refusal.response());
    state.answered(response.status());
    response
}

async fn forward(state: &Arc<State>, client: &Client, request: Request<Incoming>) -> Result<Response<Body>, Refusal> {
    if request.method() == Method::CONNECT {
        return Err(NO_TUNNELS);
    }
    let host = host(&request).ok_or(NO_HOST)?;
    let name = host_name(host.to_str().map_err(|_| NO_HOST)?);
    let path = request.uri().path_and_query().cloned().unwrap_or_else(|| PathAndQuery::from_static("/"));
    let routes = state.routes();
    let target = routes.find(&name, path.path()).ok_or(NO_RULE)?;
    let is_secured = || routes.secured(&name).is_some_and(|host| state.certificates().has(host));
    if !client.is_tls && is_secured() {
        return Ok(to_https(&name, &path));
    }
    let pods = state.backends.endpoints(target);
    if pods.is_empty() {
        return Err(NO_POD);
    }
    let mut request = request;
    headers::to_pod(request.headers_mut(), &host, client);
    let upgrade = request.headers().contains_key(header::UPGRADE).then(|| hyper::upgrade::on(&mut request));
    *request.uri_mut() = Uri::from(path);
    *request.version_mut() = Version::HTTP_11;
    let sent = Passing::new();
    let request = request.map(|body| body::streamed(body, sent.clone()));
    let mut response = state.pool.send(&pods, request, &sent).await?;
    let changes = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    headers::to_client(response.headers_mut(), changes);
    *response.version_mut() = Version::HTTP_11;
    match upgrade.filter(|_| changes) {
        Some(upgrade) => {
            let pod = hyper::upgrade::on(&mut response);
            state.env.spawn(tunnel::join(upgrade, pod));
            Ok(response.map(|_| body::of(Bytes::new())))
        }
        None => Ok(response.map(|body| body::streamed(body, Passing::new()))),
    }
}

/// The host that a request is for, with its port: HTTP/2 has it in the URI.
fn host(request: &Request<Incoming>) -> Option<HeaderValue> {
    match request.uri().authority() {
        Some(authority) => HeaderValue::from_str(authority.as_str()).ok(),
        None => request.headers().get(header::HOST).cloned(),
    }
}

/// Sends a client to the same place on the port of HTTPS, with the same method and body.
fn to_https(name: &str, path: &PathAndQuery) -> Response<Body> {
    let mut response = Response::new(body::of(Bytes::new()));
    *response.status_mut() = StatusCode::PERMANENT_REDIRECT;
    if let Ok(location) = HeaderValue::from_str(&format!("https://{name}{path}")) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    response
}
