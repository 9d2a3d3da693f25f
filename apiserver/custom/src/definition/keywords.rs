//! Which keywords a schema sets. Generators write zero values such as `nullable: false`, which mean nothing in Go.

use serde_json::Value;

/// Go tells a zero value of these from none.
const POINTERS: [&str; 12] = [
    "$ref",
    "additionalItems",
    "additionalProperties",
    "default",
    "dependencies",
    "example",
    "externalDocs",
    "items",
    "not",
    "x-kubernetes-list-type",
    "x-kubernetes-map-type",
    "x-kubernetes-preserve-unknown-fields",
];

pub fn is_set(schema: &Value, name: &str) -> bool {
    match &schema[name] {
        Value::Null => false,
        _ if POINTERS.contains(&name) => true,
        Value::Bool(is_true) => *is_true,
        Value::String(text) => !text.is_empty(),
        Value::Array(list) => !list.is_empty(),
        Value::Object(map) => !map.is_empty(),
        Value::Number(_) => true,
    }
}

pub fn sets_only(schema: &Value, allowed: &[&str]) -> bool {
    let mut names = schema.as_object().into_iter().flatten().map(|(name, _)| name.as_str());
    names.all(|name| allowed.contains(&name) || !is_set(schema, name))
}
