use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, meta};
use keelstone_registry::{Column, WriteContext};
use serde_json::Value;

use super::{names, taints};
use crate::check;
use crate::columns::{self, column};
use crate::conditions;
use crate::json::{at, get_mut, has, is_empty, items, set, text};
use crate::kind::Kind;
use crate::strategy;

const GROUP: &str = "resource.k8s.io";

static INFO: ResourceInfo = ResourceInfo {
    group: GROUP,
    kind: "DeviceTaintRule",
    plural: "devicetaintrules",
    singular: "devicetaintrule",
    subresources: SUBRESOURCES,
    ..strategy::CLUSTER_WIDE
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status(GROUP, "v1", "DeviceTaintRule")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Key", "string", "The key of the taint."),
    column("Value", "string", "The value of the taint."),
    column("Effect", "string", "What the taint does to pods that do not tolerate it."),
    column("TimeAdded", "string", "The time since the taint got its effect."),
    columns::AGE,
];

const CONDITIONS_MAX: usize = 8;

/// DeviceTaintRule, resource.k8s.io/v1: a taint for all devices that it selects.
pub static DEVICE_TAINT_RULES: Kind = Kind {
    has_status: true,
    revised: Some("spec"),
    unconditional_update: false,
    prepare: |context, object| {
        if let Some(taint) = taint(object) {
            taints::date(context, taint);
        }
    },
    prepare_update,
    check,
    check_update: |new, _, causes| {
        let count = items(new, "status.conditions").len();
        conditions::check(new, "status.conditions", causes);
        if count > CONDITIONS_MAX {
            check::too_many(causes, "status.conditions", count, CONDITIONS_MAX);
        }
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let added = text(object, "spec.taint.timeAdded");
        vec![
            columns::name(object),
            columns::cell(object, "spec.taint.key"),
            columns::cell(object, "spec.taint.value"),
            columns::cell(object, "spec.taint.effect"),
            if added.is_empty() { "".into() } else { columns::since(added, now).into() },
            columns::age(object, now),
        ]
    })
};

fn taint(object: &mut Value) -> Option<&mut Value> {
    get_mut(object, "spec").and_then(|spec| get_mut(spec, "taint"))
}

/// Tolerations count from when a taint got its effect.
fn prepare_update(context: &WriteContext, new: &mut Value, old: &Value) {
    let before = at(old, "spec.taint");
    let Some(taint) = taint(new).filter(|taint| taint.is_object()) else { return };
    let keeps_time = is_empty(taint, "timeAdded") || text(taint, "timeAdded") == text(before, "timeAdded");
    if text(taint, "effect") != text(before, "effect") && keeps_time {
        set(taint, "timeAdded", meta::rfc3339_from_unix(context.now_unix_s));
    }
    taints::date(context, taint);
}

fn check(object: &Value, causes: &mut Causes) {
    let selector = at(object, "spec.deviceSelector");
    for (field, rule) in [("driver", check::driver_name as fn(&mut Causes, &str, &str)), ("pool", names::pool)] {
        if has(selector, field) {
            rule(causes, &format!("spec.deviceSelector.{field}"), text(selector, field));
        }
    }
    if has(selector, "device") {
        check::dns_label(causes, "spec.deviceSelector.device", text(selector, "device"));
    }
    taints::check_taint(at(object, "spec.taint"), "spec.taint", causes);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{context, errors, update_errors};
    use keelstone_registry::Resource;
    use serde_json::json;

    fn rule(effect: &str, time: Value) -> Value {
        json!({"spec": {"taint": {"key": "a", "effect": effect, "timeAdded": time}}})
    }

    #[test]
    fn an_effect_begins_when_it_changes() {
        let after = |mut new: Value| {
            let context = WriteContext { now_unix_s: 60, ..context("") };
            DEVICE_TAINT_RULES.prepare_for_update(&context, &mut new, &rule("NoSchedule", json!("t")));
            new["spec"]["taint"]["timeAdded"].take()
        };
        assert_eq!(after(rule("NoSchedule", json!("t"))), "t");
        assert_eq!(after(rule("NoExecute", json!("t"))), "1970-01-01T00:01:00Z");
        assert_eq!(after(rule("NoExecute", json!("other"))), "other");
    }

    #[test]
    fn rules() {
        assert_eq!(errors(&DEVICE_TAINT_RULES, rule("NoExecute", json!("t"))), [""; 0]);
        assert_eq!(
            errors(&DEVICE_TAINT_RULES, json!({"spec": {"deviceSelector": {"driver": ""}, "taint": {}}})).len(),
            4
        );
        let conditions = |count: usize| {
            let one = |i| json!({"type": format!("c{i}"), "status": "True", "reason": "R", "lastTransitionTime": "t"});
            let status = json!({"conditions": (0..count).map(one).collect::<Vec<_>>()});
            update_errors(&DEVICE_TAINT_RULES, json!({"status": status}), json!({})).len()
        };
        assert_eq!((conditions(CONDITIONS_MAX), conditions(CONDITIONS_MAX + 1)), (0, 1));
    }
}
