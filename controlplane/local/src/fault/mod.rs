//! `keelstone fault`: faults by hand on a cluster of `up` (docs/decisions/0028-faults-by-hand.md).
//!
//! `faults.json` lists the faults. The packet filters are made from that list, and the masters follow it.

mod command;
mod kernel;
mod list;
mod master;
mod rules;
mod running;

pub use command::{FaultArguments, delay_ms, run};
pub(crate) use command::{keep, remove_all};
pub use kernel::delay_packets;
pub(crate) use master::MASTER_FLAG;
pub use master::{FollowedFaults, follow};
pub use running::{FaultKind, Injected, RunningCluster};
