//! The kernel's memory of connections, over netlink (subsystem `ctnetlink`, linux/netfilter/nfnetlink_conntrack.h).
//!
//! The rules for Services see only the first packet of a flow. A UDP client that goes on sending from one port never
//! begins a new flow, so one to an endpoint that is gone must be forgotten for it.

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use crate::{
    family::Family,
    netlink::{ACKNOWLEDGE, DUMP, NESTED, Netlink, attribute, find, number},
};

const GET: u16 = 1 << 8 | 1;
const DELETE: u16 = 1 << 8 | 2;

const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const UDP: u8 = 17;
const NOT_FOUND: i32 = 2;

/// Makes the kernel forget UDP flows. `is_stale` is given the address that a client sends to, and the endpoint that
/// would answer. Returns the number of stale flows.
///
/// # Errors
/// If the kernel cannot be asked.
pub fn forget_udp(family: Family, is_stale: impl Fn(&SocketAddr, &SocketAddr) -> bool) -> io::Result<usize> {
    let mut kernel = Netlink::open(libc::NETLINK_NETFILTER)?;
    // Family, version and number of a message of netfilter.
    let header = [if family == Family::V4 { 2 } else { 10 }, 0, 0, 0];
    let mut stale = Vec::new();
    kernel.call((GET, DUMP), &header, &[], |_, message| {
        if let Some(flow) = Flow::read(message)
            && is_stale(&flow.to, &flow.endpoint)
        {
            stale.push(flow.original);
        }
    })?;
    let mut count = 0;
    for original in stale {
        match kernel.call((DELETE, ACKNOWLEDGE), &header, &attribute(ORIGINAL | NESTED, &original), |_, _| {}) {
            Ok(()) => count += 1,
            // It has ended by itself.
            Err(error) if error.raw_os_error() == Some(NOT_FOUND) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(count)
}

struct Flow {
    to: SocketAddr,
    endpoint: SocketAddr,
    /// How the kernel names it: the addresses and ports of its first packet.
    original: Vec<u8>,
}

impl Flow {
    /// `None` if it is not UDP.
    fn read(attributes: &[u8]) -> Option<Self> {
        let (original, reply) = (find(attributes, ORIGINAL)?, find(attributes, REPLY)?);
        let protocol = |tuple| find(tuple, 2);
        if find(protocol(original)?, 1)? != [UDP] {
            return None;
        }
        let socket_address = |tuple, v4, v6, port| {
            let addresses = find(tuple, 1)?;
            let address = match (find(addresses, v4), find(addresses, v6)) {
                (Some(address), _) => IpAddr::from(<[u8; 4]>::try_from(address).ok()?),
                (_, address) => IpAddr::from(<[u8; 16]>::try_from(address?).ok()?),
            };
            Some(SocketAddr::new(address, number(find(protocol(tuple)?, port)?, 0, u16::from_be_bytes)?))
        };
        Some(Self {
            to: socket_address(original, 2, 4, 3)?,
            endpoint: socket_address(reply, 1, 3, 2)?,
            original: original.to_vec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tuple(source: [u8; 4], destination: [u8; 4], protocol: u8, ports: [u16; 2]) -> Vec<u8> {
        let addresses = [attribute(1, &source), attribute(2, &destination)].concat();
        let [from, to] = ports.map(u16::to_be_bytes);
        let protocol = [attribute(1, &[protocol]), attribute(2, &from), attribute(3, &to)].concat();
        [attribute(1 | NESTED, &addresses), attribute(2 | NESTED, &protocol)].concat()
    }

    #[test]
    fn flows_are_read_as_the_kernel_writes_them() {
        let entry = |protocol| {
            let original = tuple([10, 0, 0, 1], [10, 96, 0, 10], protocol, [4000, 53]);
            let reply = tuple([10, 88, 0, 2], [10, 0, 0, 1], protocol, [5353, 4000]);
            [attribute(ORIGINAL | NESTED, &original), attribute(REPLY | NESTED, &reply)].concat()
        };
        let flow = Flow::read(&entry(UDP)).unwrap();
        assert_eq!((flow.to.to_string(), flow.endpoint.to_string()), ("10.96.0.10:53".into(), "10.88.0.2:5353".into()));
        assert!(Flow::read(&entry(6)).is_none());
        for length in 0..entry(UDP).len() {
            assert!(Flow::read(&entry(UDP)[..length]).is_none(), "half a message");
        }
    }
}
