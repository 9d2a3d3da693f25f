use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use keelstone_etcd_api::{mvccpb, pb};
use keelstone_machinery::status::{ApiResult, ApiStatus};
use keelstone_store_client::WatchStream;
use tokio::time::{Instant, sleep_until};

use crate::{
    EtcdStorage, Freshness, ListOptions, Predicate, StorageConfig, StoredObject, WatchEvent, WatchEvents, WatchOptions,
    WatchStart,
    access::{prefix_end, revision_of},
    constants::{BOOKMARK_INTERVAL, REPLAY_SKIPPED_CHANGES_MAX},
    error::too_old_resource_version,
    etcd_list::list_checked,
};

/// How a watch begins: the state to show first, and the revision after which changes follow.
pub(crate) struct Beginning {
    pub initial: Vec<StoredObject>,
    pub revision: i64,
    /// Whether the initial state ends in its bookmark.
    pub marked: bool,
}

/// Continues a watch in the watch cache, after a revision: 410 if the cache begins later, 429 while it serves nothing.
pub(crate) type Resume = Box<dyn Fn(i64) -> ApiResult<WatchEvents> + Send>;

/// Opens a watch of the store itself. Its first state leaves out at most `undecryptable_max` objects that may be intact.
///
/// Each such watch decodes every change of its resource, and after a master's restart every node has one. So with `resume`
/// the store serves only the changes that the cache lacks.
pub(crate) async fn watch(
    storage: &EtcdStorage,
    prefix: &str,
    options: WatchOptions,
    undecryptable_max: usize,
    resume: Option<Resume>,
) -> ApiResult<WatchEvents> {
    let beginning = begin(storage, prefix, &options, undecryptable_max).await?;
    let full = format!("{}{prefix}", storage.root);
    let request = pb::WatchCreateRequest {
        range_end: prefix_end(&full),
        key: Bytes::from(full),
        start_revision: beginning.revision.saturating_add(1),
        prev_kv: true,
        progress_notify: options.bookmarks,
        ..Default::default()
    };
    let stream = storage.access.watch(storage.access.deadline(), request).await?;
    let source = Source {
        config: storage.config.clone(),
        root: storage.root.clone(),
        prefix: prefix.to_owned(),
        predicate: options.predicate.clone(),
        stream,
        unread: Vec::new().into_iter(),
        delivered: beginning.revision,
        resume,
        skipped: 0,
    };
    let now = storage.access.env().now();
    let env = storage.access.env().clone();
    Ok(events(source, beginning, options, now, Arc::new(move || env.now())))
}

async fn begin(
    storage: &EtcdStorage,
    prefix: &str,
    options: &WatchOptions,
    undecryptable_max: usize,
) -> ApiResult<Beginning> {
    let (freshness, marked) = match options.start {
        WatchStart::After(revision) => return Ok(Beginning { initial: Vec::new(), revision, marked: false }),
        WatchStart::Now => {
            let revision = storage.access.revision(storage.access.deadline()).await?;
            return Ok(Beginning { initial: Vec::new(), revision, marked: false });
        }
        WatchStart::StateLatest => (Freshness::Latest, false),
        WatchStart::StateAny => (Freshness::Any, false),
        WatchStart::StateThenBookmark(None) => (Freshness::Latest, true),
        WatchStart::StateThenBookmark(Some(0)) => (Freshness::Any, true),
        WatchStart::StateThenBookmark(Some(revision)) => (Freshness::NotOlderThan(revision), true),
    };
    let list = ListOptions { freshness, predicate: options.predicate.clone(), ..ListOptions::default() };
    let page = list_checked(storage, prefix, &list, undecryptable_max).await?;
    Ok(Beginning { initial: page.objects, revision: page.revision, marked })
}

/// The store's watch, decoded.
struct Source {
    config: StorageConfig,
    root: String,
    prefix: String,
    predicate: Predicate,
    stream: WatchStream,
    /// The events that the store sent and the client has not taken. They are decoded one by one, as decoded events need
    /// more room.
    unread: std::vec::IntoIter<mvccpb::Event>,
    /// Everything up to this revision was passed on.
    delivered: i64,
    resume: Option<Resume>,
    /// The changes that were decoded and did not concern the watcher.
    skipped: usize,
}

enum Next {
    Event(WatchEvent),
    /// The rest of the watch, from the cache.
    Cached(WatchEvents),
}

impl Source {
    /// The next event; `None` at the end of the store's stream.
    async fn next(&mut self) -> Option<Next> {
        loop {
            while let Some(event) = self.unread.next() {
                if let Some(next) = self.resume_before(&event).or_else(|| self.decode(&event).map(Next::Event)) {
                    return Some(next);
                }
            }
            let response = match self.stream.next().await? {
                Ok(response) => response,
                Err(error) => {
                    tracing::debug!(%error, resource = %self.config.resource, "a watch on the store was closed");
                    return None;
                }
            };
            if response.compact_revision > 0 {
                let error = too_old_resource_version(self.delivered, response.compact_revision);
                return Some(Next::Event(WatchEvent::Error(error)));
            }
            if response.canceled {
                let text = format!("the store canceled the watch: {}", response.cancel_reason);
                return Some(Next::Event(WatchEvent::Error(ApiStatus::internal(text))));
            }
            if response.events.is_empty() && !response.created {
                self.delivered = self.delivered.max(revision_of(&response.header));
            }
            self.unread = response.events.into_iter();
        }
    }

    /// Moves the watch to the cache if that has `event`, or ends it if the replay costs too much.
    fn resume_before(&mut self, event: &mvccpb::Event) -> Option<Next> {
        // Not within a revision, whose earlier events the cache would repeat.
        let before = Some(event.kv.as_ref()?.mod_revision - 1).filter(|before| *before >= self.delivered)?;
        match self.resume.as_ref()?(before) {
            Ok(events) => {
                self.delivered = before;
                Some(Next::Cached(events))
            }
            Err(_) if self.skipped < REPLAY_SKIPPED_CHANGES_MAX => None,
            Err(refusal) => Some(Next::Event(WatchEvent::Error(refusal))),
        }
    }

    /// The event as the watcher sees it, if at all.
    fn decode(&mut self, event: &mvccpb::Event) -> Option<WatchEvent> {
        let change = match self.config.decode_event(&self.root, event) {
            Ok(change) => change?,
            Err(error) => return Some(WatchEvent::Error(error)),
        };
        self.delivered = self.delivered.max(change.revision());
        let seen = change.seen_by(&self.prefix, &self.predicate);
        self.skipped += usize::from(seen.is_none());
        seen
    }
}

fn events(
    mut source: Source,
    beginning: Beginning,
    options: WatchOptions,
    start: Instant,
    now: Arc<dyn Fn() -> Instant + Send + Sync>,
) -> WatchEvents {
    // A century, for a watch without an end.
    let far = start + std::time::Duration::from_secs(3_155_760_000);
    let end = options.timeout.map_or(far, |t| start + t);
    let mut bookmark_at = if options.bookmarks { start + BOOKMARK_INTERVAL } else { far };
    Box::pin(async_stream::stream! {
        for object in beginning.initial {
            yield WatchEvent::Added(object);
        }
        if beginning.marked && options.bookmarks {
            yield WatchEvent::Bookmark { revision: beginning.revision, initial_events_end: true };
        }
        let mut cached = loop {
            let next = tokio::select! {
                biased;
                () = sleep_until(end) => return,
                next = source.next() => next,
                () = sleep_until(bookmark_at) => {
                    bookmark_at = now() + BOOKMARK_INTERVAL;
                    yield WatchEvent::Bookmark { revision: source.delivered, initial_events_end: false };
                    continue;
                }
            };
            let event = match next {
                Some(Next::Event(event)) => event,
                Some(Next::Cached(events)) => break events,
                None => return,
            };
            let last = matches!(event, WatchEvent::Error(_));
            yield event;
            if last {
                return;
            }
        };
        let revision = source.delivered;
        drop(source);
        // The cache's first bookmark comes a whole interval from now.
        if options.bookmarks {
            yield WatchEvent::Bookmark { revision, initial_events_end: false };
        }
        while let Some(event) = cached.next().await {
            yield event;
        }
    })
}
