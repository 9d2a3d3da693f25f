use std::collections::BTreeSet;

use keelstone_machinery::{ResourceInfo, field::Causes};
use serde_json::Value;

use super::{GROUP, policy};
use crate::check;
use crate::json::{at, items};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: GROUP,
    kind: "ValidatingAdmissionPolicyBinding",
    plural: "validatingadmissionpolicybindings",
    singular: "validatingadmissionpolicybinding",
    categories: &["api-extensions"],
    ..strategy::CLUSTER_WIDE
};

const ACTIONS: &[&str] = &["Audit", "Deny", "Warn"];

/// ValidatingAdmissionPolicyBinding, admissionregistration.k8s.io/v1.
pub static VALIDATING_ADMISSION_POLICY_BINDINGS: Kind = Kind {
    revised: Some("spec"),
    unconditional_update: false,
    default: policy::default_binding,
    check,
    ..Kind::new(&INFO, policy::BINDING_COLUMNS, policy::binding_row)
};

fn check(object: &Value, causes: &mut Causes) {
    policy::check_binding(object, causes);
    let path = "spec.validationActions";
    let mut seen = BTreeSet::new();
    for (index, action) in items(object, path).iter().enumerate() {
        let (path, action) = (format!("{path}[{index}]"), action.as_str().unwrap_or_default());
        check::one_of(causes, &path, action, ACTIONS);
        if !seen.insert(action) {
            check::duplicate(causes, &path, action);
        }
    }
    if seen.is_empty() {
        check::required(causes, path, "at least one validation action is required");
    } else if seen.contains("Deny") && seen.contains("Warn") {
        let why = "repeating the same validation failure information in the API response and headers serves no purpose";
        check::invalid(causes, path, at(object, path), &format!("must not contain both Deny and Warn ({why})"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors};
    use serde_json::json;

    #[test]
    fn a_binding_names_a_policy_parameters_and_actions() {
        let of = |change: &[(&str, Value)]| {
            let mut spec = json!({"policyName": "p", "validationActions": ["Deny"]});
            change.iter().for_each(|(field, value)| spec[*field] = value.clone());
            errors(&VALIDATING_ADMISSION_POLICY_BINDINGS, json!({"metadata": {"name": "a"}, "spec": spec}))
        };
        assert_eq!(of(&[]), [""; 0]);
        assert_eq!(of(&[("paramRef", json!({"name": "c", "parameterNotFoundAction": "Deny"}))]), [""; 0]);
        for (field, value, count) in [
            ("policyName", json!(""), 1),
            ("validationActions", json!([]), 1),
            ("validationActions", json!(["Deny", "Warn"]), 1),
            ("validationActions", json!(["Deny", "Deny"]), 1),
            ("paramRef", json!({}), 2),
            ("paramRef", json!({"name": "a", "selector": {}, "parameterNotFoundAction": "Deny"}), 2),
        ] {
            let found = of(&[(field, value)]);
            assert_eq!(found.len(), count, "{field}: {found:?}");
        }
    }

    #[test]
    fn row() {
        let object = json!({"metadata": {"name": "a"}, "spec": {"policyName": "p", "paramRef": {"name": "c"}}});
        assert_eq!(cells(&VALIDATING_ADMISSION_POLICY_BINDINGS, &object, 0), ["a", "p", "*/c", "<unknown>"]);
    }
}
