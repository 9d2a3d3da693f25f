use keelstone_machinery::{
    field::Causes,
    meta,
    status::{ApiResult, ApiStatus},
};
use keelstone_storage::{Freshness, StoredObject};
use serde_json::Value;

use crate::{
    Operation, ResourceStore, WriteHook, WriteRequest, constants::GENERATE_NAME_TRIES_MAX, name, strategy,
    update::Owners,
};

/// Where the labels of a new object come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Labels {
    Own,
    /// From the defaults. In Kubernetes, such a Job shares one map with its pod template unless admission changes the Job,
    /// so it also gets the labels that the strategy generates for its pods.
    Default,
}

impl ResourceStore {
    /// Creates an object: defaults, mutating admission, strategy and validation, validating admission, then
    /// storage. With generateName it retries with up to eight names.
    ///
    /// # Errors
    /// 400, 409, 422, and what the hook refuses.
    pub async fn create(
        &self,
        request: &WriteRequest,
        namespace: &str,
        mut object: Value,
        hook: &dyn WriteHook,
    ) -> ApiResult<StoredObject> {
        self.check_new()?;
        self.check_identity(namespace, None, &mut object)?;
        let has_version = meta::resource_version(&object).parse::<u64>().is_ok_and(|version| version > 0);
        // Neither admission nor the record of owners may see what a copy of another object has there.
        for field in ["uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "selfLink"] {
            meta::set(&mut object, field, Value::Null);
        }
        let labels = self.mutate_new(request, &mut object, Owners::Tracked, hook).await?;
        let generated = meta::name(&object).is_empty() && !meta::generate_name(&object).is_empty();
        let mut tries = if generated { GENERATE_NAME_TRIES_MAX } else { 1 };
        loop {
            // The last attempt takes the object instead of cloning it.
            let mut attempt = if tries > 1 { object.clone() } else { std::mem::take(&mut object) };
            if generated {
                let name = name::generate(&self.env, meta::generate_name(&attempt));
                meta::set_name(&mut attempt, &name);
                hook.name_generated(&mut attempt).await?;
            }
            let attempt = self.prepare_new(request, attempt, labels, hook)?;
            hook.validate(Operation::Create, Some(&attempt), None).await?;
            // Kubernetes checks this in its storage, so a refusal by admission comes first, and a dry run passes.
            if has_version && !request.dry_run {
                return Err(ApiStatus::bad_request("resourceVersion should not be set on objects to be created"));
            }
            let key = self.key(namespace, meta::name(&attempt))?;
            let ttl_s = self.resource.ttl_s(&attempt);
            let name = meta::name(&attempt).to_owned();
            tries -= 1;
            match self.storage.create(&key, attempt, ttl_s, request.dry_run).await {
                Err(error) if generated && error.is_already_exists() && tries > 0 => {}
                Err(error) if generated && error.is_already_exists() => {
                    return Err(ApiStatus::generate_name_conflict(&self.group_resource, &name, 1));
                }
                Err(error) if error.is_already_exists() => return Err(self.taken(&key, error).await),
                Err(error) => return Err(error),
                Ok(stored) => {
                    if !request.dry_run {
                        hook.written(Operation::Create, Some(stored.value()), None).await;
                    }
                    return Ok(stored);
                }
            }
        }
    }

    /// Adds to an AlreadyExists error that the object is being deleted, if it is.
    async fn taken(&self, key: &str, mut error: ApiStatus) -> ApiStatus {
        let is_going = |object: StoredObject| meta::deletion_timestamp(object.value()).is_some();
        if self.storage.get(key, Freshness::Latest).await.is_ok_and(is_going) {
            error.message = format!("object is being deleted: {}", error.message);
        }
        error
    }

    /// # Errors
    /// 403 while the kind takes no new objects.
    pub(crate) fn check_new(&self) -> ApiResult<()> {
        let refusal = self.resource.refuses_new();
        refusal.map_or(Ok(()), |why| Err(ApiStatus::forbidden(&self.group_resource, "", why)))
    }

    /// # Errors
    /// 413 if the defaults would make `object` too large.
    pub(crate) fn fill_defaults(&self, object: &mut Value) -> ApiResult<()> {
        self.resource.check_defaults(object)?;
        self.resource.default(object);
        Ok(())
    }

    /// Gives a new object its defaults and owners, and runs mutating admission.
    pub(crate) async fn mutate_new(
        &self,
        request: &WriteRequest,
        object: &mut Value,
        owners: Owners,
        hook: &dyn WriteHook,
    ) -> ApiResult<Labels> {
        let has_labels = |object: &Value| meta::labels(object).next().is_some();
        let had_labels = has_labels(object);
        self.fill_defaults(object)?;
        if owners == Owners::Tracked {
            self.track_new(request, object).await;
        }
        let with_default_labels = (!had_labels && has_labels(object)).then(|| object.clone());
        hook.mutate(Operation::Create, object, None).await?;
        self.fill_defaults(object)?;
        Ok(if with_default_labels.as_ref() == Some(object) { Labels::Default } else { Labels::Own })
    }

    /// A new object as it will be stored: its system fields, strategy and validation.
    pub(crate) fn prepare_new(
        &self,
        request: &WriteRequest,
        mut object: Value,
        labels: Labels,
        hook: &dyn WriteHook,
    ) -> ApiResult<Value> {
        meta::set_uid(&mut object, &self.env.random().uuid());
        meta::set_creation_timestamp(&mut object, &self.now());
        let context = self.context(request);
        hook.warn(self.resource.warnings_as_sent(&object));
        strategy::prepare_new(&*self.resource, &context, &mut object);
        if labels == Labels::Default {
            meta::set(&mut object, "labels", Value::Null);
            self.fill_defaults(&mut object)?;
        }
        let mut causes = strategy::check_new(&*self.resource, &object);
        self.resource.validate_writer(&context, &object, None, &mut causes);
        self.invalid_if_any(&object, causes)?;
        hook.warn(self.resource.warnings(&object, None));
        Ok(object)
    }

    /// The manager that creates an object owns the fields that it sent and their defaults, but no field that admission
    /// or the strategy adds.
    /// The status is the server's, so it belongs to no manager yet.
    async fn track_new(&self, request: &WriteRequest, object: &mut Value) {
        let has_status = self.info().subresource("status").is_some();
        let status = if has_status { object.as_object_mut().and_then(|o| o.remove("status")) } else { None };
        self.track(request, None, object).await;
        if let (Some(status), Some(object)) = (status, object.as_object_mut()) {
            object.insert("status".into(), status);
        }
    }

    pub(crate) fn invalid_if_any(&self, object: &Value, causes: Causes) -> ApiResult<()> {
        if causes.is_empty() {
            return Ok(());
        }
        let mut kind = self.info().gvk().group_kind();
        // The causes name the fields of the stored kind, so the error names its group.
        if let Some(conversion) = self.resource.conversion() {
            kind.group = conversion.resource.group;
        }
        Err(ApiStatus::invalid(&kind, meta::name(object), causes))
    }
}
