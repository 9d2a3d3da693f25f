//! Confines ingress proxies to their own objects. A role cannot do that: it can neither limit a creation by name, nor give each
//! proxy another name.

use keelstone_machinery::{meta, status::ApiResult};
use serde_json::Value;

use super::Request;
use crate::{User, authz::removed::INGRESS_USER_PREFIX};

/// The Service that all proxies share, in kube-system. Each has an EndpointSlice of this name, a dash and its node's name.
const SERVICE: &str = "keelstone-ingress";
const CLASS: &str = "keelstone";
const GROUP: &str = "keelstone:ingress";
/// The user of clusters in which all proxies have one key.
const SHARED_USER: &str = "system:keelstone-ingress";
/// The fields by which a Service would draw other traffic, or lead elsewhere than to the proxies.
const FOREIGN_FIELDS: [&str; 4] = ["externalIPs", "externalName", "loadBalancerIP", "selector"];

pub(super) fn check(request: &Request, object: Option<&Value>, old: Option<&Value>) -> ApiResult<()> {
    if !is_proxy(&request.user) {
        return Ok(());
    }
    let mut states = object.into_iter().chain(old);
    let (is_allowed, what) = match (request.group.as_str(), request.resource.as_str()) {
        ("", "services") => {
            let is_plain = |service: &Value| FOREIGN_FIELDS.iter().all(|field| service["spec"][*field].is_null());
            (
                request.name == SERVICE && states.all(is_plain),
                format!("the Service {SERVICE}, without {}", FOREIGN_FIELDS.join(", ")),
            )
        }
        ("discovery.k8s.io", "endpointslices") => {
            let own = request.user.name.strip_prefix(INGRESS_USER_PREFIX);
            let node = request.name.strip_prefix(SERVICE).and_then(|rest| rest.strip_prefix('-'));
            let is_own = node.is_some_and(|node| own.is_none_or(|own| own == node));
            let is_of_service = |slice: &Value| meta::label(slice, "kubernetes.io/service-name") == Some(SERVICE);
            (
                is_own && states.all(is_of_service),
                format!("the EndpointSlice {SERVICE}-{} of the Service {SERVICE}", own.unwrap_or("NODE")),
            )
        }
        ("networking.k8s.io", "ingressclasses") => (request.name == CLASS, format!("the IngressClass {CLASS}")),
        _ => return Ok(()),
    };
    is_allowed.then_some(()).ok_or_else(|| request.forbidden(&format!("an ingress proxy can only write {what}")))
}

fn is_proxy(user: &User) -> bool {
    user.name == SHARED_USER || user.in_group(GROUP)
}
