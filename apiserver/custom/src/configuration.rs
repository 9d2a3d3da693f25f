//! Checks an applied configuration. It is a part of an object, so only types and field names can be checked.

use std::collections::BTreeSet;

use keelstone_machinery::{facts::ListType, field::Step};
use serde_json::Value;

use crate::{
    embedded, lists,
    schema::{Additional, Schema},
};

/// # Errors
/// The text for the first value that does not fit.
pub fn check(schema: &Schema, config: &Value) -> Result<(), String> {
    walk(schema, false, config, &Step::Root)
}

/// `is_open`: a schema above this one preserves unknown fields, which for apply holds for all below it.
fn walk(schema: &Schema, is_open: bool, value: &Value, at: &Step) -> Result<(), String> {
    let wrong = |at: &Step, why: &str| Err(format!(".{}: {why}", at.path(true)));
    let is_open = is_open || schema.preserve;
    match (schema.kind.as_str(), value) {
        ("object" | "", Value::Object(map)) => map.iter().try_for_each(|(name, below)| {
            let (has_meta, at) = (schema.embedded || matches!(at, Step::Root), Step::Field(at, name));
            match schema.field(name) {
                _ if has_meta && name == "metadata" => match embedded::read_metadata(&mut below.clone())?.first() {
                    Some(path) => Err(format!(".{path}: field not declared in schema")),
                    None => Ok(()),
                },
                _ if has_meta && (name == "apiVersion" || name == "kind") => match below {
                    Value::String(_) | Value::Null => Ok(()),
                    _ => wrong(&at, &format!("expected string, got {below}")),
                },
                Some(field) => walk(field, is_open, below, &at),
                None if is_open || schema.properties.is_empty() || matches!(schema.additional, Additional::Any) => {
                    Ok(())
                }
                None => wrong(&at, "field not declared in schema"),
            }
        }),
        ("array", Value::Array(list)) => {
            // The check of keys sees only lists that are fields.
            if matches!(at, Step::Index(..)) && schema.list != ListType::Atomic {
                let keys: BTreeSet<String> = list.iter().filter_map(|item| key(schema, item)).collect();
                if keys.len() < list.len() {
                    return wrong(at, "associative list has an element that is null, lacks all keys or is a duplicate");
                }
            }
            let Some(items) = &schema.items else { return Ok(()) };
            list.iter().enumerate().try_for_each(|(index, item)| walk(items, is_open, item, &Step::Index(at, index)))
        }
        (_, Value::Null)
        | ("", _)
        | ("string", Value::String(_))
        | ("boolean", Value::Bool(_))
        | ("integer" | "number", Value::Number(_)) => Ok(()),
        // Kubernetes takes any scalar for a string that has a format, and leaves the rest to validation.
        ("string", Value::Bool(_) | Value::Number(_)) if !schema.checks.format.is_empty() => Ok(()),
        (kind, _) => wrong(at, &format!("expected {kind}, got {value}")),
    }
}

/// What tells an item of this list from the others, if it has that. A key that it leaves out has its default.
fn key(list: &Schema, item: &Value) -> Option<String> {
    if list.keys.is_empty() {
        return (!item.is_null()).then(|| item.to_string());
    }
    let (item, fields) = (item.as_object()?, &list.items.as_ref()?.properties);
    let keys = lists::keys_by(list, |name| item.get(name).or(fields.get(name)?.default.as_ref()));
    (!keys.is_empty()).then(|| Value::Object(keys).to_string())
}
