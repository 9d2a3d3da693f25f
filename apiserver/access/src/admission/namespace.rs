//! NamespaceLifecycle: nothing is created in a namespace that does not exist or is terminating.

use std::sync::Arc;

use keelstone_machinery::{
    gvk::GroupResource,
    status::{ApiResult, ApiStatus, Cause},
};

use super::Request;
use crate::{Listed, Lister};

/// Namespaces that cannot be deleted.
const IMMORTAL: [&str; 3] = ["default", "kube-system", "kube-public"];

/// A namespace, also if it was made a moment ago through another API server.
pub(super) async fn find(lister: &Arc<dyn Lister>, name: &str) -> ApiResult<Option<Listed>> {
    match lister.get("", "namespaces", "", name) {
        Some(found) => Ok(Some(found)),
        None => lister.get_fresh("", "namespaces", "", name).await,
    }
}

/// Checks a creation inside a namespace. Evictions, bindings and token requests count as creations.
pub(super) async fn check_create(request: &Request, lister: &Arc<dyn Lister>) -> ApiResult<()> {
    let namespace = request.namespace.as_str();
    if namespace.is_empty() || request.is("", "namespaces") || is_review(request) {
        return Ok(());
    }
    let Some(found) = find(lister, namespace).await? else {
        let namespaces = GroupResource { group: String::new(), resource: "namespaces".into() };
        return Err(ApiStatus::not_found(&namespaces, namespace));
    };
    if found["status"]["phase"] != "Terminating" {
        return Ok(());
    }
    let text = format!("unable to create new content in namespace {namespace} because it is being terminated");
    let mut refused = request.forbidden(&text);
    refused.details.get_or_insert_default().causes.push(Cause {
        reason: "NamespaceTerminating".into(),
        message: format!("namespace {namespace} is being terminated"),
        field: "metadata.namespace".into(),
    });
    Err(refused)
}

/// Checks a deletion of a namespace.
pub(super) fn check_delete(request: &Request) -> ApiResult<()> {
    if request.is("", "namespaces") && IMMORTAL.contains(&request.name.as_str()) {
        return Err(request.forbidden("this namespace may not be deleted"));
    }
    Ok(())
}

/// Whether the request is a LocalSubjectAccessReview, which names a namespace without creating anything in it.
fn is_review(request: &Request) -> bool {
    request.group == "authorization.k8s.io" && request.resource == "localsubjectaccessreviews"
}
