use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak},
    time::Duration,
};

use keelstone_env::{bug::LifecycleBug, contain};
use tokio::{
    sync::{Notify, watch},
    time::timeout,
};

use crate::{
    api::Api,
    constants::{CONFIRM_MS_MAX, SUBSCRIPTION_EVENTS_MAX},
    error::{ClientError, ClientResult},
    object::{Object, object_key, split_key},
};

type IndexFn<T> = dyn Fn(&T) -> Vec<String> + Send + Sync;

/// A secondary index of a [`Store`]: the values under which an object is to be found.
pub struct Index<T> {
    name: String,
    function: Arc<IndexFn<T>>,
}

impl<T: Object> Index<T> {
    pub fn new(name: &str, function: impl Fn(&T) -> Vec<String> + Send + Sync + 'static) -> Self {
        Self { name: name.to_owned(), function: Arc::new(function) }
    }

    /// By the uid of each owner; named `owner`.
    pub fn owner() -> Self {
        Self::new("owner", |object| object.owner_uids().into_iter().map(str::to_owned).collect())
    }

    /// By the uid of the controller; named `controller`.
    pub fn controller() -> Self {
        Self::new("controller", |object| object.controller_uid().map(str::to_owned).into_iter().collect())
    }

    /// By namespace; named `namespace`.
    pub fn namespace() -> Self {
        Self::new("namespace", |object| vec![object.namespace().to_owned()])
    }

    /// By the value of a label; named `label:<key>`.
    pub fn label(key: &str) -> Self {
        let owned = key.to_owned();
        Self::new(&format!("label:{key}"), move |object| object.label(&owned).map(str::to_owned).into_iter().collect())
    }
}

/// A change of a store.
#[derive(Clone, Debug)]
pub enum StoreEvent<T> {
    Added(Arc<T>),
    /// Both have the same uid. After a restore or a rollback of the cluster, the resourceVersion of `new` may be lower
    /// than that of `old`, or the same.
    Updated {
        old: Arc<T>,
        new: Arc<T>,
    },
    Deleted(Arc<T>),
    /// Events were dropped, or the subscription has just begun: the reader must go through the whole store.
    Resync,
}

struct IndexState<T> {
    function: Arc<IndexFn<T>>,
    /// The objects by value and key.
    entries: BTreeMap<(Box<str>, Arc<str>), Arc<T>>,
}

impl<T> IndexState<T> {
    /// The index values of an object; none if the index function panics.
    fn values(&self, object: &T) -> Vec<String> {
        contain(|| (self.function)(object)).unwrap_or_else(|error| {
            tracing::error!(%error, "an object cannot be found by an index");
            Vec::new()
        })
    }
}

struct Objects<T> {
    by_key: BTreeMap<Arc<str>, Arc<T>>,
    indexes: BTreeMap<String, IndexState<T>>,
    queues: Vec<Weak<EventQueue<T>>>,
}

struct EventQueue<T> {
    events: Mutex<VecDeque<StoreEvent<T>>>,
    notify: Notify,
    events_max: usize,
}

/// How far the store is synced with the API server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct SyncState {
    /// The version of the last event, bookmark or list; 0 before the first.
    version: u64,
    synced: bool,
    closed: bool,
}

struct Inner<T> {
    /// The API that the objects come from; `None` without an informer.
    api: Option<Api<T>>,
    objects: RwLock<Objects<T>>,
    sync: watch::Sender<SyncState>,
    /// The newest version that was passed to [`Store::request_version`] and that the informer has not acted on.
    requested: watch::Sender<u64>,
}

/// An informer's cache: a local copy of a resource's objects, ordered by `namespace/name` and kept up to date
/// by an [`crate::Informer`]. Cheap to clone; clones are the same store.
pub struct Store<T> {
    inner: Arc<Inner<T>>,
}

impl<T> Clone for Store<T> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone() }
    }
}

impl<T: Object> Default for Store<T> {
    fn default() -> Self {
        Self::new()
    }
}

/// A resourceVersion as a number; 0 if it is not one. Versions of one cluster can be compared.
pub fn parse_version(resource_version: &str) -> u64 {
    resource_version.parse().unwrap_or(0)
}

impl<T: Object> Store<T> {
    /// An empty store that no informer feeds (yet).
    pub fn new() -> Self {
        Self::fed_from(None)
    }

    pub(crate) fn fed_from(api: Option<Api<T>>) -> Self {
        let objects = Objects { by_key: BTreeMap::new(), indexes: BTreeMap::new(), queues: Vec::new() };
        let (sync, requested) = (watch::Sender::default(), watch::Sender::default());
        Self { inner: Arc::new(Inner { api, objects: RwLock::new(objects), sync, requested }) }
    }

    fn read(&self) -> RwLockReadGuard<'_, Objects<T>> {
        self.inner.objects.read().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Objects<T>> {
        self.inner.objects.write().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// The object with this key (`namespace/name`, or `name`).
    pub fn get(&self, key: &str) -> Option<Arc<T>> {
        self.read().by_key.get(key).cloned()
    }

    pub fn get_in(&self, namespace: &str, name: &str) -> Option<Arc<T>> {
        self.get(&object_key(namespace, name))
    }

    /// All objects in the order of their keys.
    pub fn list(&self) -> Vec<Arc<T>> {
        self.read().by_key.values().cloned().collect()
    }

    /// The objects of one namespace in the order of their names.
    pub fn list_in(&self, namespace: &str) -> Vec<Arc<T>> {
        let from = format!("{namespace}/");
        let objects = self.read();
        let range = objects.by_key.range(Arc::from(from.as_str())..).take_while(|(key, _)| key.starts_with(&from));
        range.map(|(_, object)| object.clone()).collect()
    }

    pub fn keys(&self) -> Vec<String> {
        self.read().by_key.keys().map(|key| String::from(&**key)).collect()
    }

    pub fn len(&self) -> usize {
        self.read().by_key.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Adds an index over present and future objects; an index of that name stays as it is.
    pub fn add_index(&self, index: Index<T>) {
        let mut objects = self.write();
        if objects.indexes.contains_key(&index.name) {
            return;
        }
        let mut state = IndexState { function: index.function, entries: BTreeMap::new() };
        let entries = objects.by_key.iter().flat_map(|(key, object)| {
            state.values(object).into_iter().map(|value| ((value.into(), key.clone()), object.clone()))
        });
        state.entries = entries.collect();
        objects.indexes.insert(index.name, state);
    }

    /// The objects with `value` in an index, in the order of their keys; none if there is no such index.
    pub fn by_index(&self, index: &str, value: &str) -> Vec<Arc<T>> {
        let objects = self.read();
        let Some(state) = objects.indexes.get(index).filter(|state| !state.entries.is_empty()) else {
            return Vec::new();
        };
        let from = state.entries.range((value.into(), Arc::default())..);
        from.take_while(|((found, _), _)| **found == *value).map(|(_, object)| object.clone()).collect()
    }

    /// The version that this store reflects; 0 before the first list. It goes back only if the cluster's store does.
    pub fn version(&self) -> u64 {
        self.inner.sync.borrow().version
    }

    /// Whether the initial list has been loaded.
    pub fn has_synced(&self) -> bool {
        self.inner.sync.borrow().synced
    }

    /// Waits until the initial list has been loaded (or the store was closed).
    pub async fn wait_synced(&self) {
        let mut sync = self.inner.sync.subscribe();
        // The sender lives as long as the store, so this cannot fail.
        let _ = sync.wait_for(|sync| sync.synced || sync.closed).await;
    }

    /// Whether the store reflects this resourceVersion or a newer one.
    pub fn not_older_than(&self, resource_version: &str) -> bool {
        self.version() >= parse_version(resource_version)
    }

    /// Waits until the store reflects a version, e.g. the one returned by an own write (whose object this
    /// store's selection must include).
    ///
    /// # Errors
    /// `Transport` after `longest`, or when the store is closed.
    pub async fn wait_for(&self, resource_version: &str, longest: Duration) -> ClientResult<()> {
        let version = parse_version(resource_version);
        let mut sync = self.inner.sync.subscribe();
        let wait =
            async { sync.wait_for(|sync| sync.version >= version || sync.closed).await.map(|sync| sync.version) };
        let reached = timeout(longest, wait).await;
        if matches!(reached, Ok(Ok(reached)) if reached >= version) {
            return Ok(());
        }
        Err(ClientError::Transport(format!("the cache has not reached version {version} in time")))
    }

    /// Has the informer fetch a bookmark unless the store reflects `version`. For the version of a write to another
    /// resource, which no event brings. The informer tries once for each call.
    pub fn request_version(&self, version: u64) {
        self.inner.requested.send_modify(|requested| *requested = version.max(*requested));
    }

    /// Waits until the store reflects `version`, which may be that of a write to another resource.
    pub async fn catch_up(&self, version: u64) {
        let mut sync = self.inner.sync.subscribe();
        loop {
            self.request_version(version);
            let reached = sync.wait_for(|sync| sync.version >= version || sync.closed);
            if timeout(Duration::from_millis(CONFIRM_MS_MAX), reached).await.is_ok() {
                return;
            }
        }
    }

    /// Waits until a version is requested that the store does not reflect.
    pub(crate) async fn wait_requested(&self) {
        // The sender lives as long as the store, so this cannot fail.
        let _ = self.inner.requested.subscribe().wait_for(|requested| *requested > self.version()).await;
    }

    pub(crate) fn clear_request(&self) {
        self.inner.requested.send_replace(0);
    }

    /// Checks the cached object against a live read. True if the store shows what the API server has, or does
    /// so soon; always without an informer.
    ///
    /// # Errors
    /// If the live read fails.
    pub async fn confirm(&self, key: &str) -> ClientResult<bool> {
        let Some(api) = &self.inner.api else { return Ok(true) };
        let (namespace, name) = split_key(key);
        // Whether it fits the type does not matter here.
        let live = api.client().dynamic(api.gvr()).within(namespace).get_opt(name).await?;
        Ok(match live {
            Some(live) => self.wait_for(live.resource_version(), Duration::from_millis(CONFIRM_MS_MAX)).await.is_ok(),
            None => self.get(key).is_none(),
        })
    }

    /// The changes from now on, after one [`StoreEvent::Resync`]. A subscriber that falls behind by more than
    /// [`SUBSCRIPTION_EVENTS_MAX`] loses them and gets a Resync instead.
    pub fn subscribe(&self) -> Subscription<T> {
        self.subscribe_bounded(SUBSCRIPTION_EVENTS_MAX)
    }

    /// [`Store::subscribe`] with another bound, at least 1.
    pub fn subscribe_bounded(&self, events_max: usize) -> Subscription<T> {
        let queue = Arc::new(EventQueue {
            events: Mutex::new(VecDeque::from([StoreEvent::Resync])),
            notify: Notify::new(),
            events_max: events_max.max(1),
        });
        self.write().queues.push(Arc::downgrade(&queue));
        Subscription { queue, store: self.clone() }
    }

    /// Replaces the contents with a complete list at `version`; what is not in it is deleted. Refused (false)
    /// if the store has already seen a newer version.
    pub fn replace(&self, items: Vec<T>, version: u64) -> bool {
        let is_current = version >= self.version();
        if is_current {
            self.replace_but(items.into_iter().map(Arc::new).collect(), &BTreeSet::new(), version);
        }
        is_current
    }

    /// Replaces the contents with a list at any version. The objects with the keys `kept`, which could not be read, stay as
    /// they are. Every other object of the list wins whatever its own version is, because a restore brings older ones back.
    pub(crate) fn replace_but(&self, mut items: Vec<Arc<T>>, kept: &BTreeSet<String>, version: u64) {
        let mut gone: BTreeSet<String> = self.keys().into_iter().collect();
        // Compared before the lock is taken, so that readers do not wait for it.
        items.retain(|item| {
            let key = item.key();
            gone.remove(&key);
            let is_ignored = |old: &Arc<T>| {
                LifecycleBug::IgnoredRelist.is_planted()
                    && parse_version(old.resource_version()) > parse_version(item.resource_version())
            };
            !self.get(&key).is_some_and(|old| is_same(&old, item) || is_ignored(&old))
        });
        let mut objects = self.write();
        items.into_iter().for_each(|item| objects.put(item));
        gone.difference(kept).for_each(|key| objects.remove(key, None));
        drop(objects);
        if version < self.version() {
            self.clear_request();
        }
        self.inner.sync.send_modify(|sync| {
            sync.version = version;
            sync.synced = true;
        });
    }

    /// Adds or updates an object; ignored if the store has a newer one.
    pub fn apply(&self, object: T) {
        self.put(Arc::new(object));
    }

    pub(crate) fn put(&self, object: Arc<T>) {
        let version = parse_version(object.resource_version());
        // A change beyond the store's version is news in any case: the object may be left from before a restore.
        let is_replay = version <= self.version();
        let mut objects = self.write();
        let known = objects.by_key.get(object.key().as_str()).filter(|_| is_replay);
        match known.map(|old| parse_version(old.resource_version())) {
            Some(known) if known > version => {
                tracing::debug!(key = object.key(), "an older version of an object was ignored")
            }
            Some(known) if known == version && version > 0 => drop(objects.insert(object)),
            _ => objects.put(object),
        }
        drop(objects);
        self.advance(version);
    }

    /// Removes an object. The object's version is that of the deletion.
    pub fn delete(&self, object: T) {
        let version = parse_version(object.resource_version());
        self.write().remove(&object.key(), Some(object));
        self.advance(version);
    }

    /// Removes an object by its key; subscribers get the last state that the store had.
    pub(crate) fn forget(&self, key: &str, version: u64) {
        self.write().remove(key, None);
        self.advance(version);
    }

    /// Notes that the store reflects everything up to `version`.
    pub fn advance(&self, version: u64) {
        self.inner.sync.send_if_modified(|sync| {
            let newer = version > sync.version;
            sync.version = sync.version.max(version);
            newer
        });
    }

    pub(crate) fn close(&self) {
        self.inner.sync.send_modify(|sync| sync.closed = true);
    }
}

/// Whether two objects are one state. An equal resourceVersion does not prove that after a rollback of the store.
fn is_same<T: Object>(old: &Arc<T>, new: &Arc<T>) -> bool {
    let content = |object: &T| serde_json::to_value(object).ok();
    Arc::ptr_eq(old, new) || (old.resource_version() == new.resource_version() && content(old) == content(new))
}

impl<T: Object> Objects<T> {
    /// Adds or replaces an object, and tells the subscribers.
    fn put(&mut self, new: Arc<T>) {
        match self.insert(new.clone()) {
            None => self.publish(&StoreEvent::Added(new)),
            // A new list shows no deletion of an object whose name was used again.
            Some(old) if old.uid() != new.uid() => {
                self.publish(&StoreEvent::Deleted(old));
                self.publish(&StoreEvent::Added(new));
            }
            Some(old) => self.publish(&StoreEvent::Updated { old, new }),
        }
    }

    /// Returns the object that is replaced.
    fn insert(&mut self, new: Arc<T>) -> Option<Arc<T>> {
        let key = new.key();
        let (key, old) = match self.by_key.get_key_value(key.as_str()) {
            Some((key, old)) => (key.clone(), Some(old.clone())),
            None => (key.into(), None),
        };
        for state in self.indexes.values_mut() {
            let values = state.values(&new);
            let former = old.as_ref().map(|old| state.values(old)).filter(|former| *former != values);
            for value in former.into_iter().flatten() {
                state.entries.remove(&(value.into(), key.clone()));
            }
            for value in values {
                state.entries.insert((value.into(), key.clone()), new.clone());
            }
        }
        self.by_key.insert(key, new)
    }

    /// Removes the object; `last` is its last state, if known better than by the store.
    fn remove(&mut self, key: &str, last: Option<T>) {
        let Some((key, old)) = self.by_key.remove_entry(key) else { return };
        self.unindex(&key, &old);
        self.publish(&StoreEvent::Deleted(last.map_or(old, Arc::new)));
    }

    fn unindex(&mut self, key: &Arc<str>, old: &T) {
        for state in self.indexes.values_mut() {
            for value in state.values(old) {
                state.entries.remove(&(value.into(), key.clone()));
            }
        }
    }

    fn publish(&mut self, event: &StoreEvent<T>) {
        self.queues.retain(|queue| queue.upgrade().map(|queue| queue.push(event.clone())).is_some());
    }
}

impl<T> EventQueue<T> {
    fn push(&self, event: StoreEvent<T>) {
        let mut events = self.events.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        if events.len() >= self.events_max {
            events.clear();
            events.push_back(StoreEvent::Resync);
        } else {
            events.push_back(event);
        }
        self.notify.notify_one();
    }
}

/// The changes of a [`Store`], for one reader.
pub struct Subscription<T> {
    queue: Arc<EventQueue<T>>,
    store: Store<T>,
}

impl<T: Object> Subscription<T> {
    /// The next change. Cancel safe.
    pub async fn next(&mut self) -> StoreEvent<T> {
        loop {
            if let Some(event) = self.try_next() {
                return event;
            }
            self.queue.notify.notified().await;
        }
    }

    /// The next change, if there is one already.
    pub fn try_next(&mut self) -> Option<StoreEvent<T>> {
        self.queue.events.lock().unwrap_or_else(std::sync::PoisonError::into_inner).pop_front()
    }

    pub fn store(&self) -> &Store<T> {
        &self.store
    }
}
