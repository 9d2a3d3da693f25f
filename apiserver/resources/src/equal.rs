//! Whether an update changes a field, as the field's type sees it. An optional struct that is empty is not an absent one: the
//! selector `{}` selects everything, and no selector selects nothing. A plain field at its zero is an absent one.

use keelstone_machinery::facts::{Facts, Shape, TypeFacts};
use keelstone_machinery::{ResourceInfo, field::Causes, quantity::Quantity};
use serde_json::{Map, Value};

use crate::check;
use crate::json::at;

/// True if two objects of a kind differ at a dotted path.
pub fn changed(info: &ResourceInfo, path: &str, new: &Value, old: &Value) -> bool {
    differ(info, path, at(new, path), at(old, path))
}

/// As [`changed`], for two values of the field at `path`.
pub fn differ(info: &ResourceInfo, path: &str, a: &Value, b: &Value) -> bool {
    if a == b {
        return false;
    }
    let facts = Facts::global();
    let (mut owner, mut field) = (facts.kind(&info.gvk()), None);
    for name in path.split('.') {
        field = owner.and_then(|owner| owner.fields.get(name));
        owner = field.and_then(|field| facts.struct_of(&field.shape));
    }
    !field.map_or_else(|| check::same(a, b), |field| same_field(&field.shape, field.pointer, a, b))
}

/// The field at `path` may not change.
pub fn immutable(causes: &mut Causes, info: &ResourceInfo, path: &str, new: &Value, old: &Value) {
    if changed(info, path, new, old) {
        check::invalid(causes, path, at(new, path), "field is immutable");
    }
}

fn same_field(shape: &Shape, is_optional: bool, a: &Value, b: &Value) -> bool {
    let is_collection = matches!(shape, Shape::List(_) | Shape::NamedList(_) | Shape::Map(_));
    if is_optional && !is_collection && a.is_null() != b.is_null() {
        return false;
    }
    same(shape, a, b)
}

fn same(shape: &Shape, a: &Value, b: &Value) -> bool {
    if a == b {
        return true;
    }
    match shape {
        Shape::Struct(id) => same_struct(Facts::global().get(*id), a, b),
        Shape::List(item) | Shape::NamedList(item) => {
            let [a, b] = [a, b].map(|list| list.as_array().map_or(&[][..], Vec::as_slice));
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same(item, a, b))
        }
        Shape::Map(entry) => {
            let is_in_b = |(key, value): (&String, &Value)| b.get(key).is_some_and(|other| same(entry, value, other));
            a.as_object().map_or(0, Map::len) == b.as_object().map_or(0, Map::len)
                && a.as_object().into_iter().flatten().all(is_in_b)
        }
        Shape::Quantity => amount(a).is_some_and(|a| amount(b).is_some_and(|b| a.cmp(&b).is_eq())),
        // Its reader decides what an empty value means.
        Shape::Raw => false,
        Shape::Fields | Shape::Any | Shape::OrBool(_) | Shape::OrList(_) => check::same(a, b),
        _ => is_zero(a) && is_zero(b),
    }
}

fn same_struct(ty: &TypeFacts, a: &Value, b: &Value) -> bool {
    ty.fields.iter().all(|(name, field)| same_field(&field.shape, field.pointer, &a[name], &b[name]))
}

fn amount(value: &Value) -> Option<Quantity> {
    match value {
        Value::Null => Some(Quantity::from_units(0)),
        value => Quantity::from_value(value).ok(),
    }
}

fn is_zero(value: &Value) -> bool {
    value.is_null() || *value == false || *value == "" || *value == 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Pods;
    use keelstone_registry::Resource;
    use serde_json::json;

    fn specs_differ(a: Value, b: Value) -> bool {
        differ(Pods.info(), "spec", &a, &b)
    }

    #[test]
    fn plain_fields_at_their_zero_are_absent() {
        assert!(!specs_differ(json!({"hostNetwork": false, "volumes": [], "nodeSelector": {}}), json!({})));
        assert!(!specs_differ(json!({"containers": [{"resources": {}}]}), json!({"containers": [{}]})));
        assert!(!specs_differ(json!({"overhead": {"cpu": "1000m"}}), json!({"overhead": {"cpu": "1"}})));
    }

    #[test]
    fn optional_fields_and_entries_count_when_they_are_empty() {
        for spec in [json!({"affinity": {}}), json!({"hostUsers": false}), json!({"nodeSelector": {"a": ""}})] {
            assert!(specs_differ(spec.clone(), json!({})), "{spec}");
        }
    }
}
