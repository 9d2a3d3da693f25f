//! Workers that have left the cluster. Their certificates stay valid for years, so they are refused by name.

use super::Decision;
use crate::{Lister, User};

/// The ConfigMap whose keys are the names of removed workers.
pub const NAMESPACE: &str = "kube-system";
pub const NAME: &str = "keelstone-removed-workers";
/// With a worker's name: the user of its ingress proxy.
pub const INGRESS_USER_PREFIX: &str = "system:keelstone-ingress:";
/// With a worker's name: the group of a certificate on that worker whose user all workers share.
pub const WORKER_GROUP_PREFIX: &str = "keelstone:worker:";

/// The denial for a user of a removed worker; `None` for everybody else.
pub(super) fn denial(lister: &dyn Lister, user: &User) -> Option<Decision> {
    let by_group = || user.groups.iter().find_map(|group| group.strip_prefix(WORKER_GROUP_PREFIX));
    let worker = user.node_name().or_else(|| user.name.strip_prefix(INGRESS_USER_PREFIX)).or_else(by_group)?;
    let removed = lister.get("", "configmaps", NAMESPACE, NAME)?;
    let is_removed = removed["data"].get(worker).is_some();
    is_removed
        .then(|| Decision::deny(format!("worker {worker} was removed: the ConfigMap {NAMESPACE}/{NAME} lists it")))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::{
        Attributes, FixedLister,
        authz::{Authorize, Authorizer, bootstrap_objects},
    };

    #[tokio::test]
    async fn every_key_of_a_removed_worker_is_refused() {
        let mut lister = FixedLister::default();
        for bootstrap in bootstrap_objects() {
            lister.add("rbac.authorization.k8s.io", bootstrap.resource, bootstrap.object);
        }
        lister.add("", "configmaps", json!({"metadata": {"namespace": NAMESPACE, "name": NAME}, "data": {"w1": ""}}));
        let authorizer = Authorizer::new(Arc::default(), Arc::new(lister));
        for (worker, is_allowed) in [("w1", false), ("w10", true)] {
            for user in [
                User::new(&format!("system:node:{worker}"), &["system:nodes"]),
                User::new(&format!("{INGRESS_USER_PREFIX}{worker}"), &["keelstone:ingress"]),
                User::new("system:kube-proxy", &[&format!("{WORKER_GROUP_PREFIX}{worker}")]),
            ] {
                let asked = Attributes::resource(&user, "list", "", "services", "", "");
                assert_eq!(authorizer.decide(&asked).await.allowed, is_allowed, "{user:?}");
                assert_eq!(authorizer.authorize(&asked).allowed, is_allowed, "{user:?}");
            }
        }
    }
}
