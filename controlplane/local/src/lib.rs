//! A whole cluster on one machine: `up` and the commands for its clusters, with their flags.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // it starts real processes

mod changes;
mod cluster;
mod commands;
mod credentials;
mod delete;
mod error;
pub mod fault;
mod flags;
mod ipv6;
mod known;
mod load;
mod logs;
mod network;
mod ports;
mod process;
mod ready;
mod rootless;
mod spec;

pub use commands::{down, has_cluster, kill, status, up, ClusterArguments, KillArguments, UpArguments, DEFAULT_DIR};
pub use delete::{delete, DeleteArguments};
pub use error::Error;
pub use known::list;
pub use load::{load, LoadArguments};
pub use logs::{logs, LogsArguments};
pub use rootless::{enter, forward, shell, ShellArguments};
