use std::sync::Arc;

use keelstone_access::quota::{Amounts, amounts, counts, usage};
use keelstone_client::DynamicObject;
use keelstone_machinery::quantity::Quantity;
use serde_json::{Value, json};

/// The objects of one kind in the quota's namespace.
pub struct Objects<'a> {
    pub group: &'a str,
    pub resource: &'a str,
    pub all: Vec<Arc<DynamicObject>>,
}

/// The next step for a quota's status.
#[derive(Debug, PartialEq)]
pub enum Step {
    Keep,
    /// Some counted objects are not there. They may only be on their way: admission counts before it writes.
    WriteIfStill(Value),
    Write(Value),
}

pub fn plan(quota: &Value, objects: &[Objects<'_>]) -> Step {
    let mut sum = Amounts::new();
    for kind in objects {
        kind.all.iter().for_each(|object| amounts::add(&mut sum, charge(quota, kind.group, kind.resource, &object.0)));
    }
    plan_for_sum(quota, &sum, &Amounts::new())
}

/// The amounts that one object uses of a quota.
pub(super) fn charge(quota: &Value, group: &str, resource: &str, object: &Value) -> Amounts {
    if !counts(quota, group, resource, object) {
        return Amounts::new();
    }
    usage(group, resource, object).into_iter().filter(|(name, _)| quota["spec"]["hard"].get(name).is_some()).collect()
}

/// [`plan`], from the sum of all objects' charges. The status may fall at once by what was seen to be `released`.
pub(super) fn plan_for_sum(quota: &Value, sum: &Amounts, released: &Amounts) -> Step {
    let hard = amounts::read(&quota["spec"]["hard"]);
    let nothing = Quantity::from_units(0);
    let mut used: Amounts = hard.keys().map(|name| (name.clone(), sum.get(name).copied().unwrap_or(nothing))).collect();
    let before = amounts::read(&quota["status"]["used"]);
    let has_new_limits = amounts::read(&quota["status"]["hard"]) != hard;
    if !has_new_limits && before == used {
        return Step::Keep;
    }
    let mut explained = used.clone();
    amounts::add(&mut explained, released.clone());
    let less = explained.iter().any(|(name, amount)| before.get(name).is_some_and(|before| before > amount));
    // Admission enforces the limits in the status, so they must not wait for a busy quota to come to rest.
    for (name, amount) in used.iter_mut().filter(|_| less && has_new_limits) {
        *amount = before.get(name).map_or(*amount, |before| *before.max(amount));
    }
    let shown = used.iter().map(|(name, amount)| (name.clone(), json!(amount.to_string())));
    let status = json!({"hard": quota["spec"]["hard"], "used": shown.collect::<serde_json::Map<_, _>>()});
    if less && !has_new_limits { Step::WriteIfStill(status) } else { Step::Write(status) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quota(status: &Value) -> Value {
        json!({"spec": {"hard": {"secrets": "3", "pods": "1"}}, "status": status})
    }

    fn secrets(count: usize) -> [Objects<'static>; 1] {
        let all = (0..count).map(|_| Arc::new(DynamicObject(json!({})))).collect();
        [Objects { group: "", resource: "secrets", all }]
    }

    #[test]
    fn the_status_says_what_is_there() {
        let status =
            |secrets: &str| json!({"hard": {"secrets": "3", "pods": "1"}, "used": {"secrets": secrets, "pods": "0"}});
        assert_eq!(plan(&quota(&Value::Null), &secrets(2)), Step::Write(status("2")));
        assert_eq!(plan(&quota(&status("2")), &secrets(2)), Step::Keep);
        assert_eq!(plan(&quota(&status("1")), &secrets(2)), Step::Write(status("2")));
        let [one, two] = [1, 2].map(|count| Amounts::from([("secrets".to_owned(), Quantity::from_units(count))]));
        assert_eq!(plan_for_sum(&quota(&status("3")), &two, &one), Step::Write(status("2")));
        assert_eq!(
            plan_for_sum(&quota(&status("3")), &one, &one),
            Step::WriteIfStill(status("1")),
            "one is on its way"
        );
        assert_eq!(plan(&quota(&status("3")), &secrets(2)), Step::WriteIfStill(status("2")));
    }

    #[test]
    fn a_new_limit_does_not_wait_for_objects_that_are_on_their_way() {
        let quota = json!({"spec": {"hard": {"pods": "1"}}, "status": {"hard": {"pods": "9"}, "used": {"pods": "2"}}});
        assert_eq!(plan(&quota, &[]), Step::Write(json!({"hard": {"pods": "1"}, "used": {"pods": "2"}})));
    }
}
