//! Reverse proxying to kubelets, pods and services. After an HTTP upgrade the bytes of both sides are copied
//! as they are.

use std::sync::Arc;

use http::{HeaderName, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::{body::Incoming, upgrade::OnUpgrade};
use hyper_util::rt::TokioIo;
use keelstone_env::{BoxedIo, Env, HttpClient, TlsConnector};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, copy, sink},
    select,
    time::{sleep, timeout},
};

use crate::{
    audit::Trail,
    body::{self, Body},
    connections::Connection,
    constants::{BACKEND_CONNECT_TIMEOUT, LAST_WORDS_TIMEOUT, SHUTDOWN_TIMEOUT},
    state::State,
};

/// The hop-by-hop headers, which are not forwarded.
const OF_CONNECTION: [HeaderName; 7] = [
    header::CONNECTION,
    header::PROXY_AUTHENTICATE,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
];

/// The headers by which a client identifies itself, to this server alone.
const CREDENTIALS: [&str; 3] = ["authorization", "proxy-authorization", "impersonate-"];

/// The target of a proxied request.
#[derive(Clone)]
pub struct Backend {
    /// A name or an address, without brackets.
    pub host: String,
    pub port: u16,
    /// `None`: without TLS.
    pub tls: Option<Arc<dyn TlsConnector>>,
    /// The name that its certificate must bear; `None`: that of the host.
    pub server_name: Option<String>,
    /// The common name that its certificate must bear beside.
    pub common_name: Option<String>,
}

/// A client's connection that asks for an HTTP upgrade.
#[derive(Clone)]
pub struct Upgrade {
    pub connection: OnUpgrade,
    /// The connection's slot among those of the server.
    pub permit: Option<Arc<Connection>>,
    /// Ends with the connection.
    pub trail: Option<Arc<Trail>>,
}

impl Backend {
    /// `host:port`, as URLs have it.
    pub fn authority(&self) -> String {
        match self.host.contains(':') {
            true => format!("[{}]:{}", self.host, self.port),
            false => format!("{}:{}", self.host, self.port),
        }
    }

    /// A connection on which HTTP can begin.
    ///
    /// # Errors
    /// The reason if there is none.
    pub async fn connect(&self, env: &Env) -> Result<BoxedIo, String> {
        let connecting = async { self.handshake(env.net().connect(&self.host, self.port).await?).await };
        match timeout(BACKEND_CONNECT_TIMEOUT, connecting).await {
            Ok(connected) => connected.map_err(|error: std::io::Error| error.to_string()),
            Err(_) => Err("no answer".into()),
        }
    }

    /// Begins TLS on a connection to this backend, if it has TLS.
    ///
    /// # Errors
    /// The handshake's, or that the certificate has another common name.
    pub async fn handshake(&self, io: BoxedIo) -> std::io::Result<BoxedIo> {
        let Some(tls) = &self.tls else { return Ok(io) };
        let stream = tls.connect(io, self.server_name.as_ref().unwrap_or(&self.host)).await?;
        let shown = stream.peer.map(|peer| peer.common_name);
        match &self.common_name {
            Some(name) if shown.as_ref() != Some(name) => Err(std::io::Error::other(format!(
                "the server's certificate is not valid for {name}, only for {}",
                shown.as_deref().unwrap_or("nobody")
            ))),
            _ => Ok(stream.io),
        }
    }

    /// Sends a request, whose URL is its path and query alone, over a connection of its own.
    ///
    /// # Errors
    /// The reason if there is no answer.
    pub async fn send(&self, env: &Env, request: Request<Body>) -> Result<Response<Incoming>, String> {
        let io = self.connect(env).await?;
        let mut sender = HttpClient::new(io).await.map_err(|error| error.to_string())?.spawn(env, self.authority());
        sender.send_request(request).await.map_err(|error| error.to_string())
    }

    /// Proxies a request and its response. If the response is an upgrade, the two connections are joined.
    ///
    /// # Errors
    /// The reason if there is no answer, or one that neither changes the protocol as asked nor is an error: a client
    /// would follow a redirect with its credentials.
    pub async fn pass_on(
        &self,
        state: &Arc<State>,
        request: Request<Body>,
        upgrade: Option<Upgrade>,
    ) -> Result<Response<Body>, String> {
        let answer = self.send(&state.env, request).await?;
        if answer.status() != StatusCode::SWITCHING_PROTOCOLS {
            if upgrade.is_some() && answer.status() < StatusCode::BAD_REQUEST {
                return Err(format!("invalid upgrade response: status code {}", answer.status().as_u16()));
            }
            return Ok(passed_back(answer));
        }
        let client = upgrade.ok_or("the backend switched protocols without an upgrade request")?;
        let mut response = Response::new(body::empty());
        *response.status_mut() = answer.status();
        *response.headers_mut() = answer.headers().clone();
        let backend = hyper::upgrade::on(answer).await.map_err(|error| error.to_string())?;
        let state = state.clone();
        state.env.clone().spawn(async move {
            let Ok(connection) = client.connection.await else { return };
            select! {
                () = join(TokioIo::new(connection), TokioIo::new(backend)) => {}
                () = stopped(&state) => {}
            }
            drop((client.permit, client.trail));
        });
        Ok(response)
    }
}

/// Waits until the server stops, and then for as long as its clients have to finish.
pub async fn stopped(state: &State) {
    // An error means that the server is gone, which ends its connections as well.
    let _ = state.stop.subscribe().wait_for(|stopping| *stopping).await;
    sleep(SHUTDOWN_TIMEOUT).await;
}

/// The answer, whose body comes as it is read. Its size is no measure of what is in memory, so it is not shown.
fn passed_back(answer: Response<Incoming>) -> Response<Body> {
    let mut answer = answer.map(|body| StreamBody::new(BodyStream::new(body)).map_err(Into::into).boxed_unsync());
    remove_connections_headers(answer.headers_mut());
    answer
}

/// The credentials that a client shows this server must not reach other servers.
pub fn remove_credentials(headers: &mut http::HeaderMap) {
    let is_credential = |name: &&HeaderName| CREDENTIALS.iter().any(|begin| name.as_str().starts_with(begin));
    let found: Vec<HeaderName> = headers.keys().filter(is_credential).cloned().collect();
    found.iter().for_each(|name| drop(headers.remove(name)));
}

pub fn remove_connections_headers(headers: &mut http::HeaderMap) {
    for name in &OF_CONNECTION {
        headers.remove(name);
    }
    headers.remove("keep-alive");
    headers.remove("proxy-connection");
}

/// Passes bytes on in both directions until one side ends, and what is on its way then.
async fn join(one: impl AsyncRead + AsyncWrite, other: impl AsyncRead + AsyncWrite) {
    let ((one_out, one_in), (other_out, other_in)) = (tokio::io::split(one), tokio::io::split(other));
    let (there, back) = (pass(one_out, other_in), pass(other_out, one_in));
    tokio::pin!(there, back);
    select! {
        () = &mut there => drop(timeout(LAST_WORDS_TIMEOUT, back).await),
        () = &mut back => drop(timeout(LAST_WORDS_TIMEOUT, there).await),
    }
}

/// Passes on what comes. What nobody takes any more is thrown away: a connection that is dropped with unread bytes would
/// take back what is on its way in the other direction.
async fn pass(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
    if copy(&mut from, &mut to).await.is_err() {
        let _ = copy(&mut from, &mut sink()).await;
    }
    // A side that has gone needs no end.
    let _ = to.shutdown().await;
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, duplex};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn all_that_was_said_arrives_and_then_both_sides_end() {
        let ((mut client, near), (far, mut server)) = (duplex(8), duplex(8));
        let joined = tokio::spawn(join(near, far));
        let sent: Vec<u8> = (0..100).collect();
        let said = sent.clone();
        let speaking = tokio::spawn(async move {
            server.write_all(&said).await.unwrap();
            // It goes without having read what the client says.
        });
        client.write_all(b"unread").await.unwrap();
        let mut heard = Vec::new();
        client.read_to_end(&mut heard).await.unwrap();
        speaking.await.unwrap();
        assert_eq!(heard, sent);
        joined.await.unwrap();
        assert!(client.write_all(b"late").await.is_err());
    }
}
