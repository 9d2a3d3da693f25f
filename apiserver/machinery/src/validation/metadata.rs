use std::{cell::LazyCell, collections::BTreeSet};

use serde_json::Value;

use crate::constants::{ANNOTATIONS_BYTES_MAX, FIELD_MANAGER_BYTES_MAX};
use crate::field::{Causes, Path};
use crate::meta;

use super::{dns1123_label, label_value, qualified_name};

const SUBRESOURCE_BYTES_MAX: usize = 256;

/// Errors of a new object's metadata. `name_rule` is the kind's rule for names; a `generateName` is checked
/// by the same rule as the prefix it is.
pub fn object_meta(object: &Value, namespaced: bool, name_rule: &dyn Fn(&str) -> Vec<String>, causes: &mut Causes) {
    let path = Path::new("metadata");
    let (name, generate) = (meta::name(object), meta::generate_name(object));
    if !generate.is_empty() {
        causes.invalid_each(&path.child("generateName"), generate, &name_rule(&masked_prefix(generate)));
    }
    if name.is_empty() {
        causes.required(&path.child("name"), "name or generateName is required");
    } else {
        causes.invalid_each(&path.child("name"), name, &name_rule(name));
    }
    let namespace = meta::namespace(object);
    if namespaced && namespace.is_empty() {
        causes.required(&path.child("namespace"), "");
    } else if namespaced {
        causes.invalid_each(&path.child("namespace"), namespace, &dns1123_label(namespace));
    } else if !namespace.is_empty() {
        causes.forbidden(&path.child("namespace"), "not allowed on this type");
    }
    let generation = meta::generation(object);
    if generation < 0 {
        causes.invalid(&path.child("generation"), generation, "must be greater than or equal to 0");
    }
    common(object, &Value::Null, &path, causes);
}

/// A prefix that ends in `-` is valid if the name would be with a letter there.
fn masked_prefix(prefix: &str) -> String {
    match prefix.strip_suffix('-') {
        Some(rest) if !rest.is_empty() => format!("{rest}a"),
        _ => prefix.to_owned(),
    }
}

fn common(object: &Value, old: &Value, path: &Path, causes: &mut Causes) {
    labels(object, &path.child("labels"), causes);
    annotations(object, &path.child("annotations"), causes);
    owners(object, old, &path.child("ownerReferences"), causes);
    managers(object, old, path, causes);
    for finalizer in meta::finalizers(object) {
        let at = path.child("finalizers");
        causes.invalid_each(&at, finalizer, &qualified_name(finalizer));
    }
    let has_both = |object| ["orphan", "foregroundDeletion"].iter().all(|name| meta::finalizers(object).contains(name));
    if has_both(object) && !has_both(old) {
        let detail = "finalizer orphan and foregroundDeletion cannot be both set";
        causes.invalid(&path.child("finalizers"), meta::finalizers(object), detail);
    }
}

fn managers(object: &Value, old: &Value, path: &Path, causes: &mut Causes) {
    fn checked(entry: &Value) -> [&str; 4] {
        ["manager", "operation", "subresource", "fieldsType"].map(|field| entry[field].as_str().unwrap_or_default())
    }
    // Earlier releases have stored entries unchecked, which must not block updates.
    let stored = LazyCell::new(|| meta::managed_fields(old).iter().map(checked).collect::<BTreeSet<_>>());
    for (index, entry) in meta::managed_fields(object).iter().map(checked).enumerate() {
        let [manager, operation, subresource, fields_type] = entry;
        let at = |field: &str| path.child("managedFields").index(index).child(field);
        let mut found = Causes::new();
        match operation {
            "Apply" | "Update" => {}
            "" => found.required(&at("operation"), "must not be empty"),
            other => found.not_supported(&at("operation"), other, &["Apply", "Update"]),
        }
        if !["", "FieldsV1"].contains(&fields_type) {
            found.invalid(&at("fieldsType"), fields_type, "must be `FieldsV1`");
        }
        if manager.contains(char::is_control) {
            found.invalid(&at("manager"), manager, "should only contain printable characters");
        }
        if manager.len() > FIELD_MANAGER_BYTES_MAX {
            found.too_long(&at("manager"), FIELD_MANAGER_BYTES_MAX);
        }
        if subresource.len() > SUBRESOURCE_BYTES_MAX {
            found.too_long(&at("subresource"), SUBRESOURCE_BYTES_MAX);
        }
        if !found.is_empty() && !stored.contains(&entry) {
            causes.extend(found);
        }
    }
}

/// Errors of finalizers that have no domain and are none of the known ones. Custom resources may have such.
pub fn standard_finalizers(object: &Value, causes: &mut Causes) {
    let at = Path::new("metadata").child("finalizers");
    for (index, finalizer) in meta::finalizers(object).iter().enumerate() {
        if is_unqualified(finalizer) {
            causes.invalid(
                &at.index(index),
                *finalizer,
                "name is neither a standard finalizer name nor is it fully qualified",
            );
        }
    }
}

/// Warnings for such finalizers, of those that `old` does not have.
pub fn finalizer_warnings(new: &Value, old: Option<&Value>) -> Vec<String> {
    let mut added: BTreeSet<&str> = meta::finalizers(new).into_iter().filter(|name| is_unqualified(name)).collect();
    old.map(meta::finalizers).into_iter().flatten().for_each(|name| _ = added.remove(name));
    let warning = |name: &str| {
        let path = if name.contains('.') { " including a path (/)" } else { "" };
        format!(
            "metadata.finalizers: {name:?}: prefer a domain-qualified finalizer name{path} to avoid accidental \
             conflicts with other finalizer writers"
        )
    };
    added.into_iter().map(warning).collect()
}

fn is_unqualified(finalizer: &str) -> bool {
    !finalizer.contains('/') && !["orphan", "foregroundDeletion", "kubernetes"].contains(&finalizer)
}

fn labels(object: &Value, path: &Path, causes: &mut Causes) {
    for (key, value) in meta::labels(object) {
        causes.invalid_each(path, key, &qualified_name(key));
        causes.invalid_each(path, value, &label_value(value));
    }
}

fn annotations(object: &Value, path: &Path, causes: &mut Causes) {
    let mut bytes = 0;
    for (key, value) in meta::annotations(object) {
        causes.invalid_each(path, key, &qualified_name(&key.to_lowercase()));
        bytes += key.len() + value.len();
    }
    if bytes > ANNOTATIONS_BYTES_MAX {
        causes.too_long(path, ANNOTATIONS_BYTES_MAX);
    }
}

fn owners(object: &Value, old: &Value, path: &Path, causes: &mut Causes) {
    // Earlier releases have stored malformed versions, which must not block updates.
    let stored = LazyCell::new(|| meta::owner_references(old).iter().map(meta::api_version).collect::<BTreeSet<_>>());
    let (mut controller, mut is_reported) = (None::<String>, false);
    for (index, owner) in meta::owner_references(object).iter().enumerate() {
        let at = path.index(index);
        let text = |key: &str| owner.get(key).and_then(Value::as_str).unwrap_or_default();
        let version = text("apiVersion");
        if (version.ends_with('/') || version.matches('/').count() > 1) && !stored.contains(version) {
            causes.invalid(&at.child("apiVersion"), version, "must be <group>/<version> or <version>");
        }
        for key in ["apiVersion", "kind", "name", "uid"] {
            if text(key).is_empty() {
                causes.required(&at.child(key), "must not be empty");
            }
        }
        if ["v1", "/v1"].contains(&version) && text("kind") == "Event" {
            causes.invalid(&at, owner.clone(), "/v1, Kind=Event is disallowed from being an owner");
        }
        if owner.get("controller").and_then(Value::as_bool) == Some(true) {
            let this = format!("{}/{}", text("kind"), text("name"));
            if let Some(first) = &controller {
                let detail = format!(
                    "Only one reference can have Controller set to true. Found \"true\" in references for {first} and {this}"
                );
                // The whole list is shown once: a copy for each further controller would take quadratic time.
                let shown = if is_reported { owner.clone() } else { meta::owner_references(object).to_vec().into() };
                causes.invalid(path, shown, &detail);
                is_reported = true;
            } else {
                controller = Some(this);
            }
        }
    }
}

/// Errors of an update's metadata: what never changes, and what a deletion in progress forbids.
pub fn object_meta_update(new: &Value, old: &Value, causes: &mut Causes) {
    let path = Path::new("metadata");
    for key in ["name", "namespace", "uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds"] {
        causes.immutable(&path.child(key), &new["metadata"][key], &old["metadata"][key]);
    }
    if meta::deletion_timestamp(old).is_some() {
        let before: BTreeSet<&str> = meta::finalizers(old).into_iter().collect();
        let added: Vec<&str> = meta::finalizers(new).into_iter().filter(|f| !before.contains(f)).collect();
        if !added.is_empty() {
            let list: Vec<String> = added.iter().map(|f| format!("{f:?}")).collect();
            let detail = format!(
                "no new finalizers can be added if the object is being deleted, found new finalizers []string{{{}}}",
                list.join(", ")
            );
            causes.forbidden(&path.child("finalizers"), &detail);
        }
    }
    let generation = |object: &Value| object["metadata"]["generation"].as_i64().unwrap_or(0);
    if generation(new) < generation(old) {
        causes.invalid(&path.child("generation"), generation(new), "must not be decremented");
    }
    if meta::resource_version(new).is_empty() {
        causes.invalid(&path.child("resourceVersion"), "", "must be specified for an update");
    }
    common(new, old, &path, causes);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_manager_beyond_a_limit_is_refused_unless_it_is_stored() {
        for (field, bytes_max) in [("manager", FIELD_MANAGER_BYTES_MAX), ("subresource", SUBRESOURCE_BYTES_MAX)] {
            let [longest, too_long, other] = [bytes_max, bytes_max + 1, bytes_max + 2].map(|bytes| {
                let entry = json!({"operation": "Update", field: "m".repeat(bytes)});
                json!({"metadata": {"resourceVersion": "1", "managedFields": [entry]}})
            });
            for (new, old, errors) in [(&longest, &other, 0), (&too_long, &too_long, 0), (&too_long, &other, 1)] {
                let mut causes = Causes::new();
                object_meta_update(new, old, &mut causes);
                assert_eq!(causes.len(), errors, "{field}");
            }
        }
    }
}
