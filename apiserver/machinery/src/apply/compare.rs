//! The fields that differ between two states of an object.

use std::cell::LazyCell;

use serde_json::{Map, Value};

use super::fields::{Element, FieldSet};
use super::typed::{self, NO_FIELDS, Node};
use crate::{schema::Schema, zeros};

#[derive(Debug, Default, PartialEq)]
pub struct Comparison {
    /// Added or modified.
    pub written: FieldSet,
    pub removed: FieldSet,
}

pub fn compare(node: Node, old: &Value, new: &Value) -> Comparison {
    between(node, Some(old), Some(new))
}

/// For two states that could be stored, which are compared as Go would write them.
pub fn compare_stored(schema: &Schema, old: &Value, new: &Value) -> Comparison {
    // Only what differs is copied. managedFields are about half of an object, and nobody owns them.
    let [old, new] = [(old, new), (new, old)].map(|(object, other)| {
        let mut parts = differing(object, other, "metadata");
        parts.insert("metadata".into(), differing(&object["metadata"], &other["metadata"], "managedFields").into());
        zeros::as_go(schema, parts.into())
    });
    compare(typed::root(schema), &as_stored(schema, old, &new), &new)
}

/// The result of [`zeros::as_go`] after kube-apiserver has stored it, which turns each empty list into null. Those that
/// `next` also has stay: a patch copies them from what Keelstone has stored, and does not change them.
pub fn as_stored(schema: &Schema, mut object: Value, next: &Value) -> Value {
    if !schema.is_custom() {
        drop_empty_lists(typed::root(schema), &mut object, next);
    }
    object
}

fn drop_empty_lists(node: Node, value: &mut Value, next: &Value) {
    match value {
        _ if value == next => {}
        Value::Array(list) if list.is_empty() => *value = Value::Null,
        Value::Array(list) => {
            // Few items have an empty list, and keys are expensive to compute.
            let by_key = LazyCell::new(|| node.items(next));
            for (index, item) in list.iter_mut().enumerate().filter(|(_, item)| has_empty_list(item)) {
                // An item with a key of its own may have moved.
                let same_key = node.is_list().then(|| by_key.get(&node.element(item).ok()?)).flatten();
                let next = if let Some([only]) = same_key.map(Vec::as_slice) { only } else { &next[index] };
                drop_empty_lists(node.item(), item, next);
            }
        }
        Value::Object(map) => {
            map.iter_mut().for_each(|(name, field)| drop_empty_lists(node.entry(name), field, &next[name]));
        }
        _ => {}
    }
}

fn has_empty_list(value: &Value) -> bool {
    match value {
        Value::Array(list) => list.is_empty() || list.iter().any(has_empty_list),
        Value::Object(map) => map.values().any(has_empty_list),
        _ => false,
    }
}

/// The fields of `object`, but for one, that `other` does not have the same.
fn differing(object: &Value, other: &Value, except: &str) -> Map<String, Value> {
    let fields = object.as_object().into_iter().flatten();
    let fields = fields.filter(|(name, value)| *name != except && other.get(name) != Some(value));
    fields.map(|(name, value)| (name.clone(), value.clone())).collect()
}

impl Comparison {
    /// Takes in what was found below `element`.
    fn attach(&mut self, element: impl Fn() -> Element, below: Comparison) {
        for (side, below) in [(&mut self.written, below.written), (&mut self.removed, below.removed)] {
            if below.member || !below.children.is_empty() {
                side.children.insert(element(), below);
            }
        }
    }
}

fn between(node: Node, old: Option<&Value>, new: Option<&Value>) -> Comparison {
    let mut out = Comparison::default();
    // Most of an object does not change.
    if old == new {
        return out;
    }
    let sides = [old, new];
    let [old_fields, new_fields] = sides.map(|side| side.and_then(|value| node.fields(value)).unwrap_or(&NO_FIELDS));
    for name in new_fields.keys().chain(old_fields.keys().filter(|name| !new_fields.contains_key(*name))) {
        let below = between(node.entry(name), old_fields.get(name), new_fields.get(name));
        out.attach(|| Element::Field(name.clone()), below);
    }
    let mut has_parts = !(old_fields.is_empty() && new_fields.is_empty());
    if node.is_list() {
        let [old_items, new_items] = sides.map(|side| side.map(|value| node.items(value)).unwrap_or_default());
        for element in old_items.keys().chain(new_items.keys().filter(|element| !old_items.contains_key(element))) {
            let [old, new] = [&old_items, &new_items].map(|items| items.get(element).map_or(&[][..], Vec::as_slice));
            out.attach(|| element.clone(), between_items(node.item(), old, new));
            has_parts = true;
        }
    }
    // A map or list that gains or loses parts is not modified itself, unless it was or becomes something else.
    let is_container = |value: &Value| value.is_null() || node.has_parts(value);
    match (old, new) {
        (_, None) => out.removed.member = true,
        (Some(old), Some(new)) if has_parts && is_container(old) && is_container(new) => {}
        (Some(old), Some(new)) if is_respelled(old, new) => {}
        _ => out.written.member = true,
    }
    out
}

/// Whether the values differ at most as `2.0` does from `2`. Raw data keeps the spelling of its numbers.
fn is_respelled(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::Number(old), Value::Number(new)) if old.is_f64() != new.is_f64() => old.as_f64() == new.as_f64(),
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len() && old.iter().zip(new).all(|(old, new)| is_respelled(old, new))
        }
        (Value::Object(old), Value::Object(new)) => {
            old.len() == new.len()
                && old.iter().all(|(key, old)| new.get(key).is_some_and(|new| is_respelled(old, new)))
        }
        _ => old == new,
    }
}

/// The items that have one key. If there are several, they are owned as one.
fn between_items<'v>(node: Node, old: &[&'v Value], new: &[&'v Value]) -> Comparison {
    let only = |items: &[&'v Value]| items.first().copied().filter(|_| items.len() == 1);
    let mut out = between(node, only(old), only(new));
    out.written.member |= new.len() > 1 && old != new;
    out.removed.member |= old.len() > 1 && new.len() <= 1;
    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::gvk::GroupVersionKind;

    #[test]
    fn the_spelling_of_a_stored_schema_is_no_change() {
        let kind = GroupVersionKind::new("apiextensions.k8s.io", "v1", "CustomResourceDefinition").into();
        let with = |items| json!({"spec": {"versions": [{"schema": {"openAPIV3Schema": {"items": items}}}]}});
        let stored = with(json!({"minimum": 1.0, "nullable": false}));
        assert_eq!(compare_stored(&kind, &stored, &with(json!({"minimum": 1}))), Comparison::default());
        assert_ne!(compare_stored(&kind, &stored, &with(json!({"minimum": 2}))), Comparison::default());
    }

    #[test]
    fn an_item_with_an_empty_list_does_not_change_when_it_moves() {
        let kind = GroupVersionKind::new("storage.k8s.io", "v1", "CSINode").into();
        let with = |drivers: &[&Value]| json!({"spec": {"drivers": drivers}});
        let (x, y) = (json!({"name": "x", "topologyKeys": []}), json!({"name": "y"}));
        assert_eq!(compare_stored(&kind, &with(&[&x, &y]), &with(&[&y, &x])), Comparison::default());
        let added = |drivers| compare_stored(&kind, &with(&[&x]), &with(drivers));
        assert_eq!(added(&[&y, &x]), added(&[&x, &y]));
    }
}
