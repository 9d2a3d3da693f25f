//! A whole cluster on one machine: `up`, `down`, `status`, `kill` and `fault`, with their flags.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // it starts real processes

mod cluster;
mod commands;
mod credentials;
mod error;
pub mod fault;
mod flags;
mod ipv6;
mod network;
mod process;
mod ready;
mod spec;

pub use commands::{down, has_cluster, kill, status, up, ClusterArguments, KillArguments, UpArguments, DEFAULT_DIR};
pub use error::Error;
