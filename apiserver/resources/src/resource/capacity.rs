//! How much of a device's capacity one of several users can ask for.

use keelstone_machinery::{field::Causes, quantity::Quantity};
use serde_json::Value;

use crate::check;
use crate::json::{at, has, items};

const VALUES_MAX: usize = 10;

/// The rules of a capacity; `shared`: several claims can have the device at a time.
pub fn check(capacity: &Value, shared: bool, path: &str, causes: &mut Causes) {
    let (policy, path) = (at(capacity, "requestPolicy"), format!("{path}.requestPolicy"));
    if policy.is_null() {
        return;
    }
    if !shared {
        return check::forbidden(causes, &path, "allowMultipleAllocations must be true");
    }
    let field = match (items(policy, "validValues").is_empty(), has(policy, "validRange")) {
        (true, false) => return,
        (true, true) => "validRange",
        (false, false) => "validValues",
        (false, true) => {
            let detail = "exactly one policy can be specified, cannot specify \"validValues\" and \"validRange\" at \
                          the same time";
            return check::forbidden(causes, &path, detail);
        }
    };
    if !has(policy, "default") {
        return check::required(causes, &format!("{path}.default"), &format!("required when {field} is defined"));
    }
    let (Some(whole), Some(default)) = (quantity(capacity, "value"), quantity(policy, "default")) else { return };
    let path = format!("{path}.{field}");
    match field {
        "validValues" => check_values(items(policy, field), whole, default, &path, causes),
        _ => check_range(at(policy, field), whole, default, &path, causes),
    }
}

fn quantity(object: &Value, field: &str) -> Option<Quantity> {
    Quantity::from_value(at(object, field)).ok()
}

fn refuse(causes: &mut Causes, path: &str, value: Quantity, detail: &str) {
    check::invalid(causes, path, &value.to_string().into(), detail);
}

fn check_values(values: &[Value], whole: Quantity, default: Quantity, path: &str, causes: &mut Causes) {
    if values.len() > VALUES_MAX {
        check::too_many(causes, path, values.len(), VALUES_MAX);
        return check_values(&[], whole, default, path, causes);
    }
    let values: Vec<Quantity> = values.iter().filter_map(|value| Quantity::from_value(value).ok()).collect();
    for (index, value) in values.iter().enumerate() {
        let path = format!("{path}[{index}]");
        if values[..index].last().is_some_and(|before| before > value) {
            refuse(causes, &path, *value, "values must be sorted in ascending order");
        }
        if values[..index].iter().any(|before| before.units() == value.units()) {
            check::duplicate(causes, &path, &value.to_string());
        }
        if *value > whole {
            refuse(causes, &path, *value, &format!("option is larger than capacity value: {whole}"));
        }
    }
    if !values.contains(&default) {
        refuse(causes, path, default, "default value is not valid according to the requestPolicy");
    }
}

fn check_range(range: &Value, whole: Quantity, default: Quantity, path: &str, causes: &mut Causes) {
    let Some(min) = quantity(range, "min") else {
        return check::required(causes, &format!("{path}.min"), "required when validRange is defined");
    };
    let (max, step) = (quantity(range, "max"), quantity(range, "step"));
    let mut at_most = |field: &str, shown: Quantity, value: Quantity, bound: Quantity, detail: &str| {
        if value > bound {
            refuse(causes, &format!("{path}.{field}"), shown, &format!("{detail}: {bound}"));
        }
    };
    at_most("min", min, min, whole, "min is larger than capacity value");
    if min > default {
        at_most("default", default, min, default, "default is less than min");
    }
    if let Some(max) = max {
        at_most("max", min, min, max, "min is larger than max");
        at_most("max", max, max, whole, "max is larger than capacity value");
        at_most("default", default, default, max, "default is more than max");
    }
    let Some(step) = step else { return };
    let amounts = [("default", Some(default)), ("min", Some(min)), ("max", max), ("step", Some(step))];
    let amounts = amounts.into_iter().filter_map(|(field, value)| Some((format!("{path}.{field}"), value?)));
    let uncountable: Vec<(String, Quantity)> = amounts.filter(|(_, value)| !is_count(*value)).collect();
    let path = format!("{path}.step");
    if step.is_zero() || step.is_negative() {
        return refuse(causes, &path, step, "must be greater than zero");
    }
    if min.add(step) > whole {
        refuse(causes, &path, step, &format!("one step {} is larger than capacity value: {whole}", min.add(step)));
    }
    for (path, value) in &uncountable {
        refuse(causes, path, *value, &format!("must be between 0 and {}", i64::MAX));
    }
    for value in [Some(default), max].into_iter().flatten().filter(|_| uncountable.is_empty()) {
        if (value.units() - min.units()) % step.units() != 0 {
            refuse(causes, &path, value, &format!("value is not a multiple of a given step ({step}) from ({min})"));
        }
    }
}

/// Steps are counted in whole units of 64 bits. A larger amount is read as the largest.
fn is_count(value: Quantity) -> bool {
    !value.is_negative() && value.units() < i64::MAX
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn errors(policy: Value) -> usize {
        let mut causes = Causes::new();
        check(&json!({"value": "10Gi", "requestPolicy": policy}), true, "c", &mut causes);
        causes.len()
    }

    #[test]
    fn values() {
        let with = |values: &[&str]| errors(json!({"default": "1Gi", "validValues": values}));
        assert_eq!((with(&["1Gi", "2Gi"]), with(&["2Gi"]), with(&["1Gi", "11Gi"])), (0, 1, 1));
        assert_eq!((with(&["2Gi", "1Gi"]), with(&["1Gi", "1Gi"]), errors(json!({"validValues": ["1"]}))), (1, 1, 1));
        let many = |count: usize| {
            let values: Vec<String> = (1..=count).map(|i| format!("{}Mi", i * 1024 / 2)).collect();
            errors(json!({"default": "1Gi", "validValues": values}))
        };
        assert_eq!((many(VALUES_MAX), many(VALUES_MAX + 1)), (0, 2));
    }

    #[test]
    fn ranges() {
        let with = |range: Value| errors(json!({"default": "2Gi", "validRange": range}));
        assert_eq!(with(json!({"min": "1Gi", "max": "10Gi", "step": "1Gi"})), 0);
        for wrong in [
            json!({}),
            json!({"min": "3Gi"}),
            json!({"min": "1Gi", "max": "11Gi"}),
            json!({"min": "1Gi", "max": "1Gi"}),
            json!({"min": "1Gi", "step": "0"}),
            json!({"min": "1Gi", "step": "3Gi"}),
        ] {
            assert_eq!(with(wrong.clone()), 1, "{wrong}");
        }
        let mut causes = Causes::new();
        check(&json!({"value": "1", "requestPolicy": {}}), false, "c", &mut causes);
        assert_eq!(causes.len(), 1);
    }
}
