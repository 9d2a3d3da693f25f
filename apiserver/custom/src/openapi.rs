//! The schema as the OpenAPI documents show it.

use std::iter::once;

use serde_json::{Value, json};

const METADATA: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";

/// The definition of a kind from its schema. Version 2 of the documents cannot say everything: what it cannot is left out.
pub fn published(schema: &Value, is_v2: bool) -> Value {
    let mut out = schema.clone();
    if is_v2 && out["x-kubernetes-preserve-unknown-fields"] == true {
        return json!({"type": "object"});
    }
    if is_v2 {
        simplify(&mut out);
    } else {
        walk(&mut out, &mut spell_out_int_or_string);
    }
    walk(&mut out, &mut |part| {
        if part["x-kubernetes-embedded-resource"] == true
            && !(is_v2 && part["x-kubernetes-preserve-unknown-fields"] == true)
        {
            add_meta(part, is_v2);
            let required = part["required"].as_array().cloned().unwrap_or_default();
            let missing = ["kind", "apiVersion"].map(Value::from).into_iter().filter(|name| !required.contains(name));
            part["required"] = required.iter().cloned().chain(missing).collect();
        }
    });
    add_meta(&mut out, is_v2);
    out
}

/// For clients that do not know the extension.
fn spell_out_int_or_string(schema: &mut Value) {
    if schema["x-kubernetes-int-or-string"] != true {
        return;
    }
    let types = json!([{"type": "integer"}, {"type": "string"}]);
    if schema["anyOf"] == types || schema["allOf"][0]["anyOf"] == types {
        return;
    }
    if schema["anyOf"].is_null() {
        schema["anyOf"] = types;
    } else {
        let others = schema["allOf"].as_array().cloned().unwrap_or_default();
        schema["allOf"] = once(json!({"anyOf": types})).chain(others).collect();
    }
}

fn add_meta(schema: &mut Value, is_v2: bool) {
    if !schema["properties"].is_object() {
        schema["properties"] = json!({});
    }
    let section = if is_v2 { "definitions" } else { "components/schemas" };
    let reference = json!({ "$ref": format!("#/{section}/{METADATA}") });
    let mut metadata = if is_v2 { reference } else { json!({ "allOf": [reference] }) };
    metadata["description"] = "Standard object's metadata: its name, labels and the like.".into();
    schema["properties"]["metadata"] = metadata;
    for (name, text) in [
        ("apiVersion", "APIVersion defines which group and version of the schema this object follows."),
        ("kind", "Kind is what this object is, in CamelCase. It cannot be changed."),
    ] {
        schema["properties"][name] = json!({"type": "string", "description": text});
    }
}

fn walk(schema: &mut Value, change: &mut dyn FnMut(&mut Value)) {
    change(schema);
    for name in ["items", "additionalProperties"] {
        if let Some(below) = schema.get_mut(name).filter(|below| below.is_object()) {
            walk(below, change);
        }
    }
    if let Some(fields) = schema.get_mut("properties").and_then(Value::as_object_mut) {
        fields.values_mut().for_each(|field| walk(field, change));
    }
}

fn simplify(schema: &mut Value) {
    walk(schema, &mut |part| {
        let is_nullable = |schema: &Value| schema["nullable"] == true;
        let keeps = part["x-kubernetes-preserve-unknown-fields"] == true;
        let loses_fields = keeps || is_nullable(part);
        let fields = part["properties"].as_object().filter(|_| !loses_fields).cloned().unwrap_or_default();
        let entries_may_be_null = is_nullable(&part["additionalProperties"]);
        let Some(map) = part.as_object_mut() else { return };
        for name in ["allOf", "anyOf", "oneOf", "not", "default"] {
            map.remove(name);
        }
        if let Some(required) = map.get_mut("required").and_then(Value::as_array_mut) {
            required.retain(|name| {
                !entries_may_be_null && !name.as_str().and_then(|name| fields.get(name)).is_some_and(is_nullable)
            });
            if required.is_empty() {
                map.remove("required");
            }
        }
        let may_be_null = map.remove("nullable") == Some(Value::Bool(true));
        if loses_fields {
            map.remove("items");
            map.remove("properties");
        }
        let is_bare_list = map.get("type").is_some_and(|kind| kind == "array") && !map.contains_key("items");
        if may_be_null || is_bare_list || (keeps && map.get("type").is_some_and(|kind| kind == "object")) {
            map.remove("type");
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_second_version_has_less() {
        let schema = json!({"type": "object", "properties": {"spec": {"type": "object", "required": ["a", "b"], "properties": {
            "a": {"type": "string", "nullable": true}, "b": {"type": "array", "items": {"type": "string"}, "anyOf": [{}]},
            "c": {"type": "object", "x-kubernetes-embedded-resource": true}}}}});
        let (two, three) = (published(&schema, true), published(&schema, false));
        let spec = &two["properties"]["spec"];
        assert_eq!(spec["properties"]["a"], json!({}));
        assert_eq!(spec["properties"]["b"], json!({"type": "array", "items": {"type": "string"}}));
        assert_eq!(spec["required"], json!(["b"]));
        assert_eq!(two["properties"]["metadata"]["$ref"], format!("#/definitions/{METADATA}"));
        assert_eq!(three["properties"]["spec"]["properties"]["a"], schema["properties"]["spec"]["properties"]["a"]);
        assert_eq!(three["properties"]["spec"]["properties"]["c"]["required"], json!(["kind", "apiVersion"]));
        assert_eq!(three["properties"]["kind"]["type"], "string");
    }
}
