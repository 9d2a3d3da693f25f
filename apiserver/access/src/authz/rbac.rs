use std::{iter::once, slice, sync::Arc};

use keelstone_machinery::{field::quoted, meta};
use serde_json::Value;

use super::{
    Decision,
    aggregation::Aggregation,
    rule::{PolicyRule, stored_rule_allows},
};
use crate::{Attributes, Listed, Lister, User, user::MASTERS};

pub(super) const RBAC_GROUP: &str = "rbac.authorization.k8s.io";
/// A refusal names this many of the roles that are bound to its user but do not exist.
const MISSING_ROLES_MAX: usize = 8;

/// Role-based access control: a request is allowed if any rule of any role bound to its user allows it.
/// Roles and bindings are read from memory, so decisions need no quorum.
#[derive(Clone)]
pub struct Rbac {
    lister: Arc<dyn Lister>,
    aggregation: Arc<Aggregation>,
}

impl Rbac {
    pub fn new(lister: Arc<dyn Lister>) -> Self {
        Self { lister, aggregation: Arc::default() }
    }

    /// Decides one request. The group `system:masters` may do everything.
    pub fn authorize(&self, attributes: &Attributes) -> Decision {
        if attributes.user.in_group(MASTERS) {
            return Decision::allow("");
        }
        let combined = attributes.combined_resource();
        let mut reason = String::new();
        let missing = self.visit_rules(&attributes.user, &attributes.namespace, |rule, describe| {
            let allowed = stored_rule_allows(rule, attributes, &combined);
            if allowed {
                reason = format!("RBAC: allowed by {}", describe());
            }
            !allowed
        });
        match &missing[..] {
            _ if !reason.is_empty() => Decision::allow(reason),
            [] => Decision::default(),
            [one] => Decision::leave(format!("rbac: RBAC: {one}")),
            all => Decision::leave(format!("rbac: RBAC: [{}]", all.join(", "))),
        }
    }

    /// All rules that hold for the user in the namespace (and at cluster scope).
    pub fn rules_for(&self, user: &User, namespace: &str) -> Vec<PolicyRule> {
        let mut rules = Vec::new();
        self.visit_rules(user, namespace, |rule, _| {
            rules.extend(serde_json::from_value::<PolicyRule>(rule.clone()));
            true
        });
        rules
    }

    /// The rules of the role that a binding in `namespace` (empty for a cluster binding) refers to, as
    /// [`PolicyRule::wanted`] reads them; `None` if the role is not there.
    pub fn rules_of_reference(&self, namespace: &str, role_ref: &Value) -> Option<Vec<PolicyRule>> {
        let mut rules = Vec::new();
        self.visit_role(&self.find_role(namespace, role_ref)?, |rule| {
            rules.push(rule.clone());
            true
        });
        Some(PolicyRule::wanted(Some(&Value::Array(rules))))
    }

    /// Calls `visit` with every rule that applies until it returns false. Returns a message for each missing role.
    fn visit_rules(
        &self,
        user: &User,
        namespace: &str,
        mut visit: impl FnMut(&Value, &dyn Fn() -> String) -> bool,
    ) -> Vec<String> {
        let global = self.lister.cluster_role_bindings(user).into_iter().map(|binding| ("", binding));
        let local = once(namespace).filter(|namespace| !namespace.is_empty());
        let local = local.flat_map(|namespace| self.lister.list(RBAC_GROUP, "rolebindings", Some(namespace)));
        let mut missing = Vec::new();
        for (namespace, binding) in global.chain(local.map(|binding| (namespace, binding))) {
            let mut subjects = binding["subjects"].as_array().into_iter().flatten();
            let Some(subject) = subjects.find(|subject| subject_is(subject, user, namespace)) else { continue };
            let role_ref = &binding["roleRef"];
            if let Some(role) = self.find_role(namespace, role_ref) {
                let describe = || describe_binding(&binding, namespace, role_ref, subject);
                if !self.visit_role(&role, |rule| visit(rule, &describe)) {
                    break;
                }
            } else if missing.len() < MISSING_ROLES_MAX {
                let (kind, name) = (text(role_ref, "kind").to_lowercase(), text(role_ref, "name"));
                missing.push(format!("{kind}.{RBAC_GROUP} {name:?} not found"));
            }
        }
        missing
    }

    fn find_role(&self, namespace: &str, role_ref: &Value) -> Option<Listed> {
        let name = role_ref.get("name")?.as_str()?;
        match role_ref.get("kind")?.as_str()? {
            "ClusterRole" => self.lister.get(RBAC_GROUP, "clusterroles", "", name),
            "Role" if !namespace.is_empty() => self.lister.get(RBAC_GROUP, "roles", namespace, name),
            _ => None,
        }
    }

    /// Calls `visit` with each rule of `role` until it returns false, and says whether it never did.
    fn visit_role(&self, role: &Listed, visit: impl FnMut(&Value) -> bool) -> bool {
        let parts = self.aggregation.parts_of(&*self.lister, role);
        let roles = parts.as_deref().unwrap_or(slice::from_ref(role));
        roles.iter().filter_map(|role| role["rules"].as_array()).flatten().all(visit)
    }
}

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value.get(key).and_then(Value::as_str).unwrap_or_default()
}

fn subject_is(subject: &Value, user: &User, binding_namespace: &str) -> bool {
    let name = text(subject, "name");
    match text(subject, "kind") {
        "User" => user.name == name,
        "Group" => user.in_group(name),
        "ServiceAccount" => {
            let namespace = match text(subject, "namespace") {
                "" => binding_namespace,
                namespace => namespace,
            };
            !namespace.is_empty() && user.service_account_name() == Some((namespace, name))
        }
        _ => false,
    }
}

fn describe_binding(binding: &Value, namespace: &str, role_ref: &Value, subject: &Value) -> String {
    let name = meta::name(binding).to_owned();
    let (kind, name) = match namespace {
        "" => ("ClusterRoleBinding", name),
        namespace => ("RoleBinding", format!("{name}/{namespace}")),
    };
    let subject = match text(subject, "kind") {
        kind @ "ServiceAccount" => {
            let own = Some(text(subject, "namespace")).filter(|own| !own.is_empty());
            format!("{kind} \"{}/{}\"", text(subject, "name"), own.unwrap_or(namespace))
        }
        kind => [kind, " ", &quoted(text(subject, "name"))].concat(),
    };
    let role = quoted(text(role_ref, "name"));
    [kind, &quoted(&name), "of", text(role_ref, "kind"), &role, "to", &subject].join(" ")
}
