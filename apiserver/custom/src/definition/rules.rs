//! The rules that a schema must follow, beyond being structural.

use std::collections::BTreeSet;

use keelstone_cel::Rules;
use keelstone_machinery::field::{Causes, Path};
use serde_json::Value;

use super::{
    Depth, default_values, items,
    keywords::{is_set, sets_only},
    structure, text,
};

const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];
/// The keywords that the root of a schema may have if the subresource `status` is on.
const AT_ROOT: [&str; 22] = [
    "description",
    "type",
    "format",
    "title",
    "maximum",
    "exclusiveMaximum",
    "minimum",
    "exclusiveMinimum",
    "maxLength",
    "minLength",
    "pattern",
    "maxItems",
    "minItems",
    "uniqueItems",
    "multipleOf",
    "required",
    "items",
    "properties",
    "externalDocs",
    "example",
    "x-kubernetes-preserve-unknown-fields",
    "x-kubernetes-validations",
];
const META: [&str; 3] = ["apiVersion", "kind", "metadata"];

/// Where a schema stands.
#[derive(Clone, Copy, Default)]
struct Position<'a> {
    is_root: bool,
    /// Within the metadata of an object.
    in_meta: bool,
    /// Why there may be no defaults.
    no_defaults: Option<&'a str>,
}

/// Errors of a version's schema.
pub fn check(schema: &Value, has_status: bool, depth: Depth, at: &Path, causes: &mut Causes) {
    let mut found = Causes::new();
    if has_status && !sets_only(schema, &AT_ROOT) {
        let detail = format!(
            "only [{}] fields are allowed at the root of the schema if the status subresource is enabled",
            AT_ROOT.join(" ")
        );
        found.invalid(at, "", &detail);
    }
    if schema["nullable"] == true {
        found.forbidden(&at.child("nullable"), "nullable cannot be true at the root");
    }
    let mut structural = Causes::new();
    structure::check(schema, at, &mut structural);
    if structural.is_empty() || depth == Depth::All {
        default_values::check(schema, at, &mut structural);
        default_values::check_size(schema, at, &mut structural);
    }
    found.extend(structural);
    check_part(schema, Position { is_root: true, ..Position::default() }, at, &mut found);
    if found.is_empty() || depth == Depth::All {
        let mut of_rules = Causes::new();
        Rules::validate(schema, at, &mut of_rules);
        // If the texts of rules have errors, those are all, and `check_part` has found them.
        if of_rules.list().first().is_some_and(|first| !found.list().contains(first)) {
            found.extend(of_rules);
        }
    }
    if found.list().iter().any(|cause| cause.field.ends_with(".$schema")) {
        // Kubernetes reports it here.
        found.invalid(at, "", "has the unsupported keyword $schema");
    }
    causes.extend(found);
}

fn check_part(schema: &Value, position: Position, at: &Path, causes: &mut Causes) {
    if !schema.is_object() {
        return;
    }
    check_words(schema, position, at, causes);
    check_lists(schema, at, causes);
    Rules::validate_texts(schema, at, causes);
    check_below(schema, position, at, causes);
}

/// Refuses keywords that are not supported, or not allowed at this position.
fn check_words(schema: &Value, position: Position, at: &Path, causes: &mut Causes) {
    let kind = text(schema, "type");
    if kind == "null" {
        causes.forbidden(&at.child("type"), "type cannot be set to null, use nullable as an alternative");
    }
    if !kind.is_empty() && !TYPES.contains(&kind) {
        causes.not_supported(&at.child("type"), kind, &TYPES);
    }
    if let Some(why) = position.no_defaults.filter(|_| !schema["default"].is_null()) {
        causes.forbidden(&at.child("default"), &format!("must not be set {why}"));
    }
    for name in ["id", "$schema", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref"] {
        if is_set(schema, name) {
            causes.forbidden(&at.child(name), &format!("{name} is not supported"));
        }
    }
    if schema["items"].as_array().is_some_and(|items| !items.is_empty()) {
        causes.forbidden(&at.child("items"), "items must be a schema object and not an array");
    }
    if position.in_meta && schema["x-kubernetes-embedded-resource"] == true {
        let at = at.child("x-kubernetes-embedded-resource");
        causes.forbidden(&at, "must not be used inside of resource meta");
    }
    if schema["uniqueItems"] == true {
        let detail = "uniqueItems cannot be set to true since the runtime complexity becomes quadratic";
        causes.forbidden(&at.child("uniqueItems"), detail);
    }
    let keep = "x-kubernetes-preserve-unknown-fields";
    if schema[keep] == false {
        causes.invalid(&at.child(keep), false, "must be true or undefined");
    }
    let has_fields = schema["properties"].as_object().is_some_and(|fields| !fields.is_empty());
    if has_fields && (schema["additionalProperties"].is_object() || schema["additionalProperties"] == false) {
        let detail = "additionalProperties and properties are mutual exclusive";
        causes.forbidden(&at.child("additionalProperties"), detail);
    }
}

/// The types of lists and maps.
fn check_lists(schema: &Value, at: &Path, causes: &mut Causes) {
    for (name, kind, known) in [
        ("x-kubernetes-map-type", "object", &["atomic", "granular"][..]),
        ("x-kubernetes-list-type", "array", &["atomic", "set", "map"]),
    ] {
        let Some(given) = schema[name].as_str() else { continue };
        let detail = format!("must be {kind} if {name} is specified");
        match text(schema, "type") {
            "" => causes.required(&at.child("type"), &detail),
            other if other != kind => causes.invalid(&at.child("type"), other, &detail),
            _ => {}
        }
        if !known.contains(&given) {
            causes.not_supported(&at.child(name), given, known);
        }
    }
    let (list, item) = (text(schema, "x-kubernetes-list-type"), &schema["items"]);
    let keys: Vec<&str> = items(schema, "x-kubernetes-list-map-keys").filter_map(Value::as_str).collect();
    if !keys.is_empty() && list != "map" {
        let (at, detail) =
            (at.child("x-kubernetes-list-type"), "must be map if x-kubernetes-list-map-keys is non-empty");
        if list.is_empty() {
            causes.required(&at, detail);
        } else {
            causes.invalid(&at, list, detail);
        }
    }
    if ["set", "map"].contains(&list) && item["nullable"] == true {
        let detail = format!("cannot be nullable when x-kubernetes-list-type is {list}");
        causes.forbidden(&at.child("items").child("nullable"), &detail);
    }
    if list == "set" {
        for (kind, name) in [("array", "x-kubernetes-list-type"), ("object", "x-kubernetes-map-type")] {
            let given = text(item, name);
            let is_atomic = given == "atomic" || (kind == "array" && given.is_empty());
            if text(item, "type") == kind && !is_atomic {
                let detail = "must be atomic as item of a list with x-kubernetes-list-type=set";
                causes.invalid(&at.child("items").child(name), item[name].clone(), detail);
            }
        }
    }
    if list == "map" {
        check_keys(schema, &keys, at, causes);
    }
}

fn check_keys(schema: &Value, keys: &[&str], at: &Path, causes: &mut Causes) {
    let (item, at_keys, at_items) = (&schema["items"], at.child("x-kubernetes-list-map-keys"), at.child("items"));
    if keys.is_empty() {
        causes.required(&at_keys, "must not be empty if x-kubernetes-list-type is map");
    }
    if item.is_null() {
        return causes.required(&at_items, "must have a schema if x-kubernetes-list-type is map");
    }
    if item.is_array() {
        let detail = "must only have a single schema if x-kubernetes-list-type is map";
        return causes.invalid(&at_items, item.clone(), detail);
    }
    if text(item, "type") != "object" {
        let detail = "must be object if parent array's x-kubernetes-list-type is map";
        return causes.invalid(&at_items.child("type"), text(item, "type"), detail);
    }
    let required: BTreeSet<&str> = items(item, "required").filter_map(Value::as_str).collect();
    let mut seen = BTreeSet::new();
    for key in keys {
        if !seen.insert(key) {
            causes.invalid(&at_keys, keys.to_vec(), "must not contain duplicate entries");
        }
        let (field, at) = (&item["properties"][key], at_items.child("properties").key(key));
        if !field.is_object() {
            causes.invalid(&at_keys, keys.to_vec(), "entries must all be names of item properties");
            continue;
        }
        if ["array", "object"].contains(&text(field, "type")) {
            let detail = "must be a scalar type if parent array's x-kubernetes-list-type is map";
            causes.invalid(&at.child("type"), text(item, "type"), detail);
        }
        if field["default"].is_null() && !required.contains(key) {
            let detail = "this property is in x-kubernetes-list-map-keys, so it must have a default or be a required \
                          property";
            causes.required(&at.child("default"), detail);
        }
        if field["nullable"] == true {
            let detail = "this property is in x-kubernetes-list-map-keys, so it cannot be nullable";
            causes.forbidden(&at.child("nullable"), detail);
        }
    }
}

fn check_below(schema: &Value, position: Position, at: &Path, causes: &mut Causes) {
    let below = Position { is_root: false, ..position };
    let entries = match position.in_meta {
        true => Position { no_defaults: Some("inside additionalProperties applying to object metadata"), ..below },
        false => below,
    };
    check_part(&schema["additionalProperties"], entries, &at.child("additionalProperties"), causes);
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let why = format!("in top-level {name}");
        let mut below = below;
        if META.contains(&name.as_str()) && (position.is_root || schema["x-kubernetes-embedded-resource"] == true) {
            below.in_meta = true;
            if position.is_root {
                below.no_defaults = Some(&why);
            }
        }
        check_part(field, below, &at.child("properties").key(name), causes);
    }
    check_part(&schema["items"], below, &at.child("items"), causes);
    check_part(&schema["not"], below, &at.child("not"), causes);
    for name in ["allOf", "oneOf", "anyOf"] {
        for (index, part) in items(schema, name).enumerate() {
            check_part(part, below, &at.child(name).index(index), causes);
        }
    }
}
