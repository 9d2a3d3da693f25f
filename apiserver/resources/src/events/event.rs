use keelstone_machinery::{ResourceInfo, field::Causes};
use serde_json::Value;

use crate::check;
use crate::core::event::{self, Events};
use crate::equal;
use crate::json::{at, has, int, is_empty, is_new, text};
use crate::strategy;
use crate::version::Version;

static INFO: ResourceInfo = ResourceInfo {
    group: "events.k8s.io",
    version: "v1",
    kind: "Event",
    plural: "events",
    singular: "event",
    short_names: &["ev"],
    ..strategy::NAMESPACED
};

/// The names of the fields in v1, and here.
const NAMES: &[(&str, &str)] = &[
    ("involvedObject", "regarding"),
    ("message", "note"),
    ("reportingComponent", "reportingController"),
    ("source", "deprecatedSource"),
    ("firstTimestamp", "deprecatedFirstTimestamp"),
    ("lastTimestamp", "deprecatedLastTimestamp"),
    ("count", "deprecatedCount"),
];
/// The fields that an update may not change, by their names in v1.
const FIXED: &[&str] = &[
    "involvedObject",
    "reason",
    "message",
    "source",
    "firstTimestamp",
    "lastTimestamp",
    "count",
    "type",
    "eventTime",
    "action",
    "related",
    "reportingComponent",
    "reportingInstance",
];
const SERIES_COUNT_MIN: i64 = 2;

/// Event, events.k8s.io/v1: the events of v1 under other names, with rules for new ones.
pub static EVENTS: Version = Version {
    info: &INFO,
    stored: &Events,
    to_stored: |object| rename(object, NAMES.iter().map(|(stored, here)| (*here, *stored))),
    from_stored: |object| rename(object, NAMES.iter().copied()),
    default: |_| {},
    check,
    check_update,
    fields: &[
        "regarding.kind",
        "regarding.namespace",
        "regarding.name",
        "regarding.uid",
        "regarding.apiVersion",
        "regarding.resourceVersion",
        "regarding.fieldPath",
        "reason",
        "reportingController",
        "type",
    ],
    stored_fields: &[
        "involvedObject.kind",
        "involvedObject.namespace",
        "involvedObject.name",
        "involvedObject.uid",
        "involvedObject.apiVersion",
        "involvedObject.resourceVersion",
        "involvedObject.fieldPath",
        "reason",
        "reportingComponent",
        "type",
    ],
};

fn rename(object: &mut Value, names: impl Iterator<Item = (&'static str, &'static str)>) {
    let Some(fields) = object.as_object_mut() else { return };
    for (from, to) in names {
        if let Some(value) = fields.remove(from) {
            fields.insert(to.to_owned(), value);
        }
    }
}

fn check(object: &Value, causes: &mut Causes) {
    event::check(object, "reportingController", causes);
    // A stored event may have been written in v1, so an update is only checked for what it changes.
    if !is_new(object) {
        return;
    }
    check_series(object, causes);
    if !has(object, "eventTime") {
        check::required(causes, "eventTime", "");
    }
    let kind = text(object, "type");
    if !["Normal", "Warning"].contains(&kind) {
        check::invalid(causes, "type", &"".into(), &format!("has invalid value: {kind}"));
    }
    let old = [
        ("firstTimestamp", has(object, "firstTimestamp")),
        ("lastTimestamp", has(object, "lastTimestamp")),
        ("count", int(object, "count").is_some_and(|count| count != 0)),
        ("source", !is_empty(object, "source.component") || !is_empty(object, "source.host")),
    ];
    for (field, _) in old.iter().filter(|(_, is_set)| *is_set) {
        check::invalid(causes, field, &"".into(), "needs to be unset");
    }
}

fn check_series(object: &Value, causes: &mut Causes) {
    if !has(object, "series") {
        return;
    }
    if int(object, "series.count").unwrap_or(0) < SERIES_COUNT_MIN {
        check::invalid(causes, "series.count", &"".into(), &format!("should be at least {SERIES_COUNT_MIN}"));
    }
    if !has(object, "series.lastObservedTime") {
        check::required(causes, "series.lastObservedTime", "");
    }
}

fn check_update(new: &Value, old: &Value, causes: &mut Causes) {
    if equal::changed(&event::INFO, "series", new, old) {
        check_series(new, causes);
    }
    for field in FIXED.iter().filter(|field| equal::changed(&event::INFO, field, new, old)) {
        let shown = if *field == "reportingComponent" { "reportingController" } else { field };
        check::invalid(causes, shown, at(new, field), "field is immutable");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors};
    use keelstone_registry::Resource;
    use serde_json::json;

    fn event() -> Value {
        json!({
            "metadata": {"name": "a.1", "namespace": "n"},
            "regarding": {"kind": "Pod", "name": "a", "namespace": "n"}, "eventTime": "1970-01-01T00:00:00.000000Z",
            "reason": "Started", "type": "Normal", "note": "started a", "action": "Start",
            "reportingController": "agent", "reportingInstance": "w1",
        })
    }

    #[test]
    fn an_event_is_the_same_in_both_versions() {
        let mut object = event();
        (EVENTS.to_stored)(&mut object);
        assert_eq!((text(&object, "message"), text(&object, "involvedObject.name")), ("started a", "a"));
        (EVENTS.from_stored)(&mut object);
        assert_eq!(object, event());
        assert_eq!(EVENTS.field(&event(), "reportingController").as_deref(), Some("agent"));
        assert_eq!(EVENTS.field(&event(), "source"), None);
        assert_eq!(cells(&EVENTS, &event(), 30)[..4], ["30s", "Normal", "Started", "pod/a"]);
    }

    #[test]
    fn rules() {
        let with = |field: &str, value: Value| {
            let mut object = event();
            object[field] = value;
            errors(&EVENTS, object)
        };
        assert_eq!(errors(&EVENTS, event()), [""; 0]);
        let source = json!({"component": "agent"});
        for (field, value) in [
            ("type", "Other".into()),
            ("deprecatedCount", 1.into()),
            ("deprecatedSource", source),
            ("deprecatedLastTimestamp", "1970-01-01T00:00:00Z".into()),
            ("series", json!({"count": 1, "lastObservedTime": "1970-01-01T00:00:00.000000Z"})),
            ("action", "".into()),
            ("note", "x".repeat(1025).into()),
        ] {
            assert_eq!(with(field, value).len(), 1, "{field}");
        }
        let mut changed = event();
        changed["note"] = "other".into();
        changed["series"] = json!({"count": 2, "lastObservedTime": "1970-01-01T00:00:00.000000Z"});
        let mut causes = Causes::new();
        EVENTS.validate_update(&changed, &event(), &mut causes);
        assert_eq!(causes.len(), 1);
    }
}
