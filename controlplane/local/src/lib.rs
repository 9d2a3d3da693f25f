//! A whole cluster on one machine: `up` and the commands for its clusters, with their flags.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // it starts real processes

// The standard library's macros panic at a closed pipe, as with `| head`, and would interrupt the command's work.
#[macro_use(eprintln, println)]
extern crate anstream;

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

pub use commands::{ClusterArguments, DEFAULT_DIR, KillArguments, UpArguments, down, has_cluster, kill, status, up};
pub use delete::{DeleteArguments, delete};
pub use error::Error;
pub use known::list;
pub use load::{LoadArguments, load};
pub use logs::{LogsArguments, logs};
pub use rootless::{ShellArguments, enter, forward, shell};
