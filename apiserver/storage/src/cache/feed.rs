use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use keelstone_env::{
    Backoff, Env,
    fault::{self, Point, Sight},
};
use keelstone_etcd_api::{ApiError, mvccpb, pb};
use keelstone_machinery::{gvk::GroupResource, status::ApiResult};
use keelstone_store_client::{EtcdKv, KvError, WatchStream};
use tokio::{
    sync::{Semaphore, watch},
    task::JoinHandle,
};

use super::{
    fill::fill,
    resource::{Observe, ResourceCache, Written},
    storage::CachedStorage,
    trim::trim,
};
use crate::{
    Encryption, PastState, Storage, StorageConfig,
    access::{Deadline, StoreAccess, revision_of},
    constants::{
        CHANGES_BYTES_MAX, FEED_CHECK_INTERVAL, FEED_CHECK_WAIT, FEED_RETRY_PAUSE_MAX, FEED_RETRY_PAUSE_MIN,
        KMS_CHECK_INTERVAL, KMS_RETRY_PAUSE, PAST_LIST_BYTES_MAX, ROOT, UNTRIMMED_BYTES_MAX, WATCH_DRAIN_TIMEOUT,
        WATCH_PIECES_MAX,
    },
    etcd::EtcdStorage,
    past::PastStorage,
};

/// All watch caches, and the feed: the one watch of the store that keeps them up to date.
pub struct Cacher {
    shared: Arc<Shared>,
    encryption: Encryption,
    feed: JoinHandle<()>,
}

/// The state that the feeding task and the storages share.
pub(crate) struct Shared {
    pub access: Arc<StoreAccess>,
    /// By root: `/registry/core/pods/`.
    resources: Mutex<BTreeMap<String, Arc<ResourceCache>>>,
    /// Everything up to this revision has been passed on to all caches. Never goes back.
    pub revision: watch::Sender<i64>,
    /// The revision after which the feed sees everything; `None` while it is not open.
    open: watch::Sender<Option<i64>>,
    /// By how much the changes of all caches have grown since they were last trimmed.
    untrimmed_bytes: AtomicUsize,
    /// Permits for the chunks of initial events that watchers have taken out of a cache.
    pub pieces: Arc<Semaphore>,
}

/// What an operator has to know of one resource's cache.
#[derive(Clone, Debug)]
pub struct CacheHealth {
    pub resource: GroupResource,
    pub unreadable_objects: usize,
    /// Objects in clear text or under another key than the first, where the resource is encrypted; `None` where not.
    pub objects_to_encrypt: Option<usize>,
}

/// Why a feed ended.
enum FeedEnd {
    /// The watch broke, and resumes after the last revision.
    Broken,
    /// The caches cannot go on from their state: revisions that the feed still needed were compacted, or its events
    /// came from a damaged state.
    Lost,
}

impl Cacher {
    /// Starts the feed. Caches are filled as storages are made.
    pub fn start(env: Env, kv: Arc<dyn EtcdKv>) -> Arc<Self> {
        Self::start_with(env, kv, Encryption::default())
    }

    /// [`Cacher::start`], for a store in which some resources are encrypted.
    pub fn start_with(env: Env, kv: Arc<dyn EtcdKv>, encryption: Encryption) -> Arc<Self> {
        encryption.connect(&env);
        let shared = Arc::new(Shared {
            access: StoreAccess::decrypting(env.clone(), kv, &encryption),
            resources: Mutex::default(),
            revision: watch::Sender::new(0),
            open: watch::Sender::new(None),
            untrimmed_bytes: AtomicUsize::new(0),
            pieces: Arc::new(Semaphore::new(WATCH_PIECES_MAX)),
        });
        let (feed, kms) = (run(shared.clone()), follow_kms(shared.clone(), encryption.clone()));
        let feed = env.spawn(futures::future::join(feed, kms).map(drop));
        Arc::new(Self { shared, encryption, feed })
    }

    pub fn access(&self) -> &Arc<StoreAccess> {
        &self.shared.access
    }

    /// Storage of a resource without the cache.
    pub fn direct(&self, mut config: StorageConfig) -> EtcdStorage {
        config.keys = self.encryption.keys(&config.resource);
        EtcdStorage::new(self.shared.access.clone(), config)
    }

    /// Read-only storage of a resource as it was.
    pub fn past(&self, config: StorageConfig, state: Arc<dyn PastState>) -> Arc<dyn Storage> {
        let (env, encryption) = (self.shared.access.env().clone(), self.encryption.clone());
        Arc::new(PastStorage { env, config, encryption, state, list_bytes_max: PAST_LIST_BYTES_MAX })
    }

    /// Storage of a resource; begins to fill its cache. The versions of one resource share a cache.
    pub fn storage(&self, mut config: StorageConfig) -> Arc<CachedStorage> {
        config.keys = self.encryption.keys(&config.resource);
        let known = self.shared.resources().get(&config.root()).cloned();
        let mut direct = self.direct(config.clone());
        let cache = known.unwrap_or_else(|| {
            let cache = Arc::new(ResourceCache::new(config));
            // Only this storage is known to read objects as the cache does. With KMS, a write may be stale when it arrives.
            direct.own_writes = (!has_kms(&cache)).then(|| cache.own_writes.clone());
            self.shared.resources().insert(cache.root.clone(), cache.clone());
            self.shared.refill(&cache);
            cache
        });
        Arc::new(CachedStorage::new(self.shared.clone(), cache, direct))
    }

    /// As [`Cacher::storage`], with a new cache in place of the one that there may be: its objects were read as their
    /// kind was then. Their watchers begin again.
    pub fn replace(&self, config: StorageConfig) -> Arc<CachedStorage> {
        self.remove(&config.resource);
        self.storage(config)
    }

    /// Forgets a resource that is not served any more, and ends its watches. They first deliver the changes that the
    /// cache has, if their clients read them within [`WATCH_DRAIN_TIMEOUT`].
    ///
    /// One feed serves all caches in the order of revisions. So a caller that saw a definition go in its cache need not
    /// wait for the earlier deletions of the objects, however far the feed is behind the store.
    pub fn remove(&self, resource: &GroupResource) {
        let root = StorageConfig::new(resource.clone()).root();
        // The feed holds this lock for a whole batch, so no batch has reached only some of the caches.
        let removed = self.shared.resources().remove(&root);
        if let Some(cache) = removed {
            cache.close(self.revision());
            // The memory is free as soon as the last watcher has ended.
            let cache = Arc::downgrade(&cache);
            self.shared.access.env().spawn(async move {
                tokio::time::sleep(WATCH_DRAIN_TIMEOUT).await;
                if let Some(cache) = cache.upgrade() {
                    cache.end_drain();
                }
            });
        }
    }

    /// Registers a callback for every object of a resource and every change to it; does nothing for a
    /// resource without a cache.
    pub fn observe(&self, resource: &GroupResource, observe: Observe) {
        let root = StorageConfig::new(resource.clone()).root();
        if let Some(cache) = self.shared.resources().get(&root) {
            cache.observe(observe);
        }
    }

    /// The resources whose caches are not filled yet.
    pub fn unfilled(&self) -> Vec<GroupResource> {
        let resources = self.shared.resources();
        resources
            .values()
            .filter(|c| !c.config.is_optional && !c.read().filled())
            .map(|c| c.config.resource.clone())
            .collect()
    }

    /// Checks that this server has the keys of the resources that it cannot do without.
    ///
    /// # Errors
    /// The 503 that the lists of one of them get.
    pub fn check_keys(&self) -> ApiResult<()> {
        let resources = self.shared.resources();
        resources.values().filter(|cache| !cache.config.is_optional).try_for_each(|cache| cache.read().check_keys())
    }

    /// The health of all caches, in the order of their keys in the store.
    pub fn health(&self) -> Vec<CacheHealth> {
        // The feed must not wait while objects are counted.
        let caches: Vec<_> = self.shared.resources().values().cloned().collect();
        let health = |cache: &Arc<ResourceCache>| {
            let (config, state) = (&cache.config, cache.read());
            let stale = |_| state.objects().all().filter(|object| object.stale().key).count();
            CacheHealth {
                resource: config.resource.clone(),
                unreadable_objects: state.unreadable_under("").count(),
                objects_to_encrypt: config.keys.as_ref().map(stale),
            }
        };
        caches.iter().map(health).collect()
    }

    /// Everything up to this revision is in the caches.
    pub fn revision(&self) -> i64 {
        *self.shared.revision.borrow()
    }

    /// Memory of what all caches keep beside the newest objects; at most [`CHANGES_BYTES_MAX`].
    pub fn kept_bytes(&self) -> usize {
        self.shared.resources().values().map(|cache| cache.kept_bytes()).sum()
    }

    /// Stops the feed. Caches stay readable at resourceVersion 0.
    pub fn shutdown(&self) {
        self.feed.abort();
    }
}

impl Drop for Cacher {
    fn drop(&mut self) {
        self.shutdown();
    }
}

impl Shared {
    fn resources(&self) -> MutexGuard<'_, BTreeMap<String, Arc<ResourceCache>>> {
        self.resources.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Hands a batch of events to the caches, then publishes its last revision.
    fn distribute(&self, events: &[mvccpb::Event]) {
        let revision_of = |event: &mvccpb::Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        let resources = self.resources();
        // One revision at a time: each tree is freed before the next is built, and so stays in the processor's cache.
        for events in events.chunk_by(|a, b| revision_of(a) == revision_of(b)) {
            let mut written: BTreeMap<&str, Vec<Written>> = BTreeMap::new();
            for event in events {
                if let Some(cache) = event.kv.as_ref().and_then(|kv| resources.get(root_of(&kv.key)?)) {
                    written.entry(&cache.root).or_default().push(Written::read(cache, event));
                }
            }
            for (root, written) in written {
                let (cache, before) = (&resources[root], resources[root].kept_bytes());
                cache.apply(written);
                self.untrimmed_bytes.fetch_add(cache.kept_bytes().saturating_sub(before), Relaxed);
            }
        }
        if self.untrimmed_bytes.load(Relaxed) > UNTRIMMED_BYTES_MAX {
            self.untrimmed_bytes.store(0, Relaxed);
            trim(resources.values(), CHANGES_BYTES_MAX - UNTRIMMED_BYTES_MAX);
        }
        drop(resources);
        self.advance(events.iter().map(revision_of).max().unwrap_or(0));
    }

    fn refill(&self, cache: &Arc<ResourceCache>) {
        if cache.begin_fill(*self.revision.borrow()) {
            self.access.env().spawn(fill(self.access.clone(), cache.clone(), self.open.subscribe()));
        }
    }

    fn advance(&self, revision: i64) {
        self.revision.send_if_modified(|known| {
            let newer = revision > *known;
            *known = (*known).max(revision);
            newer
        });
    }
}

/// `/registry/core/pods/` of `/registry/core/pods/default/a`; `None` for a key of another kind.
fn root_of(key: &[u8]) -> Option<&str> {
    let key = std::str::from_utf8(key).ok()?;
    let rest = key.strip_prefix(ROOT)?;
    let mut slashes = rest.match_indices('/').map(|(at, _)| at);
    let second = slashes.nth(1)?;
    key.get(..ROOT.len() + second + 1)
}

fn has_kms(cache: &ResourceCache) -> bool {
    cache.config.keys.as_ref().is_some_and(|keys| keys.kms().next().is_some())
}

/// Checks the KMS plugins, and reloads the caches whose objects have become stale or readable.
async fn follow_kms(shared: Arc<Shared>, encryption: Encryption) {
    let shared = &shared;
    let followers = encryption.kms_providers().into_iter().map(|(kms, writes)| async move {
        loop {
            if kms.refresh(writes).await {
                shared.resources().values().filter(|cache| has_kms(cache)).for_each(|cache| shared.refill(cache));
            }
            let has_failed = writes && kms.check_health().is_err();
            tokio::time::sleep(if has_failed { KMS_RETRY_PAUSE } else { KMS_CHECK_INTERVAL }).await;
        }
    });
    futures::future::join_all(followers).await;
}

/// Keeps the feed open, and reopens it whenever it ends.
async fn run(shared: Arc<Shared>) {
    let mut backoff = Backoff::new(FEED_RETRY_PAUSE_MIN, FEED_RETRY_PAUSE_MAX);
    let mut resume: Option<i64> = None;
    loop {
        match open(&shared, resume).await {
            Some((stream, from)) => {
                backoff.reset();
                match follow(&shared, stream).await {
                    FeedEnd::Broken => resume = Some(from.max(*shared.revision.borrow())),
                    FeedEnd::Lost => {
                        tracing::info!(after = *shared.revision.borrow(), "reloading the watch caches");
                        fault::sight(Sight::CacheRestarted);
                        shared.open.send_replace(None);
                        shared.resources().values().for_each(|cache| shared.refill(cache));
                        resume = None;
                    }
                }
            }
            None => _ = backoff.advance(),
        }
        tokio::time::sleep(jittered(shared.access.env(), backoff.current())).await;
    }
}

/// Opens the feed after `resume`; without one, at the store's newest revision, which lets the caches be filled.
async fn open(shared: &Arc<Shared>, resume: Option<i64>) -> Option<(WatchStream, i64)> {
    let access = &shared.access;
    let from = match resume {
        Some(revision) => revision,
        None => access.revision(access.deadline()).await.ok()?,
    };
    let request = pb::WatchCreateRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        start_revision: from + 1,
        progress_notify: true,
        ..Default::default()
    };
    let stream = access.watch(access.deadline(), request).await.ok()?;
    if resume.is_none() {
        shared.advance(from);
        shared.open.send_replace(Some(from));
    }
    Some((stream, from))
}

/// Reads the feed until it ends.
async fn follow(shared: &Arc<Shared>, mut stream: WatchStream) -> FeedEnd {
    if fault::rare(Point::CacheRestart) {
        return FeedEnd::Lost;
    }
    let mut check_wait = FEED_CHECK_INTERVAL;
    let mut behind: Option<i64> = None;
    loop {
        tokio::select! {
            biased;
            response = stream.next() => {
                let response = match response {
                    Some(Ok(response)) => response,
                    Some(Err(KvError::Api(ApiError::Corrupt))) => return FeedEnd::Lost,
                    Some(Err(_)) | None => return FeedEnd::Broken,
                };
                if response.compact_revision > 0 {
                    return FeedEnd::Lost;
                }
                if response.canceled {
                    tracing::warn!(reason = %response.cancel_reason, "the store canceled the cache's watch");
                    return FeedEnd::Broken;
                }
                fault::pause(Point::CacheFeed).await;
                if !response.events.is_empty() {
                    shared.distribute(&response.events);
                } else if !response.created {
                    shared.advance(revision_of(&response.header));
                }
                behind = None;
                check_wait = FEED_CHECK_INTERVAL;
            }
            () = tokio::time::sleep(check_wait) => {
                if behind.is_some_and(|revision| revision > *shared.revision.borrow()) {
                    tracing::info!(
                        "the cache's watch receives no events although the store's revision has advanced: reopening it"
                    );
                    return FeedEnd::Broken;
                }
                let deadline = Deadline::after(shared.access.env(), FEED_CHECK_INTERVAL);
                // Without a quorum nothing can be said of the feed, and nothing is missed either.
                behind = shared.access.revision(deadline).await.ok();
                let is_behind = behind.is_some_and(|revision| revision > *shared.revision.borrow());
                check_wait = if is_behind { FEED_CHECK_WAIT } else { FEED_CHECK_INTERVAL };
            }
        }
    }
}

fn jittered(env: &Env, pause: Duration) -> Duration {
    let half_ms = u64::try_from(pause.as_millis() / 2).unwrap_or(0);
    pause / 2 + Duration::from_millis(env.random().below(half_ms.max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_belong_to_their_resource() {
        assert_eq!(root_of(b"/registry/core/pods/default/a"), Some("/registry/core/pods/"));
        assert_eq!(root_of(b"/registry/core/nodes/a"), Some("/registry/core/nodes/"));
        assert_eq!(root_of(b"/registry/core"), None);
        assert_eq!(root_of(b"compact_rev_key"), None);
        assert_eq!(root_of(b"/registry/\xff/x/y"), None);
    }
}
