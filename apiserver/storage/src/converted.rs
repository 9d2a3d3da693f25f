use std::sync::Arc;

use async_trait::async_trait;
use futures::StreamExt;
use keelstone_machinery::{
    gvk::GroupResource,
    meta,
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

use crate::{
    Freshness, ListOptions, ListPage, Outcome, Preconditions, Predicate, Storage, StorageConfig, StoredObject,
    Unreadable, Update, Verdict, WatchEvent, WatchEvents, WatchOptions, change::Change,
    constants::CONVERTED_AT_ONCE_OBJECTS_MAX,
};

/// Brings objects of one kind from any of its versions to another.
#[async_trait]
pub trait Convert: Send + Sync + 'static {
    /// Gives as many objects as it is given, in their order, all of them with this apiVersion.
    ///
    /// # Errors
    /// 500 for what cannot be converted.
    async fn convert(&self, objects: Vec<Value>, api_version: &str) -> ApiResult<Vec<Value>>;

    /// Gives an updated object back what the way through another version has changed. Both are in the stored version.
    fn restore(&self, _new: &mut Value, _old: &StoredObject) {}
}

/// The objects of a resource in another version than the one in which they are stored. All above it (registry, admission,
/// clients) sees that version alone.
#[derive(Clone)]
pub struct ConvertedStorage {
    stored: Arc<dyn Storage>,
    /// The apiVersion in which objects are stored.
    stored_version: String,
    /// The apiVersion of the objects seen here.
    version: String,
    /// The resource as it is seen here: its defaults, and the fields by which it can be selected.
    config: StorageConfig,
    convert: Arc<dyn Convert>,
    keeps_originals: bool,
}

impl ConvertedStorage {
    pub fn new(
        stored: Arc<dyn Storage>,
        stored_version: &str,
        version: &str,
        config: StorageConfig,
        convert: Arc<dyn Convert>,
    ) -> Self {
        let (stored_version, version) = (stored_version.to_owned(), version.to_owned());
        Self { stored, stored_version, version, config, convert, keeps_originals: false }
    }

    /// Gives each converted object its [`StoredObject::original`]. A built-in kind needs that for Tables and partial
    /// objects, which Kubernetes makes before a conversion can lose anything.
    #[must_use]
    pub fn with_originals(self) -> Self {
        Self { keeps_originals: true, ..self }
    }

    /// The objects in this version. In the storage version, those that need no conversion keep their encoded forms.
    async fn shown(&self, mut objects: Vec<StoredObject>) -> ApiResult<Vec<StoredObject>> {
        // The selectable fields of a stored object are those of the storage version.
        let is_shown = |object: &StoredObject| self.version == self.stored_version && object.is_in(&self.version);
        let others: Vec<usize> = (0..objects.len()).filter(|at| !is_shown(&objects[*at])).collect();
        for some in others.chunks(CONVERTED_AT_ONCE_OBJECTS_MAX) {
            let values = some.iter().map(|at| objects[*at].clone().into_value()).collect();
            let converted = self.convert.convert(values, &self.version).await?;
            for (at, value) in some.iter().zip(converted) {
                let original = &objects[*at];
                let shown = self.config.stored(original.key(), original.revision(), value).with_stale(original.stale());
                objects[*at] = shown.with_original(self.keeps_originals.then(|| original.clone()));
            }
        }
        Ok(objects)
    }

    async fn shown_one(&self, object: StoredObject) -> ApiResult<StoredObject> {
        let known = object.clone();
        Ok(self.shown(vec![object]).await?.pop().unwrap_or(known))
    }

    /// An error names the resource as it is seen here, which may be in another group.
    fn renamed(&self, error: ApiStatus, key: &str) -> ApiStatus {
        let name = key.rsplit('/').next().unwrap_or(key);
        match error {
            _ if self.config.resource == *self.stored.group_resource() => error,
            _ if error.is_not_found() => ApiStatus::not_found(&self.config.resource, name),
            _ if error.is_already_exists() => ApiStatus::already_exists(&self.config.resource, name),
            _ => error,
        }
    }

    /// An object as it is stored.
    async fn to_store(&self, object: Value) -> ApiResult<Value> {
        if meta::api_version(&object) == self.stored_version {
            return Ok(object);
        }
        let converted = self.convert.convert(vec![object], &self.stored_version).await?;
        Ok(converted.into_iter().next().unwrap_or_default())
    }
}

#[async_trait]
impl Storage for ConvertedStorage {
    fn group_resource(&self) -> &GroupResource {
        &self.config.resource
    }

    async fn create(&self, key: &str, object: Value, ttl_s: Option<i64>, dry_run: bool) -> ApiResult<StoredObject> {
        let object = self.to_store(object).await?;
        self.shown_one(self.stored.create(key, object, ttl_s, dry_run).await.map_err(|error| self.renamed(error, key))?)
            .await
    }

    async fn get(&self, key: &str, freshness: Freshness) -> ApiResult<StoredObject> {
        self.shown_one(self.stored.get(key, freshness).await.map_err(|error| self.renamed(error, key))?).await
    }

    async fn list(&self, prefix: &str, mut options: ListOptions) -> ApiResult<ListPage> {
        // A field's name in the stored version may mean another field in this version.
        let selected = options.predicate.selects_fields().then(|| options.predicate.clone());
        if selected.is_some() {
            options.predicate = options.predicate.without_fields();
        }
        let mut page = self.stored.list(prefix, options).await?;
        page.objects = self.shown(page.objects).await?;
        if let Some(predicate) = selected {
            page.objects.retain(|object| predicate.matches(object));
            page.remaining = None;
        }
        Ok(page)
    }

    fn list_bytes(&self, prefix: &str, objects_max: usize) -> usize {
        self.stored.list_bytes(prefix, objects_max)
    }

    async fn watch(&self, prefix: &str, mut options: WatchOptions) -> ApiResult<WatchEvents> {
        // Only the converted object has the fields, so the selection is made here, by both states of each change.
        let selection = options.predicate.selects_fields().then(|| options.predicate.clone());
        if selection.is_some() {
            options.predicate = options.predicate.without_fields().with_previous();
        }
        let events = self.stored.watch(prefix, options).await?;
        Ok(self.clone().events(events, selection))
    }

    async fn update(
        &self,
        key: &str,
        preconditions: &Preconditions,
        update: &mut dyn Update,
        dry_run: bool,
    ) -> ApiResult<Outcome> {
        let mut update = Converting { storage: self, update };
        Ok(match self.stored.update(key, preconditions, &mut update, dry_run).await? {
            Outcome::Created(object) => Outcome::Created(self.shown_one(object).await?),
            Outcome::Updated(object) => Outcome::Updated(self.shown_one(object).await?),
            Outcome::Deleted(object) => Outcome::Deleted(self.shown_one(object).await?),
            Outcome::Unchanged(Some(object)) => Outcome::Unchanged(Some(self.shown_one(object).await?)),
            Outcome::Unchanged(None) => Outcome::Unchanged(None),
        })
    }

    async fn revision(&self) -> ApiResult<i64> {
        self.stored.revision().await
    }

    fn is_cached(&self) -> bool {
        self.stored.is_cached()
    }

    fn unreadable(&self, prefix: &str, objects_max: usize) -> Vec<Unreadable> {
        self.stored.unreadable(prefix, objects_max)
    }

    async fn delete_unreadable(&self, key: &str, dry_run: bool) -> ApiResult<()> {
        self.stored.delete_unreadable(key, dry_run).await
    }
}

/// A decision on the object as it is seen here.
struct Converting<'a> {
    storage: &'a ConvertedStorage,
    update: &'a mut dyn Update,
}

#[async_trait]
impl Update for Converting<'_> {
    async fn update(&mut self, current: Option<&StoredObject>) -> ApiResult<Verdict> {
        let shown = match current {
            Some(current) => Some(self.storage.shown_one(current.clone()).await?),
            None => None,
        };
        Ok(match self.update.update(shown.as_ref()).await? {
            Verdict::Write { object, ttl_s } => {
                let mut object = self.storage.to_store(object).await?;
                current.into_iter().for_each(|old| self.storage.convert.restore(&mut object, old));
                Verdict::Write { object, ttl_s }
            }
            other => other,
        })
    }
}

impl ConvertedStorage {
    fn events(self, events: WatchEvents, selection: Option<Predicate>) -> WatchEvents {
        let mut some = events.ready_chunks(CONVERTED_AT_ONCE_OBJECTS_MAX);
        Box::pin(async_stream::stream! {
            while let Some(events) = some.next().await {
                let objects = events.iter().filter_map(object_of);
                let states = objects.flat_map(|object| [Some(object.clone()), object.previous()]).flatten().collect();
                let mut shown = match self.shown(states).await {
                    Ok(shown) => shown.into_iter(),
                    Err(error) => {
                        yield WatchEvent::Error(error);
                        return;
                    }
                };
                for event in events.into_iter().filter_map(|event| seen(event, &mut shown, selection.as_ref())) {
                    yield event;
                }
            }
        })
    }
}

/// The event with its converted states, which are the next ones in `shown`. `None` if it is outside the selection.
fn seen(
    event: WatchEvent,
    shown: &mut impl Iterator<Item = StoredObject>,
    selection: Option<&Predicate>,
) -> Option<WatchEvent> {
    let event = match event {
        WatchEvent::Added(_) => WatchEvent::Added(shown.next()?),
        WatchEvent::Deleted(_) => WatchEvent::Deleted(shown.next()?),
        WatchEvent::Modified(object) if object.previous().is_some() => {
            return Change::new(object.revision(), shown.next(), shown.next()).seen_by("", selection?);
        }
        WatchEvent::Modified(_) => WatchEvent::Modified(shown.next()?),
        other => return Some(other),
    };
    selection.is_none_or(|selection| object_of(&event).is_some_and(|object| selection.matches(object))).then_some(event)
}

fn object_of(event: &WatchEvent) -> Option<&StoredObject> {
    match event {
        WatchEvent::Added(object) | WatchEvent::Modified(object) | WatchEvent::Deleted(object) => Some(object),
        WatchEvent::Bookmark { .. } | WatchEvent::Error(_) => None,
    }
}
