//! Structural schemas: each value has a type outside of `allOf`, `anyOf`, `oneOf` and `not`, in which there are only checks.

use keelstone_machinery::field::{Causes, Path};
use serde_json::Value;

use super::{
    items,
    keywords::{is_set, sets_only},
    text,
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Root,
    Item,
    Field,
}

/// Errors of a schema that is not structural, in the order of their texts.
pub fn check(schema: &Value, at: &Path, causes: &mut Causes) {
    let mut found = Causes::new();
    invariants(schema, Level::Root, at, &mut found);
    complete(schema, schema, at, at, &mut found);
    let mut found = found.into_vec();
    found.sort_by(|a, b| (&a.field, &a.message).cmp(&(&b.field, &b.message)));
    found.into_iter().for_each(|cause| causes.push(cause));
}

fn is(schema: &Value, name: &str) -> bool {
    schema[name] == true
}

fn invariants(schema: &Value, level: Level, at: &Path, causes: &mut Causes) {
    let (kind, embedded) = (text(schema, "type"), is(schema, "x-kubernetes-embedded-resource"));
    let (any, keeps) = (is(schema, "x-kubernetes-int-or-string"), is(schema, "x-kubernetes-preserve-unknown-fields"));
    if kind == "array" && !schema["items"].is_object() && schema["items"][0].is_null() {
        causes.required(&at.child("items"), "must be specified");
    }
    if schema["items"].is_object() {
        invariants(&schema["items"], Level::Item, &at.child("items"), causes);
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        invariants(field, Level::Field, &at.child("properties").key(name), causes);
    }
    let additional = (&schema["additionalProperties"], at.child("additionalProperties"));
    if !additional.0.is_null() && level == Level::Root {
        causes.forbidden(&additional.1, "must not be used at the root");
    }
    if additional.0.is_object() {
        invariants(additional.0, Level::Field, &additional.1, causes);
    }
    for (name, given) in [("x-kubernetes-preserve-unknown-fields", keeps), ("x-kubernetes-embedded-resource", embedded)]
    {
        if any && given {
            causes.invalid(&at.child(name), true, "must be false if x-kubernetes-int-or-string is true");
        }
    }
    checks(schema, is_int_or_string(schema), is_int_or_string(&schema["allOf"][0]), at, causes);

    let at_kind = at.child("type");
    if embedded && kind != "object" {
        let detail = "must be object if x-kubernetes-embedded-resource is true";
        if kind.is_empty() {
            causes.required(&at_kind, detail);
        } else {
            causes.invalid(&at_kind, kind, detail);
        }
    } else if kind.is_empty() && !any && !keeps {
        let at_level = match level {
            Level::Root => "at the root",
            Level::Item => "for specified array items",
            Level::Field => "for specified object fields",
        };
        causes.required(&at_kind, &format!("must not be empty {at_level}"));
    }
    if embedded && !additional.0.is_null() {
        causes.forbidden(&additional.1, "must not be used if x-kubernetes-embedded-resource is set");
    }
    if level == Level::Root && !kind.is_empty() && kind != "object" {
        causes.invalid(&at_kind, kind, "must be object at the root");
    }
    meta_fields(schema, level, embedded, at, causes);
    let has_fields = schema["properties"].as_object().is_some_and(|fields| !fields.is_empty());
    if embedded && !keeps && !has_fields {
        let detail = "must not be empty if x-kubernetes-embedded-resource is true without \
                      x-kubernetes-preserve-unknown-fields";
        causes.required(&at.child("properties"), detail);
    }
}

/// The only alternatives that may have types.
fn is_int_or_string(schema: &Value) -> bool {
    items(schema, "anyOf").map(|one| text(one, "type")).eq(["integer", "string"])
        && items(schema, "anyOf").all(|one| sets_only(one, &["type"]))
}

/// Checks the schemas that are given for apiVersion, kind and metadata.
fn meta_fields(schema: &Value, level: Level, embedded: bool, at: &Path, causes: &mut Causes) {
    let is_object = level == Level::Root || embedded;
    for (name, kind) in [("kind", "string"), ("apiVersion", "string"), ("metadata", "object")] {
        let (field, at) = (&schema["properties"][name], at.child("properties").key(name));
        if field.is_object() && is_object && text(field, "type") != kind {
            causes.invalid(&at.child("type"), text(field, "type"), &format!("must be {kind}"));
        }
    }
    let metadata = &schema["properties"]["metadata"];
    if level != Level::Root || !metadata.is_object() {
        return;
    }
    let restricts = |name: &String| ["name", "generateName"].contains(&name.as_str());
    let only_names = metadata["properties"].as_object().is_none_or(|fields| fields.keys().all(restricts));
    if !only_names || !sets_only(metadata, &["type", "properties", "default"]) {
        let detail = "must not specify anything other than name and generateName, but metadata is implicitly specified";
        causes.forbidden(&at.child("properties").key("metadata"), detail);
    }
}

/// `allOf` and its like, and the pattern.
fn checks(schema: &Value, skip_any: bool, skip_first: bool, at: &Path, causes: &mut Causes) {
    for name in ["anyOf", "allOf", "oneOf"] {
        for (index, part) in items(schema, name).enumerate() {
            if !(name == "anyOf" && skip_any) {
                let skip = name == "allOf" && skip_first && index == 0;
                nested(part, skip, &at.child(name).index(index), causes);
            }
        }
    }
    if schema["not"].is_object() {
        nested(&schema["not"], false, &at.child("not"), causes);
    }
    let pattern = text(schema, "pattern");
    if let Some(error) = Some(pattern).filter(|p| !p.is_empty()).and_then(|p| keelstone_cel::pattern(p).err()) {
        let detail = format!("must be a valid regular expression, but isn't: {error}");
        causes.invalid(&at.child("pattern"), pattern, &detail);
    }
}

/// A schema within `allOf` and its like.
fn nested(schema: &Value, skip_any: bool, at: &Path, causes: &mut Causes) {
    checks(schema, skip_any, false, at, causes);
    if schema["items"].is_object() {
        nested(&schema["items"], false, &at.child("items"), causes);
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        nested(field, false, &at.child("properties").key(name), causes);
    }
    for (name, must) in [
        ("type", "empty"),
        ("additionalProperties", "undefined"),
        ("default", "undefined"),
        ("title", "empty"),
        ("description", "empty"),
        ("nullable", "false"),
        ("x-kubernetes-preserve-unknown-fields", "false"),
        ("x-kubernetes-embedded-resource", "false"),
        ("x-kubernetes-int-or-string", "false"),
        ("x-kubernetes-list-map-keys", "empty"),
        ("x-kubernetes-list-type", "undefined"),
        ("x-kubernetes-map-type", "undefined"),
        ("x-kubernetes-validations", "empty"),
    ] {
        if is_set(schema, name) && (name != "additionalProperties" || schema[name] != false) {
            causes.forbidden(&at.child(name), &format!("must be {must} to be structural"));
        }
    }
    if schema["properties"]["metadata"].is_object() {
        causes.forbidden(&at.child("properties").key("metadata"), "must not be specified in a nested context");
    }
}

/// A field that is named within `allOf` and its like at the root must be declared outside of them. `schema` is the
/// schema at `at`, and `checks` are the checks that `from` sets for it.
fn complete(checks: &Value, schema: &Value, at: &Path, from: &Path, causes: &mut Causes) {
    let mut below = |part: &Value, from: Path| complete_nested(part, schema, at, &from, causes);
    if checks["not"].is_object() {
        below(&checks["not"], from.child("not"));
    }
    for name in ["allOf", "anyOf", "oneOf"] {
        for (index, part) in items(checks, name).enumerate() {
            below(part, from.child(name).index(index));
        }
    }
}

fn complete_nested(checks: &Value, schema: &Value, at: &Path, from: &Path, causes: &mut Causes) {
    complete(checks, schema, at, from, causes);
    let mut parts = Vec::new();
    if checks["items"].is_object() {
        parts.push((&checks["items"], &schema["items"], at.child("items"), from.child("items")));
    }
    for (name, field) in checks["properties"].as_object().into_iter().flatten() {
        let property = |path: &Path| path.child("properties").key(name);
        parts.push((field, &schema["properties"][name], property(at), property(from)));
    }
    for (checks, schema, at, from) in parts {
        if schema.is_object() {
            complete_nested(checks, schema, &at, &from, causes);
        } else {
            causes.required(&at, &format!("because it is defined in {from}"));
        }
    }
}
