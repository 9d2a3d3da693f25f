use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, validation};
use keelstone_registry::Column;
use serde_json::{Value, json};

use crate::apps::rolling_update;
use crate::check;
use crate::columns::{self, column};
use crate::conditions;
use crate::json::{at, has, int, set, text};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "policy",
    kind: "PodDisruptionBudget",
    plural: "poddisruptionbudgets",
    singular: "poddisruptionbudget",
    short_names: &["pdb"],
    subresources: SUBRESOURCES,
    ..strategy::NAMESPACED
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status("policy", "v1", "PodDisruptionBudget")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Min Available", "string", "The minimum number of pods that must be available."),
    column("Max Unavailable", "string", "The maximum number of pods that may be unavailable."),
    column("Allowed Disruptions", "integer", "Calculated number of pods that may be disrupted at this time."),
    columns::AGE,
];

/// PodDisruptionBudget, policy/v1.
pub static POD_DISRUPTION_BUDGETS: Kind = Kind {
    has_status: true,
    revised: Some("spec"),
    unconditional_update: false,
    prepare: |_, object| {
        let none = json!({"currentHealthy": 0, "desiredHealthy": 0, "disruptionsAllowed": 0, "expectedPods": 0});
        set(object, "status", none);
    },
    name: validation::path_segment_name,
    check,
    check_update: |new, old, causes| {
        if !check::same(at(new, "status"), at(old, "status")) {
            conditions::check(new, "status.conditions", causes);
            for count in ["disruptionsAllowed", "currentHealthy", "desiredHealthy", "expectedPods"] {
                let path = format!("status.{count}");
                check::not_negative(causes, &path, int(new, &path));
            }
        }
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let bound = |path| if has(object, path) { columns::or_unset(object, path) } else { "N/A".into() };
        vec![
            columns::name(object),
            bound("spec.minAvailable"),
            bound("spec.maxUnavailable"),
            columns::count(object, "status.disruptionsAllowed"),
            columns::age(object, now),
        ]
    })
};

fn check(object: &Value, causes: &mut Causes) {
    let bounds = ["spec.minAvailable", "spec.maxUnavailable"];
    if bounds.iter().all(|path| has(object, path)) {
        let detail = "minAvailable and maxUnavailable cannot be both set";
        check::invalid(causes, "spec", at(object, "spec"), detail);
    }
    for path in bounds.iter().filter(|path| has(object, path)) {
        rolling_update::check_number(causes, path, at(object, path));
        rolling_update::check_whole(causes, path, at(object, path));
    }
    check::label_selector(causes, "spec.selector", at(object, "spec.selector"));
    let policy = "spec.unhealthyPodEvictionPolicy";
    if has(object, policy) {
        check::one_of(causes, policy, text(object, policy), &["AlwaysAllow", "IfHealthyBudget"]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors};

    #[test]
    fn one_bound_that_is_a_count_or_a_percentage() {
        let budget = |spec: Value| errors(&POD_DISRUPTION_BUDGETS, json!({"spec": spec}));
        assert_eq!(budget(json!({"minAvailable": "50%"})), [""; 0]);
        assert_eq!(budget(json!({"minAvailable": 1, "maxUnavailable": 1})).len(), 1);
        assert_eq!(
            budget(json!({"maxUnavailable": "101%"})),
            ["spec.maxUnavailable: Invalid value: \"101%\": must not be greater than 100%"]
        );
    }

    #[test]
    fn row() {
        let object =
            json!({"metadata": {"name": "b"}, "spec": {"minAvailable": 2}, "status": {"disruptionsAllowed": 1}});
        assert_eq!(cells(&POD_DISRUPTION_BUDGETS, &object, 0), ["b", "2", "N/A", "1", "<unknown>"]);
    }
}
