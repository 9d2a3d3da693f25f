use keelstone_machinery::{ResourceInfo, field::Causes};
use keelstone_registry::Column;
use serde_json::Value;

use super::{GROUP, policy};
use crate::check;
use crate::columns::{self, column};
use crate::json::{at, has, items, text};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: GROUP,
    kind: "MutatingAdmissionPolicy",
    plural: "mutatingadmissionpolicies",
    singular: "mutatingadmissionpolicy",
    categories: &["api-extensions"],
    ..strategy::CLUSTER_WIDE
};

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Mutations", "integer", "Mutation indicates the number of mutations rules defined in this configuration"),
    policy::PARAM_KIND,
    columns::AGE,
];

/// MutatingAdmissionPolicy, admissionregistration.k8s.io/v1.
pub static MUTATING_ADMISSION_POLICIES: Kind = Kind {
    revised: Some("spec"),
    unconditional_update: false,
    default: policy::default,
    check,
    ..Kind::new(&INFO, COLUMNS, |object, now| policy::row(object, "spec.mutations", now))
};

/// The field that each type of patch has its expression in.
pub(super) const PATCHES: [(&str, &str); 2] =
    [("ApplyConfiguration", "applyConfiguration"), ("JSONPatch", "jsonPatch")];

fn check(object: &Value, causes: &mut Causes) {
    policy::check(object, causes);
    policy::check_mutable(causes, "spec.matchConstraints", at(object, "spec.matchConstraints"));
    let again = text(object, "spec.reinvocationPolicy");
    check::required_one_of(causes, "spec.reinvocationPolicy", again, &["IfNeeded", "Never"]);
    let mutations = items(object, "spec.mutations");
    if mutations.is_empty() {
        check::required(causes, "spec.mutations", "mutations must contain at least one item");
    }
    for (index, mutation) in mutations.iter().enumerate() {
        let (path, kind) = (format!("spec.mutations[{index}]"), text(mutation, "patchType"));
        check::required_one_of(causes, &format!("{path}.patchType"), kind, &PATCHES.map(|(kind, _)| kind));
        let Some((_, own)) = PATCHES.iter().find(|(known, _)| *known == kind) else { continue };
        for (_, field) in PATCHES {
            let path = format!("{path}.{field}");
            match (field == *own, has(mutation, field)) {
                (true, false) => check::required(causes, &path, &format!("must be specified when patchType is {kind}")),
                (true, true) if text(at(mutation, field), "expression").trim().is_empty() => {
                    check::required(causes, &format!("{path}.expression"), "");
                }
                (false, true) => {
                    let detail = format!("must not be specified when patchType is {kind}");
                    check::invalid(causes, &path, &format!("{{{field}}}").into(), &detail);
                }
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::errors;
    use serde_json::json;

    #[test]
    fn a_mutation_has_the_expression_of_its_type() {
        let of = |operation: &str, mutation: Value| {
            let rule =
                json!({"operations": [operation], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]});
            let constraints = json!({"resourceRules": [rule]});
            let spec = json!({"matchConstraints": constraints, "mutations": [mutation], "reinvocationPolicy": "Never"});
            errors(&MUTATING_ADMISSION_POLICIES, json!({"metadata": {"name": "a"}, "spec": spec}))
        };
        let apply = json!({"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": "Object{}"}});
        assert_eq!(of("CREATE", apply.clone()), [""; 0]);
        assert_eq!(of("DELETE", apply).len(), 1);
        let remove = json!({"expression": "[JSONPatch{op: 'remove', path: '/a'}]"});
        assert_eq!(of("CREATE", json!({"patchType": "JSONPatch", "jsonPatch": remove})), [""; 0]);
        assert_eq!(of("CREATE", json!({"patchType": "JSONPatch", "jsonPatch": {"expression": "1"}})).len(), 1);
        let wrong = json!({"patchType": "JSONPatch", "applyConfiguration": {"expression": "Object{}"}});
        assert_eq!(of("CREATE", wrong).len(), 2);
        assert_eq!(of("CREATE", json!({})).len(), 1);
    }
}
