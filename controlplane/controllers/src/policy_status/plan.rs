use std::collections::{BTreeMap, BTreeSet};

use keelstone_cel::{Type, kind_type, policy::type_faults};
use keelstone_machinery::{
    facts::Facts,
    gvk::{GroupVersionKind, parse_api_version},
};
use serde_json::{Value, json};

use super::custom::custom_type;
use crate::{common::discovery::ServedResource, constants::CHECKED_KINDS_MAX};

/// The status that a policy is to have: what is wrong with its expressions for the kinds that its rules name. `None` if it has
/// it.
pub fn plan(policy: &Value, served: &[ServedResource]) -> Option<Value> {
    plan_with(policy, served, &[])
}

/// The names of the CustomResourceDefinitions that the kinds of a policy and of its parameters would have.
pub(super) fn definition_names(policy: &Value, served: &[ServedResource]) -> BTreeSet<String> {
    let spec = &policy["spec"];
    let named = kinds(&spec["matchConstraints"]["resourceRules"], served).into_iter().chain(param_kind(spec));
    let name = |kind: GroupVersionKind| {
        let resource = served.iter().find(|resource| resource.gvr.group == kind.group && resource.kind == kind.kind)?;
        Some(format!("{}.{}", resource.gvr.resource, kind.group))
    };
    named.filter(|kind| Facts::global().kind(kind).is_none()).filter_map(name).collect()
}

fn param_kind(spec: &Value) -> Option<GroupVersionKind> {
    let (group, version) = parse_api_version(spec["paramKind"]["apiVersion"].as_str()?);
    Some(GroupVersionKind::new(group, version, spec["paramKind"]["kind"].as_str()?))
}

/// [`plan`], with the kinds of these CustomResourceDefinitions beside the built-in ones.
pub(super) fn plan_with(policy: &Value, served: &[ServedResource], definitions: &[Value]) -> Option<Value> {
    let (generation, status) = (&policy["metadata"]["generation"], &policy["status"]);
    if status["observedGeneration"] == *generation && status["typeChecking"].is_object() {
        return None;
    }
    let (spec, mut found) = (&policy["spec"], BTreeMap::<String, Vec<String>>::new());
    let of_kind = |kind: &GroupVersionKind| {
        kind_type(Facts::global(), kind).or_else(|| definitions.iter().find_map(|one| custom_type(one, kind)))
    };
    let params = param_kind(spec).map(|kind| of_kind(&kind).unwrap_or(Type::Dyn));
    for kind in kinds(&spec["matchConstraints"]["resourceRules"], served) {
        let Some(ty) = of_kind(&kind) else { continue };
        for (place, fault) in type_faults(spec, ty, params.clone()) {
            if place.starts_with("spec.validations") {
                let shown = format!("{}, Kind={}: {fault}\n", kind.api_version(), kind.kind);
                found.entry(place).or_default().push(shown);
            }
        }
    }
    let warning = |(place, faults): (String, Vec<String>)| json!({"fieldRef": place, "warning": faults.join("\n")});
    let warnings: Vec<Value> = found.into_iter().map(warning).collect();
    let checked = if warnings.is_empty() { json!({}) } else { json!({"expressionWarnings": warnings}) };
    Some(json!({"observedGeneration": generation, "typeChecking": checked}))
}

/// The kinds that rules name without a star.
fn kinds(rules: &Value, served: &[ServedResource]) -> Vec<GroupVersionKind> {
    let mut out = Vec::new();
    for rule in rules.as_array().into_iter().flatten() {
        let texts = |field: &str| -> Vec<&str> {
            rule[field].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
        };
        let (groups, versions) = (texts("apiGroups"), texts("apiVersions"));
        if groups.iter().chain(&versions).any(|name| name.contains('*')) {
            continue;
        }
        let is_named = |resource: &&ServedResource| {
            let gvr = &resource.gvr;
            groups.contains(&gvr.group.as_str()) && texts("resources").contains(&gvr.resource.as_str())
        };
        for resource in served.iter().filter(is_named) {
            let kind = |version: &&str| GroupVersionKind::new(&resource.gvr.group, version, &resource.kind);
            out.extend(versions.iter().map(kind));
        }
    }
    out.sort();
    out.dedup();
    out.truncate(CHECKED_KINDS_MAX);
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelstone_machinery::gvk::GroupVersionResource;

    #[test]
    fn expressions_are_checked_for_each_kind_once() {
        let served = [ServedResource {
            gvr: GroupVersionResource::new("apps", "v1", "deployments"),
            kind: "Deployment".into(),
            namespaced: true,
            verbs: Default::default(),
        }];
        let rule = json!({"apiGroups": ["apps"], "apiVersions": ["v1"], "resources": ["deployments"]});
        let spec = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [
            {"expression": "object.spec.replicas > 1"}, {"expression": "object.spec.replicas > '1'"},
        ]});
        let mut policy = json!({"metadata": {"generation": 2}, "spec": spec});
        let status = plan(&policy, &served).unwrap();
        let warnings = status["typeChecking"]["expressionWarnings"].as_array().unwrap();
        assert_eq!((warnings.len(), &warnings[0]["fieldRef"]), (1, &json!("spec.validations[1].expression")));
        let warning = warnings[0]["warning"].as_str().unwrap();
        assert!(
            warning.starts_with("apps/v1, Kind=Deployment: ERROR: <input>:1:22: found no matching overload"),
            "{warning}"
        );
        policy["status"] = status;
        assert_eq!(plan(&policy, &served), None);
    }
}
