//! A network on which hosts are reached by IP addresses that can change, and by floating addresses that move between them.

use std::{
    collections::BTreeMap,
    io::{self, ErrorKind},
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use async_trait::async_trait;
use keelstone_env::{BoxedIo, Listener, Net};

use crate::net::{REFUSAL_TIME, SimNet};

/// How long Linux asks for an address that nobody has.
const UNREACHABLE_TIME: Duration = Duration::from_secs(3);

/// How a host answers connections. Idle hosts run no software in the simulation, so they cost nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// Nobody answers.
    Off,
    /// Every port refuses.
    Idle,
    /// Its listeners answer.
    Serving,
}

/// The addresses of all hosts. Clones share them.
#[derive(Clone, Default)]
pub struct Lan(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    hosts: BTreeMap<String, (IpAddr, Presence)>,
    /// The holder of each floating address.
    floating: BTreeMap<IpAddr, String>,
    /// Hosts that run a second process of another host, and so have that host's address.
    guests: BTreeMap<String, String>,
    /// Hosts behind NAT, each with the only other host that can dial it.
    hidden: BTreeMap<String, String>,
}

impl Lan {
    /// Gives an idle host this address, in place of its last one.
    pub fn attach(&self, host: &str, address: IpAddr) {
        self.state().hosts.insert(host.to_owned(), (address, Presence::Idle));
    }

    /// # Panics
    /// If the host is not attached.
    pub fn address(&self, host: &str) -> IpAddr {
        self.state().hosts[host].0
    }

    /// The host also loses its floating addresses, unless it serves.
    pub fn set_presence(&self, host: &str, presence: Presence) {
        let mut state = self.state();
        state.hosts.entry(host.to_owned()).and_modify(|(_, own)| *own = presence);
        state.floating.retain(|_, holder| holder != host || presence == Presence::Serving);
    }

    /// Puts `host` behind NAT, together with `neighbour`. It can still dial all others.
    pub fn hide(&self, host: &str, neighbour: &str) {
        self.state().hidden.insert(host.to_owned(), neighbour.to_owned());
    }

    /// New connections to `address` lead to `host`. Established ones stay where they are.
    pub fn float(&self, address: IpAddr, host: &str) {
        self.state().floating.insert(address, host.to_owned());
    }

    /// The host to which an address leads.
    pub fn host_at(&self, address: IpAddr) -> Option<String> {
        let state = self.state();
        let owner = state.hosts.iter().find(|(_, (own, presence))| *own == address && *presence != Presence::Off);
        owner.map(|(name, _)| name).or(state.floating.get(&address)).cloned()
    }

    /// The network of a process of `host` that the simulation runs on `runs_on`.
    pub(crate) fn net(&self, host: &str, runs_on: &str, inner: SimNet) -> LanNet {
        self.state().guests.insert(runs_on.to_owned(), host.to_owned());
        LanNet { lan: self.clone(), host: host.to_owned(), inner }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic while the addresses are locked")
    }
}

pub(crate) struct LanNet {
    lan: Lan,
    host: String,
    inner: SimNet,
}

#[async_trait]
impl Net for LanNet {
    async fn connect(&self, host: &str, port: u16) -> io::Result<BoxedIo> {
        let address: IpAddr = host.parse().map_err(|_| io::Error::other(format!("{host} is no known name")))?;
        let target = if address.is_loopback() { Some(self.host.clone()) } else { self.lan.host_at(address) };
        let is_visible = |target: &String| {
            *target == self.host || self.lan.state().hidden.get(target).is_none_or(|neighbour| *neighbour == self.host)
        };
        let Some(target) = target.filter(is_visible) else {
            tokio::time::sleep(UNREACHABLE_TIME).await;
            return Err(ErrorKind::HostUnreachable.into());
        };
        if self.lan.state().hosts[&target].1 != Presence::Serving {
            tokio::time::sleep(REFUSAL_TIME).await;
            return Err(ErrorKind::ConnectionRefused.into());
        }
        self.inner.connect(&target, port).await
    }

    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let wanted: SocketAddr = address.parse().map_err(|_| io::Error::from(ErrorKind::InvalidInput))?;
        let ip = wanted.ip();
        if !ip.is_unspecified() && !ip.is_loopback() && ip != self.lan.address(&self.host) {
            return Err(ErrorKind::AddrNotAvailable.into());
        }
        Ok(Box::new(LanListener { lan: self.lan.clone(), ip, inner: self.inner.bind(address).await? }))
    }
}

struct LanListener {
    lan: Lan,
    ip: IpAddr,
    inner: Box<dyn Listener>,
}

#[async_trait]
impl Listener for LanListener {
    async fn accept(&self) -> io::Result<(BoxedIo, String)> {
        let (io, peer) = self.inner.accept().await?;
        let mut peer: SocketAddr = peer.parse().map_err(io::Error::other)?;
        let host = turmoil::reverse_lookup(peer.ip()).and_then(|name| self.lan.state().guests.get(&name).cloned());
        peer.set_ip(host.map_or(peer.ip(), |host| self.lan.address(&host)));
        Ok((io, peer.to_string()))
    }

    fn port(&self) -> u16 {
        self.inner.port()
    }

    fn address(&self) -> String {
        SocketAddr::new(self.ip, self.port()).to_string()
    }
}
