//! Drops the fields that a schema does not know.

use keelstone_machinery::{codec, field::Step};
use serde_json::{Map, Value};

use crate::{
    embedded,
    schema::{Additional, Schema},
};

/// Fields that every object has, whatever its schema says.
const META: [&str; 3] = ["apiVersion", "kind", "metadata"];

/// Prunes an object of the kind that the schema is for. Gives the paths of what was dropped, in their order.
///
/// # Errors
/// The text for metadata that cannot be read.
pub fn object(schema: &Schema, object: &mut Value) -> Result<Vec<String>, String> {
    let mut unknown = Vec::new();
    codec::whole_floats_to_integers(object);
    if let Some(map) = object.as_object_mut() {
        fields(Some(schema), schema.preserve, true, map, &Step::Root, &mut unknown);
    }
    embedded::read(schema, true, object, &Step::Root, &mut unknown)?;
    unknown.sort();
    Ok(unknown)
}

/// Prunes a value that is no object of its own: a default.
pub fn part(schema: &Schema, part: &mut Value) -> Vec<String> {
    let mut unknown = Vec::new();
    walk(Some(schema), false, part, &Step::Root, &mut unknown);
    unknown
}

/// `is_open`: the value is an item of a list that preserves unknown fields.
fn walk(schema: Option<&Schema>, is_open: bool, value: &mut Value, at: &Step, unknown: &mut Vec<String>) {
    let is_open = is_open || schema.is_some_and(|schema| schema.preserve);
    match value {
        Value::Object(map) => fields(schema, is_open, schema.is_some_and(|s| s.embedded), map, at, unknown),
        Value::Array(list) => {
            let items = schema.and_then(|schema| schema.items.as_deref());
            for (index, item) in list.iter_mut().enumerate() {
                walk(items, is_open, item, &Step::Index(at, index), unknown);
            }
        }
        _ => {}
    }
}

fn fields(
    schema: Option<&Schema>,
    is_open: bool,
    has_meta: bool,
    map: &mut Map<String, Value>,
    at: &Step,
    unknown: &mut Vec<String>,
) {
    map.retain(|name, below| {
        let step = Step::Field(at, name);
        match schema.map(|schema| (schema.field(name), &schema.additional)) {
            _ if has_meta && META.contains(&name.as_str()) => {}
            Some((Some(inner), _)) => walk(Some(inner), false, below, &step, unknown),
            _ if is_open => {}
            Some((None, Additional::Any)) => walk(None, false, below, &step, unknown),
            _ => {
                unknown.push(step.path(true));
                return false;
            }
        }
        true
    });
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_the_schema_does_not_know_goes() {
        let schema = Schema::read(&json!({"type": "object", "properties": {
        "spec": {"type": "object", "properties": {
            "size": {"type": "integer"},
            "labels": {"type": "object", "additionalProperties": {"type": "string"}},
            "list": {"type": "array", "items": {"type": "object", "properties": {"a": {"type": "string"}}}},
            "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": true, "properties": {
                "strict": {"type": "object"}}},
            "template": {"type": "object", "x-kubernetes-embedded-resource": true, "properties": {
                "spec": {"type": "object"}}},
        }}}}));
        let mut given = json!({"apiVersion": "a/v1", "kind": "A", "metadata": {"name": "x", "odd": 1}, "spec": {
            "size": 1, "other": 2, "labels": {"a": "b"}, "list": [{"a": "1", "b": "2"}],
            "free": {"any": {"thing": 1}, "strict": {"x": 1}},
            "template": {"apiVersion": "v1", "kind": "Pod", "metadata": {"labels": {"a": "b"}, "bad": 1}, "spec": {"c": 1}, "d": 1},
        }, "status": {}});
        let unknown = object(&schema, &mut given).unwrap();
        assert_eq!(
            unknown,
            [
                "metadata.odd",
                "spec.free.strict.x",
                "spec.list[0].b",
                "spec.other",
                "spec.template.d",
                "spec.template.metadata.bad",
                "spec.template.spec.c",
                "status"
            ]
        );
        assert_eq!(
            given,
            json!({"apiVersion": "a/v1", "kind": "A", "metadata": {"name": "x"}, "spec": {
                "size": 1, "labels": {"a": "b"}, "list": [{"a": "1"}],
                "free": {"any": {"thing": 1}, "strict": {}},
                "template": {"apiVersion": "v1", "kind": "Pod", "metadata": {"labels": {"a": "b"}}, "spec": {}}}})
        );
        let error = object(&schema, &mut json!({"metadata": {"labels": {"a": 1}}})).unwrap_err();
        assert!(error.contains("of type string"), "{error}");
    }
}
