use std::{collections::BTreeSet, ops::Deref, sync::Arc};

use keelstone_machinery::{ApiResult, ResourceInfo, field::Causes, gvk::GroupResource, schema::Schema};
use keelstone_storage::Convert;
use serde_json::{Value, json};

/// A column of the `Table` form (API document "Receiving resources as Tables").
#[derive(Clone, Copy, Debug)]
pub struct Column {
    pub name: &'static str,
    /// `string`, `integer`, `date`.
    pub kind: &'static str,
    /// `name` for the Name column, else empty.
    pub format: &'static str,
    pub description: &'static str,
    /// 0 is always shown; 1 only with `-o wide`.
    pub priority: i32,
}

/// The facts about a request that a strategy may know.
#[derive(Clone, Debug, Default)]
pub struct WriteContext {
    /// The wall clock at the request, seconds since 1970.
    pub now_unix_s: i64,
    /// The requesting user, as `authentication.k8s.io/v1` UserInfo; null for the server itself.
    pub user: Value,
    /// `status`, `scale` ... or empty for the main resource.
    pub subresource: String,
}

/// The rules in which a kind differs from the generic create, read, update and delete. Each kind has one
/// implementation, in `apiserver/resources`. All functions are pure.
pub trait Resource: Send + Sync + 'static {
    fn info(&self) -> &'static ResourceInfo;

    /// The kind, with the known facts about its fields.
    fn schema(&self) -> Schema {
        self.info().gvk().into()
    }

    /// # Errors
    /// If filling the defaults would make a written object too large.
    fn check_defaults(&self, _object: &Value) -> ApiResult<()> {
        Ok(())
    }

    /// Fills defaults, on write and when an older stored object is read.
    fn default(&self, _object: &mut Value) {}

    /// Brings an object that was stored, maybe long ago, into the form that the kind has now.
    fn restore(&self, object: &mut Value) {
        self.default(object);
    }

    /// Set if the objects belong to another resource and are seen here in another version.
    fn conversion(&self) -> Option<Conversion> {
        None
    }

    /// False for a version of a custom kind that clients cannot use.
    fn is_served(&self) -> bool {
        true
    }

    /// Why there can be no new objects at the moment.
    fn refuses_new(&self) -> Option<&str> {
        None
    }

    /// The warning for clients that still use this version.
    fn deprecation(&self) -> Option<&str> {
        None
    }

    /// The kind's definition in the OpenAPI documents (of version 2 or 3), if the table of facts does not have it.
    fn openapi(&self, _is_v2: bool) -> Option<Value> {
        None
    }

    /// Clears what clients may not set on creation (status), sets what the server sets.
    fn prepare_for_create(&self, _context: &WriteContext, _object: &mut Value) {}

    /// Errors of a new object, beyond metadata's, which the generic code checks.
    fn validate(&self, _object: &Value, _causes: &mut Causes) {}

    /// Resets on `new` what this update may not change: the status for the main resource, all but the
    /// status for `status`.
    fn prepare_for_update(&self, _context: &WriteContext, _new: &mut Value, _old: &Value) {}

    /// Errors of the object that an update makes. What is stored was accepted once, maybe by rules that were fewer: what it
    /// has wrong already does not keep anybody from changing the rest.
    fn validate_again(&self, _context: &WriteContext, new: &Value, old: &Value, causes: &mut Causes) {
        newly_wrong(self, new, old, causes);
    }

    /// Errors that depend on who writes. `old` is the stored object of an update.
    fn validate_writer(&self, _context: &WriteContext, _new: &Value, _old: Option<&Value>, _causes: &mut Causes) {}

    /// Errors of an update; `validate_again` has run already.
    fn validate_update(&self, _new: &Value, _old: &Value, _causes: &mut Causes) {}

    /// As `validate_update`, for kinds of which a subresource may change more than an update may: a binding
    /// sets a pod's node.
    fn validate_update_of(&self, _context: &WriteContext, new: &Value, old: &Value, causes: &mut Causes) {
        self.validate_update(new, old, causes);
    }

    /// Warnings about values that are accepted but surely not meant, or that will not work for much longer. Clients
    /// show them to people. `old` is `None` on creation.
    fn warnings(&self, _new: &Value, _old: Option<&Value>) -> Vec<String> {
        Vec::new()
    }

    /// Warnings about what [`Resource::prepare_for_create`] will change. They are also sent if the object is invalid.
    fn warnings_as_sent(&self, _object: &Value) -> Vec<String> {
        Vec::new()
    }

    /// True if a change from `old` to `new` raises metadata.generation, for kinds that have one.
    fn generation_changes(&self, new: &Value, old: &Value) -> bool {
        new.get("spec") != old.get("spec")
    }

    /// The grace period in seconds with which a deletion of this object is carried out; `None`: at once.
    /// `requested` is DeleteOptions.gracePeriodSeconds.
    fn grace_period_s(&self, _object: &Value, _requested: Option<i64>) -> Option<i64> {
        None
    }

    /// True if a deletion has to wait although metadata.finalizers is empty: a namespace with spec.finalizers.
    fn deletion_blocked(&self, _object: &Value) -> bool {
        false
    }

    /// Changes an object whose deletion is recorded (deletionTimestamp set) but waits: a namespace's phase.
    fn prepare_for_deletion(&self, _object: &mut Value) {}

    /// True if objects of this kind have metadata.generation: 1 on creation, then as `generation_changes` says.
    fn has_generation(&self) -> bool {
        false
    }

    /// The `conditions` of this object's row in the Table form: a pod that is over is `Completed`.
    fn row_conditions(&self, _object: &Value) -> Vec<Value> {
        Vec::new()
    }

    /// True if the object asks to be the default one of its kind. A Table of a list marks the newest of these.
    fn is_default(&self, _object: &Value) -> bool {
        false
    }

    /// The value of a supported field selector beside metadata.name and metadata.namespace; `None` if the
    /// field is not supported.
    fn field(&self, _object: &Value, _path: &str) -> Option<String> {
        None
    }

    /// The supported field selectors beside metadata.name and metadata.namespace.
    fn fields(&self) -> &'static [&'static str] {
        &[]
    }

    /// True if a cluster has very many objects that are alike, so that the watch cache compresses them.
    fn is_numerous(&self) -> bool {
        false
    }

    /// The one of [`Resource::fields`] by which many clients list a few objects each, so that the watch cache indexes it.
    fn indexed_field(&self) -> Option<&'static str> {
        None
    }

    /// For how long an object is kept after its last write, in seconds; `None`: for ever.
    fn ttl_s(&self, _object: &Value) -> Option<i64> {
        None
    }

    /// True if an update without a resourceVersion replaces whatever is there.
    fn allows_unconditional_update(&self) -> bool {
        true
    }

    /// True if an update of an object that does not exist creates it.
    fn allows_create_on_update(&self) -> bool {
        false
    }

    /// True if the dependents of a deleted object stay when the client does not say what becomes of them.
    fn orphans_dependents(&self) -> bool {
        false
    }

    /// The warning for such a client.
    fn orphan_warning(&self) -> Option<&'static str> {
        None
    }

    /// True if finalizers without a domain are refused, but for the few known ones.
    fn has_strict_finalizers(&self) -> bool {
        !["admissionregistration.k8s.io", "apiregistration.k8s.io", "coordination.k8s.io", "node.k8s.io", "policy"]
            .contains(&self.info().group)
    }

    /// The view of an object that the subresource `scale` shows.
    fn scale(&self, object: &Value) -> Scale {
        Scale::of_workload(object)
    }

    /// The names on the way to the number of replicas.
    fn replicas_path(&self) -> Vec<&str> {
        vec!["spec", "replicas"]
    }

    /// Sets the number of replicas, for the subresource `scale`.
    fn set_replicas(&self, object: &mut Value, replicas: i64) {
        object["spec"]["replicas"] = replicas.into();
    }

    /// How names are checked: the Kubernetes message if `name` is wrong.
    fn validate_name(&self, name: &str) -> Vec<String> {
        keelstone_machinery::validation::dns1123_subdomain(name)
    }

    /// Columns of the Table form.
    fn columns(&self) -> &'static [Column];

    /// The columns as a Table defines them: name, type, format, description and priority.
    fn column_definitions(&self) -> Vec<Value> {
        let column = |c: &Column| {
            json!({
                "name": c.name, "type": c.kind, "format": c.format, "description": c.description,
                "priority": c.priority,
            })
        };
        self.columns().iter().map(column).collect()
    }

    /// The cells of one row, as many as `columns`.
    fn row(&self, object: &Value, now_unix_s: i64) -> Vec<Value>;
}

/// Adds the errors that the rules for new objects find in `new` but not in `old`.
pub fn newly_wrong(resource: &(impl Resource + ?Sized), new: &Value, old: &Value, causes: &mut Causes) {
    newly_found(|object, causes| resource.validate(object, causes), new, old, causes);
}

/// Adds the errors that `check` finds in `new` but not in `old`.
pub fn newly_found(check: impl Fn(&Value, &mut Causes), new: &Value, old: &Value, causes: &mut Causes) {
    let (mut found, mut known) = (Causes::new(), Causes::new());
    check(new, &mut found);
    if !found.is_empty() {
        check(old, &mut known);
    }
    // An error that the list leaves out may be a new one.
    if !found.is_complete() {
        return causes.extend(found);
    }
    let known: BTreeSet<_> = known.list().iter().map(|cause| (&cause.field, &cause.message)).collect();
    let new = found.into_vec().into_iter().filter(|cause| !known.contains(&(&cause.field, &cause.message)));
    new.for_each(|cause| causes.push(cause));
}

/// Where the objects of a resource are that has none of its own.
pub struct Conversion {
    /// The resource that has them, and their apiVersion there.
    pub resource: GroupResource,
    pub api_version: String,
    pub convert: Arc<dyn Convert>,
}

/// The numbers of the subresource `scale`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scale {
    pub replicas: i64,
    pub current_replicas: i64,
    /// A label selector as text; empty if there is none.
    pub selector: String,
}

/// A kind that is served: one that is built in, or one that clients defined, which goes with its definition.
#[derive(Clone)]
pub enum SharedResource {
    BuiltIn(&'static dyn Resource),
    Custom(Arc<dyn Resource>),
}

impl SharedResource {
    pub fn is_custom(&self) -> bool {
        matches!(self, Self::Custom(_))
    }
}

impl Deref for SharedResource {
    type Target = dyn Resource;

    fn deref(&self) -> &Self::Target {
        match self {
            Self::BuiltIn(resource) => *resource,
            Self::Custom(resource) => &**resource,
        }
    }
}

impl From<&'static dyn Resource> for SharedResource {
    fn from(resource: &'static dyn Resource) -> Self {
        Self::BuiltIn(resource)
    }
}

impl From<Arc<dyn Resource>> for SharedResource {
    fn from(resource: Arc<dyn Resource>) -> Self {
        Self::Custom(resource)
    }
}
