//! A master's end: a network on which the addresses of some workers lead through their idle connections.

use std::{
    collections::{BTreeMap, VecDeque},
    io::{self, ErrorKind},
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use keelstone_env::{BoxedIo, ClientTls, Env, Listener, Net};
use tokio::{
    io::AsyncReadExt,
    sync::{Notify, watch},
    time::{Instant, timeout},
};

use super::{CONNECTED, IDLE_CONNECTIONS, OPEN_TIME_MAX, REFUSED, USABLE_TIME, owner_of};
use crate::{
    Error, Identity, Role,
    pki::{Authority, subjects},
    protocol,
    record::Record,
    refuse,
};

/// The idle connections that are kept of one worker, with those that it is replacing. The oldest is closed.
pub(super) const PARKED_MAX: usize = 4 * IDLE_CONNECTIONS;
/// How long an agent has to answer a direct dial.
const REACH_TIME_MAX: Duration = Duration::from_secs(3);

/// The workers that have opened tunnels to this master. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Tunnels(Arc<Shared>);

#[derive(Default)]
struct Shared {
    records: OnceLock<watch::Receiver<Record>>,
    /// By the workers' names. A line stays when its worker falls silent: another machine may have the same private address.
    lines: Mutex<BTreeMap<String, Line>>,
    parked: Notify,
}

struct Line {
    who: Identity,
    idle: VecDeque<(Instant, BoxedIo)>,
    /// The worker has closed its newest connection: its machine lives, and its agent does not run.
    is_closed: bool,
}

impl Tunnels {
    /// `env`, with connections through the tunnels where there are any.
    pub fn env(&self, env: &Env) -> Env {
        env.with_net(Arc::new(TunnelNet { tunnels: self.clone(), direct: env.clone() }))
    }

    /// The record says which addresses each worker has. No tunnel is accepted before.
    pub fn follow(&self, records: watch::Receiver<Record>) {
        self.0.records.get_or_init(|| records);
    }

    fn lines(&self) -> MutexGuard<'_, BTreeMap<String, Line>> {
        self.0.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `with` on the record, if `who` is one of its workers.
    fn as_worker<T>(&self, who: &Identity, with: impl FnOnce(&Record) -> T) -> Result<T, Error> {
        match self.0.records.get().map(watch::Receiver::borrow) {
            Some(record) if who.role == Role::Worker && record.knows(who) => Ok(with(&record)),
            _ => refuse(format!("{} is not a worker of this cluster", who.machine.name)),
        }
    }

    /// Whether this master can dial the worker's agent. If so, it no longer uses the worker's tunnel.
    pub async fn reaches(&self, direct: &Env, who: &Identity, port: u16) -> Result<bool, Error> {
        let ca = self.as_worker(who, |record| record.keys.bundle(Authority::Api))?;
        let (name, host) = (&who.machine.name, who.machine.address.to_string());
        let handshake = async {
            let tls = direct.tls().client(&ClientTls { ca, ..ClientTls::default() })?;
            tls.connect(direct.net().connect(&host, port).await?, &host).await
        };
        let peer = timeout(REACH_TIME_MAX, handshake).await.ok().and_then(|session| session.ok()?.peer);
        let reaches = peer.is_some_and(|peer| peer.common_name == subjects::node(name).common_name);
        if reaches && self.lines().remove(name).is_some() {
            tracing::info!(worker = name, "this master dials the worker directly again");
        }
        Ok(reaches)
    }

    pub fn admits(&self, who: &Identity) -> Result<(), Error> {
        self.as_worker(who, |_| ())
    }

    /// Keeps an idle connection of a worker that was admitted.
    pub fn park(&self, who: Identity, io: BoxedIo, now: Instant) {
        let mut lines = self.lines();
        let line = lines.entry(who.machine.name.clone()).or_insert_with_key(|worker| {
            tracing::info!(worker, "this master cannot dial the worker, and uses its tunnel");
            Line { who: who.clone(), idle: VecDeque::new(), is_closed: false }
        });
        if line.who != who {
            (line.who, line.idle) = (who, VecDeque::new());
        }
        line.is_closed = false;
        line.idle.retain(|(since, _)| now - *since < USABLE_TIME);
        line.idle.push_back((now, io));
        if line.idle.len() > PARKED_MAX {
            line.idle.pop_front();
        }
        self.0.parked.notify_waiters();
    }

    /// The worker whose tunnel leads to this address. A machine that was removed gets nothing, even if its name is in use again.
    fn owner(&self, address: IpAddr) -> Option<String> {
        if self.lines().is_empty() {
            return None;
        }
        let record = self.0.records.get()?.borrow();
        let name = owner_of(&record.settings.plan, address)?;
        let mut lines = self.lines();
        if !record.knows(&lines.get(name)?.who) {
            lines.remove(name);
            return None;
        }
        Some(name.to_owned())
    }

    async fn open(&self, worker: &str, target: SocketAddr) -> io::Result<BoxedIo> {
        loop {
            let parked = self.0.parked.notified();
            let Some(mut io) = self.take(worker)? else {
                parked.await;
                continue;
            };
            let order = async {
                protocol::send(&mut io, &Ok::<_, Error>(target)).await?;
                io.read_u8().await
            };
            match order.await {
                Ok(CONNECTED) => return Ok(io),
                Ok(REFUSED) => return Err(ErrorKind::ConnectionRefused.into()),
                Ok(_) => return Err(io::Error::other(format!("{worker} cannot connect to {target}"))),
                Err(_) => self.lines().get_mut(worker).into_iter().for_each(|line| line.is_closed = true),
            }
        }
    }

    /// The newest connection, which is the most likely to work. `None`: wait for one.
    fn take(&self, worker: &str) -> io::Result<Option<BoxedIo>> {
        let mut lines = self.lines();
        let line = lines.get_mut(worker).ok_or_else(|| io::Error::other(format!("{worker} has closed its tunnel")))?;
        match line.idle.pop_back().filter(|(since, _)| since.elapsed() < USABLE_TIME) {
            None if line.is_closed => Err(io::Error::new(
                ErrorKind::ConnectionRefused,
                format!("the agent of {worker} has closed its tunnel"),
            )),
            found => Ok(found.map(|(_, io)| io)),
        }
    }
}

struct TunnelNet {
    tunnels: Tunnels,
    direct: Env,
}

#[async_trait]
impl Net for TunnelNet {
    /// Fails as a direct connection would, so that a dead machine and a stopped agent are still told apart.
    async fn connect(&self, host: &str, port: u16) -> io::Result<BoxedIo> {
        let address = host.parse::<IpAddr>().ok();
        let Some((worker, address)) = address.and_then(|address| self.tunnels.owner(address)).zip(address) else {
            return self.direct.net().connect(host, port).await;
        };
        let silent = || io::Error::new(ErrorKind::HostUnreachable, format!("the tunnel of {worker} does not answer"));
        timeout(OPEN_TIME_MAX, self.tunnels.open(&worker, SocketAddr::new(address, port)))
            .await
            .map_err(|_| silent())?
    }

    async fn connect_unix(&self, path: &Path) -> io::Result<BoxedIo> {
        self.direct.net().connect_unix(path).await
    }

    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.direct.net().bind(address).await
    }
}
