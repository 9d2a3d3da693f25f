//! HorizontalPodAutoscaler as autoscaling/v1 has it: one number for the CPU. All else is kept in annotations, as JSON.

use keelstone_machinery::{ResourceInfo, SubresourceInfo, gvk::GroupVersionKind, schema, zeros};
use keelstone_registry::Resource;
use serde_json::{Map, Value, json};

use super::horizontal_pod_autoscaler::HORIZONTAL_POD_AUTOSCALERS;
use crate::json::{at, child, default_if_absent, embedded, has, int, items, remove, set, text};
use crate::strategy;
use crate::version::Version;

static INFO: ResourceInfo = ResourceInfo {
    group: "autoscaling",
    kind: "HorizontalPodAutoscaler",
    plural: "horizontalpodautoscalers",
    singular: "horizontalpodautoscaler",
    short_names: &["hpa"],
    categories: &["all"],
    subresources: SUBRESOURCES,
    ..strategy::NAMESPACED
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status("autoscaling", "v1", "HorizontalPodAutoscaler")];

const ANNOTATIONS: &str = "autoscaling.alpha.kubernetes.io/";
const CPU_PERCENT: i64 = 80;

/// Where the annotations' content belongs in v2.
const KEPT: &[(&str, &str, &str)] = &[
    ("metrics", "spec", "metrics"),
    ("behavior", "spec", "behavior"),
    ("current-metrics", "status", "currentMetrics"),
    ("conditions", "status", "conditions"),
];

/// The fields of a metric: its source, the name here, the path in v2. `target` and `current` stand for each other.
const METRIC_FIELDS: &[(&str, &str, &str)] = &[
    ("object", "target", "describedObject"),
    ("object", "metricName", "metric.name"),
    ("object", "selector", "metric.selector"),
    ("object", "@Value", "@.value"),
    ("object", "averageValue", "@.averageValue"),
    ("pods", "metricName", "metric.name"),
    ("pods", "selector", "metric.selector"),
    ("pods", "@AverageValue", "@.averageValue"),
    ("resource", "name", "name"),
    ("resource", "@AverageUtilization", "@.averageUtilization"),
    ("resource", "@AverageValue", "@.averageValue"),
    ("containerResource", "name", "name"),
    ("containerResource", "container", "container"),
    ("containerResource", "@AverageUtilization", "@.averageUtilization"),
    ("containerResource", "@AverageValue", "@.averageValue"),
    ("external", "metricName", "metric.name"),
    ("external", "metricSelector", "metric.selector"),
    ("external", "@Value", "@.value"),
    ("external", "@AverageValue", "@.averageValue"),
];

/// The amounts that v1 cannot leave out.
const ALWAYS_SAID: &[(&str, &str)] = &[
    ("object", "targetValue"),
    ("object", "currentValue"),
    ("pods", "targetAverageValue"),
    ("pods", "currentAverageValue"),
    ("resource", "currentAverageValue"),
    ("containerResource", "currentAverageValue"),
    ("external", "currentValue"),
];

/// The order of the keys in the annotations, which clients compare as texts. Other keys follow these.
const KEY_ORDER: &[&str] = &[
    "type",
    "object",
    "pods",
    "resource",
    "containerResource",
    "external",
    "target",
    "kind",
    "name",
    "metricName",
    "metricSelector",
    "targetValue",
    "currentValue",
    "targetAverageUtilization",
    "currentAverageUtilization",
    "targetAverageValue",
    "currentAverageValue",
    "selector",
    "matchLabels",
    "status",
    "lastTransitionTime",
    "reason",
    "message",
    "ScaleUp",
    "StabilizationWindowSeconds",
    "SelectPolicy",
    "Policies",
    "Type",
    "Value",
];

/// HorizontalPodAutoscaler, autoscaling/v1.
pub static HORIZONTAL_POD_AUTOSCALERS_1: Version = Version {
    info: &INFO,
    stored: &HORIZONTAL_POD_AUTOSCALERS,
    to_stored,
    from_stored,
    default: |object| {
        let has_other_metrics = object["metadata"]["annotations"].get(format!("{ANNOTATIONS}metrics")).is_some();
        if let Some(spec) = child(object, "spec") {
            default_if_absent(spec, "minReplicas", 1);
            if !has_other_metrics {
                default_if_absent(spec, "targetCPUUtilizationPercentage", CPU_PERCENT);
            }
        }
    },
    check: |object, causes| HORIZONTAL_POD_AUTOSCALERS.validate(object, causes),
    check_update: |new, old, causes| HORIZONTAL_POD_AUTOSCALERS.validate_update(new, old, causes),
    fields: &[],
    stored_fields: &[],
};

/// `target` of what is wanted, `current` of what is.
fn field(pattern: &str, measured: &str) -> String {
    pattern.replacen('@', measured, 1)
}

/// The metric as it is here.
fn metric_from_stored(metric: &Value, measured: &str) -> Value {
    let mut made = json!({"type": text(metric, "type")});
    for (source, here, there) in METRIC_FIELDS {
        let value = at(metric, &format!("{source}.{}", field(there, measured)));
        if !value.is_null() {
            made[source][field(here, measured)] = value.clone();
        } else if has(metric, source) && ALWAYS_SAID.contains(&(source, field(here, measured).as_str())) {
            made[source][field(here, measured)] = "0".into();
        }
    }
    made
}

/// The metric as it is in v2.
fn metric_to_stored(metric: &Value, measured: &str) -> Value {
    let mut made = json!({"type": text(metric, "type")});
    for (source, here, there) in METRIC_FIELDS {
        let value = at(metric, &format!("{source}.{}", field(here, measured)));
        if value.is_null() {
            continue;
        }
        let there = field(there, measured);
        match there.split_once('.') {
            Some((outer, inner)) => made[source][outer][inner] = value.clone(),
            None => made[source][there] = value.clone(),
        }
    }
    if measured == "target" {
        for (source, wanted) in made.as_object_mut().into_iter().flatten().filter(|(_, value)| value.is_object()) {
            let target = &mut wanted["target"];
            // v1 cannot leave the value out, so it says 0 where there is none.
            if source == "object" && has(target, "averageValue") && text(target, "value") == "0" {
                remove(target, "value");
            }
            let kind = match (has(target, "averageUtilization"), has(target, "value"), has(target, "averageValue")) {
                (true, _, _) => "Utilization",
                (false, true, false) => "Value",
                (false, true, true) if source == "external" => "Value",
                _ => "AverageValue",
            };
            set(target, "type", kind);
        }
    }
    made
}

/// The percentage of a metric of the CPU; null for other metrics.
fn cpu_percent<'a>(metric: &'a Value, measured: &str) -> &'a Value {
    let is_cpu = text(metric, "type") == "Resource" && text(metric, "resource.name") == "cpu";
    if is_cpu { at(metric, &format!("resource.{measured}.averageUtilization")) } else { &Value::Null }
}

fn cpu_metric(measured: &str, percent: &Value) -> Value {
    let mut value = json!({"averageUtilization": percent});
    if measured == "target" {
        value["type"] = "Utilization".into();
    }
    json!({"type": "Resource", "resource": {"name": "cpu", measured: value}})
}

/// The keys with another first letter: the annotation of the behavior has the names of Go's fields.
fn keys(value: Value, change: fn(&char) -> char) -> Value {
    let renamed = |key: String| {
        let mut letters = key.chars();
        letters.next().map(|first| change(&first)).into_iter().chain(letters).collect::<String>()
    };
    match value {
        Value::Object(fields) => {
            let named = fields.into_iter().filter(|(_, value)| !value.is_null());
            named.map(|(key, value)| (renamed(key), keys(value, change))).collect::<Map<_, _>>().into()
        }
        Value::Array(items) => items.into_iter().map(|item| keys(item, change)).collect(),
        other => other,
    }
}

/// The behavior with all of Go's fields.
fn behavior_as_go(behavior: Value) -> Value {
    let mut behavior = keys(behavior, char::to_ascii_uppercase);
    for direction in ["ScaleUp", "ScaleDown"] {
        let Some(rules) = behavior[direction].as_object_mut() else { continue };
        for field in ["StabilizationWindowSeconds", "SelectPolicy", "Policies", "Tolerance"] {
            rules.entry(field).or_insert(Value::Null);
        }
    }
    behavior
}

/// JSON with its keys in [`KEY_ORDER`].
fn in_order(value: &Value) -> String {
    match value {
        Value::Object(fields) => {
            let mut fields: Vec<_> = fields.iter().collect();
            fields.sort_by_key(|(key, _)| KEY_ORDER.iter().position(|known| known == key).unwrap_or(usize::MAX));
            let fields = fields.into_iter().map(|(key, value)| format!("{}:{}", json!(key), in_order(value)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
        }
        Value::Array(items) => format!("[{}]", items.iter().map(in_order).collect::<Vec<_>>().join(",")),
        other => other.to_string(),
    }
}

fn annotation(object: &mut Value, name: &str, value: Option<String>) {
    let Some(metadata) = object.get_mut("metadata").filter(|metadata| metadata.is_object()) else { return };
    let key = format!("{ANNOTATIONS}{name}");
    match value {
        Some(value) => {
            if let Some(annotations) = child(metadata, "annotations") {
                set(annotations, &key, value);
            }
        }
        None => {
            if let Some(annotations) = metadata.get_mut("annotations") {
                remove(annotations, &key);
                if annotations.as_object().is_some_and(Map::is_empty) {
                    remove(metadata, "annotations");
                }
            }
        }
    }
}

fn from_stored(object: &mut Value) {
    // Clients compare the annotations as texts, so these have no empty values that Go omits.
    let parts = json!({"spec": object["spec"], "status": object["status"]});
    let parts = zeros::as_go(&HORIZONTAL_POD_AUTOSCALERS.schema(), parts);
    let (wanted, current) = (items(&parts, "spec.metrics"), items(&parts, "status.currentMetrics"));
    let first = wanted.iter().map(|metric| cpu_percent(metric, "target")).find(|percent| !percent.is_null());
    let last = current.iter().map(|metric| cpu_percent(metric, "current")).rfind(|percent| !percent.is_null());
    let others = wanted.iter().filter(|metric| cpu_percent(metric, "target").is_null());
    let others: Vec<Value> = others.map(|metric| metric_from_stored(metric, "target")).collect();
    let measured: Vec<Value> = current.iter().map(|metric| metric_from_stored(metric, "current")).collect();
    let behavior = Some(at(object, "spec.behavior").clone()).filter(Value::is_object);
    let conditions = items(&parts, "status.conditions");
    let texts = [
        ("metrics", (!others.is_empty()).then(|| json!(others))),
        ("current-metrics", (!measured.is_empty()).then(|| json!(measured))),
        ("behavior", behavior.map(behavior_as_go)),
        ("conditions", (!conditions.is_empty()).then(|| json!(conditions))),
    ];
    for (name, value) in texts {
        annotation(object, name, value.as_ref().map(in_order));
    }
    for (_, part, field) in KEPT {
        if let Some(part) = object.get_mut(*part) {
            remove(part, field);
        }
    }
    for (part, field, percent) in
        [("spec", "targetCPUUtilizationPercentage", first), ("status", "currentCPUUtilizationPercentage", last)]
    {
        percent.into_iter().for_each(|percent| put(object, part, field, percent.clone()));
    }
    // v1 requires the count that v2 leaves out when it is zero.
    if let Some(status) = object.get_mut("status").filter(|status| status.is_object()) {
        default_if_absent(status, "currentReplicas", 0);
    }
}

fn put(object: &mut Value, part: &str, field: &str, value: Value) {
    if let Some(part) = child(object, part) {
        set(part, field, value);
    }
}

/// The value that an annotation holds, in the form of v2; `None` if it is absent or malformed.
fn kept(object: &Value, name: &str, part: &str, field: &str) -> Option<Value> {
    let annotation = at(object, "metadata.annotations").get(format!("{ANNOTATIONS}{name}"))?.as_str()?;
    let value = embedded(annotation)?;
    let each = |measured| value.as_array().map(|all| all.iter().map(|m| metric_to_stored(m, measured)).collect());
    let value = match name {
        "metrics" => each("target")?,
        "current-metrics" => each("current")?,
        "behavior" => Some(keys(value, char::to_ascii_lowercase)).filter(|behavior| *behavior != json!({}))?,
        _ => value,
    };
    let mut whole = json!({part: {field: value}});
    schema::prune(&GroupVersionKind::new("autoscaling", "v2", "HorizontalPodAutoscaler"), &mut whole).ok()?;
    Some(whole[part][field].take()).filter(|value| !value.is_null())
}

fn to_stored(object: &mut Value) {
    if let Some(status) = object.get_mut("status").filter(|status| int(status, "currentReplicas") == Some(0)) {
        remove(status, "currentReplicas");
    }
    let mut found: Vec<_> =
        KEPT.iter().map(|(name, part, field)| (*part, *field, kept(object, name, part, field))).collect();
    for (part, field, measured, percentage) in [
        ("spec", "metrics", "target", "targetCPUUtilizationPercentage"),
        ("status", "currentMetrics", "current", "currentCPUUtilizationPercentage"),
    ] {
        let Some(part_now) = object.get_mut(part).filter(|part| part.is_object()) else { continue };
        let percent = int(part_now, percentage).map(Value::from);
        remove(part_now, percentage);
        let Some((_, _, kept)) = found.iter_mut().find(|(_, name, _)| *name == field) else { continue };
        let is_wanted = measured == "target";
        let mut metrics = kept.take().and_then(|kept| kept.as_array().cloned()).unwrap_or_default();
        // The annotation of the status has all of them.
        if let Some(percent) = percent.filter(|_| is_wanted || metrics.is_empty()) {
            metrics.push(cpu_metric(measured, &percent));
        }
        if metrics.is_empty() && is_wanted {
            metrics.push(cpu_metric(measured, &CPU_PERCENT.into()));
        }
        *kept = Some(metrics).filter(|metrics| !metrics.is_empty()).map(Value::from);
    }
    for (part, field, value) in found {
        value.into_iter().for_each(|value| put(object, part, field, value));
    }
    KEPT.iter().for_each(|(name, _, _)| annotation(object, name, None));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::is_empty;
    use crate::testing::errors;

    fn stored() -> Value {
        let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
        let cpu = json!({"type": "Resource",
                         "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}});
        let queue = json!({"type": "Object", "object": {
            "describedObject": {"kind": "Service", "name": "q"}, "metric": {"name": "length"},
            "target": {"type": "Value", "value": "10"}}});
        let behavior = json!({"scaleUp": {"stabilizationWindowSeconds": 0, "selectPolicy": "Max",
                                          "policies": [{"type": "Pods", "value": 4, "periodSeconds": 15}]}});
        let status = json!({"desiredReplicas": 1, "conditions": [{"type": "AbleToScale", "status": "True"}],
                            "currentMetrics": [{"type": "Resource", "resource": {
                                "name": "cpu", "current": {"averageUtilization": 7, "averageValue": "1m"}}}]});
        let spec = json!({"scaleTargetRef": target, "minReplicas": 1, "maxReplicas": 5,
                          "metrics": [queue, cpu], "behavior": behavior});
        json!({"metadata": {"name": "web", "annotations": {"a": "b"}}, "spec": spec, "status": status})
    }

    #[test]
    fn all_of_v2_is_kept() {
        let mut object = stored();
        from_stored(&mut object);
        assert_eq!(int(&object, "spec.targetCPUUtilizationPercentage"), Some(50));
        assert_eq!(int(&object, "status.currentCPUUtilizationPercentage"), Some(7));
        let annotations = at(&object, "metadata.annotations");
        assert_eq!(
            annotations["autoscaling.alpha.kubernetes.io/metrics"],
            r#"[{"type":"Object","object":{"target":{"kind":"Service","name":"q"},"metricName":"length","targetValue":"10"}}]"#
        );
        assert!(is_empty(&object, "spec.metrics") && is_empty(&object, "spec.behavior"));
        to_stored(&mut object);
        assert_eq!(object, stored());
    }

    #[test]
    fn without_metrics_the_cpu_counts() {
        let mut object = json!({"metadata": {"name": "a", "annotations": {
            "autoscaling.alpha.kubernetes.io/metrics": "no JSON",
            "autoscaling.alpha.kubernetes.io/behavior": r#"{"ScaleUp": {"SelectPolicy": 7}}"#}}, "spec": {"maxReplicas": 2}});
        to_stored(&mut object);
        let cpu = json!([cpu_metric("target", &80.into())]);
        assert_eq!(object, json!({"metadata": {"name": "a"}, "spec": {"maxReplicas": 2, "metrics": cpu}}));
        let wrong = json!({"metadata": {"name": "a"}, "spec": {"maxReplicas": 0}});
        assert!(errors(&HORIZONTAL_POD_AUTOSCALERS_1, wrong)[0].starts_with("spec.maxReplicas: Required"));
    }
}
