//! Asks the kernel how it reaches other machines, as `ip route get` does (linux/rtnetlink.h). All calls block.

use std::{collections::BTreeMap, io, net::IpAddr};

use super::plan::{Device, Path, Underlay};
use crate::netlink::{ACKNOWLEDGE, Netlink, attribute, find, number, socket_family};

/// The size of `rtmsg`, and the place of the route's type in it.
const ROUTE_BYTES: usize = 12;
const TYPE_AT: usize = 7;
/// The size of `ifinfomsg`, and the places of the interface's index and flags in it.
const LINK_BYTES: usize = 16;
const INDEX_AT: usize = 4;
const FLAGS_AT: usize = 8;
/// The crate libc lacks these attributes on some targets.
const RTA_VIA: u16 = 18;
const RTAX_MTU: u16 = 2;

#[derive(Default)]
struct Route {
    kind: u8,
    interface: u32,
    has_gateway: bool,
    mtu: Option<u32>,
}

#[derive(Clone, Copy, Default)]
struct Link {
    mtu: u32,
    /// Its frames name their next hop. A VPN's interface goes by the destination, and does not know those of pods.
    has_neighbours: bool,
    is_ours: bool,
}

pub fn observe(own: &[IpAddr], peers: &[IpAddr]) -> io::Result<Underlay> {
    let mut kernel = Netlink::open(libc::NETLINK_ROUTE)?;
    let mut underlay = Underlay::default();
    for address in own.iter().filter(|address| !address.is_unspecified()) {
        let is_local = route(&mut kernel, *address).is_some_and(|route| route.kind == libc::RTN_LOCAL);
        underlay.sources.extend(is_local.then_some(*address));
    }
    let mut links = BTreeMap::new();
    for address in peers {
        let Some(route) = route(&mut kernel, *address).filter(|route| route.kind == libc::RTN_UNICAST) else {
            continue;
        };
        let known = links.entry(route.interface).or_insert_with(|| link(&mut kernel, route.interface));
        // A tunnel cannot run through itself.
        if let Some(link) = known.filter(|link| !link.is_ours) {
            let is_on_link = link.has_neighbours && !route.has_gateway;
            underlay.paths.insert(*address, Path { is_on_link, mtu: route.mtu.unwrap_or(link.mtu).min(link.mtu) });
        }
    }
    Ok(underlay)
}

/// `None` if the kernel has no way there.
fn route(kernel: &mut Netlink, to: IpAddr) -> Option<Route> {
    let (family, octets) = socket_family(to);
    let mut header = [0; ROUTE_BYTES];
    (header[0], header[1]) = (family as u8, 8 * octets.len() as u8);
    let mut route = Route::default();
    let read = |header: &[u8], attributes: &[u8]| {
        let metrics = find(attributes, libc::RTA_METRICS).unwrap_or_default();
        route = Route {
            kind: header[TYPE_AT],
            interface: integer(attributes, libc::RTA_OIF).unwrap_or_default(),
            has_gateway: find(attributes, libc::RTA_GATEWAY).or_else(|| find(attributes, RTA_VIA)).is_some(),
            mtu: integer(metrics, RTAX_MTU),
        };
    };
    kernel.call((libc::RTM_GETROUTE, ACKNOWLEDGE), &header, &attribute(libc::RTA_DST, &octets), read).ok()?;
    Some(route)
}

/// `None` if the interface has just gone.
fn link(kernel: &mut Netlink, index: u32) -> Option<Link> {
    let mut header = [0; LINK_BYTES];
    header[INDEX_AT..INDEX_AT + 4].copy_from_slice(&index.to_ne_bytes());
    let mut link = Link::default();
    let read = |header: &[u8], attributes: &[u8]| {
        let flags = number(header, FLAGS_AT, i32::from_ne_bytes).unwrap_or_default();
        let name = String::from_utf8_lossy(find(attributes, libc::IFLA_IFNAME).unwrap_or_default());
        link = Link {
            mtu: integer(attributes, libc::IFLA_MTU).unwrap_or_default(),
            has_neighbours: flags & (libc::IFF_NOARP | libc::IFF_POINTOPOINT) == 0,
            is_ours: Device::named(name.trim_end_matches('\0')).is_some(),
        };
    };
    kernel.call((libc::RTM_GETLINK, ACKNOWLEDGE), &header, &[], read).ok()?;
    Some(link)
}

fn integer(attributes: &[u8], kind: u16) -> Option<u32> {
    number(find(attributes, kind)?, 0, u32::from_ne_bytes)
}
