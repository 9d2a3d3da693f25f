//! A member's figures, for the program around it.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use keelstone_backup::archive::Progress;

use crate::{RunningStore, Slowness, member::Member, metrics::scrape};

/// Cheap to clone. Only [`StoreGauges::metrics`] may wait for the disk.
#[derive(Clone)]
pub struct StoreGauges(Arc<Member>);

impl RunningStore {
    pub fn gauges(&self) -> StoreGauges {
        StoreGauges(Arc::clone(&self.member))
    }
}

impl StoreGauges {
    /// The bytes that count against the quota, and the quota; 0 if there is none.
    pub fn space(&self) -> (u64, u64) {
        (self.0.mvcc.in_use_bytes(), self.0.limits.quota_bytes)
    }

    /// The alarms that are on: the member's id and the alarm's name.
    pub fn alarms(&self) -> Vec<(u64, &'static str)> {
        self.0.mvcc.alarms().iter().map(|alarm| (alarm.member_id, alarm.alarm().as_str_name())).collect()
    }

    /// The number of this member's proposals that have ended, in whatever way, and their time in all.
    pub fn proposals(&self) -> (u64, Duration) {
        let metrics = &self.0.metrics;
        (metrics.proposals_ended.load(Relaxed), Duration::from_micros(metrics.proposals_us.load(Relaxed)))
    }

    /// See [`keelstone_store_client::EtcdKv::slack`].
    pub fn slack(&self) -> Duration {
        self.0.slack()
    }

    pub fn slowness(&self) -> Slowness {
        self.0.metrics.slowness.borrow().clone()
    }

    /// `None` if this member keeps no backup.
    pub fn backup(&self) -> Option<Progress> {
        self.0.backup_progress()
    }

    /// The text of the store's `/metrics`.
    pub fn metrics(&self) -> String {
        scrape::metrics(&self.0)
    }
}
