use std::{
    error::Error as _,
    future::Future,
    io,
    pin::Pin,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures::FutureExt;
use http::{HeaderValue, Request, Response, Uri, header, uri::PathAndQuery};
use http_body_util::{BodyExt, Full};
use hyper::{
    body::{Body as _, Frame, Incoming, SizeHint},
    client::conn::{TrySendError, http1, http2},
};
use hyper_util::rt::{TokioIo, TokioTimer};
use keelstone_env::{BoxedIo, Calls, Env, HttpClient, TlsConnector, one_task};
use tokio::{
    sync::watch,
    task::AbortHandle,
    time::{Instant, timeout, timeout_at},
};

use super::{
    Body, BoxError, TransportError,
    streams::{Stream, Streams},
};
use crate::{
    client::copy,
    constants::{
        CONNECT_ROUND_TRIPS, CONNECTION_WINDOW_BYTES, IDLE_CONNECTIONS_MAX, PING_INTERVAL_MS, PING_TIMEOUT_MS,
        STREAM_WINDOW_BYTES,
    },
};

type Http1 = http1::SendRequest<Full<Bytes>>;

enum Link {
    Http1(Http1),
    Http2(Stream),
}

/// Runs the futures of one HTTP/2 connection in its one task, so that a request's head and body leave in one write.
#[derive(Clone)]
struct Executor {
    calls: Calls,
    /// Each future holds a receiver.
    running: watch::Sender<()>,
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, future: F) {
        let running = self.running.subscribe();
        self.calls.spawn(future.map(|()| drop(running)));
    }
}

/// The connections to one master, with HTTP/2 or HTTP/1.1, whichever the server speaks.
pub(super) struct Master {
    env: Env,
    pub address: String,
    host: String,
    port: u16,
    tls: Option<Arc<dyn TlsConnector>>,
    http2_plain: bool,
    connect_timeout: Duration,
    /// The time that the last TCP connection took.
    round_trip: Mutex<Duration>,
    /// See [`super::TcpTransport::with_timeout_factor`].
    timeout_factor: u32,
    idle: Mutex<Vec<Http1>>,
    streams: Mutex<Streams>,
    /// Set when an HTTP/2 connection breaks under a response, such as a watch; cleared by the next connection.
    has_broken: AtomicBool,
    /// The tasks of all open connections.
    connections: Mutex<Vec<AbortHandle>>,
    /// Held while dialling, so that one failure answers all waiting requests. It holds the last failure.
    dialling: tokio::sync::Mutex<Option<(Instant, TransportError)>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Master {
    /// `None` if `address` is not `host:port`.
    pub fn new(
        env: &Env,
        address: &str,
        tls: Option<Arc<dyn TlsConnector>>,
        http2_plain: bool,
        connect_timeout: Duration,
        timeout_factor: u32,
    ) -> Option<Self> {
        let (host, port) = address.rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        Uri::builder().scheme("http").authority(address).path_and_query("/").build().ok()?;
        Some(Self {
            env: env.clone(),
            address: address.to_owned(),
            host: (!host.is_empty()).then(|| host.to_owned())?,
            port: port.parse().ok()?,
            tls,
            http2_plain,
            connect_timeout,
            round_trip: Mutex::default(),
            timeout_factor,
            idle: Mutex::default(),
            streams: Mutex::default(),
            has_broken: AtomicBool::new(false),
            connections: Mutex::default(),
            dialling: tokio::sync::Mutex::default(),
        })
    }

    /// Sends one request. A connection that turns out to be closed before it took the request is replaced.
    pub async fn send(self: &Arc<Self>, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        for _ in 0..=IDLE_CONNECTIONS_MAX {
            let mut request = self.addressed(copy(&request).map(Full::new))?;
            let sent = match self.link().await? {
                Link::Http2(mut stream) => match stream.link.try_send_request(request).await {
                    Ok(response) => Ok(response.map(|body| self.holding(body, stream))),
                    Err(error) => Err(error),
                },
                Link::Http1(mut link) => {
                    *request.uri_mut() = origin_form(request.uri());
                    match link.try_send_request(request).await {
                        Ok(response) => Ok(response.map(|body| self.pooled(body, link))),
                        Err(error) => Err(error),
                    }
                }
            };
            match sent {
                Ok(response) => return Ok(response),
                Err(error) => self.check_unsent(error)?,
            }
        }
        Err(TransportError::NotSent(format!("{}: connections close as soon as they open", self.address)))
    }

    /// Succeeds if the request certainly was not acted on, and another connection may take it.
    fn check_unsent(&self, mut error: TrySendError<Request<Full<Bytes>>>) -> Result<(), TransportError> {
        if error.take_message().is_some() {
            return Ok(());
        }
        let error = error.into_error();
        match http2_cause(&error).filter(|cause| cause.is_remote()) {
            // Only the streams after the last one that a GOAWAY names end with it (RFC 9113, section 8.7).
            Some(cause) if cause.is_go_away() => Ok(()),
            Some(cause) if cause.reason() == Some(h2::Reason::REFUSED_STREAM) => {
                Err(TransportError::NotSent(format!("{}: {cause}", self.address)))
            }
            _ => Err(TransportError::Unanswered(format!("{}: {error}", self.address))),
        }
    }

    /// Whether a connection has broken under a response since the last call.
    pub fn take_broken(&self) -> bool {
        self.has_broken.swap(false, Ordering::Relaxed)
    }

    fn addressed(&self, mut request: Request<Full<Bytes>>) -> Result<Request<Full<Bytes>>, TransportError> {
        let bad = |text: String| TransportError::NotSent(text);
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let path = request.uri().path_and_query().cloned().unwrap_or(PathAndQuery::from_static("/"));
        let uri = Uri::builder().scheme(scheme).authority(self.address.as_str()).path_and_query(path).build();
        *request.uri_mut() = uri.map_err(|e| bad(e.to_string()))?;
        let host = HeaderValue::from_str(&self.address).map_err(|e| bad(e.to_string()))?;
        request.headers_mut().insert(header::HOST, host);
        Ok(request)
    }

    fn existing(&self) -> Option<Link> {
        lock(&self.streams).take().map(Link::Http2)
    }

    async fn link(&self) -> Result<Link, TransportError> {
        if let Some(link) = self.existing() {
            return Ok(link);
        }
        loop {
            let idle = lock(&self.idle).pop();
            match idle {
                None => break,
                Some(mut link) => {
                    if link.ready().await.is_ok() {
                        return Ok(Link::Http1(link));
                    }
                }
            }
        }
        let waiting_since = self.env.now();
        let mut failed = self.dialling.lock().await;
        if let Some(link) = self.existing() {
            return Ok(link);
        }
        if !lock(&self.streams).may_connect() {
            return Err(TransportError::NotSent(format!("{}: too many requests are open", self.address)));
        }
        if let Some((_, error)) = failed.as_ref().filter(|(at, _)| *at > waiting_since) {
            return Err(error.clone());
        }
        let link = self.dial().await.map_err(|error| TransportError::NotSent(format!("{}: {error}", self.address)));
        link.inspect_err(|error| *failed = Some((self.env.now(), error.clone())))
    }

    async fn dial(&self) -> io::Result<Link> {
        let begun = self.env.now();
        let io = timeout(self.connect_timeout, self.env.net().connect(&self.host, self.port)).await??;
        // The kernel of a frozen master answers at once, so that master gets no more time.
        *lock(&self.round_trip) = self.env.now() - begun;
        timeout_at(begun + self.connect_timeout.max(self.time_to_connect()), self.handshake(io)).await?
    }

    /// The time that a new connection and its first request need at the measured round trip.
    pub fn time_to_connect(&self) -> Duration {
        CONNECT_ROUND_TRIPS * *lock(&self.round_trip)
    }

    async fn handshake(&self, io: BoxedIo) -> io::Result<Link> {
        let (io, http2) = match &self.tls {
            None => (io, self.http2_plain),
            Some(tls) => {
                let session = tls.connect(io, &self.host).await?;
                (session.io, session.alpn.as_deref() == Some("h2"))
            }
        };
        if http2 {
            let ((io, calls, turns), running) = (one_task(io), watch::Sender::new(()));
            let (link, connection) = http2::Builder::new(Executor { calls, running: running.clone() })
                .timer(TokioTimer::new())
                .keep_alive_interval(Duration::from_millis(PING_INTERVAL_MS) * self.timeout_factor)
                .keep_alive_timeout(Duration::from_millis(PING_TIMEOUT_MS) * self.timeout_factor)
                .initial_stream_window_size(STREAM_WINDOW_BYTES)
                .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
                .handshake(TokioIo::new(io))
                .await
                .map_err(io::Error::other)?;
            self.drive(turns.run(async move {
                let ended = connection.await;
                // After a GOAWAY the open streams are still answered.
                running.closed().await;
                ended
            }));
            self.has_broken.store(false, Ordering::Relaxed);
            return Ok(Link::Http2(lock(&self.streams).add(link)));
        }
        let (mut link, connection) = HttpClient::new(io).await.map_err(io::Error::other)?.split();
        self.drive(connection);
        link.ready().await.map_err(io::Error::other)?;
        Ok(Link::Http1(link))
    }

    fn drive(&self, connection: impl Future<Output = hyper::Result<()>> + Send + 'static) {
        let address = self.address.clone();
        let task = self.env.spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%address, %error, "the connection to the API server was closed");
            }
        });
        let mut connections = lock(&self.connections);
        connections.retain(|connection| !connection.is_finished());
        connections.push(task.abort_handle());
    }

    /// Lets further requests go to new connections. The present ones end with their open requests.
    pub fn retire_connections(&self) {
        *lock(&self.streams) = Streams::default();
        lock(&self.idle).clear();
    }

    /// Closes all connections, those in use too.
    pub fn disconnect(&self) {
        self.retire_connections();
        lock(&self.connections).drain(..).for_each(|connection| connection.abort());
    }

    /// The same body, which frees its stream when it is dropped.
    fn holding(self: &Arc<Self>, body: Incoming, stream: Stream) -> Body {
        let master = Arc::downgrade(self);
        let with_stream = move |error| {
            let _held = &stream;
            if let Some(master) = master.upgrade().filter(|_| http2_cause(&error).is_some_and(h2::Error::is_io)) {
                master.has_broken.store(true, Ordering::Relaxed);
            }
            boxed(error)
        };
        body.map_err(with_stream).boxed_unsync()
    }

    fn pooled(self: &Arc<Self>, body: Incoming, link: Http1) -> Body {
        if body.is_end_stream() {
            self.keep(link);
            return body.map_err(boxed).boxed_unsync();
        }
        PooledBody { body, link: Some((link, self.clone())) }.map_err(boxed).boxed_unsync()
    }

    fn keep(&self, link: Http1) {
        let mut idle = lock(&self.idle);
        if idle.len() < IDLE_CONNECTIONS_MAX && !link.is_closed() {
            idle.push(link);
        }
    }
}

fn boxed(error: hyper::Error) -> BoxError {
    Box::new(error)
}

fn http2_cause(error: &hyper::Error) -> Option<&h2::Error> {
    error.source()?.downcast_ref()
}

/// HTTP/1.1 sends path and query only.
fn origin_form(uri: &Uri) -> Uri {
    uri.path_and_query().cloned().map(Uri::from).unwrap_or_default()
}

/// A response body that gives its connection back to the pool at its end; dropped earlier, it closes it.
struct PooledBody {
    body: Incoming,
    link: Option<(Http1, Arc<Master>)>,
}

impl hyper::body::Body for PooledBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if let Poll::Ready(None) = frame
            && let Some((link, master)) = self.link.take()
        {
            master.keep(link);
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        // Read to the end, so that the connection is given back.
        self.link.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
