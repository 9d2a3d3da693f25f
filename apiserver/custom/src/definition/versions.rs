//! The versions of a definition: schemas, subresources, columns, selectable fields.

use keelstone_machinery::{
    field::{Causes, Path},
    validation::dns1035_label,
};
use serde_json::Value;

use super::{Depth, items, rules, text};
use crate::{
    constants::{DEPRECATION_WARNING_BYTES_MAX, SELECTABLE_FIELDS_MAX},
    schema::Schema,
};

const COLUMN_TYPES: [&str; 5] = ["boolean", "date", "integer", "number", "string"];
const COLUMN_FORMATS: [&str; 8] = ["byte", "date", "date-time", "double", "float", "int32", "int64", "password"];

/// A part of all versions, or that of each, with its place.
fn parts<'a>(spec: &'a Value, name: &str, joint: &str, at: &Path) -> Vec<(Path, &'a Value)> {
    let versions: Vec<&Value> = items(spec, "versions").collect();
    match versions.first() {
        Some(first) if versions.iter().all(|version| version[name] == first[name]) => {
            vec![(at.child(joint), &first[name])]
        }
        _ => {
            let each = versions.iter().enumerate();
            each.map(|(index, version)| (at.child("versions").index(index).child(name), &version[name])).collect()
        }
    }
}

pub fn check(spec: &Value, depth: Depth, at: &Path, causes: &mut Causes) {
    let all = at.child("versions");
    let mut names: Vec<&str> = Vec::new();
    for (index, version) in items(spec, "versions").enumerate() {
        let (at, name) = (all.index(index), text(version, "name"));
        let wrong = dns1035_label(name);
        if !wrong.is_empty() {
            causes.invalid(&at.child("name"), name, &wrong.join(","));
            // The original keeps the name of the first version in a second field.
            if index == 0 && !name.is_empty() {
                causes.invalid(&Path::from("spec.version"), name, &wrong.join(","));
            }
        }
        names.push(name);
        check_deprecation(version, &at.child("deprecationWarning"), causes);
        if !version["schema"]["openAPIV3Schema"].is_object() {
            causes.required(&at.child("schema").child("openAPIV3Schema"), "");
        }
    }
    let count = names.len();
    names.sort_unstable();
    names.dedup();
    if names.len() < count {
        causes.invalid(&all, spec["versions"].clone(), "must contain unique version names");
    }
    if items(spec, "versions").filter(|version| version["storage"] == true).count() != 1 {
        let detail = "must have exactly one version marked as storage version";
        causes.invalid(&all, spec["versions"].clone(), detail);
    }
    let schemas = parts(spec, "schema", "validation", at);
    for (index, (at, schema)) in schemas.iter().enumerate() {
        if schema["openAPIV3Schema"].is_object() {
            let serves_status = |version: &Value| version["subresources"]["status"].is_object();
            let has_status = match schemas.len() {
                1 => items(spec, "versions").any(serves_status),
                _ => serves_status(&spec["versions"][index]),
            };
            rules::check(&schema["openAPIV3Schema"], has_status, depth, &at.child("openAPIV3Schema"), causes);
        }
    }
    for (at, subresources) in parts(spec, "subresources", "subresources", at) {
        check_scale(&subresources["scale"], &at, causes);
    }
    for (at, columns) in parts(spec, "additionalPrinterColumns", "additionalPrinterColumns", at) {
        for (index, column) in columns.as_array().into_iter().flatten().enumerate() {
            check_column(column, &at.index(index), causes);
        }
    }
    check_selectable(spec, at, causes);
}

fn check_deprecation(version: &Value, at: &Path, causes: &mut Causes) {
    let Some(warning) = version["deprecationWarning"].as_str() else { return };
    if version["deprecated"] != true {
        return causes.invalid(at, warning, "can only be set for deprecated versions");
    }
    if warning.len() > DEPRECATION_WARNING_BYTES_MAX {
        causes.invalid(at, warning, &format!("must be <= {DEPRECATION_WARNING_BYTES_MAX} characters long"));
    }
    if warning.is_empty() {
        causes.invalid(at, warning, "must not be an empty string");
    }
    if let Some(index) = warning.find(char::is_control) {
        let detail = "must only contain printable UTF-8 characters; non-printable character found at index";
        causes.invalid(at, warning, &format!("{detail} {index}"));
    }
}

fn check_scale(scale: &Value, at: &Path, causes: &mut Causes) {
    if !scale.is_object() {
        return;
    }
    for (name, below, expected, required) in [
        ("specReplicasPath", &[".spec."][..], "under .spec", true),
        ("statusReplicasPath", &[".status."], "under .status", true),
        ("labelSelectorPath", &[".spec.", ".status."], "under either .spec or .status", false),
    ] {
        let (at, path) = (at.child("scale").child(name), text(scale, name));
        if path.is_empty() {
            if required {
                causes.required(&at, "");
            }
        } else if !path.starts_with('.') {
            causes.invalid(&at, path, "must be a simple json path starting with .");
        } else if !below.iter().any(|below| path.starts_with(below)) {
            causes.invalid(&at, path, &format!("should be a json path {expected}"));
        }
    }
}

fn check_column(column: &Value, at: &Path, causes: &mut Causes) {
    if text(column, "name").is_empty() {
        causes.required(&at.child("name"), "");
    }
    let kinds = format!("must be one of {}", COLUMN_TYPES.join(","));
    match text(column, "type") {
        "" => causes.required(&at.child("type"), &kinds),
        kind if COLUMN_TYPES.contains(&kind) => {}
        kind => causes.invalid(&at.child("type"), kind, &kinds),
    }
    let format = text(column, "format");
    if !format.is_empty() && !COLUMN_FORMATS.contains(&format) {
        causes.invalid(&at.child("format"), format, &format!("must be one of {}", COLUMN_FORMATS.join(",")));
    }
    match text(column, "jsonPath") {
        "" => causes.required(&at.child("JSONPath"), ""),
        path if !path.starts_with('.') => {
            causes.invalid(&at.child("JSONPath"), path, "must be a simple json path starting with .");
        }
        _ => {}
    }
}

fn check_selectable(spec: &Value, at: &Path, causes: &mut Causes) {
    let schema_of = |index: usize| &spec["versions"][index]["schema"]["openAPIV3Schema"];
    let joint = parts(spec, "selectableFields", "selectableFields", at);
    // Shared fields must fit the schema of each version.
    let is_new = |index: usize| index < joint.len() || schema_of(index) != schema_of(0);
    let versions = joint.iter().cycle().take(items(spec, "versions").count()).enumerate();
    for (index, (at, fields)) in versions.filter(|(index, (_, fields))| fields.is_array() && is_new(*index)) {
        if !schema_of(index).is_object() && fields[0].is_object() {
            causes.invalid(at, "", "may only be set when there is a schema");
            continue;
        }
        let schema = Schema::read(schema_of(index));
        let mut seen: Vec<&str> = Vec::new();
        for (index, field) in fields.as_array().into_iter().flatten().enumerate() {
            let (at, path) = (at.index(index).child("jsonPath"), text(field, "jsonPath"));
            if path.is_empty() {
                causes.required(&at, "");
                continue;
            }
            match follow(&schema, path) {
                Err(why) => {
                    causes.invalid(&at, path, &format!("is an invalid path: {why}"));
                    continue;
                }
                Ok(_) if path.starts_with(".metadata") => {
                    causes.invalid(&at, path, "must not point to fields in metadata");
                }
                Ok(found) if !["string", "boolean", "integer"].contains(&found.kind.as_str()) => {
                    let detail = "must point to a field of type string, boolean or integer. Enum string fields and strings \
                                  with formats are allowed.";
                    causes.invalid(&at, path, detail);
                }
                Ok(_) => {}
            }
            if seen.contains(&path) {
                causes.duplicate(&at, path);
            } else {
                seen.push(path);
            }
        }
        if seen.len() > SELECTABLE_FIELDS_MAX {
            causes.too_many(at, seen.len(), SELECTABLE_FIELDS_MAX);
        }
    }
}

/// The schema that a path such as `.spec.size` leads to.
fn follow<'a>(schema: &'a Schema, path: &str) -> Result<&'a Schema, String> {
    if path.contains('[') {
        return Err("array notation is not allowed".into());
    }
    let rest = path.strip_prefix('.').ok_or_else(|| format!("expected [ or . but got: {path}"))?;
    let missing = || "does not refer to a valid field".to_owned();
    rest.split('.').try_fold(schema, |schema, name| schema.field(name).ok_or_else(missing))
}
