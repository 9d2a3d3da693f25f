//! Bounds and periods, with their units.

use std::time::Duration;

pub const CLIENT_PORT: u16 = 2379;
pub const PEER_PORT: u16 = 2380;
/// A call that is not answered by then has an unknown outcome.
pub const CALL_TIME_MAX: Duration = Duration::from_secs(5);
pub const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);
/// A member that was started must serve a linearizable read within this time while nothing is wrong. Far longer than
/// it needs: a slow machine is not a violation.
pub const READY_TIME_MAX: Duration = Duration::from_secs(90);
/// After the last fault, every member must serve within this time.
pub const HEAL_TIME_MAX: Duration = Duration::from_secs(120);
/// A client with pings sends one after so much silence. etcd hangs up on a client that pings more often than each 5 s.
pub const PING_INTERVAL: Duration = Duration::from_secs(10);
/// A connection is given up if a ping is not answered by then. With the interval, far less than [`HEAL_TIME_MAX`].
pub const PING_TIME_MAX: Duration = Duration::from_secs(20);
pub const POLL: Duration = Duration::from_millis(100);
/// A client's mean pause after each turn, by default: low rates, because the machine is shared.
pub const PAUSE: Duration = Duration::from_millis(150);
/// Fewer acknowledged operations of a workload say nothing.
pub const ACKNOWLEDGED_MIN: usize = 50;
/// A run plays its schedule at most this often until each workload has enough of them.
pub(crate) const ROUNDS_MAX: usize = 4;
/// Answers of a watch that are kept.
pub const WATCH_ANSWERS_MAX: usize = 1_000_000;
/// A gap between acknowledged writes that is shorter is not told: it is the pace of the clients.
pub const GAP_MIN: Duration = Duration::from_millis(500);
