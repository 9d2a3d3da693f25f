//! Serves a view of the past to other programs on this machine, as if it were a cluster of its own.
//!
//! A server URL with the view's path would need no proxy, but `kubectl --raw` drops that path and would reach the present.

use std::{convert::Infallible, sync::Arc};

use bytes::Bytes;
use http::{Request, Response, Version, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use keelstone_client::{Body, Transport};
use keelstone_env::{Env, Listener, TlsAcceptor};
use keelstone_machinery::status::ApiStatus;
use sha2::{Digest, Sha256};
use tokio::{sync::Semaphore, time::timeout};

use crate::constants::{PROXY_BODY_BYTES_MAX, PROXY_CONNECTIONS_MAX, PROXY_IDLE_TIME_MAX, RETRY_PAUSE};

/// Passes the requests that have the bearer token `token` on to `view`.
pub async fn serve_view(
    env: &Env,
    (listener, tls): (Box<dyn Listener>, Arc<dyn TlsAcceptor>),
    token: &str,
    view: impl Transport,
) -> Infallible {
    // Compared by their hashes, so that the time of the comparison tells nothing.
    let (view, secret) = (Arc::new(view), Sha256::digest(format!("Bearer {token}")));
    let places = Arc::new(Semaphore::new(PROXY_CONNECTIONS_MAX));
    loop {
        let place = places.clone().acquire_owned().await;
        let Ok((io, _)) = listener.accept().await else {
            tokio::time::sleep(RETRY_PAUSE).await;
            continue;
        };
        let (tls, view) = (tls.clone(), view.clone());
        env.spawn(async move {
            let answer = service_fn(|request: Request<Incoming>| async {
                let shown = request.headers().get(header::AUTHORIZATION).map(Sha256::digest);
                let answer = match shown == Some(secret) {
                    true => forward(&*view, request).await,
                    false => Err(ApiStatus::unauthorized("")),
                };
                answer.or_else(|status| failure(&status))
            });
            if let Ok(Ok(stream)) = timeout(PROXY_IDLE_TIME_MAX, tls.accept(io)).await {
                let mut server = http1::Builder::new();
                server.timer(TokioTimer::new()).header_read_timeout(PROXY_IDLE_TIME_MAX);
                // The client reports its own failures.
                let _ = server.serve_connection(TokioIo::new(stream.io), answer).await;
            }
            drop(place);
        });
    }
}

async fn forward(view: &impl Transport, request: Request<Incoming>) -> Result<Response<Body>, ApiStatus> {
    let (mut head, body) = request.into_parts();
    let body = Limited::new(body, PROXY_BODY_BYTES_MAX).collect().await;
    let body = body.map_err(|_| ApiStatus::too_large("the past is read-only"))?.to_bytes();
    for own in [header::AUTHORIZATION, header::HOST, header::CONNECTION, header::UPGRADE, header::TRANSFER_ENCODING] {
        head.headers.remove(own);
    }
    head.extensions.clear();
    let sent = view.send(Request::from_parts(head, body)).await;
    let mut response = sent.map_err(|error| ApiStatus::service_unavailable(error.to_string()))?;
    *response.version_mut() = Version::HTTP_11;
    Ok(response)
}

fn failure(status: &ApiStatus) -> http::Result<Response<Body>> {
    let body = Full::new(Bytes::from(status.to_value().to_string())).map_err(Into::into).boxed_unsync();
    Response::builder().status(status.code).header(header::CONTENT_TYPE, "application/json").body(body)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use async_trait::async_trait;
    use keelstone_client::TransportError;
    use keelstone_env::{BoxedIo, TlsStream};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// No TLS, and a view that answers 202 unless it is shown the proxy's token.
    struct Plain;

    #[async_trait]
    impl TlsAcceptor for Plain {
        async fn accept(&self, io: BoxedIo) -> std::io::Result<TlsStream> {
            Ok(TlsStream { io, peer: None, alpn: None })
        }
    }

    #[async_trait]
    impl Transport for Plain {
        async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
            assert!(!request.headers().contains_key(header::AUTHORIZATION));
            Ok(failure(&ApiStatus::new(202, "", "")).unwrap())
        }
    }

    #[tokio::test]
    async fn only_bounded_requests_with_the_token_pass() {
        let env = Env::os();
        let listener = env.net().bind("127.0.0.1:0").await.unwrap();
        let (port, serving) = (listener.port(), env.clone());
        tokio::spawn(async move { serve_view(&serving, (listener, Arc::new(Plain)), "secret", Plain).await });
        let code = async |token: &str, bytes: usize| {
            let (mut io, body) = (env.net().connect("127.0.0.1", port).await.unwrap(), "x".repeat(bytes));
            let head = format!("POST / HTTP/1.1\r\nauthorization: Bearer {token}\r\ncontent-length: {bytes}");
            io.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
            let mut line = [0; 12];
            io.read_exact(&mut line).await.unwrap();
            String::from_utf8_lossy(&line[9..]).into_owned()
        };
        assert_eq!(code("wrong", 0).await, "401");
        assert_eq!(code("secret", PROXY_BODY_BYTES_MAX).await, "202");
        assert_eq!(code("secret", PROXY_BODY_BYTES_MAX + 1).await, "413");
        let mut idle = Vec::new();
        for _ in 0..PROXY_CONNECTIONS_MAX {
            idle.push(env.net().connect("127.0.0.1", port).await.unwrap());
        }
        let mut waiting = std::pin::pin!(code("secret", 0));
        assert!(timeout(Duration::from_millis(100), &mut waiting).await.is_err());
        idle.pop();
        assert_eq!(waiting.await, "202");
    }
}
