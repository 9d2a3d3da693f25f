//! The conversion webhook of all generated CustomResourceDefinitions.
//!
//! It needs no schema: `v2` differs from `v1` in that some fields of `spec` have a suffix.

use serde_json::{Value, json};

const SUFFIX: &str = "V2";

/// The name in `v2` of a field of `spec`. About half of the names stay the same.
pub(crate) fn name_in_v2(name: &str) -> String {
    match name.starts_with(['a', 'c', 'e', 's']) {
        true => format!("{name}{SUFFIX}"),
        false => name.to_owned(),
    }
}

pub(super) fn respond(mut request: Value) -> Value {
    let mut objects = request["objects"].take();
    for object in objects.as_array_mut().into_iter().flatten() {
        convert(object, request["desiredAPIVersion"].as_str().unwrap_or_default());
    }
    json!({"uid": request["uid"], "result": {"status": "Success"}, "convertedObjects": objects})
}

pub(crate) fn convert(object: &mut Value, api_version: &str) {
    if object["apiVersion"] == api_version {
        return;
    }
    object["apiVersion"] = api_version.into();
    let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut) else { return };
    let rename = |name: &str| match api_version.ends_with("/v2") {
        true => name_in_v2(name),
        false => name.strip_suffix(SUFFIX).unwrap_or(name).to_owned(),
    };
    *spec = std::mem::take(spec).into_iter().map(|(name, value)| (rename(&name), value)).collect();
}
