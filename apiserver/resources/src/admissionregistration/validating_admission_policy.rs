use std::collections::BTreeSet;

use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes};
use keelstone_registry::Column;
use serde_json::Value;

use super::{GROUP, policy};
use crate::check;
use crate::columns::{self, column};
use crate::conditions;
use crate::constants::{AUDIT_ANNOTATIONS_MAX, AUDIT_EXPRESSION_BYTES_MAX};
use crate::json::{has, is_empty, items, text};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: GROUP,
    kind: "ValidatingAdmissionPolicy",
    plural: "validatingadmissionpolicies",
    singular: "validatingadmissionpolicy",
    categories: &["api-extensions"],
    subresources: SUBRESOURCES,
    ..strategy::CLUSTER_WIDE
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status(GROUP, "v1", "ValidatingAdmissionPolicy")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column(
        "Validations",
        "integer",
        "Validations indicates the number of validation rules defined in this configuration",
    ),
    policy::PARAM_KIND,
    columns::AGE,
];

const REASONS: &[&str] = &["Forbidden", "Invalid", "RequestEntityTooLarge"];

/// ValidatingAdmissionPolicy, admissionregistration.k8s.io/v1.
pub static VALIDATING_ADMISSION_POLICIES: Kind = Kind {
    has_status: true,
    revised: Some("spec"),
    unconditional_update: false,
    default: policy::default,
    check,
    check_update_of: |context, new, _, causes| {
        if context.subresource == "status" {
            check_status(new, causes);
        }
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| policy::row(object, "spec.validations", now))
};

fn check(object: &Value, causes: &mut Causes) {
    policy::check(object, causes);
    let (validations, annotations) = (items(object, "spec.validations"), items(object, "spec.auditAnnotations"));
    if validations.is_empty() && annotations.is_empty() {
        for path in ["spec.validations", "spec.auditAnnotations"] {
            check::required(causes, path, "validations or auditAnnotations must contain at least one item");
        }
    }
    for (index, validation) in validations.iter().enumerate() {
        check_validation(causes, &format!("spec.validations[{index}]"), validation);
    }
    if annotations.len() > AUDIT_ANNOTATIONS_MAX {
        let detail = format!("must not have more than {AUDIT_ANNOTATIONS_MAX} auditAnnotations");
        check::invalid(causes, "spec.auditAnnotations", &annotations.into(), &detail);
    }
    let mut keys = BTreeSet::new();
    for (index, annotation) in annotations.iter().enumerate() {
        let path = format!("spec.auditAnnotations[{index}]");
        let (name, key) = (text(object, "metadata.name"), text(annotation, "key"));
        check::qualified_name(causes, &format!("{path}.key"), &format!("{name}/{key}"));
        let expression = text(annotation, "valueExpression").trim();
        if expression.is_empty() {
            check::required(causes, &format!("{path}.valueExpression"), "valueExpression is not specified");
        } else if expression.len() > AUDIT_EXPRESSION_BYTES_MAX {
            let detail = format!("must not exceed {AUDIT_EXPRESSION_BYTES_MAX} bytes in length");
            check::required(causes, &format!("{path}.valueExpression"), &detail);
        }
        if !keys.insert(key) {
            check::duplicate(causes, &format!("{path}.key"), key);
        }
    }
}

fn check_status(object: &Value, causes: &mut Causes) {
    conditions::check(object, "status.conditions", causes);
    for (index, warning) in items(object, "status.typeChecking.expressionWarnings").iter().enumerate() {
        let path = format!("status.typeChecking.expressionWarnings[{index}]");
        for field in ["fieldRef", "warning"].iter().filter(|field| is_empty(warning, field)) {
            check::required(causes, &format!("{path}.{field}"), "");
        }
        let reference = text(warning, "fieldRef").trim();
        if !is_json_path(reference) {
            check::invalid(causes, &format!("{path}.fieldRef"), &reference.into(), "invalid JSONPath");
        }
    }
}

/// Nothing evaluates the path, so a rough look is enough: its brackets are closed, and what begins as a number is one.
fn is_json_path(path: &str) -> bool {
    let number = path.split(|c: char| !c.is_ascii_digit() && c != '.').next().unwrap_or_default();
    let is_number = !number.starts_with(|c: char| c.is_ascii_digit()) || number.parse::<f64>().is_ok();
    let starts_well = path.chars().next().is_none_or(|c| c.is_alphanumeric() || "_.@$[\"'+-".contains(c));
    starts_well && is_number && path.matches('[').count() == path.matches(']').count()
}

fn check_validation(causes: &mut Causes, path: &str, validation: &Value) {
    if text(validation, "expression").trim().is_empty() {
        check::required(causes, &format!("{path}.expression"), "expression is not specified");
    }
    for field in ["messageExpression", "message"] {
        let (value, path) = (text(validation, field), format!("{path}.{field}"));
        if !value.is_empty() && value.trim().is_empty() {
            check::invalid(causes, &path, &value.into(), "must be non-empty if specified");
        } else if field == "message" && value.trim().contains(['\n', '\r']) {
            check::invalid(causes, &path, &value.into(), "must not contain line breaks");
        }
    }
    if has(validation, "reason") {
        check::one_of(causes, &format!("{path}.reason"), text(validation, "reason"), REASONS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors};
    use serde_json::json;

    fn of(change: &[(&str, Value)]) -> Vec<String> {
        let rule = json!({"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]});
        let mut spec = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "true"}]});
        change.iter().for_each(|(field, value)| spec[*field] = value.clone());
        errors(&VALIDATING_ADMISSION_POLICIES, json!({"metadata": {"name": "a"}, "spec": spec}))
    }

    #[test]
    fn a_policy_says_what_it_is_about_and_what_has_to_hold() {
        assert_eq!(of(&[]), [""; 0]);
        for (field, value, error) in [
            ("failurePolicy", json!("Try"), "supported values: \"Fail\", \"Ignore\""),
            ("matchConstraints", Value::Null, "spec.matchConstraints: Required value"),
            ("matchConstraints", json!({}), "spec.matchConstraints.resourceRules: Required value"),
            ("paramKind", json!({"apiVersion": "v1"}), "spec.paramKind.kind: Required value"),
            ("variables", json!([{"name": "in", "expression": "1"}]), "must be a valid CEL identifier"),
            ("validations", json!([{"expression": " "}]), "Required value: expression is not specified"),
            ("validations", json!([{"expression": "1"}]), "must evaluate to bool but got int"),
            ("validations", json!([{"expression": "true", "message": "a\nb"}]), "must not contain line breaks"),
            ("auditAnnotations", json!([{"key": "k", "valueExpression": ""}]), "valueExpression is not specified"),
            ("matchConditions", json!([{"name": "a", "expression": "params.a"}]), "params.a\n | ^"),
        ] {
            let found = of(&[(field, value)]);
            assert!(found.len() == 1 && found[0].ends_with(error), "{field}: {found:?}");
        }
        assert_eq!(of(&[("validations", json!([]))]).len(), 2);
    }

    #[test]
    fn row() {
        let spec = json!({"validations": [{}], "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"}});
        let object = json!({"metadata": {"name": "a"}, "spec": spec});
        assert_eq!(cells(&VALIDATING_ADMISSION_POLICIES, &object, 0), ["a", "1", "v1/ConfigMap", "<unknown>"]);
    }
}
