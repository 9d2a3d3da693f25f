//! The caches from which admission and authorization decide. To them, a cache that is not filled and an object that cannot
//! be read look like no rule at all.

use std::sync::Arc;

use keelstone_access::admission::{Request, matching};
use keelstone_env::Env;
use keelstone_machinery::status::ApiResult;
use keelstone_registry::{Registry, ResourceStore};
use tokio::time::{sleep, timeout};

use crate::{
    connections::is_member,
    constants::{OWN_WRITE_WAIT, WEBHOOKS_KNOWN_POLL, WEBHOOKS_KNOWN_WAIT},
    context::Context,
    state::State,
};

type Names = &'static [(&'static str, &'static [&'static str])];

/// The resources whose objects refuse or change writes, by group.
const RULES: Names = &[
    ("", &["limitranges", "resourcequotas"]),
    (
        "admissionregistration.k8s.io",
        &[
            "mutatingadmissionpolicies",
            "mutatingadmissionpolicybindings",
            "mutatingwebhookconfigurations",
            "validatingadmissionpolicies",
            "validatingadmissionpolicybindings",
            "validatingwebhookconfigurations",
        ],
    ),
    ("policy", &["poddisruptionbudgets"]),
];
/// The resources that give new objects their defaults.
const DEFAULTS: Names = &[
    ("networking.k8s.io", &["ingressclasses", "servicecidrs"]),
    ("resource.k8s.io", &["deviceclasses"]),
    ("scheduling.k8s.io", &["priorityclasses"]),
    ("storage.k8s.io", &["storageclasses"]),
];
const ROLES: Names =
    &[("rbac.authorization.k8s.io", &["clusterrolebindings", "clusterroles", "rolebindings", "roles"])];
const NAMESPACES: Names = &[("", &["namespaces"])];

pub struct RequiredCaches {
    rules: Vec<Arc<ResourceStore>>,
    defaults: Vec<Arc<ResourceStore>>,
    roles: Vec<Arc<ResourceStore>>,
}

impl RequiredCaches {
    pub fn new(registry: &Registry) -> Self {
        let stores = |names: Names| {
            let all = names.iter().flat_map(|(group, plurals)| plurals.iter().map(move |plural| (group, plural)));
            all.filter_map(|(group, plural)| registry.get(group, "v1", plural)).collect()
        };
        Self { rules: stores(RULES), defaults: stores(DEFAULTS), roles: stores(ROLES) }
    }

    /// False while a refusal by RBAC may only mean that the roles are not loaded yet.
    pub fn has_roles(&self) -> bool {
        are_cached(&self.roles)
    }

    /// Waits until the caches that admission needs are synced.
    ///
    /// # Errors
    /// 403 if that takes too long, or if a rule that may concern the request cannot be read. The cluster's own parts go
    /// on without such a rule, as one object must not stop them.
    pub async fn admit(&self, env: &Env, request: &Request) -> ApiResult<()> {
        if matching::is_exempt(request) {
            return Ok(());
        }
        let end = env.now() + WEBHOOKS_KNOWN_WAIT;
        while !(are_cached(&self.rules) && are_cached(&self.defaults)) {
            if env.now() >= end {
                return Err(request.forbidden("not yet ready to handle request"));
            }
            sleep(WEBHOOKS_KNOWN_POLL).await;
        }
        if is_member(&request.user) {
            return Ok(());
        }
        let concerned = self.rules.iter().filter(|store| !store.info().namespaced || !request.namespace.is_empty());
        match concerned.flat_map(|store| store.unreadable(&request.namespace, 1)).next() {
            Some(rule) => Err(request.forbidden(&format!("admission lacks one of its rules: {rule}"))),
            None => Ok(()),
        }
    }
}

/// Waits until a successful write of a rule, default, role or namespace is in this server's caches, so that it applies to
/// the client's next request. Statuses change too often for that.
pub async fn follow_write(state: &State, context: &Context) {
    let (group, plural) = (context.info.group.as_str(), context.info.resource.as_str());
    let mut names = [RULES, DEFAULTS, ROLES, NAMESPACES].into_iter().flatten();
    if !context.info.is_read()
        && context.info.subresource.is_empty()
        && names.any(|(known, plurals)| *known == group && plurals.contains(&plural))
        && state.is_bootstrapped()
    {
        // The write has succeeded whether or not the caches follow.
        _ = timeout(OWN_WRITE_WAIT.max(state.kv.slack()), state.lister.catch_up(group, plural)).await;
    }
}

fn are_cached(stores: &[Arc<ResourceStore>]) -> bool {
    stores.iter().all(|store| store.storage().is_cached())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_is_that_of_a_resource() {
        let all: Vec<_> = keelstone_resources::all().iter().map(|resource| resource.info().gvr()).collect();
        for (group, plurals) in [RULES, DEFAULTS, ROLES].concat() {
            for plural in plurals {
                assert!(
                    all.iter().any(|gvr| gvr.group == group && gvr.version == "v1" && gvr.resource == *plural),
                    "{plural}"
                );
            }
        }
    }
}
