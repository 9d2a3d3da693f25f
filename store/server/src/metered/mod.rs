//! Metrics of disk, engine and network, measured at the interfaces through which a member reaches them: the parts that
//! are measured know nothing of it.

mod disk;
mod engine;
mod links;
mod net;

use std::sync::{Arc, atomic::AtomicU64};

use keelstone_metrics::Histogram;

pub(crate) use engine::MeteredEngine;
pub(crate) use links::Links;
pub(crate) use net::{MeteredListener, MeteredNet};

/// Bytes in both directions.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub received_bytes: AtomicU64,
    pub sent_bytes: AtomicU64,
}

/// The measurements.
#[derive(Debug)]
pub(crate) struct Meters {
    /// Syncs of the log's files, and of snapshots that are being received.
    pub log_sync: Histogram,
    /// Their sum again, which every write of an API server reads: reading a histogram takes a lock.
    pub log_sync_us: AtomicU64,
    pub log_written_bytes: AtomicU64,
    /// Batches of applied commands becoming visible in the engine.
    pub engine_write: Histogram,
    pub slow_applies: AtomicU64,
    /// Everything that was applied becoming durable in the engine.
    pub engine_flush: Histogram,
    pub clients: Arc<Traffic>,
    pub peers: Arc<Traffic>,
    pub links: Links,
}

impl Default for Meters {
    fn default() -> Self {
        Self {
            log_sync: etcd_histogram(),
            log_sync_us: AtomicU64::default(),
            log_written_bytes: AtomicU64::default(),
            engine_write: etcd_histogram(),
            slow_applies: AtomicU64::default(),
            engine_flush: etcd_histogram(),
            clients: Arc::default(),
            peers: Arc::default(),
            links: Links::default(),
        }
    }
}

/// A histogram with the buckets that etcd has for its disk.
fn etcd_histogram() -> Histogram {
    Histogram::doubling(0.001, 14)
}
