use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use keelstone_etcd_api::{ApiError, mvccpb::KeyValue, pb};
use keelstone_machinery::{
    constants::BODY_DEPTH_MAX,
    gvk::GroupResource,
    readable::{self, Fault},
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

use crate::{
    Freshness, ListOptions, ListPage, Outcome, Preconditions, Storage, StorageConfig, StoredObject, Update, Verdict,
    WatchEvents, WatchOptions,
    access::{CasOutcome, Change as Write, Deadline, StoreAccess, revision_of},
    constants::{OBJECT_BYTES_MAX, READ_DEPTH_MAX, UNDECRYPTABLE_OBJECTS_MAX, UPDATE_TRIES_MAX},
    envelope,
    error::{StoreError, compacted_list, too_large_resource_version},
    etcd_list, etcd_watch,
    own_writes::{OwnWrite, OwnWrites},
};

/// Storage without a watch cache: every call goes to the store.
#[derive(Clone)]
pub struct EtcdStorage {
    pub(crate) access: Arc<StoreAccess>,
    pub(crate) config: StorageConfig,
    pub(crate) root: String,
    /// Set if a cache takes over the objects that are written here.
    pub(crate) own_writes: Option<Arc<OwnWrites>>,
}

impl EtcdStorage {
    pub fn new(access: Arc<StoreAccess>, config: StorageConfig) -> Self {
        let root = config.root();
        Self { access, config, root, own_writes: None }
    }

    fn full_key(&self, key: &str) -> String {
        format!("{}{key}", self.root)
    }

    /// The object's name: what error messages show.
    fn name(key: &str) -> &str {
        key.rsplit('/').next().unwrap_or(key)
    }

    fn not_found(&self, key: &str) -> ApiStatus {
        ApiStatus::not_found(&self.config.resource, Self::name(key))
    }

    /// The object now, or `None`; and the store's revision. `known` is used if it is still the newest, which
    /// saves the decoding and shares its encoded form.
    async fn read(
        &self,
        deadline: Deadline,
        key: &str,
        serializable: bool,
        known: Option<StoredObject>,
    ) -> ApiResult<(Option<StoredObject>, i64)> {
        let (stored, revision) = self.read_bytes(deadline, key, serializable).await?;
        let object = match stored {
            Some(kv) => match known.filter(|known| known.revision() == kv.mod_revision) {
                Some(known) => Some(known),
                None => Some(self.config.decode(&self.root, &kv)?),
            },
            None => None,
        };
        Ok((object, revision))
    }

    /// The key as the store has it, or `None`; and the store's revision.
    async fn read_bytes(
        &self,
        deadline: Deadline,
        key: &str,
        serializable: bool,
    ) -> ApiResult<(Option<KeyValue>, i64)> {
        let request =
            pb::RangeRequest { key: Bytes::from(self.full_key(key)), serializable, limit: 1, ..Default::default() };
        let answer = self.access.range(deadline, request).await?;
        Ok((answer.kvs.into_iter().next(), revision_of(&answer.header)))
    }

    pub(crate) async fn get_known(
        &self,
        key: &str,
        freshness: Freshness,
        known: Option<StoredObject>,
    ) -> ApiResult<StoredObject> {
        let deadline = self.access.deadline();
        let (object, revision) = self.read(deadline, key, freshness == Freshness::Any, known).await?;
        if let Freshness::NotOlderThan(wanted) = freshness
            && revision < wanted
        {
            return Err(too_large_resource_version(wanted, revision));
        }
        object.ok_or_else(|| self.not_found(key))
    }

    /// The object as the store has it now. `known` as in [`EtcdStorage::read`].
    async fn newest(&self, key: &str, known: Option<&StoredObject>) -> ApiResult<Option<StoredObject>> {
        Ok(self.read(self.access.deadline(), key, false, known.cloned()).await?.0)
    }

    /// The compare-and-set loop, beginning with `origin` if it is known (it may be old). `update` may take its time: only
    /// the calls of the store have deadlines, each its own.
    pub(crate) async fn update_from(
        &self,
        key: &str,
        origin: Option<StoredObject>,
        preconditions: &Preconditions,
        update: &mut dyn Update,
        dry_run: bool,
    ) -> ApiResult<Outcome> {
        let mut stale = origin.is_some();
        let mut current = match origin {
            Some(object) => Some(object),
            None => self.newest(key, None).await?,
        };
        for _ in 0..UPDATE_TRIES_MAX {
            let decided = match check(&self.config.resource, key, preconditions, current.as_ref()) {
                Ok(()) => update.update(current.as_ref()).await,
                Err(error) => Err(error),
            };
            let keeps = match &decided {
                Ok(Verdict::Write { object, .. }) => {
                    current.as_ref().is_some_and(|c| self.config.is_stored_as(c, object))
                }
                Ok(Verdict::Delete) => current.is_none(),
                // The decision has already waited for the store, and another read would double the client's wait.
                Err(error) if matches!(error.code, 503 | 504) => return Err(error.clone()),
                Ok(Verdict::Keep) | Err(_) => true,
            };
            if stale && (keeps || dry_run) {
                // A decision that was made on an old state must be made again on the newest, if that is another one.
                let newest = self.newest(key, current.as_ref()).await?;
                let revision = |object: &Option<StoredObject>| object.as_ref().map(StoredObject::revision);
                let was_old = revision(&newest) != revision(&current);
                (current, stale) = (newest, false);
                if was_old {
                    continue;
                }
            }
            let verdict = decided?;
            if keeps {
                return Ok(Outcome::Unchanged(current));
            }
            if let Verdict::Write { object, .. } = &verdict {
                check_readable(object, current.as_ref())?;
            }
            if dry_run {
                return Ok(self.dry_outcome(key, current, verdict));
            }
            match self.try_write(self.access.deadline(), key, current.as_ref(), verdict).await? {
                Ok(outcome) => return Ok(outcome),
                Err(newer) => {
                    current = newer.map(|kv| self.config.decode(&self.root, &kv)).transpose()?;
                    stale = false;
                }
            }
        }
        Err(ApiStatus::conflict_modified(&self.config.resource, Self::name(key)))
    }

    fn dry_outcome(&self, key: &str, current: Option<StoredObject>, verdict: Verdict) -> Outcome {
        match (verdict, current) {
            (Verdict::Write { object, .. }, None) => Outcome::Created(self.config.stored(key, 0, object)),
            (Verdict::Write { object, .. }, Some(old)) => {
                Outcome::Updated(self.config.stored(key, old.revision(), object))
            }
            (Verdict::Delete, Some(old)) => Outcome::Deleted(old),
            (Verdict::Delete | Verdict::Keep, current) => Outcome::Unchanged(current),
        }
    }

    /// One compare-and-set. The inner error is the newer state that another write left.
    async fn try_write(
        &self,
        deadline: Deadline,
        key: &str,
        current: Option<&StoredObject>,
        verdict: Verdict,
    ) -> ApiResult<Result<Outcome, Option<KeyValue>>> {
        let expected = current.map_or(0, StoredObject::revision);
        let full_key = self.full_key(key);
        let (write, object) = match verdict {
            Verdict::Write { mut object, ttl_s } => {
                envelope::remove_resource_version(&mut object);
                let value = envelope::seal(self.config.keys.as_deref(), self.access.env().random(), &full_key, &object);
                let value = value.map_err(StoreError::Kms)?;
                if value.len() > OBJECT_BYTES_MAX {
                    return Err(too_large(value.len()));
                }
                // A new object is unique by its uid.
                let value = if current.is_some() { envelope::mark(value, self.access.env().random()) } else { value };
                let object = OwnWrite::new(object);
                if let Some(own) = &self.own_writes {
                    own.add(full_key.as_bytes(), value.clone(), object.clone());
                }
                (Write::Put { value, ttl_s }, Some(object))
            }
            Verdict::Delete | Verdict::Keep => (Write::Delete, None),
        };
        let outcome = self.access.compare_and_set(deadline, &full_key, expected, &write).await;
        let is_done = matches!(outcome, Ok(CasOutcome::Done { .. }));
        if let (false, Some(own), Write::Put { value, .. }) = (is_done, &self.own_writes, &write) {
            own.take(full_key.as_bytes(), value);
        }
        match outcome? {
            CasOutcome::Done { revision } => Ok(Ok(match (object, current) {
                (Some(object), None) => Outcome::Created(object.stored(&self.config, key, revision)),
                (Some(object), Some(_)) => Outcome::Updated(object.stored(&self.config, key, revision)),
                (None, Some(old)) => Outcome::Deleted(old.at_revision(revision)),
                (None, None) => Outcome::Unchanged(None),
            })),
            CasOutcome::Lost { current } => Ok(Err(current)),
        }
    }
}

/// Every write passes here, whatever has made its object: what is stored can be read back, and sent back as a body. An
/// object that an earlier release stored deeper than that can still be changed, or its finalizers could never go.
fn check_readable(object: &Value, current: Option<&StoredObject>) -> ApiResult<()> {
    let was_deep = || current.is_some_and(|old| readable::check(old.value(), BODY_DEPTH_MAX) == Err(Fault::TooDeep));
    let checked = match readable::check(object, BODY_DEPTH_MAX) {
        Err(Fault::TooDeep) if was_deep() => readable::check(object, READ_DEPTH_MAX),
        checked => checked,
    };
    checked.map_err(|fault| {
        ApiStatus::unprocessable(format!("the object, with its managedFields, cannot be stored: {fault}"))
    })
}

fn too_large(bytes: usize) -> ApiStatus {
    ApiStatus::too_large(&format!("object is {bytes} bytes, limit is {OBJECT_BYTES_MAX}"))
}

/// Checks the request's preconditions (uid and resourceVersion) against the stored object.
fn check(
    resource: &GroupResource,
    key: &str,
    preconditions: &Preconditions,
    current: Option<&StoredObject>,
) -> ApiResult<()> {
    let actual =
        |field: &str| current.and_then(|o| o.value()["metadata"][field].as_str()).unwrap_or_default().to_owned();
    for (what, field, wanted) in
        [("UID", "uid", &preconditions.uid), ("ResourceVersion", "resourceVersion", &preconditions.resource_version)]
    {
        if let Some(wanted) = wanted {
            let actual = actual(field);
            if *wanted != actual {
                return Err(ApiStatus::failed_precondition(resource, EtcdStorage::name(key), what, wanted, &actual));
            }
        }
    }
    Ok(())
}

#[async_trait]
impl Storage for EtcdStorage {
    fn group_resource(&self) -> &GroupResource {
        &self.config.resource
    }

    async fn create(&self, key: &str, object: Value, ttl_s: Option<i64>, dry_run: bool) -> ApiResult<StoredObject> {
        let deadline = self.access.deadline();
        let exists = || ApiStatus::already_exists(&self.config.resource, Self::name(key));
        check_readable(&object, None)?;
        if dry_run {
            return match self.read_bytes(deadline, key, false).await?.0 {
                Some(_) => Err(exists()),
                None => Ok(self.config.stored(key, 0, object)),
            };
        }
        match self.try_write(deadline, key, None, Verdict::Write { object, ttl_s }).await? {
            Ok(outcome) => outcome.into_object().ok_or_else(exists),
            Err(_) => Err(exists()),
        }
    }

    async fn get(&self, key: &str, freshness: Freshness) -> ApiResult<StoredObject> {
        self.get_known(key, freshness, None).await
    }

    async fn list(&self, prefix: &str, options: ListOptions) -> ApiResult<ListPage> {
        etcd_list::list_checked(self, prefix, &options, UNDECRYPTABLE_OBJECTS_MAX).await
    }

    async fn watch(&self, prefix: &str, options: WatchOptions) -> ApiResult<WatchEvents> {
        etcd_watch::watch(self, prefix, options, UNDECRYPTABLE_OBJECTS_MAX, None).await
    }

    async fn update(
        &self,
        key: &str,
        preconditions: &Preconditions,
        update: &mut dyn Update,
        dry_run: bool,
    ) -> ApiResult<Outcome> {
        self.update_from(key, None, preconditions, update, dry_run).await
    }

    async fn revision(&self) -> ApiResult<i64> {
        Ok(self.access.revision(self.access.deadline()).await?)
    }

    async fn delete_unreadable(&self, key: &str, dry_run: bool) -> ApiResult<()> {
        let deadline = self.access.deadline();
        let kv = self.read_bytes(deadline, key, false).await?.0.ok_or_else(|| self.not_found(key))?;
        if self.config.decode(&self.root, &kv).is_ok() {
            let text = "the object can be read: delete it in the ordinary way";
            return Err(ApiStatus::conflict(&self.config.resource, Self::name(key), text));
        }
        if dry_run {
            return Ok(());
        }
        match self.access.compare_and_set(deadline, &self.full_key(key), kv.mod_revision, &Write::Delete).await? {
            CasOutcome::Done { .. } => Ok(()),
            CasOutcome::Lost { .. } => Err(ApiStatus::conflict_modified(&self.config.resource, Self::name(key))),
        }
    }
}

/// The Status of a range that failed at a given revision.
pub(crate) fn range_error(error: StoreError, wanted: i64, current: i64) -> ApiStatus {
    match error {
        StoreError::Refused(ApiError::Compacted) => compacted_list(),
        StoreError::Refused(ApiError::FutureRevision) => too_large_resource_version(wanted, current),
        other => other.to_status(),
    }
}
