//! How objects are kept in the store: keys, envelopes, snapshots, watches and the watch cache.
//!
//! Invariants: resourceVersion = the store's modification revision and never goes back; every write is a
//! compare-and-set on what was read; a paginated list is one snapshot; list at a revision plus watch from it is
//! the state; no call waits for the store without a deadline. Direct ([`EtcdStorage`]) and cached
//! ([`Cacher`]) storage pass the same conformance suite.

mod access;
mod cache;
mod change;
mod compactor;
mod compression;
mod config;
pub mod constants;
mod continue_token;
mod converted;
mod encryption;
mod envelope;
mod error;
mod etcd;
mod etcd_list;
mod etcd_watch;
mod fence;
mod json;
mod lease_pool;
mod object;
mod own_writes;
mod past;
mod predicate;
mod selection;
mod storage;
pub mod testing;
mod trace;
mod unreadable;
mod untyped;

pub use access::StoreAccess;
pub use cache::{CacheHealth, CachedStorage, Cacher, Observe};
pub use compactor::{Compactor, compact_forever};
pub use config::{Decorate, StorageConfig};
pub use converted::{Convert, ConvertedStorage};
pub use encryption::{Encryption, Keys, WriteKeys};
pub use envelope::{EnvelopeError, decode as decode_stored};
pub use error::{too_large_resource_version, too_old_resource_version};
pub use etcd::EtcdStorage;
pub use fence::Fence;
pub use object::StoredObject;
pub use past::PastState;
pub use predicate::Predicate;
pub use storage::{
    Freshness, ListOptions, ListPage, Outcome, Preconditions, Storage, Update, Verdict, WatchEvent, WatchEvents,
    WatchOptions, WatchStart,
};
pub use trace::{Phase, PhaseTimer, Spent};
pub use unreadable::{UNSAFE_DELETE_OPTION, Unreadable};
pub use untyped::TypeFields;

/// Parsers that `sim-tests/fuzz` calls. They are no part of the crate's interface.
#[doc(hidden)]
pub mod parsers {
    pub use crate::continue_token::ContinueToken;
}
