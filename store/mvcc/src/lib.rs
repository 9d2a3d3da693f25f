//! The multi-version key-value state machine: committed entries in, replies and watch events out.
//!
//! Pure: no I/O but through the engine trait, no clock, no randomness. What an entry does depends only on
//! the entries before it, so that members with an equal applied index are equal.

// See that crate.
#[cfg(madsim)]
extern crate keelstone_madsim as tokio;

mod apply;
mod auth;
pub mod check;
mod command;
mod compact;
pub mod constants;
mod damage;
mod defect;
mod error;
mod export;
#[cfg(test)]
mod fuzz;
mod hash;
mod index;
mod lease;
mod load;
mod mvcc;
mod options;
mod quota;
mod range_bounds;
mod read;
mod reads;
mod recent;
mod record;
mod shared;
mod snapshot;
mod staged;
mod stream;
mod txn;
mod view;
mod watch;

pub use auth::{AuthChange, AuthCommand, AuthContent, AuthEnable, AuthStatus, AuthView, Caller, UserPassword};
pub use command::{Applied, Command, Entry, LeaseExpire, Moment, Op, Payload, Reply, Response};
pub use damage::is_quarantined;
#[allow(deprecated, reason = "released")]
pub use defect::{Defect, PutIn};
pub use error::MvccError;
pub use export::{ETCD_DELETION_MARK, ETCD_REVISION_BYTES, Export, Import, ImportHead, Row, etcd_revision};
pub use lease::{LeaseEvent, LeaseInfo, LeaseObserver};
pub use mvcc::Mvcc;
pub use options::MvccOptions;
pub use range_bounds::RangeBounds;
pub use read::EncodedRange;
pub use reads::{Reads, txn_writes};
pub use snapshot::{Installer, Pinned};
pub use stream::RangeChunks;
pub use watch::{Activity, Hold, WatchBatch, WatchSpec, Watcher, WatcherId};
