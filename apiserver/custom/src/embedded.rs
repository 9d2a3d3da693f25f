//! Objects of the API within objects: their apiVersion, kind and metadata follow the rules of any object.

use keelstone_machinery::{
    field::{Causes, Path, Step},
    gvk::{GroupVersionKind, parse_api_version},
    meta, schema as builtin, validation,
};
use serde_json::{Value, json};

use crate::schema::Schema;

/// Brings the metadata of an object and of those within it into its form. `unknown` gets the paths of what is dropped.
///
/// # Errors
/// The text for metadata that cannot be read.
pub fn read(
    schema: &Schema,
    is_object: bool,
    value: &mut Value,
    at: &Step,
    unknown: &mut Vec<String>,
) -> Result<(), String> {
    match value {
        Value::Object(map) => {
            if (is_object || schema.embedded)
                && let Some(metadata) = map.get_mut("metadata")
            {
                let prefix = at.path(true);
                let found = read_metadata(metadata)?;
                let full = |path: &str| if prefix.is_empty() { path.to_owned() } else { format!("{prefix}.{path}") };
                unknown.extend(found.iter().map(|path| full(path)));
            }
            for (name, below) in map {
                if let Some(schema) = schema.field(name).filter(|_| !(is_object && name == "metadata")) {
                    read(schema, false, below, &Step::Field(at, name), unknown)?;
                }
            }
        }
        Value::Array(list) => {
            for (index, item) in list.iter_mut().enumerate() {
                if let Some(schema) = &schema.items {
                    read(schema, false, item, &Step::Index(at, index), unknown)?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// Drops each apiVersion and kind of an embedded object that is not a string. An apply to `status` can store one, and it
/// must not make the later patches fail. `error` gets the text for the first one.
pub fn drop_mistyped(schema: &Schema, value: &mut Value, at: &Step, error: &mut Option<String>) {
    match (value, &schema.items) {
        (Value::Object(map), _) => map.retain(|name, below| {
            let at = Step::Field(at, name);
            let is_mistyped = schema.embedded && (name == "apiVersion" || name == "kind") && !below.is_string();
            if is_mistyped {
                error.get_or_insert_with(|| format!("{}: Invalid value: {below}: must be a string", at.path(true)));
            } else if let Some(inner) = schema.field(name) {
                drop_mistyped(inner, below, &at, error);
            }
            !is_mistyped
        }),
        (Value::Array(list), Some(inner)) => {
            for (index, item) in list.iter_mut().enumerate() {
                drop_mistyped(inner, item, &Step::Index(at, index), error);
            }
        }
        _ => {}
    }
}

/// Gives the paths of unknown fields, from `metadata` on.
pub fn read_metadata(metadata: &mut Value) -> Result<Vec<String>, String> {
    // The kind that has nothing but metadata.
    let kind = GroupVersionKind::new("meta.k8s.io", "v1", "PartialObjectMetadata");
    let mut object = json!({ "metadata": metadata.take() });
    let unknown = builtin::prune_to_paths(&kind, &mut object)?;
    *metadata = object["metadata"].take();
    if metadata.is_null() {
        *metadata = json!({});
    }
    // Go omits these, so a patch does not find them. An empty managedFields asks to clear them.
    if let Some(fields) = metadata.as_object_mut() {
        fields.retain(|name, value| match value {
            Value::Object(map) => !map.is_empty(),
            Value::Array(list) => !list.is_empty() || name == "managedFields",
            Value::Number(number) => name != "generation" || number.as_i64() != Some(0),
            other => *other != "",
        });
    }
    Ok(unknown)
}

/// Errors of the objects within a value.
pub fn check(schema: &Schema, value: &Value, at: &Path, causes: &mut Causes) {
    match value {
        Value::Object(map) => {
            if schema.embedded {
                check_object(value, at, causes);
            }
            for (name, below) in map {
                if let Some(inner) = schema.properties.get(name) {
                    check(inner, below, &at.child(name), causes);
                } else if let Some(inner) = schema.field(name) {
                    check(inner, below, &at.key(name), causes);
                }
            }
        }
        Value::Array(list) => {
            for (index, item) in list.iter().enumerate() {
                schema.items.iter().for_each(|inner| check(inner, item, &at.index(index), causes));
            }
        }
        _ => {}
    }
}

fn check_object(object: &Value, at: &Path, causes: &mut Causes) {
    for name in ["apiVersion", "kind"] {
        match object.get(name) {
            None => causes.required(&at.child(name), ""),
            Some(Value::String(text)) if text.is_empty() => causes.invalid(&at.child(name), "", "must not be empty"),
            Some(Value::String(_)) => {}
            Some(other) => causes.invalid(&at.child(name), other.clone(), "must be a string"),
        }
    }
    let api_version = meta::api_version(object);
    if parse_api_version(api_version).1.contains('/') {
        let detail = format!("unexpected GroupVersion string: {api_version}");
        causes.invalid(&at.child("apiVersion"), api_version, &detail);
    }
    let kind = meta::kind(object);
    let wrong = validation::dns1035_label(&kind.to_lowercase());
    if !kind.is_empty() && !wrong.is_empty() {
        let detail = format!("may have mixed case, but should otherwise match: {}", wrong.join(","));
        causes.invalid(&at.child("kind"), kind, &detail);
    }
    if object["metadata"].is_object() {
        let mut named = json!({ "metadata": object["metadata"] });
        if meta::name(&named).is_empty() {
            meta::set_name(&mut named, "fakename");
        }
        let mut found = Causes::new();
        let namespaced = !meta::namespace(&named).is_empty();
        validation::object_meta(&named, namespaced, &validation::path_segment_name, &mut found);
        for mut cause in found.into_vec() {
            cause.field = at.child(&cause.field).to_string();
            causes.push(cause);
        }
    }
}
