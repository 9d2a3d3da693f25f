//! `keelstone server --virtual-ip`: one address for the API, which one master holds at a time.
//!
//! The store's leader takes the address as soon as it is ready. The holder's announcements to its neighbours are also its
//! heartbeat: any other holder that hears one gives way, and when there has been none for a while another master stands
//! in, a ready one sooner than one without a quorum. So the masters agree on the very network where a conflict would matter,
//! and need neither the store nor a port for it. `claim` decides; `listener` serves.
#![allow(clippy::disallowed_methods)] // only a real machine has interfaces

mod claim;
mod listener;

use std::{
    convert::Infallible,
    io,
    net::{IpAddr, ToSocketAddrs},
    sync::Arc,
    time::Duration,
};

use keelstone_env::Env;
use keelstone_master::Master;
use keelstone_proxy::announce::FloatingAddress;
use tokio::time::{sleep, timeout};

use self::{
    claim::{BURST_INTERVAL, Claim, Fitness, JITTER_MAX, LIFETIME_S, Step},
    listener::{Connections, WithVirtualIp},
};

/// A master whose readiness checks take longer counts as not ready, for this round.
const READINESS_TIME_MAX: Duration = Duration::from_millis(500);
/// The time for closed connections to tell their clients, which they can only while the address is here.
const CLOSING_TIME: Duration = Duration::from_millis(100);
/// The pause after the kernel has refused something.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Reads the flag's value.
pub fn parse(text: &str) -> Result<IpAddr, String> {
    let address = text.parse::<IpAddr>().map_err(|_| "expected an IP address, without a port or a prefix length")?;
    let address = address.to_canonical();
    let is_special = match address {
        IpAddr::V4(address) => address.is_broadcast(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    match is_special || address.is_unspecified() || address.is_loopback() || address.is_multicast() {
        true => Err("expected an unused address of the masters' network".into()),
        false => Ok(address),
    }
}

pub struct VirtualIp {
    env: Env,
    address: IpAddr,
    /// The API server's listen address, and the IP addresses that it stands for.
    listen: String,
    own: Vec<IpAddr>,
    floating: Arc<FloatingAddress>,
    connections: Connections,
}

impl VirtualIp {
    /// Checks that this machine can hold the address. `masters` are the other API servers, as `host:port`.
    pub fn open(env: &Env, address: IpAddr, listen: &str, masters: &[String]) -> Result<Self, String> {
        let refused = |why: &str| format!("--virtual-ip {address}: {why}");
        if masters.iter().any(|master| master.parse::<std::net::SocketAddr>().is_ok_and(|at| at.ip() == address)) {
            return Err(refused("it is a master's own address: choose an unused one"));
        }
        let own: Vec<IpAddr> = listen.to_socket_addrs().into_iter().flatten().map(|at| at.ip()).collect();
        let floating = FloatingAddress::open(address, &own).map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => refused("it needs root, or CAP_NET_ADMIN and CAP_NET_RAW"),
            _ => refused(&error.to_string()),
        })?;
        let (floating, connections) = (Arc::new(floating), Connections::default());
        Ok(Self { env: env.clone(), address, listen: listen.to_owned(), own, floating, connections })
    }

    /// The environment for the master's API server, in which it listens at the virtual IP too.
    pub fn listening(&self) -> Env {
        let (net, own, connections) = (self.env.net().clone(), self.listen.clone(), self.connections.clone());
        self.env.with_net(Arc::new(WithVirtualIp { net, own, address: self.address, connections }))
    }

    /// Holds the address whenever it is this master's turn. When this future is dropped, the announcements end, but the
    /// address stays for its lifetime: a master that stops still needs it to tell its clients.
    pub async fn keep(&mut self, master: &Master) -> Infallible {
        let mut told = String::new();
        loop {
            // What an earlier process, or an earlier turn of this loop, has left.
            self.release().await;
            let Err(error) = self.take_turns(master).await;
            if told != error.to_string() {
                told = error.to_string();
                tracing::warn!(%error, address = %self.address, "this master cannot hold the virtual IP");
            }
            sleep(RETRY_PAUSE).await;
            // The interface may have been made anew.
            let (address, own) = (self.address, self.own.clone());
            if let Ok(floating) = self.env.offload(move || FloatingAddress::open(address, &own)).await {
                self.floating = Arc::new(floating);
            }
        }
    }

    /// Removes the address, if it is here.
    pub async fn release(&self) {
        if let Err(error) = self.kernel(FloatingAddress::release).await {
            tracing::debug!(%error, "failed to remove the virtual IP; it will expire");
        }
    }

    async fn take_turns(&self, master: &Master) -> io::Result<Infallible> {
        let mut status = master.store().raft().status_watch();
        let (mut claim, mut last_leader) = (Claim::new(self.env.now()), None);
        let jitter = || JITTER_MAX * u32::try_from(self.env.random().below(1_000)).unwrap_or_default() / 1_000;
        loop {
            let (is_leader, leader) = {
                let status = status.borrow_and_update();
                (status.is_leader(), status.leader.map(|id| (id, status.term)))
            };
            let fitness = match !is_leader && claim.is_settled(self.env.now()) {
                true => Fitness::Alive,
                false => tokio::select! {
                    biased;
                    fitness = self.fitness(master) => fitness?,
                    Ok(_) = status.wait_for(|status| status.is_leader()), if !is_leader => continue,
                },
            };
            let (rival, was_held) = (self.floating.rival(), claim.is_held());
            let step = claim.step(self.env.now(), fitness, rival.is_some(), jitter());
            // After the step, whose rival may have been the last leader.
            if leader.is_some() && std::mem::replace(&mut last_leader, leader) != leader {
                claim.expect_leader(self.env.now());
            }
            self.carry_out(&step).await?;
            let (address, rival) = (self.address, rival.map(|mac| mac.map(|byte| format!("{byte:02x}")).join(":")));
            match (was_held, claim.is_held(), &rival) {
                (false, true, _) => {
                    tracing::info!(%address, interface = self.floating.interface(), ?fitness, "this master holds the virtual IP")
                }
                (true, false, _) => {
                    tracing::info!(%address, rival, ?fitness, "this master has released the virtual IP")
                }
                (true, true, Some(_)) => {
                    tracing::warn!(%address, rival, "another machine announces the virtual IP too")
                }
                _ => {}
            }
            tokio::select! {
                biased;
                Ok(()) = status.changed() => {}
                () = sleep(BURST_INTERVAL) => {}
            }
        }
    }

    async fn fitness(&self, master: &Master) -> io::Result<Fitness> {
        let raft = master.store().raft();
        // A leader that is cut off goes on calling itself one, and stays ready for several election time-outs.
        let is_ready = async { master.api().is_ready().await && raft.hears_leader() };
        Ok(match timeout(READINESS_TIME_MAX, is_ready).await {
            Ok(true) if raft.status().is_leader() => Fitness::Leader,
            Ok(true) => Fitness::Ready,
            _ if self.kernel(FloatingAddress::has_carrier).await? => Fitness::Alive,
            _ => Fitness::Unplugged,
        })
    }

    async fn carry_out(&self, step: &Step) -> io::Result<()> {
        if step.hold {
            self.kernel(|floating| floating.hold(LIFETIME_S)).await?;
        }
        if step.announce {
            // A full queue or a lost carrier is no reason to let go: the next round decides.
            if let Err(error) = self.kernel(FloatingAddress::announce).await {
                tracing::debug!(%error, "the virtual IP was not announced");
            }
        }
        if step.release {
            // A client that only listens, as a watch does, would not notice that the address has moved.
            self.connections.close();
            sleep(CLOSING_TIME).await;
            self.kernel(FloatingAddress::release).await?;
        }
        Ok(())
    }

    async fn kernel<T: Send + 'static>(&self, call: fn(&FloatingAddress) -> io::Result<T>) -> io::Result<T> {
        let floating = self.floating.clone();
        self.env.offload(move || call(&floating)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_that_a_machine_can_have_is_taken() {
        assert_eq!(
            ["10.0.0.9", "fd00::9", "::ffff:10.0.0.9"].map(|text| parse(text).unwrap().to_string()),
            ["10.0.0.9", "fd00::9", "10.0.0.9"]
        );
        for wrong in
            ["", "10.0.0.9/24", "10.0.0.9:6443", "0.0.0.0", "127.0.0.1", "224.0.0.1", "255.255.255.255", "fe80::1"]
        {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
