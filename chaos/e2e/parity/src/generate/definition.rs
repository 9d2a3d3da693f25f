//! Random CustomResourceDefinitions, each with the template of its objects.

use std::sync::LazyLock;

use rand::{rngs::StdRng, seq::IndexedRandom, Rng, SeedableRng};
use serde::Deserialize;
use serde_json::{json, Map, Value};

use super::{template, Kind};
use crate::webhook::name_in_v2;

pub(super) const KIND: &str = "Thing";
const DEPTH_MAX: u32 = 2;
const LIMIT_CHANCE: f64 = 0.2;
const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
const SPECIAL_NAMES: [&str; 2] = ["f", "special"];
const COLUMN_TYPES: [&str; 5] = ["string", "integer", "number", "boolean", "date"];

/// A schema, and the template of the values that fit it.
#[derive(Deserialize)]
struct Part {
    schema: Value,
    template: Value,
}

static SPECIAL: LazyLock<Vec<Part>> = LazyLock::new(|| template::catalog(include_str!("schemas.yaml")));

/// The kind of the definition with this number.
pub(super) fn definition(number: u64) -> Kind {
    let random = &mut StdRng::seed_from_u64(number);
    let group = format!("g{number}.example.com");
    let (mut spec, mut status) = (object(random, 0), object(random, 1));
    spec.schema["properties"]["size"] = json!({"type": "integer"});
    status.schema["properties"]["size"] = json!({"type": "integer"});
    spec.template["size"] = json!({"any": [0, 1, 2]});
    status.template["size"] = json!({"any": [0, 1, 2]});
    let special: Vec<_> = SPECIAL_NAMES.into_iter().zip(SPECIAL.choose_multiple(random, SPECIAL_NAMES.len())).collect();
    for (name, part) in &special {
        status.schema["properties"][name] = part.schema.clone();
        (spec.template[name], status.template[name]) = (part.template.clone(), part.template.clone());
    }
    let (has_status, has_webhook) = (random.random_bool(0.7), random.random_bool(0.6));
    let (count, stored) = if has_webhook || random.random_bool(0.5) { (2, random.random_range(1..=2)) } else { (1, 1) };
    let has_scale = random.random_bool(0.3);
    let mut kind = Kind { kind: KIND.into(), plural: "things".into(), is_custom: true, ..Kind::default() };
    kind.subresources.extend(has_status.then(|| "status".into()).into_iter().chain(has_scale.then(|| "scale".into())));
    let mut versions = Vec::new();
    for version in 1..=count {
        let name = |name: &str| if has_webhook && version == 2 { name_in_v2(name) } else { name.to_owned() };
        let renamed = |fields: &Value| -> Value {
            let fields = fields.as_object().into_iter().flatten();
            Value::Object(fields.map(|(key, value)| (name(key), value.clone())).collect())
        };
        let mut schema = spec.schema.clone();
        schema["properties"] = renamed(&schema["properties"]);
        // Each version has other limits, so that a stored object can violate them.
        restrict(random, &mut schema);
        special.iter().for_each(|(field, part)| schema["properties"][name(field)] = part.schema.clone());
        let mut subresources = if has_status { json!({"status": {}}) } else { json!({}) };
        if has_scale {
            subresources["scale"] =
                json!({"specReplicasPath": format!(".spec.{}", name("size")), "statusReplicasPath": ".status.size"});
        }
        // kube-apiserver needs the versions to differ in both their schemas and their selectable fields, or in neither.
        schema["description"] = format!("v{version}").into();
        let mut selectable = vec![json!({"jsonPath": format!(".spec.{}", name("size"))})];
        selectable.extend((version == 2).then(|| json!({"jsonPath": ".status.size"})));
        let columns =
            COLUMN_TYPES.map(|ty| json!({"name": ty, "type": ty, "jsonPath": format!(".spec.{}", name("a"))}));
        versions.push(json!({
            "name": format!("v{version}"), "served": true, "storage": version == stored,
            "subresources": subresources, "deprecated": random.random_bool(0.1),
            "additionalPrinterColumns": columns,
            "selectableFields": selectable,
            "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": schema, "status": status.schema}}},
        }));
        let api_version = format!("{group}/v{version}");
        kind.selectors.insert(api_version.clone(), format!("spec.{}=1", name("size")));
        kind.versions.insert(api_version, json!({"spec!": renamed(&spec.template), "status": status.template}));
    }
    let webhook =
        json!({"conversionReviewVersions": ["v1"], "clientConfig": {"url": "${webhook}", "caBundle": "${ca}"}});
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("things.{group}")},
        "spec": {
            "group": group, "scope": "Namespaced", "names": {"plural": "things", "kind": KIND}, "versions": versions,
            "conversion": if has_webhook { json!({"strategy": "Webhook", "webhook": webhook}) } else { json!({"strategy": "None"}) },
        },
    });
    Kind { needs: vec![("customresourcedefinitions".into(), definition)], ..kind }
}

/// Gives a few fields of this object, and of the objects within it, a limit that some values of their template violate.
fn restrict(random: &mut StdRng, schema: &mut Value) {
    let rule = |rule: &str| json!({"x-kubernetes-validations": [{"rule": rule}]});
    for field in schema.get_mut("properties").and_then(Value::as_object_mut).into_iter().flat_map(Map::values_mut) {
        restrict(random, field);
        let mut limits = match field["type"].as_str().unwrap_or_default() {
            "string" => vec![json!({"enum": ["x"]}), json!({"pattern": "^x"}), rule("self == 'x'")],
            "integer" | "number" => vec![json!({"maximum": 1}), json!({"multipleOf": 1}), rule("self <= oldSelf")],
            "array" => vec![json!({"maxItems": 1}), rule("self.size() >= oldSelf.size()")],
            "object" if field["properties"].is_object() => {
                vec![json!({"required": ["a"]}), json!({"maxProperties": 2}), rule("self == oldSelf")]
            }
            _ => continue,
        };
        // A rule needs the types of all that it sees.
        limits.retain(|limit| {
            limit["x-kubernetes-validations"].is_null() || !field.to_string().contains("preserve-unknown")
        });
        if field["default"].is_null() && random.random_bool(LIMIT_CHANCE) {
            let limit = limits.swap_remove(random.random_range(0..limits.len()));
            limit.as_object().into_iter().flatten().for_each(|(key, value)| field[key] = value.clone());
        }
    }
}

fn object(random: &mut StdRng, depth: u32) -> Part {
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

fn any(random: &mut StdRng, depth: u32) -> Part {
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
    if may_be_atomic && random.random_bool(0.2) {
        part.schema["x-kubernetes-map-type"] = "atomic".into();
    }
    part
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
