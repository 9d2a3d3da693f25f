use std::{io, time::Duration};

use async_trait::async_trait;
use keelstone_env::{BoxedIo, Listener, Net};
use turmoil::net::{TcpListener, TcpStream};

use crate::connections::Connections;

/// The round trip of a connection that is refused.
pub(crate) const REFUSAL_TIME: Duration = Duration::from_millis(2);

/// turmoil's TCP. Hosts are reached by name; binding takes the port and listens on the host's address.
pub struct SimNet(pub Connections);

#[async_trait]
impl Net for SimNet {
    async fn connect(&self, host: &str, port: u16) -> io::Result<BoxedIo> {
        let one_way = self.0.link_speed(&host.parse().map_or_else(|_| host.to_owned(), name)).one_way;
        if self.0.is_refused(host) {
            tokio::time::sleep(REFUSAL_TIME + 2 * one_way).await;
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let stream = TcpStream::connect((host.to_owned(), port)).await;
        // turmoil delays the request, but not its answer.
        if !one_way.is_zero() {
            tokio::time::sleep(one_way).await;
        }
        let stream = stream?;
        let peer = stream.peer_addr()?.ip();
        Ok(Box::new(self.0.open(&name(peer), stream)))
    }

    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let port = address.rsplit(':').next().and_then(|p| p.parse::<u16>().ok());
        let port = port.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "an address is host:port"))?;
        Ok(Box::new(SimListener(TcpListener::bind(("0.0.0.0", port)).await?, self.0.clone())))
    }
}

/// The name of the host with this address.
fn name(address: std::net::IpAddr) -> String {
    turmoil::reverse_lookup(address).unwrap_or_else(|| address.to_string())
}

struct SimListener(TcpListener, Connections);

#[async_trait]
impl Listener for SimListener {
    async fn accept(&self) -> io::Result<(BoxedIo, String)> {
        let (stream, peer) = self.0.accept().await?;
        Ok((Box::new(self.1.open(&name(peer.ip()), stream)), peer.to_string()))
    }

    fn port(&self) -> u16 {
        self.0.local_addr().map_or(0, |a| a.port())
    }

    fn address(&self) -> String {
        self.0.local_addr().map_or_else(|_| String::new(), |a| a.to_string())
    }
}
