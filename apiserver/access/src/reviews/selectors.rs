//! The selectors in the `resourceAttributes` of a review. Each is either one text or a list of requirements.

use keelstone_machinery::{
    field::{Causes, Path},
    selector::{FieldOperator, FieldRequirement, FieldSelector, LabelSelector, Requirement},
    validation::{label_value, qualified_name},
};
use serde_json::{Value, json};

use super::{text, texts};
use crate::Attributes;

const FIELDS: &str = "fieldSelector";
const LABELS: &str = "labelSelector";

/// An unknown operator is no error, because a newer client may send one.
pub(super) fn check(resource: &Value, causes: &mut Causes) {
    for name in [FIELDS, LABELS].into_iter().filter(|name| resource[name].is_object()) {
        let (at, (raw, requirements)) = (Path::from("spec.resourceAttributes").child(name), parts(&resource[name]));
        match (raw, requirements) {
            ("", []) => causes.required(&at.child("requirements"), "requirements or rawSelector is required"),
            ("", _) | (_, []) => {}
            _ => causes.invalid(&at.child("rawSelector"), raw, "may not be specified together with requirements"),
        }
        for (index, requirement) in requirements.iter().enumerate() {
            check_requirement(name, requirement, &at.child("requirements").index(index), causes);
        }
    }
}

fn check_requirement(selector: &str, requirement: &Value, at: &Path, causes: &mut Causes) {
    let (key, values, at_values) = (text(requirement, "key"), texts(requirement.get("values")), at.child("values"));
    match (text(requirement, "operator"), values.is_empty()) {
        ("In" | "NotIn", true) => causes.required(&at_values, "must be specified for this operator"),
        ("Exists" | "DoesNotExist", false) => causes.forbidden(&at_values, "may not be specified for this operator"),
        _ => {}
    }
    if selector == LABELS {
        causes.invalid_each(&at.child("key"), key, &qualified_name(key));
        for (index, value) in values.iter().enumerate() {
            causes.invalid_each(&at_values.index(index), value, &label_value(value));
        }
    } else if key.is_empty() {
        causes.required(&at.child("key"), "must be specified");
    }
}

/// Sets the selectors of `attributes`. What cannot be parsed is left out, which asks for more objects and is therefore
/// safe. Returns a message for each selector that has lost something.
pub(super) fn read(resource: &Value, attributes: &mut Attributes) -> Vec<String> {
    let ((fields, has_all_fields), (labels, has_all_labels)) = (fields(&resource[FIELDS]), labels(&resource[LABELS]));
    let losses = [(FIELDS, has_all_fields, fields.is_empty()), (LABELS, has_all_labels, labels.is_everything())];
    (attributes.field_selector, attributes.label_selector) = (fields, labels);
    let message = |(name, is_whole, is_empty): (&str, bool, bool)| {
        let extent = if is_empty { "" } else { "partially " };
        (!is_whole).then(|| format!("spec.resourceAttributes.{name} {extent}ignored due to parse error"))
    };
    losses.into_iter().filter_map(message).collect()
}

/// The selector, and whether it is whole.
fn fields(selector: &Value) -> (FieldSelector, bool) {
    let (raw, given) = parts(selector);
    if given.is_empty() {
        return FieldSelector::parse(raw).map(|parsed| (parsed, true)).unwrap_or_default();
    }
    let parse = |requirement: &Value| {
        let operator = match text(requirement, "operator") {
            "In" => FieldOperator::Equals,
            "NotIn" => FieldOperator::NotEquals,
            _ => return None,
        };
        let [value]: [String; 1] = texts(requirement.get("values")).try_into().ok()?;
        Some(FieldRequirement { field: text(requirement, "key").into(), operator, value })
    };
    let requirements: Vec<_> = given.iter().filter_map(parse).collect();
    let is_whole = requirements.len() == given.len();
    (FieldSelector { requirements }, is_whole)
}

/// The selector, and whether it is whole.
fn labels(selector: &Value) -> (LabelSelector, bool) {
    let (raw, given) = parts(selector);
    if given.is_empty() {
        return LabelSelector::parse(raw).map(|parsed| (parsed, true)).unwrap_or_default();
    }
    let known: Vec<_> = given.iter().filter(|one| Requirement::from_value(one).is_ok()).collect();
    (LabelSelector::from_value(&json!({"matchExpressions": known})).unwrap_or_default(), known.len() == given.len())
}

fn parts(selector: &Value) -> (&str, &[Value]) {
    (text(selector, "rawSelector"), selector["requirements"].as_array().map_or(&[], Vec::as_slice))
}
