use std::{convert::Infallible, io, sync::Arc, time::Duration};

use http::HeaderValue;
use http_body_util::BodyExt;
use hyper::service::service_fn;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::{
        conn::auto,
        graceful::{GracefulShutdown, Watcher},
    },
};
use keelstone_env::{BoxedIo, Listener};
use tokio::{
    sync::{Semaphore, watch},
    time::timeout,
};
use tokio_rustls::LazyConfigAcceptor;

use crate::{
    body::Body,
    constants::{
        CONNECTIONS_MAX, HANDSHAKE_TIMEOUT, HEADER_BYTES_MAX, HEADER_READ_TIMEOUT, KEEP_ALIVE_INTERVAL,
        KEEP_ALIVE_TIMEOUT, STREAMS_PER_CONNECTION_MAX,
    },
    forward::answer,
    headers::Client,
    state::State,
};

/// Accepts connections for ever.
pub async fn accept(state: Arc<State>, listener: Box<dyn Listener>, is_tls: bool, graceful: &GracefulShutdown) {
    let semaphore = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok(permit) = semaphore.clone().acquire_owned().await else { return };
        let (io, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "a connection could not be accepted");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let address = peer.rsplit_once(':').map_or(&*peer, |(address, _)| address).trim_matches(['[', ']']);
        let address = HeaderValue::from_str(address).unwrap_or_else(|_| HeaderValue::from_static("unknown"));
        let (shared, watcher) = (state.clone(), graceful.watcher());
        state.env.spawn(async move {
            let _permit = permit;
            let client = Client { address, is_tls };
            if let Err(error) = serve(shared, io, client, watcher).await {
                tracing::debug!(%peer, %error, "a connection was closed");
            }
        });
    }
}

async fn serve(
    state: Arc<State>,
    io: BoxedIo,
    client: Client,
    watcher: Watcher,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let io = if client.is_tls { timeout(HANDSHAKE_TIMEOUT, secure(&state, io)).await?? } else { io };
    let (requests, counted) = watch::channel(0);
    let service = service_fn(move |request| {
        let (state, client, open) = (state.clone(), client.clone(), OpenRequest::new(&requests));
        async move {
            let response = answer(&state, &client, request).await;
            Ok::<_, Infallible>(response.map(|body| open.until_end_of(body)))
        }
    });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HEADER_READ_TIMEOUT).max_buf_size(HEADER_BYTES_MAX);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_PER_CONNECTION_MAX)
        .max_header_list_size(u32::try_from(HEADER_BYTES_MAX)?)
        .keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT);
    let connection = builder.serve_connection_with_upgrades(TokioIo::new(io), service).into_owned();
    // hyper waits without a timeout for requests on HTTP/2.
    tokio::select! {
        biased;
        ended = watcher.watch(connection) => ended,
        () = idle(counted) => Err("timed out waiting for a request".into()),
    }
}

/// Counts a request of a connection until it is dropped.
struct OpenRequest(watch::Sender<usize>);

impl OpenRequest {
    fn new(requests: &watch::Sender<usize>) -> Self {
        requests.send_modify(|count| *count += 1);
        Self(requests.clone())
    }

    /// The body of the answer, which keeps the request open.
    fn until_end_of(self, body: Body) -> Body {
        let keep_open = move |error| {
            let _open = &self;
            error
        };
        body.map_err(keep_open).boxed_unsync()
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

/// Waits until a connection has had no open request for [`HEADER_READ_TIMEOUT`].
async fn idle(mut requests: watch::Receiver<usize>) {
    while requests.wait_for(|count| *count == 0).await.is_ok() {
        match timeout(HEADER_READ_TIMEOUT, requests.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => break,
            Err(_) => return,
        }
    }
    // The connection takes no more requests, and ends by itself.
    std::future::pending().await
}

/// Answers a TLS handshake with the certificate of the host that the client names.
async fn secure(state: &State, io: BoxedIo) -> io::Result<BoxedIo> {
    let handshake = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), io).await?;
    let host = handshake.client_hello().server_name().unwrap_or_default().to_lowercase();
    let config = state.certificates().of(state.routes().certificate_name(&host));
    Ok(Box::new(handshake.into_stream(config).await?))
}
