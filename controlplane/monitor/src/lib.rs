//! Gathers a cluster's status. On each master, [`start`] makes the master's report, collects those of the others and serves
//! `/statusz/cluster`. [`ask`] is the client's side. `keelstone-status` decides what the findings mean.
//!
//! The binary and the simulation run the same code: what only a real machine has comes in through [`Options`].

mod ask;
mod check;
mod constants;
mod monitor;
mod nodes;
mod options;
mod report;
mod tell;

pub use ask::{NODES_PATH, Server, TABLE, ask, best_view, read};
pub use monitor::{Monitor, start};
pub use options::{Options, Probe};
