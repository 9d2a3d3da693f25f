use std::{io, net::Shutdown, path::Path};

use async_trait::async_trait;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream, UnixStream};

use crate::{BoxedIo, Listener, Net};

pub struct OsNet;

#[async_trait]
impl Net for OsNet {
    async fn connect(&self, host: &str, port: u16) -> io::Result<BoxedIo> {
        let stream = TcpStream::connect((host, port)).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }

    async fn connect_unix(&self, path: &Path) -> io::Result<BoxedIo> {
        Ok(Box::new(UnixStream::connect(path).await?))
    }

    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(OsListener(TcpListener::bind(address).await?)))
    }
}

struct OsListener(TcpListener);

#[async_trait]
impl Listener for OsListener {
    async fn accept(&self) -> io::Result<(BoxedIo, String)> {
        let (stream, peer) = self.0.accept().await?;
        stream.set_nodelay(true)?;
        Ok((Box::new(stream), peer.to_string()))
    }

    fn port(&self) -> u16 {
        self.0.local_addr().map_or(0, |a| a.port())
    }

    fn address(&self) -> String {
        self.0.local_addr().map_or_else(|_| String::new(), |a| a.to_string())
    }
}

impl Drop for OsListener {
    /// Closing does not free the port while another thread spawns a process, which has a copy of the socket until its `exec`.
    fn drop(&mut self) {
        let _ = SockRef::from(&self.0).shutdown(Shutdown::Read);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_dropped_listener_frees_its_port_although_its_socket_has_a_copy() {
        // No other test uses this address, so none can take the port.
        let listener = OsListener(TcpListener::bind("127.0.7.1:0").await.unwrap());
        let (address, _copy) = (listener.address(), SockRef::from(&listener.0).try_clone().unwrap());
        drop(listener);
        OsNet.bind(&address).await.unwrap();
    }
}
