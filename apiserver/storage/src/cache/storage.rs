use std::sync::Arc;

use async_trait::async_trait;
use keelstone_env::fault::{self, Point};
use keelstone_machinery::{
    gvk::GroupResource,
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;
use tokio::time::{timeout, timeout_at};

use super::{feed::Shared, resource::ResourceCache, watch};
use crate::{
    Freshness, ListOptions, ListPage, Outcome, Preconditions, Storage, StoredObject, Unreadable, Update, WatchEvents,
    WatchOptions, WatchStart,
    constants::{ATTEMPT_SLACKS, FRESHNESS_WAIT, UNDECRYPTABLE_OBJECTS_MAX},
    continue_token::ContinueToken,
    error::{StoreError, too_large_resource_version, too_old_resource_version},
    etcd::EtcdStorage,
    etcd_list, etcd_watch,
};

/// Storage that answers lists and watches from a watch cache, and asks the store where the cache cannot.
#[derive(Clone)]
pub struct CachedStorage {
    pub(super) shared: Arc<Shared>,
    pub(super) cache: Arc<ResourceCache>,
    pub(super) direct: EtcdStorage,
}

impl CachedStorage {
    pub(super) fn new(shared: Arc<Shared>, cache: Arc<ResourceCache>, direct: EtcdStorage) -> Self {
        Self { shared, cache, direct }
    }

    /// Waits until the cache can answer a read of this freshness. `false`: the store has to be asked, because
    /// the cache is not filled or cannot keep up.
    ///
    /// # Errors
    /// 503 or 504 if the store's revision is needed and has no quorum; 504 for a revision in the future.
    pub(super) async fn fresh(&self, freshness: Freshness) -> ApiResult<bool> {
        if fault::rare(Point::CacheFresh) && freshness != Freshness::Any {
            return Ok(false);
        }
        match freshness {
            Freshness::Any => Ok(self.cache.read().filled()),
            Freshness::Exact(_) => Ok(false),
            Freshness::Latest => {
                if !self.cache.read().current() {
                    return Ok(false);
                }
                let revision = self.shared.access.revision(self.shared.access.deadline()).await?;
                Ok(self.reached(revision).await)
            }
            Freshness::NotOlderThan(revision) => {
                if !self.cache.read().filled() {
                    return Ok(false);
                }
                if self.known_revision() >= revision || self.reached(revision).await {
                    return Ok(true);
                }
                let feed = *self.shared.revision.borrow();
                if feed >= revision {
                    // The revision exists; only this cache is being filled again.
                    return Ok(false);
                }
                Err(too_large_resource_version(revision, feed))
            }
        }
    }

    /// Waits until the cache has every change up to `revision`; `false` if that takes too long.
    async fn reached(&self, revision: i64) -> bool {
        let mut known = self.shared.revision.subscribe();
        let wait = known.wait_for(|known| *known >= revision);
        let limit = FRESHNESS_WAIT.max(ATTEMPT_SLACKS * self.shared.access.kv().slack());
        let reached = matches!(timeout(limit, wait).await, Ok(Ok(_)));
        reached && self.cache.read().current()
    }

    /// Everything up to this revision is in the cache, or may be if the cache is being filled again.
    fn known_revision(&self) -> i64 {
        let feed = *self.shared.revision.borrow();
        self.cache.read().revision(feed)
    }

    fn first_page(&self, prefix: &str, options: &ListOptions) -> ListPage {
        // The feed's revision is read first: the objects read after it are at least as new.
        let feed = *self.shared.revision.borrow();
        let state = self.cache.read();
        let revision = state.revision(feed);
        if let Some(key) = options.predicate.key() {
            let object = state.objects().get(key).filter(|o| o.key().starts_with(prefix)).cloned();
            let objects = object.into_iter().filter(|o| options.predicate.matches(o)).collect();
            return ListPage { objects, revision, ..ListPage::default() };
        }
        let cut = Cut::new(state.objects().candidates(prefix, "", &options.predicate), options);
        drop(state);
        let page = cut.page(revision, prefix, options);
        if !page.continue_token.is_empty() {
            self.cache.write().begin_pages(revision, self.shared.access.env().now());
        }
        page
    }

    /// A page after the first, if it can be made from what is kept here.
    fn later_page(&self, prefix: &str, options: &ListOptions) -> ApiResult<Option<ListPage>> {
        let token = ContinueToken::decode(&options.continue_token)?;
        let start = format!("{prefix}{}", token.start);
        let state = self.cache.read();
        let objects = state
            .paged(token.revision, self.shared.access.env().now())
            .and_then(|first| state.objects_before(first, prefix, &start, &options.predicate));
        let Some(cut) = objects.map(|objects| Cut::new(objects, options)) else { return Ok(None) };
        drop(state);
        Ok(Some(cut.page(token.revision, prefix, options)))
    }
}

/// The objects for one page, in key order: no more than it needs, where that is known before selecting.
struct Cut {
    objects: Vec<StoredObject>,
    /// The number of objects after these.
    rest: usize,
}

impl Cut {
    fn new<'a>(mut objects: impl Iterator<Item = &'a StoredObject>, options: &ListOptions) -> Self {
        let whole = options.limit == 0 || !options.predicate.is_everything();
        let max = if whole { usize::MAX } else { options.limit };
        Self { objects: objects.by_ref().take(max).cloned().collect(), rest: objects.count() }
    }

    fn page(self, revision: i64, prefix: &str, options: &ListOptions) -> ListPage {
        let mut page = ListPage { objects: self.objects, revision, ..ListPage::default() };
        let mut left = self.rest;
        if !options.predicate.is_everything() {
            page.objects.retain(|o| options.predicate.matches(o));
        }
        if options.limit > 0 && page.objects.len() > options.limit {
            left += page.objects.len() - options.limit;
            page.objects.truncate(options.limit);
        }
        if let Some(last) = page.objects.last().filter(|_| left > 0) {
            let relative = last.key().strip_prefix(prefix).unwrap_or(last.key());
            page.continue_token = ContinueToken::after(revision, relative).encode();
            page.remaining = options.predicate.is_everything().then(|| i64::try_from(left).unwrap_or(i64::MAX));
        }
        page
    }
}

#[async_trait]
impl Storage for CachedStorage {
    fn group_resource(&self) -> &GroupResource {
        self.direct.group_resource()
    }

    async fn create(&self, key: &str, object: Value, ttl_s: Option<i64>, dry_run: bool) -> ApiResult<StoredObject> {
        self.direct.create(key, object, ttl_s, dry_run).await
    }

    async fn get(&self, key: &str, freshness: Freshness) -> ApiResult<StoredObject> {
        // The newest state of one key is one read of the store, as cheap as its revision.
        if freshness == Freshness::Latest || !self.bounded(self.fresh(freshness)).await? {
            let known = self.cache.read().objects().get(key).cloned();
            return self.direct.get_known(key, freshness, known).await;
        }
        let name = key.rsplit('/').next().unwrap_or(key);
        let state = self.cache.read();
        if let Some(unreadable) = state.unreadable_under(key).next().filter(|unreadable| unreadable.key == key) {
            return Err(unreadable.clone().into());
        }
        state.objects().get(key).cloned().ok_or_else(|| ApiStatus::not_found(self.group_resource(), name))
    }

    async fn list(&self, prefix: &str, options: ListOptions) -> ApiResult<ListPage> {
        self.bounded(self.list_page(prefix, options)).await
    }

    fn list_bytes(&self, prefix: &str, objects_max: usize) -> usize {
        self.cache.read().list_bytes(prefix, objects_max)
    }

    async fn watch(&self, prefix: &str, options: WatchOptions) -> ApiResult<WatchEvents> {
        self.bounded(self.open_watch(prefix, options)).await
    }

    async fn update(
        &self,
        key: &str,
        preconditions: &Preconditions,
        update: &mut dyn Update,
        dry_run: bool,
    ) -> ApiResult<Outcome> {
        let origin = self.cache.read().objects().get(key).cloned();
        self.direct.update_from(key, origin, preconditions, update, dry_run).await
    }

    async fn revision(&self) -> ApiResult<i64> {
        self.direct.revision().await
    }

    fn is_cached(&self) -> bool {
        self.cache.read().is_usable()
    }

    fn unreadable(&self, prefix: &str, objects_max: usize) -> Vec<Unreadable> {
        self.cache.read().unreadable_under(prefix).take(objects_max).cloned().collect()
    }

    async fn delete_unreadable(&self, key: &str, dry_run: bool) -> ApiResult<()> {
        self.direct.delete_unreadable(key, dry_run).await
    }
}

impl CachedStorage {
    /// Applies one time-out to all calls of the store that `work` makes.
    async fn bounded<T>(&self, work: impl std::future::Future<Output = ApiResult<T>> + Send) -> ApiResult<T> {
        match timeout_at(self.shared.access.deadline().instant(), work).await {
            Ok(result) => result,
            Err(_) => Err(StoreError::Unavailable("no answer in time".into()).to_status()),
        }
    }

    async fn list_page(&self, prefix: &str, options: ListOptions) -> ApiResult<ListPage> {
        self.cache.read().check_keys()?;
        if !options.continue_token.is_empty() {
            return match self.later_page(prefix, &options)? {
                Some(page) => Ok(page),
                None => self.list_direct(prefix, &options).await,
            };
        }
        if self.fresh(options.freshness).await? {
            self.cache.read().check_keys()?;
            return Ok(self.first_page(prefix, &options));
        }
        self.list_direct(prefix, &options).await
    }

    async fn list_direct(&self, prefix: &str, options: &ListOptions) -> ApiResult<ListPage> {
        etcd_list::list_checked(&self.direct, prefix, options, self.undecryptable_max()).await
    }

    /// One read sees only a part of the resource. Only a filled cache knows that an object is alone in being undecryptable.
    fn undecryptable_max(&self) -> usize {
        if self.cache.read().is_usable() { UNDECRYPTABLE_OBJECTS_MAX } else { 0 }
    }

    async fn open_watch(&self, prefix: &str, options: WatchOptions) -> ApiResult<WatchEvents> {
        self.cache.read().check_keys()?;
        let freshness = match options.start {
            WatchStart::After(revision) => {
                let (filled, base) = {
                    let state = self.cache.read();
                    (state.filled(), state.changes().base())
                };
                return if filled && revision >= base {
                    watch::after(self, prefix, options, revision)
                } else if options.asks_for_progress() {
                    // A watch of the store has no bookmark in time, so a new list is the client's quickest way.
                    Err(too_old_resource_version(revision, base))
                } else {
                    // The store keeps more history than the cache does.
                    self.watch_direct(prefix, options).await
                };
            }
            WatchStart::StateLatest | WatchStart::StateThenBookmark(None) | WatchStart::Now => Freshness::Latest,
            WatchStart::StateAny | WatchStart::StateThenBookmark(Some(0)) => Freshness::Any,
            WatchStart::StateThenBookmark(Some(revision)) => Freshness::NotOlderThan(revision),
        };
        if self.fresh(freshness).await? {
            return Ok(watch::with_state(self, prefix, options));
        }
        self.watch_direct(prefix, options).await
    }

    async fn watch_direct(&self, prefix: &str, options: WatchOptions) -> ApiResult<WatchEvents> {
        let resume = watch::resume(self.clone(), prefix.to_owned(), options.clone());
        etcd_watch::watch(&self.direct, prefix, options, self.undecryptable_max(), Some(resume)).await
    }
}
