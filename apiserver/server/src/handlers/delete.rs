use http::{header, Response, StatusCode};
use keelstone_machinery::{
    codec,
    field::{Causes, Path},
    gvk::GroupVersionKind,
    meta,
    schema::{self, FieldValidation},
    status::{ApiResult, ApiStatus},
};
use keelstone_registry::{DeleteOptions, Propagation};
use keelstone_storage::UNSAFE_DELETE_OPTION;
use serde_json::Value;

use super::{hook::Hook, read::list_params, Call};
use crate::{body::Body, context::Context, options, respond};

/// Kinds whose deletion answers with the object that is gone, by their group; others answer with a Status.
const ANSWERS_WITH_OBJECT: [(&str, &[&str]); 3] = [
    (
        "",
        &[
            "namespaces",
            "persistentvolumeclaims",
            "persistentvolumes",
            "pods",
            "podtemplates",
            "resourcequotas",
            "serviceaccounts",
            "services",
        ],
    ),
    ("resource.k8s.io", &["deviceclasses", "resourceclaims", "resourceclaimtemplates", "resourceslices"]),
    ("storage.k8s.io", &["csidrivers", "csinodes", "storageclasses", "volumeattachments", "volumeattributesclasses"]),
];

impl Call<'_> {
    pub(super) async fn delete(&self, body: Body) -> ApiResult<Response<Body>> {
        let (style, _) = self.context.negotiate(true)?;
        let mut request = self.context.write_request()?;
        let body = self.read_body(body).await?;
        let Deletion { options, is_unsafe, pending_code } = delete_options(self.context, &body)?;
        if is_unsafe {
            return self.delete_unreadable(&options).await;
        }
        request.dry_run |= options.dry_run;
        self.warn_of_orphans(&options);
        let hook = Hook::new(self, request.dry_run).deleting(&options);
        let deleted = self.store.delete(&request, self.list_namespace(), self.name(), &options, &hook).await?;
        self.wrote(&deleted.object);
        let info = self.store.info();
        let is_one = |(group, plurals): &(&str, &[&str])| *group == info.group && plurals.contains(&info.plural);
        let with_object = ANSWERS_WITH_OBJECT.iter().any(is_one);
        if deleted.gone && !with_object {
            return Ok(respond::object(StatusCode::OK, &deleted.to_status(info), style));
        }
        self.one(if deleted.gone { StatusCode::OK } else { pending_code }, &deleted.object)
    }

    pub(super) async fn delete_collection(&self, body: Body) -> ApiResult<Response<Body>> {
        self.context.negotiate(true)?;
        let mut request = self.context.write_request()?;
        let body = self.read_body(body).await?;
        let Deletion { options, is_unsafe, .. } = delete_options(self.context, &body)?;
        if is_unsafe {
            let mut causes = Causes::new();
            causes.invalid(
                &Path::new(UNSAFE_DELETE_OPTION),
                true,
                "is not allowed with DELETECOLLECTION, try again after removing the option",
            );
            options::invalid_if_any("DeleteOptions", causes)?;
        }
        request.dry_run |= options.dry_run;
        let params = list_params(self.context)?;
        self.warn_of_orphans(&options);
        let hook = Hook::new(self, request.dry_run).deleting(&options);
        let deleted = self.store.delete_collection(&request, self.list_namespace(), &params, &options, &hook).await?;
        self.warn_of_unreadable();
        self.page(deleted)
    }

    fn warn_of_orphans(&self, options: &DeleteOptions) {
        if let (Some(warning), None) = (self.store.resource().orphan_warning(), options.propagation_policy) {
            self.notes().warn(warning);
        }
    }
}

struct Deletion {
    options: DeleteOptions,
    /// It is for an object that cannot be read.
    is_unsafe: bool,
    /// The status code if the object remains. Only clients that send `orphanDependents: false` expect a 202.
    pending_code: StatusCode,
}

/// DeleteOptions from the body (with or without a kind), or from the query.
///
/// # Errors
/// 400 for options that cannot be read.
fn delete_options(context: &Context, body: &[u8]) -> ApiResult<Deletion> {
    let mut cascades = context.query.find("orphanDependents").is_some() && !context.query.flag("orphanDependents");
    let mut is_unsafe = context.query.flag(UNSAFE_DELETE_OPTION);
    let mut options = if body.iter().all(u8::is_ascii_whitespace) {
        DeleteOptions::default()
    } else {
        let gvk = GroupVersionKind::new("meta.k8s.io", "v1", "DeleteOptions");
        let mut decoded = codec::decode(context.header(header::CONTENT_TYPE), body, Some(&gvk))?;
        // Every group has this kind, and clients name their own.
        if meta::kind(&decoded.object) != gvk.kind {
            return Err(ApiStatus::bad_request("decoded object cannot be converted to DeleteOptions"));
        }
        schema::check_fields(&gvk, &mut decoded.object, &[], FieldValidation::Ignore)?;
        is_unsafe |= decoded.object[UNSAFE_DELETE_OPTION] == true;
        cascades |= decoded.object["orphanDependents"] == false;
        DeleteOptions::from_value(&decoded.object)?
    };
    let query = &context.query;
    if options.grace_period_s.is_none() {
        options.grace_period_s = query.number("gracePeriodSeconds")?;
    }
    if options.propagation_policy.is_none() {
        options.propagation_policy = match (query.get("propagationPolicy"), query.find("orphanDependents")) {
            ("", None) => None,
            ("", Some(_)) if query.flag("orphanDependents") => Some(Propagation::Orphan),
            ("", Some(_)) => Some(Propagation::Background),
            (policy, _) => Some(Propagation::parse(policy)?),
        };
    }
    options.dry_run |= options::is_dry_run(query);
    Ok(Deletion { options, is_unsafe, pending_code: if cascades { StatusCode::ACCEPTED } else { StatusCode::OK } })
}

/// Reads the deleteOptions inside an Eviction.
///
/// # Errors
/// 400 for options that cannot be read.
pub(super) fn eviction_options(options: &Value) -> ApiResult<DeleteOptions> {
    DeleteOptions::from_value(options)
}
