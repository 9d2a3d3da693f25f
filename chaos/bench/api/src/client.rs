//! A client of the API: one HTTP/2 connection over TLS, and no more of its own cost than need be.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request, Response, header};
use http_body_util::{BodyExt, Full};
use hyper::{
    body::Incoming,
    client::conn::http2::{Builder, SendRequest},
};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use keelstone_bench::{Failure, Outcome, io};
use keelstone_env::{ClientTls, Env, TlsConnector};

use crate::constants::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES};

pub const JSON: &str = "application/json";
pub const MERGE_PATCH: &str = "application/merge-patch+json";
pub const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
pub const PROTOBUF_EVENTS: &str = "application/vnd.kubernetes.protobuf;stream=watch";

/// The address at which the API is served, and the client's credentials.
#[derive(Clone)]
pub struct Access {
    env: Env,
    tls: Arc<dyn TlsConnector>,
    host: String,
    port: u16,
}

impl Access {
    pub fn new((host, port): (&str, u16), ca: String, certificate: String, key: String) -> Outcome<Self> {
        let env = Env::os();
        let tls = ClientTls { ca, identity: Some((certificate, key)), alpn: vec!["h2".into()] };
        let tls = io("the administrator's certificate", env.tls().client(&tls))?;
        Ok(Self { env, tls, host: host.to_owned(), port })
    }

    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}

#[derive(Clone)]
pub struct Client {
    sender: SendRequest<Full<Bytes>>,
    address: String,
}

impl Client {
    pub async fn open(access: &Access) -> Outcome<Self> {
        let stream = io("connecting", access.env.net().connect(&access.host, access.port).await)?;
        let stream = io("TLS", access.tls.connect(stream, &access.host).await)?;
        let (sender, connection) = Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .handshake(TokioIo::new(stream.io))
            .await
            .map_err(failed)?;
        // Its end shows in the requests.
        tokio::spawn(async move { drop(connection.await) });
        Ok(Self { sender, address: access.address() })
    }

    pub async fn open_many(access: &Access, count: usize) -> Outcome<Vec<Self>> {
        futures::future::try_join_all((0..count).map(|_| Self::open(access))).await
    }

    pub async fn get(&self, path: &str, accept: &str) -> Outcome<Bytes> {
        self.send(Method::GET, path, accept, String::new()).await
    }

    /// Sends a request whose body and answer have the type `content`.
    pub async fn send(&self, method: Method, path: &str, content: &str, body: String) -> Outcome<Bytes> {
        let response = self.begin(method, path, content, body).await?;
        let status = response.status();
        let body = response.into_body().collect().await.map_err(failed)?.to_bytes();
        match status.is_success() {
            true => Ok(body),
            false => Err(Failure::Failed(format!("{path}: {status}: {}", String::from_utf8_lossy(&body)))),
        }
    }

    /// The events of a watch, as they come.
    pub async fn watch(&self, path: &str) -> Outcome<Incoming> {
        self.watch_in(path, PROTOBUF_EVENTS).await
    }

    pub async fn watch_in(&self, path: &str, accept: &str) -> Outcome<Incoming> {
        let response = self.begin(Method::GET, path, accept, String::new()).await?;
        match response.status().is_success() {
            true => Ok(response.into_body()),
            false => Err(Failure::Failed(format!("{path}: {}", response.status()))),
        }
    }

    async fn begin(&self, method: Method, path: &str, content: &str, body: String) -> Outcome<Response<Incoming>> {
        let accept = if method == Method::GET { content } else { JSON };
        let request = Request::builder()
            .method(method)
            .uri(format!("https://{}{path}", self.address))
            .header(header::ACCEPT, accept)
            .header(header::CONTENT_TYPE, content)
            .header(header::USER_AGENT, "api-bench/1")
            .body(Full::new(Bytes::from(body)))
            .map_err(failed)?;
        self.sender.clone().send_request(request).await.map_err(failed)
    }
}

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::Failed(error.to_string())
}
