use std::sync::Arc;

use crate::shared::Shared;

/// Identifies a [`Watcher`](super::Watcher) in its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatcherId(pub(super) u64);

/// Stops some watchers at one revision until it is dropped. Each still returns the events up to that revision, so all of
/// them reach the same progress, however fast the store is written.
pub struct Hold {
    shared: Arc<Shared>,
    watchers: Vec<u64>,
    revision: i64,
}

impl Hold {
    pub(crate) fn new(shared: &Arc<Shared>, watchers: impl IntoIterator<Item = WatcherId>) -> Option<Self> {
        let watchers: Vec<u64> = watchers.into_iter().map(|id| id.0).collect();
        let revision = shared.hub.hold(&watchers)?;
        Some(Self { shared: Arc::clone(shared), watchers, revision })
    }

    /// The revision at which the watchers stop. None of them has read a later one.
    pub fn revision(&self) -> i64 {
        self.revision
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.shared.hub.release(&self.watchers);
    }
}
