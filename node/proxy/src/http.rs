//! Small servers that answer every path from memory.

use std::{convert::Infallible, future::ready, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::Full;
use hyper::{Request, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use keelstone_env::{Env, Listener};
use tokio::{sync::Semaphore, task::JoinHandle};

use crate::constants::{CONNECTIONS_MAX, LISTEN_RETRY_MS};

pub type Answer = Response<Full<Bytes>>;

/// A running server; it ends when this is dropped.
pub struct Server(JoinHandle<()>);

impl Drop for Server {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Server {
    /// Listens on an address (`host:port`) and answers with what `answer` makes of a path.
    ///
    /// # Errors
    /// If the address cannot be listened on.
    pub async fn start(
        env: &Env,
        address: &str,
        answer: impl Fn(&str) -> Answer + Send + Sync + 'static,
    ) -> std::io::Result<Self> {
        let listener = env.net().bind(address).await?;
        Ok(Self(env.spawn(serve(env.clone(), listener, Arc::new(answer)))))
    }

    /// The same for an address that another process may have for a while.
    pub async fn start_when_free(
        env: &Env,
        address: String,
        answer: impl Fn(&str) -> Answer + Send + Sync + 'static,
    ) -> Self {
        match env.net().bind(&address).await {
            Ok(listener) => return Self(env.spawn(serve(env.clone(), listener, Arc::new(answer)))),
            Err(error) => tracing::warn!(address, %error, "cannot listen on a port; the proxy will retry"),
        }
        let own = env.clone();
        Self(env.spawn(async move {
            loop {
                tokio::time::sleep(Duration::from_millis(LISTEN_RETRY_MS)).await;
                if let Ok(listener) = own.net().bind(&address).await {
                    return serve(own, listener, Arc::new(answer)).await;
                }
            }
        }))
    }
}

async fn serve(env: Env, listener: Box<dyn Listener>, answer: Arc<dyn Fn(&str) -> Answer + Send + Sync>) {
    let semaphore = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok(permit) = semaphore.clone().acquire_owned().await else { return };
        let Ok((io, _)) = listener.accept().await else {
            tokio::time::sleep(Duration::from_millis(10)).await;
            continue;
        };
        let answer = answer.clone();
        env.spawn(async move {
            let _permit = permit;
            let service =
                service_fn(|request: Request<Incoming>| ready(Ok::<_, Infallible>(answer(request.uri().path()))));
            let mut http = http1::Builder::new();
            if let Err(error) = http.timer(TokioTimer::new()).serve_connection(TokioIo::new(io), service).await {
                tracing::debug!(%error, "a connection was closed");
            }
        });
    }
}

pub fn answer(status: StatusCode, content_type: &'static str, body: String) -> Answer {
    let mut response = Response::new(Full::from(body));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// 200 if all is well, else 503: the status code that probes look at.
pub fn verdict(is_well: bool) -> StatusCode {
    if is_well { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}
