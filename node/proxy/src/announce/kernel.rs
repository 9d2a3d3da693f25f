//! Reads an interface and changes its addresses over netlink (linux/if_addr.h). All calls block.

use std::{io, net::IpAddr};

use super::interface::{Interface, single};
use crate::netlink::{ACKNOWLEDGE, Netlink, attribute, find, number};

const CREATE_OR_REPLACE: u16 = (libc::NLM_F_CREATE | libc::NLM_F_REPLACE) as u16;

/// Gives the interface the address, without a network, until `seconds` from now.
pub fn lend(interface: &Interface, address: &IpAddr, seconds: u32) -> io::Result<()> {
    // Without a preferred time the kernel never takes the address for connections of the machine's own.
    let times = [0, seconds, 0, 0].map(u32::to_ne_bytes).concat();
    change((libc::RTM_NEWADDR, CREATE_OR_REPLACE), interface, address, &attribute(libc::IFA_CACHEINFO, &times))
}

/// Takes the address from the interface, unless it has ended already.
pub fn take_back(interface: &Interface, address: &IpAddr) -> io::Result<()> {
    match change((libc::RTM_DELADDR, 0), interface, address, &[]) {
        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => Ok(()),
        other => other,
    }
}

fn change((kind, flags): (u16, u16), interface: &Interface, address: &IpAddr, more: &[u8]) -> io::Result<()> {
    let (family, octets, address_flags) = match address {
        IpAddr::V4(address) => (libc::AF_INET, address.octets().to_vec(), 0),
        // The last holder may still answer, and the detection of duplicates takes a second.
        IpAddr::V6(address) => (libc::AF_INET6, address.octets().to_vec(), libc::IFA_F_NODAD),
    };
    let first = [family as u8, single(address).prefix_len(), address_flags as u8, libc::RT_SCOPE_UNIVERSE];
    let header = [first, interface.index.to_ne_bytes()].concat();
    // With the second attribute, only an address of this prefix length is meant.
    let attributes = [&attribute(libc::IFA_LOCAL, &octets), &attribute(libc::IFA_ADDRESS, &octets), more].concat();
    Netlink::open(libc::NETLINK_ROUTE)?.call((kind, flags | ACKNOWLEDGE), &header, &attributes, |_, _| {})
}

/// Whether the interface is up and has a carrier.
pub fn is_running(interface: &Interface) -> io::Result<bool> {
    let flags = read_link(interface, |link, _| number(link, 8, i32::from_ne_bytes))?;
    Ok(flags.is_some_and(|flags| flags & libc::IFF_RUNNING != 0))
}

/// The interface's hardware address at this moment; zeros if it has none.
pub fn hardware(interface: &Interface) -> io::Result<[u8; 6]> {
    Ok(read_link(interface, |_, attributes| find(attributes, libc::IFLA_ADDRESS)?.try_into().ok())?.unwrap_or_default())
}

fn read_link<T>(interface: &Interface, read: impl Fn(&[u8], &[u8]) -> Option<T>) -> io::Result<Option<T>> {
    let header = [0, interface.index, 0, 0].map(u32::to_ne_bytes).concat();
    let mut found = None;
    let each = |link: &[u8], attributes: &[u8]| found = read(link, attributes);
    Netlink::open(libc::NETLINK_ROUTE)?.call((libc::RTM_GETLINK, ACKNOWLEDGE), &header, &[], each)?;
    Ok(found)
}
