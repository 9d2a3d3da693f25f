use http::{Response, StatusCode, header};
use keelstone_machinery::{
    codec,
    field::{Causes, Path},
    gvk::GroupVersionKind,
    meta,
    schema::{self, FieldValidation},
    status::{ApiResult, ApiStatus},
};
use keelstone_registry::DeleteOptions;
use keelstone_storage::UNSAFE_DELETE_OPTION;
use serde_json::json;

use super::{Call, hook::Hook, read::list_params};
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

/// DeleteOptions from the body, with or without a kind. The query adds those that the body lacks.
///
/// # Errors
/// 400 for options that cannot be read, 422 for invalid ones.
fn delete_options(context: &Context, body: &[u8]) -> ApiResult<Deletion> {
    let (mut given, has_body) = (json!({}), !body.iter().all(u8::is_ascii_whitespace));
    if has_body {
        let gvk = GroupVersionKind::new("meta.k8s.io", "v1", "DeleteOptions");
        given = codec::decode(context.header(header::CONTENT_TYPE), body, Some(&gvk))?.object;
        // Every group has this kind, and clients name their own.
        if meta::kind(&given) != gvk.kind {
            return Err(ApiStatus::bad_request("decoded object cannot be converted to DeleteOptions"));
        }
        schema::check_fields(&gvk, &mut given, &[], FieldValidation::Ignore)?;
    }
    let query = &context.query;
    if given["gracePeriodSeconds"].is_null() {
        given["gracePeriodSeconds"] = query.number("gracePeriodSeconds")?.into();
    }
    if given["propagationPolicy"].is_null() && given["orphanDependents"].is_null() {
        given["propagationPolicy"] = query.find("propagationPolicy").into();
        given["orphanDependents"] = query.find("orphanDependents").map(|_| query.flag("orphanDependents")).into();
    }
    // When client-go deletes a collection, the version in the query is that of the list.
    if given["preconditions"].is_null() && !(has_body && context.info.name.is_empty()) {
        for name in ["uid", "resourceVersion"] {
            given["preconditions"][name] = query.find(name).filter(|value| !value.is_empty()).into();
        }
    }
    if options::is_dry_run(query)
        && (given["dryRun"].is_null() || given["dryRun"].as_array().is_some_and(Vec::is_empty))
    {
        given["dryRun"] = query.all("dryRun").collect();
    }
    Ok(Deletion {
        options: DeleteOptions::from_value(&given)?,
        is_unsafe: given[UNSAFE_DELETE_OPTION] == true || query.flag(UNSAFE_DELETE_OPTION),
        pending_code: if given["orphanDependents"] == false { StatusCode::ACCEPTED } else { StatusCode::OK },
    })
}
