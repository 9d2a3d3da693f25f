//! When two responses are the same to a client.

use std::{collections::BTreeSet, fmt, sync::LazyLock};

use keelstone_machinery::{facts::Facts, meta};
use regex::{Captures, Regex};
use serde_json::{Map, Value};

use crate::{generate::pointers, plain::pattern_of, program::Step, script::Answer, webhook};

pub(crate) const NO_500: &str = "Invalid input that causes a 500 in Kubernetes gets a 400 or 422.";
const WORDING: &str = "Field descriptions, some error messages, and the order of causes, warnings and verbs differ.";
const REVIEWS: &str = "Responses to reviews and token requests have no metadata.";
const ZEROS: &str = "Zero values that Go omits, such as `hostNetwork: false`, are stored as created.";
const IDLE_WRITES: &str = "A write that changes nothing causes no watch event.";
const LAST_STEP: &str = "A pod that is deleted without a grace period causes one watch event.";
const SCALE: &str =
    "A write to `scale` has a time in `managedFields`, and does not split the entries of other managers.";
const TRACKING: &str = "A custom object's managers are also tracked if it has an invalid part that is discarded.";
const DUPLICATES: &str = "An apply does not fail because the stored object has duplicate list items.";
const PRUNING: &str =
    "An apply does not fail because it sends a conversion webhook an object with missing or null metadata.";
const STATUS_CREATES: &str = "A write to the `status` of a Service that does not exist gets a 404.";
const FINALIZERS: &str = "A write to `status` cannot add a finalizer that has no domain.";
const GENERATION: &str = "An update that leaves the stored object unchanged does not increment `generation`.";
const METRICS: &str = "A write to an autoscaler in `autoscaling/v1` that does not change its spec keeps its metrics.";
const ATOMIC: &str =
    "An update that only adds an empty map or list within an atomic field does not take over that field.";
const INVALID_FIRST: &str = "An apply that is malformed and also conflicts gets a 400, not a 409.";
const ONE_WARNING: &str = "A duplicate field in a JSON patch gets one warning, not two.";
const WHOLE_KEYS: &str = "A strategic merge patch finds a list item by a merge key such as `port: 80.0`.";
pub(crate) const ORDER: &str = "`$setElementOrder` is ignored for a list that has no merge key or no items.";

/// All that this module overlooks, in the words of docs/reference/api.md. A test keeps the two the same.
pub const INTENDED: [&str; 19] = [
    NO_500,
    WORDING,
    REVIEWS,
    ZEROS,
    IDLE_WRITES,
    LAST_STEP,
    SCALE,
    TRACKING,
    DUPLICATES,
    PRUNING,
    STATUS_CREATES,
    FINALIZERS,
    GENERATION,
    METRICS,
    ATOMIC,
    INVALID_FIRST,
    ONE_WARNING,
    WHOLE_KEYS,
    ORDER,
];

/// The faults of a configuration that kube-apiserver finds only when it decodes the merged object.
const FOUND_AFTER_CONFLICTS: [&str; 5] =
    ["cannot unmarshal number", "intstr.IntOrString", "parsing time", "quantities must match", "strict decoding error"];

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

/// The intended difference that explains why the responses to a write differ, if it also makes the stored objects differ.
/// `before` is the object as kube-apiserver last returned it.
pub(crate) fn intended(step: &Step, ours: &Answer, theirs: &Answer, before: &Value) -> Option<&'static str> {
    let content = |object: &Value| {
        let mut object = value("", object).unwrap_or_default();
        if is_custom(&object) {
            webhook::convert(&mut object, "any/v1");
        }
        (object["metadata"], object["status"]) = (Value::Null, Value::Null);
        object
    };
    let (mine, other) = (ours.body.first()?, theirs.body.first()?);
    let is_unchanged = ours.code == 200 && content(mine) == content(before);
    let is_immutable = |cause: &Value| cause["reason"] == "FieldValueForbidden";
    let found = differences(ours, theirs);
    let only_in = |places: &[&str]| found.iter().all(|one| places.iter().any(|place| one.at.starts_with(place)));
    let [owners, generation] = ["/body/metadata/managedFields", "/body/metadata/generation"];
    let is_malformed = |message: &str| FOUND_AFTER_CONFLICTS.iter().any(|words| message.contains(words));
    let is_untracked = is_custom(other) && meta::managed_fields(other) == meta::managed_fields(before);
    let message = other["message"].as_str().unwrap_or_default();
    // Only a write to `status` creates a Service without allocating its address.
    let is_unallocated = meta::kind(other) == "Service"
        && other["spec"]["type"] != "ExternalName"
        && other["spec"]["clusterIP"].is_null();
    let lacks_service = step.title.ends_with(" status") && ours.code == 404 && mine["details"]["kind"] == "services";
    let has_lost_metrics = other["apiVersion"] == "autoscaling/v1"
        && !before["spec"]["metrics"][1].is_null()
        && meta::generation(mine) == meta::generation(before);
    let is_fractional_key = |pointer: &String| {
        let is_key = pointer.ends_with("/port") || pointer.ends_with("/containerPort");
        is_key && step.body.pointer(pointer).is_some_and(Value::is_f64)
    };
    let misses_item = step.title == "strategic patch" && pointers(&step.body).iter().any(is_fractional_key);
    let is_finalizer =
        |cause: &Value| cause["message"].as_str().is_some_and(|text| text.contains("standard finalizer"));
    let refuses_finalizer = mine["details"]["causes"].as_array().is_some_and(|causes| causes.iter().all(is_finalizer));
    match theirs.code {
        200 if step.title.ends_with(" status") && refuses_finalizer => Some(FINALIZERS),
        200 | 422 if misses_item && has_port_twice(other) => Some(WHOLE_KEYS),
        201 if lacks_service && is_unallocated => Some(STATUS_CREATES),
        400 | 422 | 500 if lacks_service => Some(STATUS_CREATES),
        500 if message == "no elements in any of the given slices" => Some(ORDER),
        500 if message.contains("returned invalid metadata") => Some(PRUNING),
        500 if message.contains("duplicate entries") && !message.contains("typed patch object") => Some(DUPLICATES),
        200 | 201 if is_untracked && only_in(&[owners]) => Some(TRACKING),
        422 if is_unchanged && other["details"]["causes"].as_array()?.iter().all(is_immutable) => Some(ZEROS),
        200 if is_unchanged && only_in(&[generation]) => Some(GENERATION),
        200 if has_lost_metrics && only_in(&[generation]) => Some(METRICS),
        200 if only_in(&[owners, generation]) && takes_unchanged(mine, other, before) => Some(ATOMIC),
        409 if ours.code == 400 && is_malformed(mine["message"].as_str()?) => Some(INVALID_FIRST),
        _ => None,
    }
}

/// True for an object with two ports of one number, and for a refusal because of duplicate ports.
fn has_port_twice(answer: &Value) -> bool {
    let items = |list: &Value| list.as_array().cloned().unwrap_or_default();
    let is_duplicate = |cause: &Value| {
        cause["reason"] == "FieldValueDuplicate" && cause["field"].as_str().is_some_and(|at| at.contains(".ports["))
    };
    let repeats = |pointer: &String| {
        let ports = answer.pointer(pointer).map(items).unwrap_or_default();
        let numbers: BTreeSet<_> =
            ports.iter().map(|one| one["port"].as_u64().or(one["containerPort"].as_u64())).collect();
        numbers.len() < ports.len()
    };
    items(&answer["details"]["causes"]).iter().any(is_duplicate)
        || pointers(answer).iter().filter(|pointer| pointer.ends_with("/ports")).any(repeats)
}

/// True if only in `theirs` an update takes an atomic field that has not changed, or takes it from another manager. Go
/// tells an empty map from none there.
fn takes_unchanged(ours: &Value, theirs: &Value, before: &Value) -> bool {
    fn within(our_fields: &Value, their_fields: &Value, now: &Value, before: &Value) -> bool {
        let Some(fields) = their_fields.as_object().filter(|fields| !fields.is_empty()) else {
            let is_composite = now.is_array() || now.is_object();
            return our_fields.is_null() && is_composite && !before.is_null() && value("", now) == value("", before);
        };
        fields.iter().any(|(key, below)| {
            key.strip_prefix("f:").is_some_and(|name| within(&our_fields[key], below, &now[name], &before[name]))
        })
    }
    let lacks = |object: &Value, entry: &Value| {
        let is_same = |own: &&Value| ["manager", "operation", "subresource"].iter().all(|key| own[key] == entry[key]);
        let own = meta::managed_fields(object).iter().find(is_same).unwrap_or(&Value::Null);
        within(&own["fieldsV1"], &entry["fieldsV1"], theirs, before)
    };
    let mut updates = meta::managed_fields(theirs).iter().filter(|entry| entry["operation"] == "Update");
    let mut applies = meta::managed_fields(ours).iter().filter(|entry| entry["operation"] == "Apply");
    !is_custom(theirs) && (updates.any(|entry| lacks(ours, entry)) || applies.any(|entry| lacks(theirs, entry)))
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
    let has = |header: &Value, text: &str| header.as_str().is_some_and(|header| header.contains(text));
    if headers.iter().any(|header| has(header, "json patch duplicate field")) {
        headers.retain(|header| !has(header, "\"duplicate field"));
    }
    headers.sort_by_key(Value::to_string);
    plain["headers"] = headers.into();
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
    }
    Some(events)
}

fn is_deleted_pod(event: &Value) -> bool {
    event["type"] == "DELETED" && event["object"]["kind"] == "Pod"
}

/// kube-apiserver's events without those of [`IDLE_WRITES`] and [`LAST_STEP`] that we lack. All of our own events count.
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
                list.sort_by_cached_key(|entry| {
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

/// The places in which two values differ.
pub(crate) fn between(ours: &Value, theirs: &Value) -> Vec<Difference> {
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
