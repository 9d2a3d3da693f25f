//! Ports for processes that share the machine's addresses. Each cluster gets a block of its own, because its ports must
//! stay free until its processes listen, and while they are stopped.

use std::{
    io, mem,
    net::{IpAddr, Ipv4Addr, TcpListener},
    ops::Range,
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    },
    time::UNIX_EPOCH,
};

use crate::Error;

/// Above the ports that Linux gives to outgoing connections and to servers that ask for any port.
const PORTS: Range<u16> = 61_000..65_500;
/// Enough for the largest cluster.
const PORTS_PER_BLOCK: u16 = 25;

/// Reserves a block until this process exits. `taken` has the ports of other clusters, which may be stopped.
pub fn reserve(taken: &[u16]) -> Result<Range<u16>, Error> {
    let mut blocks: Vec<_> = blocks().collect();
    // `taken` lacks the clusters of other users, so the search starts at another block each second.
    let second = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let first = usize::try_from(second).unwrap_or_default() % blocks.len();
    blocks.rotate_left(first);
    let is_unused = |port| check(Ipv4Addr::UNSPECIFIED.into(), port).is_ok();
    // The lock comes before the check, which would make a port look used to the `up` that has reserved it.
    let is_reserved = |block: &Range<u16>| {
        !taken.iter().any(|port| block.contains(port)) && lock(block) && block.clone().all(is_unused)
    };
    blocks.into_iter().find(is_reserved).ok_or_else(|| {
        Error::Failed(format!(
            "no {PORTS_PER_BLOCK} consecutive ports are free from {} to {}; delete some of `keelstone clusters`",
            PORTS.start,
            PORTS.end - 1
        ))
    })
}

pub fn blocks() -> impl Iterator<Item = Range<u16>> {
    PORTS.step_by(PORTS_PER_BLOCK.into()).map(|first| first..first + PORTS_PER_BLOCK)
}

/// Fails if a server could not listen there now.
pub fn check(address: IpAddr, port: u16) -> io::Result<()> {
    TcpListener::bind((address, port)).map(drop)
}

/// Keeps a concurrent `up` from the block. Like a port, an abstract socket belongs to a network namespace, and is
/// released when its process exits.
fn lock(block: &Range<u16>) -> bool {
    let name = SocketAddr::from_abstract_name(format!("keelstone-ports-{}", block.start));
    name.and_then(|name| UnixDatagram::bind_addr(&name)).map(mem::forget).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_reserved_once() {
        assert!(!lock(&reserve(&[]).unwrap()));
    }

    #[test]
    fn one_taken_port_rules_out_its_block() {
        let taken: Vec<u16> = blocks().map(|block| block.end - 1).collect();
        assert!(reserve(&taken).unwrap_err().to_string().contains("from 61000 to 65499"));
    }
}
