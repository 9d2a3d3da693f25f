//! A worker's end: it finds the masters that cannot dial it, and keeps idle connections to them.

use std::{
    collections::BTreeMap,
    io::{self, ErrorKind},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use keelstone_env::{BoxedIo, Env, bug::LifecycleBug};
use tokio::{
    io::{AsyncWriteExt, copy_bidirectional},
    sync::{Semaphore, oneshot, watch},
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use super::{CONNECTED, FAILED, IDLE_CONNECTIONS, IDLE_TIME_MAX, OPEN_TIME_MAX, REFUSED, REPLACE_AFTER, owner_of};
use crate::{
    Error, RETRY_PAUSE,
    protocol::{self, CALL_BYTES_MAX, Call},
    worker::Known,
};

/// The connections of all masters to one worker, idle or in use. At the limit, masters' calls wait and then fail.
pub(super) const CONNECTIONS_MAX: usize = 2_048;
/// How often a master is asked again whether it can dial this worker, and how soon if it has not answered.
const ASK_INTERVAL: Duration = Duration::from_secs(120);
const ASK_RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Follows the list of masters for as long as the worker's keys are followed. The agent listens on `port`.
pub(crate) async fn keep_tunnels(env: Env, mut known: watch::Receiver<Known>, port: u16) {
    let (seats, mut links) = (Arc::new(Semaphore::new(CONNECTIONS_MAX)), BTreeMap::new());
    loop {
        let masters: Vec<IpAddr> =
            known.borrow_and_update().view.settings.plan.masters.iter().map(|master| master.address).collect();
        links.retain(|address, _| masters.contains(address));
        for master in masters {
            let link = || Link { env: env.clone(), master, known: known.clone(), seats: Arc::clone(&seats) };
            links.entry(master).or_insert_with(|| AbortOnDropHandle::new(env.spawn(link().keep(port))));
        }
        if LifecycleBug::FixedTunnels.is_planted() {
            return std::future::pending().await;
        }
        if known.changed().await.is_err() {
            return;
        }
    }
}

/// The way to one master.
#[derive(Clone)]
pub(super) struct Link {
    pub env: Env,
    pub master: IpAddr,
    pub known: watch::Receiver<Known>,
    pub seats: Arc<Semaphore>,
}

impl Link {
    async fn keep(self, port: u16) {
        let (host, mut tunnel) = (self.master.to_string(), None);
        loop {
            let Known { who, view, .. } = self.known.borrow().clone();
            let reaches = protocol::call(&self.env, &host, Some(&view.authorities), &Call::Reach { who, port }).await;
            match reaches {
                Ok(true) => tunnel = None,
                Ok(false) if tunnel.is_none() => {
                    tracing::info!(master = host, "the master cannot dial this worker: opening a tunnel");
                    let slots = join_all((0..IDLE_CONNECTIONS).map(|_| self.clone().keep_one_idle()));
                    tunnel = Some(AbortOnDropHandle::new(self.env.spawn(slots)));
                }
                Ok(false) | Err(_) => {}
            }
            sleep(if reaches.is_ok() { ASK_INTERVAL } else { ASK_RETRY_PAUSE }).await;
        }
    }

    async fn keep_one_idle(self) {
        while let Ok(seat) = Arc::clone(&self.seats).acquire_owned().await {
            let (taken, is_taken) = oneshot::channel();
            let link = self.clone();
            // A call in progress outlives this task.
            self.env.spawn(async move {
                let served = async { link.serve(link.offer().await?, taken).await };
                if let Err(error) = served.await {
                    tracing::debug!(master = %link.master, %error, "a connection of the tunnel has ended");
                }
                drop(seat);
            });
            if let Ok(Err(_)) = timeout(REPLACE_AFTER, is_taken).await {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    async fn offer(&self) -> io::Result<BoxedIo> {
        let Known { who, view, .. } = self.known.borrow().clone();
        let connected = protocol::connect(&self.env, &self.master.to_string(), Some(&view.authorities)).await;
        let mut io = connected.map_err(io::Error::other)?;
        protocol::send(&mut io, &Call::Tunnel { who }).await?;
        Ok(io)
    }

    /// Waits until the master takes the connection, and then carries its call.
    pub async fn serve(&self, mut io: BoxedIo, taken: oneshot::Sender<()>) -> io::Result<()> {
        let order: Result<SocketAddr, Error> =
            timeout(IDLE_TIME_MAX, protocol::receive(&mut io, CALL_BYTES_MAX)).await??;
        let target = order.map_err(io::Error::other)?;
        let _ = taken.send(());
        let dialled = self.dial(target).await;
        let outcome = match &dialled {
            Ok(_) => CONNECTED,
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => REFUSED,
            Err(_) => FAILED,
        };
        io.write_u8(outcome).await?;
        io.flush().await?;
        copy_bidirectional(&mut io, &mut dialled?).await.map(drop)
    }

    /// The tunnel is no way into the rest of the worker's private network.
    async fn dial(&self, target: SocketAddr) -> io::Result<BoxedIo> {
        let is_own = {
            let known = self.known.borrow();
            owner_of(&known.view.settings.plan, target.ip()) == Some(&known.who.machine.name)
        };
        if !is_own {
            return Err(io::Error::other(format!("{target} is neither this worker nor one of its pods")));
        }
        timeout(OPEN_TIME_MAX, self.env.net().connect(&target.ip().to_string(), target.port())).await?
    }
}
