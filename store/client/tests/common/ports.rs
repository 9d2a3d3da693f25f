//! Ports for servers that tests start. Tests of other crates and the benchmarks include this file too.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "a test bed looks for free ports")]

use std::{
    iter, mem,
    ops::Range,
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    },
    sync::{Mutex, PoisonError},
};

use tokio::net::TcpSocket;

/// Below the ports that the kernel gives to outgoing connections, one of which could take a port before its server starts.
const PORTS: Range<u16> = 12_000..32_000;
const PORTS_PER_BLOCK: u16 = 100;

/// Free ports that no other test gets while this program runs, not even while their server is stopped. There are fewer
/// than `count` if all blocks are reserved.
pub fn free_ports(count: usize) -> Vec<u16> {
    static UNUSED: Mutex<Range<u16>> = Mutex::new(0..0);
    let mut unused = UNUSED.lock().unwrap_or_else(PoisonError::into_inner);
    let next = || {
        if unused.is_empty() {
            *unused = reserve_block()?;
        }
        unused.next()
    };
    iter::from_fn(next).filter(|port| is_free(*port)).take(count).collect()
}

/// The lock is an abstract socket: like a port, it belongs to a network namespace and is released when its program exits.
fn reserve_block() -> Option<Range<u16>> {
    PORTS.step_by(PORTS_PER_BLOCK.into()).find_map(|first| {
        let name = SocketAddr::from_abstract_name(format!("keelstone-test-ports-{first}")).ok()?;
        mem::forget(UnixDatagram::bind_addr(&name).ok()?);
        Some(first..first + PORTS_PER_BLOCK)
    })
}

/// It does not listen, because a process that another thread is spawning would keep listening until its `exec`.
fn is_free(port: u16) -> bool {
    let bind = |socket: TcpSocket| socket.set_reuseaddr(true).and_then(|()| socket.bind(([127, 0, 0, 1], port).into()));
    TcpSocket::new_v4().and_then(bind).is_ok()
}
