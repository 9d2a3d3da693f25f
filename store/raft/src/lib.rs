//! The replicated log: consensus (openraft) over the WAL, with the MVCC store as its state machine.
//!
//! The only crate that names openraft. [`RaftNode`] is what the rest of the store sees.
//!
//! Invariants: an entry is applied only once the local log has it on disk; the log is purged only up to what
//! the state machine has on disk; a snapshot is on disk before its installation is answered; an outcome that
//! is not known is said to be unknown and never tried again.

// See that crate.
#[cfg(madsim)]
extern crate keelstone_madsim as tokio;

mod config;
pub mod constants;
mod core;
mod error;
mod failover;
mod leader;
mod log;
mod members;
#[doc(hidden)]
pub mod model;
mod node;
mod pace;
#[doc(hidden)]
pub mod parsers;
#[cfg_attr(madsim, path = "runtime_madsim.rs")]
mod runtime;
mod state;
mod transport;
mod types;

/// The messages that members exchange.
#[allow(missing_docs, clippy::all)]
pub(crate) mod peer {
    tonic::include_proto!("keelstone.peer.v1");
}

pub use config::{Limits, MemberInfo, RaftConfig, Timing};
pub use error::RaftError;
pub use leader::status::RaftStatus;
pub use log::seed::{seed_log, seed_log_above};
pub use members::data_dir::{DataOwner, has_log, lock_data_dir};
pub use members::discover::{Discovered, discover};
pub use members::membership::MemberChanged;
pub use members::recover::{Recovery, plan_recovery, recover};
pub use members::reports::{Absence, MemberReport};
pub use members::rules::MemberChange;
pub use node::RaftNode;
pub use pace::{FollowerPace, Pace};
#[cfg(madsim)]
pub use runtime::pass_suite;
pub use state::damage_note::DamageNote;
pub use state::repair::StateKeeper;
pub use transport::service::{PeerHandler, PeerService};
