use std::{collections::BTreeSet, sync::Arc};

use k8s_openapi::api::rbac::v1::{AggregationRule, ClusterRole, PolicyRule};
use keelstone_client::Object;
use keelstone_machinery::selector::LabelSelector;

use crate::common::selector;

/// The rules that an aggregated role is to have: the rules of the matching roles in the order of their names, each
/// once. `None` if the role has them, or is not aggregated.
pub fn plan(role: &ClusterRole, all: &[Arc<ClusterRole>]) -> Option<Vec<PolicyRule>> {
    let mut rules = Vec::new();
    gather(role.aggregation_rule.as_ref()?, all, &mut BTreeSet::from([role.name()]), &mut rules);
    (role.rules.as_deref().unwrap_or_default() != rules).then_some(rules)
}

/// Adds the rules of the roles that `wanted` selects. An aggregated role among them counts with its own parts, as in
/// the authorizer: roles that select each other would otherwise keep handing each other a rule whose source is gone.
fn gather<'a>(
    wanted: &AggregationRule,
    all: &'a [Arc<ClusterRole>],
    seen: &mut BTreeSet<&'a str>,
    rules: &mut Vec<PolicyRule>,
) {
    let read = |selector| {
        let value = serde_json::to_value(selector).unwrap_or_default();
        LabelSelector::from_value(&value).unwrap_or_else(|_| LabelSelector::nothing())
    };
    let selectors: Vec<LabelSelector> = wanted.cluster_role_selectors.iter().flatten().map(read).collect();
    for other in all {
        let is_selected = selectors.iter().any(|s| selector::matches(s, other.metadata.labels.as_ref()));
        if !is_selected || !seen.insert(other.name()) {
            continue;
        }
        if let Some(inner) = &other.aggregation_rule {
            gather(inner, all, seen, rules);
            continue;
        }
        for rule in other.rules.iter().flatten() {
            if !rules.contains(rule) {
                rules.push(rule.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    #[test]
    fn rules_are_gathered_once() {
        let role = |name: &str, label: &str, verbs: &[&str]| -> Arc<ClusterRole> {
            Arc::new(
                serde_json::from_value(json!({"metadata": {"name": name, "labels": {label: "true"}},
                    "rules": verbs.iter().map(|v| json!({"verbs": [v]})).collect::<Vec<_>>()}))
                .unwrap(),
            )
        };
        let all = [role("a", "to-edit", &["get", "list"]), role("b", "to-edit", &["get"]), role("c", "other", &["x"])];
        let mut edit: ClusterRole = serde_json::from_value(json!({"metadata": {"name": "edit"},
            "aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"to-edit": "true"}}]}}))
        .unwrap();
        let rules = plan(&edit, &all).unwrap();
        assert_eq!(rules.iter().flat_map(|rule| rule.verbs.clone()).collect::<Vec<_>>(), ["get", "list"]);
        edit.rules = Some(rules);
        assert_eq!(plan(&edit, &all), None);
        assert_eq!(plan(&all[2], &all), None);
    }

    #[test]
    fn roles_that_select_each_other_lose_a_rule_whose_source_is_gone() {
        let role = |name: &str| -> Arc<ClusterRole> {
            let role = json!({"metadata": {"name": name, "labels": {"part": "true"}}, "rules": [{"verbs": ["get"]}],
                "aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"part": "true"}}]}});
            Arc::new(serde_json::from_value(role).unwrap())
        };
        let all = [role("a"), role("b")];
        assert_eq!(plan(&all[0], &all), Some(Vec::new()));
    }

    fn any_role(number: usize) -> impl Strategy<Value = Arc<ClusterRole>> {
        let labels = proptest::collection::btree_map("to-[a-c]", "true|false", 0..3);
        let verbs = proptest::collection::vec("get|list|watch", 0..4);
        let selected = proptest::option::of(proptest::collection::vec("to-[a-c]", 0..3));
        (labels, verbs, selected).prop_map(move |(labels, verbs, selected)| {
            let selectors = |keys: Vec<String>| {
                json!({"clusterRoleSelectors": keys.iter().map(|key| json!({"matchLabels": {key: "true"}})).collect::<Vec<_>>()})
            };
            let role = json!({"metadata": {"name": format!("r{number}"), "labels": labels},
                "rules": verbs.iter().map(|verb| json!({"verbs": [verb]})).collect::<Vec<_>>(),
                "aggregationRule": selected.map(selectors)});
            Arc::new(serde_json::from_value(role).unwrap())
        })
    }

    proptest! {
        #[test]
        fn applying_the_plan_settles((first, others) in (any_role(0), (1..5usize).prop_flat_map(|count| {
            (1..=count).map(any_role).collect::<Vec<_>>()
        }))) {
            let all: Vec<_> = std::iter::once(Arc::clone(&first)).chain(others.iter().cloned()).collect();
            let Some(rules) = plan(&first, &all) else { return Ok(()) };
            for (at, rule) in rules.iter().enumerate() {
                prop_assert!(!rules[..at].contains(rule), "each once");
                prop_assert!(others.iter().any(|other| other.rules.iter().flatten().any(|known| known == rule)));
            }
            let mut settled = ClusterRole::clone(&first);
            settled.rules = Some(rules);
            prop_assert_eq!(plan(&settled, &all), None);
        }
    }
}
