//! When two responses are the same to a client. [`crate::intended`] lists what this overlooks.

use std::{collections::BTreeSet, fmt, sync::LazyLock};

use keelstone_machinery::{facts::Facts, meta};
use regex::{Captures, Regex};
use serde_json::{Map, Value};

use crate::{intended::ADDED_HOSTS, plain::pattern_of, script::Answer};

/// In a message, the value of a generated expression follows this.
const VALUE_MARK: char = '«';
static SUPPORTED: LazyLock<Regex> = LazyLock::new(|| pattern_of(r#"supported values: ("[^"]*"(?:, "[^"]*")*)"#));
/// Go shows the fields of its own types.
static SHOWN: LazyLock<Regex> =
    LazyLock::new(|| pattern_of(r#"(?s)Invalid value: (\{.*\}|\[.*\]|null|"(\{|map\[).*[}\]]"): "#));
/// The reasons that a TokenReview gives for a token whose account or bound object is gone.
static REVOKED: LazyLock<Regex> =
    LazyLock::new(|| pattern_of(r#"(service account token has been invalidated|\w[\w ]* UID \(|serviceaccounts ").*"#));

/// A place in which two responses differ.
#[non_exhaustive]
pub struct Difference {
    /// A JSON pointer into `{code, headers, body}`.
    pub at: String,
    pub(crate) ours: Option<Value>,
    pub(crate) theirs: Option<Value>,
}

impl Difference {
    /// The start of the place, without indexes.
    pub(crate) fn summary(&self) -> String {
        if let ("/code", Some(ours), Some(theirs)) = (self.at.as_str(), &self.ours, &self.theirs) {
            return format!("{ours} instead of {theirs}");
        }
        let steps = self.at.split('/').filter(|step| step.parse::<usize>().is_err());
        steps.take(4).collect::<Vec<_>>().join("/")
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |value: &Option<Value>| value.as_ref().map_or("nothing".to_owned(), Value::to_string);
        write!(f, "{}\n    ours   {}\n    theirs {}", self.at, text(&self.ours), text(&self.theirs))
    }
}

/// The places in which our response differs from kube-apiserver's, the status code first.
pub fn differences(ours: &Answer, theirs: &Answer) -> Vec<Difference> {
    if ours == theirs {
        return Vec::new();
    }
    let watched = events(ours).zip(events(theirs));
    let (mut ours, mut theirs) = (plain(ours), plain(theirs));
    if let Some((our_events, their_events)) = watched {
        theirs["body"] = without_extra_events(&their_events, &our_events).into();
        ours["body"] = our_events.into();
    }
    if theirs["code"] == 500 && [400, 422].iter().any(|code| ours["code"] == *code) {
        theirs["code"] = ours["code"].clone();
        for body in [&mut ours, &mut theirs].into_iter().filter_map(|answer| answer["body"].as_object_mut()) {
            body.retain(|name, _| !["code", "reason", "details", "message"].contains(&name.as_str()));
        }
    }
    if ours["code"] != theirs["code"] {
        let [ours, theirs] = [ours, theirs].map(|mut answer| (answer["code"].take(), answer["body"].take()));
        let at = |at: &str, ours, theirs| Difference { at: at.into(), ours: Some(ours), theirs: Some(theirs) };
        let both = [at("/code", ours.0, theirs.0), at("/body", ours.1, theirs.1)];
        return both.into_iter().filter(|difference| difference.ours != difference.theirs).collect();
    }
    if theirs["body"]["status"] == "Failure" && !theirs.to_string().contains("\"message\":") {
        [&mut ours, &mut theirs].into_iter().for_each(|answer| drop_wording(&mut answer["body"]));
        // One fault of an object is often reported at several places.
        let causes = |answer: &Value| answer["body"]["details"]["causes"].as_array().cloned().unwrap_or_default();
        if theirs["code"] == 422 && causes(&ours).iter().any(|cause| causes(&theirs).contains(cause)) {
            ours["body"]["details"]["causes"] = causes(&theirs).into();
        }
    }
    let mut found = Vec::new();
    walk(Some(&ours), Some(&theirs), "", &mut found);
    found
}

/// A failure without its messages, unless they are all that it says. It then matches any message.
pub fn without_wording(mut answer: Answer) -> Answer {
    answer.body.iter_mut().filter(|body| body["status"] == "Failure" && body["code"] != 500).for_each(drop_wording);
    answer
}

fn drop_wording(status: &mut Value) {
    let drop_message = |value: &mut Value| drop(value.as_object_mut().map(|map| map.remove("message")));
    drop_message(status);
    if let Some(Value::Array(causes)) = status.pointer_mut("/details/causes") {
        for cause in causes.iter_mut() {
            if let Some((_, value)) = crate::text(&cause["message"]).split_once(VALUE_MARK) {
                cause["value"] = format!("{value}»").into();
            }
            drop_message(cause);
        }
        // The cause of a policy's refusal has nothing else.
        causes
            .iter_mut()
            .filter(|cause| cause.as_object().is_some_and(Map::is_empty))
            .for_each(|cause| drop(cause.take()));
        // Kubernetes confuses the two.
        for field in causes.iter_mut().filter_map(|cause| cause.get_mut("field")) {
            *field =
                field.as_str().unwrap_or_default().replace("Config.service.namespace", "Config.service.name").into();
        }
        causes.sort_by_key(Value::to_string);
        causes.dedup();
        // It says why a JSON patch failed, and is nothing but a message.
        if causes.iter().all(|cause| cause["reason"] == "UnexpectedServerResponse") {
            status.as_object_mut().map(|status| status.remove("details"));
        }
    }
}

fn plain(answer: &Answer) -> Value {
    let mut plain = value("", &answer.as_value()).unwrap_or_default();
    let mut headers = plain["headers"].as_array().cloned().unwrap_or_default();
    let has = |header: &Value, text: &str| header.as_str().is_some_and(|header| header.contains(text));
    if headers.iter().any(|header| has(header, "json patch duplicate field")) {
        headers.retain(|header| !has(header, "\"duplicate field"));
    }
    headers.sort_by_key(Value::to_string);
    plain["headers"] = headers.into();
    if let Some(Value::String(error)) = plain.pointer_mut("/body/status/error") {
        *error = REVOKED.replace(error, "<revoked>").into_owned();
    }
    plain
}

/// The events of a watch; `None` for any other response.
fn events(answer: &Answer) -> Option<Vec<Value>> {
    answer.body.first().filter(|first| first["type"].is_string() && first["object"].is_object())?;
    let mut events: Vec<Value> = answer.body.iter().filter_map(|event| value("", event)).collect();
    // Kubernetes sets these in the step that we leave out.
    for event in events.iter_mut().filter(|event| is_deleted_pod(event)) {
        for key in ["deletionTimestamp", "deletionGracePeriodSeconds", "generation"] {
            meta::set(&mut event["object"], key, Value::Null);
        }
        if meta::finalizers(&event["object"]).iter().all(|name| ["orphan", "foregroundDeletion"].contains(name)) {
            meta::set(&mut event["object"], "finalizers", Value::Null);
        }
    }
    Some(events)
}

fn is_deleted_pod(event: &Value) -> bool {
    event["type"] == "DELETED" && event["object"]["kind"] == "Pod"
}

/// kube-apiserver's events without those that we lack by intent, for idle writes and a pod's last step. All of our own events count.
fn without_extra_events(theirs: &[Value], ours: &[Value]) -> Vec<Value> {
    let mut kept = Vec::new();
    for (at, event) in theirs.iter().enumerate() {
        let (object, metadata) = (&event["object"], &event["object"]["metadata"]);
        let is_same_object = |other: &&Value| meta::name(&other["object"]) == meta::name(object);
        let is_repeated = theirs[..at].iter().rfind(is_same_object).is_some_and(|last| last["object"] == *object);
        let is_last_step = metadata["deletionTimestamp"].is_string()
            && ["deletionGracePeriodSeconds", "finalizers"].iter().all(|key| metadata[key].is_null())
            && theirs[at + 1..].iter().find(is_same_object).is_some_and(is_deleted_pod);
        let is_extra = event["type"] == "MODIFIED" && (is_repeated || is_last_step);
        if !is_extra || ours.get(kept.len()) == Some(event) {
            kept.push(event.clone());
        }
    }
    kept
}

fn text(text: &str) -> String {
    if !text.contains(": ") {
        return text.to_owned();
    }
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

/// A value without the zeros that Go does not tell from absent values, and with unordered lists in one order.
pub(crate) fn value(key: &str, given: &Value) -> Option<Value> {
    match given {
        _ if key == ADDED_HOSTS => None,
        Value::Null | Value::Bool(false) => None,
        Value::Number(number) if number.as_f64() == Some(0.0) => None,
        Value::String(empty) if empty.is_empty() => None,
        Value::String(given) => Some(text(given).into()),
        Value::Array(list) => {
            let mut list: Vec<Value> = list.iter().map(|item| value(key, item).unwrap_or_default()).collect();
            if key == "managedFields" {
                // Their order depends on the second in which each write came.
                list.sort_by_cached_key(|entry| {
                    ["manager", "operation", "apiVersion", "subresource"].map(|key| entry[key].to_string())
                });
            } else if key == "resources" && list.iter().all(|one| one["verbs"].is_array()) {
                // Discovery has the CRDs of a group in any order.
                list.sort_by_key(|resource| resource["name"].to_string());
            } else if key == "causes" || key == "verbs" {
                list.sort_by_key(Value::to_string);
            }
            (!list.is_empty()).then(|| list.into())
        }
        Value::Object(_) if key == "fieldsV1" => Some(given.clone()),
        Value::Object(map) if is_custom(given) => {
            let mut map = map.clone();
            map["metadata"] = value("metadata", &given["metadata"]).unwrap_or_default();
            Some(map.into())
        }
        Value::Object(map) => {
            let mut map: Map<String, Value> =
                map.iter().filter_map(|(key, item)| Some((key.clone(), value(key, item)?))).collect();
            // A question is not stored, so it has none.
            let is_question = |kind: &str| kind.ends_with("Review") || kind == "TokenRequest";
            if map.get("kind").and_then(Value::as_str).is_some_and(is_question) {
                map.remove("metadata");
            }
            // Kubernetes shuffles a namespace's finalizers when its deletion adds one.
            if given["labels"]["kubernetes.io/metadata.name"].is_string() && given["deletionTimestamp"].is_string() {
                map.get_mut("finalizers")
                    .and_then(Value::as_array_mut)
                    .into_iter()
                    .for_each(|all| all.sort_by_key(Value::to_string));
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

/// A custom object, in which zeros and nulls count.
pub(crate) fn is_custom(object: &Value) -> bool {
    let has_identity = !meta::kind(object).is_empty() && !meta::uid(object).is_empty();
    has_identity && Facts::global().by_gvk(&meta::gvk(object)).is_none()
}

/// The places in which two values differ.
pub fn between(ours: &Value, theirs: &Value) -> Vec<Difference> {
    let mut found = Vec::new();
    walk(Some(ours), Some(theirs), "", &mut found);
    found
}

fn walk(ours: Option<&Value>, theirs: Option<&Value>, at: &str, out: &mut Vec<Difference>) {
    match (ours, theirs) {
        _ if ours == theirs => {}
        (Some(Value::Object(a)), Some(Value::Object(b))) => {
            for key in a.keys().chain(b.keys()).collect::<BTreeSet<_>>() {
                walk(a.get(key), b.get(key), &format!("{at}/{}", key.replace('~', "~0").replace('/', "~1")), out);
            }
        }
        (Some(Value::Array(a)), Some(Value::Array(b))) if a.len() == b.len() => {
            (0..a.len()).for_each(|index| walk(a.get(index), b.get(index), &format!("{at}/{index}"), out));
        }
        _ => out.push(Difference { at: at.to_owned(), ours: ours.cloned(), theirs: theirs.cloned() }),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_kube_apiserver_may_repeat_an_event() {
        let watch = |types: &[&str]| {
            let event = |kind| json!({"type": kind, "object": {"kind": "ConfigMap", "metadata": {"name": "a"}}});
            Answer { code: 200, headers: Vec::new(), body: types.iter().map(event).collect() }
        };
        let (once, twice) = (watch(&["ADDED", "DELETED"]), watch(&["ADDED", "MODIFIED", "DELETED"]));
        assert!(differences(&once, &twice).is_empty() && differences(&twice, &twice).is_empty());
        assert_eq!(differences(&twice, &once)[0].at, "/body");
    }
}
