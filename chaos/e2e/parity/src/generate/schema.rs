//! Random schemas for CustomResourceDefinitions, each with the template of its values.

use std::sync::LazyLock;

use rand::{Rng, rngs::StdRng};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::template;

const DEPTH_MAX: u32 = 2;
const LIMIT_CHANCE: f64 = 0.2;
pub(super) const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// A schema, and the template of the values that fit it.
#[derive(Clone, Deserialize)]
pub(super) struct Part {
    pub schema: Value,
    pub template: Value,
}

pub(super) static SPECIAL: LazyLock<Vec<Part>> = LazyLock::new(|| template::catalog(include_str!("schemas.yaml")));

/// Gives a few fields of this object, and of the objects within it, a limit that some values of their template violate.
pub(super) fn restrict(random: &mut StdRng, schema: &mut Value) {
    let rule = |rule: &str| json!({"x-kubernetes-validations": [{"rule": rule}]});
    for field in schema.get_mut("properties").and_then(Value::as_object_mut).into_iter().flat_map(Map::values_mut) {
        restrict(random, field);
        let mut limits = match field["type"].as_str().unwrap_or_default() {
            "string" => vec![json!({"enum": ["x"]}), json!({"pattern": "^x"}), rule("self == 'x'")],
            "integer" | "number" => vec![json!({"maximum": 1}), json!({"multipleOf": 1}), rule("self <= oldSelf")],
            "array" => vec![json!({"maxItems": 1}), rule("self.size() >= oldSelf.size()"), rule("self.size() < 2")],
            "object" if field["properties"].is_object() => {
                vec![json!({"required": ["a"]}), json!({"maxProperties": 2}), rule("self == oldSelf")]
            }
            _ => continue,
        };
        limits.retain(|limit| limit["x-kubernetes-validations"].is_null() || has_type(field));
        if field["default"].is_null() && random.random_bool(LIMIT_CHANCE) {
            let limit = limits.swap_remove(random.random_range(0..limits.len()));
            limit.as_object().into_iter().flatten().for_each(|(key, value)| field[key] = value.clone());
        }
    }
}

/// Whether a rule can be compiled for this schema: a list or a map needs the type of its items.
fn has_type(schema: &Value) -> bool {
    match schema.get("items").or(schema.get("additionalProperties")) {
        Some(items) => has_type(items),
        None => schema["type"].is_string() || schema["x-kubernetes-int-or-string"] == true,
    }
}

pub(super) fn object(random: &mut StdRng, depth: u32) -> Part {
    let (mut properties, mut template) = (Map::new(), Map::new());
    for name in &NAMES[..random.random_range(2..=NAMES.len() - depth as usize)] {
        let mut part = any(random, depth + 1);
        if random.random_bool(0.15) {
            part.schema["nullable"] = true.into();
        }
        properties.insert((*name).into(), part.schema);
        template.insert((*name).into(), part.template);
    }
    let mut schema = json!({"type": "object", "properties": properties});
    if random.random_bool(0.15) {
        schema["x-kubernetes-preserve-unknown-fields"] = true.into();
        template.insert("free".into(), untyped());
    }
    Part { schema, template: template.into() }
}

pub(super) fn any(random: &mut StdRng, depth: u32) -> Part {
    if depth > DEPTH_MAX {
        return scalar(random);
    }
    let (mut part, may_be_atomic) = match random.random_range(0..12) {
        0..=1 => (object(random, depth), true),
        2..=3 => {
            let Part { schema, template } = any(random, depth + 1);
            let schema = json!({"type": "object", "additionalProperties": schema});
            (Part { schema, template: json!({"k": template, "l": template}) }, true)
        }
        4..=5 => (keyed_list(random, depth), false),
        6 => {
            let schema = json!({"type": "array", "items": {"type": "string"}, "x-kubernetes-list-type": "set"});
            (Part { schema, template: json!(["x", "y", "z"]) }, false)
        }
        7 => {
            let Part { schema, template } = any(random, depth + 1);
            (Part { schema: json!({"type": "array", "items": schema}), template: json!([template, template]) }, false)
        }
        8 => (Part { schema: json!({"x-kubernetes-preserve-unknown-fields": true}), template: untyped() }, false),
        9 if depth == 1 => (embedded(), false),
        _ => (scalar(random), false),
    };
    if may_be_atomic && random.random_bool(0.2) && !part.schema.as_object().is_some_and(has_untyped_entries) {
        part.schema["x-kubernetes-map-type"] = "atomic".into();
    }
    part
}

/// Such a map is never atomic, because of an intended difference: if it becomes so, Kubernetes keeps the owners of its
/// entries.
pub(super) fn has_untyped_entries(schema: &Map<String, Value>) -> bool {
    schema.get("additionalProperties").is_some_and(|entries| entries["type"].is_null())
}

/// A list with the key `name`, and sometimes a second key that has a default.
fn keyed_list(random: &mut StdRng, depth: u32) -> Part {
    let Part { mut schema, mut template } = object(random, depth);
    let mut keys = vec!["name"];
    (schema["properties"]["name"], schema["required"]) = (json!({"type": "string"}), json!(["name"]));
    if random.random_bool(0.3) {
        keys.push("zone");
        schema["properties"]["zone"] = json!({"type": "string", "default": "x"});
        template["zone"] = json!({"any": ["x", "y"]});
    }
    let item = |name: &str| {
        let mut item = template.clone();
        item["name!"] = name.into();
        item
    };
    Part {
        template: ["p", "q", "r"].map(item).into_iter().collect(),
        schema: json!({"type": "array", "items": schema, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": keys}),
    }
}

/// Another object, such as a template.
fn embedded() -> Part {
    let metadata = json!({"name": "x", "labels": {"tier": {"any": ["x", "y"]}}, "finalizers": ["example.com/p"]});
    Part {
        schema: json!({"type": "object", "x-kubernetes-embedded-resource": true, "x-kubernetes-preserve-unknown-fields": true}),
        template: json!({"apiVersion!": "v1", "kind!": "ConfigMap", "metadata": metadata, "data": untyped()}),
    }
}

fn scalar(random: &mut StdRng) -> Part {
    let (mut schema, values) = match random.random_range(0..6) {
        0..=1 => (json!({"type": "string"}), json!(["x", "y"])),
        2 => (json!({"type": "integer"}), json!([1, 2])),
        3 => (json!({"type": "number"}), json!([1, 0.5])),
        4 => (json!({"type": "boolean"}), json!([true, false])),
        _ => (json!({"x-kubernetes-int-or-string": true}), json!([1, "x"])),
    };
    if random.random_bool(0.2) {
        schema["default"] = values[0].clone();
    }
    Part { schema, template: json!({ "any": values }) }
}

/// Values of any type, which change their type from one write to the next.
fn untyped() -> Value {
    json!({"any": [1, "x", ["x", "y"], {"m": 1, "n": {"any": [2, {"o": 1, "p": 2}]}}, {"m!": {"any": [1, 2]}}]})
}
