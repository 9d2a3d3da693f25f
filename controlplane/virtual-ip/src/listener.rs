//! Has the API server accept connections at the virtual IP too, and ends them when the address leaves.

use std::{
    future::Future,
    io,
    net::{IpAddr, SocketAddr},
    path::Path,
    pin::Pin,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll},
};

use async_trait::async_trait;
use keelstone_env::{BoxedIo, Listener, Net};
use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpSocket, TcpStream},
};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// Connections that wait to be accepted, as at the master's own address; the kernel ignores further ones.
const BACKLOG: u32 = 1_024;

/// The connections to the virtual IP.
#[derive(Clone, Default)]
pub struct Connections(Arc<Mutex<CancellationToken>>);

impl Connections {
    /// Ends those that are open.
    pub fn close(&self) {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner)).cancel();
    }

    fn add(&self, stream: TcpStream) -> Closable {
        let closed = self.0.lock().unwrap_or_else(PoisonError::into_inner).child_token();
        Closable { stream, closed: Box::pin(closed.cancelled_owned()) }
    }
}

/// A network on which whoever listens at `own` also listens at `address`, on the same port.
pub struct WithVirtualIp {
    pub net: Arc<dyn Net>,
    pub own: String,
    pub address: IpAddr,
    pub connections: Connections,
}

#[async_trait]
impl Net for WithVirtualIp {
    async fn connect(&self, host: &str, port: u16) -> io::Result<BoxedIo> {
        self.net.connect(host, port).await
    }

    async fn connect_unix(&self, path: &Path) -> io::Result<BoxedIo> {
        self.net.connect_unix(path).await
    }

    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        if address != self.own {
            return self.net.bind(address).await;
        }
        let own = TcpListener::bind(address).await?;
        let local = own.local_addr()?;
        // `[::]` stands for the addresses of both families.
        let is_covered = local.ip().is_unspecified() && (local.is_ipv6() || self.address.is_ipv4());
        let shared = SocketAddr::new(self.address, local.port());
        let second = (!is_covered).then(|| bind_absent(shared)).transpose();
        let second = second.map_err(|error| io::Error::new(error.kind(), format!("--virtual-ip {shared}: {error}")))?;
        Ok(Box::new(Both { own, local, second, address: self.address, connections: self.connections.clone() }))
    }
}

/// Listens at an address that the machine need not have yet.
fn bind_absent(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    // This option counts for sockets of both families.
    SockRef::from(&socket).set_freebind_v4(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

struct Both {
    own: TcpListener,
    local: SocketAddr,
    second: Option<TcpListener>,
    address: IpAddr,
    connections: Connections,
}

#[async_trait]
impl Listener for Both {
    async fn accept(&self) -> io::Result<(BoxedIo, String)> {
        let (stream, peer) = match &self.second {
            // Not biased: a crowd at one address must not keep out those at the other.
            Some(second) => tokio::select! { one = self.own.accept() => one, one = second.accept() => one },
            None => self.own.accept().await,
        }?;
        stream.set_nodelay(true)?;
        let is_virtual = stream.local_addr()?.ip().to_canonical() == self.address;
        let io: BoxedIo = if is_virtual { Box::new(self.connections.add(stream)) } else { Box::new(stream) };
        Ok((io, peer.to_string()))
    }

    fn port(&self) -> u16 {
        self.local.port()
    }

    fn address(&self) -> String {
        self.local.to_string()
    }
}

/// A connection whose reads fail once it is closed. A server always reads, to notice a client that has gone.
struct Closable {
    stream: TcpStream,
    closed: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl AsyncRead for Closable {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.closed.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(Err(io::Error::new(
                io::ErrorKind::ConnectionReset,
                "this master no longer holds the virtual IP",
            ))),
            Poll::Pending => Pin::new(&mut self.stream).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Closable {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use keelstone_env::Env;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn clients_of_both_addresses_keep_their_source_and_only_those_of_the_virtual_ip_are_closed() {
        let (connections, own, address) = (Connections::default(), "127.0.0.1:0", "127.0.0.2".parse().unwrap());
        let net =
            WithVirtualIp { net: Env::os().net().clone(), own: own.into(), address, connections: connections.clone() };
        let listener = net.bind(own).await.unwrap();
        for (host, is_closed, stays) in
            [("127.0.0.2", true, false), ("127.0.0.2", false, true), ("127.0.0.1", true, true)]
        {
            let mut client = TcpStream::connect((host, listener.port())).await.unwrap();
            let (mut server, peer) = listener.accept().await.unwrap();
            assert_eq!(peer, client.local_addr().unwrap().to_string());
            if is_closed {
                connections.close();
            }
            client.write_u8(1).await.unwrap();
            assert_eq!(server.read_u8().await.is_ok(), stays, "{host}");
        }
    }
}
