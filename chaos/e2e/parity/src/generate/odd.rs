//! The values that nobody means to send: what templates, other languages and typing errors make.

use rand::{rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};

use super::{
    focus::Choice,
    template::{Extent, sample},
};
use crate::{alike, plain::items, program::TWICE};

/// These say which object is meant, so they always stay as they are.
const IDENTITY: [&str; 4] = ["/apiVersion", "/kind", "/metadata", "/metadata/name"];

/// Most fields of their type refuse these.
const INVALID_TEXTS: [&str; 5] =
    ["Not valid!", "a/b/c", "-1", "../x", "a-name-that-is-one-character-longer-than-a-dns-label-may-ever-be"];
const INVALID_NUMBERS: [i64; 3] = [-1, 101, 70_000];

/// The JSON pointers of all values within `body` but for its identity, each before those within it.
pub(crate) fn pointers(body: &Value) -> Vec<String> {
    fn collect(value: &Value, at: &str, out: &mut Vec<String>) {
        let below: Vec<(String, &Value)> = match value {
            Value::Object(map) => map.iter().map(|(key, value)| (key.replace('/', "~1"), value)).collect(),
            Value::Array(list) => list.iter().enumerate().map(|(index, item)| (index.to_string(), item)).collect(),
            _ => Vec::new(),
        };
        for (step, value) in below {
            let pointer = format!("{at}/{step}");
            out.push(pointer.clone());
            collect(value, &pointer, out);
        }
    }
    let mut out = Vec::new();
    collect(body, "", &mut out);
    out.retain(|pointer| !IDENTITY.contains(&pointer.as_str()));
    out
}

pub(crate) fn remove(body: &mut Value, pointer: &str) {
    let Some((parent, last)) = pointer.rsplit_once('/') else { return };
    match (body.pointer_mut(parent), last.parse::<usize>()) {
        (Some(Value::Array(list)), Ok(index)) => drop(list.remove(index)),
        (Some(Value::Object(map)), _) => drop(map.remove(&last.replace("~1", "/"))),
        _ => {}
    }
}

/// Makes one value of the body odd. `other` is another body of the same kind.
pub(super) fn spoil(random: &mut StdRng, oddity: &Choice, body: &mut Value, other: &Value) {
    let Some(pointer) = pointers(body).choose(random).cloned() else { return };
    let is_raw = is_raw(body, &pointer);
    let Some(value) = body.pointer_mut(&pointer) else { return };
    let other = other.pointer(&pointer).unwrap_or(value).clone();
    match (oddity.make(random), &mut *value) {
        (0..=2, _) => *value = Value::Null,
        (3..=4, _) => *value = empty(value),
        (5, _) => {
            *value = sample(random, &json!({"any": ["text", 7, 1.5, true, {"all": [1]}, {"x!": 1}]}), Extent::Whole)
        }
        (6, Value::Object(map)) => drop(map.insert("unknown".into(), json!(1))),
        (7, Value::Object(map)) if !is_raw => {
            let again = other.as_object().into_iter().flatten().find(|(key, _)| map.contains_key(*key));
            map.extend(again.map(|(key, value)| (format!("{key}{TWICE}"), value.clone())));
        }
        (10.., Value::String(text)) => *text = INVALID_TEXTS.choose(random).copied().unwrap_or_default().into(),
        (10.., Value::Number(_)) => *value = json!(INVALID_NUMBERS.choose(random)),
        (_, Value::Array(list)) => list.extend(items(&other).cloned()),
        (_, Value::Number(number)) => *value = json!(number.as_f64()),
        _ => remove(body, &pointer),
    }
}

/// Kubernetes stores the bytes of such a field, with both values of a duplicate key. That is a listed difference.
fn is_raw(body: &Value, pointer: &str) -> bool {
    let has_data = body["kind"] == "ControllerRevision" || body["kind"] == "ResourceClaim";
    pointer.contains("/opaque/parameters") || has_data && pointer.split('/').any(|field| field == "data")
}

fn empty(like: &Value) -> Value {
    match like {
        Value::Object(_) => json!({}),
        Value::Array(_) => json!([]),
        Value::String(_) => json!(""),
        Value::Number(_) => json!(0),
        Value::Bool(_) | Value::Null => json!(false),
    }
}

/// True for an empty field in the metadata of an embedded resource, which pruning removes.
pub(crate) fn is_empty_metadata(at: &str, field: &Value) -> bool {
    at.rfind("/metadata/").is_some_and(|depth| depth > 0) && alike::value("", field).is_none()
}
