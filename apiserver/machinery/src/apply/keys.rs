//! Checks that the items of keyed lists can be told apart.

use std::collections::BTreeSet;

use serde_json::Value;

use super::typed::{self, Node};
use crate::facts::{Facts, Shape};
use crate::field::Step;
use crate::schema::Schema;

/// Checks that each list item has a key of its own, also within the parts that are owned as one.
///
/// # Errors
/// The text for the first item that has not.
pub fn check(schema: &Schema, object: &Value) -> Result<(), String> {
    let (facts, root) = (schema.facts(), typed::root(schema));
    facts.by_gvk(schema.gvk()).map_or(Ok(()), |id| walk(facts, root, &Shape::Struct(id), object, &Step::Root))
}

fn walk(facts: &Facts, root: Node, shape: &Shape, value: &Value, at: &Step) -> Result<(), String> {
    match (shape, value) {
        (Shape::Struct(id), Value::Object(map)) => map.iter().try_for_each(|(name, value)| {
            let (Some(field), at) = (facts.get(*id).field_or_entry(name), Step::Field(at, name)) else { return Ok(()) };
            check_items(root.of_field(field), value).map_err(|error| format!(".{}: {error}", at.path(false)))?;
            walk(facts, root, &field.shape, value, &at)
        }),
        (Shape::Map(inner), Value::Object(map)) => {
            map.iter().try_for_each(|(name, value)| walk(facts, root, inner, value, &Step::Field(at, name)))
        }
        (Shape::List(inner), Value::Array(items)) => {
            items.iter().try_for_each(|item| walk(facts, root, inner, item, at))
        }
        _ => Ok(()),
    }
}

fn check_items(node: Node, value: &Value) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for (index, item) in value.as_array().filter(|_| node.is_list()).into_iter().flatten().enumerate() {
        let element = node.element(item).map_err(|error| format!("element {index}: {error}"))?;
        if let Some(element) = seen.replace(element) {
            return Err(format!("duplicate entries for key {}", element.shown()));
        }
    }
    Ok(())
}
