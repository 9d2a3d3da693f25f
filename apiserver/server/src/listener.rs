//! The listener: accepts connections, terminates TLS, and serves HTTP/1.1 or HTTP/2.

use std::sync::Arc;

use http_body_util::BodyExt;
use hyper::{body::Incoming, service::service_fn, Request};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::{conn::auto, graceful::GracefulShutdown},
};
use keelstone_env::{BoxedIo, Listener, TlsAcceptor, TlsStream};
use tokio::{
    sync::{watch, Notify},
    time::timeout,
};

use crate::{
    connections::{Connection, Connections},
    constants::{
        HEADER_READ_TIMEOUT, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, SHUTDOWN_TIMEOUT, STREAMS_PER_CONNECTION_MAX,
    },
    filters::{serve, Caller},
    state::State,
    unread,
};

/// Accepts connections until `stop` says true, then gives open requests a moment to end.
pub async fn run(
    state: Arc<State>,
    listener: Box<dyn Listener>,
    tls: Option<Arc<dyn TlsAcceptor>>,
    mut stop: watch::Receiver<bool>,
) {
    let connections = Connections::new();
    let graceful = Arc::new(std::sync::Mutex::new(Some(GracefulShutdown::new())));
    loop {
        let next = async {
            let room = connections.room().await;
            listener.accept().await.map(|(io, peer)| (io, peer, room))
        };
        let accepted = tokio::select! {
            biased;
            _ = stop.wait_for(|stopping| *stopping) => break,
            accepted = next => accepted,
        };
        match accepted {
            Ok((io, peer, room)) => {
                let (state, tls, graceful) = (state.clone(), tls.clone(), graceful.clone());
                let env = state.env.clone();
                let (permit, closed) = connections.arrive(room, &peer, env.now());
                env.spawn(async move {
                    tokio::select! {
                        biased;
                        () = closed => tracing::debug!(%peer, "a connection without a request is closed"),
                        () = connection(state, io, tls, &graceful, permit) => {}
                    }
                });
            }
            Err(error) => {
                tracing::warn!(%error, "a connection could not be accepted");
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            }
        }
    }
    drop(listener);
    let graceful = graceful.lock().unwrap_or_else(std::sync::PoisonError::into_inner).take();
    if let Some(graceful) = graceful {
        // Watches do not end by themselves: their connections are dropped after this time.
        let _ = timeout(SHUTDOWN_TIMEOUT, graceful.shutdown()).await;
    }
}

async fn connection(
    state: Arc<State>,
    io: BoxedIo,
    tls: Option<Arc<dyn TlsAcceptor>>,
    graceful: &std::sync::Mutex<Option<GracefulShutdown>>,
    permit: Connection,
) {
    let stream = match tls {
        None => TlsStream { io, peer: None, alpn: None },
        Some(tls) => match tls.accept(io).await {
            Ok(stream) => stream,
            Err(error) => return tracing::debug!(%error, "TLS handshake failed"),
        },
    };
    let mut stop = state.stop.subscribe();
    let certificate = stream.peer;
    let late = Arc::new(Notify::new());
    let reader_is_late = late.clone();
    // The permit is released when the connection ends, also after an upgrade to another protocol.
    let permit = Arc::new(permit);
    let service = service_fn(move |mut request: Request<Incoming>| {
        permit.begin(certificate.as_ref());
        request.extensions_mut().insert(permit.clone());
        let (state, late) = (state.clone(), late.clone());
        let caller = Caller::Connection { certificate: certificate.clone() };
        // On the heap: the task of a watch would else keep the memory of the largest handler for as long as the watch lasts.
        Box::pin(async move {
            let request = request.map(|body| body.map_err(Into::into).boxed_unsync());
            let env = state.env.clone();
            Ok::<_, std::convert::Infallible>(unread::in_time(&env, serve(state, caller, request).await, &late))
        })
    });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    // A Date header would read the machine's clock behind the back of `Env`.
    builder.http1().auto_date_header(false).timer(TokioTimer::new()).header_read_timeout(HEADER_READ_TIMEOUT);
    builder
        .http2()
        .auto_date_header(false)
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_PER_CONNECTION_MAX)
        .keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT);
    let connection = builder.serve_connection_with_upgrades(TokioIo::new(stream.io), service).into_owned();
    let watched = {
        let graceful = graceful.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        match &*graceful {
            Some(graceful) => graceful.watch(connection),
            None => return,
        }
    };
    let ended_by_force = async {
        // An error means that the server is gone, which ends its connections as well.
        let _ = stop.wait_for(|stopping| *stopping).await;
        tokio::time::sleep(SHUTDOWN_TIMEOUT).await;
    };
    tokio::select! {
        biased;
        outcome = watched => if let Err(error) = outcome {
            tracing::debug!(%error, "connection ended");
        },
        () = ended_by_force => {}
        () = reader_is_late.notified() => tracing::debug!("a client does not read its answer"),
    }
}
