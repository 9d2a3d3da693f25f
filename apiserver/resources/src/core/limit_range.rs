use std::collections::BTreeSet;

use keelstone_machinery::{ResourceInfo, field::Causes, quantity::Quantity};
use keelstone_registry::Column;
use serde_json::Value;

use crate::check;
use crate::columns::{self, column};
use crate::json::{at, child, entries, get_mut, has, is_empty, items, items_mut, text};
use crate::kind::Kind;
use crate::pod_spec::validate;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    kind: "LimitRange",
    plural: "limitranges",
    singular: "limitrange",
    short_names: &["limits"],
    ..strategy::NAMESPACED
};

static COLUMNS: &[Column] = &[columns::NAME, column("Created At", "date", "The time at which the object was created.")];

/// LimitRange, v1.
pub static LIMIT_RANGES: Kind = Kind {
    create_on_update: true,
    default: |object| {
        for limit in get_mut(object, "spec").into_iter().flat_map(|spec| items_mut(spec, "limits")) {
            default(limit);
        }
    },
    check: |object, causes| {
        let mut types = BTreeSet::new();
        for (index, limit) in items(object, "spec.limits").iter().enumerate() {
            let path = format!("spec.limits[{index}]");
            let of = text(limit, "type");
            check::qualified_name(causes, &format!("{path}.type"), of);
            if !of.is_empty() && !of.contains('/') && !["Container", "PersistentVolumeClaim", "Pod"].contains(&of) {
                let detail = "must be a standard limit type or fully qualified";
                check::invalid(causes, &format!("{path}.type"), &of.into(), detail);
            }
            if !types.insert(of) {
                check::duplicate(causes, &format!("{path}.type"), of);
            }
            check_limit(limit, &path, causes);
        }
    },
    ..Kind::new(&INFO, COLUMNS, |object, _| vec![columns::name(object), columns::created_at(object)])
};

/// Containers without a limit get the largest one, and without a request their limit, or the least request.
fn default(limit: &mut Value) {
    if text(limit, "type") != "Container" {
        return;
    }
    for (field, from) in [("default", "max"), ("defaultRequest", "default"), ("defaultRequest", "min")] {
        let source = at(limit, from).clone();
        let Some(target) = child(limit, field).and_then(Value::as_object_mut) else { continue };
        for (name, amount) in source.as_object().into_iter().flatten() {
            target.entry(name).or_insert_with(|| amount.clone());
        }
    }
}

const LISTS: [&str; 5] = ["max", "min", "default", "defaultRequest", "maxLimitRequestRatio"];

/// Limits of pods have no defaults.
fn can_have(limit: &Value, list: &str) -> bool {
    text(limit, "type") != "Pod" || !list.starts_with("default")
}

fn check_limit(limit: &Value, path: &str, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    let kind = text(limit, "type");
    for list in LISTS.into_iter().filter(|list| can_have(limit, list)) {
        for (name, amount) in entries(limit, list) {
            let path = format!("{path}.{list}[{name}]");
            if ["Container", "Pod"].contains(&kind) {
                validate::resource_name(name, &path, causes);
            } else {
                validate::is_resource(name, &path, causes);
            }
            if let Err(error) = Quantity::from_value(amount) {
                check::invalid(causes, &path, amount, &error.to_string());
            }
            names.insert(name);
        }
    }
    match kind {
        "Pod" => {
            for list in LISTS.iter().filter(|list| !can_have(limit, list) && !is_empty(limit, list)) {
                check::forbidden(causes, &format!("{path}.{list}"), "may not be specified when `type` is 'Pod'");
            }
        }
        "PersistentVolumeClaim" if !has(limit, "min.storage") && !has(limit, "max.storage") => {
            let detail = "either minimum or maximum storage value is required, but neither was provided";
            check::required(causes, &format!("{path}.limits"), detail);
        }
        _ => {}
    }
    for name in names {
        check_order(limit, name, path, causes);
    }
}

/// Each of these amounts is at most the next one: min, defaultRequest, default, max.
fn check_order(limit: &Value, name: &str, path: &str, causes: &mut Causes) {
    let amount = |list: &str| Quantity::from_value(&limit[list][name]).ok().filter(|_| can_have(limit, list));
    if let (Some(default), Some(request)) = (amount("default"), amount("defaultRequest"))
        && default != request
        && !validate::can_overcommit(name)
    {
        let detail = format!("default value {default} must equal to defaultRequest value {request} in {name}");
        check::invalid(causes, &format!("{path}.defaultRequest[{name}]"), &request.to_string().into(), &detail);
    }
    for (lower, lower_name, upper, upper_name, wrong) in [
        ("min", "min", "max", "max", "min"),
        ("min", "min", "defaultRequest", "default request", "defaultRequest"),
        ("defaultRequest", "default request", "max", "max", "defaultRequest"),
        ("defaultRequest", "default request", "default", "default limit", "defaultRequest"),
        ("min", "min", "default", "default", "default"),
        ("default", "default", "max", "max", "default"),
    ] {
        let (Some(low), Some(high)) = (amount(lower), amount(upper)) else { continue };
        if low > high {
            let detail = format!("{lower_name} value {low} is greater than {upper_name} value {high}");
            // Of a default above the maximum, Kubernetes shows the maximum.
            let shown = if wrong == lower && wrong != "default" { low } else { high };
            check::invalid(causes, &format!("{path}.{wrong}[{name}]"), &shown.to_string().into(), &detail);
        }
    }
    let path = format!("{path}.maxLimitRequestRatio[{name}]");
    let Some(ratio) = amount("maxLimitRequestRatio") else { return };
    if ratio < Quantity::from_units(1) {
        check::invalid(causes, &path, &ratio.to_string().into(), &format!("ratio {ratio} is less than 1"));
    }
    if let (Some(min), Some(max)) = (amount("min"), amount("max")) {
        #[allow(clippy::cast_precision_loss)] // a bound that people write
        let bound = max.milli() as f64 / min.milli() as f64;
        #[allow(clippy::cast_precision_loss)]
        if ratio.milli() as f64 / 1000.0 > bound {
            let detail = format!("ratio {ratio} is greater than max/min = {bound:.6}");
            check::invalid(causes, &path, &ratio.to_string().into(), &detail);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::errors;
    use keelstone_registry::Resource;
    use serde_json::json;

    fn range(limit: Value) -> Value {
        json!({"spec": {"limits": [limit]}})
    }

    #[test]
    fn containers_get_what_is_not_given_from_what_is() {
        let mut object = range(json!({"type": "Container", "max": {"cpu": "2"}, "min": {"memory": "1Gi"}}));
        LIMIT_RANGES.default(&mut object);
        let limit = &object["spec"]["limits"][0];
        assert_eq!(limit["default"], json!({"cpu": "2"}));
        assert_eq!(limit["defaultRequest"], json!({"cpu": "2", "memory": "1Gi"}));
    }

    #[test]
    fn amounts_are_ordered() {
        let good =
            json!({"type": "Container", "min": {"cpu": "1"}, "max": {"cpu": "2"}, "defaultRequest": {"cpu": "1"}});
        assert_eq!(errors(&LIMIT_RANGES, range(good)), [""; 0]);
        assert_eq!(
            errors(&LIMIT_RANGES, range(json!({"type": "Pod", "min": {"cpu": "3"}, "max": {"cpu": "2"}}))),
            ["spec.limits[0].min[cpu]: Invalid value: \"3\": min value 3 is greater than max value 2"]
        );
        let ratio =
            json!({"type": "Pod", "min": {"cpu": "1"}, "max": {"cpu": "2"}, "maxLimitRequestRatio": {"cpu": "3"}});
        assert_eq!(errors(&LIMIT_RANGES, range(ratio)).len(), 1);
        assert_eq!(errors(&LIMIT_RANGES, range(json!({"type": "PersistentVolumeClaim"}))).len(), 1);
    }
}
