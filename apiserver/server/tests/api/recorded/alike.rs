//! When two answers are the same to a client. What is passed over here is in docs/reference/api.md, under
//! "Differences from kube-apiserver".

use std::{collections::BTreeSet, sync::LazyLock};

use regex::{Captures, Regex};
use serde_json::{Map, Value};

use super::script::Answer;

static SUPPORTED: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#"supported values: ("[^"]*"(?:, "[^"]*")*)"#).unwrap());
/// Go shows the fields of its own types.
static SHOWN: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#"(?s)Invalid value: (\{.*\}|\[.*\]|null|"(\{|map\[).*[}\]]"): "#).unwrap());

/// The places in which our answer differs from the recorded one, with both.
pub fn differences(ours: &Answer, theirs: &Answer) -> Vec<(String, String)> {
    let (mut ours, mut theirs) = (plain(ours), plain(theirs));
    // Bad input is not the server's fault.
    if theirs["code"] == 500 && (ours["code"] == 400 || ours["code"] == 422) {
        for answer in [&mut ours, &mut theirs] {
            answer["code"] = 400.into();
            let body = answer["body"].as_object_mut().unwrap();
            ["code", "reason", "details", "message"].iter().for_each(|key| drop(body.remove(*key)));
        }
    }
    let mut found = Vec::new();
    walk(&ours, &theirs, "", &mut found);
    found
}

fn plain(answer: &Answer) -> Value {
    let mut answer = answer.as_value();
    sort(&mut answer["headers"]);
    let mut plain = value("", &answer).unwrap_or_default();
    if !plain["headers"].is_array() {
        plain["headers"] = Vec::<Value>::new().into();
    }
    plain
}

fn sort(list: &mut Value) {
    if let Some(list) = list.as_array_mut() {
        list.sort_by_key(Value::to_string);
    }
}

fn text(text: &str) -> String {
    // The lines after the first one show Go's own fields.
    let text = if text.contains("Forbidden: ") { text.lines().next().unwrap_or_default() } else { text };
    if let Some((what, errors)) = text.split_once("strict decoding error: ") {
        let errors: BTreeSet<&str> = errors.split(", ").collect();
        return format!("{what}strict decoding error: {}", errors.into_iter().collect::<Vec<_>>().join(", "));
    }
    let sorted = |found: &Captures| {
        let names: BTreeSet<&str> = found[1].split(", ").collect();
        format!("supported values: {}", names.into_iter().collect::<Vec<_>>().join(", "))
    };
    SHOWN.replace_all(&SUPPORTED.replace_all(text, sorted), "Invalid value: <shown>: ").into_owned()
}

/// A value without what the API does not tell from an absent one, and lists whose order says nothing in one order.
fn value(key: &str, given: &Value) -> Option<Value> {
    match given {
        Value::Null | Value::Bool(false) => None,
        Value::Number(number) if number.as_f64() == Some(0.0) => None,
        Value::String(empty) if empty.is_empty() => None,
        Value::String(given) => Some(text(given).into()),
        Value::Array(list) => {
            let mut list: Vec<Value> = list.iter().map(|item| value(key, item).unwrap_or_default()).collect();
            if ["causes", "verbs", "managedFields"].contains(&key) {
                list.sort_by_key(Value::to_string);
            }
            (!list.is_empty()).then(|| list.into())
        }
        Value::Object(map) if key == "fieldsV1" => Some(owned(map)),
        Value::Object(map) => {
            let mut map: Map<String, Value> =
                map.iter().filter_map(|(key, item)| Some((key.clone(), value(key, item)?))).collect();
            if map.contains_key("fieldsV1") {
                map.remove("time");
            }
            // A question is not stored, so it has none.
            let is_question = |kind: &str| kind.ends_with("Review") || kind == "TokenRequest";
            if map.get("kind").and_then(Value::as_str).is_some_and(is_question) {
                map.remove("metadata");
            }
            if key == "columnDefinitions" {
                map.remove("description");
            }
            // The causes say the same.
            if map.get("details").is_some_and(|details| details["causes"].as_array().is_some_and(|all| all.len() > 1)) {
                map.remove("message");
            }
            (!map.is_empty()).then(|| map.into())
        }
        other => Some(other.clone()),
    }
}

/// Owned fields, without the mark that a struct itself is owned.
fn owned(fields: &Map<String, Value>) -> Value {
    let below = |value: &Value| value.as_object().map_or_else(|| value.clone(), owned);
    fields.iter().filter(|(key, _)| *key != ".").map(|(key, value)| (key.clone(), below(value))).collect()
}

fn walk(ours: &Value, theirs: &Value, at: &str, out: &mut Vec<(String, String)>) {
    match (ours, theirs) {
        (Value::Object(a), Value::Object(b)) => {
            let keys: BTreeSet<&String> = a.keys().chain(b.keys()).collect();
            for key in keys {
                let at = format!("{at}/{}", key.replace('~', "~0").replace('/', "~1"));
                match (a.get(key), b.get(key)) {
                    (Some(a), Some(b)) => walk(a, b, &at, out),
                    (a, b) => out.push((at, both(a, b))),
                }
            }
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            a.iter().zip(b).enumerate().for_each(|(index, (a, b))| walk(a, b, &format!("{at}/{index}"), out));
        }
        _ if ours != theirs => out.push((at.to_owned(), both(Some(ours), Some(theirs)))),
        _ => {}
    }
}

fn both(ours: Option<&Value>, theirs: Option<&Value>) -> String {
    let text = |value: Option<&Value>| value.map_or("nothing".to_owned(), Value::to_string);
    format!("\n    ours   {}\n    theirs {}", text(ours), text(theirs))
}
