//! A job's policy for pods that failed, by exit code or condition.

use std::collections::BTreeSet;

use keelstone_machinery::field::Causes;
use serde_json::Value;

use crate::check;
use crate::json::{at, default_if_zero, has, is_empty, items, items_mut, text};

const RULES_MAX: usize = 20;
const EXIT_CODES_MAX: usize = 255;
const CONDITIONS_MAX: usize = 20;
const ACTIONS: [&str; 4] = ["Count", "FailIndex", "FailJob", "Ignore"];

pub fn default(policy: &mut Value) {
    for pattern in items_mut(policy, "rules").flat_map(|rule| items_mut(rule, "onPodConditions")) {
        default_if_zero(pattern, "status", "True");
    }
}

pub fn check(spec: &Value, path: &str, causes: &mut Causes) {
    let (rules, path) = (items(spec, "podFailurePolicy.rules"), format!("{path}.rules"));
    check::items_at_most(causes, &path, rules.len(), RULES_MAX);
    for (index, rule) in rules.iter().enumerate().take(RULES_MAX) {
        check_rule(spec, rule, &format!("{path}[{index}]"), causes);
    }
}

fn check_rule(spec: &Value, rule: &Value, path: &str, causes: &mut Causes) {
    let (action, action_path) = (text(rule, "action"), format!("{path}.action"));
    match action {
        "" => check::required(causes, &action_path, &format!("valid values: {ACTIONS:?}").replace(", ", " ")),
        "FailIndex" if !has(spec, "backoffLimitPerIndex") => {
            check::invalid(causes, &action_path, &action.into(), "requires the backoffLimitPerIndex to be set");
        }
        _ => check::one_of(causes, &action_path, action, &ACTIONS),
    }
    let mut wrong = |detail: &str| check::invalid(causes, path, &Value::Null, detail);
    match (has(rule, "onExitCodes"), is_empty(rule, "onPodConditions")) {
        (true, false) => wrong("specifying both OnExitCodes and OnPodConditions is not supported"),
        (false, true) => wrong("specifying one of OnExitCodes and OnPodConditions is required"),
        _ => {}
    }
    if has(rule, "onExitCodes") {
        check_codes(spec, at(rule, "onExitCodes"), &format!("{path}.onExitCodes"), causes);
    }
    let (conditions, path) = (items(rule, "onPodConditions"), format!("{path}.onPodConditions"));
    if conditions.len() > CONDITIONS_MAX {
        check::too_many(causes, &path, conditions.len(), CONDITIONS_MAX);
    }
    for (index, pattern) in conditions.iter().enumerate() {
        check::qualified_name(causes, &format!("{path}[{index}].type"), text(pattern, "type"));
        let known = ["False", "True", "Unknown"];
        check::required_one_of(causes, &format!("{path}[{index}].status"), text(pattern, "status"), &known);
    }
}

fn check_codes(spec: &Value, codes: &Value, path: &str, causes: &mut Causes) {
    let operator = text(codes, "operator");
    check::required_one_of(causes, &format!("{path}.operator"), operator, &["In", "NotIn"]);
    let containers = ["template.spec.containers", "template.spec.initContainers"];
    let mut names = containers.iter().flat_map(|list| items(spec, list)).map(|container| text(container, "name"));
    let name = text(codes, "containerName");
    if has(codes, "containerName") && !names.any(|known| known == name) {
        let detail = "must be one of the container or initContainer names in the pod template";
        check::invalid(causes, &format!("{path}.containerName"), &name.into(), detail);
    }
    let path = format!("{path}.values");
    let values: Vec<i64> = items(codes, "values").iter().filter_map(Value::as_i64).collect();
    if values.is_empty() {
        check::invalid(causes, &path, at(codes, "values"), "at least one value is required");
    } else if values.len() > EXIT_CODES_MAX {
        check::too_many(causes, &path, values.len(), EXIT_CODES_MAX);
    }
    let mut seen = BTreeSet::new();
    for (index, value) in values.iter().enumerate() {
        let path = format!("{path}[{index}]");
        if operator == "In" && *value == 0 {
            check::invalid(causes, &path, &0.into(), "must not be 0 for the In operator");
        }
        if !seen.insert(value) {
            check::duplicate(causes, &path, &value.to_string());
        }
    }
    if !values.is_sorted() {
        check::invalid(causes, &path, at(codes, "values"), "must be ordered");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn rules() {
        let errors = |rule: Value| {
            let mut causes = Causes::new();
            check(&json!({"podFailurePolicy": {"rules": [rule]}}), "p", &mut causes);
            causes.len()
        };
        let codes = |values: Value| json!({"action": "FailJob", "onExitCodes": {"operator": "In", "values": values}});
        assert_eq!(errors(codes(json!([1, 2]))), 0);
        for wrong in [json!([]), json!([0]), json!([2, 1]), json!([1, 1])] {
            assert_eq!(errors(codes(wrong.clone())), 1, "{wrong}");
        }
        assert_eq!(errors(json!({"action": "Ignore"})), 1);
        assert_eq!(errors(json!({"action": "FailIndex", "onPodConditions": [{"type": "T", "status": "True"}]})), 1);
    }
}
