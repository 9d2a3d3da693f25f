//! The addresses on which clients are served. One that is given both with and without TLS serves both, as in etcd.

use std::{io, sync::Arc};

use async_trait::async_trait;
use keelstone_env::{BoxedIo, TlsAcceptor, TlsStream};
use tokio::io::AsyncReadExt;

use crate::{MoreListener, StoreConfig};

/// The first byte of a TLS handshake; no request of HTTP begins with it.
const HANDSHAKE: u8 = 22;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Port {
    pub address: String,
    /// Health and metrics alone.
    pub metrics_only: bool,
    plaintext: bool,
    tls: bool,
}

/// The ports of `config`; the first is that of `listen_client`.
pub(crate) fn of(config: &StoreConfig) -> Vec<Port> {
    let first =
        MoreListener { address: config.listen_client.clone(), tls: config.listen_client_tls, metrics_only: false };
    let metrics = config.listen_metrics.clone().map(|address| MoreListener { address, tls: false, metrics_only: true });
    let mut ports: Vec<Port> = Vec::new();
    for MoreListener { address, tls, metrics_only } in
        [first].into_iter().chain(metrics).chain(config.more_listeners.clone())
    {
        // Port 0 is another one each time.
        let is_same =
            |port: &Port| port.address == address && port.metrics_only == metrics_only && !address.ends_with(":0");
        match ports.iter().position(|port| is_same(port) && port.tls != tls) {
            Some(at) => (ports[at].plaintext, ports[at].tls) = (true, true),
            None => ports.push(Port { address, metrics_only, plaintext: !tls, tls }),
        }
    }
    ports
}

impl Port {
    /// What accepts this port's connections, if the member has `tls` for clients.
    pub fn acceptor(&self, tls: Option<&Arc<dyn TlsAcceptor>>) -> Option<Arc<dyn TlsAcceptor>> {
        let tls = Arc::clone(tls.filter(|_| self.tls)?);
        Some(if self.plaintext { Arc::new(TlsOrPlaintext(tls)) } else { tls })
    }
}

struct TlsOrPlaintext(Arc<dyn TlsAcceptor>);

#[async_trait]
impl TlsAcceptor for TlsOrPlaintext {
    async fn accept(&self, mut io: BoxedIo) -> io::Result<TlsStream> {
        let first = io.read_u8().await?;
        let (rest, writer) = tokio::io::split(io);
        let io: BoxedIo = Box::new(tokio::io::join(io::Cursor::new([first]).chain(rest), writer));
        match first {
            HANDSHAKE => self.0.accept(io).await,
            _ => Ok(TlsStream { io, peer: None, alpn: None }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_serves_plaintext_only_if_it_is_given_so_for_the_same_services() {
        let served = |first: &str, address: &str, metrics_only| {
            let mut config = StoreConfig::new("a", vec![], "/nowhere");
            config.listen_client = first.into();
            config.more_listeners = vec![MoreListener { address: address.into(), tls: false, metrics_only }];
            of(&config).iter().map(|port| (port.tls, port.plaintext)).collect::<Vec<_>>()
        };
        assert_eq!(served("h:1", "h:1", false), [(true, true)]);
        for apart in [served("h:1", "h:2", false), served("h:1", "h:1", true), served("h:0", "h:0", false)] {
            assert_eq!(apart, [(true, false), (false, true)]);
        }
    }
}
