//! Ports for servers that tests start. Tests of other crates and the benchmarks include this file too.

use std::{
    net::TcpListener,
    ops::Range,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
};

/// Below the ports that the kernel gives to outgoing connections, one of which could take a port before its server starts.
const PORTS: Range<u32> = 12_000..32_000;
/// Each test program begins in another part of them.
const PORTS_A_PROGRAM: u32 = 499;

/// Free ports that this program hands out to nobody else.
#[allow(clippy::disallowed_methods, reason = "a test bed looks for free ports")]
pub fn free_ports(count: usize) -> Vec<u16> {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    let first = std::process::id().wrapping_mul(PORTS_A_PROGRAM);
    let next = |_| PORTS.start + first.wrapping_add(TRIED.fetch_add(1, Relaxed)) % (PORTS.end - PORTS.start);
    let all = PORTS.map(next).map(|port| u16::try_from(port).expect("a port"));
    all.filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).take(count).collect()
}
