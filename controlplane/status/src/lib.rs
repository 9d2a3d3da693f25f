//! The health of a cluster: what its masters report, the problems that follow from that, and what to do about each.
//!
//! Pure. The masters, `keelstone status` and the dashboard all show what this crate decides.

mod agreement;
mod changes;
mod cluster;
mod commands;
pub mod constants;
mod nodes;
mod problems;
mod report;
mod slow;
mod text;

pub use changes::{Change, Changes};
pub use cluster::{ClusterStatus, Health, Installation, Master, Nodes, Observation, Role};
pub use commands::shell_word;
pub use nodes::NodeFacts;
pub use problems::{Problem, Reason};
pub use report::{Backup, Certificate, Pace, Report, WriteTest};
pub use text::table;
