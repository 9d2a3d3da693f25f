use serde_json::Value;

use super::amounts;

/// True if the quota counts the object: all of its scopes hold.
pub fn counts(quota: &Value, group: &str, resource: &str, object: &Value) -> bool {
    let spec = &quota["spec"];
    let mut scopes = spec["scopes"].as_array().into_iter().flatten();
    let mut selected = spec["scopeSelector"]["matchExpressions"].as_array().into_iter().flatten();
    let holds = |scope: &Value, operator: &str, values: &Value| {
        let scope = scope.as_str().unwrap_or_default();
        match (group, resource) {
            ("", "pods") => of_pod(object, scope, operator, values),
            ("", "persistentvolumeclaims") => scope == "VolumeAttributesClass" && of_claim(object, operator, values),
            _ => false,
        }
    };
    scopes.all(|scope| holds(scope, "Exists", &Value::Null))
        && selected.all(|one| holds(&one["scopeName"], one["operator"].as_str().unwrap_or_default(), &one["values"]))
}

fn of_pod(pod: &Value, scope: &str, operator: &str, values: &Value) -> bool {
    let spec = &pod["spec"];
    match scope {
        "Terminating" => !spec["activeDeadlineSeconds"].is_null(),
        "NotTerminating" => spec["activeDeadlineSeconds"].is_null(),
        "BestEffort" => is_best_effort(pod),
        "NotBestEffort" => !is_best_effort(pod),
        "PriorityClass" => is_in(&spec["priorityClassName"], operator, values),
        "CrossNamespacePodAffinity" => {
            ["podAffinity", "podAntiAffinity"].iter().any(|kind| looks_elsewhere(&spec["affinity"][kind]))
        }
        _ => false,
    }
}

/// While the attributes of its volume change, a claim counts for each class that it has or is to get.
fn of_claim(claim: &Value, operator: &str, values: &Value) -> bool {
    let status = &claim["status"];
    let names = [
        &claim["spec"]["volumeAttributesClassName"],
        &status["currentVolumeAttributesClassName"],
        &status["modifyVolumeStatus"]["targetVolumeAttributesClassName"],
    ];
    let mut names = names.into_iter().filter(|name| name.as_str().is_some_and(|name| !name.is_empty())).peekable();
    match names.peek() {
        None => is_in(&Value::Null, operator, values),
        Some(_) => names.any(|name| is_in(name, operator, values)),
    }
}

fn is_in(name: &Value, operator: &str, values: &Value) -> bool {
    let name = name.as_str().filter(|name| !name.is_empty());
    let listed = values.as_array().into_iter().flatten().any(|value| name.is_some() && value.as_str() == name);
    match operator {
        "Exists" => name.is_some(),
        "DoesNotExist" => name.is_none(),
        "In" => listed,
        "NotIn" => !listed,
        _ => false,
    }
}

/// The pod asks for no CPU and no memory.
fn is_best_effort(pod: &Value) -> bool {
    ["requests", "limits"].iter().all(|list| {
        let amounts = amounts::of_pod(pod, list);
        ["cpu", "memory"].iter().all(|name| amounts.get(*name).is_none_or(|amount| amount.is_zero()))
    })
}

/// The pod's place depends on pods of other namespaces.
fn looks_elsewhere(affinity: &Value) -> bool {
    let terms = |list: &str| affinity[list].as_array().into_iter().flatten();
    let required = terms("requiredDuringSchedulingIgnoredDuringExecution");
    let preferred = terms("preferredDuringSchedulingIgnoredDuringExecution").map(|term| &term["podAffinityTerm"]);
    required.chain(preferred).any(|term| {
        !term["namespaceSelector"].is_null() || term["namespaces"].as_array().is_some_and(|names| !names.is_empty())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_quota_counts_what_all_its_scopes_hold_for() {
        let counted = |spec: Value, pod: Value| counts(&json!({"spec": spec}), "", "pods", &json!({"spec": pod}));
        let busy = || json!({"containers": [{"resources": {"requests": {"cpu": "1"}}}], "activeDeadlineSeconds": 5});
        assert!(counted(json!({}), busy()));
        assert!(counted(json!({"scopes": ["NotBestEffort", "Terminating"]}), busy()));
        assert!(!counted(json!({"scopes": ["NotBestEffort", "NotTerminating"]}), busy()));
        assert!(counted(json!({"scopes": ["BestEffort"]}), json!({"containers": [{}]})));
        let class = |operator: &str, values: Value| {
            let expression = json!({"scopeName": "PriorityClass", "operator": operator, "values": values});
            counted(json!({"scopeSelector": {"matchExpressions": [expression]}}), json!({"priorityClassName": "high"}))
        };
        assert!(class("In", json!(["high"])) && class("Exists", Value::Null) && class("NotIn", json!(["low"])));
        assert!(!class("In", json!(["low"])) && !class("DoesNotExist", Value::Null));
        assert!(!counts(&json!({"spec": {"scopes": ["BestEffort"]}}), "", "secrets", &json!({})));
    }

    #[test]
    fn a_claim_counts_for_its_old_and_its_new_attributes_class() {
        let changing = json!({"spec": {"volumeAttributesClassName": "new"}, "status": {"currentVolumeAttributesClassName": "old"}});
        for (claim, operator, class, wanted) in [
            (&changing, "In", "old", true),
            (&changing, "In", "new", true),
            (&changing, "In", "other", false),
            (&changing, "DoesNotExist", "", false),
            (&json!({}), "DoesNotExist", "", true),
        ] {
            assert_eq!(of_claim(claim, operator, &json!([class])), wanted, "{operator} {class}");
        }
    }
}
