use std::{
    borrow::Cow,
    sync::atomic::{AtomicBool, Ordering},
};

use async_trait::async_trait;
use keelstone_access::{
    admission::{policy::Form, Notes, Operation as AccessOperation, Request},
    Attributes,
};
use keelstone_machinery::{
    gvk::GroupVersionKind,
    meta,
    schema::{FieldValidation, Schema},
    status::ApiResult,
};
use keelstone_registry::{DeleteOptions, Operation, WriteHook};
use keelstone_storage::Phase;
use serde_json::{json, Value};

use super::{owners, Call};
use crate::{
    allocate::ServiceAllocation,
    webhook::{AdmissionInput, Rounds, Versions},
};

/// The admission chain, and the allocation of a Service's addresses, for one request.
pub(super) struct Hook<'a> {
    call: &'a Call<'a>,
    request: Request,
    /// The `DeleteOptions` of a deletion; null otherwise.
    delete_options: Value,
    dry_run: bool,
    services: Option<ServiceAllocation>,
    /// Whether quota has been charged, so that a retried write is charged once.
    charged: AtomicBool,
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
        Self { call, request, delete_options: Value::Null, dry_run, services, charged: AtomicBool::new(false) }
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

    /// An object as admission sees it: for the subresource `scale`, only the Scale.
    fn as_admitted<'o>(&self, object: &'o Value) -> Cow<'o, Value> {
        if self.is_scale() {
            Cow::Owned(self.call.store.scale_of(object))
        } else {
            Cow::Borrowed(object)
        }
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

    /// Whether the request's object is of the resource's own kind.
    fn is_own_kind(&self) -> bool {
        self.request.kind == self.call.store.info().gvk()
    }

    fn schema(&self) -> Schema {
        if self.is_own_kind() {
            self.call.store.resource().schema()
        } else {
            Schema::from(self.request.kind.clone())
        }
    }

    /// Prunes and defaults an object that a webhook or a policy has changed, as if a client had sent it.
    fn finish(&self, object: &mut Value) -> ApiResult<()> {
        self.schema().check_fields(object, &[], FieldValidation::Ignore)?;
        if self.is_own_kind() {
            self.call.store.resource().default(object);
        }
        Ok(())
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

    fn input<'r>(&'r self, request: &'r Request) -> AdmissionInput<'r> {
        let (state, store) = (self.call.state, &self.call.store);
        AdmissionInput {
            request,
            versions: Versions::of(request, store, &state.registry),
            authorizer: &state.authorizer,
        }
    }

    /// Calls the mutating admission webhooks. True if one changed the object.
    async fn call_mutating_webhooks(
        &self,
        rounds: &mut Rounds,
        request: &Request,
        object: &mut Value,
        old: Option<&Value>,
        notes: &mut Notes,
    ) -> ApiResult<bool> {
        let (webhooks, finish) = (&self.call.state.webhooks, |object: &mut Value| self.finish(object));
        let input = self.input(request);
        if !self.is_scale() {
            return webhooks.mutate(rounds, &input, Some(object), old, &finish, notes).await;
        }
        let (mut scale, old) = (self.as_admitted(object).into_owned(), old.map(|old| self.as_admitted(old)));
        let changed = webhooks.mutate(rounds, &input, Some(&mut scale), old.as_deref(), &finish, notes).await?;
        if changed {
            *object = self.call.store.with_scale(self.call.name(), object, &scale)?;
        }
        Ok(changed)
    }

    /// Applies the MutatingAdmissionPolicies. True if one changed the object.
    async fn apply_policies(
        &self,
        request: &Request,
        object: &mut Value,
        old: Option<&Value>,
        rounds: &mut Rounds,
    ) -> ApiResult<bool> {
        let (policies, finish) = (self.call.state.admission.policies(), |object: &mut Value| self.finish(object));
        let form = Form { schema: &self.schema(), finish: &finish };
        if !self.is_scale() {
            return policies.mutate(request, object, old, rounds, &form).await;
        }
        let (mut scale, old) = (self.as_admitted(object).into_owned(), old.map(|old| self.as_admitted(old)));
        let changed = policies.mutate(request, &mut scale, old.as_deref(), rounds, &form).await?;
        if changed {
            *object = self.call.store.with_scale(self.call.name(), object, &scale)?;
        }
        Ok(changed)
    }

    async fn run_validating(
        &self,
        request: &Request,
        object: Option<&Value>,
        old: Option<&Value>,
        notes: &mut Notes,
    ) -> ApiResult<()> {
        let (admission, webhooks) = (&self.call.state.admission, &self.call.state.webhooks);
        let (is_deletion, input) = (request.operation == AccessOperation::Delete, self.input(request));
        // An eviction has passed webhooks and policies before it became a deletion.
        let calls_webhooks = !is_deletion || request.subresource.is_empty();
        if is_deletion && calls_webhooks {
            let finish = |_: &mut Value| Ok(());
            webhooks.mutate(&mut Rounds::default(), &input, None, old, &finish, notes).await?;
        }
        if request.operation != AccessOperation::Connect {
            admission.validate(request, object, old, notes).await?;
        }
        if calls_webhooks {
            let (object, old) = (object.map(|object| self.as_admitted(object)), old.map(|old| self.as_admitted(old)));
            admission.policies().validate(request, object.as_deref(), old.as_deref(), notes).await?;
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

    async fn mutate(&self, operation: Operation, object: &mut Value, old: Option<&Value>) -> ApiResult<()> {
        let _timer = Phase::Admission.timer(&self.call.state.env);
        let request = self.request(operation, Some(object), old);
        let (state, mut notes) = (self.call.state, Notes::default());
        state.required_caches.admit(&state.env, &request).await?;
        let (mut of_policies, mut of_webhooks) = (Rounds::default(), Rounds::default());
        // Reinvocation: a changed object may need the additions of other mutators, so there can be a second round.
        for _ in 0..2 {
            state.admission.mutate(&request, object, old).await?;
            let by_policies = self.apply_policies(&request, object, old, &mut of_policies).await?;
            let by_webhooks = self.call_mutating_webhooks(&mut of_webhooks, &request, object, old, &mut notes).await?;
            if !by_policies && !by_webhooks {
                break;
            }
        }
        owners::dedup_admitted(object).into_iter().for_each(|warning| notes.warn(warning));
        // The notes of an earlier attempt, which lost its compare-and-set, are replaced.
        *self.call.notes() = notes;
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
        let is_counted = operation != Operation::Connect && !self.charged.load(Ordering::Relaxed);
        let Some(object) = object.filter(|_| is_counted) else { return Ok(()) };
        self.call.charge_quotas(&request, object, old, self.dry_run).await?;
        self.charged.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn written(&self, _operation: Operation, object: Option<&Value>, old: Option<&Value>) {
        if let (Some(services), Some(old)) = (&self.services, old) {
            services.release(object, old).await;
        }
    }
}
