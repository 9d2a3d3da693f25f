use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes};
use keelstone_registry::Column;
use serde_json::{Value, json};

use super::metrics;
use crate::check;
use crate::columns::{self, column};
use crate::json::{at, child, default_if_absent, get_mut, has, int, is_empty, items, set, text};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "autoscaling",
    version: "v2",
    kind: "HorizontalPodAutoscaler",
    plural: "horizontalpodautoscalers",
    singular: "horizontalpodautoscaler",
    short_names: &["hpa"],
    categories: &["all"],
    subresources: SUBRESOURCES,
    ..strategy::NAMESPACED
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status("autoscaling", "v2", "HorizontalPodAutoscaler")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Reference", "string", "What is scaled."),
    column("Targets", "string", "What each metric is, and should be."),
    column("MinPods", "string", "The least number of replicas."),
    column("MaxPods", "string", "The largest number of replicas."),
    column("Replicas", "string", "The number of replicas now."),
    columns::AGE,
];

const CPU_PERCENT: i64 = 80;
const PERIOD_S_MAX: i64 = 1800;
const STABILIZATION_S_MAX: i64 = 3600;

/// HorizontalPodAutoscaler, autoscaling/v2.
pub static HORIZONTAL_POD_AUTOSCALERS: Kind = Kind {
    has_status: true,
    revised: Some("spec"),
    default,
    prepare: |_, object| set(object, "status", json!({"desiredReplicas": 0})),
    check,
    check_update: |new, old, causes| {
        if !check::same(at(new, "status"), at(old, "status")) {
            for count in ["status.currentReplicas", "status.desiredReplicas"] {
                check::not_negative(causes, count, int(new, count));
            }
            for (index, condition) in items(new, "status.conditions").iter().enumerate() {
                let path = format!("status.conditions[{index}].observedGeneration");
                check::not_negative(causes, &path, int(condition, "observedGeneration"));
            }
        }
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let target = at(object, "spec.scaleTargetRef");
        vec![
            columns::name(object),
            format!("{}/{}", text(target, "kind"), text(target, "name")).into(),
            metrics::cell(object).into(),
            columns::or_unset(object, "spec.minReplicas"),
            columns::count(object, "spec.maxReplicas"),
            columns::count(object, "status.currentReplicas"),
            columns::age(object, now),
        ]
    })
};

fn default(object: &mut Value) {
    let Some(spec) = child(object, "spec") else { return };
    default_if_absent(spec, "minReplicas", 1);
    if is_empty(spec, "metrics") {
        let target = json!({"type": "Utilization", "averageUtilization": CPU_PERCENT});
        set(spec, "metrics", json!([{"type": "Resource", "resource": {"name": "cpu", "target": target}}]));
    }
    let Some(behavior) = get_mut(spec, "behavior").filter(|behavior| behavior.is_object()) else { return };
    let policy = |of: &str, value: i64| json!({"type": of, "value": value, "periodSeconds": 15});
    let (percent, pods) = (policy("Percent", 100), policy("Pods", 4));
    for (direction, policies) in [("scaleUp", json!([pods, percent])), ("scaleDown", json!([percent]))] {
        let Some(rules) = child(behavior, direction) else { continue };
        default_if_absent(rules, "selectPolicy", "Max");
        default_if_absent(rules, "policies", policies);
        if direction == "scaleUp" {
            default_if_absent(rules, "stabilizationWindowSeconds", 0);
        }
    }
}

fn check(object: &Value, causes: &mut Causes) {
    let spec = at(object, "spec");
    let (min, max) = (int(spec, "minReplicas"), int(spec, "maxReplicas").unwrap_or(0));
    check::not_negative(causes, "spec.minReplicas", min);
    if max == 0 {
        check::required(causes, "spec.maxReplicas", "must be set and greater than 0");
    } else if max < 0 {
        check::invalid(causes, "spec.maxReplicas", &max.into(), "must be greater than or equal to 1");
    }
    if min.is_some_and(|min| max < min) {
        check::invalid(causes, "spec.maxReplicas", &max.into(), "must be greater than or equal to `minReplicas`");
    }
    metrics::check_reference(at(spec, "scaleTargetRef"), "spec.scaleTargetRef", causes);
    let (version, kind) = (text(spec, "scaleTargetRef.apiVersion"), text(spec, "scaleTargetRef.kind"));
    // One kind that can be scaled has no group.
    let has_group = version.split_once('/').is_some_and(|(group, rest)| !group.is_empty() && !rest.contains('/'));
    if !has_group && (kind != "ReplicationController" || version.contains('/')) {
        let detail = "apiVersion must specify API group";
        check::invalid(causes, "spec.scaleTargetRef.apiVersion", &version.into(), detail);
    }
    let measured = items(spec, "metrics");
    for (index, metric) in measured.iter().enumerate() {
        metrics::check(metric, &format!("spec.metrics[{index}]"), causes);
    }
    if min == Some(0) && !measured.iter().any(|metric| ["Object", "External"].contains(&text(metric, "type"))) {
        let detail = "must specify at least one Object or External metric to support scaling to zero replicas";
        check::forbidden(causes, "spec.metrics", detail);
    }
    for direction in ["scaleUp", "scaleDown"] {
        let path = format!("spec.behavior.{direction}");
        if has(object, &path) {
            check_rules(at(object, &path), &path, causes);
        }
    }
}

fn check_rules(rules: &Value, path: &str, causes: &mut Causes) {
    let mut at_most = |path: String, value: Option<i64>, max: i64| {
        if let Some(value) = value.filter(|value| *value > max) {
            check::invalid(causes, &path, &value.into(), &format!("must be less than or equal to {max}"));
        }
    };
    let window = "stabilizationWindowSeconds";
    at_most(format!("{path}.{window}"), int(rules, window), STABILIZATION_S_MAX);
    for (index, policy) in items(rules, "policies").iter().enumerate() {
        at_most(format!("{path}.policies[{index}].periodSeconds"), int(policy, "periodSeconds"), PERIOD_S_MAX);
    }
    if let Some(seconds) = int(rules, window).filter(|seconds| *seconds < 0) {
        check::invalid(causes, &format!("{path}.{window}"), &seconds.into(), "must be greater than or equal to zero");
    }
    let select = text(rules, "selectPolicy");
    check::one_of(causes, &format!("{path}.selectPolicy"), select, &["Disabled", "Max", "Min"]);
    if has(rules, "tolerance") {
        check::quantity(causes, &format!("{path}.tolerance"), at(rules, "tolerance"));
    }
    if is_empty(rules, "policies") {
        check::required(causes, &format!("{path}.policies"), "must specify at least one Policy");
    }
    for (index, policy) in items(rules, "policies").iter().enumerate() {
        let path = format!("{path}.policies[{index}]");
        check::one_of(causes, &format!("{path}.type"), text(policy, "type"), &["Percent", "Pods"]);
        for field in ["value", "periodSeconds"] {
            let value = int(policy, field).unwrap_or(0);
            if value <= 0 {
                check::invalid(causes, &format!("{path}.{field}"), &value.into(), "must be greater than zero");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors};
    use keelstone_registry::Resource;

    fn autoscaler(more: Value) -> Value {
        let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
        let mut spec = json!({"scaleTargetRef": target, "maxReplicas": 5});
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        json!({"metadata": {"name": "web"}, "spec": spec})
    }

    #[test]
    fn rules() {
        let check = |more| errors(&HORIZONTAL_POD_AUTOSCALERS, autoscaler(more));
        assert_eq!(check(json!({})), [""; 0]);
        assert_eq!(check(json!({"behavior": {"scaleDown": {"stabilizationWindowSeconds": 3600}}})), [""; 0]);
        for wrong in [
            json!({"maxReplicas": 0, "minReplicas": 0}),
            json!({"minReplicas": 6}),
            json!({"minReplicas": 0}),
            json!({"scaleTargetRef": {"kind": "Deployment"}}),
            json!({"metrics": [{"type": "Resource"}]}),
            json!({"behavior": {"scaleDown": {"stabilizationWindowSeconds": 3601}}}),
            json!({"behavior": {"scaleUp": {"policies": [{"type": "Pods", "value": 1, "periodSeconds": 1801}]}}}),
        ] {
            assert!(!check(wrong.clone()).is_empty(), "{wrong}");
        }
    }

    #[test]
    fn rows() {
        let mut object = autoscaler(json!({}));
        HORIZONTAL_POD_AUTOSCALERS.default(&mut object);
        let row = |object: &Value| cells(&HORIZONTAL_POD_AUTOSCALERS, object, 0);
        assert_eq!(row(&object), ["web", "Deployment/web", "cpu: <unknown>/80%", "1", "5", "0", "<unknown>"]);
        let current = json!([{"type": "Resource", "resource": {"name": "cpu", "current": {"averageUtilization": 40}}}]);
        object["status"] = json!({"currentMetrics": current, "currentReplicas": 2});
        assert_eq!(row(&object)[2], "cpu: 40%/80%");
        let pods = json!({"type": "Pods", "pods": {"metric": {"name": "m"}, "target": {"averageValue": "5"}}});
        object["spec"]["metrics"] = json!([pods, pods, pods]);
        assert_eq!(row(&object)[2], "<unknown>/5, <unknown>/5 + 1 more...");
    }
}
