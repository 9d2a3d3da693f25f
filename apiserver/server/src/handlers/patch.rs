use std::sync::{Mutex, PoisonError};

use http::{Response, header};
use keelstone_machinery::{
    apply, codec,
    field::{Causes, Path},
    gvk::GroupKind,
    meta, patch as patches,
    schema::{self, FieldValidation, Schema},
    status::{ApiResult, ApiStatus},
    zeros,
};
use keelstone_registry::{PatchRequest, WriteHook};
use serde_json::Value;

use super::{Call, hook::Hook};
use crate::{body::Body, options};

/// The four kinds of patches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PatchKind {
    Json,
    Merge,
    Strategic,
    Apply,
}

const JSON_PATCH: &str = "application/json-patch+json";
const MERGE_PATCH: &str = "application/merge-patch+json";
const STRATEGIC_PATCH: &str = "application/strategic-merge-patch+json";
const APPLY_PATCH: &str = "application/apply-patch+yaml";

/// How much of a patch its refusal repeats.
const PATCH_SHOWN_CHARS_MAX: usize = 1024;

/// A patch as it came, ready to be put on any state of its object.
pub(super) struct Patch {
    kind: PatchKind,
    schema: Schema,
    body: Value,
    duplicates: Vec<String>,
    validation: FieldValidation,
    manager: String,
    force: bool,
    subresource: String,
    now: String,
    warnings: Mutex<Vec<String>>,
}

impl Patch {
    /// Reads a patch.
    ///
    /// # Errors
    /// 400, 413, 415; 422 where `force` or `fieldManager` do not fit.
    pub(super) fn read(call: &Call<'_>, body: &[u8], schema: &Schema, manager: &str) -> ApiResult<Self> {
        // The resource decides which patches its subresources take.
        let (context, is_custom) = (call.context, call.store.resource().is_custom());
        let kind = match codec::media_type(context.header(header::CONTENT_TYPE)) {
            JSON_PATCH => PatchKind::Json,
            MERGE_PATCH => PatchKind::Merge,
            STRATEGIC_PATCH if !is_custom => PatchKind::Strategic,
            APPLY_PATCH => PatchKind::Apply,
            _ => return Err(unknown_patch(is_custom)),
        };
        let force = context.query.flag("force");
        let mut causes = Causes::new();
        if kind != PatchKind::Apply && context.query.find("force").is_some() {
            causes.forbidden(&Path::new("force"), "may not be specified for non-apply patch");
        }
        if kind == PatchKind::Apply && context.query.get("fieldManager").is_empty() {
            causes.required(&Path::new("fieldManager"), "is required for apply patch");
        }
        options::invalid_if_any("PatchOptions", causes)?;
        let mut decoded = match kind {
            PatchKind::Apply => codec::decode(codec::YAML, body, None)?,
            PatchKind::Json => codec::decode_json_patch(body, schema.gvk())?,
            PatchKind::Merge | PatchKind::Strategic => codec::decode_json(body)?,
        };
        let fits = if kind == PatchKind::Json { decoded.object.is_array() } else { decoded.object.is_object() };
        if !fits {
            return Err(ApiStatus::bad_request("the patch does not match its content type"));
        }
        if kind == PatchKind::Strategic {
            // Kubernetes does not decode the result of this patch from JSON, so an integer field takes `2.0`.
            codec::whole_floats_to_integers(&mut decoded.object);
        }
        if kind == PatchKind::Json {
            decoded.duplicates.iter_mut().for_each(|text| text.insert_str(0, "json patch "));
        }
        Ok(Self {
            kind,
            schema: schema.clone(),
            body: decoded.object,
            duplicates: decoded.duplicates,
            validation: options::field_validation(&context.query),
            manager: manager.to_owned(),
            force,
            subresource: context.info.subresource.clone(),
            now: call.now_rfc3339(),
            warnings: Mutex::default(),
        })
    }

    pub(super) fn is_apply(&self) -> bool {
        self.kind == PatchKind::Apply
    }

    /// The object after the patch.
    ///
    /// # Errors
    /// The errors of the patch and the schema; 404 without an object, unless it is an apply.
    pub(super) fn put_on(&self, current: Option<&Value>) -> ApiResult<Value> {
        if self.is_apply() {
            let Self { schema, manager, force, subresource, now, .. } = self;
            let warnings = self.check_configuration()?;
            let applied = apply::apply(schema, current, &self.body, manager, *force, subresource, now)?;
            self.warn(warnings);
            return Ok(applied);
        }
        let current = current.ok_or_else(ApiStatus::no_such_path)?;
        self.try_on(current).or_else(|error| {
            // The cause may be a time that an older version stored, and not the patch.
            let mut repaired = current.clone();
            if self.schema.mend(&mut repaired) { self.try_on(&repaired) } else { Err(error) }
        })
    }

    fn try_on(&self, current: &Value) -> ApiResult<Value> {
        let mut patched = match self.kind {
            PatchKind::Json => patches::json_patch(&zeros::as_go(&self.schema, current.clone()), &self.body)?,
            PatchKind::Merge => patches::merge_patch(current, &self.body)?,
            _ => patches::strategic_merge_patch(self.schema.gvk(), current, &self.body)?,
        };
        self.check_patched(&mut patched).map_err(|error| self.invalid(&error))?;
        Ok(patched)
    }

    /// Checks the body of an apply. As in Kubernetes, the client gets these warnings only if the body can be merged.
    fn check_configuration(&self) -> ApiResult<Vec<String>> {
        let given = meta::gvk(&self.body);
        if given != *self.schema.gvk() {
            let (group, version, kind) = (given.group, given.version, given.kind);
            return Err(ApiStatus::bad_request(format!("invalid object type: {group}/{version}, Kind={kind}")));
        }
        schema::report(self.schema.gvk(), Vec::new(), &self.duplicates, self.validation)
    }

    /// The object must still be of its kind and fit its schema. A strategic merge patch cannot change the kind.
    fn check_patched(&self, object: &mut Value) -> ApiResult<()> {
        codec::default_gvk(object, self.schema.gvk())?;
        if self.kind == PatchKind::Strategic {
            meta::set_gvk(object, self.schema.gvk());
        }
        codec::check_gvk(object, self.schema.gvk())?;
        self.warn(self.schema.check_fields(object, &self.duplicates, self.validation)?);
        Ok(())
    }

    /// The object that a patch produces is invalid by the same rules as the object that an update sends.
    fn invalid(&self, error: &ApiStatus) -> ApiStatus {
        let shown: String = self.body.to_string().chars().take(PATCH_SHOWN_CHARS_MAX).collect();
        let mut causes = Causes::new();
        // The message speaks of a request's body, but this object was made here.
        let why = error.message.split_once(&format!(" cannot be handled as a {}: ", self.schema.gvk().kind));
        causes.invalid(&Path::from("patch"), shown, why.map_or(error.message.as_str(), |(_, why)| why));
        ApiStatus::invalid(&GroupKind::default(), "", causes)
    }

    fn warn(&self, warnings: Vec<String>) {
        *self.warnings.lock().unwrap_or_else(PoisonError::into_inner) = warnings;
    }

    /// The warnings of the last attempt.
    pub(super) fn warnings(&self, hook: &Hook<'_>) -> Vec<String> {
        match hook.has_merged() {
            true => self.warnings.lock().unwrap_or_else(PoisonError::into_inner).clone(),
            false => Vec::new(),
        }
    }
}

/// The forms of patches that the kind takes.
fn unknown_patch(is_custom: bool) -> ApiStatus {
    let accepted: &[&str] = if is_custom {
        &[JSON_PATCH, MERGE_PATCH, APPLY_PATCH]
    } else {
        &[JSON_PATCH, MERGE_PATCH, STRATEGIC_PATCH, APPLY_PATCH]
    };
    ApiStatus::unsupported_media_type(accepted)
}

impl Call<'_> {
    pub(super) fn now_rfc3339(&self) -> String {
        meta::now_rfc3339(self.state.env.wall_now())
    }

    pub(super) async fn patch(&self, body: Body) -> ApiResult<Response<Body>> {
        self.context.negotiate(true)?;
        let request = self.context.write_request()?;
        let body = self.read_body(body).await?;
        let schema = self.store.resource().schema();
        let patch = Patch::read(self, &body, &schema, &request.manager)?;
        let (hook, namespace, name) = (Hook::new(self, request.dry_run), self.list_namespace(), self.name());
        let outcome = if patch.is_apply() {
            let checked = patch.check_configuration();
            if checked.is_err() && !patch.subresource.is_empty() {
                // An apply to a subresource creates nothing, so a missing object is the first error.
                self.store.get(namespace, name, "").await?;
            }
            patch.warn(checked?);
            self.store.apply(&request, namespace, name, &patch.body, patch.force, &hook).await
        } else {
            let make = |current: Option<&Value>| patch.put_on(current).inspect(|_| hook.merged());
            self.store.patch(&request, namespace, name, &PatchRequest { make: &make, apply: false }, &hook).await
        };
        hook.settle(outcome.as_ref().map(|w| w.object.value()).map_err(|e| e.code)).await;
        self.warn(patch.warnings(&hook));
        self.written(&outcome?)
    }
}
