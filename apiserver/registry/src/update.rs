use async_trait::async_trait;
use keelstone_env::{
    bug::LifecycleBug,
    fault::{self, Point, Sight},
};
use keelstone_machinery::{
    apply::Writer,
    field::{Causes, Path},
    gvk::{GroupKind, GroupResource},
    meta,
    schema::Schema,
    status::{ApiResult, ApiStatus},
    zeros,
};
use keelstone_storage::{Outcome, Preconditions, StoredObject, Update, Verdict};
use serde_json::Value;

use crate::{Operation, ResourceStore, WriteHook, WriteRequest, Written, strategy};

/// Makes the new object from the current one; `None` if there is none.
pub type Make<'a> = &'a (dyn Fn(Option<&Value>) -> ApiResult<Value> + Send + Sync);

/// A patch, as a function over the current object.
#[derive(Clone, Copy)]
pub struct PatchRequest<'a> {
    pub make: Make<'a>,
    /// A server-side apply: creates what is not there, and has settled managedFields itself.
    pub apply: bool,
}

impl ResourceStore {
    /// Replaces an object, or one of its subresources as `request.subresource` says.
    ///
    /// # Errors
    /// 404; 409 for an old resourceVersion or another uid; 422; what the hook refuses.
    pub async fn update(
        &self,
        request: &WriteRequest,
        namespace: &str,
        name: &str,
        mut object: Value,
        hook: &dyn WriteHook,
    ) -> ApiResult<Written> {
        self.check_identity(namespace, Some(name), &mut object)?;
        let make = move |current: Option<&Value>| self.check_uid(name, &object, current).map(|()| object.clone());
        let creates = self.resource.allows_create_on_update() && request.subresource.is_empty();
        let step = Step {
            store: self,
            request,
            namespace,
            name,
            make: &make,
            owners: Owners::Tracked,
            creates,
            hook,
            old: None,
            last: None,
        };
        self.run_update(step).await
    }

    /// Changes an object by a function of its current state. A conflict is only reported if the patch itself
    /// names a resourceVersion; else it is made again on the newer state.
    ///
    /// # Errors
    /// As [`ResourceStore::update`], and what the function returns.
    pub async fn patch(
        &self,
        request: &WriteRequest,
        namespace: &str,
        name: &str,
        patch: &PatchRequest<'_>,
        hook: &dyn WriteHook,
    ) -> ApiResult<Written> {
        let owners = if patch.apply { Owners::Settled } else { Owners::Tracked };
        self.change_by(request, (namespace, name), patch.make, owners, hook).await
    }

    /// Applies a configuration on the server's side, and creates the object if it is not there.
    ///
    /// # Errors
    /// As [`ResourceStore::update`] and [`Writer::apply`].
    pub async fn apply(
        &self,
        request: &WriteRequest,
        namespace: &str,
        name: &str,
        config: &Value,
        force: bool,
        hook: &dyn WriteHook,
    ) -> ApiResult<Written> {
        let make = |_: Option<&Value>| Ok(config.clone());
        self.change_by(request, (namespace, name), &make, Owners::Applied { force }, hook).await
    }

    pub(crate) async fn change_by(
        &self,
        request: &WriteRequest,
        (namespace, name): (&str, &str),
        make: Make<'_>,
        owners: Owners,
        hook: &dyn WriteHook,
    ) -> ApiResult<Written> {
        let creates = owners != Owners::Tracked && request.subresource.is_empty();
        let step = Step { store: self, request, namespace, name, make, owners, creates, hook, old: None, last: None };
        self.run_update(step).await
    }

    /// The UID that a client sends is a precondition.
    pub(crate) fn check_uid(&self, name: &str, sent: &Value, current: Option<&Value>) -> ApiResult<()> {
        let (wanted, actual) = (meta::uid(sent), current.map_or("", meta::uid));
        if wanted.is_empty() || wanted == actual {
            return Ok(());
        }
        Err(ApiStatus::failed_precondition(&self.group_resource, name, "UID", wanted, actual))
    }

    pub(crate) async fn track(&self, request: &WriteRequest, old: Option<&Value>, new: &mut Value) {
        let (schema, now) = (self.resource.schema(), self.now());
        self.writer(request, &schema, &now).track(old, new).await;
    }

    fn writer<'a>(&'a self, request: &'a WriteRequest, schema: &'a Schema, now: &'a str) -> Writer<'a> {
        Writer::new(schema, &request.manager, &request.subresource, now).with_versions(self)
    }

    /// Changes an existing object for the server's own purposes: bindings, conditions, allocations.
    pub async fn modify(
        &self,
        request: &WriteRequest,
        namespace: &str,
        name: &str,
        make: &(dyn Fn(&Value) -> ApiResult<Value> + Send + Sync),
        hook: &dyn WriteHook,
    ) -> ApiResult<StoredObject> {
        let missing = || ApiStatus::not_found(&self.group_resource, name);
        let make = |current: Option<&Value>| make(current.ok_or_else(missing)?);
        let patch = PatchRequest { make: &make, apply: false };
        Ok(self.patch(request, namespace, name, &patch, hook).await?.object)
    }

    async fn run_update(&self, mut step: Step<'_>) -> ApiResult<Written> {
        let key = self.key(step.namespace, step.name)?;
        let (hook, dry_run) = (step.hook, step.request.dry_run);
        fault::pause(Point::RegistryUpdate).await;
        let outcome = self.storage.update(&key, &Preconditions::default(), &mut step, dry_run).await?;
        let old = step.old.take();
        let (operation, object, created) = match &outcome {
            Outcome::Created(object) => (Some(Operation::Create), object.clone(), true),
            Outcome::Updated(object) => (Some(Operation::Update), object.clone(), false),
            // The last finalizer went away: the answer is the object as the client wanted it.
            Outcome::Deleted(object) => {
                let last = step.last.take().unwrap_or_else(|| object.value().clone());
                (Some(Operation::Delete), StoredObject::new(object.key(), object.revision(), last), false)
            }
            Outcome::Unchanged(Some(object)) => (None, object.clone(), false),
            Outcome::Unchanged(None) => return Err(ApiStatus::not_found(&self.group_resource, step.name)),
        };
        if let Some(operation) = operation.filter(|_| !dry_run) {
            let new = (operation != Operation::Delete).then(|| object.value());
            hook.written(operation, new, old.as_ref().map(StoredObject::value)).await;
        }
        Ok(Written { object, created })
    }
}

/// How a write changes managedFields.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owners {
    /// By what differs afterwards.
    Tracked,
    /// The function that makes the object has set them.
    Settled,
    /// That function gives a configuration to apply.
    Applied { force: bool },
}

/// One update in its compare-and-set loop.
struct Step<'a> {
    store: &'a ResourceStore,
    request: &'a WriteRequest,
    namespace: &'a str,
    name: &'a str,
    make: Make<'a>,
    owners: Owners,
    creates: bool,
    hook: &'a dyn WriteHook,
    /// The state that the last decision was based on.
    old: Option<StoredObject>,
    /// The object whose removal was decided, as the client wanted it.
    last: Option<Value>,
}

impl Step<'_> {
    /// The new object, and whether it needs defaults. A custom object that is stored in another version lacks those of this
    /// one. As in Kubernetes, it gets them neither from a write to `scale` nor from an apply that changes no field.
    async fn made(&self, current: Option<&Value>) -> ApiResult<(Value, bool)> {
        let made = (self.make)(current)?;
        let Owners::Applied { force } = self.owners else { return Ok((made, self.request.subresource != "scale")) };
        let (schema, now) = (self.store.resource.schema(), self.store.now());
        let (applied, is_changed) = self.store.writer(self.request, &schema, &now).apply(current, &made, force).await?;
        self.hook.merged();
        Ok((applied, is_changed || !schema.is_custom()))
    }

    async fn create(&self) -> ApiResult<Verdict> {
        let store = self.store;
        if !self.creates {
            return Err(ApiStatus::not_found(&store.group_resource, self.name));
        }
        store.check_new()?;
        self.hook.may_create().await?;
        let (mut object, _) = self.made(None).await?;
        store.check_identity(self.namespace, Some(self.name), &mut object)?;
        // Controllers send the UID so that a late apply does not bring back a deleted object.
        let uid = meta::uid(&object);
        if !uid.is_empty() {
            let why =
                format!("uid mismatch: the provided object specified uid {uid}, and no existing object was found");
            return Err(ApiStatus::conflict(&store.group_resource, self.name, &why));
        }
        self.check_version_syntax(&object)?;
        let labels = store.mutate_new(self.request, &mut object, self.owners, self.hook).await?;
        let object = store.prepare_new(self.request, object, labels, self.hook)?;
        self.hook.validate(Operation::Create, Some(&object), None).await?;
        Ok(Verdict::Write { ttl_s: store.resource.ttl_s(&object), object })
    }

    fn check_version_syntax(&self, object: &Value) -> ApiResult<()> {
        let (given, mut causes) = (meta::resource_version(object), Causes::new());
        if !given.is_empty() && given.parse::<u64>().is_err() {
            causes.invalid(&Path::from("metadata.resourceVersion"), given, "must be an unsigned integer");
        }
        self.store.invalid_if_any(object, causes)
    }

    /// The resourceVersion that the client based its change on must be the newest, if it names one.
    fn check_version(&self, new: &mut Value, old: &Value) -> ApiResult<()> {
        let store = self.store;
        let given = meta::resource_version(new);
        if matches!(given, "" | "0") {
            if !store.resource.allows_unconditional_update() {
                let mut causes = Causes::new();
                causes.invalid(&Path::from("metadata.resourceVersion"), 0, "must be specified for an update");
                // Here, and only here, the resource stands for the kind.
                let GroupResource { group, resource } = store.group_resource.clone();
                return Err(ApiStatus::invalid(&GroupKind { group, kind: resource }, self.name, causes));
            }
            let current = meta::resource_version(old).to_owned();
            meta::set_resource_version(new, &current);
        } else if given != meta::resource_version(old) {
            self.check_version_syntax(new)?;
            return Err(ApiStatus::conflict_modified(&store.group_resource, self.name));
        }
        Ok(())
    }

    async fn change(&self, current: &StoredObject) -> ApiResult<Verdict> {
        let (store, old) = (self.store, current.value());
        let (mut new, needs_defaults) = self.made(Some(old)).await?;
        let fill_defaults = |new: &mut Value| if needs_defaults { store.fill_defaults(new) } else { Ok(()) };
        store.check_identity(self.namespace, Some(self.name), &mut new)?;
        self.check_version(&mut new, old)?;
        fill_defaults(&mut new)?;
        if self.owners == Owners::Tracked {
            store.track(self.request, Some(old), &mut new).await;
        }
        self.hook.mutate(Operation::Update, &mut new, Some(old)).await?;
        fill_defaults(&mut new)?;
        let context = store.context(self.request);
        strategy::prepare_change(&*store.resource, &context, &mut new, old);
        let mut causes = strategy::check_change(&*store.resource, &context, &new, old);
        self.hook.warn(causes.take_warnings());
        store.invalid_if_any(&new, causes)?;
        if matches!(self.request.subresource.as_str(), "" | "scale") {
            self.hook.warn(store.resource.warnings(&new, Some(old)));
        }
        self.hook.validate(Operation::Update, Some(&new), Some(old)).await?;
        if is_idle(&store.resource.schema(), &new, old) {
            // Reading may have pruned, defaulted or converted a custom object, so the storage has to compare it.
            if !(current.is_stale() || store.resource.is_custom()) || LifecycleBug::IdleMigration.is_planted() {
                return Ok(Verdict::Keep);
            }
            // Only the stored form is to change: this is how a migration moves an object to a new key or version.
            new.clone_from(old);
        }
        Ok(Verdict::Write { ttl_s: store.resource.ttl_s(&new), object: new })
    }

    /// Nothing holds the object any more.
    fn is_over(&self, object: &Value) -> bool {
        meta::deletion_timestamp(object).is_some()
            && meta::deletion_grace_period_s(object).unwrap_or(0) == 0
            && meta::finalizers(object).is_empty()
            && !self.store.resource.deletion_blocked(object)
    }
}

#[async_trait]
impl Update for Step<'_> {
    async fn update(&mut self, current: Option<&StoredObject>) -> ApiResult<Verdict> {
        if self.old.is_some() {
            fault::sight(Sight::ConflictRetried);
        }
        // A clone shares the tree of its object if that is there already, and both are looked at.
        self.old = current.inspect(|current| _ = current.value()).cloned();
        self.last = None;
        self.hook.begin_attempt();
        let Some(current) = current else { return self.create().await };
        match self.change(current).await? {
            Verdict::Write { object, .. } if self.is_over(&object) => {
                self.last = Some(object);
                Ok(Verdict::Delete)
            }
            Verdict::Keep if self.is_over(current.value()) => Ok(Verdict::Delete),
            verdict => Ok(verdict),
        }
    }
}

/// True if the two differ in nothing but the times within managedFields, and empty values in the status.
fn is_idle(schema: &Schema, new: &Value, old: &Value) -> bool {
    let (new_entries, old_entries) = (meta::managed_fields(new), meta::managed_fields(old));
    is_same_except(new, old, &["metadata", "status"])
        && is_same_except(&new["metadata"], &old["metadata"], &["managedFields"])
        && zeros::has_same_status(schema, new, old)
        && new_entries.len() == old_entries.len()
        && new_entries.iter().zip(old_entries).all(|(new, old)| is_same_except(new, old, &["time"]))
}

/// False unless both are maps.
fn is_same_except(new: &Value, old: &Value, ignored: &[&str]) -> bool {
    let (Some(new), Some(old)) = (new.as_object(), old.as_object()) else { return false };
    let is_compared = |(name, _): &(&String, &Value)| !ignored.contains(&name.as_str());
    new.iter().filter(is_compared).eq(old.iter().filter(is_compared))
}
