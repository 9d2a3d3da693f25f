use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use keelstone_etcd_api::{mvccpb, pb};
use keelstone_machinery::status::{ApiResult, ApiStatus};
use keelstone_store_client::WatchStream;
use tokio::time::{sleep_until, Instant};

use crate::{
    access::{prefix_end, revision_of},
    constants::BOOKMARK_INTERVAL,
    error::too_old_resource_version,
    etcd_list::list_checked,
    EtcdStorage, Freshness, ListOptions, Predicate, StorageConfig, StoredObject, WatchEvent, WatchEvents, WatchOptions,
    WatchStart,
};

/// How a watch begins: the state to show first, and the revision after which changes follow.
pub(crate) struct Beginning {
    pub initial: Vec<StoredObject>,
    pub revision: i64,
    /// Whether the initial state ends in its bookmark.
    pub marked: bool,
}

/// Opens a watch of the store itself. Its first state leaves out at most `undecryptable_max` objects that may be intact.
pub(crate) async fn watch(
    storage: &EtcdStorage,
    prefix: &str,
    options: WatchOptions,
    undecryptable_max: usize,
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
}

impl Source {
    /// The next event; `None` at the end of the store's stream.
    async fn next(&mut self) -> Option<WatchEvent> {
        loop {
            for event in self.unread.by_ref() {
                match self.config.decode_event(&self.root, &event) {
                    Ok(Some(change)) => {
                        self.delivered = self.delivered.max(change.revision());
                        if let Some(event) = change.seen_by(&self.prefix, &self.predicate) {
                            return Some(event);
                        }
                    }
                    Ok(None) => {}
                    Err(error) => return Some(WatchEvent::Error(error)),
                }
            }
            let response = match self.stream.next().await? {
                Ok(response) => response,
                Err(error) => {
                    tracing::debug!(%error, resource = %self.config.resource, "a watch of the store ended");
                    return None;
                }
            };
            if response.compact_revision > 0 {
                let error = too_old_resource_version(self.delivered, response.compact_revision);
                return Some(WatchEvent::Error(error));
            }
            if response.canceled {
                let text = format!("the store canceled the watch: {}", response.cancel_reason);
                return Some(WatchEvent::Error(ApiStatus::internal(text)));
            }
            if response.events.is_empty() && !response.created {
                self.delivered = self.delivered.max(revision_of(&response.header));
            }
            self.unread = response.events.into_iter();
        }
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
        loop {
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
            let Some(event) = next else { return };
            let last = matches!(event, WatchEvent::Error(_));
            yield event;
            if last {
                return;
            }
        }
    })
}
