//! Fills in what a schema says of missing values.

use std::cell::Cell;

use serde_json::Value;

use crate::{
    constants::{DEFAULT_BYTES_PER_VALUE, DEFAULT_VALUES_MAX, FILLED_VALUES_MAX},
    schema::{Additional, Schema},
};

/// Fills the defaults below a value. A null that the schema does not allow counts as missing.
pub fn fill(schema: &Schema, value: &mut Value) {
    let missing = |value: &Value, schema: &Schema| value.is_null() && !schema.nullable;
    match value {
        Value::Object(map) => {
            for (name, field) in &schema.properties {
                let Some(default) = &field.default else { continue };
                if map.get(name).is_none_or(|value| missing(value, field)) {
                    map.insert(name.clone(), default.clone());
                }
            }
            for (name, below) in map {
                if let Some(field) = schema.properties.get(name) {
                    fill(field, below);
                } else if let Additional::Of(entry) = &schema.additional {
                    if let (true, Some(default)) = (missing(below, entry), &entry.default) {
                        *below = default.clone();
                    }
                    fill(entry, below);
                }
            }
        }
        Value::Array(list) => {
            let Some(item) = &schema.items else { return };
            for below in list {
                if let (true, Some(default)) = (missing(below, item), &item.default) {
                    *below = default.clone();
                }
                fill(item, below);
            }
        }
        _ => {}
    }
}

/// Drops the fields that are null although their schema does not allow that, and has no default to put there.
pub fn drop_nulls(schema: &Schema, value: &mut Value) {
    match value {
        Value::Object(map) => map.retain(|name, below| {
            let Some(field) = schema.field(name) else { return true };
            drop_nulls(field, below);
            !below.is_null() || field.nullable || field.default.is_some()
        }),
        Value::Array(list) => {
            schema.items.iter().for_each(|items| list.iter_mut().for_each(|item| drop_nulls(items, item)));
        }
        _ => {}
    }
}

/// False if the defaults have too many values once they are filled. A default of two items, each with such a default,
/// doubles at every level.
pub fn are_bounded(schema: &Schema) -> bool {
    let budget = Budget { left: Cell::new(DEFAULT_VALUES_MAX), counts_schema_fields: true };
    all(schema).all(|(part, default)| count(Some(part), default, &budget).is_some())
}

pub fn exist(schema: &Schema) -> bool {
    all(schema).next().is_some()
}

/// Each default with its part of the schema.
fn all(schema: &Schema) -> impl Iterator<Item = (&Schema, &Value)> {
    let mut parts = vec![schema];
    let parts = std::iter::from_fn(move || {
        let part = parts.pop()?;
        parts.extend(part.properties.values().chain(part.items.as_deref()).chain(entry(part)));
        Some(part)
    });
    parts.filter_map(|part| Some((part, part.default.as_ref()?)))
}

/// False if [`fill`] would give `object` too many values: each empty item of a long list may take a large default.
pub fn fit(schema: &Schema, object: &Value) -> bool {
    count(Some(schema), object, &Budget { left: Cell::new(FILLED_VALUES_MAX), counts_schema_fields: false }).is_some()
}

struct Budget {
    left: Cell<usize>,
    /// Each field that a map's schema has costs one value, whether the map gets it or not.
    counts_schema_fields: bool,
}

impl Budget {
    fn spend(&self, values: usize) -> Option<()> {
        self.left.get().checked_sub(values).map(|rest| self.left.set(rest))
    }
}

/// The schema of the fields that have none by their name.
fn entry(schema: &Schema) -> Option<&Schema> {
    match &schema.additional {
        Additional::Of(entry) => Some(entry),
        _ => None,
    }
}

/// Counts the work of [`fill`] without making its values; `None` as soon as `budget` is spent.
fn count(schema: Option<&Schema>, value: &Value, budget: &Budget) -> Option<()> {
    let default =
        schema.filter(|schema| value.is_null() && !schema.nullable).and_then(|schema| schema.default.as_ref());
    let value = default.unwrap_or(value);
    budget.spend(1 + value.as_str().map_or(0, str::len) / DEFAULT_BYTES_PER_VALUE)?;
    for item in value.as_array().into_iter().flatten() {
        count(schema.and_then(|schema| schema.items.as_deref()), item, budget)?;
    }
    let Some(map) = value.as_object() else { return Some(()) };
    let properties = schema.into_iter().flat_map(|schema| &schema.properties);
    budget.spend(schema.filter(|_| budget.counts_schema_fields).map_or(0, |schema| schema.properties.len()))?;
    let missing = properties.filter(|(name, _)| !map.contains_key(*name));
    for (name, below) in map.iter().chain(missing.filter_map(|(name, field)| Some((name, field.default.as_ref()?)))) {
        budget.spend(name.len() / DEFAULT_BYTES_PER_VALUE)?;
        count(schema.and_then(|schema| schema.properties.get(name).or(entry(schema))), below, budget)?;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn missing_values_take_their_defaults() {
        let schema = Schema::read(&json!({"properties": {
            "a": {"default": {"b": 1}, "properties": {"b": {}, "c": {"default": 2}}},
            "n": {"nullable": true, "default": 1}, "m": {"default": 1},
            "list": {"items": {"properties": {"x": {"default": "y"}}}},
            "map": {"additionalProperties": {"default": "z"}},
            "none": {"properties": {"deep": {"default": 1}}},
        }}));
        // A null that neither the schema allows nor a default replaces goes, as if nobody had written it.
        let mut value = json!({"none": null, "n": null, "m": null, "list": [{}, {"x": "1"}], "map": {"k": null}});
        drop_nulls(&schema, &mut value);
        fill(&schema, &mut value);
        let filled =
            json!({"a": {"b": 1, "c": 2}, "n": null, "m": 1, "list": [{"x": "y"}, {"x": "1"}], "map": {"k": "z"}});
        assert_eq!(value, filled);
        fill(&schema, &mut value);
        assert_eq!(value, filled);
    }

    #[test]
    fn an_object_is_bounded_with_its_defaults() {
        let schema = Schema::read(&json!({"items": {"properties": {"a": {"default": 1}, "b": {}}}}));
        let list_of = |count: usize| json!(vec![json!({}); count]);
        assert!(exist(&schema) && !exist(&Schema::read(&json!({"items": {"properties": {"b": {}}}}))));
        let items_max = (FILLED_VALUES_MAX - 1) / 2;
        assert!(fit(&schema, &list_of(items_max)) && !fit(&schema, &list_of(items_max + 1)));
    }

    #[test]
    fn defaults_are_bounded_with_the_defaults_within_them() {
        let list_of = |count: usize| Schema::read(&json!({"default": vec![0; count]}));
        assert!(are_bounded(&list_of(DEFAULT_VALUES_MAX - 1)));
        assert!(!are_bounded(&list_of(DEFAULT_VALUES_MAX)));
        let doubled = |inner, _| json!({"default": [{}, {}], "items": {"properties": {"a": inner}}});
        assert!(are_bounded(&Schema::read(&(0..10).fold(json!({}), doubled))));
        assert!(!are_bounded(&Schema::read(&(0..30).fold(json!({}), doubled))));
    }
}
