//! The bridges of a node, on which the pods' interfaces are ports.
#![allow(clippy::disallowed_methods)] // a leaf: it changes settings of the kernel

use std::{io, net::IpAddr, path::Path};

use crate::{
    netlink::{ACKNOWLEDGE, DUMP, Netlink, attribute, find, number},
    nft::succeed,
};

/// The module `br_netfilter` brings this folder.
const SETTINGS: &str = "/proc/sys/net/bridge";

/// The sizes of `ifinfomsg` and `ifaddrmsg` (linux/rtnetlink.h), and the place of the interface's index in both.
const LINK_BYTES: usize = 16;
const ADDRESS_BYTES: usize = 8;
const INDEX_AT: usize = 4;
/// The crate libc lacks this attribute of linux/if_addr.h.
const IFA_TARGET_NETNSID: u16 = 10;

/// A port of a bridge, with the interface at its other end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BridgePort {
    /// The index of the port's interface; the kernel does not use it again.
    pub index: u32,
    /// The hardware address of the other end.
    pub mac: String,
    /// The addresses of the other end; empty unless that is in another network namespace, as those of pods are.
    pub addresses: Vec<IpAddr>,
}

/// Lets the packet filter see traffic between the ports of one bridge, as between two pods of a node.
pub async fn filter_bridged_traffic() -> io::Result<()> {
    if !Path::new(SETTINGS).exists() {
        succeed("modprobe", &["br_netfilter"]).await?;
    }
    for name in ["iptables", "ip6tables"] {
        let setting = format!("{SETTINGS}/bridge-nf-call-{name}");
        // In a container it may be right and read-only.
        if !std::fs::read_to_string(&setting).is_ok_and(|text| text.trim() == "1") {
            std::fs::write(&setting, "1").map_err(|error| io::Error::other(format!("{setting}: {error}")))?;
        }
    }
    Ok(())
}

/// The ports of all bridges. The other end of a `known` port is not read again. Blocks.
pub fn ports(known: &[BridgePort]) -> io::Result<Vec<BridgePort>> {
    let mut kernel = Netlink::open(libc::NETLINK_ROUTE)?;
    kernel.check_strictly()?;
    let mut ports = Vec::new();
    for (index, peer) in links(&mut kernel)? {
        match (known.iter().find(|port| port.index == index), peer) {
            (Some(port), _) => ports.push(port.clone()),
            (None, None) => ports.push(BridgePort { index, ..BridgePort::default() }),
            (None, Some(peer)) => match other_end(&mut kernel, index, peer) {
                Ok(port) => ports.push(port),
                // The namespace of a pod that ends may have gone since the listing.
                Err(error) if matches!(error.raw_os_error(), Some(libc::ENODEV | libc::EINVAL)) => {}
                Err(error) => return Err(error),
            },
        }
    }
    Ok(ports)
}

/// The other end of a veth pair: the number by which this network namespace knows its namespace, and its index there.
#[derive(Clone, Copy)]
struct Peer {
    namespace: i32,
    index: u32,
}

fn links(kernel: &mut Netlink) -> io::Result<Vec<(u32, Option<Peer>)>> {
    let mut links = Vec::new();
    kernel.call((libc::RTM_GETLINK, DUMP), &header::<LINK_BYTES>(0), &[], |header, attributes| {
        let master = find(attributes, libc::IFLA_LINKINFO).and_then(|info| find(info, libc::IFLA_INFO_SLAVE_KIND));
        let namespace = find(attributes, libc::IFLA_LINK_NETNSID).and_then(|id| number(id, 0, i32::from_ne_bytes));
        let index = find(attributes, libc::IFLA_LINK).and_then(|index| number(index, 0, u32::from_ne_bytes));
        let peer = namespace.filter(|id| *id >= 0).zip(index).map(|(namespace, index)| Peer { namespace, index });
        if master.is_some_and(|kind| kind == b"bridge\0") {
            links.extend(number(header, INDEX_AT, u32::from_ne_bytes).map(|own| (own, peer)));
        }
    })?;
    Ok(links)
}

fn other_end(kernel: &mut Netlink, index: u32, peer: Peer) -> io::Result<BridgePort> {
    let mut port = BridgePort { index, ..BridgePort::default() };
    let there = |kind| attribute(kind, &peer.namespace.to_ne_bytes());
    let (link, addresses) = (header::<LINK_BYTES>(peer.index), header::<ADDRESS_BYTES>(peer.index));
    kernel.call((libc::RTM_GETLINK, ACKNOWLEDGE), &link, &there(libc::IFLA_TARGET_NETNSID), |_, attributes| {
        let bytes = find(attributes, libc::IFLA_ADDRESS).unwrap_or_default();
        port.mac = bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":");
    })?;
    kernel.call((libc::RTM_GETADDR, DUMP), &addresses, &there(IFA_TARGET_NETNSID), |_, attributes| {
        let bytes =
            find(attributes, libc::IFA_LOCAL).or_else(|| find(attributes, libc::IFA_ADDRESS)).unwrap_or_default();
        let address =
            <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
        port.addresses.extend(address);
    })?;
    Ok(port)
}

/// The header of a request about the interface with this index, for all families.
fn header<const BYTES: usize>(index: u32) -> [u8; BYTES] {
    let mut header = [0; BYTES];
    header[INDEX_AT..INDEX_AT + 4].copy_from_slice(&index.to_ne_bytes());
    header
}
