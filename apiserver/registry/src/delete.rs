use std::collections::BTreeSet;

use async_trait::async_trait;
use keelstone_env::fault::{self, Point};
use keelstone_machinery::{
    ResourceInfo,
    gvk::GroupResource,
    meta,
    status::{ApiResult, ApiStatus},
};
use keelstone_storage::{ListPage, Outcome, Preconditions, StoredObject, Update, Verdict};
use serde_json::Value;

use crate::{
    DeleteOptions, ListParams, Operation, Propagation, ResourceStore, WriteHook, WriteRequest,
    constants::{DELETE_COLLECTION_PAGE_OBJECTS_MAX, GRACE_PERIOD_S_MAX},
};

/// The finalizers by which the garbage collector is told what to do with the dependents.
const ORPHAN: &str = "orphan";
const FOREGROUND: &str = "foregroundDeletion";

/// The result of a deletion.
#[derive(Clone, Debug)]
pub struct Deleted {
    /// The object as it was last, or as it is now if its deletion has only begun.
    pub object: StoredObject,
    /// The object is gone; else it waits for its grace period or its finalizers.
    pub gone: bool,
}

impl Deleted {
    /// The Status with which most kinds answer a deletion.
    pub fn to_status(&self, info: &ResourceInfo) -> Value {
        let object = self.object.value();
        ApiStatus::success(&info.group_resource(), meta::name(object), meta::uid(object))
    }
}

impl ResourceStore {
    /// Deletes an object, or begins to: at once, after its grace period, or once its finalizers are gone.
    ///
    /// # Errors
    /// 404; 409 if a precondition does not hold; what the hook refuses.
    pub async fn delete(
        &self,
        request: &WriteRequest,
        namespace: &str,
        name: &str,
        options: &DeleteOptions,
        hook: &dyn WriteHook,
    ) -> ApiResult<Deleted> {
        let key = self.key(namespace, name)?;
        let dry_run = request.dry_run || options.dry_run;
        let mut step = Step { store: self, name, options, hook, last: None };
        hook.begin_deletion();
        fault::pause(Point::RegistryDelete).await;
        let outcome = self.storage.update(&key, &Preconditions::default(), &mut step, dry_run).await?;
        let (object, gone) = match outcome {
            Outcome::Deleted(object) => {
                if !dry_run {
                    hook.written(Operation::Delete, None, Some(object.value())).await;
                }
                let last = step.last.take();
                (last.map_or(object.clone(), |last| StoredObject::new(object.key(), object.revision(), last)), true)
            }
            Outcome::Updated(object) | Outcome::Created(object) | Outcome::Unchanged(Some(object)) => (object, false),
            Outcome::Unchanged(None) => return Err(ApiStatus::not_found(&self.group_resource, name)),
        };
        Ok(Deleted { object, gone })
    }

    /// Removes an object that cannot be read: at once, as nothing is known of its finalizers and its grace period.
    ///
    /// # Errors
    /// 404; 409 if the object can be read.
    pub async fn delete_unreadable(&self, namespace: &str, name: &str, dry_run: bool) -> ApiResult<()> {
        self.storage.delete_unreadable(&self.key(namespace, name)?, dry_run).await
    }

    /// Deletes every object that `params` select, and returns them as they were. An object that is gone by then is no
    /// error.
    pub async fn delete_collection(
        &self,
        request: &WriteRequest,
        namespace: &str,
        params: &ListParams,
        options: &DeleteOptions,
        hook: &dyn WriteHook,
    ) -> ApiResult<ListPage> {
        let mut deleted = ListPage::default();
        let mut page_params = params.clone();
        if page_params.limit == 0 {
            page_params.limit = i64::try_from(DELETE_COLLECTION_PAGE_OBJECTS_MAX).unwrap_or(i64::MAX);
        }
        loop {
            let page = self.list(namespace, &page_params).await?;
            deleted.revision = page.revision;
            for object in page.objects {
                let (of, name) = (meta::namespace(object.value()), meta::name(object.value()));
                match self.delete(request, of, name, options, hook).await {
                    Ok(_) => deleted.objects.push(object.clone()),
                    Err(error) if error.is_not_found() => {}
                    Err(error) => return Err(error),
                }
            }
            if page.continue_token.is_empty() || params.limit > 0 {
                deleted.continue_token = page.continue_token;
                deleted.remaining = page.remaining;
                return Ok(deleted);
            }
            page_params.continue_token = page.continue_token;
            page_params.resource_version.clear();
            page_params.resource_version_match.clear();
        }
    }
}

/// One deletion in its compare-and-set loop.
struct Step<'a> {
    store: &'a ResourceStore,
    name: &'a str,
    options: &'a DeleteOptions,
    hook: &'a dyn WriteHook,
    /// The object that goes at once, as the client is told of it.
    last: Option<Value>,
}

#[async_trait]
impl Update for Step<'_> {
    async fn update(&mut self, current: Option<&StoredObject>) -> ApiResult<Verdict> {
        self.hook.begin_attempt();
        let Some(current) = current else {
            return Err(ApiStatus::not_found(&self.store.group_resource, self.name));
        };
        self.check_preconditions(current.value())?;
        self.hook.validate(Operation::Delete, None, Some(current.value())).await?;
        Ok(self.decide(current.value()))
    }
}

impl Step<'_> {
    fn check_preconditions(&self, object: &Value) -> ApiResult<()> {
        // Here, and only here, the stored kind stands for the resource, except for namespaces and definitions.
        let (info, stored) = (self.store.info(), self.store.resource.conversion());
        let group = stored.map_or_else(|| info.group.to_owned(), |stored| stored.resource.group);
        let names_plural = matches!((&*group, info.kind), ("", "Namespace") | ("apiextensions.k8s.io", _));
        let kind = GroupResource { group, resource: if names_plural { info.plural } else { info.kind }.to_owned() };
        let conflict = |text: String| Err(ApiStatus::conflict(&kind, self.name, &text));
        if let Some(wanted) = &self.options.precondition_uid {
            let actual = meta::uid(object);
            if wanted != actual {
                return conflict(format!(
                    "the UID in the precondition ({wanted}) does not match the UID in record ({actual}). The object \
                     might have been deleted and then recreated"
                ));
            }
        }
        if let Some(wanted) = &self.options.precondition_resource_version {
            let actual = meta::resource_version(object);
            if wanted != actual {
                return conflict(format!(
                    "the ResourceVersion in the precondition ({wanted}) does not match the ResourceVersion in record \
                     ({actual}). The object might have been modified"
                ));
            }
        }
        Ok(())
    }

    fn decide(&mut self, current: &Value) -> Verdict {
        self.last = None;
        if meta::deletion_timestamp(current).is_some() { self.shorten(current) } else { self.begin(current) }
    }

    /// The client's policy, or the kind's unless an earlier one still holds.
    fn policy(&self, object: &Value) -> Option<Propagation> {
        let decided = meta::finalizers(object).iter().any(|finalizer| [ORPHAN, FOREGROUND].contains(finalizer));
        let default = (!decided && self.store.resource.orphans_dependents()).then_some(Propagation::Orphan);
        // The garbage collector does not watch Events, so it would never remove its finalizer from one.
        let info = self.store.info();
        let is_event = info.plural == "events" && ["", "events.k8s.io"].contains(&info.group);
        is_event.then_some(Propagation::Background).or(self.options.propagation_policy).or(default)
    }

    /// The grace period that the client asks for. A negative one counts as the shortest possible.
    fn requested_s(&self) -> Option<i64> {
        self.options.grace_period_s.map(|s| if s < 0 { 1 } else { s })
    }

    /// The deletion has begun before: it can only be made shorter. What waits for finalizers alone may get another policy.
    fn shorten(&mut self, current: &Value) -> Verdict {
        if self.store.resource.deletion_blocked(current) {
            return Verdict::Keep;
        }
        let left = meta::deletion_grace_period_s(current).unwrap_or(0);
        let mut object = current.clone();
        set_finalizers(&mut object, self.policy(current));
        if left == 0 {
            // The storage skips a write that changes nothing, but stores the new defaults of a custom object.
            return if self.is_held(&object) { self.write(object) } else { Verdict::Delete };
        }
        let Some(wanted) = self.requested_s().filter(|wanted| *wanted < left) else { return Verdict::Keep };
        if wanted == 0 && !self.is_held(&object) {
            meta::set_deletion_grace_period_s(&mut object, Some(0));
            self.last = Some(object);
            return Verdict::Delete;
        }
        let end = meta::deletion_timestamp(current).and_then(meta::parse_rfc3339).map_or(0, |(s, _)| s);
        let (end, now) = (end.saturating_sub(left).saturating_add(wanted), self.store.env.unix_time_s());
        // A period that would be over already is still one that the object's keeper has to end.
        let wanted = if end < now { wanted.min(1) } else { wanted };
        meta::set_deletion_timestamp(&mut object, &meta::rfc3339_from_unix(end.max(now)));
        meta::set_deletion_grace_period_s(&mut object, Some(wanted));
        self.write(object)
    }

    fn begin(&mut self, current: &Value) -> Verdict {
        let mut object = current.clone();
        set_finalizers(&mut object, self.policy(current));
        let own_grace_s = self.store.resource.grace_period_s(&object, self.requested_s());
        let grace_s = own_grace_s.unwrap_or(0).clamp(0, GRACE_PERIOD_S_MAX);
        let is_gone = grace_s == 0 && !self.is_held(&object);
        if is_gone && own_grace_s.is_none() {
            return Verdict::Delete;
        }
        let end = self.store.env.unix_time_s().saturating_add(grace_s);
        meta::set_deletion_timestamp(&mut object, &meta::rfc3339_from_unix(end));
        meta::set_deletion_grace_period_s(&mut object, Some(grace_s));
        if meta::generation(&object) > 0 {
            let next = meta::generation(&object).saturating_add(1);
            meta::set_generation(&mut object, next);
        }
        if is_gone {
            self.last = Some(object);
            return Verdict::Delete;
        }
        self.store.resource.prepare_for_deletion(&mut object);
        self.write(object)
    }

    fn write(&self, object: Value) -> Verdict {
        Verdict::Write { ttl_s: self.store.resource.ttl_s(&object), object }
    }

    fn is_held(&self, object: &Value) -> bool {
        !meta::finalizers(object).is_empty() || self.store.resource.deletion_blocked(object)
    }
}

/// Notes the propagation policy as a finalizer; without a policy the finalizers stay as they are.
fn set_finalizers(object: &mut Value, policy: Option<Propagation>) {
    let Some(policy) = policy else { return };
    let mut finalizers: Vec<String> =
        meta::finalizers(object).into_iter().filter(|f| *f != ORPHAN && *f != FOREGROUND).map(str::to_owned).collect();
    match policy {
        Propagation::Orphan => finalizers.push(ORPHAN.into()),
        Propagation::Foreground => finalizers.push(FOREGROUND.into()),
        Propagation::Background => {}
    }
    let finalizers: Vec<&str> = finalizers.iter().map(String::as_str).collect();
    // A repeated deletion keeps their order.
    if BTreeSet::from_iter(&finalizers) != BTreeSet::from_iter(&meta::finalizers(object)) {
        meta::set_finalizers(object, &finalizers);
    }
}
