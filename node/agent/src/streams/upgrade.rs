//! Connections that stop speaking HTTP: the client's, and the one to the runtime's streaming server.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use keelstone_env::{BoxedIo, Env, HttpClient};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, copy, sink},
    select,
    sync::OwnedSemaphorePermit,
    time::timeout,
};

use crate::{
    constants::{LAST_WORDS_WAIT, STREAMS_OPEN_WAIT},
    runtime::StreamServer,
    server::Refusal,
};

/// Names the protocols of SPDY's streams.
pub const STREAM_PROTOCOL: HeaderName = HeaderName::from_static("x-stream-protocol-version");
/// The part of the runtime's reason for a refusal that is read.
const REFUSAL_BYTES_MAX: usize = 16 << 10;
const PROTOCOL_HEADERS: [HeaderName; 7] = [
    header::CONNECTION,
    header::UPGRADE,
    header::SEC_WEBSOCKET_KEY,
    header::SEC_WEBSOCKET_VERSION,
    header::SEC_WEBSOCKET_PROTOCOL,
    header::SEC_WEBSOCKET_ACCEPT,
    STREAM_PROTOCOL,
];

/// A client's connection, once it has been answered that the protocol changes.
pub struct Upgrade {
    pub connection: OnUpgrade,
    /// The connection's place among the server's connections.
    pub place: Arc<OwnedSemaphorePermit>,
}

impl Upgrade {
    /// The connection. Its place is free when what is returned beside it is dropped.
    pub async fn connection(self) -> Option<(BoxedIo, Arc<OwnedSemaphorePermit>)> {
        let io = self.connection.await;
        let io = io
            .inspect_err(|error| tracing::debug!(%error, "a client disconnected before its streams were open"))
            .ok()?;
        Some((Box::new(TokioIo::new(io)), self.place))
    }
}

/// The headers that choose a protocol, and no others: nobody's credentials reach the runtime.
pub fn protocol_headers(headers: &HeaderMap) -> HeaderMap {
    let chosen = headers.iter().filter(|(name, _)| PROTOCOL_HEADERS.contains(name));
    chosen.map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// The headers of a request for SPDY streams.
pub fn spdy_headers(protocols: &[&str]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static("SPDY/3.1"));
    for protocol in protocols.iter().filter_map(|p| HeaderValue::from_str(p).ok()) {
        headers.append(STREAM_PROTOCOL, protocol);
    }
    headers
}

/// Asks the runtime's streaming server to speak another protocol; returns the headers of its answer, and the connection.
///
/// # Errors
/// If it refuses, or does not answer in time.
pub async fn ask(
    env: &Env,
    server: StreamServer,
    method: Method,
    headers: HeaderMap,
) -> Result<(HeaderMap, BoxedIo), Refusal> {
    let failed = |said: String| Refusal(StatusCode::INTERNAL_SERVER_ERROR, said);
    let asking = async {
        let mut sender = HttpClient::new(server.io).await?.spawn(env, "the container runtime");
        let mut request = Request::new(Empty::<Bytes>::new());
        *request.method_mut() = method;
        *request.uri_mut() = server.path;
        *request.headers_mut() = headers;
        request.headers_mut().insert(header::HOST, server.host);
        let response = sender.send_request(request).await?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            let status = response.status();
            let said = Limited::new(response.into_body(), REFUSAL_BYTES_MAX).collect().await;
            let said = said.map(|said| said.to_bytes()).unwrap_or_default();
            return Ok(Err(Refusal(status, String::from_utf8_lossy(&said).trim().to_owned())));
        }
        let headers = protocol_headers(response.headers());
        let io = hyper::upgrade::on(response).await?;
        Ok::<_, hyper::Error>(Ok((headers, Box::new(TokioIo::new(io)) as BoxedIo)))
    };
    match timeout(STREAMS_OPEN_WAIT, asking).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(error)) => Err(failed(format!("the container runtime does not serve streams: {error}"))),
        Err(_) => Err(failed("the container runtime does not answer a request for streams".into())),
    }
}

/// Passes bytes on in both directions until one side ends, and what is on its way then.
pub async fn join(one: BoxedIo, other: BoxedIo) {
    let (one_out, one_in) = tokio::io::split(one);
    let (other_out, other_in) = tokio::io::split(other);
    let (there, back) = (pass(one_out, other_in), pass(other_out, one_in));
    tokio::pin!(there, back);
    select! {
        () = &mut there => drop(timeout(LAST_WORDS_WAIT, back).await),
        () = &mut back => drop(timeout(LAST_WORDS_WAIT, there).await),
    }
}

/// Passes on what comes. What nobody takes any more is thrown away: a connection that is dropped with unread bytes would
/// take back what is on its way in the other direction.
async fn pass(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
    if copy(&mut from, &mut to).await.is_err() {
        let _ = copy(&mut from, &mut sink()).await;
    }
    let _ = to.shutdown().await;
}
