use keelstone_machinery::status::ApiResult;
use serde_json::Value;

use super::{Operation, Request};
use crate::{
    authz::{Authorize, Rbac},
    user::MASTERS,
};

pub(super) fn reads_roles(request: &Request) -> bool {
    request.group == "rbac.authorization.k8s.io"
        && request.operation != Operation::Delete
        && !request.user.in_group(MASTERS)
}

/// Roles and bindings may only grant what their author holds, or has a right to grant.
pub(super) fn check_escalation(
    request: &Request,
    rbac: &Rbac,
    rights: &dyn Authorize,
    object: Option<&Value>,
    old: Option<&Value>,
) -> ApiResult<()> {
    let Some(object) = object.filter(|_| reads_roles(request)) else {
        return Ok(());
    };
    let (user, resource, namespace) = (&request.user, request.resource.as_str(), request.namespace.as_str());
    match resource {
        "roles" | "clusterroles" => rbac.check_role(rights, user, resource, namespace, object, old),
        "rolebindings" | "clusterrolebindings" => rbac.check_binding(rights, user, resource, namespace, object, old),
        _ => Ok(()),
    }
}
