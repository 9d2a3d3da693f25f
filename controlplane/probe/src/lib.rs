//! One HTTPS request over [`Env`], for readiness checks that must not depend on anything else.

use std::{io, time::Duration};

use keelstone_env::{BoxedIo, ClientTls, Env, TlsConnector};
use keelstone_machinery::cluster_header::{ANY_CLUSTER, CLUSTER_HEADER};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

const ANSWER_BYTES_MAX: u64 = 4 << 20;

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
        let mut io = tls.connect(env.net().connect(host, port).await?, host).await?.io;
        exchange(&mut io, address, path, false).await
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

/// GETs `path` on `io`, a TLS connection to `address`. With `keep_alive` the server is asked to keep the connection.
pub async fn exchange(io: &mut BoxedIo, address: &str, path: &str, keep_alive: bool) -> io::Result<Answer> {
    // HTTP/1.0: the body has a length or ends with the connection, and is never chunked.
    let connection = if keep_alive { "keep-alive" } else { "close" };
    let request = format!(
        "GET {path} HTTP/1.0\r\nHost: {address}\r\nConnection: {connection}\r\nAccept: application/json\r\n\
         {CLUSTER_HEADER}: {ANY_CLUSTER}\r\n\r\n"
    );
    io.write_all(request.as_bytes()).await?;
    io.flush().await?;
    let (mut io, mut answer) = (io.take(ANSWER_BYTES_MAX), Vec::new());
    while !keep_alive || length(&answer).is_none_or(|length| answer.len() < length) {
        match io.read_buf(&mut answer).await {
            Ok(0) => break,
            Ok(_) => {}
            // A server may end the connection without TLS's farewell.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
            Err(error) => return Err(error),
        }
    }
    parse(&answer)
}

/// The bytes of the whole answer, once its head has arrived and has a `Content-Length`.
fn length(answer: &[u8]) -> Option<usize> {
    let head_bytes = answer.windows(4).position(|end| end == b"\r\n\r\n")? + 4;
    let mut headers = std::str::from_utf8(&answer[..head_bytes]).ok()?.lines().filter_map(|line| line.split_once(':'));
    let (_, body_bytes) = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-length"))?;
    head_bytes.checked_add(body_bytes.trim().parse().ok()?)
}

fn parse(answer: &[u8]) -> io::Result<Answer> {
    let text = String::from_utf8_lossy(answer);
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
    let code = head.split(' ').nth(1).and_then(|c| c.parse().ok());
    let code = code.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "not an HTTP response"))?;
    let cluster = head.lines().find_map(|line| line.strip_prefix(CLUSTER_HEADER)?.strip_prefix(": "));
    let cluster = cluster.filter(|uid| *uid != ANY_CLUSTER);
    Ok(Answer { code, cluster: cluster.map(str::to_owned), body: body.to_owned() })
}
