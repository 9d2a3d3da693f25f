use std::{
    io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::{Arc, RwLock},
    time::Duration,
};

use keelstone_client::Client;
use keelstone_env::Env;
use socket2::SockRef;
use tokio::{net::UdpSocket, sync::oneshot, task::JoinSet, time::timeout};

use crate::{
    constants::{FIRST_LIST_MS_MAX, UDP_RECEIVE_BYTES},
    entries::Entries,
    follow,
    forward::{Forwarder, Resolvers},
    http, interface,
    metrics::Metrics,
    serve::{Server, tcp, udp},
    zone::Zone,
};

/// The configuration of one node's DNS.
#[derive(Clone, Debug)]
pub struct DnsConfig {
    /// `cluster.local`
    pub domain: String,
    /// The cluster's DNS addresses. The service puts them on an interface of its own and listens on port 53.
    pub addresses: Vec<IpAddr>,
    /// Other addresses to listen on.
    pub listen: Vec<SocketAddr>,
    /// The ranges of Services and pods, as `10.96.0.0/16`. Names of these addresses are never forwarded.
    pub ranges: Vec<String>,
    pub resolvers: Resolvers,
    /// The file of the saved state, for a start without masters.
    pub state: Option<PathBuf>,
    /// Addresses that serve `/ready`, `/health` and `/metrics`.
    pub http: Vec<SocketAddr>,
}

/// The port of DNS.
pub const PORT: u16 = 53;

/// Serves DNS until the future is dropped.
///
/// # Errors
/// If the configuration is wrong, or an address is not free.
pub async fn run(env: Env, client: Client, config: DnsConfig) -> io::Result<()> {
    run_with(env, client, config, std::net::UdpSocket::bind).await
}

/// [`run`] on the UDP sockets that `bind` gives, in which questions may wait already.
///
/// # Errors
/// As [`run`].
pub async fn run_with(
    env: Env,
    client: Client,
    config: DnsConfig,
    bind: impl Fn(SocketAddr) -> io::Result<std::net::UdpSocket> + Send + Sync,
) -> io::Result<()> {
    run_with_entries(env, client, config, Entries::default(), bind).await
}

/// [`run_with`] and the operator's own entries.
///
/// # Errors
/// As [`run`].
pub async fn run_with_entries(
    env: Env,
    client: Client,
    config: DnsConfig,
    entries: Entries,
    bind: impl Fn(SocketAddr) -> io::Result<std::net::UdpSocket> + Send + Sync,
) -> io::Result<()> {
    serve(env, client, config, entries, Some(&bind)).await
}

/// [`run`] over TCP alone, for the simulation: its network has no packets.
///
/// # Errors
/// As [`run`].
pub async fn run_without_udp(env: Env, client: Client, config: DnsConfig) -> io::Result<()> {
    serve(env, client, config, Entries::default(), None).await
}

type Bind<'a> = &'a (dyn Fn(SocketAddr) -> io::Result<std::net::UdpSocket> + Sync);

async fn serve(
    env: Env,
    client: Client,
    config: DnsConfig,
    entries: Entries,
    bind_udp: Option<Bind<'_>>,
) -> io::Result<()> {
    let zone = Zone::new(&config.domain, config.addresses.clone(), &config.ranges);
    let zone = zone.map_err(|wrong| io::Error::new(io::ErrorKind::InvalidInput, wrong))?;
    if !config.addresses.is_empty() {
        let addresses = config.addresses.clone();
        env.offload(move || interface::ensure(&addresses)).await?;
    }
    let own: Vec<SocketAddr> =
        config.addresses.iter().map(|address| SocketAddr::new(*address, PORT)).chain(config.listen).collect();
    let (mut sockets, mut listeners) = (Vec::new(), Vec::new());
    for address in &own {
        if let Some(bind) = bind_udp {
            sockets.push(bind(*address).and_then(prepared).map_err(|error| named(*address, &error))?);
        }
        listeners.push(env.net().bind(&address.to_string()).await.map_err(|error| named(*address, &error))?);
    }
    let server = Arc::new(Server {
        forwarder: Forwarder::new(env.clone()).with_stubs(&entries.stubs, &own),
        env,
        zone: zone.with_entries(entries),
        index: RwLock::default(),
        metrics: Metrics::default(),
    });

    server.forwarder.update(&config.resolvers, &own).await;
    if let Some(path) = &config.state {
        follow::remember(&server, path).await;
    }

    // All tasks end with this future.
    let mut tasks = JoinSet::new();
    let (following, (listing, listed)) = (Arc::clone(&server), oneshot::channel());
    tasks.spawn(async move { follow::follow(&following, &client, config.state.as_deref(), listing).await });
    // The saved state may lack the newest Services, and a client does not ask again for a name that does not exist.
    let _ = timeout(Duration::from_millis(FIRST_LIST_MS_MAX), listed).await;
    for packets in sockets {
        tasks.spawn(udp::serve(Arc::clone(&server), packets));
    }
    for connections in listeners {
        tasks.spawn(tcp::serve(Arc::clone(&server), connections));
    }
    for address in config.http {
        match server.env.net().bind(&address.to_string()).await {
            Ok(listener) => drop(tasks.spawn(http::serve(Arc::clone(&server), listener))),
            // Pods need names more than operators need metrics.
            Err(error) => tracing::warn!(%address, %error, "readiness and metrics are not served at an address"),
        }
    }
    tasks.spawn(async move { server.forwarder.follow(&config.resolvers, &own).await });
    match tasks.join_next().await {
        Some(Err(error)) => Err(io::Error::other(error)),
        _ => Err(io::Error::other("a task of the DNS service exited")),
    }
}

fn prepared(packets: std::net::UdpSocket) -> io::Result<UdpSocket> {
    packets.set_nonblocking(true)?;
    SockRef::from(&packets).set_recv_buffer_size(UDP_RECEIVE_BYTES)?;
    UdpSocket::from_std(packets)
}

fn named(address: SocketAddr, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{address} is not available: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// More than the kernel's usual buffer holds.
    const WAITING: usize = 400;

    #[tokio::test]
    async fn questions_wait_while_the_service_is_held_up() {
        let packets = prepared(std::net::UdpSocket::bind("127.0.0.1:0").unwrap()).unwrap();
        let client = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        client.connect(packets.local_addr().unwrap()).await.unwrap();
        for _ in 0..WAITING {
            client.send(&[0; 60]).await.unwrap();
        }
        packets.readable().await.unwrap();
        let received = std::iter::from_fn(|| packets.try_recv(&mut [0; 60]).ok()).count();
        assert_eq!(received, WAITING);
    }
}
