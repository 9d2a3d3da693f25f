use keelstone_machinery::ResourceInfo;
use keelstone_registry::Column;

use super::{GROUP, webhook};
use crate::columns::{self, column};
use crate::json::{default_if_absent, items, items_mut};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: GROUP,
    kind: "MutatingWebhookConfiguration",
    plural: "mutatingwebhookconfigurations",
    singular: "mutatingwebhookconfiguration",
    categories: &["api-extensions"],
    ..strategy::CLUSTER_WIDE
};

pub(super) static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Webhooks", "integer", "Webhooks indicates the number of webhooks registered in this configuration"),
    columns::AGE,
];

/// MutatingWebhookConfiguration, admissionregistration.k8s.io/v1.
pub static MUTATING_WEBHOOK_CONFIGURATIONS: Kind = Kind {
    revised: Some("webhooks"),
    unconditional_update: false,
    default: |object| {
        webhook::default(object);
        items_mut(object, "webhooks").for_each(|hook| default_if_absent(hook, "reinvocationPolicy", "Never"));
    },
    check: webhook::check,
    warn: |new, _| webhook::warnings(new),
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        vec![columns::cell(object, "metadata.name"), items(object, "webhooks").len().into(), columns::age(object, now)]
    })
};

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::{constants::MATCH_CONDITIONS_MAX, testing::errors};

    fn of(change: &[(&str, Value)]) -> Vec<String> {
        let mut hook = json!({
            "name": "a.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "clientConfig": {"url": "https://a"},
        });
        change.iter().for_each(|(field, value)| hook[*field] = value.clone());
        errors(&MUTATING_WEBHOOK_CONFIGURATIONS, json!({"metadata": {"name": "a"}, "webhooks": [hook]}))
    }

    #[test]
    fn a_webhook_says_who_it_is_and_how_it_behaves() {
        assert_eq!(of(&[]), [""; 0]);
        for (field, value, error) in [
            ("name", json!("a.com"), "should be a domain with at least three segments separated by dots"),
            ("name", json!(""), "webhooks[0].name: Required value"),
            ("sideEffects", Value::Null, "Required value: must specify one of None, NoneOnDryRun"),
            ("sideEffects", json!("Some"), "supported values: \"None\", \"NoneOnDryRun\""),
            ("failurePolicy", json!("Try"), "supported values: \"Fail\", \"Ignore\""),
            ("matchPolicy", json!("Try"), "supported values: \"Equivalent\", \"Exact\""),
            ("reinvocationPolicy", json!("Try"), "supported values: \"IfNeeded\", \"Never\""),
            ("timeoutSeconds", json!(0), "the timeout value must be between 1 and 30 seconds"),
            ("timeoutSeconds", json!(31), "the timeout value must be between 1 and 30 seconds"),
            ("admissionReviewVersions", json!([]), "Required value: must specify one of v1, v1beta1"),
            ("admissionReviewVersions", json!(["v2"]), "must include at least one of v1, v1beta1"),
            ("admissionReviewVersions", json!(["v1", "v1"]), "duplicate version"),
            ("clientConfig", json!({}), "exactly one of url or service is required"),
        ] {
            let found = of(&[(field, value)]);
            assert!(found.len() == 1 && found[0].ends_with(error), "{field}: {found:?}");
        }
        assert_eq!(of(&[("timeoutSeconds", json!(30))]), [""; 0]);
    }

    #[test]
    fn match_conditions_have_names_of_their_own_and_are_bounded() {
        let many = |count: usize| {
            let one = |i: usize| json!({"name": format!("c{i}"), "expression": "true"});
            of(&[("matchConditions", (0..count).map(one).collect())])
        };
        assert_eq!(many(MATCH_CONDITIONS_MAX), [""; 0]);
        assert_eq!(many(MATCH_CONDITIONS_MAX + 1).len(), 1);
        let twice = json!([{"name": "a", "expression": "true"}, {"name": "a", "expression": " "}]);
        assert_eq!(
            of(&[("matchConditions", twice)]),
            [
                "webhooks[0].matchConditions[1].expression: Required value",
                "webhooks[0].matchConditions[1].name: Duplicate value: \"a\"",
            ]
        );
    }

    #[test]
    fn names_are_used_once_and_some_not_at_all() {
        let hook = json!({
            "name": "a.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "clientConfig": {"url": "https://a"},
        });
        let twice = json!({"metadata": {"name": "a.static.k8s.io"}, "webhooks": [hook, hook]});
        let found = errors(&MUTATING_WEBHOOK_CONFIGURATIONS, twice);
        assert!(found[0].starts_with("metadata.name: Invalid value"), "{found:?}");
        assert_eq!(found[1..], ["webhooks[1].name: Duplicate value: \"a.example.com\""]);
    }
}
