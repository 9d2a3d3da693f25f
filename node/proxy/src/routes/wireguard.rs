//! The kernel's WireGuard device, over generic netlink (linux/wireguard.h). All calls block.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
};

use ipnet::IpNet;

use super::{
    keys::Key,
    plan::{Device, WireGuardPeer},
};
use crate::{
    constants::{WIREGUARD_KEEPALIVE_S, WIREGUARD_PORT},
    netlink::{ACKNOWLEDGE, DUMP, NESTED, Netlink, attribute, each, find, number, socket_family},
};

/// Headers of requests: the command and the version.
const GET_FAMILY: [u8; 4] = [libc::CTRL_CMD_GETFAMILY as u8, 1, 0, 0];
const GET_DEVICE: [u8; 4] = [0, 1, 0, 0];
const SET_DEVICE: [u8; 4] = [1, 1, 0, 0];

const DEVICE_NAME: u16 = 2;
const DEVICE_PRIVATE_KEY: u16 = 3;
const DEVICE_PUBLIC_KEY: u16 = 4;
const DEVICE_PORT: u16 = 6;
const DEVICE_PEERS: u16 = 8;
const PEER_KEY: u16 = 1;
const PEER_FLAGS: u16 = 3;
const PEER_ENDPOINT: u16 = 4;
const PEER_KEEPALIVE: u16 = 5;
const PEER_ALLOWED: u16 = 9;
const ALLOWED_FAMILY: u16 = 1;
const ALLOWED_ADDRESS: u16 = 2;
const ALLOWED_LENGTH: u16 = 3;
const FLAG_REMOVE: u32 = 1;
const FLAG_REPLACE_ALLOWED: u32 = 2;

pub type Peers = BTreeMap<Key, WireGuardPeer>;

pub struct WireGuard {
    kernel: Netlink,
    family: u16,
}

impl WireGuard {
    pub fn open() -> io::Result<Self> {
        let (mut kernel, mut family) = (Netlink::open(libc::NETLINK_GENERIC)?, None);
        let name = attribute(libc::CTRL_ATTR_FAMILY_NAME as u16, b"wireguard\0");
        kernel.call((libc::GENL_ID_CTRL as u16, ACKNOWLEDGE), &GET_FAMILY, &name, |_, attributes| {
            family =
                find(attributes, libc::CTRL_ATTR_FAMILY_ID as u16).and_then(|id| number(id, 0, u16::from_ne_bytes));
        })?;
        Ok(Self { kernel, family: family.ok_or(io::ErrorKind::NotFound)? })
    }

    /// The device's public key, and its peers.
    pub fn read(&mut self) -> io::Result<(Option<Key>, Peers)> {
        let (mut own, mut peers) = (None, Peers::new());
        self.kernel.call((self.family, DUMP), &GET_DEVICE, &name(), |_, device| {
            own = own.or_else(|| key(device, DEVICE_PUBLIC_KEY));
            for (_, listed) in each(find(device, DEVICE_PEERS).unwrap_or_default()) {
                // A peer may continue in the next message.
                let Some(peer) = key(listed, PEER_KEY).map(|key| peers.entry(key).or_default()) else { continue };
                peer.endpoint = peer.endpoint.or_else(|| read_endpoint(find(listed, PEER_ENDPOINT)?));
                let allowed = each(find(listed, PEER_ALLOWED).unwrap_or_default());
                peer.allowed.extend(allowed.filter_map(|(_, range)| read_range(range)));
            }
        })?;
        Ok((own, peers))
    }

    /// Sets the private key. The kernel computes the public one.
    pub fn set_key(&mut self, private: &[u8; 32]) -> io::Result<()> {
        self.set(&attribute(DEVICE_PRIVATE_KEY, private))
    }

    pub fn listen(&mut self) -> io::Result<()> {
        self.set(&attribute(DEVICE_PORT, &WIREGUARD_PORT.to_ne_bytes()))
            .map_err(|error| io::Error::other(format!("WireGuard cannot listen on port {WIREGUARD_PORT}: {error}")))
    }

    /// Changes the peers that differ. The endpoint of the others stays: the kernel has learned it from their packets,
    /// and behind NAT it is not the address of their Node.
    pub fn set_peers(&mut self, found: &Peers, desired: &Peers) -> io::Result<()> {
        let mut learned = BTreeMap::new();
        for (key, peer) in found.iter().filter(|(key, _)| !desired.contains_key(key)) {
            learned.extend(peer.endpoint.map(|endpoint| (&peer.allowed, endpoint)));
            self.set_peer(key, FLAG_REMOVE, &[])?;
        }
        for (key, peer) in desired {
            if found.get(key).is_some_and(|found| found.allowed == peer.allowed) {
                continue;
            }
            let allowed: Vec<u8> = peer.allowed.iter().flat_map(range).collect();
            let mut attributes = attribute(PEER_ALLOWED | NESTED, &allowed);
            attributes.extend(attribute(PEER_KEEPALIVE, &WIREGUARD_KEEPALIVE_S.to_ne_bytes()));
            // A peer that has only changed its key is where it was.
            if let Some(address) = learned.get(&peer.allowed).copied().or(peer.endpoint) {
                attributes.extend(attribute(PEER_ENDPOINT, &endpoint(address)));
            }
            self.set_peer(key, FLAG_REPLACE_ALLOWED, &attributes)?;
        }
        Ok(())
    }

    fn set_peer(&mut self, key: &Key, flags: u32, more: &[u8]) -> io::Result<()> {
        let peer = [&attribute(PEER_KEY, &key.0)[..], &attribute(PEER_FLAGS, &flags.to_ne_bytes()), more].concat();
        self.set(&attribute(DEVICE_PEERS | NESTED, &attribute(NESTED, &peer)))
    }

    fn set(&mut self, attributes: &[u8]) -> io::Result<()> {
        self.kernel.call((self.family, ACKNOWLEDGE), &SET_DEVICE, &[&name()[..], attributes].concat(), |_, _| {})
    }
}

fn name() -> Vec<u8> {
    attribute(DEVICE_NAME, format!("{}\0", Device::WireGuard.name()).as_bytes())
}

fn key(attributes: &[u8], kind: u16) -> Option<Key> {
    find(attributes, kind)?.try_into().ok().map(Key)
}

fn range(range: &IpNet) -> Vec<u8> {
    let (family, octets) = socket_family(range.addr());
    let parts = [
        attribute(ALLOWED_FAMILY, &family.to_ne_bytes()),
        attribute(ALLOWED_ADDRESS, &octets),
        attribute(ALLOWED_LENGTH, &[range.prefix_len()]),
    ];
    attribute(NESTED, &parts.concat())
}

fn read_range(attributes: &[u8]) -> Option<IpNet> {
    IpNet::new(read_address(find(attributes, ALLOWED_ADDRESS)?)?, *find(attributes, ALLOWED_LENGTH)?.first()?).ok()
}

fn read_address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// A `sockaddr_in` or a `sockaddr_in6`.
fn endpoint(address: SocketAddr) -> Vec<u8> {
    let (family, octets) = socket_family(address.ip());
    let (before, after) = if address.is_ipv4() { (0, 8) } else { (4, 4) };
    [&family.to_ne_bytes()[..], &address.port().to_be_bytes(), &[0; 4][..before], &octets, &[0; 8][..after]].concat()
}

fn read_endpoint(bytes: &[u8]) -> Option<SocketAddr> {
    let octets = if bytes.len() == size_of::<libc::sockaddr_in>() { bytes.get(4..8) } else { bytes.get(8..24) };
    Some(SocketAddr::new(read_address(octets?)?, number(bytes, 2, u16::from_be_bytes)?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn endpoints_and_ranges_are_read_back(address: IpAddr, port: u16, length in 0..=32u8) {
            let (socket, net) = (SocketAddr::new(address, port), IpNet::new(address, length).unwrap());
            let sizes = [size_of::<libc::sockaddr_in>(), size_of::<libc::sockaddr_in6>()];
            prop_assert_eq!(endpoint(socket).len(), sizes[usize::from(address.is_ipv6())]);
            prop_assert_eq!(read_endpoint(&endpoint(socket)), Some(socket));
            prop_assert_eq!(find(&range(&net), 0).and_then(read_range), Some(net));
        }
    }
}
