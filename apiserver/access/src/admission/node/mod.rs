//! NodeRestriction: a node writes only what is its own. The Node authorizer decides by the path of a request; what is
//! written is checked here, so each of the two relies on the other.

mod certificates;
mod claims;
mod labels;
mod own;
mod pods;
mod taint;
mod tokens;

use std::sync::Arc;

use keelstone_machinery::{
    gvk::GroupResource,
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

use super::{Operation, Request};
use crate::{Attributes, Listed, Lister, authz::Authorizer};

pub(super) use taint::add_not_ready_taint;

/// A write that a node requests.
struct Write<'a> {
    request: &'a Request,
    /// The node that asks.
    node: &'a str,
    /// `null` for a deletion.
    object: &'a Value,
    /// `null` for a creation.
    old: &'a Value,
    lister: &'a Arc<dyn Lister>,
    authorizer: &'a Authorizer,
}

/// Checks what a node writes; all others are let through.
pub(super) async fn check_node_writes(
    request: &Request,
    object: Option<&Value>,
    old: Option<&Value>,
    lister: &Arc<dyn Lister>,
    authorizer: &Authorizer,
) -> ApiResult<()> {
    let Some(node) = request.user.node_name() else {
        return Ok(());
    };
    if node.is_empty() {
        return Err(request.forbidden(&format!("could not determine node from user {:?}", request.user.name)));
    }
    let (object, old) = (object.unwrap_or(&Value::Null), old.unwrap_or(&Value::Null));
    let write = Write { request, node, object, old, lister, authorizer };
    match (request.group.as_str(), request.resource.as_str()) {
        ("", "pods") => write.check_pod().await,
        ("", "nodes") => write.check_node(),
        ("", "persistentvolumeclaims") => write.check_claim(),
        ("", "serviceaccounts") => write.check_token().await,
        ("coordination.k8s.io", "leases") => write.check_lease(),
        ("storage.k8s.io", "csinodes") => write.check_csi_node(),
        ("resource.k8s.io", "resourceslices") => write.check_slice(),
        ("certificates.k8s.io", "certificatesigningrequests") => write.check_signing_request(),
        ("certificates.k8s.io", "podcertificaterequests") => write.check_pod_certificate().await,
        _ => Ok(()),
    }
}

impl Write<'_> {
    fn refuse(&self, message: &str) -> ApiResult<()> {
        Err(self.request.forbidden(message))
    }

    /// An object as the store has it now.
    ///
    /// # Errors
    /// 404, and what the store says.
    async fn stored(&self, resource: &str, namespace: &str, name: &str) -> ApiResult<Listed> {
        // Kubernetes' admission names the singular.
        let missing = GroupResource { group: String::new(), resource: resource.trim_end_matches('s').into() };
        let found = self.lister.get_fresh("", resource, namespace, name).await?;
        found.ok_or_else(|| ApiStatus::not_found(&missing, name))
    }

    /// True if the node may do what is not a request of its own.
    async fn may(&self, verb: &str, resource: &str, name: &str) -> bool {
        let request = self.request;
        let asked = Attributes::resource(&request.user, verb, &request.group, resource, &request.namespace, name);
        self.authorizer.decide(&asked).await.allowed
    }
}

/// Equal, where an empty list or map is as good as none.
fn same(one: Option<&Value>, other: Option<&Value>) -> bool {
    let set = |value: Option<&Value>| {
        value
            .filter(|value| match value {
                Value::Null => false,
                Value::Array(list) => !list.is_empty(),
                Value::Object(map) => !map.is_empty(),
                _ => true,
            })
            .cloned()
    };
    set(one) == set(other)
}
