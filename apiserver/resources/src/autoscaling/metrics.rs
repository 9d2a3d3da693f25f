//! The metrics of an autoscaler: their rules, and how `kubectl get` shows them.

use keelstone_machinery::{field::Causes, validation};
use serde_json::Value;

use crate::check;
use crate::json::{at, has, int, is_empty, items, text};
use crate::pod_spec::validate;

/// The types of metrics, each with the field that describes its source.
const TYPES: [(&str, &str); 5] = [
    ("ContainerResource", "containerResource"),
    ("External", "external"),
    ("Object", "object"),
    ("Pods", "pods"),
    ("Resource", "resource"),
];
/// The order in which sources are looked for: only the first one is looked at.
const SOURCES: [&str; 5] = ["object", "external", "pods", "resource", "containerResource"];
const SHOWN_MAX: usize = 2;

/// The rules of the metric at `path`.
pub fn check(metric: &Value, path: &str, causes: &mut Causes) {
    let of = text(metric, "type");
    if of.is_empty() {
        check::required(causes, &format!("{path}.type"), "must specify a metric source type");
    }
    check::one_of(causes, &format!("{path}.type"), of, &TYPES.map(|(of, _)| of));
    let given: Vec<&str> = SOURCES.into_iter().filter(|field| has(metric, field)).collect();
    if let Some(field) = given.first() {
        check_source(field, at(metric, field), &format!("{path}.{field}"), causes);
    }
    let expected = TYPES.iter().find(|(name, _)| *name == of).map_or("", |(_, field)| *field);
    if !expected.is_empty() && !given.contains(&expected) {
        let detail = "must populate information for the given metric source";
        check::required(causes, &format!("{path}.{expected}"), detail);
    }
    for field in given.iter().filter(|field| given.len() > 1 && **field != expected) {
        check::forbidden(causes, &format!("{path}.{field}"), "must populate the given metric source only");
    }
}

fn check_source(kind: &str, source: &Value, path: &str, causes: &mut Causes) {
    let mut require = |field: &str, detail: &str| {
        if is_empty(source, field) {
            check::required(causes, &format!("{path}.{field}"), detail);
        }
    };
    match kind {
        "resource" => require("name", "must specify a resource name"),
        "containerResource" => {
            require("name", "must specify a resource name");
            require("container", "must specify a container");
        }
        _ => require("metric.name", "must specify a metric name"),
    }
    if !is_empty(source, "metric.name") {
        check_segment(text(source, "metric.name"), &format!("{path}.metric.name"), causes);
    }
    if kind == "containerResource" && !is_empty(source, "container") {
        check::dns_label(causes, &format!("{path}.container"), text(source, "container"));
    }
    if kind == "containerResource" && !is_empty(source, "name") {
        validate::resource_name(text(source, "name"), &format!("{path}.name"), causes);
    }
    if kind == "object" {
        check_reference(at(source, "describedObject"), &format!("{path}.describedObject"), causes);
        let version = at(source, "describedObject.apiVersion");
        if version.as_str().is_some_and(|version| version.matches('/').count() > 1) {
            check::invalid(
                causes,
                &format!("{path}.describedObject.apiVersion"),
                version,
                "must be a version, or group/version",
            );
        }
    }
    check_target(at(source, "target"), &format!("{path}.target"), causes);
    let (path, target) = (format!("{path}.target"), at(source, "target"));
    let has = |field| has(target, field);
    match kind {
        "pods" if !has("averageValue") => {
            let detail = "must specify a positive target averageValue";
            check::required(causes, &format!("{path}.averageValue"), detail);
        }
        "resource" | "containerResource" if !has("averageUtilization") && !has("averageValue") => {
            let detail = "must set either a target raw value or a target utilization";
            check::required(causes, &format!("{path}.averageUtilization"), detail);
        }
        "resource" | "containerResource" if has("averageUtilization") && has("averageValue") => {
            let detail = "may not set both a target raw value and a target utilization";
            check::forbidden(causes, &format!("{path}.averageValue"), detail);
        }
        "object" | "external" if !has("value") && !has("averageValue") => {
            let detail = match kind {
                "object" => "must set either a target value or averageValue",
                _ => "must set either a target value for metric or a per-pod target",
            };
            check::required(causes, &format!("{path}.averageValue"), detail);
        }
        "external" if has("value") && has("averageValue") => {
            let detail = "may not set both a target value for metric and a per-pod target";
            check::forbidden(causes, &format!("{path}.value"), detail);
        }
        _ => {}
    }
}

fn check_target(target: &Value, path: &str, causes: &mut Causes) {
    let of = text(target, "type");
    if of.is_empty() {
        check::required(causes, &format!("{path}.type"), "must specify a metric target type");
    }
    if !["Utilization", "Value", "AverageValue"].contains(&of) {
        let detail = "must be either Utilization, Value, or AverageValue";
        check::invalid(causes, &format!("{path}.type"), &of.into(), detail);
    }
    for field in ["value", "averageValue"].iter().filter(|field| has(target, field)) {
        check::positive_quantity(causes, &format!("{path}.{field}"), at(target, field));
    }
    if let Some(percent) = int(target, "averageUtilization").filter(|percent| *percent < 1) {
        check::invalid(causes, &format!("{path}.averageUtilization"), &percent.into(), "must be greater than 0");
    }
}

/// A name that is a part of a URL.
fn check_segment(name: &str, path: &str, causes: &mut Causes) {
    for message in validation::path_segment_name(name) {
        check::invalid(causes, path, &name.into(), &message);
    }
}

/// The rules of a reference to an object of any version.
pub fn check_reference(reference: &Value, path: &str, causes: &mut Causes) {
    for field in ["kind", "name"] {
        let path = format!("{path}.{field}");
        match text(reference, field) {
            "" => check::required(causes, &path, ""),
            value => check_segment(value, &path, causes),
        }
    }
}

/// `cpu: 40%/80%, 3/5 + 1 more...`: what each metric is, and should be.
pub fn cell(object: &Value) -> String {
    let (wanted, current) = (items(object, "spec.metrics"), items(object, "status.currentMetrics"));
    if wanted.is_empty() {
        return crate::columns::NONE.into();
    }
    let shown: Vec<String> = wanted
        .iter()
        .enumerate()
        .take(SHOWN_MAX)
        .map(|(index, metric)| shown(metric, current.get(index).unwrap_or(&Value::Null)))
        .collect();
    match wanted.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} + {more} more...", shown.join(", ")),
    }
}

fn shown(metric: &Value, current: &Value) -> String {
    let Some((_, field)) = TYPES.iter().find(|(of, _)| *of == text(metric, "type")) else {
        return "<unknown type>".into();
    };
    let (source, now) = (at(metric, field), at(current, &format!("{field}.current")));
    let is_resource = field.ends_with("esource");
    let (name, unit, after) = match () {
        () if has(source, "target.averageValue") && ["object", "external"].contains(field) => {
            ("averageValue", "", " (avg)")
        }
        () if has(source, "target.averageValue") => ("averageValue", "", ""),
        () if is_resource => ("averageUtilization", "%", ""),
        () => ("value", "", ""),
    };
    let amount = |value: &Value, absent: &str| match value {
        Value::Null => absent.to_owned(),
        Value::String(text) => text.clone(),
        other => format!("{other}{unit}"),
    };
    let (now, target) = (amount(at(now, name), "<unknown>"), amount(at(at(source, "target"), name), "<auto>"));
    match is_resource {
        true => format!("{}: {now}/{target}", text(source, "name")),
        false => format!("{now}/{target}{after}"),
    }
}
