//! A small TCP balancer for API servers: hands each connection to a master whose `/readyz` answers 200; if no master
//! is ready (quorum is lost), to a master that answers at all and so can serve from memory. Connections to a master
//! that is lost, or is not ready while another is, are cut, so that clients come back through a better one. A master
//! of another cluster than most masters gets no connection.

mod check;
mod clients;
mod forward;
mod health;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use keelstone_env::{BoxedIo, ClientTls, Env, Net};
use keelstone_probe::split;
use tokio::{sync::watch, time::timeout};
use tokio_util::io::InspectReader;

use self::{
    clients::Clients,
    health::{Clusters, Health, Healths},
};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Serves at `listen` until the process ends. `addresses` are the masters' API servers as `host:port`, and `ca` their CA in PEM.
///
/// # Errors
/// If the address cannot be listened on, or the CA cannot be read.
pub async fn run(env: Env, listen: &str, addresses: Vec<String>, ca: String) -> io::Result<()> {
    let tls = env.tls().client(&ClientTls { ca, identity: None, alpn: vec!["http/1.1".into()] })?;
    let listener = env.net().bind(listen).await?;
    let masters = Arc::new(Masters::new(env.net().clone(), &addresses));
    for master in addresses {
        env.spawn(check::forever(masters.clone(), tls.clone(), master));
    }
    let mut turn = 0_usize;
    loop {
        let (io, _) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::info!(%error, "a connection could not be accepted");
                tokio::time::sleep(Duration::from_millis(10)).await;
                continue;
            }
        };
        turn = turn.wrapping_add(1);
        env.spawn(forward::forward(masters.clone(), io, turn));
    }
}

/// What checks and connections know of the masters.
struct Masters {
    net: Arc<dyn Net>,
    healths: watch::Sender<Healths>,
    clusters: Clusters,
    clients: Clients,
    /// For each master, whether it has sent a byte, on any connection, since its check last asked.
    heard: BTreeMap<String, Arc<AtomicBool>>,
}

impl Masters {
    fn new(net: Arc<dyn Net>, addresses: &[String]) -> Self {
        Self {
            net,
            healths: watch::Sender::new(addresses.iter().map(|master| (master.clone(), Health::Silent)).collect()),
            clusters: Clusters::new(addresses),
            clients: Clients::new(),
            heard: addresses.iter().map(|master| (master.clone(), Arc::default())).collect(),
        }
    }

    /// A connection to `master` whose incoming bytes count as signs of life.
    async fn connect(&self, master: &str) -> io::Result<BoxedIo> {
        let (host, port) = split(master)?;
        let io = timeout(CONNECT_TIMEOUT, self.net.connect(host, port)).await??;
        let heard = self.heard[master].clone();
        Ok(Box::new(InspectReader::new(io, move |bytes| {
            if !bytes.is_empty() {
                heard.store(true, Ordering::Relaxed);
            }
        })))
    }
}
