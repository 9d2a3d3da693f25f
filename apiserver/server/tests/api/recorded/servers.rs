//! The server that is asked: ours in this process, or a kube-apiserver.

use bytes::Bytes;
use http::{header, HeaderMap, HeaderValue, Request};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use keelstone_env::Env;

use super::script::ScriptedRequest;
use crate::support::{admin, TestServer};

pub enum Server {
    Ours(TestServer),
    Real(KubeApiserver),
}

/// Where it listens, and an administrator's token.
pub struct KubeApiserver {
    env: Env,
    host: String,
    port: u16,
    token: String,
}

impl Server {
    pub async fn send(&self, asked: &ScriptedRequest) -> (u16, HeaderMap, Bytes) {
        let mut request = Request::builder().method(&*asked.method).uri(&asked.url);
        for (name, value) in &asked.headers {
            request = request.header(name, HeaderValue::from_bytes(value.as_bytes()).unwrap());
        }
        let request = request.body(asked.body.clone()).unwrap();
        match self {
            Self::Ours(server) => server.send(admin(), request).await,
            Self::Real(server) => server.send(request).await,
        }
    }
}

impl KubeApiserver {
    pub fn from_environment() -> Self {
        let variable = |name| std::env::var(name).unwrap_or_else(|_| panic!("{name} is missing: use `make record`"));
        let address = variable("KUBE_APISERVER");
        let (host, port) = address.rsplit_once(':').unwrap();
        let (host, port) = (host.to_owned(), port.parse().unwrap());
        Self { env: Env::os(), host, port, token: variable("KUBE_APISERVER_TOKEN") }
    }

    /// Its certificate is its own work, so it is not checked: this is a server on loopback that was made for this.
    async fn send(&self, mut request: Request<Bytes>) -> (u16, HeaderMap, Bytes) {
        let host = HeaderValue::from_str(&format!("{}:{}", self.host, self.port)).unwrap();
        request.headers_mut().insert(header::HOST, host);
        let token = HeaderValue::from_str(&format!("Bearer {}", self.token)).unwrap();
        request.headers_mut().insert(header::AUTHORIZATION, token);
        let io = self.env.net().connect(&self.host, self.port).await.unwrap();
        let stream = self.env.tls().unverified().unwrap().connect(io, &self.host).await.unwrap();
        let (mut link, connection) = http1::handshake(TokioIo::new(stream.io)).await.unwrap();
        let connection = self.env.spawn(connection);
        let answer = link.send_request(request.map(Full::new)).await.unwrap();
        let (head, body) = answer.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        connection.abort();
        (head.status.as_u16(), head.headers, body)
    }
}
