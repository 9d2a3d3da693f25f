use std::sync::Arc;

use keelstone_env::{
    bug::{self, Bug},
    fault::{self, Point, Sight},
};
use tokio::sync::Notify;

use super::{
    WatchBatch, WatchSpec, WatcherId,
    catch_up::{self, CaughtUp},
    event::{Filter, RevisionEvents, event_bytes},
    hub::Work,
};
use crate::{MvccError, constants::WATCH_BATCH_BYTES_MAX, shared::Shared};

/// One watch. Dropping it cancels it.
pub struct Watcher {
    shared: Arc<Shared>,
    filter: Arc<Filter>,
    id: u64,
    notify: Arc<Notify>,
    /// The compacted revision, if the watch began before it: then it ends at once.
    refused: Option<i64>,
    progress_requested: bool,
    ended: bool,
}

impl Watcher {
    pub(crate) fn new(shared: Arc<Shared>, spec: &WatchSpec) -> Self {
        let compacted = shared.view().compacted;
        let start = spec.start_revision;
        // As in etcd, a negative start is one that was compacted, whether or not anything was.
        let refused = (start < 0 || (start > 0 && start < compacted)).then_some(compacted.max(1));
        let filter = Arc::new(Filter::new(spec));
        let (id, notify) = shared.hub.add(Arc::clone(&filter), start);
        Self { shared, filter, id, notify, refused, progress_requested: false, ended: false }
    }

    /// The id for [`Mvcc::hold`](crate::Mvcc::hold).
    pub fn id(&self) -> WatcherId {
        WatcherId(self.id)
    }

    /// The next batch; waits until there is one. Cancel safe: a batch that was not returned comes again. `Ok(None)`
    /// once the watch has ended as compacted.
    pub async fn next(&mut self) -> Result<Option<WatchBatch>, MvccError> {
        while self.ready().await {
            if let Some(batch) = self.read().await? {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    /// Waits until [`Watcher::read`] has revisions to scan; false once the watch has ended. Cancel safe. A
    /// caller that must reserve memory for a batch before it is read calls the two separately.
    pub async fn ready(&mut self) -> bool {
        while !self.ended && self.refused.is_none() && !self.progress_requested && !self.shared.hub.is_pending(self.id)
        {
            self.notify.notified().await;
        }
        !self.ended
    }

    /// Reads a batch, without waiting for one; `None` if nothing was of interest. Cancel safe.
    pub async fn read(&mut self) -> Result<Option<WatchBatch>, MvccError> {
        if let Some(compact_revision) = self.refused.take() {
            self.ended = true;
            return Ok(Some(WatchBatch::Compacted { compact_revision }));
        }
        let events_max =
            if fault::rare(Point::WatchSlow) { 1 } else { self.shared.options.watch_batch_events_max.max(1) };
        if bug::planted(Bug::ProgressBeforeEvents) && std::mem::take(&mut self.progress_requested) {
            return Ok(Some(WatchBatch::Progress { revision: self.shared.view().revision }));
        }
        let read = match self.shared.hub.work(self.id, events_max) {
            Work::Idle { revision } => {
                let asked = std::mem::take(&mut self.progress_requested);
                return Ok(asked.then_some(WatchBatch::Progress { revision }));
            }
            Work::Window { revisions, upto } => {
                let from = revisions.first().map_or(upto, |first| first.revision);
                let at_hand = if fault::rare(Point::WatchWindow) { None } else { self.read_window(&revisions, upto)? };
                match at_hand {
                    Some(read) => read,
                    None => self.read_store(from, upto, events_max).await?,
                }
            }
            Work::Store { from, upto } => self.read_store(from, upto, events_max).await?,
        };
        match read {
            CaughtUp::Compacted { compact_revision } => {
                fault::sight(Sight::WatcherCompacted);
                self.ended = true;
                Ok(Some(WatchBatch::Compacted { compact_revision }))
            }
            CaughtUp::Events { upto, events } => {
                self.shared.hub.settle(self.id, upto);
                Ok((!events.is_empty()).then_some(WatchBatch::Events { revision: upto, events }))
            }
        }
    }

    /// `None` if a value before an event is not at hand: the store's answer decides then.
    fn read_window(&self, revisions: &[Arc<RevisionEvents>], upto: i64) -> Result<Option<CaughtUp>, MvccError> {
        let view = self.shared.view();
        let (mut events, mut bytes) = (Vec::new(), 0);
        for revision in revisions {
            // Previous values that are read here were not counted when the window was cut.
            if bytes >= WATCH_BATCH_BYTES_MAX {
                return Ok(Some(CaughtUp::Events { upto: revision.revision - 1, events }));
            }
            for change in &revision.changes {
                if !self.filter.passes(change.kind, &change.kv.key) {
                    continue;
                }
                let Some(event) = self.filter.event(change, view.index())? else { return Ok(None) };
                bytes += event_bytes(&event);
                events.push(event);
            }
        }
        Ok(Some(CaughtUp::Events { upto, events }))
    }

    async fn read_store(&self, from: i64, upto: i64, events_max: usize) -> Result<CaughtUp, MvccError> {
        fault::pause(Point::WatchCatchUp).await;
        fault::sight(Sight::WatcherSlow);
        let read = match self.shared.options.env.clone() {
            Some(env) => {
                let (shared, filter) = (Arc::clone(&self.shared), Arc::clone(&self.filter));
                env.offload(move || catch_up::read(&shared, &filter, from, upto, events_max)).await
            }
            None => catch_up::read(&self.shared, &self.filter, from, upto, events_max),
        };
        read.inspect_err(|error| self.shared.view().damage.note(error))
    }

    /// The revision up to which every event was handed out by [`Watcher::next`]. Never ahead of the events.
    pub fn progress(&self) -> i64 {
        self.shared.hub.progress(self.id)
    }

    /// Makes [`Watcher::next`] answer with [`WatchBatch::Progress`] as soon as nothing older is left.
    pub fn request_progress(&mut self) {
        self.progress_requested = true;
        self.notify.notify_one();
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.shared.hub.remove(self.id);
    }
}
