//! Tells all neighbours of an interface that an address is there: by gratuitous ARP (RFC 5227), and by unsolicited
//! neighbour advertisements (RFC 4861, 7.2.6). Reads the same announcements of other machines.

use std::{
    io,
    mem::size_of,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddrV6},
};

use socket2::{Domain, Protocol, SockAddr, SockAddrStorage, Socket, Type};

use super::interface::Interface;

const ARP: u16 = 0x0806;
const IPV4: u16 = 0x0800;
const ETHERNET: u16 = 1;
const BROADCAST: [u8; 6] = [0xff; 6];
/// Some look at requests alone, others at replies.
const REQUEST_AND_REPLY: [u16; 2] = [1, 2];

const NEIGHBOUR_ADVERTISEMENT: u8 = 136;
/// Replace what you know.
const OVERRIDE: u8 = 0x20;
/// An answer to a question.
const SOLICITED: u8 = 0x40;
const TARGET_HARDWARE_ADDRESS: u8 = 2;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// Proves that the sender is on the link.
const HOPS: u32 = 255;

/// # Errors
/// If the process may not send such packets.
pub fn tell(interface: &Interface, address: &IpAddr) -> io::Result<()> {
    match address {
        IpAddr::V4(address) => {
            let socket = Socket::new(Domain::PACKET, Type::RAW, None)?;
            let to = link_address(interface.index);
            REQUEST_AND_REPLY
                .into_iter()
                .try_for_each(|operation| socket.send_to(&arp(interface.hardware, *address, operation), &to).map(drop))
        }
        IpAddr::V6(address) => {
            let socket = Socket::new(Domain::IPV6, Type::RAW, Some(Protocol::ICMPV6))?;
            socket.set_multicast_hops_v6(HOPS)?;
            let to = SocketAddrV6::new(ALL_NODES, 0, 0, interface.index);
            socket.send_to(&advertisement(interface.hardware, *address), &to.into()).map(drop)
        }
    }
}

/// A socket that receives the packets among which an address of this family is announced. It does not block.
pub fn listen(interface: &Interface, address: &IpAddr) -> io::Result<Socket> {
    let socket = match address {
        IpAddr::V4(_) => {
            let socket = Socket::new(Domain::PACKET, Type::RAW, None)?;
            socket.bind(&link_address(interface.index))?;
            socket
        }
        IpAddr::V6(_) => {
            let socket = Socket::new(Domain::IPV6, Type::RAW, Some(Protocol::ICMPV6))?;
            socket.bind_device(Some(interface.name.as_bytes()))?;
            socket
        }
    };
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// The hardware address that a packet of [`listen`] announces for `address`. A kernel's own questions and answers are no
/// announcements: it sends them also when the process that held the address is dead.
pub fn announcer(packet: &[u8], address: &IpAddr) -> Option<[u8; 6]> {
    let hardware = match address {
        IpAddr::V4(address) => {
            let (sender, target) = (packet.get(28..32)?, packet.get(38..42)?);
            packet.get(22..28).filter(|_| sender == address.octets() && target == sender)
        }
        IpAddr::V6(address) => {
            let is_for_it = packet.get(8..24)? == address.octets();
            let is_unasked = packet[0] == NEIGHBOUR_ADVERTISEMENT && packet[4] & SOLICITED == 0;
            packet.get(26..32).filter(|_| is_for_it && is_unasked)
        }
    };
    hardware?.try_into().ok()
}

/// An Ethernet frame with an ARP packet in which sender and target are the same.
fn arp(hardware: [u8; 6], address: Ipv4Addr, operation: u16) -> Vec<u8> {
    let mut frame = [&BROADCAST[..], &hardware].concat();
    [ARP, ETHERNET, IPV4].iter().for_each(|number| frame.extend(number.to_be_bytes()));
    frame.extend([6, 4]);
    frame.extend(operation.to_be_bytes());
    for hardware in [hardware, BROADCAST] {
        frame.extend(hardware);
        frame.extend(address.octets());
    }
    frame
}

/// The kernel adds the checksum.
fn advertisement(hardware: [u8; 6], address: Ipv6Addr) -> Vec<u8> {
    let mut message = vec![NEIGHBOUR_ADVERTISEMENT, 0, 0, 0, OVERRIDE, 0, 0, 0];
    message.extend(address.octets());
    message.extend([TARGET_HARDWARE_ADDRESS, 1]);
    message.extend(hardware);
    message
}

#[allow(unsafe_code)] // no safe way is known to name an interface to a packet socket
fn link_address(index: u32) -> SockAddr {
    let mut storage = SockAddrStorage::zeroed();
    // SAFETY: `sockaddr_ll` is a socket address, for which the storage is large enough, and zeros are one.
    let link = unsafe { storage.view_as::<libc::sockaddr_ll>() };
    link.sll_family = libc::AF_PACKET as libc::sa_family_t;
    link.sll_protocol = ARP.to_be();
    link.sll_ifindex = index as libc::c_int;
    link.sll_halen = 6;
    link.sll_addr[..6].copy_from_slice(&BROADCAST);
    // SAFETY: the storage holds a socket address of this length, written above.
    unsafe { SockAddr::new(storage, size_of::<libc::sockaddr_ll>() as libc::socklen_t) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_say_where_an_address_is() {
        let hardware = [2, 0, 0, 0, 0, 7];
        let frame = arp(hardware, Ipv4Addr::new(192, 0, 2, 1), 1);
        let header = [255, 255, 255, 255, 255, 255, 2, 0, 0, 0, 0, 7, 8, 6];
        let packet =
            [0, 1, 8, 0, 6, 4, 0, 1, 2, 0, 0, 0, 0, 7, 192, 0, 2, 1, 255, 255, 255, 255, 255, 255, 192, 0, 2, 1];
        assert_eq!(frame, [&header[..], &packet].concat());
        let message = advertisement(hardware, "fd00::1".parse().unwrap());
        assert_eq!(message.len(), 32);
        assert_eq!(message[8..10], [0xfd, 0]);
        assert_eq!(message[24..], [2, 1, 2, 0, 0, 0, 0, 7]);
    }

    #[test]
    fn only_an_announcement_of_the_address_names_a_holder() {
        let (hardware, v4, v6) = ([2, 0, 0, 0, 0, 7], Ipv4Addr::new(192, 0, 2, 1), "fd00::1".parse().unwrap());
        // The byte that makes it a question for another address, or an answer.
        for (mut packet, address, other, at) in
            [(arp(hardware, v4, 1), v4.into(), "192.0.2.2", 41), (advertisement(hardware, v6), v6.into(), "fd00::2", 4)]
        {
            assert_eq!(announcer(&packet, &address), Some(hardware));
            assert_eq!(announcer(&packet, &other.parse().unwrap()), None);
            assert!((0..packet.len()).all(|length| announcer(&packet[..length], &address).is_none()));
            packet[at] |= SOLICITED;
            assert_eq!(announcer(&packet, &address), None);
        }
    }
}
