use keelstone_machinery::{ResourceInfo, field::Causes};
use keelstone_registry::{Column, Resource, constants::EVENT_TTL_S};
use serde_json::Value;

use crate::check;
use crate::columns::{self, column, wide};
use crate::constants::{EVENT_LABEL_BYTES_MAX, EVENT_MESSAGE_BYTES_MAX};
use crate::json::{has, int, text};
use crate::strategy;

/// Event, v1.
pub struct Events;

pub static INFO: ResourceInfo = ResourceInfo {
    group: "",
    version: "v1",
    kind: "Event",
    list_kind: "",
    plural: "events",
    singular: "event",
    short_names: &["ev"],
    categories: &[],
    namespaced: true,
    verbs: strategy::VERBS,
    subresources: &[],
};

static COLUMNS: &[Column] = &[
    column("Last Seen", "string", "The time since the event was last seen."),
    column("Type", "string", "Normal or Warning."),
    column("Reason", "string", "The cause in one word, for machines."),
    column("Object", "string", "The object that the event is about."),
    wide("Subobject", "string", "The part of the object that the event is about."),
    wide("Source", "string", "The component that reports the event."),
    column("Message", "string", "What happened, for people."),
    wide("First Seen", "string", "The time since the event was first seen."),
    wide("Count", "string", "How often the event was seen."),
    Column { priority: 1, ..columns::NAME },
];

static FIELDS: &[&str] = &[
    "involvedObject.kind",
    "involvedObject.namespace",
    "involvedObject.name",
    "involvedObject.uid",
    "involvedObject.apiVersion",
    "involvedObject.resourceVersion",
    "involvedObject.fieldPath",
    "reason",
    "reportingComponent",
    "source",
    "type",
];

/// The first of these fields that is set.
fn first<'a>(object: &'a Value, paths: &[&str]) -> &'a str {
    paths.iter().map(|path| text(object, path)).find(|value| !value.is_empty()).unwrap_or("")
}

/// The object in the form `pod/name`.
fn target(object: &Value) -> String {
    let kind = text(object, "involvedObject.kind").to_lowercase();
    match text(object, "involvedObject.name") {
        "" => kind,
        name => format!("{kind}/{name}"),
    }
}

fn source(object: &Value) -> String {
    let component = first(object, &["source.component", "reportingComponent"]);
    match first(object, &["source.host", "reportingInstance"]) {
        "" => component.to_owned(),
        host => format!("{component}, {host}"),
    }
}

fn count(object: &Value) -> i64 {
    match int(object, "series.count") {
        Some(count) => count,
        None if has(object, "series") => 0,
        None => int(object, "count").filter(|count| *count != 0).unwrap_or(1),
    }
}

/// The rules, with the name that the reporting controller has in the version of the request.
pub fn check(object: &Value, controller: &str, causes: &mut Causes) {
    let (namespace, involved) = (text(object, "metadata.namespace"), text(object, "involvedObject.namespace"));
    let is_new = has(object, "eventTime");
    // Events about objects without a namespace live in `default`.
    let fits = match (involved, is_new) {
        ("", true) => ["default", "kube-system"].contains(&namespace),
        ("", false) => ["", "default"].contains(&namespace),
        (_, true) => true,
        (involved, false) => namespace == involved,
    };
    if !fits {
        check::invalid(causes, "involvedObject.namespace", &involved.into(), "does not match event.namespace");
    }
    if !is_new {
        return;
    }
    let reporter = text(object, "reportingComponent");
    if reporter.is_empty() {
        check::required(causes, controller, "");
    }
    check::qualified_name(causes, controller, reporter);
    for (field, is_required, letters_max) in [
        ("reportingInstance", true, EVENT_LABEL_BYTES_MAX),
        ("action", true, EVENT_LABEL_BYTES_MAX),
        ("reason", true, EVENT_LABEL_BYTES_MAX),
        ("message", false, EVENT_MESSAGE_BYTES_MAX),
    ] {
        let value = text(object, field);
        if is_required && value.is_empty() {
            check::required(causes, field, "");
        }
        if value.len() > letters_max {
            check::invalid(causes, field, &"".into(), &format!("can have at most {letters_max} characters"));
        }
    }
}

impl Resource for Events {
    fn info(&self) -> &'static ResourceInfo {
        &INFO
    }

    fn validate(&self, object: &Value, causes: &mut Causes) {
        check(object, "reportingComponent", causes);
    }

    fn ttl_s(&self, _object: &Value) -> Option<i64> {
        Some(EVENT_TTL_S)
    }

    fn has_strict_finalizers(&self) -> bool {
        false
    }

    fn is_numerous(&self) -> bool {
        true
    }

    fn fields(&self) -> &'static [&'static str] {
        FIELDS
    }

    fn field(&self, object: &Value, path: &str) -> Option<String> {
        match path {
            "source" => Some(first(object, &["source.component", "reportingComponent"]).to_owned()),
            _ => FIELDS.contains(&path).then(|| text(object, path).to_owned()),
        }
    }

    fn validate_name(&self, name: &str) -> Vec<String> {
        keelstone_machinery::validation::path_segment_name(name)
    }

    fn allows_create_on_update(&self) -> bool {
        true
    }

    fn columns(&self) -> &'static [Column] {
        COLUMNS
    }

    fn row(&self, object: &Value, now_unix_s: i64) -> Vec<Value> {
        let first_seen = first(object, &["firstTimestamp", "eventTime"]);
        let last_seen = match text(object, "lastTimestamp") {
            _ if has(object, "series") => text(object, "series.lastObservedTime"),
            "" => first_seen,
            last => last,
        };
        vec![
            columns::since(last_seen, now_unix_s).into(),
            text(object, "type").into(),
            text(object, "reason").into(),
            target(object).into(),
            text(object, "involvedObject.fieldPath").into(),
            source(object).into(),
            text(object, "message").trim().into(),
            columns::since(first_seen, now_unix_s).into(),
            count(object).into(),
            columns::name(object),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors};
    use serde_json::json;

    fn event() -> Value {
        json!({
            "metadata": {"name": "a.1", "namespace": "n"},
            "involvedObject": {"kind": "Pod", "name": "a", "namespace": "n"},
            "reason": "Started", "type": "Normal", "message": "started a \n",
            "source": {"component": "agent", "host": "w1"},
            "firstTimestamp": "1970-01-01T00:00:00Z", "lastTimestamp": "1970-01-01T00:01:00Z", "count": 2,
        })
    }

    #[test]
    fn row() {
        assert_eq!(
            cells(&Events, &event(), 90),
            vec!["30s", "Normal", "Started", "pod/a", "", "agent, w1", "started a", "90s", "2", "a.1"]
        );
    }

    #[test]
    fn the_namespace_is_the_objects() {
        let mut wrong = event();
        wrong["involvedObject"]["namespace"] = "m".into();
        assert_eq!(
            errors(&Events, wrong),
            vec!["involvedObject.namespace: Invalid value: \"m\": does not match event.namespace"]
        );
        assert!(errors(&Events, event()).is_empty());
    }

    #[test]
    fn sources_can_be_selected() {
        assert_eq!(Events.field(&event(), "source").as_deref(), Some("agent"));
        assert_eq!(Events.field(&event(), "spec"), None);
    }

    #[test]
    fn bounds_of_the_new_form() {
        let mut new = event();
        for (key, value) in [
            ("eventTime", "1970-01-01T00:00:00Z"),
            ("reportingComponent", "a"),
            ("reportingInstance", "b"),
            ("action", "c"),
        ] {
            new[key] = value.into();
        }
        new["reason"] = "x".repeat(EVENT_LABEL_BYTES_MAX).into();
        new["message"] = "x".repeat(EVENT_MESSAGE_BYTES_MAX).into();
        assert!(errors(&Events, new.clone()).is_empty());
        new["reason"] = "x".repeat(EVENT_LABEL_BYTES_MAX + 1).into();
        new["message"] = "x".repeat(EVENT_MESSAGE_BYTES_MAX + 1).into();
        assert_eq!(errors(&Events, new).len(), 2);
    }
}
