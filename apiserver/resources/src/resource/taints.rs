//! Taints of devices, tolerations of them, and conditions on which a device waits.

use std::collections::BTreeSet;

use keelstone_machinery::{field::Causes, meta};
use keelstone_registry::WriteContext;
use serde_json::Value;

use crate::check;
use crate::json::{default_if_absent, default_if_zero, items, items_mut, text};

const EFFECTS: [&str; 3] = ["NoExecute", "NoSchedule", "None"];
const BINDING_CONDITIONS_MAX: usize = 4;

/// A taint counts from when it is written, unless it says otherwise.
pub fn date(context: &WriteContext, taint: &mut Value) {
    if taint.is_object() {
        default_if_absent(taint, "timeAdded", meta::rfc3339_from_unix(context.now_unix_s));
    }
}

pub fn default_tolerations(owner: &mut Value) {
    items_mut(owner, "tolerations").for_each(|toleration| default_if_zero(toleration, "operator", "Equal"));
}

pub fn check_taint(taint: &Value, path: &str, causes: &mut Causes) {
    check::qualified_name(causes, &format!("{path}.key"), text(taint, "key"));
    check::label_value(causes, &format!("{path}.value"), text(taint, "value"));
    check::required_one_of(causes, &format!("{path}.effect"), text(taint, "effect"), &EFFECTS);
}

pub fn check_toleration(toleration: &Value, path: &str, causes: &mut Causes) {
    let (key, value) = (text(toleration, "key"), text(toleration, "value"));
    if !key.is_empty() {
        check::qualified_name(causes, &format!("{path}.key"), key);
    }
    match text(toleration, "operator") {
        "Exists" if !value.is_empty() => {
            check::invalid(causes, &format!("{path}.value"), &value.into(), "must be empty for operator `Exists`");
        }
        "" | "Equal" => check::label_value(causes, &format!("{path}.value"), value),
        operator => {
            check::required_one_of(causes, &format!("{path}.operator"), operator, &["Equal", "Exists"]);
        }
    }
    let effect = text(toleration, "effect");
    if !effect.is_empty() {
        check::one_of(causes, &format!("{path}.effect"), effect, &EFFECTS);
    }
}

/// A device that waits for conditions also says by which others it fails.
pub fn check_binding_conditions(device: &Value, path: &str, causes: &mut Causes) {
    let mut all = BTreeSet::new();
    for (field, overlap) in [
        ("bindingConditions", ""),
        ("bindingFailureConditions", "bindingFailureConditions must not overlap with bindingConditions"),
    ] {
        let (path, list) = (format!("{path}.{field}"), items(device, field));
        if list.len() > BINDING_CONDITIONS_MAX {
            check::too_many(causes, &path, list.len(), BINDING_CONDITIONS_MAX);
            continue;
        }
        let mut own = BTreeSet::new();
        for (index, condition) in list.iter().filter_map(Value::as_str).enumerate() {
            let path = format!("{path}[{index}]");
            check::qualified_name(causes, &path, condition);
            if !own.insert(condition) {
                check::duplicate(causes, &path, condition);
            }
            if all.contains(condition) {
                check::invalid(causes, &path, &condition.into(), overlap);
            }
        }
        all.extend(own);
    }
    let has = |field| !items(device, field).is_empty();
    for (field, other) in
        [("bindingConditions", "bindingFailureConditions"), ("bindingFailureConditions", "bindingConditions")]
    {
        if !has(field) && has(other) {
            let detail = format!("{field} are required to use {other}");
            check::invalid(causes, &format!("{path}.{field}"), &Value::Null, &detail);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn errors(rule: fn(&Value, &str, &mut Causes), value: Value) -> usize {
        let mut causes = Causes::new();
        rule(&value, "p", &mut causes);
        causes.len()
    }

    #[test]
    fn rules() {
        assert_eq!(errors(check_taint, json!({"key": "a", "effect": "None"})), 0);
        assert_eq!(errors(check_taint, json!({"key": "", "effect": "x"})), 3);
        assert_eq!(errors(check_toleration, json!({"operator": "Exists"})), 0);
        assert_eq!(errors(check_toleration, json!({"operator": "Exists", "value": "a"})), 1);
        assert_eq!(errors(check_toleration, json!({"effect": "x"})), 1);
    }

    #[test]
    fn conditions_to_wait_for() {
        let of = |wanted: &[&str], failed: &[&str]| {
            errors(check_binding_conditions, json!({"bindingConditions": wanted, "bindingFailureConditions": failed}))
        };
        assert_eq!((of(&[], &[]), of(&["a"], &["b"])), (0, 0));
        assert_eq!((of(&["a"], &[]), of(&[], &["a"]), of(&["a"], &["a"]), of(&["a", "a"], &["b"])), (1, 1, 1, 1));
        assert_eq!((of(&["a", "b", "c", "d"], &["e"]), of(&["a", "b", "c", "d", "f"], &["e"])), (0, 1));
    }
}
