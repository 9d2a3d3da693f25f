//! Pure: how packets get from this machine to the pods of each other machine.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv6Addr, SocketAddr},
};

use ipnet::IpNet;
use sha2::{Digest, Sha256};

use super::{
    keys::Key,
    machines::{Machines, Peer, overlaps},
};
use crate::{
    Family,
    constants::{ETHERNET_MTU, TUNNEL_MTU_MIN, WIREGUARD_PORT},
};

/// What the kernel knows about the machines' own network.
#[derive(Clone, Debug, Default)]
pub struct Underlay {
    /// The addresses by which others know this machine, as far as its interfaces have them.
    pub sources: Vec<IpAddr>,
    /// The way to each address of a peer that has one.
    pub paths: BTreeMap<IpAddr, Path>,
}

#[derive(Clone, Copy, Debug)]
pub struct Path {
    /// No router is in between.
    pub is_on_link: bool,
    pub mtu: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Device {
    Vxlan(Family),
    WireGuard,
}

impl Device {
    pub const ALL: [Self; 3] = [Self::Vxlan(Family::V4), Self::Vxlan(Family::V6), Self::WireGuard];

    pub fn name(self) -> &'static str {
        match self {
            Self::Vxlan(Family::V4) => "keelstone-vx4",
            Self::Vxlan(Family::V6) => "keelstone-vx6",
            Self::WireGuard => super::WIREGUARD_DEVICE,
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|device| device.name() == name)
    }

    /// The bytes that it adds to a packet for a machine of this family.
    fn overhead(self, outer: Family) -> u32 {
        let ip = if outer == Family::V4 { 20 } else { 40 };
        ip + 8 + if self == Self::WireGuard { 32 } else { 8 + 14 }
    }
}

/// The purpose of a route. Routes of different kinds to one range do not replace each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Refuses the packets that no other route takes, which would otherwise leave by the default route.
    Closed,
    /// Leads to the pods of a node.
    Pods,
    /// Leads to a machine itself, but only within connections that it has opened through a tunnel. A router would drop
    /// these replies, because they have a pod's address.
    Replies,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hop {
    pub gateway: Option<IpAddr>,
    /// The device, and the source address of this machine's own packets.
    pub tunnel: Option<(Device, IpAddr)>,
}

pub type Routes = BTreeMap<(Kind, IpNet), Hop>;

/// The tunnel of one address family.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tunnel {
    pub device: Device,
    pub source: IpAddr,
    /// The machines at its other ends.
    pub peers: BTreeSet<IpAddr>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WireGuardPeer {
    pub endpoint: Option<SocketAddr>,
    /// The addresses that it receives for, and may send from.
    pub allowed: BTreeSet<IpNet>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub routes: Routes,
    pub tunnels: BTreeMap<Family, Tunnel>,
    /// Each device with its MTU.
    pub devices: BTreeMap<Device, u32>,
    pub wireguard: BTreeMap<Key, WireGuardPeer>,
    /// The Nodes that need a tunnel and get none: they have no key, or this machine has no address.
    pub cut_off: BTreeSet<String>,
}

impl Plan {
    /// Direct routes to the machines on the same link, and VXLAN to the others.
    pub fn plain(machines: &Machines, underlay: &Underlay) -> Self {
        let mut plan = Self::default();
        for (peer, family, address) in pairs(machines) {
            // Without any path, the kernel refuses the direct route and says why.
            let Some(path) = underlay.paths.get(&address).filter(|path| !path.is_on_link) else {
                plan.route(peer, family, Hop { gateway: Some(address), tunnel: None });
                continue;
            };
            let Some(source) = underlay.source(family) else {
                plan.cut_off.extend(underlay.sources.is_empty().then(|| peer.name.clone()));
                continue;
            };
            let device = Device::Vxlan(family);
            let hop = Hop { gateway: Some(gateway(address)), tunnel: Some((device, source)) };
            plan.route(peer, family, hop);
            plan.routes.insert((Kind::Replies, address.into()), hop);
            plan.tunnel(device, source).peers.insert(address);
            plan.fit(device, family, path.mtu);
        }
        plan
    }

    /// WireGuard to all machines that have a key, and no other way to any pod of `cluster`.
    pub fn encrypted(machines: &Machines, underlay: &Underlay, cluster: &[IpNet]) -> Self {
        let device = Device::WireGuard;
        let uncovered = machines.ranges().filter(|range| !cluster.iter().any(|all| all.contains(*range)));
        let mut plan = Self { routes: closed(cluster.iter().chain(uncovered)), ..Self::default() };
        let mut taken: BTreeSet<IpNet> = machines.ranges().copied().collect();
        for source in Family::ALL.into_iter().filter_map(|family| underlay.source(family)) {
            plan.tunnel(device, source);
        }
        for (peer, family, address) in pairs(machines) {
            let (Some(key), Some(source)) = (peer.key, underlay.source(family)) else {
                let is_lost = !peer.ranges.is_empty() && (peer.key.is_none() || underlay.sources.is_empty());
                plan.cut_off.extend(is_lost.then(|| peer.name.clone()));
                continue;
            };
            let hop = Hop { gateway: None, tunnel: Some((device, source)) };
            plan.route(peer, family, hop);
            let mut allowed: Vec<IpNet> = of_family(&peer.ranges, family).collect();
            // A Node chooses its address itself. It must not get the packets for a pod, a master or an older Node.
            if !overlaps(&taken, &address.into()) {
                taken.insert(address.into());
                allowed.push(address.into());
                plan.routes.insert((Kind::Replies, address.into()), hop);
                plan.tunnel(device, source).peers.insert(address);
            }
            let entry = plan.wireguard.entry(key).or_default();
            entry.allowed.extend(allowed);
            if entry.endpoint.is_none() {
                entry.endpoint = Some(SocketAddr::new(address, WIREGUARD_PORT));
                plan.fit(device, family, underlay.paths.get(&address).map_or(ETHERNET_MTU, |path| path.mtu));
            }
        }
        // The device holds the key, which peers need before they can be any.
        plan.devices.entry(device).or_insert(TUNNEL_MTU_MIN);
        plan
    }

    /// Leaves out a device that cannot be used, and all that depends on it.
    pub fn give_up(&mut self, device: Device) {
        self.devices.remove(&device);
        self.tunnels.retain(|_, tunnel| tunnel.device != device);
        self.routes.retain(|_, hop| hop.tunnel.is_none_or(|(used, _)| used != device));
    }

    fn route(&mut self, peer: &Peer, family: Family, hop: Hop) {
        self.routes.extend(of_family(&peer.ranges, family).map(|range| ((Kind::Pods, range), hop)));
    }

    fn tunnel(&mut self, device: Device, source: IpAddr) -> &mut Tunnel {
        self.tunnels.entry(Family::of(&source)).or_insert(Tunnel { device, source, peers: BTreeSet::new() })
    }

    /// Makes the packets of a device fit into a path.
    fn fit(&mut self, device: Device, outer: Family, path_mtu: u32) {
        let mtu = path_mtu.saturating_sub(device.overhead(outer)).max(TUNNEL_MTU_MIN);
        self.devices.entry(device).and_modify(|least| *least = mtu.min(*least)).or_insert(mtu);
    }
}

impl Underlay {
    fn source(&self, family: Family) -> Option<IpAddr> {
        self.sources.iter().copied().find(|address| family.has(address))
    }
}

/// Each peer with its address, in each family in which it or this machine has pods. The peer comes to the same result.
fn pairs(machines: &Machines) -> impl Iterator<Item = (&Peer, Family, IpAddr)> {
    let all = machines.peers.iter().flat_map(|peer| Family::ALL.map(|family| (peer, family)));
    all.filter(|(peer, family)| machines.has_pods(*family) || of_family(&peer.ranges, *family).next().is_some())
        .filter_map(|(peer, family)| Some((peer, family, peer.address(family)?)))
}

fn of_family(ranges: &[IpNet], family: Family) -> impl Iterator<Item = IpNet> + '_ {
    ranges.iter().copied().filter(move |range| family.has(&range.addr()))
}

pub fn closed<'r>(ranges: impl IntoIterator<Item = &'r IpNet>) -> Routes {
    ranges.into_iter().map(|range| ((Kind::Closed, range.trunc()), Hop::default())).collect()
}

/// The hardware address of a machine's VXLAN device. It follows from the machine's address, so it is not published.
pub fn mac(machine: IpAddr) -> String {
    let bytes: Vec<String> = identifier(machine).iter().map(|byte| format!("{byte:02x}")).collect();
    format!("02:{}", bytes.join(":"))
}

/// The next hop that stands for a machine on a VXLAN device. For IPv6, the kernel refuses an address that has a route
/// through another device.
pub fn gateway(machine: IpAddr) -> IpAddr {
    if machine.is_ipv4() {
        return machine;
    }
    let mut octets = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0).octets();
    octets[11..].copy_from_slice(&identifier(machine));
    octets.into()
}

fn identifier(machine: IpAddr) -> [u8; 5] {
    let mut bytes = [0; 5];
    match machine {
        IpAddr::V4(address) => bytes[1..].copy_from_slice(&address.octets()),
        IpAddr::V6(address) => bytes.copy_from_slice(&Sha256::digest(address.octets())[..5]),
    }
    bytes
}
