//! A whole cluster on one machine: `up`, `down`, `status`, `kill`, `fault`.

mod cluster;
mod commands;
mod credentials;
pub mod fault;
mod flags;
mod ipv6;
mod network;
mod process;
mod ready;
mod spec;

pub use commands::{down, has_cluster, kill, status, up, ClusterArguments, KillArguments, UpArguments, DEFAULT_DIR};
pub use spec::MASTERS_MAX;
