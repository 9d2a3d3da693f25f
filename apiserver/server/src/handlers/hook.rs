use std::{
    borrow::Cow,
    sync::{
        self, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use async_trait::async_trait;
use keelstone_access::{
    Attributes,
    admission::{Notes, Operation as AccessOperation, Request},
};
use keelstone_machinery::{gvk::GroupVersionKind, meta, status::ApiResult};
use keelstone_registry::{DeleteOptions, Operation, WriteHook};
use keelstone_storage::Phase;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use super::{Call, owners, quota::Charged, versions::StoreVersions};
use crate::{
    allocate::ServiceAllocation,
    webhook::{AdmissionInput, Rounds},
};

/// The admission chain, and the allocation of a Service's addresses, for one request.
pub(super) struct Hook<'a> {
    call: &'a Call<'a>,
    request: Request,
    /// The `DeleteOptions` of a deletion; null otherwise.
    delete_options: Value,
    dry_run: bool,
    services: Option<ServiceAllocation>,
    charged: Mutex<Charged>,
    has_merged: AtomicBool,
    /// The request's notes from before the first attempt, which a later attempt does not replace.
    earlier_notes: sync::Mutex<Notes>,
}

impl<'a> Hook<'a> {
    pub(super) fn new(call: &'a Call<'a>, dry_run: bool) -> Self {
        let (info, own) = (&call.context.info, call.store.info());
        let request = Request {
            operation: AccessOperation::Update,
            user: call.context.user.clone(),
            group: info.group.clone(),
            version: info.version.clone(),
            resource: info.resource.clone(),
            subresource: info.subresource.clone(),
            namespace: if own.namespaced { info.namespace.clone() } else { String::new() },
            name: info.name.clone(),
            kind: match own.subresource(&info.subresource) {
                Some(sub) => GroupVersionKind::new(sub.group, sub.version, sub.kind),
                None => own.gvk(),
            },
            dry_run,
            options: Value::Null,
        };
        let is_service = own.group.is_empty() && own.plural == "services" && info.subresource.is_empty();
        let allocation = || {
            let (pools, storage) = (call.state.pools.clone(), call.store.storage().clone());
            ServiceAllocation::new(pools, storage, dry_run, call.context.now_unix_s)
        };
        let services = is_service.then(allocation);
        let (charged, has_merged, earlier_notes) = Default::default();
        Self { call, request, delete_options: Value::Null, dry_run, services, charged, has_merged, earlier_notes }
    }

    /// Whether the last attempt has merged its patch, even if it failed afterwards.
    pub(super) fn has_merged(&self) -> bool {
        self.has_merged.load(Ordering::Relaxed)
    }

    /// For a deletion with these options.
    pub(super) fn deleting(self, options: &DeleteOptions) -> Self {
        Self { delete_options: options.to_value(), ..self }
    }

    /// Runs admission on the options of a CONNECT (exec, attach, portforward, proxy).
    pub(super) async fn connect(&self, options: &mut Value) -> ApiResult<()> {
        self.mutate(Operation::Connect, options, None).await?;
        self.validate(Operation::Connect, Some(options), None).await
    }

    fn request(&self, operation: Operation, object: Option<&Value>, old: Option<&Value>) -> Request {
        // The body of an eviction or a token request is another object than the one that the URL names.
        let object = object.filter(|_| self.request.subresource.is_empty());
        let named = object.or(old).map(meta::name).filter(|name| !name.is_empty());
        let namespace = old.or(object).map(meta::namespace).filter(|n| !n.is_empty());
        let (operation, options) = match operation {
            // Subresources such as evictions are created on an object that exists.
            Operation::Create => (AccessOperation::Create, self.options("CreateOptions")),
            Operation::Update => (AccessOperation::Update, self.options("UpdateOptions")),
            Operation::Delete => (AccessOperation::Delete, self.delete_options.clone()),
            Operation::Connect => (AccessOperation::Connect, Value::Null),
        };
        let mut request = Request {
            operation,
            options,
            name: named.unwrap_or(&self.request.name).to_owned(),
            ..self.request.clone()
        };
        if let Some(namespace) = namespace.filter(|_| self.call.store.info().namespaced) {
            request.namespace = namespace.to_owned();
        }
        request
    }

    fn is_scale(&self) -> bool {
        self.request.subresource == "scale"
    }

    /// An object as validating webhooks and policies see it: only its Scale, or a token request with its default audiences.
    /// NodeRestriction must see the audiences as they were sent.
    fn as_admitted<'o>(&self, object: &'o Value) -> Cow<'o, Value> {
        if self.is_scale() {
            return Cow::Owned(self.call.store.scale_of(object));
        }
        let mut object = Cow::Borrowed(object);
        if self.request.subresource == "token" && object["spec"]["audiences"][0].is_null() {
            object.to_mut()["spec"]["audiences"] = self.call.state.authenticator.issuer().api_audiences().into();
        }
        object
    }

    /// The options of a write, which are in the query.
    fn options(&self, kind: &str) -> Value {
        let mut options = json!({"kind": kind, "apiVersion": "meta.k8s.io/v1"});
        for field in ["fieldManager", "fieldValidation"] {
            if let Some(given) = self.call.context.query.find(field) {
                options[field] = json!(given);
            }
        }
        if self.dry_run {
            options["dryRun"] = json!(["All"]);
        }
        options
    }

    /// Releases allocations that the write did not use. A write with an unknown outcome may have taken
    /// effect, so its allocations are left to the repair loop.
    pub(super) async fn settle(&self, outcome: Result<&Value, u16>) {
        let Some(services) = &self.services else { return };
        match outcome {
            Ok(object) => services.settle(Some(object)).await,
            Err(code) if code < 500 => services.settle(None).await,
            Err(_) => {}
        }
    }

    /// Runs the mutating plugins, policies and webhooks. True if a policy or a webhook changed the object.
    async fn run_mutating(
        &self,
        request: &Request,
        versions: &StoreVersions<'_>,
        object: &mut Value,
        old: Option<&Value>,
        notes: &mut Notes,
    ) -> ApiResult<bool> {
        let state = self.call.state;
        let input = AdmissionInput { request, versions, authorizer: &state.authorizer };
        let (mut of_policies, mut of_webhooks) = (Rounds::default(), Rounds::default());
        // Reinvocation: a changed object may need the additions of other mutators, so there can be a second round.
        for is_changed in [false, true] {
            state.admission.mutate(request, object, old).await?;
            let by_policies =
                state.admission.policies().mutate_in(versions, request, object, old, &mut of_policies).await?;
            let by_webhooks = state.webhooks.mutate(&mut of_webhooks, &input, Some(object), old, notes).await?;
            if !by_policies && !by_webhooks {
                return Ok(is_changed);
            }
        }
        Ok(true)
    }

    async fn run_validating(
        &self,
        request: &Request,
        object: Option<&Value>,
        old: Option<&Value>,
        notes: &mut Notes,
    ) -> ApiResult<()> {
        let (admission, webhooks) = (&self.call.state.admission, &self.call.state.webhooks);
        let versions = &StoreVersions::new(request, &self.call.store);
        let input = AdmissionInput { request, versions, authorizer: &self.call.state.authorizer };
        let is_deletion = request.operation == AccessOperation::Delete;
        // An eviction has passed webhooks and policies before it became a deletion.
        let calls_webhooks = !is_deletion || request.subresource.is_empty();
        if is_deletion && calls_webhooks {
            webhooks.mutate(&mut Rounds::default(), &input, None, old, notes).await?;
        }
        if request.operation != AccessOperation::Connect {
            admission.validate(request, object, old, notes).await?;
        }
        if calls_webhooks {
            let (object, old) = (object.map(|object| self.as_admitted(object)), old.map(|old| self.as_admitted(old)));
            admission.policies().validate_in(versions, request, object.as_deref(), old.as_deref(), notes).await?;
            webhooks.validate(&input, object.as_deref(), old.as_deref(), notes).await?;
        }
        Ok(())
    }
}

#[async_trait]
impl WriteHook for Hook<'_> {
    async fn may_create(&self) -> ApiResult<()> {
        let context = self.call.context;
        let attributes = Attributes { verb: "create".into(), ..context.info.attributes(&context.user) };
        self.call.state.authorizer.authorize_fresh(&attributes).await.check(&attributes)
    }

    fn begin_deletion(&self) {
        *self.earlier_notes.lock().unwrap_or_else(PoisonError::into_inner) = self.call.notes().clone();
    }

    fn begin_attempt(&self) {
        *self.call.notes() = self.earlier_notes.lock().unwrap_or_else(PoisonError::into_inner).clone();
        self.has_merged.store(false, Ordering::Relaxed);
    }

    fn merged(&self) {
        self.has_merged.store(true, Ordering::Relaxed);
    }

    async fn mutate(&self, operation: Operation, object: &mut Value, old: Option<&Value>) -> ApiResult<()> {
        let _timer = Phase::Admission.timer(&self.call.state.env);
        let request = self.request(operation, Some(object), old);
        let (state, store, mut notes) = (self.call.state, &self.call.store, Notes::default());
        state.required_caches.admit(&state.env, &request).await?;
        // The body of a binding, an eviction or a token request need not name its namespace.
        if operation == Operation::Create && !request.namespace.is_empty() && meta::namespace(object).is_empty() {
            meta::set_namespace(object, &request.namespace);
        }
        let (mut scale, seen_old) =
            (self.is_scale().then(|| store.scale_of(object)), old.map(|old| self.as_admitted(old)));
        let (versions, seen) = (StoreVersions::new(&request, store), scale.as_mut().unwrap_or(object));
        let outcome = self.run_mutating(&request, &versions, seen, seen_old.as_deref(), &mut notes).await;
        *self.call.notes() = notes;
        let is_changed = outcome?;
        if let Some(original) = versions.original.get() {
            self.call.warn(owners::restore_managers(seen, original).into_iter().collect());
        }
        match (is_changed, scale) {
            (true, Some(scale)) => *object = store.with_scale(self.call.name(), object, &scale)?,
            // The URL decides where the object is stored. The validation of an update refuses another name.
            (true, None) if request.kind == store.info().gvk() => {
                let name = Some(self.call.name()).filter(|name| old.is_none() && !name.is_empty());
                store.check_identity(&request.namespace, name, object)?;
            }
            _ => {}
        }
        self.call.warn(owners::dedup_admitted(object).into_iter().collect());
        // An allocation is kept under its Service's name, so it waits for a name that is still to be generated.
        let awaits_name = meta::name(object).is_empty() && !meta::generate_name(object).is_empty();
        if let Some(services) = self.services.as_ref().filter(|_| !awaits_name) {
            services.allocate(object, old).await?;
        }
        Ok(())
    }

    async fn name_generated(&self, object: &mut Value) -> ApiResult<()> {
        let Some(services) = &self.services else { return Ok(()) };
        // What a name before this one holds may be the very address or port that the client asks for.
        services.settle(None).await;
        services.allocate(object, None).await
    }

    fn warn(&self, warnings: Vec<String>) {
        self.call.warn(warnings);
    }

    async fn validate(&self, operation: Operation, object: Option<&Value>, old: Option<&Value>) -> ApiResult<()> {
        let _timer = Phase::Admission.timer(&self.call.state.env);
        let request = self.request(operation, object, old);
        self.call.state.required_caches.admit(&self.call.state.env, &request).await?;
        self.call.check_finalize(object)?;
        self.call.check_migration(object, old).await?;
        let mut notes = std::mem::take(&mut *self.call.notes());
        let outcome = self.run_validating(&request, object, old, &mut notes).await;
        *self.call.notes() = notes;
        outcome?;
        let Some(object) = object.filter(|_| operation != Operation::Connect) else { return Ok(()) };
        self.call.charge_quotas(&request, object, old, &mut *self.charged.lock().await).await
    }

    async fn written(&self, _operation: Operation, object: Option<&Value>, old: Option<&Value>) {
        if let (Some(services), Some(old)) = (&self.services, old) {
            services.release(object, old).await;
        }
    }
}
