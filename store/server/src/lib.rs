//! A member of the store: the etcd v3 API over the replicated state machine, and plain HTTP for probes.
//!
//! Invariants: every call ends within [`constants::REQUEST_MS_MAX`] and a little, with or without a quorum;
//! what is worked on at one time is bounded; every response carries the cluster's and member's ids, the
//! revision and the term. The in-process client ([`RunningStore::kv`]) and gRPC share one implementation.

mod auth;
mod config;
pub mod constants;
mod coordination;
mod error;
mod features;
pub mod flags;
mod gateway;
mod gauges;
mod grpc;
mod health_checks;
mod listeners;
mod local_kv;
mod member;
mod members;
mod metered;
mod metrics;
mod ops;
mod outside_json;
mod running;
mod store_server;
mod upkeep;
mod watch;

pub use config::{InitialMember, MoreListener, PeerTls, StoreConfig, StoreOptions};
pub use error::StoreError;
pub use gauges::StoreGauges;
#[cfg(feature = "rocks")]
pub use keelstone_engine_rocks::{RocksEngine, RocksOptions};
pub use keelstone_raft::{DataOwner, Recovery, Timing, has_log};
pub use members::member_admin::{AddedMember, MemberAdmin};
pub use members::recovery::{plan_recovery, recover};
pub use members::restore::{Restore, Restored, restore_member};
pub use members::slowness::Slowness;
pub use members::state_folder::{StateFolder, log_dir};
pub use running::RunningStore;
pub use store_server::StoreServer;
pub use upkeep::auto_compaction::AutoCompaction;

/// Parsers that `sim-tests/fuzz` calls. They are no part of the crate's interface.
#[doc(hidden)]
pub mod parsers {
    pub use crate::auth::tokens::Tokens;
    pub use crate::gateway::{frames, json, values};
}
