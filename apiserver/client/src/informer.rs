//! Lists and watches, so that a [`Store`] follows the API.
//!
//! A watch continues the store's state only if the cluster has not gone back since. A restore makes watches expire, but a
//! rollback of all masters' disks leaves no trace in the revisions. It does restart every API server. So an informer lists again
//! when it meets a server that has started since its state was last confirmed, and when a quorum has a lower revision than it has.

use std::{future::pending, pin::pin, sync::Arc, time::Duration};

use futures::StreamExt;
use keelstone_env::{
    Backoff,
    bug::{self, Bug},
    contained,
    fault::{self, Point, Sight},
};
use tokio::{task::JoinHandle, time::Instant};

use crate::{
    api::{Api, ObjectList},
    constants::{
        LIST_PAGE_ITEMS, LIST_PAGE_SHRINK, RELIST_BACKOFF_MS_MAX, RELIST_BACKOFF_MS_MIN, SHORT_WATCH_TIMEOUT_S,
        WATCH_QUIET_MS, WATCH_TIMEOUT_S_MIN,
    },
    error::{ClientError, ClientResult},
    object::Object,
    options::{ListOptions, VersionMatch, WatchOptions},
    store::{Store, parse_version},
    watch::WatchEvent,
};

/// The selectors of an informer, and how it starts.
#[derive(Clone, Debug, Default)]
pub struct InformerOptions {
    pub label_selector: Option<String>,
    pub field_selector: Option<String>,
    /// If the newest state cannot be read because quorum is lost, start with the state that an API server has in
    /// memory. Only for readers that do no harm with an old state.
    pub stale_start: bool,
}

impl InformerOptions {
    pub fn labels(selector: impl Into<String>) -> Self {
        Self { label_selector: Some(selector.into()), ..Self::default() }
    }

    pub fn fields(selector: impl Into<String>) -> Self {
        Self { field_selector: Some(selector.into()), ..Self::default() }
    }
}

/// Keeps a [`Store`] up to date by list and watch, until it is dropped.
pub struct Informer<T: Object> {
    store: Store<T>,
    task: JoinHandle<()>,
}

impl<T: Object> Informer<T> {
    /// Starts to list and watch the objects of `api`.
    pub fn spawn(api: Api<T>, options: InformerOptions) -> Self {
        Self::start(api, options, Wanted::Newest)
    }

    /// As [`Informer::spawn`], but the first list is at `resourceVersion=0`. It may be older than what this client saw
    /// before its restart (Kubernetes issue 59848).
    pub fn spawn_from_cache(api: Api<T>, options: InformerOptions) -> Self {
        Self::start(api, options, Wanted::Any)
    }

    fn start(api: Api<T>, options: InformerOptions, first: Wanted) -> Self {
        let store = Store::fed_from(Some(api.clone()));
        let env = api.client().env().clone();
        let reflector = Reflector { api, options, first, store: store.clone() };
        Self { store, task: env.spawn(reflector.run()) }
    }

    pub fn store(&self) -> &Store<T> {
        &self.store
    }

    pub async fn wait_synced(&self) {
        self.store.wait_synced().await;
    }
}

impl<T: Object> Drop for Informer<T> {
    fn drop(&mut self) {
        self.task.abort();
        self.store.close();
    }
}

/// How a watch ended.
enum Ended {
    /// The server ended the watch, or the connection broke: resume from the last resourceVersion.
    Resume,
    /// The last resourceVersion is too old to watch from (410 Gone): relist.
    Expired,
    /// A reader waits for a newer version, and no events come: get a bookmark by a short watch.
    Quiet,
    /// The cluster may have lost writes that the store shows: list the newest state.
    Unconfirmed,
}

/// The state that a list asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    /// The newest, which a quorum confirms. It is right even if it is older than the store's.
    Newest,
    /// Any that is not older than the store's.
    NotOlder,
    /// Whatever an API server has in memory.
    Any,
}

struct Reflector<T> {
    api: Api<T>,
    options: InformerOptions,
    first: Wanted,
    store: Store<T>,
}

impl<T: Object> Reflector<T> {
    /// Runs the list-and-watch loop, and restarts it after a panic, which must not leave readers with a stale store.
    async fn run(self) {
        let mut backoff = RELIST_BACKOFF;
        while let Err(error) = contained(self.list_and_watch()).await {
            tracing::error!(resource = %self.api.gvr().group_resource(), %error, "an informer failed and is restarted");
            back_off(&mut backoff, &self.api).await;
        }
    }

    async fn list_and_watch(&self) {
        let mut backoff = RELIST_BACKOFF;
        let mut wanted = Some(self.first);
        // At this time the store's state was part of the cluster's history.
        let mut confirmed = self.now();
        // A second 410 in a row without a healthy watch between is retried only after a backoff.
        let mut hurry = true;
        let mut short = false;
        loop {
            if let Some(state) = wanted {
                let began = self.now();
                match self.list(state).await {
                    Ok(()) if state == Wanted::Newest => (wanted, confirmed) = (None, began),
                    Ok(()) => wanted = None,
                    Err(error) => {
                        self.log("list", &error);
                        if error.is_version_too_large() {
                            wanted = Some(Wanted::Newest);
                        }
                        back_off(&mut backoff, &self.api).await;
                        continue;
                    }
                }
            }
            let (before, began) = (self.store.version(), self.now());
            let was_short = std::mem::take(&mut short);
            let ended = self.watch(was_short, confirmed).await;
            let progress = self.store.version() > before;
            // A quiet resource has no events, and its rare failures must not add up to long pauses.
            let was_healthy = progress || self.now() - began >= Duration::from_millis(RELIST_BACKOFF_MS_MAX);
            hurry |= was_healthy;
            if progress {
                // Not the time of the last event, which may have waited in a buffer.
                confirmed = began;
            }
            match ended {
                Ok(Ended::Quiet) => {
                    self.store.clear_request();
                    short = true;
                    continue;
                }
                Ok(Ended::Resume) => {
                    // A watch that the API server cannot serve from its cache ends without a bookmark.
                    wanted = (was_short && !progress).then_some(Wanted::NotOlder);
                    backoff.reset();
                    if was_short && progress {
                        continue;
                    }
                }
                Ok(ended @ (Ended::Expired | Ended::Unconfirmed)) => {
                    wanted = Some(if matches!(ended, Ended::Expired) { Wanted::NotOlder } else { Wanted::Newest });
                    if std::mem::take(&mut hurry) {
                        continue;
                    }
                }
                Err(error) => {
                    self.log("watch", &error);
                    if was_healthy {
                        backoff.reset();
                    }
                }
            }
            back_off(&mut backoff, &self.api).await;
        }
    }

    fn log(&self, verb: &str, error: &ClientError) {
        tracing::info!(resource = %self.api.gvr().group_resource(), verb, %error, "an informer's request failed and will be retried");
    }

    fn now(&self) -> Instant {
        self.api.client().env().now()
    }

    fn selection(&self) -> ListOptions {
        ListOptions {
            label_selector: self.options.label_selector.clone(),
            field_selector: self.options.field_selector.clone(),
            ..ListOptions::default()
        }
    }

    /// Replaces the store's contents with a complete list.
    async fn list(&self, wanted: Wanted) -> ClientResult<()> {
        let options = self.selection();
        fault::pause(Point::InformerList).await;
        let seen = self.store.version();
        if seen > 0 {
            fault::sight(Sight::InformerRelisted);
        }
        let list = if wanted == Wanted::Any || bug::planted(Bug::ListRewinds) {
            self.pages(ListOptions { resource_version: Some("0".into()), ..options }).await?
        } else if wanted == Wanted::NotOlder {
            let options = ListOptions {
                resource_version: Some(seen.to_string()),
                version_match: Some(VersionMatch::NotOlderThan),
                ..options
            };
            self.pages(options).await?
        } else {
            if let Some(shared) = self.api.client().shared.as_ref().filter(|_| seen > 0) {
                shared.clear();
            }
            let may_be_stale = self.options.stale_start && seen == 0;
            let newest = ListOptions { limit: Some(LIST_PAGE_ITEMS), ..options.clone() };
            match self.pages(newest).await {
                Err(error) if may_be_stale && matches!(error.code(), 500 | 503 | 504) => {
                    self.pages(ListOptions { resource_version: Some("0".into()), ..options }).await?
                }
                list => list?,
            }
        };
        let version = parse_version(&list.resource_version);
        if version == 0 {
            return Err(ClientError::Decode("a list without resourceVersion".into()));
        }
        if let Some(odd) = list.unreadable.first().filter(|_| bug::planted(Bug::OddObjectStopsInformer)) {
            return Err(odd.clone().into());
        }
        if version < seen && !bug::planted(Bug::ListRewinds) {
            if wanted == Wanted::NotOlder {
                return Err(ClientError::Decode(format!("a list of version {version} after {seen} had been seen")));
            }
            let resource = self.api.gvr().group_resource();
            tracing::warn!(
                %resource,
                seen,
                version,
                "the cluster went back to an earlier revision; the informer continues from there"
            );
        }
        let unreadable = list.unreadable.into_iter().map(|object| object.key).collect();
        self.store.replace_but(list.items, &unreadable, version);
        Ok(())
    }

    /// Reads every page of a list, and retries with smaller pages if a response is too large.
    async fn pages(&self, mut options: ListOptions) -> ClientResult<ObjectList<Arc<T>>> {
        loop {
            match self.api.list_all_as(&options).await {
                Err(ClientError::TooLarge(_)) if options.limit != Some(1) => {
                    options.limit =
                        Some(options.limit.map_or(LIST_PAGE_ITEMS, |limit| (limit / LIST_PAGE_SHRINK).max(1)));
                }
                list => return list,
            }
        }
    }

    async fn watch(&self, short: bool, confirmed: Instant) -> ClientResult<Ended> {
        let random = self.api.client().env().random();
        let timeout_s = match short {
            true => SHORT_WATCH_TIMEOUT_S,
            false => WATCH_TIMEOUT_S_MIN + random.below(WATCH_TIMEOUT_S_MIN),
        };
        let from = self.store.version();
        let options = WatchOptions {
            label_selector: self.options.label_selector.clone(),
            field_selector: self.options.field_selector.clone(),
            resource_version: Some(from.to_string()),
            bookmarks: true,
            timeout_s: Some(timeout_s),
        };
        let (mut events, history) = match self.api.watch_as::<Arc<T>>(&options, short).await {
            Err(error) if error.is_gone() => return Ok(Ended::Expired),
            opened => opened?,
        };
        if history.is_some_and(|server| server.uptime < self.now() - confirmed) {
            return Ok(Ended::Unconfirmed);
        }
        // Usually such a server only lags, so the watch does not wait for the check. But a snapshot of a running machine
        // goes back without a restart.
        let is_behind = history.is_some_and(|server| server.revision < from);
        let mut gone_back = pin!(self.gone_back(from));
        loop {
            let event = tokio::select! {
                biased;
                () = &mut gone_back, if is_behind => return Ok(Ended::Unconfirmed),
                event = events.next() => event,
                () = self.quiet(), if !short => return Ok(Ended::Quiet),
            };
            let Some(event) = event else { return Ok(Ended::Resume) };
            fault::pause(Point::InformerEvent).await;
            if fault::rare(Point::InformerResume) {
                return Ok(Ended::Resume);
            }
            match event {
                Ok(WatchEvent::Added(object) | WatchEvent::Modified(object)) => self.store.put(object),
                Ok(WatchEvent::Deleted(object)) => self.store.delete(Arc::unwrap_or_clone(object)),
                Ok(WatchEvent::Unreadable { object, .. }) if bug::planted(Bug::OddObjectStopsInformer) => {
                    return Err(object.into());
                }
                Ok(WatchEvent::Unreadable { object, deleted }) => {
                    let version = parse_version(&object.resource_version);
                    if deleted {
                        self.store.forget(&object.key, version);
                    }
                    self.store.advance(version);
                }
                Ok(WatchEvent::Bookmark { resource_version, .. }) => {
                    let (before, version) = (self.store.version(), parse_version(&resource_version));
                    self.store.advance(version);
                    if short && version > before {
                        return Ok(Ended::Resume);
                    }
                }
                Err(error) if error.is_gone() => return Ok(Ended::Expired),
                Err(error) => return Err(error),
            }
        }
    }

    /// Resolves if a quorum confirms a revision below `seen`.
    async fn gone_back(&self, seen: u64) {
        let (mut backoff, one) = (RELIST_BACKOFF, ListOptions { limit: Some(1), ..self.selection() });
        loop {
            match Box::pin(self.api.list(&one)).await {
                Ok(newest) if parse_version(&newest.resource_version) < seen => return,
                Ok(_) => return pending().await,
                Err(_) => back_off(&mut backoff, &self.api).await,
            }
        }
    }

    /// Resolves when a reader waits for a newer version and the watch is idle. Restarted after each event: a
    /// watch that is working off a backlog must not be broken off.
    async fn quiet(&self) {
        self.store.wait_requested().await;
        tokio::time::sleep(Duration::from_millis(WATCH_QUIET_MS)).await;
    }
}

const RELIST_BACKOFF: Backoff = Backoff::from_millis(RELIST_BACKOFF_MS_MIN, RELIST_BACKOFF_MS_MAX);

/// Sleeps for the next pause, with a jitter of up to 100%.
async fn back_off<T: Object>(backoff: &mut Backoff, api: &Api<T>) {
    let pause = backoff.advance();
    let jitter_ms = api.client().env().random().below(pause.as_millis() as u64);
    tokio::time::sleep(pause + Duration::from_millis(jitter_ms)).await;
}
