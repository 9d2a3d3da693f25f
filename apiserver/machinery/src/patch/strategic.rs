//! Strategic merge patch: a merge patch in which lists merge by the keys that the schema names, with
//! directives (`$patch`, `$retainKeys`, `$setElementOrder/x`, `$deleteFromPrimitiveList/x`).

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use crate::constants::STRATEGIC_REPEATED_BYTES_MAX;
use crate::facts::{Facts, FieldFacts, Shape, TypeFacts};
use crate::gvk::GroupVersionKind;
use crate::status::{ApiResult, ApiStatus};
use crate::zeros;

use super::{JSON_PATCH, MERGE_PATCH, merge::drop_nulls};

const DIRECTIVE: &str = "$patch";
const RETAIN_KEYS: &str = "$retainKeys";
const ELEMENT_ORDER: &str = "$setElementOrder/";
const DELETE_PRIMITIVES: &str = "$deleteFromPrimitiveList/";

/// Applies a strategic merge patch: lists merge by the keys that the kind's schema names.
///
/// # Errors
/// 400 for a malformed patch or directive, 415 for a kind without a schema.
pub fn strategic_merge_patch(gvk: &GroupVersionKind, document: &Value, patch: &Value) -> ApiResult<Value> {
    let facts = Facts::global();
    let ty = facts.kind(gvk).ok_or_else(|| ApiStatus::unsupported_media_type(&[JSON_PATCH, MERGE_PATCH]))?;
    let (Value::Object(original), Value::Object(patch)) = (document, patch) else {
        return Err(ApiStatus::bad_request("invalid JSON document"));
    };
    let merger = Merger { facts, repeated_bytes: Cell::new(0) };
    let mut out = original.clone();
    merger.map(&mut out, patch, Schema::Struct(ty)).map_err(ApiStatus::bad_request)?;
    Ok(Value::Object(out))
}

/// The schema of a map's entries, as far as it is known.
#[derive(Clone, Copy)]
enum Schema<'a> {
    Struct(&'a TypeFacts),
    /// A map whose values all have one shape.
    Map(&'a Shape),
    Unknown,
}

struct Merger {
    facts: &'static Facts,
    repeated_bytes: Cell<usize>,
}

impl Merger {
    fn field<'a>(&self, schema: Schema<'a>, name: &str) -> Option<&'a FieldFacts> {
        match schema {
            Schema::Struct(ty) => ty.fields.get(name),
            _ => None,
        }
    }

    fn below<'a>(&'a self, schema: Schema<'a>, name: &str) -> Schema<'a> {
        let shape = match schema {
            Schema::Struct(ty) => ty.fields.get(name).map(|field| &field.shape),
            Schema::Map(shape) => Some(shape),
            Schema::Unknown => None,
        };
        match shape {
            Some(Shape::Struct(id)) => Schema::Struct(self.facts.get(*id)),
            Some(Shape::Map(inner)) => Schema::Map(inner),
            _ => Schema::Unknown,
        }
    }

    fn map(&self, original: &mut Map<String, Value>, patch: &Map<String, Value>, schema: Schema) -> Result<(), String> {
        match patch.get(DIRECTIVE).map(Value::as_str) {
            None => {}
            Some(Some("replace")) => {
                original.clone_from(patch);
                original.remove(DIRECTIVE);
                return Ok(());
            }
            Some(Some("delete")) => {
                original.clear();
                return Ok(());
            }
            Some(other) => return Err(format!("unknown patch type found: {}", other.unwrap_or("no string"))),
        }
        if let Some(keys) = patch.get(RETAIN_KEYS) {
            retain_keys(original, patch, keys)?;
        }
        for (key, value) in patch {
            if let Some(name) = key.strip_prefix(ELEMENT_ORDER) {
                if !patch.contains_key(name) {
                    self.reorder_only(original, name, value, schema)?;
                }
            } else if key != RETAIN_KEYS && !key.starts_with(DELETE_PRIMITIVES) {
                self.entry(original, patch, key, value, schema)?;
            }
        }
        // A value that is both added and deleted is gone.
        for (key, value) in patch {
            let Some(name) = key.strip_prefix(DELETE_PRIMITIVES) else { continue };
            let gone = value.as_array().ok_or("invalid patch format of primitive list")?;
            let gone: BTreeSet<String> = gone.iter().map(Value::to_string).collect();
            if let Some(Value::Array(list)) = original.get_mut(name) {
                let has_key = self.field(schema, name).is_some_and(|field| field.merge_key.is_some());
                if !has_key && list.iter().any(Value::is_object) {
                    return Err(format!("{key} needs a list of primitive values; to change {name}, replace it"));
                }
                list.retain(|item| !gone.contains(&item.to_string()));
            }
        }
        Ok(())
    }

    fn entry(
        &self,
        original: &mut Map<String, Value>,
        patch: &Map<String, Value>,
        key: &str,
        value: &Value,
        schema: Schema,
    ) -> Result<(), String> {
        if value.is_null() {
            original.remove(key);
            return Ok(());
        }
        // The patch finds the object as Go holds it: without empty maps and lists, and with all structs.
        if let Some(field) = self.field(schema, key) {
            let is_unset = |value: &Value| zeros::is_unset(field, value) || value.as_array().is_some_and(Vec::is_empty);
            if original.get(key).is_none_or(is_unset) {
                original.insert(key.to_owned(), zeros::always_written(field).unwrap_or_default());
            }
        }
        let merged = self.field(schema, key).filter(|field| field.patch_merge);
        let order = patch.get(&format!("{ELEMENT_ORDER}{key}"));
        if let (Some(field), Value::Array(items), Some(Value::Array(order))) = (merged, value, order)
            && !follows_order(items, order, field)
        {
            return Err(format!("the order of {key} in the patch doesn't match {ELEMENT_ORDER}{key}"));
        }
        let is_replaced = matches!(schema, Schema::Struct(ty) if ty.is_replaced_by_patch(key));
        match (original.get_mut(key), value) {
            (Some(whole @ Value::Object(_)), Value::Object(_)) if is_replaced => {
                whole.clone_from(value);
                Ok(())
            }
            (Some(Value::Object(below)), Value::Object(patch)) => self.map(below, patch, self.below(schema, key)),
            (Some(Value::Array(list)), Value::Array(items)) => {
                let Some(field) = merged else {
                    list.clone_from(items);
                    return Ok(());
                };
                let length = list.len();
                let mut before = self.list(list, items, field)?;
                // As in Kubernetes, one new item for each deleted one counts as having been at the end before.
                if order.is_some() && field.merge_key.is_some() {
                    before = indexes(list.iter().take(length), field);
                }
                let order = match order {
                    Some(order) => indexes(element_order(order, list, field)?, field),
                    // An item that is deleted and added again takes its new place.
                    None => indexes(items.iter().filter(|item| item.get(DIRECTIVE).is_none()), field),
                };
                reorder(list, &before, &order, field);
                Ok(())
            }
            _ => {
                let mut value = value.clone();
                // As in Kubernetes, an ordered list keeps its nulls, which then stand for zero values.
                if order.is_none() {
                    drop_nulls(&mut value);
                }
                match without_directives(value) {
                    Some(value) => original.insert(key.to_owned(), value),
                    None => original.remove(key),
                };
                order.map_or(Ok(()), |order| self.reorder_only(original, key, order, schema))
            }
        }
    }

    fn reorder_only(
        &self,
        original: &mut Map<String, Value>,
        name: &str,
        order: &Value,
        schema: Schema,
    ) -> Result<(), String> {
        let field = self.field(schema, name).filter(|field| field.patch_merge);
        if let (Some(Value::Array(list)), Some(field)) = (original.get_mut(name), field) {
            self.check_stored_keys(list, field)?;
            let before = indexes(&*list, field);
            let order = element_order(order, list, field)?;
            reorder(list, &before, &indexes(order, field), field);
        }
        Ok(())
    }

    /// Deletes items first. Then the patch's other items change the items that exist already, and new items come last,
    /// with their nulls, until the list is ordered. Returns the positions of the items that were there and stay.
    fn list(
        &self,
        list: &mut Vec<Value>,
        items: &[Value],
        field: &FieldFacts,
    ) -> Result<BTreeMap<String, usize>, String> {
        let maps = items.iter().chain(&*list).all(Value::is_object);
        let Some(merge_key) = field.merge_key.as_deref().filter(|_| maps) else {
            if items.iter().chain(&*list).any(|item| item.is_object() || item.is_array()) {
                return Err("invalid patch format of primitive list".to_owned());
            }
            let before = indexes(&*list, field);
            let mut seen = BTreeSet::new();
            list.extend_from_slice(items);
            list.retain(|item| seen.insert(item.to_string()));
            return Ok(before);
        };
        let (mut gone, mut kept, mut is_replaced) = (BTreeSet::new(), Vec::new(), false);
        for item in items.iter().filter_map(Value::as_object) {
            let key =
                item.get(merge_key).map(Value::to_string).ok_or_else(|| no_merge_key(&item.clone().into(), merge_key));
            match item.get(DIRECTIVE).map(Value::as_str) {
                None => kept.push((key?, item)),
                Some(Some("delete")) => drop(gone.insert(key?)),
                Some(Some("replace")) => is_replaced = true,
                Some(Some("merge")) => return Err("merging lists cannot yet be specified in the patch".to_owned()),
                Some(other) => return Err(format!("unknown patch type found: {}", other.unwrap_or("no string"))),
            }
        }
        if is_replaced {
            *list = kept.into_iter().map(|(_, item)| item.clone().into()).collect();
            return Ok(BTreeMap::new());
        }
        self.check_stored_keys(list, field)?;
        list.retain(|other| !gone.contains(&identity(other, field)));
        let schema = self.facts.struct_of(&field.shape).map_or(Schema::Unknown, Schema::Struct);
        let before = indexes(&*list, field);
        let mut there = before.clone();
        let mut named = BTreeSet::new();
        for (key, item) in kept {
            let found = there.get(&key).and_then(|at| list.get_mut(*at));
            if let (false, Some(found)) = (named.insert(key.clone()), &found) {
                self.repeat(found)?;
            }
            match found {
                Some(Value::Object(found)) => self.map(found, item, schema)?,
                _ => {
                    there.insert(key, list.len());
                    list.push(Value::Object(item.clone()));
                }
            }
        }
        Ok(before)
    }

    /// An item without its merge key has no place in the order. Go omits some keys if they are empty, such as the name
    /// of an image pull secret; such a list can only be replaced.
    fn check_stored_keys(&self, list: &[Value], field: &FieldFacts) -> Result<(), String> {
        let key = field.merge_key.as_deref().unwrap_or_default();
        let facts = self.facts.struct_of(&field.shape).and_then(|ty| ty.fields.get(key));
        let Some(facts) = facts.filter(|facts| facts.omit) else { return Ok(()) };
        let lacks_key = |item: &&Value| item.get(key).is_none_or(|value| zeros::is_unset(facts, value));
        list.iter().find(lacks_key).map_or(Ok(()), |item| Err(no_merge_key(item, key)))
    }

    /// Counts an item that the patch changes once more: each change may go through all of the item.
    fn repeat(&self, item: &Value) -> Result<(), String> {
        self.repeated_bytes.set(self.repeated_bytes.get() + item.to_string().len());
        if self.repeated_bytes.get() > STRATEGIC_REPEATED_BYTES_MAX {
            return Err(format!(
                "list items whose merge key a patch repeats are limited to {STRATEGIC_REPEATED_BYTES_MAX} bytes"
            ));
        }
        Ok(())
    }
}

fn no_merge_key(item: &Value, key: &str) -> String {
    format!("map: {item} does not contain declared merge key: {key}")
}

fn retain_keys(original: &mut Map<String, Value>, patch: &Map<String, Value>, keys: &Value) -> Result<(), String> {
    let wrong = "invalid patch format of retainKeys";
    let keys: BTreeSet<&str> = keys.as_array().ok_or(wrong)?.iter().filter_map(Value::as_str).collect();
    let kept = |key: &String| keys.contains(key.as_str());
    let is_data = |key: &&String| !key.starts_with('$');
    if patch.iter().any(|(key, value)| is_data(&key) && !value.is_null() && !kept(key)) {
        return Err(wrong.to_owned());
    }
    original.retain(|key, _| kept(key));
    Ok(())
}

/// The content that a patch's value makes where no value was before: no map that has a `$patch`.
fn without_directives(value: Value) -> Option<Value> {
    match value {
        Value::Object(map) if map.contains_key(DIRECTIVE) => None,
        Value::Object(map) => {
            Some(map.into_iter().filter_map(|(key, value)| Some((key, without_directives(value)?))).collect())
        }
        Value::Array(items) => Some(items.into_iter().filter_map(without_directives).collect()),
        other => Some(other),
    }
}

/// The key that tells an item from the others: its merge key's value, or the item itself.
fn identity(item: &Value, field: &FieldFacts) -> String {
    match &field.merge_key {
        Some(key) if item.is_object() => item.get(key).unwrap_or(&Value::Null).to_string(),
        _ => item.to_string(),
    }
}

/// Where each item stands; of equal ones the first.
fn indexes<'a>(list: impl IntoIterator<Item = &'a Value>, field: &FieldFacts) -> BTreeMap<String, usize> {
    let mut indexes = BTreeMap::new();
    for (at, item) in list.into_iter().enumerate() {
        indexes.entry(identity(item, field)).or_insert(at);
    }
    indexes
}

/// True if `order` is empty, or names the items that a patch adds or changes in the same sequence.
fn follows_order(items: &[Value], order: &[Value], field: &FieldFacts) -> bool {
    let mut rest = order.iter();
    let is_next = |item: &Value| match item.get(DIRECTIVE) {
        // Kubernetes skips every directive while the order has items left, and after that only deletions.
        Some(directive) => directive == "delete" || rest.len() > 0,
        None => {
            let key = identity(item, field);
            rest.any(|named| identity(named, field) == key)
        }
    };
    order.is_empty() || items.iter().all(is_next)
}

/// The items of an order for `list`.
fn element_order<'a>(order: &'a Value, list: &[Value], field: &FieldFacts) -> Result<&'a [Value], String> {
    let order = order.as_array().ok_or("invalid patch format of setElementOrder list")?;
    let Some(key) = field.merge_key.as_deref().filter(|_| !list.is_empty()) else { return Ok(order) };
    let keyless = order.iter().find(|item| item.is_object() && item.get(key).is_none());
    keyless.map_or(Ok(order), |item| Err(no_merge_key(item, key)))
}

/// Orders a merged list. The items that the client names come in its `order`, the others as they were `before`;
/// between the two, one of the others comes first only if it did so before. New items so stand as far in front as
/// the client's order lets them.
fn reorder(
    list: &mut Vec<Value>,
    before: &BTreeMap<String, usize>,
    order: &BTreeMap<String, usize>,
    field: &FieldFacts,
) {
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for item in list.drain(..) {
        let identity = identity(&item, field);
        let was = before.get(&identity).copied();
        match order.get(&identity) {
            Some(wanted) => ours.push((*wanted, was, item)),
            None => theirs.push((was.unwrap_or(usize::MAX), was, item)),
        }
    }
    ours.sort_by_key(|(wanted, ..)| *wanted);
    theirs.sort_by_key(|(was, ..)| *was);
    let (mut ours, mut theirs) = (ours.into_iter().peekable(), theirs.into_iter().peekable());
    while let Some((_, was, _)) = ours.peek() {
        let before_ours =
            |(_, theirs, _): &(usize, Option<usize>, Value)| matches!((*theirs, *was), (Some(a), Some(b)) if a < b);
        match theirs.next_if(before_ours) {
            Some((.., item)) => list.push(item),
            None => list.extend(ours.next().map(|(.., item)| item)),
        }
    }
    list.extend(theirs.map(|(.., item)| item));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn pod(spec: Value) -> Value {
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec})
    }

    fn patched(spec: Value, patch: Value) -> Result<Value, String> {
        let gvk = GroupVersionKind::new("", "v1", "Pod");
        let out = strategic_merge_patch(&gvk, &pod(spec), &json!({ "spec": patch })).map_err(|error| error.message)?;
        Ok(out["spec"].clone())
    }

    fn containers() -> Value {
        json!({"containers": [{"name": "a", "image": "1"}, {"name": "b", "image": "2", "ports": [{"containerPort": 80}]}]})
    }

    #[test]
    fn lists_merge_by_key() {
        assert_eq!(
            patched(
                containers(),
                json!({"containers": [{"name": "b", "image": "3", "ports": [{"containerPort": 81}]}, {"name": "c"}]})
            ),
            Ok(json!({"containers": [{"name": "a", "image": "1"},
                {"name": "b", "image": "3", "ports": [{"containerPort": 81}, {"containerPort": 80}]}, {"name": "c"}]}))
        );
        assert_eq!(
            patched(json!({"tolerations": [{"key": "a"}]}), json!({"tolerations": [{"key": "b"}]})),
            Ok(json!({"tolerations": [{"key": "b"}]})),
            "a list without a strategy is replaced"
        );
        assert!(
            patched(containers(), json!({"containers": [{"image": "x"}]}))
                .unwrap_err()
                .contains("does not contain declared merge key: name")
        );
    }

    #[test]
    fn directives() {
        let first = json!({"containers": [{"name": "a", "image": "1"}]});
        assert_eq!(
            patched(containers(), json!({"containers": [{"name": "b", "$patch": "delete"}]})),
            Ok(first.clone())
        );
        assert_eq!(
            patched(containers(), json!({"containers": [{"name": "a", "image": "1"}, {"$patch": "replace"}]})),
            Ok(first)
        );
        assert_eq!(
            patched(json!({"nodeSelector": {"a": "1"}}), json!({"nodeSelector": {"$patch": "replace", "b": "2"}})),
            Ok(json!({"nodeSelector": {"b": "2"}}))
        );
        assert!(patched(containers(), json!({"$patch": "jump"})).is_err());
        assert_eq!(
            patched(
                json!({"volumes": [{"name": "v", "emptyDir": {}}]}),
                json!({"volumes": [{"name": "v", "hostPath": {"path": "/"}, "$retainKeys": ["name", "hostPath"]}]})
            ),
            Ok(json!({"volumes": [{"name": "v", "hostPath": {"path": "/"}}]}))
        );
        assert!(
            patched(
                json!({"volumes": [{"name": "v"}]}),
                json!({"volumes": [{"name": "v", "hostPath": {}, "$retainKeys": ["name"]}]})
            )
            .is_err()
        );
    }

    /// The expected answers come from the reference's own library.
    #[test]
    fn items_come_in_the_order_of_the_patch() {
        let names = |patch: Value| -> String {
            let spec = patched(json!({"containers": [{"name": "a"}, {"name": "b"}, {"name": "c"}]}), patch).unwrap();
            spec["containers"].as_array().unwrap().iter().filter_map(|c| c["name"].as_str()).collect()
        };
        let given = |items: Value| names(json!({ "containers": items }));
        assert_eq!(given(json!([{"name": "d"}])), "dabc");
        assert_eq!(given(json!([{"name": "d"}, {"name": "e"}])), "deabc");
        assert_eq!(given(json!([{"name": "c"}, {"name": "a"}])), "bca");
        assert_eq!(given(json!([{"name": "b"}, {"name": "d"}])), "abdc");
        assert_eq!(given(json!([{"name": "d"}, {"name": "b"}])), "dabc");
        assert_eq!(given(json!([{"name": "b", "$patch": "delete"}, {"name": "d"}])), "dac");
        assert_eq!(given(json!([{"name": "b"}, {"name": "b", "$patch": "delete"}])), "bac");
        let ordered = |order: &str, items: Value| {
            let order: Vec<Value> = order.chars().map(|name| json!({"name": name.to_string()})).collect();
            names(json!({"$setElementOrder/containers": order, "containers": items}))
        };
        assert_eq!(ordered("dab", json!([{"name": "d"}])), "dabc");
        assert_eq!(ordered("cda", json!([{"name": "d"}])), "bcda");
        assert_eq!(ordered("ba", json!([])), "bac");
        assert_eq!(names(json!({"$setElementOrder/containers": [{"name": "b"}, {"name": "a"}]})), "bac");
    }

    #[test]
    fn primitive_lists() {
        let gvk = GroupVersionKind::new("", "v1", "Pod");
        let object = json!({"metadata": {"finalizers": ["a/x", "b/y"]}});
        let patch = json!({"metadata": {"$deleteFromPrimitiveList/finalizers": ["a/x"], "finalizers": ["c/z", "b/y"],
            "$setElementOrder/finalizers": ["c/z", "b/y"]}});
        assert_eq!(
            strategic_merge_patch(&gvk, &object, &patch),
            Ok(json!({"metadata": {"finalizers": ["c/z", "b/y"]}}))
        );
    }

    #[test]
    fn nulls_do_not_become_content() {
        assert_eq!(
            patched(json!({"hostname": "x"}), json!({"hostname": null, "securityContext": {"runAsUser": null}})),
            Ok(json!({"securityContext": {}}))
        );
    }

    #[test]
    fn kinds_without_a_schema_take_no_strategic_patch() {
        let error = strategic_merge_patch(&GroupVersionKind::new("x", "v1", "Y"), &json!({}), &json!({})).unwrap_err();
        assert_eq!(error.code, 415);
    }

    proptest! {
        #[test]
        fn applying_twice_changes_nothing_more(keys in prop::collection::vec(("[a-e]", 0..3_u8, 0..9_u8), 0..6)) {
            let mut seen = Vec::new();
            let items: Vec<Value> = keys.iter().filter(|(name, ..)| !seen.contains(name) && { seen.push(name.clone()); true })
                .map(|(name, what, number)| match what {
                    0 => json!({"name": name, "$patch": "delete"}),
                    1 => json!({"name": name, "image": number.to_string()}),
                    _ => json!({"name": name, "image": null, "ports": [{"containerPort": number}]}),
                }).collect();
            let patch = json!({ "containers": items });
            let mut once = patched(containers(), patch.clone()).unwrap();
            // An object is stored without the nulls of its new items.
            drop_nulls(&mut once);
            prop_assert_eq!(patched(once.clone(), patch).unwrap(), once);
        }
    }
}
