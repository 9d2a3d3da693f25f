//! Rights to Secrets with certificates that are narrower than a role can say. A role grants them as subresources of
//! `secrets`, which no path serves.

use super::{Decision, Rbac, node::references::items};
use crate::{Attributes, Lister};

/// Each Secret of the type `kubernetes.io/tls` that an Ingress of its namespace names.
const NAMED_BY_INGRESS: &str = "ingress";
/// All Secrets of that type.
const ALL: &str = "tls";

/// Decides a list or a watch that selects certificates; `None` for other requests, and if no role grants such a right.
///
/// The request's own selector keeps other Secrets out of the answer. A look at the stored Secret would not: a watch
/// outlasts it, and the next Secret of that name may have another type.
pub(super) fn decide(rbac: &Rbac, lister: &dyn Lister, asked: &Attributes) -> Option<Decision> {
    let selects_certificates = (&*asked.group, &*asked.resource, &*asked.subresource) == ("", "secrets", "")
        && matches!(&*asked.verb, "list" | "watch")
        && asked.field_selector.required("type") == Some("kubernetes.io/tls");
    if !selects_certificates {
        return None;
    }
    let granted = |subresource: &str| {
        let decision = rbac.authorize(&Attributes { subresource: subresource.into(), ..asked.clone() });
        decision.allowed.then_some(decision)
    };
    granted(ALL).or_else(|| {
        let decision = granted(NAMED_BY_INGRESS)?;
        Some(match is_named_by_ingress(lister, &asked.namespace, &asked.name) {
            true => decision,
            false => Decision::leave(
                "can only read one Secret at a time, and only if an Ingress in its namespace refers to it",
            ),
        })
    })
}

fn is_named_by_ingress(lister: &dyn Lister, namespace: &str, name: &str) -> bool {
    if namespace.is_empty() || name.is_empty() {
        return false;
    }
    let ingresses = lister.list("networking.k8s.io", "ingresses", Some(namespace));
    ingresses.iter().any(|ingress| items(ingress, "/spec/tls").any(|tls| tls["secretName"] == name))
}
