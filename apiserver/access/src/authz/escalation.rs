//! A user cannot grant permissions that the user does not have (API document "Using RBAC", privilege escalation).

use keelstone_machinery::{gvk::GroupResource, meta, status::ApiStatus};
use serde_json::Value;

use super::{Authorize, PolicyRule, Rbac, rbac::RBAC_GROUP};
use crate::{Attributes, User, user::MASTERS};

impl Rbac {
    /// Checks a role or cluster role that is about to be written: its rules must be held by the user, unless
    /// the user may `escalate` it. `resource` is `roles` or `clusterroles`. Its labels count too: they can add its rules
    /// to an aggregated role.
    pub fn check_role_write(
        &self,
        user: &User,
        resource: &str,
        namespace: &str,
        role: &Value,
        old: Option<&Value>,
    ) -> Result<(), ApiStatus> {
        self.check_role(self, user, resource, namespace, role, old)
    }

    /// The escalation check for a role, where other authorizers than RBAC may grant `escalate`.
    pub(crate) fn check_role(
        &self,
        rights: &dyn Authorize,
        user: &User,
        resource: &str,
        namespace: &str,
        role: &Value,
        old: Option<&Value>,
    ) -> Result<(), ApiStatus> {
        let name = old.map(meta::name).unwrap_or_default();
        if is_only_for_collector(role, old) || holds_verb(rights, user, "escalate", resource, namespace, name) {
            return Ok(());
        }
        self.check_held(user, resource, namespace, role, &PolicyRule::wanted(role.get("rules")))?;
        let aggregated = |role: &Value| role.get("aggregationRule").is_some_and(|rule| !rule.is_null());
        if !aggregated(role) && !old.is_some_and(aggregated) {
            return Ok(());
        }
        // An aggregated role may come to hold anything, and one that is no longer aggregated keeps what it had gathered.
        self.check_held(user, resource, namespace, role, &PolicyRule::everything())
            .map_err(|_| forbidden(resource, role, "must have cluster-admin privileges to use the aggregationRule"))
    }

    /// Checks a binding that is about to be written: the rules of the role that it binds must be held by the
    /// user, unless the user may `bind` that role. `resource` is `rolebindings` or `clusterrolebindings`.
    pub fn check_binding_write(
        &self,
        user: &User,
        resource: &str,
        namespace: &str,
        binding: &Value,
        old: Option<&Value>,
    ) -> Result<(), ApiStatus> {
        self.check_binding(self, user, resource, namespace, binding, old)
    }

    /// The escalation check for a binding, where other authorizers than RBAC may grant `bind`.
    pub(crate) fn check_binding(
        &self,
        rights: &dyn Authorize,
        user: &User,
        resource: &str,
        namespace: &str,
        binding: &Value,
        old: Option<&Value>,
    ) -> Result<(), ApiStatus> {
        if is_only_for_collector(binding, old) {
            return Ok(());
        }
        let role_ref = &binding["roleRef"];
        let role_name = role_ref["name"].as_str().unwrap_or_default();
        let role_resource = if role_ref["kind"] == "ClusterRole" { "clusterroles" } else { "roles" };
        if holds_verb(rights, user, "bind", role_resource, namespace, role_name) {
            return Ok(());
        }
        let Some(rules) = self.rules_of_reference(namespace, role_ref) else {
            let missing = GroupResource { group: RBAC_GROUP.into(), resource: resource.into() };
            return Err(ApiStatus::not_found(&missing, role_name));
        };
        self.check_held(user, resource, namespace, binding, &rules)
    }

    fn check_held(
        &self,
        user: &User,
        resource: &str,
        namespace: &str,
        object: &Value,
        wanted: &[PolicyRule],
    ) -> Result<(), ApiStatus> {
        let held = self.rules_for(user, namespace);
        let mut missing: Vec<PolicyRule> = Vec::new();
        let parts = wanted.iter().flat_map(PolicyRule::break_down);
        for part in parts.filter(|part| !held.iter().any(|h| h.covers(part))) {
            let is_alike =
                |known: &&mut PolicyRule| PolicyRule { verbs: part.verbs.clone(), ..(**known).clone() } == part;
            match missing.iter_mut().find(is_alike) {
                Some(known) if known.verbs.contains(&part.verbs[0]) => {}
                Some(known) => known.verbs.extend(part.verbs),
                None => missing.push(part),
            }
        }
        missing.iter_mut().for_each(|rule| rule.verbs.sort());
        if missing.is_empty() {
            return Ok(());
        }
        missing.sort_by_key(ToString::to_string);
        let groups: Vec<String> = user.groups.iter().map(|g| format!("{g:?}")).collect();
        let lines: Vec<String> = missing.iter().map(ToString::to_string).collect();
        let message = format!(
            "user {:?} (groups=[{}]) is attempting to grant RBAC permissions not currently held:\n{}",
            user.name,
            groups.join(" "),
            lines.join("\n")
        );
        Err(forbidden(resource, object, &message))
    }
}

fn holds_verb(rights: &dyn Authorize, user: &User, verb: &str, resource: &str, namespace: &str, name: &str) -> bool {
    user.in_group(MASTERS)
        || rights.authorize(&Attributes::resource(user, verb, RBAC_GROUP, resource, namespace, name)).allowed
}

fn forbidden(resource: &str, object: &Value, message: &str) -> ApiStatus {
    let resource = GroupResource { group: RBAC_GROUP.into(), resource: resource.into() };
    ApiStatus::forbidden(&resource, meta::name(object), message)
}

/// True for an update that changes only what the garbage collector does, which may hold none of the rules.
pub(crate) fn is_only_for_collector(object: &Value, old: Option<&Value>) -> bool {
    let rest = |object: &Value| {
        let mut rest = object.clone();
        if let Some(metadata) = meta::metadata_mut(&mut rest) {
            ["ownerReferences", "finalizers", "managedFields"].iter().for_each(|key| drop(metadata.remove(*key)));
        }
        rest
    };
    old.is_some_and(|old| rest(old) == rest(object))
}
