//! The part of an OpenAPI document that is compared: the schemas, by which clients validate objects and compute patches.

use serde_json::Value;

/// The schemas whose names begin with `prefix`, without the differences that the API reference lists.
pub(crate) fn schemas(mut document: Value, prefix: &str) -> Value {
    let place = if document["swagger"].is_null() { "/components/schemas" } else { "/definitions" };
    let Some(Value::Object(all)) = document.pointer_mut(place).map(Value::take) else { return document };
    let is_compared = |(name, schema): &(String, Value)| {
        let is_for_streams = name.ends_with("Options") && schema["x-kubernetes-group-version-kind"].is_array();
        name.starts_with(prefix) && !is_for_streams
    };
    all.into_iter().filter(is_compared).map(|(name, schema)| (name, plain("", schema))).collect()
}

fn plain(key: &str, value: Value) -> Value {
    match value {
        Value::Array(mut names) if key == "required" => {
            names.sort_by_key(Value::to_string);
            names.into()
        }
        Value::Array(list) => list.into_iter().map(|item| plain("", item)).collect(),
        Value::Object(map) => {
            let is_compared = |(key, item): &(String, Value)| match key.as_str() {
                "description" => !item.is_string(),
                // This is the default.
                "x-kubernetes-list-type" => item != "atomic",
                "x-kubernetes-unions" => false,
                _ => true,
            };
            map.into_iter().filter(is_compared).map(|(key, item)| (key.clone(), plain(&key, item))).collect()
        }
        other => other,
    }
}
