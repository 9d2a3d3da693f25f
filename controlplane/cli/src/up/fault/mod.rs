//! `keelstone fault`: faults by hand on a cluster of `up` (docs/decisions/0028-faults-by-hand.md).
//!
//! `faults.json` lists the faults. The packet filters are made from that list, and the masters follow it.

mod command;
mod kernel;
mod list;
mod master;
mod rules;

pub use command::{keep, remove_all, run, FaultArguments};
pub use kernel::delay_packets;
pub use master::{follow, FollowedFaults, MASTER_FLAG};
