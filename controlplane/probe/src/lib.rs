//! One HTTPS request over [`Env`], for readiness checks that must not depend on anything else.

use std::{io, time::Duration};

use bytes::Bytes;
use http::{Request, header};
use http_body_util::Empty;
use keelstone_env::{BoxedIo, ClientTls, Env, HttpClient, TlsConnector};
use keelstone_machinery::cluster_header::{ANY_CLUSTER, CLUSTER_HEADER};
use tokio::time::timeout;

const ANSWER_BYTES_MAX: usize = 4 << 20;

pub type Connection = HttpClient<Empty<Bytes>>;

/// Splits `host:port`.
pub fn split(address: &str) -> io::Result<(&str, u16)> {
    let parsed = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    parsed.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, format!("{address} is not host:port")))
}

/// GETs `path` and returns the status code and the body. Ends within `limit`.
pub async fn get(
    env: &Env,
    tls: &dyn TlsConnector,
    address: &str,
    path: &str,
    limit: Duration,
) -> io::Result<(u16, String)> {
    let answer = async {
        let (host, port) = split(address)?;
        let mut connection = open(tls, env.net().connect(host, port).await?, host).await?;
        exchange(&mut connection, address, path, false).await
    };
    timeout(limit, answer).await?.map(|answer| (answer.code, answer.body))
}

/// GETs `path` from all addresses at once. Returns, in their order, the body of each that has answered 200 within `limit`.
pub async fn get_all(
    env: &Env,
    tls: Option<&ClientTls>,
    addresses: &[String],
    path: &str,
    limit: Duration,
) -> Vec<Option<String>> {
    let tls = tls.and_then(|tls| env.tls().client(&ClientTls { alpn: Vec::new(), ..tls.clone() }).ok());
    let tls = tls.as_deref();
    let bodies = addresses.iter().map(|address| async move {
        let (code, body) = get(env, tls?, address, path, limit).await.ok()?;
        (code == 200).then_some(body)
    });
    futures::future::join_all(bodies).await
}

/// An API server's answer.
#[non_exhaustive]
pub struct Answer {
    pub code: u16,
    /// The uid of the server's cluster, if it says one.
    pub cluster: Option<String>,
    pub body: String,
}

/// Starts HTTPS on a TCP connection to `host`.
pub async fn open(tls: &dyn TlsConnector, io: BoxedIo, host: &str) -> io::Result<Connection> {
    let io = tls.connect(io, host).await?.io;
    HttpClient::new(io).await.map_err(io::Error::other)
}

/// GETs `path` on a connection to `address`. With `keep_alive` the server is asked to keep the connection.
pub async fn exchange(connection: &mut Connection, address: &str, path: &str, keep_alive: bool) -> io::Result<Answer> {
    let request = Request::get(path)
        .header(header::HOST, address)
        .header(header::CONNECTION, if keep_alive { "keep-alive" } else { "close" })
        .header(header::ACCEPT, "application/json")
        .header(CLUSTER_HEADER, ANY_CLUSTER)
        .body(Empty::new())
        .map_err(io::Error::other)?;
    let (head, body) = connection.fetch(request, ANSWER_BYTES_MAX).await?.into_parts();
    let cluster = head.headers.get(CLUSTER_HEADER).and_then(|uid| uid.to_str().ok());
    let cluster = cluster.filter(|uid| *uid != ANY_CLUSTER).map(str::to_owned);
    Ok(Answer { code: head.status.as_u16(), cluster, body: String::from_utf8_lossy(&body).into_owned() })
}
