use std::{
    collections::BTreeMap,
    ops::Bound,
    sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard},
};

use keelstone_etcd_api::mvccpb;
use keelstone_machinery::status::ApiResult;
use serde_json::Value;
use tokio::time::Instant;

use super::{changes::Changes, objects::Objects, watchers::Watchers};
use crate::{
    Predicate, StorageConfig, StoredObject, TypeFields, Unreadable,
    change::Change,
    compression::Dictionaries,
    constants::{LIST_SAMPLE_OBJECTS, PAGED_LIST_AGE_MAX, PAGED_LISTS_MAX, UNDECRYPTABLE_OBJECTS_MAX},
    own_writes::OwnWrites,
    unreadable,
};

/// The watch cache of one resource: its objects and their recent changes.
pub struct ResourceCache {
    pub config: StorageConfig,
    pub root: String,
    pub own_writes: Arc<OwnWrites>,
    state: RwLock<State>,
}

/// The state of a key after a write: its newest object, none, or one that cannot be read.
pub struct Written {
    pub key: Box<str>,
    pub revision: i64,
    pub object: Result<Option<StoredObject>, Unreadable>,
}

/// A callback that is told of every change of a cached object, by its key and its new state (`None`: it is gone),
/// before any watcher is. It is called while the cache is locked, so it must be quick and must not read the cache.
pub type Observe = Arc<dyn Fn(&str, Option<&Value>) + Send + Sync>;

#[derive(Default)]
pub struct State {
    objects: Objects,
    /// Set if the objects are compressed.
    dictionaries: Option<Dictionaries>,
    /// The keys whose newest state cannot be read. `objects` keeps the state before, if there was one: watchers must not
    /// take the object for deleted.
    unreadable: BTreeMap<Box<str>, Unreadable>,
    /// Too many objects cannot be decrypted.
    lacks_key: bool,
    changes: Changes,
    pub watchers: Watchers,
    /// The objects are the state at this revision: that of their fill, or of their last change, or up to which they
    /// followed the feed.
    revision: i64,
    /// Objects were loaded at least once.
    filled: bool,
    /// The writes that came while a fill is under way; `None`: the objects follow the feed.
    pending: Option<Vec<Written>>,
    pending_bytes: usize,
    /// `pending` became too long: the fill must begin again.
    overflowed: bool,
    /// Everything up to this revision came with the last fill.
    fill_revision: i64,
    /// Counts the fills that were asked for; a list read for an earlier one does not count.
    fill_generation: u64,
    /// A task is filling the cache.
    filling: bool,
    /// The revisions of lists whose next pages are read here, and when these began.
    paged: BTreeMap<i64, Instant>,
    observe: Option<Observe>,
    /// No feed reaches it any more.
    closed: bool,
}

impl Written {
    /// Reads an event of the store. What the key was before is in the cache.
    pub fn read(cache: &ResourceCache, event: &mvccpb::Event) -> Self {
        let kv = event.kv.clone().unwrap_or_default();
        let full = String::from_utf8_lossy(&kv.key);
        let key: Box<str> = full.strip_prefix(&cache.root).unwrap_or(&full).into();
        let is_deletion = event.r#type == i32::from(mvccpb::event::EventType::Delete);
        let object = match cache.own_writes.take(&kv.key, &kv.value) {
            _ if is_deletion => Ok(None),
            Some(write) => Ok(Some(write.stored(&cache.config, &key, kv.mod_revision))),
            None => cache.config.decode(&cache.root, &kv).map(Some),
        };
        Self { key, revision: kv.mod_revision, object }
    }

    /// The same write with its object in the encoded form that the cache keeps.
    fn encoded(self) -> Self {
        Self { object: self.object.map(|object| object.as_ref().map(StoredObject::encoded)), ..self }
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.key.len() + self.object.iter().flatten().map(StoredObject::bytes).sum::<usize>()
    }
}

impl State {
    pub fn objects(&self) -> &Objects {
        &self.objects
    }

    /// [`Objects::candidates`] as of before the change `sequence`; `None` if changes since then are gone.
    pub fn objects_before<'a>(
        &'a self,
        sequence: u64,
        prefix: &'a str,
        start: &'a str,
        predicate: &Predicate,
    ) -> Option<impl Iterator<Item = &'a StoredObject> + use<'a>> {
        // The first change of a key since then says what it was.
        let mut changed: BTreeMap<&str, Option<&StoredObject>> = BTreeMap::new();
        for change in self.changes.from(sequence)?.filter(|c| c.key() >= start && c.key().starts_with(prefix)) {
            changed.entry(change.key()).or_insert(change.old_object());
        }
        let before: Vec<&StoredObject> = changed.values().copied().flatten().collect();
        // Both are in key order. A search for each key would make up most of a long list, as each page counts the rest.
        let mut changed = changed.into_keys().peekable();
        let unchanged = self.objects.candidates(prefix, start, predicate).filter(move |object| {
            while changed.next_if(|key| *key < object.key()).is_some() {}
            changed.peek().is_none_or(|key| *key != object.key())
        });
        Some(in_key_order(unchanged, before.into_iter()))
    }

    /// About how many bytes the JSON of the first `max` objects under `prefix` has, judged by the first few.
    pub fn list_bytes(&self, prefix: &str, max: usize) -> usize {
        let under_prefix = || self.objects.candidates(prefix, "", &Predicate::everything());
        let (mut sampled, mut bytes) = (0, 0);
        for object in under_prefix().take(LIST_SAMPLE_OBJECTS.min(max)) {
            sampled += 1;
            bytes += object.json_len(TypeFields::Kept);
        }
        let count = match prefix {
            "" => self.objects.len().min(max),
            _ => under_prefix().take(max).count(),
        };
        bytes * count / sampled.max(1)
    }

    pub fn filled(&self) -> bool {
        self.filled
    }

    /// The objects that cannot be read and whose key begins with `prefix`.
    pub fn unreadable_under<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Unreadable> {
        let from = self.unreadable.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from.take_while(move |(key, _)| key.starts_with(prefix)).map(|(_, unreadable)| unreadable)
    }

    /// Whether so many objects cannot be decrypted that a list of the others would mislead.
    pub fn lacks_key(&self) -> bool {
        self.lacks_key
    }

    /// # Errors
    /// 503 if the cache [lacks a key](Self::lacks_key).
    pub fn check_keys(&self) -> ApiResult<()> {
        unreadable::check(self.unreadable.values().take_while(|_| self.lacks_key), UNDECRYPTABLE_OBJECTS_MAX)
    }

    /// Whether lists are served from this cache.
    pub fn is_usable(&self) -> bool {
        self.filled && !self.lacks_key
    }

    /// Updates `lacks_key` after a change of `unreadable`. Watchers end when a key is missing, and retry on
    /// another server.
    fn update_lacks_key(&mut self) {
        self.lacks_key = unreadable::check(self.unreadable.values(), UNDECRYPTABLE_OBJECTS_MAX).is_err();
        if self.lacks_key {
            self.watchers.wake_all_at(self.changes.next());
        }
    }

    /// Whether the cache is closed, so that no more changes will come.
    pub fn closed(&self) -> bool {
        self.closed
    }

    /// Whether the objects are as fresh as the feed, and not being refilled.
    pub fn current(&self) -> bool {
        self.filled && self.pending.is_none()
    }

    /// The revision of the cached objects, given the feed's revision as read before them.
    pub fn revision(&self, feed: i64) -> i64 {
        if self.current() { feed.max(self.revision) } else { self.revision }
    }

    pub fn changes(&self) -> &Changes {
        &self.changes
    }

    /// The first change after a list at `revision` whose next pages are read here.
    pub fn paged(&self, revision: i64, now: Instant) -> Option<u64> {
        self.paged.get(&revision).filter(|begun| now - **begun < PAGED_LIST_AGE_MAX)?;
        self.changes.after(revision)
    }

    /// Notes a paginated list at `revision`, the newest one, whose later pages are served here.
    pub fn begin_pages(&mut self, revision: i64, now: Instant) {
        self.paged.entry(revision).or_insert(now);
        while self.paged.len() > PAGED_LISTS_MAX {
            self.paged.pop_first();
        }
    }

    fn apply(&mut self, written: Written) {
        if written.revision <= self.fill_revision {
            return;
        }
        self.revision = self.revision.max(written.revision);
        let object = match written.object {
            Ok(object) => object,
            Err(unreadable) => {
                self.unreadable.insert(written.key, unreadable);
                return self.update_lacks_key();
            }
        };
        if self.unreadable.remove(&written.key).is_some() {
            self.update_lacks_key();
        }
        // Its tree is still there, unless it waited for the end of a fill.
        self.tell(&written.key, object.as_ref());
        let new = object.map(|object| self.cached_form(&object));
        let old = self.objects.set(&written.key, new.as_ref());
        if old.is_some() || new.is_some() {
            let change = Change::new(written.revision, new, old);
            self.watchers.wake(self.changes.next(), &change);
            self.changes.push(change);
        }
    }

    fn cached_form(&mut self, object: &StoredObject) -> StoredObject {
        self.dictionaries.as_mut().map_or_else(|| object.encoded(), |dictionaries| object.compressed(dictionaries))
    }

    /// Ends all watches and all lists in pages; changes begin anew after `revision`.
    fn forget_changes(&mut self, revision: i64) {
        self.changes.forget(revision);
        self.paged.clear();
        self.watchers.wake_all();
    }

    fn tell(&self, key: &str, new: Option<&StoredObject>) {
        if let Some(observe) = &self.observe {
            observe(key, new.map(StoredObject::tree).as_deref());
        }
    }

    fn kept_bytes(&self) -> usize {
        self.changes.bytes() + self.pending_bytes
    }

    fn overflow(&mut self) {
        self.pending = Some(Vec::new());
        self.pending_bytes = 0;
        self.overflowed = true;
    }

    /// Replaces all objects.
    fn replace(&mut self, objects: Vec<StoredObject>) {
        let before = self.objects.take();
        for object in objects {
            self.tell(object.key(), Some(&object));
            let cached = self.cached_form(&object);
            self.objects.set(cached.key(), Some(&cached));
        }
        let keys_before = before.all().map(StoredObject::key);
        keys_before.filter(|key| self.objects.get(key).is_none()).for_each(|gone| self.tell(gone, None));
    }
}

/// Joins two iterators that are in key order and have no key in common.
fn in_key_order<'a>(
    one: impl Iterator<Item = &'a StoredObject>,
    other: impl Iterator<Item = &'a StoredObject>,
) -> impl Iterator<Item = &'a StoredObject> {
    let (mut one, mut other) = (one.peekable(), other.peekable());
    std::iter::from_fn(move || match (one.peek(), other.peek()) {
        (Some(a), Some(b)) if b.key() < a.key() => other.next(),
        (Some(_), _) => one.next(),
        (None, _) => other.next(),
    })
}

impl ResourceCache {
    pub fn new(config: StorageConfig) -> Self {
        let dictionaries = config.is_compressed.then(Dictionaries::default);
        let state = State { objects: Objects::new(config.indexed_field), dictionaries, ..State::default() };
        Self { root: config.root(), config, own_writes: Arc::default(), state: RwLock::new(state) }
    }

    pub fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    pub fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Tells `observe` of the objects that are there, then of every change.
    pub fn observe(&self, observe: Observe) {
        let mut state = self.write();
        state.observe = Some(observe);
        state.objects.all().for_each(|object| state.tell(object.key(), Some(object)));
    }

    /// Ends each watcher when it has read its changes. A storage that still has this cache asks the store from now on;
    /// a read that is under way finds the state at `feed`, up to which all changes were passed on.
    pub fn close(&self, feed: i64) {
        let mut state = self.write();
        state.revision = state.revision(feed);
        state.paged.clear();
        state.watchers.wake_all_at(state.changes.next());
        state.filled = false;
        // A fill that is under way ends without effect.
        state.fill_generation += 1;
        state.closed = true;
    }

    /// Ends the watchers of a closed cache that have not read their changes yet, and gives these up.
    pub fn end_drain(&self) {
        self.write().forget_changes(i64::MAX);
    }

    pub fn is_closed(&self) -> bool {
        self.read().closed
    }

    /// Applies one batch of the feed.
    pub fn apply(&self, written: Vec<Written>) {
        let mut guard = self.write();
        let state = &mut *guard;
        match &mut state.pending {
            Some(pending) if !state.overflowed => {
                state.pending_bytes += written.iter().map(Written::bytes).sum::<usize>();
                pending.extend(written.into_iter().map(Written::encoded));
            }
            Some(_) => {}
            None => written.into_iter().for_each(|written| state.apply(written)),
        }
    }

    /// The bytes of history that are kept beside the newest objects.
    pub fn kept_bytes(&self) -> usize {
        self.read().kept_bytes()
    }

    /// Evicts the oldest change, or the writes that wait for the end of a fill. Returns the bytes that are kept then.
    pub fn give_way(&self) -> usize {
        let mut state = self.write();
        if !state.changes.drop_oldest() && state.pending.is_some() {
            state.overflow();
        }
        state.kept_bytes()
    }

    /// Asks for a fill: from now on changes are kept until it ends. The old objects stay readable meanwhile, as the
    /// state at `feed`, up to which all changes were passed on. True if the caller has to start a task that does it; else
    /// one is at it and will see this.
    pub fn begin_fill(&self, feed: i64) -> bool {
        let mut state = self.write();
        state.revision = state.revision(feed);
        state.pending = Some(Vec::new());
        state.pending_bytes = 0;
        state.overflowed = false;
        state.fill_generation += 1;
        !std::mem::replace(&mut state.filling, true)
    }

    /// The generation of the fill that a list is for, if the list is read from now on.
    pub fn fill_generation(&self) -> u64 {
        self.read().fill_generation
    }

    /// Ends a fill with all objects at `revision`. False if it must be done again.
    ///
    /// The changes between the old state and the new one are not known here, so all watchers end. They go on after the
    /// last event that they saw: the store serves the changes that it still has, or says that they are gone, and then
    /// clients list.
    pub fn end_fill(
        &self,
        generation: u64,
        objects: Vec<StoredObject>,
        unreadable: Vec<Unreadable>,
        revision: i64,
    ) -> bool {
        let mut state = self.write();
        if state.fill_generation != generation || std::mem::take(&mut state.overflowed) {
            return false;
        }
        let pending = state.pending.take().unwrap_or_default();
        state.pending_bytes = 0;
        state.forget_changes(revision);
        state.replace(objects);
        state.unreadable = unreadable.into_iter().map(|object| (object.key.as_str().into(), object)).collect();
        state.update_lacks_key();
        state.revision = revision;
        state.fill_revision = revision;
        state.filled = true;
        state.filling = false;
        for written in pending {
            state.apply(written);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelstone_machinery::{gvk::GroupResource, meta};
    use serde_json::json;

    fn cache() -> ResourceCache {
        let resource = GroupResource { group: String::new(), resource: "pods".into() };
        let cache = ResourceCache::new(StorageConfig::new(resource));
        assert!(cache.begin_fill(0));
        cache
    }

    fn end_fill(cache: &ResourceCache, objects: Vec<StoredObject>, revision: i64) -> bool {
        cache.end_fill(cache.fill_generation(), objects, Vec::new(), revision)
    }

    fn object(key: &str, revision: i64) -> StoredObject {
        StoredObject::new(key, revision, json!({"metadata": {"name": key}}))
    }

    fn put(key: &str, revision: i64) -> Written {
        Written { key: key.into(), revision, object: Ok(Some(object(key, revision))) }
    }

    fn delete(key: &str, revision: i64) -> Written {
        Written { key: key.into(), revision, object: Ok(None) }
    }

    fn shown<'a>(objects: impl Iterator<Item = &'a StoredObject>) -> Vec<String> {
        objects.map(|o| format!("{o:?}")).collect()
    }

    fn newest(cache: &ResourceCache) -> Vec<String> {
        shown(cache.read().objects.all())
    }

    #[test]
    fn the_size_of_a_list_is_judged_by_its_first_objects() {
        let cache = cache();
        let objects: Vec<StoredObject> = (0..100).map(|i| object(&format!("{}/{i:02}", i % 2), 5)).collect();
        let bytes = objects[0].json().len();
        assert!(end_fill(&cache, objects, 10));
        let state = cache.read();
        for (prefix, max, objects) in
            [("", usize::MAX, 100), ("1/", usize::MAX, 50), ("1/", 3, 3), ("", 200, 100), ("2/", 9, 0)]
        {
            assert_eq!(state.list_bytes(prefix, max), objects * bytes, "{prefix} {max}");
        }
    }

    #[test]
    fn changes_during_a_fill_are_applied_after_it() {
        let cache = cache();
        assert!(!cache.read().current());
        cache.apply(vec![put("old", 3), put("new", 12)]);
        assert!(end_fill(&cache, vec![object("a", 5)], 10));
        assert_eq!(newest(&cache), ["a@5", "new@12"]);
        let state = cache.read();
        assert!(state.current());
        assert_eq!((state.revision(0), state.changes.base()), (12, 10));
        assert_eq!(state.changes.after(9), None);
        let first = state.changes.after(10).unwrap();
        assert_eq!(state.changes.from(first).unwrap().count(), 1);
        assert_eq!(state.changes.after(12), Some(state.changes.next()));
    }

    #[test]
    fn several_changes_of_one_revision_are_all_applied() {
        let cache = cache();
        assert!(end_fill(&cache, vec![object("a", 5), object("b", 5)], 10));
        cache.apply(vec![delete("a", 11), delete("b", 11)]);
        assert!(newest(&cache).is_empty());
        cache.apply(vec![put("late", 10)]);
        assert!(newest(&cache).is_empty());
    }

    #[test]
    fn what_was_there_before_a_change_can_be_read_until_it_is_gone() {
        let cache = cache();
        assert!(end_fill(&cache, ["a", "b", "d", "x/a"].map(|key| object(key, 5)).into(), 10));
        cache.apply(vec![put("b", 11), put("c", 12), delete("a", 13), put("b", 14), delete("b", 15), put("a", 16)]);
        let state = cache.read();
        let at = |revision: i64, prefix, start| {
            let sequence = state.changes.after(revision)?;
            Some(shown(state.objects_before(sequence, prefix, start, &Predicate::everything())?))
        };
        assert_eq!(at(10, "", "").unwrap(), ["a@5", "b@5", "d@5", "x/a@5"]);
        assert_eq!(at(12, "", "").unwrap(), ["a@5", "b@11", "c@12", "d@5", "x/a@5"]);
        assert_eq!(at(14, "", "b").unwrap(), ["b@14", "c@12", "d@5", "x/a@5"]);
        assert_eq!(at(16, "", "").unwrap(), ["a@16", "c@12", "d@5", "x/a@5"]);
        assert_eq!(at(10, "x/", "").unwrap(), ["x/a@5"]);
        drop(state);
        cache.give_way();
        let state = cache.read();
        assert_eq!((state.changes.after(10), state.changes.base()), (None, 11));
        let sequence = state.changes.after(11).unwrap();
        assert_eq!(shown(state.objects_before(sequence, "", "b", &Predicate::everything()).unwrap())[0], "b@11");
    }

    #[test]
    fn what_is_kept_is_counted_until_it_is_given_up() {
        let cache = cache();
        assert!(end_fill(&cache, vec![object("a", 5)], 10));
        assert_eq!(cache.kept_bytes(), 0);
        let one = Change::new(11, Some(object("a", 11)), Some(object("a", 5))).bytes();
        cache.apply(vec![put("a", 11)]);
        assert_eq!(cache.kept_bytes(), one);
        cache.apply(vec![put("a", 12)]);
        let start = cache.read().changes.after(10).unwrap();
        assert_eq!(cache.give_way(), cache.kept_bytes());
        assert!(cache.read().changes.from(start).is_none(), "a watcher that had not read it is told");
        assert!(cache.read().changes.from(start + 1).is_some());
        assert_eq!((cache.give_way(), newest(&cache)), (0, vec!["a@12".to_owned()]));
    }

    #[test]
    fn a_second_fill_ends_the_watchers() {
        let cache = cache();
        assert!(end_fill(&cache, vec![object("a", 5)], 10));
        let next = cache.read().changes.next();
        cache.begin_fill(12);
        assert!(cache.read().filled() && !cache.read().current());
        cache.apply(vec![put("a", 21)]);
        assert_eq!(cache.read().changes.from(next).map(Iterator::count), Some(0), "until it has ended");
        // "a" may have changed many times between 10 and 15.
        assert!(end_fill(&cache, vec![object("a", 15)], 20));
        let state = cache.read();
        assert!(state.changes.from(next).is_none());
        assert_eq!((state.changes.after(19), state.changes.base()), (None, 20));
        let next = state.changes.after(20).unwrap();
        assert_eq!(state.changes.from(next).unwrap().next().unwrap().revision(), 21);
    }

    #[test]
    fn changes_that_a_fill_cannot_wait_for_start_it_again() {
        let cache = cache();
        cache.apply(vec![put("a", 2)]);
        assert!(cache.kept_bytes() > 0);
        assert_eq!(cache.give_way(), 0);
        cache.apply(vec![put("a", 3)]);
        assert_eq!(cache.kept_bytes(), 0, "they come with the next list");
        assert!(!end_fill(&cache, Vec::new(), 1));
        cache.apply(vec![put("b", 5)]);
        assert!(end_fill(&cache, vec![object("a", 3)], 4));
        assert_eq!(newest(&cache), ["a@3", "b@5"]);
    }

    #[test]
    fn an_observer_always_knows_what_the_cache_has() {
        let cache = cache();
        assert!(end_fill(&cache, vec![object("a", 5), object("b", 5)], 10));
        let seen: Arc<std::sync::Mutex<BTreeMap<String, i64>>> = Arc::default();
        let told = seen.clone();
        cache.observe(Arc::new(move |key, new| {
            let mut seen = told.lock().unwrap();
            match new {
                Some(new) => seen.insert(key.to_owned(), meta::resource_version(new).parse().unwrap()),
                None => Some(seen.remove(key).expect("it was told of")),
            };
        }));
        let same = || {
            let state = cache.read();
            let cached = state.objects.all().map(|o| (o.key().to_owned(), o.revision())).collect::<BTreeMap<_, _>>();
            assert_eq!(*seen.lock().unwrap(), cached);
        };
        same();
        cache.apply(vec![put("a", 11), put("c", 12), delete("b", 13)]);
        same();
        cache.begin_fill(13);
        cache.apply(vec![put("d", 21)]);
        same();
        assert!(end_fill(&cache, vec![object("a", 11), object("e", 15)], 20));
        same();
        assert_eq!(newest(&cache), ["a@11", "d@21", "e@15"]);
    }

    #[test]
    fn a_list_read_for_an_earlier_fill_does_not_count() {
        let cache = cache();
        let before = cache.fill_generation();
        assert!(!cache.begin_fill(0), "one task is at it already");
        assert!(!cache.end_fill(before, Vec::new(), Vec::new(), 5));
        assert!(end_fill(&cache, Vec::new(), 7));
        assert!(cache.begin_fill(0));
    }
}
