//! The client's side of an HTTP/1.1 connection, on a stream from [`Env::net`] or [`Env::tls`].

use std::{error::Error, fmt::Display, future::Future, io, iter::successors, pin::pin};

use futures::{
    FutureExt,
    future::{BoxFuture, Fuse},
};
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::{
    body::Body,
    client::conn::http1::{self, SendRequest},
};
use hyper_util::rt::TokioIo;

use crate::{BoxedIo, Env};

/// A connection for requests with bodies of type `B`.
///
/// [`HttpClient::fetch`] serves small responses within the caller's task, so that dropping the client closes the
/// connection at once. Streamed bodies, upgrades and pools need a task: [`HttpClient::spawn`].
pub struct HttpClient<B> {
    sender: SendRequest<B>,
    /// Does all reading and writing.
    connection: Fuse<BoxFuture<'static, hyper::Result<()>>>,
    is_used: bool,
}

impl<B> HttpClient<B>
where
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    /// Sends nothing yet.
    ///
    /// # Errors
    /// Those of hyper's handshake.
    pub async fn new(io: BoxedIo) -> hyper::Result<Self> {
        let (sender, connection) = http1::handshake(TokioIo::new(io)).await?;
        Ok(Self { sender, connection: connection.with_upgrades().boxed().fuse(), is_used: false })
    }

    /// Runs the connection in a task, which ends when the sender and the last response are dropped.
    pub fn spawn(self, env: &Env, peer: impl Display + Send + 'static) -> SendRequest<B> {
        let (sender, connection) = self.split();
        env.spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%peer, %error, "an HTTP connection was closed");
            }
        });
        sender
    }

    /// As [`HttpClient::spawn`], for a caller that runs the connection itself.
    pub fn split(self) -> (SendRequest<B>, impl Future<Output = hyper::Result<()>> + Send + 'static) {
        (self.sender, self.connection)
    }

    /// Sends a request, and returns the response with at most `bytes_max` of its body. A body that breaks off is
    /// returned as far as it came.
    ///
    /// # Errors
    /// If no response arrives.
    pub async fn fetch(&mut self, request: Request<B>, bytes_max: usize) -> io::Result<Response<Vec<u8>>> {
        let Self { sender, connection, is_used } = self;
        let mut response = pin!(async {
            // The first request does not wait, so that it learns why a connection fails.
            if std::mem::replace(is_used, true) {
                sender.ready().await.map_err(cause)?;
            }
            let (head, mut body) = sender.send_request(request).await.map_err(cause)?.into_parts();
            let mut bytes = Vec::new();
            while bytes.len() < bytes_max {
                let Some(Ok(frame)) = body.frame().await else { break };
                bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
            }
            bytes.truncate(bytes_max);
            Ok::<_, io::Error>(Response::from_parts(head, bytes))
        });
        tokio::select! {
            biased;
            response = &mut response => response,
            // An error of the connection reaches the request too, unless the response came first.
            _ = connection => response.await,
        }
    }
}

/// For every failure of the network or of TLS, hyper itself says only "connection error".
fn cause(error: hyper::Error) -> io::Error {
    let found = successors(error.source(), |&cause| cause.source()).find_map(|cause| cause.downcast_ref::<io::Error>());
    let found = found.map(|cause| io::Error::new(cause.kind(), cause.to_string()));
    found.unwrap_or_else(|| io::Error::other(error))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use http_body_util::Empty;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    const BYTES_MAX: usize = 4;

    /// A client of a server that sends these responses, one for each request, and then closes the connection.
    async fn client(responses: &'static [&'static str]) -> HttpClient<Empty<Bytes>> {
        let (near, mut far) = duplex(1_024);
        tokio::spawn(async move {
            for response in responses {
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(far.read_u8().await.unwrap());
                }
                far.write_all(response.as_bytes()).await.unwrap();
            }
        });
        HttpClient::new(Box::new(near)).await.unwrap()
    }

    async fn get(client: &mut HttpClient<Empty<Bytes>>) -> io::Result<String> {
        let response = client.fetch(Request::new(Empty::new()), BYTES_MAX).await?;
        Ok(format!("{} {}", response.status().as_u16(), String::from_utf8_lossy(response.body())))
    }

    #[tokio::test]
    async fn a_connection_serves_requests_until_the_server_closes_it() {
        let mut client = client(&[
            "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok",
            "HTTP/1.1 500 Oh\r\ntransfer-encoding: chunked\r\n\r\n1\r\nn\r\n1\r\no\r\n0\r\n\r\n",
        ])
        .await;
        assert_eq!(get(&mut client).await.unwrap(), "200 ok");
        assert_eq!(get(&mut client).await.unwrap(), "500 no");
        assert!(get(&mut client).await.is_err());
        assert!(get(&mut client).await.is_err());
    }

    #[tokio::test]
    async fn a_body_ends_at_the_limit_or_with_the_connection() {
        let mut long = client(&["HTTP/1.0 200 OK\r\n\r\n123456"]).await;
        assert_eq!(get(&mut long).await.unwrap(), "200 1234");
        let mut broken = client(&["HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\n12"]).await;
        assert_eq!(get(&mut broken).await.unwrap(), "200 12");
    }

    #[tokio::test]
    async fn an_error_names_the_failure_of_the_network() {
        let (_open, silent) = duplex(1);
        let (closed, _) = duplex(1);
        let mut client = HttpClient::new(Box::new(tokio::io::join(silent, closed))).await.unwrap();
        assert_eq!(get(&mut client).await.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }
}
