//! tonic over [`Env`]: a channel that dials through `env.net()`, and a stream of accepted connections.

use std::{
    io,
    path::Path,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::{Stream, stream};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tonic::transport::{Channel, Endpoint, server::Connected};

use crate::{BoxedIo, Env, Identity, Listener, TlsAcceptor, TlsConnector, hedged};

/// Connections in their TLS handshake at one time; more wait in the kernel's queue.
pub const HANDSHAKES_MAX: usize = 256;
/// A TLS handshake that takes longer is given up.
pub const HANDSHAKE_MS_MAX: u64 = 5_000;
/// How often [`dial`] starts another TCP connection while none is answered. The kernel waits for up to several seconds before it
/// repeats a lost request, and a network that has recovered would go unnoticed for that long.
const DIAL_INTERVAL: Duration = Duration::from_millis(500);

/// How [`channel`] behaves.
#[derive(Clone)]
pub struct ChannelOptions {
    pub tls: Option<Arc<dyn TlsConnector>>,
    pub connect_timeout: Duration,
    /// The interval between HTTP/2 pings, which are also sent without calls in flight. A ping must be answered within
    /// `keep_alive_timeout`; else the connection is closed and its calls fail.
    pub keep_alive_interval: Duration,
    pub keep_alive_timeout: Duration,
    pub stream_window_bytes: u32,
    pub connection_window_bytes: u32,
}

impl Default for ChannelOptions {
    fn default() -> Self {
        Self {
            tls: None,
            connect_timeout: Duration::from_secs(1),
            keep_alive_interval: Duration::from_secs(1),
            keep_alive_timeout: Duration::from_secs(2),
            stream_window_bytes: 4 << 20,
            connection_window_bytes: 16 << 20,
        }
    }
}

/// With tonic's own tasks and timers, which are tokio's.
#[cfg(not(madsim))]
fn driven(endpoint: Endpoint, options: &ChannelOptions) -> Endpoint {
    endpoint
        .connect_timeout(options.connect_timeout)
        .http2_keep_alive_interval(options.keep_alive_interval)
        .keep_alive_timeout(options.keep_alive_timeout)
        .keep_alive_while_idle(true)
}

/// With tasks on madsim. tonic's timers cannot go there, so nothing notices a silent connection but its calls.
#[cfg(madsim)]
fn driven(endpoint: Endpoint, _: &ChannelOptions) -> Endpoint {
    endpoint.executor(Tasks)
}

/// Where hyper's and tonic's tasks run: beside all others.
#[cfg(madsim)]
#[derive(Clone, Copy, Debug)]
pub struct Tasks;

#[cfg(madsim)]
impl<F> hyper::rt::Executor<F> for Tasks
where
    F: std::future::Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn execute(&self, task: F) {
        drop(tokio::spawn(task));
    }
}

/// A lazy channel to `address` (`host:port`) that reconnects by itself.
///
/// # Errors
/// If `address` is not `host:port`.
pub fn channel(env: &Env, address: &str, options: ChannelOptions) -> io::Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(io::Error::other)?;
    let endpoint = driven(endpoint, &options)
        .initial_stream_window_size(options.stream_window_bytes)
        .initial_connection_window_size(options.connection_window_bytes);
    let (env, tls) = (env.clone(), options.tls);
    let connect_timeout = options.connect_timeout;
    Ok(endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: http::Uri| {
        let (env, tls) = (env.clone(), tls.clone());
        async move {
            let address = uri.authority().map_or("", |authority| authority.as_str());
            dial(&env, address, tls.as_deref(), connect_timeout).await.map(TokioIo::new)
        }
    })))
}

/// A lazy channel to a Unix socket that reconnects by itself. Callers limit the time of each call.
pub fn unix_channel(env: &Env, path: &Path) -> Channel {
    let (net, path) = (Arc::clone(env.net()), path.to_owned());
    Endpoint::from_static("http://localhost").connect_with_connector_lazy(tower::service_fn(move |_: http::Uri| {
        let (net, path) = (Arc::clone(&net), path.clone());
        async move { net.connect_unix(&path).await.map(TokioIo::new) }
    }))
}

/// Connects to `address` (`host:port`) within `limit`, TLS included.
///
/// # Errors
/// If `address` is not `host:port`, nobody answers there in time, or the other side's certificate is not accepted.
pub async fn dial(env: &Env, address: &str, tls: Option<&dyn TlsConnector>, limit: Duration) -> io::Result<BoxedIo> {
    let address: http::uri::Authority = address.parse().map_err(io::Error::other)?;
    let host = address.host().trim_start_matches('[').trim_end_matches(']');
    let dial = async {
        let port = address.port_u16().unwrap_or(80);
        let io = hedged(|| DIAL_INTERVAL, || async { Some(env.net().connect(host, port).await) }).await?;
        match tls {
            None => Ok(io),
            Some(tls) => Ok(tls.connect(io, host).await?.io),
        }
    };
    tokio::time::timeout(limit, dial).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// The other side of a served connection; found in a request's extensions.
#[derive(Clone, Debug, Default)]
pub struct GrpcPeer {
    /// `ip:port`
    pub address: String,
    /// From the client's verified certificate.
    pub identity: Option<Identity>,
}

/// A served connection.
pub struct GrpcStream {
    io: BoxedIo,
    peer: GrpcPeer,
}

impl GrpcStream {
    pub fn into_io(self) -> BoxedIo {
        self.io
    }

    /// Whether the client begins with `preface`, which is taken then; anything else is still there to be read. Waits until
    /// the client has sent as much, for [`HANDSHAKE_MS_MAX`].
    ///
    /// # Errors
    /// If the client goes away or is silent.
    pub async fn take_preface(&mut self, preface: &[u8]) -> io::Result<bool> {
        let mut bytes = vec![0; preface.len()];
        let read = self.io.read_exact(&mut bytes);
        match tokio::time::timeout(Duration::from_millis(HANDSHAKE_MS_MAX), read).await {
            Ok(read) => read?,
            Err(_) => return Err(io::ErrorKind::TimedOut.into()),
        };
        if bytes == preface {
            return Ok(true);
        }
        let (rest, writer) = tokio::io::split(std::mem::replace(&mut self.io, Box::new(tokio::io::empty())));
        self.io = Box::new(tokio::io::join(io::Cursor::new(bytes).chain(rest), writer));
        Ok(false)
    }
}

impl Connected for GrpcStream {
    type ConnectInfo = GrpcPeer;

    fn connect_info(&self) -> GrpcPeer {
        self.peer.clone()
    }
}

impl AsyncRead for GrpcStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl AsyncWrite for GrpcStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, data)
    }

    // Without it each frame's head and body would be written by a call of their own.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, data)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

/// Accepted connections, for tonic's `serve_with_incoming`. A failed or slow handshake ends that connection
/// alone and never delays the others.
pub fn incoming(
    listener: Box<dyn Listener>,
    tls: Option<Arc<dyn TlsAcceptor>>,
) -> impl Stream<Item = io::Result<GrpcStream>> + Send {
    let (sender, receiver) = tokio::sync::mpsc::channel(HANDSHAKES_MAX);
    tokio::spawn(accept_all(listener, tls, sender));
    stream::unfold(receiver, |mut receiver| async move { Some((Ok(receiver.recv().await?), receiver)) })
}

async fn accept_all(
    listener: Box<dyn Listener>,
    tls: Option<Arc<dyn TlsAcceptor>>,
    sender: tokio::sync::mpsc::Sender<GrpcStream>,
) {
    loop {
        // A place in the queue is taken first, so that at most HANDSHAKES_MAX connections are in the making.
        let Ok(permit) = sender.clone().reserve_owned().await else { return };
        let accepted = tokio::select! {
            biased;
            () = sender.closed() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Err(error) => {
                // Out of file descriptors, or a connection that ended before it was accepted.
                tracing::info!(%error, "a connection could not be accepted");
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            Ok((io, address)) => {
                match tls.clone() {
                    None => drop(permit.send(GrpcStream { io, peer: GrpcPeer { address, identity: None } })),
                    Some(tls) => drop(tokio::spawn(async move {
                        let handshake = tokio::time::timeout(Duration::from_millis(HANDSHAKE_MS_MAX), tls.accept(io));
                        match handshake.await {
                            Ok(Ok(session)) => drop(permit.send(GrpcStream {
                                io: session.io,
                                peer: GrpcPeer { address, identity: session.peer },
                            })),
                            Ok(Err(error)) => tracing::info!(%address, %error, "TLS handshake failed"),
                            Err(_) => tracing::debug!(%address, "TLS handshake timed out"),
                        }
                    })),
                }
            }
        }
    }
}
