//! Connections from masters to a worker that they cannot dial, such as one behind NAT.
//!
//! The worker keeps a few idle connections open to each master. A master takes one and names a target; the worker dials
//! that and copies bytes both ways. Each call has a TCP connection of its own, so no call delays another.
//!
//! ```text
//! worker -> master: Reach       can you dial my agent?      master -> worker: false
//! worker -> master: Tunnel      (idle)                      master -> worker: ADDRESS:PORT
//! worker -> master: one byte, how its dial has ended        then the bytes of the call
//! ```
//!
//! The worker replaces an idle connection before a NAT would forget it, so there are no keep-alives.

mod master;
#[cfg(test)]
mod tests;
mod worker;

use std::{net::IpAddr, time::Duration};

pub(crate) use self::{master::Tunnels, worker::keep_tunnels};
use crate::plan::{Plan, Worker};

/// The idle connections that a worker keeps to each master. More calls at once wait for their replacements.
const IDLE_CONNECTIONS: usize = 4;
/// After this time the worker opens the replacement of an idle connection.
const REPLACE_AFTER: Duration = Duration::from_secs(15);
/// A master does not use an older connection.
const USABLE_TIME: Duration = Duration::from_secs(20);
/// The worker closes it only later, so that a closed connection means that the agent has exited.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a master's call waits for a connection and for the worker's dial.
const OPEN_TIME_MAX: Duration = Duration::from_secs(10);

/// How the worker's dial has ended.
const CONNECTED: u8 = 0;
const REFUSED: u8 = 1;
const FAILED: u8 = 2;

/// The worker that has this address, or whose pods have it. A master's address is nobody else's, also if a worker runs on that
/// machine.
fn owner_of(plan: &Plan, address: IpAddr) -> Option<&str> {
    let is_of_master = plan.masters.iter().any(|master| master.address == address);
    // This runs for each worker at each dial, and only a second range, for IPv6, has to be computed.
    let has_it = |worker: &&Worker| {
        worker.machine.address == address
            || worker.pod_cidr.contains(&address)
            || address.is_ipv6() && plan.pod_cidrs(worker).iter().any(|range| range.contains(&address))
    };
    plan.nodes.iter().find(has_it).filter(|_| !is_of_master).map(|worker| worker.machine.name.as_str())
}
