//! When two responses are the same to a client.

use std::{collections::BTreeSet, fmt, sync::LazyLock};

use keelstone_machinery::{facts::Facts, meta};
use regex::{Captures, Regex};
use serde_json::{Map, Value};

use crate::{plain::pattern_of, script::Answer};

pub(crate) const NO_500: &str = "Invalid input that causes a 500 in Kubernetes gets a 400 or 422.";
const WORDING: &str = "Field descriptions, some error messages, and the order of causes, warnings and verbs differ.";
const REVIEWS: &str = "Responses to reviews and token requests have no metadata.";
const ZEROS: &str = "Zero values that Go omits, such as `hostNetwork: false`, are stored as created.";
const IDLE_WRITES: &str = "A write that changes nothing causes no watch event.";
const LAST_STEP: &str = "A pod that is deleted without a grace period causes one watch event.";
const SCALE: &str =
    "A write to `scale` has a time in `managedFields`, and does not split the entries of other managers.";
const TRACKING: &str =
    "A custom object's managers are also tracked if it has duplicate list items or an invalid part that is discarded.";
const PRUNING: &str =
    "An apply does not fail because it sends a conversion webhook an object with missing or null metadata.";
const GENERATION: &str = "An update that leaves the stored object unchanged does not increment `generation`.";

/// All that this module overlooks, in the words of docs/reference/api.md. A test keeps the two the same.
pub const INTENDED: [&str; 10] =
    [NO_500, WORDING, REVIEWS, ZEROS, IDLE_WRITES, LAST_STEP, SCALE, TRACKING, PRUNING, GENERATION];

static SUPPORTED: LazyLock<Regex> = LazyLock::new(|| pattern_of(r#"supported values: ("[^"]*"(?:, "[^"]*")*)"#));
/// Go shows the fields of its own types.
static SHOWN: LazyLock<Regex> =
    LazyLock::new(|| pattern_of(r#"(?s)Invalid value: (\{.*\}|\[.*\]|null|"(\{|map\[).*[}\]]"): "#));

/// A place in which two responses differ.
#[non_exhaustive]
pub struct Difference {
    /// A JSON pointer into `{code, headers, body}`.
    pub at: String,
    ours: Option<Value>,
    theirs: Option<Value>,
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
    let (mut ours, mut theirs) = (plain(ours), plain(theirs));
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
    if !theirs.to_string().contains("\"message\":") && theirs["body"]["status"] == "Failure" {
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

/// The intended difference that explains why the responses to a write differ, if it also makes the stored objects differ.
/// `before` is the object as kube-apiserver last returned it.
pub(crate) fn intended(ours: &Answer, theirs: &Answer, before: &Value) -> Option<&'static str> {
    let content = |object: &Value| {
        let mut object = value("", object).unwrap_or_default();
        (object["metadata"], object["status"]) = (Value::Null, Value::Null);
        object
    };
    let (mine, other) = (ours.body.first()?, theirs.body.first()?);
    let is_unchanged = ours.code == 200 && content(mine) == content(before);
    let is_immutable = |cause: &Value| cause["reason"] == "FieldValueForbidden";
    let only_in = |place: &str| differences(ours, theirs).iter().all(|difference| difference.at.starts_with(place));
    let is_untracked = is_custom(other) && meta::managed_fields(other) == meta::managed_fields(before);
    let message = other["message"].as_str().unwrap_or_default();
    match theirs.code {
        500 if message.contains("returned invalid metadata") => Some(PRUNING),
        500 if message.contains("duplicate entries") && !message.contains("typed patch object") => Some(TRACKING),
        200 | 201 if is_untracked && only_in("/body/metadata/managedFields") => Some(TRACKING),
        422 if is_unchanged && other["details"]["causes"].as_array()?.iter().all(is_immutable) => Some(ZEROS),
        200 if is_unchanged && only_in("/body/metadata/generation") => Some(GENERATION),
        _ => None,
    }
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
        causes.iter_mut().for_each(drop_message);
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
    headers.sort_by_key(Value::to_string);
    plain["headers"] = headers.into();
    if answer.body.first().is_some_and(|first| first["type"].is_string() && first["object"].is_object()) {
        plain["body"] = events(answer.body.iter().filter_map(|event| value("", event))).into();
    }
    plain
}

/// The events of a watch that tell the client something.
fn events(all: impl Iterator<Item = Value>) -> Vec<Value> {
    let mut events: Vec<Value> = Vec::new();
    for mut event in all {
        let is_same_object = |other: &Value| meta::name(&other["object"]) == meta::name(&event["object"]);
        let last = events.iter().rposition(is_same_object);
        if event["type"] == "MODIFIED" && last.is_some_and(|last| events[last]["object"] == event["object"]) {
            continue;
        }
        if event["type"] == "DELETED" && event["object"]["kind"] == "Pod" {
            let metadata = |last: usize| &events[last]["object"]["metadata"];
            let is_unheld = |last: &usize| {
                ["deletionGracePeriodSeconds", "finalizers"].iter().all(|key| metadata(*last)[key].is_null())
            };
            let last_step = last.filter(|last| metadata(*last)["deletionTimestamp"].is_string()).filter(is_unheld);
            last_step.map(|last| events.remove(last));
            for key in ["deletionTimestamp", "deletionGracePeriodSeconds", "generation"] {
                meta::set(&mut event["object"], key, Value::Null);
            }
        }
        events.push(event);
    }
    events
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

/// A value without the zeros that Go does not tell from absent values, and with unordered lists in one order.
fn value(key: &str, given: &Value) -> Option<Value> {
    match given {
        Value::Null | Value::Bool(false) => None,
        Value::Number(number) if number.as_f64() == Some(0.0) => None,
        Value::String(empty) if empty.is_empty() => None,
        Value::String(given) => Some(text(given).into()),
        Value::Array(list) => {
            let mut list: Vec<Value> = list.iter().map(|item| value(key, item).unwrap_or_default()).collect();
            if key == "managedFields" {
                // Their order depends on the second in which each write came.
                list.sort_by_key(|entry| {
                    ["manager", "operation", "apiVersion", "subresource"].map(|key| entry[key].to_string())
                });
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
            if map.get("subresource").is_some_and(|name| name == "scale") {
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

/// A custom object, in which zeros and nulls count.
fn is_custom(object: &Value) -> bool {
    let has_identity = !meta::kind(object).is_empty() && !meta::uid(object).is_empty();
    has_identity && Facts::global().by_gvk(&meta::gvk(object)).is_none()
}

fn walk(ours: Option<&Value>, theirs: Option<&Value>, at: &str, out: &mut Vec<Difference>) {
    match (ours, theirs) {
        (Some(Value::Object(a)), Some(Value::Object(b))) => {
            for key in a.keys().chain(b.keys()).collect::<BTreeSet<_>>() {
                walk(a.get(key), b.get(key), &format!("{at}/{}", key.replace('~', "~0").replace('/', "~1")), out);
            }
        }
        (Some(Value::Array(a)), Some(Value::Array(b))) if a.len() == b.len() => {
            (0..a.len()).for_each(|index| walk(a.get(index), b.get(index), &format!("{at}/{index}"), out));
        }
        _ if ours != theirs => out.push(Difference { at: at.to_owned(), ours: ours.cloned(), theirs: theirs.cloned() }),
        _ => {}
    }
}
