//! The listener: accepts connections, terminates TLS, and serves HTTP/1.1 or HTTP/2.

use std::{pin::pin, sync::Arc};

use http_body_util::BodyExt;
use hyper::{Request, StatusCode, Version, body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
};
use keelstone_access::authn::CertificateDetails;
use keelstone_env::{Accepted, BoxedIo, Listener, TlsAcceptor, TlsStream, Untrusted};
use tokio::{
    sync::{Notify, watch},
    time::{sleep, timeout},
};

use crate::{
    connections::{Connection, Connections},
    constants::{
        HEADER_READ_TIMEOUT, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, LAST_NEWCOMER_TIMEOUT, READY_POLL_INTERVAL,
        SHUTDOWN_TIMEOUT, STREAMS_PER_CONNECTION_MAX,
    },
    drain::Awaited,
    filters::{Caller, serve},
    gzip, health,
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
    while state.config.accepts_only_when_ready && !state.is_stopping() && !health::failures(&state).await.is_empty() {
        tokio::time::sleep(READY_POLL_INTERVAL).await;
    }
    let connections = Connections::new();
    // Each connection holds a receiver.
    let open = watch::Sender::new(());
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
                let (awaited, open) = (state.drain.arrive(), open.subscribe());
                let (state, tls) = (state.clone(), tls.clone());
                let env = state.env.clone();
                let (permit, closed) = connections.arrive(room, &peer, env.now());
                env.spawn(async move {
                    tokio::select! {
                        biased;
                        () = closed => tracing::debug!(%peer, "closing a connection that sent no request"),
                        () = connection(state, io, tls, permit, awaited) => {}
                    }
                    drop(open);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "a connection could not be accepted");
                sleep(std::time::Duration::from_millis(100)).await;
            }
        }
    }
    drop(listener);
    open.closed().await;
}

/// Resolves when a connection is to take no further requests. Its client would take an end before the first one for a
/// failure, and not for a reason to connect again.
async fn closing(state: &State, first_request: &Notify) {
    // An error means that the server is gone, which ends its connections as well.
    let _ = state.stop.subscribe().wait_for(|stopping| *stopping).await;
    if state.drain.has_begun() {
        let _ = timeout(LAST_NEWCOMER_TIMEOUT, first_request.notified()).await;
    }
}

async fn connection(
    state: Arc<State>,
    io: BoxedIo,
    tls: Option<Arc<dyn TlsAcceptor>>,
    permit: Connection,
    awaited: Awaited,
) {
    let first_request = Arc::new(Notify::new());
    let mut closing = pin!(closing(&state, &first_request));
    let (mut stream, mut untrusted, expiry_unix_s, der) = match tls {
        None => (TlsStream { io, peer: None, alpn: None }, None, None, None),
        Some(tls) => tokio::select! {
            biased;
            () = &mut closing => return,
            accepted = tls.accept_client(io) => match accepted {
                Ok(Accepted { stream, untrusted, expiry_unix_s, certificate_der, .. }) => {
                    (stream, untrusted, expiry_unix_s, certificate_der)
                }
                Err(error) => return tracing::debug!(%error, "TLS handshake failed"),
            },
        },
    };
    // A certificate without a name leaves the user to the token.
    let der = der.filter(|_| stream.peer.as_ref().is_some_and(|peer| !peer.common_name.is_empty()));
    let details = der.map(|der| CertificateDetails::read(&der).map(Arc::new)).transpose().unwrap_or_else(|why| {
        (stream.peer, untrusted) = (None, Some(Untrusted(why)));
        None
    });
    if let Some(Untrusted(why)) = &untrusted {
        tracing::debug!(%why, "a client's certificate is not trusted");
    }
    let is_untrusted = untrusted.is_some();
    // The certificate may become good, by the clock or by a new authority, and only another handshake would find that.
    let refused = Arc::new(Notify::new());
    let certificate_is_refused = refused.clone();
    let _awaited = (stream.alpn.as_deref() != Some("h2")).then_some(awaited);
    let certificate = stream.peer;
    let late = Arc::new(Notify::new());
    let reader_is_late = late.clone();
    // The permit is released when the connection ends, also after an upgrade to another protocol.
    let permit = Arc::new(permit);
    let (served, requested) = (state.clone(), first_request.clone());
    let service = service_fn(move |mut request: Request<Incoming>| {
        requested.notify_one();
        permit.begin(certificate.as_ref());
        if let Some(expiry_unix_s) = expiry_unix_s {
            served.metrics.record_client_certificate(expiry_unix_s - served.env.unix_time_s());
        }
        request.extensions_mut().insert(permit.clone());
        let (state, late, refused) = (served.clone(), late.clone(), refused.clone());
        let caller = Caller::Connection { certificate: certificate.clone(), details: details.clone(), is_untrusted };
        // On the heap: the task of a watch would else keep the memory of the largest handler for as long as the watch lasts.
        Box::pin(async move {
            let is_http1 = request.version() < Version::HTTP_2;
            let accepts_gzip = gzip::is_accepted(request.headers());
            let request = request.map(|body| body.map_err(Into::into).boxed_unsync());
            let mut response = serve(state.clone(), caller, request).await;
            if is_untrusted && response.status() == StatusCode::UNAUTHORIZED {
                refused.notify_one();
            }
            if is_http1 {
                state.drain.close_after(&mut response);
            }
            // The limits for slow readers go by the size, which a compressed body does not know.
            let response = unread::in_time(&state.env, response, &late);
            Ok::<_, std::convert::Infallible>(if accepts_gzip {
                gzip::compress(&state.env, response)
            } else {
                response
            })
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
    let mut connection = pin!(builder.serve_connection_with_upgrades(TokioIo::new(stream.io), service));
    let ended = async {
        tokio::select! {
            biased;
            () = closing => connection.as_mut().graceful_shutdown(),
            () = certificate_is_refused.notified() => connection.as_mut().graceful_shutdown(),
            outcome = &mut connection => return outcome,
        }
        // Followed logs do not end by themselves.
        timeout(SHUTDOWN_TIMEOUT, connection).await.unwrap_or(Ok(()))
    };
    tokio::select! {
        biased;
        outcome = ended => if let Err(error) = outcome {
            tracing::debug!(%error, "connection closed");
        },
        () = reader_is_late.notified() => tracing::debug!("a client is not reading its response"),
    }
}
