//! Requests to the kernel over netlink, and the attributes of their messages (linux/netlink.h). All calls block.

use std::{
    io::{self, Read, Write},
    net::IpAddr,
    os::fd::AsRawFd,
};

use socket2::{Domain, Protocol, Socket, Type};

const HEADER_BYTES: usize = 16;
/// The kernel sends at most half of it at a time.
const BUFFER_BYTES: usize = 64 << 10;

const ERROR: u16 = 2;
const DONE: u16 = 3;
const REQUEST: u16 = 1;
pub const ACKNOWLEDGE: u16 = 4;
pub const DUMP: u16 = 0x300;

pub struct Netlink(Socket);

impl Netlink {
    pub fn open(protocol: i32) -> io::Result<Self> {
        Socket::new(Domain::from(libc::AF_NETLINK), Type::RAW, Some(Protocol::from(protocol))).map(Self)
    }

    /// Makes the kernel heed the filters of a dump, which it would otherwise ignore.
    #[allow(unsafe_code)] // socket2 has no method for this option
    pub fn check_strictly(&self) -> io::Result<()> {
        let (on, bytes): (libc::c_int, _) = (1, size_of::<libc::c_int>() as libc::socklen_t);
        let (socket, value) = (self.0.as_raw_fd(), std::ptr::from_ref(&on).cast());
        // SAFETY: the socket is open, and `value` points to `bytes` bytes that outlive the call.
        match unsafe { libc::setsockopt(socket, libc::SOL_NETLINK, libc::NETLINK_GET_STRICT_CHK, value, bytes) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// Sends a request: the subsystem's `header`, then `attributes`. Hands each message of the answer to `each`, in the same
    /// two parts.
    pub fn call(
        &mut self,
        (kind, flags): (u16, u16),
        header: &[u8],
        attributes: &[u8],
        mut each: impl FnMut(&[u8], &[u8]),
    ) -> io::Result<()> {
        let length = HEADER_BYTES + header.len() + attributes.len();
        let mut request = Vec::with_capacity(length);
        request.extend(u32::try_from(length).map_err(io::Error::other)?.to_ne_bytes());
        request.extend(kind.to_ne_bytes());
        request.extend((flags | REQUEST).to_ne_bytes());
        request.extend([0; 8]);
        request.extend(header);
        request.extend(attributes);
        self.0.write_all(&request)?;
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let read = self.0.read(&mut buffer)?;
            let mut rest = &buffer[..read];
            while let Some(message) = piece(rest, number(rest, 0, u32::from_ne_bytes).map(|length| length as usize)) {
                let inner = message.get(HEADER_BYTES..).unwrap_or_default();
                if matches!(number(message, 4, u16::from_ne_bytes), Some(DONE | ERROR)) {
                    return match number(inner, 0, i32::from_ne_bytes) {
                        Some(code @ ..0) => Err(io::Error::from_raw_os_error(-code)),
                        _ => Ok(()),
                    };
                }
                if let Some((header, attributes)) = inner.split_at_checked(header.len()) {
                    each(header, attributes);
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

pub fn number<const N: usize, T>(bytes: &[u8], at: usize, read: fn([u8; N]) -> T) -> Option<T> {
    Some(read(bytes.get(at..at + N)?.try_into().ok()?))
}

/// Marks an attribute that holds others.
pub const NESTED: u16 = 1 << 15;

pub fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = u16::try_from(value.len() + 4).unwrap_or(u16::MAX);
    let mut bytes = [length.to_ne_bytes(), kind.to_ne_bytes()].concat();
    bytes.extend(value);
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// The kind and the value of each attribute.
pub fn each(attributes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    let mut rest = attributes;
    std::iter::from_fn(move || {
        let found = piece(rest, number(rest, 0, u16::from_ne_bytes).map(usize::from))?;
        rest = rest.get(found.len().next_multiple_of(4)..).unwrap_or_default();
        Some((number(found, 2, u16::from_ne_bytes)? & !NESTED, found.get(4..)?))
    })
}

/// The value of an attribute.
pub fn find(attributes: &[u8], kind: u16) -> Option<&[u8]> {
    each(attributes).find(|(found, _)| *found == kind).map(|(_, value)| value)
}

/// The kernel's number for the family of an address, and its bytes.
pub fn socket_family(address: IpAddr) -> (u16, Vec<u8>) {
    match address {
        IpAddr::V4(address) => (libc::AF_INET as u16, address.octets().into()),
        IpAddr::V6(address) => (libc::AF_INET6 as u16, address.octets().into()),
    }
}
