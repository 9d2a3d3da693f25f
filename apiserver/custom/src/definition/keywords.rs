//! Which keywords a schema sets. Generators write zero values such as `nullable: false`, which mean nothing in Go.

use keelstone_machinery::{facts::Facts, zeros};
use serde_json::Value;

pub fn is_set(schema: &Value, name: &str) -> bool {
    let (facts, value) = (Facts::global(), &schema[name]);
    let field = facts.by_name("apiextensions.v1.JSONSchemaProps").and_then(|id| facts.get(id).fields.get(name));
    // Kubernetes tells empty `dependencies` from none.
    !value.is_null() && (name == "dependencies" || !field.is_some_and(|field| zeros::is_unset(field, value)))
}

pub fn sets_only(schema: &Value, allowed: &[&str]) -> bool {
    let mut names = schema.as_object().into_iter().flatten().map(|(name, _)| name.as_str());
    names.all(|name| allowed.contains(&name) || !is_set(schema, name))
}
