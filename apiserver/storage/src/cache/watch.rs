use std::{pin::pin, sync::Arc, time::Duration};

use keelstone_env::Env;
use keelstone_machinery::status::{ApiResult, ApiStatus};
use tokio::{sync::OwnedSemaphorePermit, time::sleep_until};

use super::{feed::Shared, resource::ResourceCache, storage::CachedStorage, watchers::Watcher};
use crate::{
    Predicate, StoredObject, WatchEvent, WatchEvents, WatchOptions, WatchStart,
    constants::{
        BOOKMARK_BEFORE_END, BOOKMARK_INTERVAL, FILL_RETRY_AFTER_S, WATCH_PIECE_BYTES_MAX, WATCH_STEP_CHANGES_MAX,
    },
    error::too_old_resource_version,
    etcd_watch::Resume,
};

/// A century: the timeout of a watch without an end.
const FOR_EVER: Duration = Duration::from_secs(3_155_760_000);

/// One watcher's position in a cache's history.
struct Cursor {
    shared: Arc<Shared>,
    cache: Arc<ResourceCache>,
    prefix: String,
    predicate: Predicate,
    /// The sequence number of the next change to scan.
    sequence: u64,
    /// Changes up to this revision are not passed on: a watch may begin in the future.
    after: i64,
    watcher: Arc<Watcher>,
}

impl Drop for Cursor {
    fn drop(&mut self) {
        self.cache.write().watchers.remove(&self.watcher);
    }
}

/// The result of a cursor's step through the changes.
enum Step {
    Event(WatchEvent),
    /// No event yet, but there are more changes to scan.
    Nothing,
    /// Everything up to this revision was passed on.
    CaughtUp(i64),
    /// Everything was passed on, and the cache is closed.
    Drained,
    /// The watcher was too slow, or the cache lacks a key.
    Lost,
}

/// A chunk of a watch's initial events.
struct Piece {
    objects: Vec<StoredObject>,
    /// The key at which the next chunk begins; `None` for the last one.
    next: Option<String>,
    /// Released when the client has read this chunk.
    _permit: Option<OwnedSemaphorePermit>,
}

impl Cursor {
    fn new(storage: &CachedStorage, prefix: &str, predicate: Predicate, sequence: u64, after: i64) -> Self {
        let watcher = Arc::new(Watcher::new(prefix, &predicate));
        storage.cache.write().watchers.add(watcher.clone());
        Self {
            shared: storage.shared.clone(),
            cache: storage.cache.clone(),
            prefix: prefix.to_owned(),
            predicate,
            sequence,
            after,
            watcher,
        }
    }

    /// Scans for the next event. One at a time: what the client has not read stays in the cache.
    fn step(&mut self) -> Step {
        // The feed's revision is read first: the changes read after it are all that there are up to it.
        let feed = *self.shared.revision.borrow();
        let state = self.cache.read();
        if state.lacks_key() {
            return Step::Lost;
        }
        // The changes that did not wake the watcher are passed over; they may be gone by now.
        self.sequence = self.sequence.max(self.watcher.due().min(state.changes().next()));
        let Some(changes) = state.changes().from(self.sequence) else { return Step::Lost };
        for change in changes.take(WATCH_STEP_CHANGES_MAX) {
            self.sequence += 1;
            let is_new = change.revision() > self.after;
            if let Some(event) = is_new.then(|| change.seen_by(&self.prefix, &self.predicate)).flatten() {
                return Step::Event(event);
            }
        }
        if self.sequence < state.changes().next() {
            return Step::Nothing;
        }
        if state.closed() {
            return Step::Drained;
        }
        self.watcher.caught_up();
        Step::CaughtUp(state.revision(feed).max(self.after))
    }

    /// The objects from the key `start` on as they were when the watch began. `None` if the watcher was too slow.
    fn piece(&self, start: &str) -> Option<Piece> {
        let permit = self.shared.pieces.clone().try_acquire_owned().ok();
        let bytes_max = if permit.is_some() { WATCH_PIECE_BYTES_MAX } else { 0 };
        let state = self.cache.read();
        let mut piece = Piece { objects: Vec::new(), next: None, _permit: permit };
        let mut bytes = 0;
        let objects = state.objects_before(self.sequence, &self.prefix, start, &self.predicate)?;
        // The state of a watch of one key begins with it.
        let objects = objects.take_while(|object| self.predicate.key().is_none_or(|key| key == object.key()));
        for (scanned, object) in objects.enumerate() {
            if scanned == WATCH_STEP_CHANGES_MAX || (bytes >= bytes_max && !piece.objects.is_empty()) {
                piece.next = Some(object.key().to_owned());
                break;
            }
            if self.predicate.matches(object) {
                bytes += object.bytes();
                piece.objects.push(object.clone());
            }
        }
        Some(piece)
    }
}

/// A watch of the changes after `revision`.
pub fn after(storage: &CachedStorage, prefix: &str, options: WatchOptions, revision: i64) -> ApiResult<WatchEvents> {
    let sequence = {
        let state = storage.cache.read();
        // The cache may have moved on since the caller checked.
        let sequence = state.changes().after(revision);
        sequence.ok_or_else(|| too_old_resource_version(revision, state.changes().base()))?
    };
    let cursor = Cursor::new(storage, prefix, options.predicate.clone(), sequence, revision);
    Ok(events(cursor, None, None, &options, storage.shared.access.env()))
}

/// Takes over a watch that begins now on the store, for the rest of its time-out.
pub fn resume(storage: CachedStorage, prefix: String, options: WatchOptions) -> Resume {
    let env = storage.shared.access.env().clone();
    let begun = env.now();
    Box::new(move |revision| {
        let timeout = options.timeout.map(|timeout| timeout.saturating_sub(env.now() - begun));
        if !storage.cache.read().is_usable() {
            // After a 410 the client would list from the store, which decodes every object.
            return Err(ApiStatus::too_many_requests("the watch cache is not ready: try again", FILL_RETRY_AFTER_S));
        }
        after(&storage, &prefix, WatchOptions { timeout, ..options.clone() }, revision)
    })
}

/// A watch that begins with the state of the cache, or with the moment at which it was opened.
pub fn with_state(storage: &CachedStorage, prefix: &str, options: WatchOptions) -> WatchEvents {
    let feed = *storage.shared.revision.borrow();
    let (revision, sequence) = {
        let state = storage.cache.read();
        (state.revision(feed), state.changes().next())
    };
    // A single key is where the state begins.
    let start = options.predicate.key().unwrap_or_default().to_owned();
    let start = (options.start != WatchStart::Now).then_some(start);
    let mark = matches!(options.start, WatchStart::StateThenBookmark(_)).then_some(revision);
    let cursor = Cursor::new(storage, prefix, options.predicate.clone(), sequence, 0);
    events(cursor, start, mark, &options, storage.shared.access.env())
}

fn events(
    mut cursor: Cursor,
    mut state_from: Option<String>,
    mark: Option<i64>,
    options: &WatchOptions,
    env: &Env,
) -> WatchEvents {
    let env = env.clone();
    let begun = env.now();
    let end = begun + options.timeout.unwrap_or(FOR_EVER);
    let bookmarks = options.bookmarks;
    // The last bookmark comes shortly before the end, so that the next watch has little to catch up with.
    let last_bookmark = options.timeout.map_or(end, |_| end - BOOKMARK_BEFORE_END.min(end - begun));
    let mut bookmark_at = begun + if bookmarks { BOOKMARK_INTERVAL } else { FOR_EVER };
    if bookmarks && last_bookmark > begun {
        bookmark_at = bookmark_at.min(last_bookmark);
    }
    Box::pin(async_stream::stream! {
        while let Some(start) = state_from.take() {
            let Some(piece) = cursor.piece(&start) else { return lost(&cursor) };
            for object in piece.objects {
                yield WatchEvent::Added(object);
            }
            state_from = piece.next;
        }
        if let Some(revision) = mark.filter(|_| bookmarks) {
            yield WatchEvent::Bookmark { revision, initial_events_end: true };
        }
        let (mut ended, mut bookmark) = (pin!(sleep_until(end)), pin!(sleep_until(bookmark_at)));
        let mut bookmark_due = false;
        for steps in 1_usize.. {
            if steps.is_multiple_of(WATCH_STEP_CHANGES_MAX) {
                // A watcher that is far behind must not keep others from running.
                tokio::task::yield_now().await;
                if env.now() >= end {
                    return;
                }
            }
            match cursor.step() {
                Step::Event(event) => yield event,
                Step::Nothing => tokio::task::yield_now().await,
                Step::Drained => return,
                Step::Lost => return lost(&cursor),
                Step::CaughtUp(revision) => {
                    if std::mem::take(&mut bookmark_due) {
                        let now = env.now();
                        bookmark_at = now + BOOKMARK_INTERVAL;
                        if now < last_bookmark {
                            bookmark_at = bookmark_at.min(last_bookmark);
                        }
                        bookmark.as_mut().reset(bookmark_at);
                        yield WatchEvent::Bookmark { revision, initial_events_end: false };
                    }
                    tokio::select! {
                        biased;
                        () = &mut ended => return,
                        () = &mut bookmark => bookmark_due = true,
                        () = cursor.watcher.woken() => {}
                    }
                }
            }
        }
    })
}

fn lost(cursor: &Cursor) {
    tracing::debug!(resource = %cursor.cache.config.resource, "terminating a watcher that is too slow");
}
