//! `/ready`, `/health` and `/metrics`.

use std::{convert::Infallible, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use keelstone_env::Listener;
use tokio::{sync::Semaphore, time::sleep};

use crate::{constants::CONNECTIONS_MAX, serve::Server};

/// Serves the connections of a listener. Never ends.
pub async fn serve(server: Arc<Server>, listener: Box<dyn Listener>) {
    let semaphore = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok(permit) = Arc::clone(&semaphore).acquire_owned().await else { return };
        let Ok((io, _)) = listener.accept().await else {
            sleep(Duration::from_millis(10)).await;
            continue;
        };
        let (task, server) = (server.env.clone(), Arc::clone(&server));
        task.spawn(async move {
            let service = service_fn(|request| std::future::ready(Ok::<_, Infallible>(answer(&server, &request))));
            let mut http = http1::Builder::new();
            if let Err(error) = http.timer(TokioTimer::new()).serve_connection(TokioIo::new(io), service).await {
                tracing::debug!(%error, "a connection was closed");
            }
            drop(permit);
        });
    }
}

fn answer(server: &Server, request: &Request<Incoming>) -> Response<Full<Bytes>> {
    let (status, text) = match request.uri().path() {
        "/health" => (StatusCode::OK, "OK".to_owned()),
        "/ready" if server.is_ready() => (StatusCode::OK, "OK".into()),
        "/ready" => (StatusCode::SERVICE_UNAVAILABLE, "the first list of the cluster's objects is not complete".into()),
        "/metrics" => {
            let sent = server.forwarder.sent.load(std::sync::atomic::Ordering::Relaxed);
            (
                StatusCode::OK,
                server.metrics.render(&server.zone.name().to_string(), server.forwarder.cached_counts(), sent),
            )
        }
        _ => (StatusCode::NOT_FOUND, "available paths: /ready, /health and /metrics".into()),
    };
    let mut response = Response::new(Full::from(text));
    *response.status_mut() = status;
    let content_type = match request.uri().path() {
        "/metrics" => keelstone_metrics::CONTENT_TYPE,
        _ => "text/plain; charset=utf-8",
    };
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
