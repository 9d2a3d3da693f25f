use std::collections::BTreeSet;

use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, quantity::Quantity};
use keelstone_registry::Column;
use serde_json::Value;

use crate::check;
use crate::columns::{self, column};
use crate::json::{at, entries, is_empty, items, text};
use crate::kind::Kind;
use crate::pod_spec::validate;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    kind: "ResourceQuota",
    plural: "resourcequotas",
    singular: "resourcequota",
    short_names: &["quota"],
    subresources: SUBRESOURCES,
    ..strategy::NAMESPACED
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status("", "v1", "ResourceQuota")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Request", "string", "What is used of the amounts that can be requested, and of the numbers of objects."),
    column("Limit", "string", "What is used of the limits."),
    columns::AGE,
];

const PODS: &str = "pods";
const COMPUTE: [&str; 6] = ["cpu", "memory", "limits.cpu", "limits.memory", "requests.cpu", "requests.memory"];
const CLAIMS: [&str; 2] = ["persistentvolumeclaims", "requests.storage"];
const OTHERS: [&str; 10] = [
    "ephemeral-storage",
    "requests.ephemeral-storage",
    "limits.ephemeral-storage",
    "resourcequotas",
    "services",
    "replicationcontrollers",
    "secrets",
    "configmaps",
    "services.nodeports",
    "services.loadbalancers",
];
/// The resources that are counted, so that their amounts are whole numbers.
pub const COUNTED: [&str; 9] = [
    PODS,
    "resourcequotas",
    "services",
    "replicationcontrollers",
    "secrets",
    "configmaps",
    "persistentvolumeclaims",
    "services.nodeports",
    "services.loadbalancers",
];
const SCOPES: [&str; 7] = [
    "Terminating",
    "NotTerminating",
    "BestEffort",
    "NotBestEffort",
    "PriorityClass",
    "CrossNamespacePodAffinity",
    "VolumeAttributesClass",
];
const OPPOSITES: [[&str; 2]; 2] = [["BestEffort", "NotBestEffort"], ["Terminating", "NotTerminating"]];

/// ResourceQuota, v1.
pub static RESOURCE_QUOTAS: Kind = Kind {
    has_status: true,
    check: |object, causes| {
        check_amounts(object, "spec.hard", causes);
        let scopes: Vec<&str> = items(object, "spec.scopes").iter().filter_map(Value::as_str).collect();
        check_scopes(object, &scopes, "spec.scopes", at(object, "spec.scopes"), causes);
        check_selector(object, causes);
    },
    check_update: |new, old, causes| {
        let scopes = |object| items(object, "spec.scopes").iter().map(ToString::to_string).collect::<BTreeSet<_>>();
        if scopes(new) != scopes(old) {
            check::invalid(causes, "spec.scopes", at(new, "spec.scopes"), "field is immutable");
        }
        if !check::same(at(new, "status"), at(old, "status")) {
            check_amounts(new, "status.hard", causes);
            check_amounts(new, "status.used", causes);
        }
    },
    warn: |new, old| {
        let amount =
            |name: &str| Quantity::from_value(&new["spec"]["hard"][name]).ok().map(|one| (name.to_owned(), one));
        let above_limit = |name: &str| {
            let (key, request) =
                amount(&format!("requests.{name}")).or_else(|| amount(name).filter(|_| name != "ephemeral-storage"))?;
            let (_, limit) = amount(&format!("limits.{name}")).filter(|(_, limit)| request > *limit)?;
            Some(format!("ResourceQuota {key} ({request}) should be less than limits.{name} ({limit})"))
        };
        ["cpu", "memory", "ephemeral-storage"].into_iter().filter(|_| old.is_none()).filter_map(above_limit).collect()
    },
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let (mut requests, mut limits) = (Vec::new(), Vec::new());
        for (name, hard) in entries(object, "status.hard") {
            let used = at(object, "status.used").get(name).and_then(Value::as_str).unwrap_or("0");
            let cell = format!("{name}: {used}/{}", hard.as_str().unwrap_or(""));
            if name.starts_with("limits.") { &mut limits } else { &mut requests }.push(cell);
        }
        vec![columns::name(object), requests.join(", ").into(), limits.join(", ").into(), columns::age(object, now)]
    })
};

fn is_standard(name: &str) -> bool {
    name == PODS
        || [&COMPUTE[..], &CLAIMS, &OTHERS].iter().any(|names| names.contains(&name))
        || name.starts_with("hugepages-")
        || name.starts_with("requests.hugepages-")
}

fn check_amounts(object: &Value, list: &str, causes: &mut Causes) {
    for (name, amount) in entries(object, list) {
        let path = format!("{list}[{name}]");
        check::qualified_name(causes, &path, name);
        if !name.contains('/') && !is_standard(name) {
            let name = name.as_str().into();
            check::invalid(causes, &path, &name, "must be a standard resource type or fully qualified");
            check::invalid(causes, &path, &name, "must be a standard resource for quota");
        }
        // The status repeats amounts that an earlier release may have accepted.
        let is_repeated = list != "spec.hard" && object["spec"]["hard"][name] == *amount;
        let is_whole = COUNTED.contains(&name.as_str()) || validate::is_whole(name) && !is_repeated;
        check::amount(causes, &path, amount, is_whole);
    }
}

/// Whether amounts of `name` can be counted for the pods or claims of a scope alone.
fn can_have(scope: &str, name: &str) -> bool {
    match scope {
        "BestEffort" => name == PODS,
        "VolumeAttributesClass" => CLAIMS.contains(&name),
        _ => name == PODS || COMPUTE.contains(&name),
    }
}

fn check_scopes(object: &Value, scopes: &[&str], path: &str, shown: &Value, causes: &mut Causes) {
    for scope in BTreeSet::from_iter(scopes) {
        if !SCOPES.contains(scope) {
            check::invalid(causes, path, &(*scope).into(), "unsupported scope");
        } else if entries(object, "spec.hard").any(|(name, _)| is_standard(name) && !can_have(scope, name)) {
            check::invalid(causes, path, shown, "unsupported scope applied to resource");
        }
    }
    if OPPOSITES.iter().any(|pair| pair.iter().all(|scope| scopes.contains(scope))) {
        check::invalid(causes, path, shown, "conflicting scopes");
    }
}

fn check_selector(object: &Value, causes: &mut Causes) {
    let (selector, path) = (at(object, "spec.scopeSelector"), "spec.scopeSelector.matchExpressions");
    let expressions = items(selector, "matchExpressions");
    let scopes: Vec<&str> = expressions.iter().map(|expression| text(expression, "scopeName")).collect();
    let known: Vec<&str> = scopes.iter().copied().filter(|scope| SCOPES.contains(scope)).collect();
    for scope in scopes.iter().filter(|scope| !SCOPES.contains(scope)) {
        check::invalid(causes, &format!("{path}.scopeName"), &(*scope).into(), "unsupported scope");
    }
    check_scopes(object, &known, path, selector, causes);
    for expression in expressions {
        let (scope, operator) = (text(expression, "scopeName"), text(expression, "operator"));
        let can_choose = ["PriorityClass", "VolumeAttributesClass"].contains(&scope);
        if SCOPES.contains(&scope) && !can_choose && operator != "Exists" {
            let detail = "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, \
                          ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, \
                          ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity";
            check::invalid(causes, &format!("{path}.operator"), &operator.into(), detail);
        }
        let (of_values, values) = (format!("{path}.values"), at(expression, "values"));
        match (operator, is_empty(expression, "values")) {
            ("In" | "NotIn", true) => {
                let detail = "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector";
                check::required(causes, &of_values, detail);
            }
            ("Exists" | "DoesNotExist", false) => {
                let detail = "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector";
                check::invalid(causes, &of_values, values, detail);
            }
            ("In" | "NotIn" | "Exists" | "DoesNotExist", _) => {}
            _ => check::invalid(causes, &format!("{path}.operator"), &operator.into(), "not a valid selector operator"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors};
    use serde_json::json;

    #[test]
    fn names_and_scopes() {
        let quota = |spec: Value| errors(&RESOURCE_QUOTAS, json!({"spec": spec}));
        assert_eq!(quota(json!({"hard": {"pods": "10", "limits.cpu": "2", "count/jobs.batch": "3"}})), [""; 0]);
        assert_eq!(
            quota(json!({"hard": {"bananas": "1"}})),
            ["type or fully qualified", "for quota"].map(|what| format!(
                "spec.hard[bananas]: Invalid value: \"bananas\": must be a standard resource {what}"
            ))
        );
        assert_eq!(quota(json!({"hard": {"pods": "1500m"}})).len(), 1);
        assert_eq!(quota(json!({"hard": {"secrets": "1"}, "scopes": ["BestEffort"]})).len(), 1);
        assert_eq!(quota(json!({"hard": {"pods": "1"}, "scopes": ["Terminating", "NotTerminating"]})).len(), 1);
        let classes =
            json!({"matchExpressions": [{"scopeName": "PriorityClass", "operator": "In", "values": ["high"]}]});
        assert_eq!(quota(json!({"hard": {"pods": "1"}, "scopeSelector": classes})), [""; 0]);
    }

    #[test]
    fn row() {
        let status = json!({"hard": {"pods": "10", "limits.cpu": "2"}, "used": {"pods": "3"}});
        assert_eq!(
            cells(&RESOURCE_QUOTAS, &json!({"metadata": {"name": "q"}, "status": status}), 0),
            ["q", "pods: 3/10", "limits.cpu: 0/2", "<unknown>"]
        );
    }
}
