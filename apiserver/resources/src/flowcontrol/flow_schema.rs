use std::collections::BTreeSet;

use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes};
use keelstone_registry::Column;
use serde_json::Value;

use super::{defaults, rules};
use crate::check;
use crate::columns::{self, column};
use crate::json::{at, child, default_if_zero, has, int, items, text};
use crate::kind::Kind;
use crate::strategy;

const GROUP: &str = "flowcontrol.apiserver.k8s.io";

static INFO: ResourceInfo = ResourceInfo {
    group: GROUP,
    kind: "FlowSchema",
    plural: "flowschemas",
    singular: "flowschema",
    subresources: SUBRESOURCES,
    ..strategy::CLUSTER_WIDE
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status(GROUP, "v1", "FlowSchema")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("PriorityLevel", "string", "The priority level of the requests that match."),
    column(
        "MatchingPrecedence",
        "string",
        "Of the schemas that match a request the one with the lowest number counts.",
    ),
    column("DistinguisherMethod", "string", "What tells the flows of this schema apart."),
    columns::AGE,
    column("MissingPL", "string", "references a broken or non-existent PriorityLevelConfiguration"),
];

const PRECEDENCE_DEFAULT: i64 = 1000;
const PRECEDENCE_MAX: i64 = 10_000;

/// FlowSchema, flowcontrol.apiserver.k8s.io/v1.
pub static FLOW_SCHEMAS: Kind = Kind {
    has_status: true,
    revised: Some("spec"),
    default: |object| {
        if let Some(spec) = child(object, "spec") {
            default_if_zero(spec, "matchingPrecedence", PRECEDENCE_DEFAULT);
        }
    },
    prepare_update: super::keep_metadata,
    check,
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        vec![
            columns::name(object),
            columns::cell(object, "spec.priorityLevelConfiguration.name"),
            columns::count(object, "spec.matchingPrecedence"),
            columns::or_none(text(object, "spec.distinguisherMethod.type")),
            columns::age(object, now),
            match text(columns::condition(object, "Dangling"), "status") {
                "" => "?".into(),
                status => status.into(),
            },
        ]
    })
};

fn check(object: &Value, causes: &mut Causes) {
    let (name, precedence) = (text(object, "metadata.name"), int(object, "spec.matchingPrecedence").unwrap_or(0));
    let mut refuse = |detail: &str| check::invalid(causes, "spec.matchingPrecedence", &precedence.into(), detail);
    match precedence {
        ..=0 => refuse("must be a positive value"),
        1 if name != "exempt" => refuse("only the schema named 'exempt' may have matchingPrecedence 1"),
        1..=PRECEDENCE_MAX => {}
        _ => refuse(&format!("must not be greater than {PRECEDENCE_MAX}")),
    }
    if has(object, "spec.distinguisherMethod") {
        let path = "spec.distinguisherMethod.type";
        check::one_of(causes, path, text(object, path), &["ByNamespace", "ByUser"]);
    }
    let path = "spec.priorityLevelConfiguration.name";
    match text(object, path) {
        "" => check::required(causes, path, "must reference a priority level"),
        level => check::dns_subdomain(causes, path, level),
    }
    for (index, rule) in items(object, "spec.rules").iter().enumerate() {
        rules::check(rule, &format!("spec.rules[{index}]"), causes);
    }
    if defaults::fixed_spec(INFO.plural, name).is_some_and(|fixed| !check::same(&fixed, at(object, "spec"))) {
        let detail = format!("spec of '{name}' must equal the fixed value");
        check::invalid(causes, "spec", at(object, "spec"), &detail);
    }
    check_conditions(object, causes);
}

/// The rules of the status, which both kinds of this group share.
pub(super) fn check_conditions(object: &Value, causes: &mut Causes) {
    let mut seen = BTreeSet::new();
    for (index, condition) in items(object, "status.conditions").iter().enumerate() {
        let (path, kind) = (format!("status.conditions[{index}].type"), text(condition, "type"));
        if kind.is_empty() {
            check::required(causes, &path, "");
        }
        if !seen.insert(kind) {
            check::duplicate(causes, &path, kind);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{flowcontrol::default_flow_objects, testing::errors};
    use keelstone_machinery::testing::sound;
    use keelstone_registry::Resource;

    #[test]
    fn the_default_objects_are_as_they_are_stored() {
        for default in default_flow_objects() {
            let kind: &Kind = if default.resource == INFO.plural {
                &FLOW_SCHEMAS
            } else {
                &super::super::priority_level_configuration::PRIORITY_LEVEL_CONFIGURATIONS
            };
            let mut object = default.object.clone();
            kind.default(&mut object);
            assert_eq!(object, default.object);
            assert_eq!(errors(kind, object), [""; 0], "{}", default.object);
        }
    }

    #[test]
    fn precedence_at_its_bounds() {
        let with = |name: &str, precedence: i64| {
            let mut object = sound("FlowSchema", "");
            object["metadata"] = serde_json::json!({"name": name});
            object["spec"]["matchingPrecedence"] = precedence.into();
            errors(&FLOW_SCHEMAS, object).len()
        };
        assert_eq!((with("a", 2), with("a", PRECEDENCE_MAX)), (0, 0));
        assert_eq!((with("a", 1), with("a", -1), with("a", PRECEDENCE_MAX + 1)), (1, 1, 1));
        assert_eq!(with("exempt", 1), 1, "its specification is fixed");
    }
}
