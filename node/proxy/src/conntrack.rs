//! The kernel's memory of connections, over netlink (subsystem `ctnetlink`, linux/netfilter/nfnetlink_conntrack.h).
//!
//! The rules for Services see only the first packet of a flow. A UDP client that goes on sending from one port never
//! begins a new flow, so one to an endpoint that is gone must be forgotten for it.

use std::{
    io::{self, Read, Write},
    net::{IpAddr, SocketAddr},
};

use socket2::{Domain, Protocol, Socket, Type};

use crate::family::Family;

const AF_NETLINK: i32 = 16;
const NETLINK_NETFILTER: i32 = 12;
const HEADER_BYTES: usize = 16;
/// Family, version and number of a message of netfilter.
const INNER_HEADER_BYTES: usize = 4;
/// The kernel sends at most half of it at a time.
const BUFFER_BYTES: usize = 64 << 10;

const GET: u16 = 1 << 8 | 1;
const DELETE: u16 = 1 << 8 | 2;
const ERROR: u16 = 2;
const DONE: u16 = 3;
const REQUEST: u16 = 1;
const ACKNOWLEDGE: u16 = 4;
const DUMP: u16 = 0x300;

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
    let mut kernel = Kernel::open(family)?;
    let mut stale = Vec::new();
    kernel.call(GET, DUMP, &[], |message| {
        if let Some(flow) = Flow::read(message) {
            if is_stale(&flow.to, &flow.endpoint) {
                stale.push(flow.original);
            }
        }
    })?;
    let mut count = 0;
    for original in stale {
        match kernel.call(DELETE, ACKNOWLEDGE, &attribute(ORIGINAL | NESTED, &original), |_| {}) {
            Ok(()) => count += 1,
            // It has ended by itself.
            Err(error) if error.raw_os_error() == Some(NOT_FOUND) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(count)
}

struct Kernel {
    socket: Socket,
    family: u8,
}

impl Kernel {
    fn open(family: Family) -> io::Result<Self> {
        let (domain, protocol) = (Domain::from(AF_NETLINK), Protocol::from(NETLINK_NETFILTER));
        let family = match family {
            Family::V4 => 2,
            Family::V6 => 10,
        };
        Ok(Self { socket: Socket::new(domain, Type::RAW, Some(protocol))?, family })
    }

    /// Sends a request and hands each message of the answer to `each`, without its headers.
    fn call(&mut self, kind: u16, flags: u16, body: &[u8], mut each: impl FnMut(&[u8])) -> io::Result<()> {
        let length = HEADER_BYTES + INNER_HEADER_BYTES + body.len();
        let mut request = Vec::with_capacity(length);
        request.extend(u32::try_from(length).map_err(io::Error::other)?.to_ne_bytes());
        request.extend(kind.to_ne_bytes());
        request.extend((flags | REQUEST).to_ne_bytes());
        request.extend([0; 8]);
        request.extend([self.family, 0, 0, 0]);
        request.extend(body);
        self.socket.write_all(&request)?;
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let read = self.socket.read(&mut buffer)?;
            let mut rest = &buffer[..read];
            while let Some(message) = piece(rest, number(rest, 0, u32::from_ne_bytes).map(|length| length as usize)) {
                let inner = message.get(HEADER_BYTES..).unwrap_or_default();
                match number(message, 4, u16::from_ne_bytes) {
                    Some(DONE) => return Ok(()),
                    Some(ERROR) => {
                        return match number(inner, 0, i32::from_ne_bytes) {
                            Some(0) | None => Ok(()),
                            Some(code) => Err(io::Error::from_raw_os_error(-code)),
                        }
                    }
                    _ => each(inner.get(INNER_HEADER_BYTES..).unwrap_or_default()),
                }
                rest = rest.get(message.len().next_multiple_of(4)..).unwrap_or_default();
            }
        }
    }
}

/// The first `length` bytes, if there are as many and they hold a header.
fn piece(bytes: &[u8], length: Option<usize>) -> Option<&[u8]> {
    bytes.get(..length.filter(|length| *length >= 4)?)
}

fn number<const N: usize, T>(bytes: &[u8], at: usize, read: fn([u8; N]) -> T) -> Option<T> {
    Some(read(bytes.get(at..at + N)?.try_into().ok()?))
}

/// Marks an attribute that holds others.
const NESTED: u16 = 1 << 15;

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = u16::try_from(value.len() + 4).unwrap_or(u16::MAX);
    let mut bytes = [length.to_ne_bytes(), kind.to_ne_bytes()].concat();
    bytes.extend(value);
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// The value of an attribute.
fn find(attributes: &[u8], kind: u16) -> Option<&[u8]> {
    let mut rest = attributes;
    while let Some(found) = piece(rest, number(rest, 0, u16::from_ne_bytes).map(usize::from)) {
        if number(found, 2, u16::from_ne_bytes)? & !NESTED == kind {
            return found.get(4..);
        }
        rest = rest.get(found.len().next_multiple_of(4)..).unwrap_or_default();
    }
    None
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
