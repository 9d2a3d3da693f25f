//! Rules: which requests a webhook or a policy is about.

use std::collections::BTreeSet;

use keelstone_machinery::field::Causes;
use serde_json::Value;

use crate::check;
use crate::json::{at, items, text};

const OPERATIONS: &[&str] = &["*", "CONNECT", "CREATE", "DELETE", "UPDATE"];
const SCOPES: &[&str] = &["*", "Cluster", "Namespaced"];

/// Checks one rule, which is at `path`.
pub fn check(causes: &mut Causes, path: &str, rule: &Value) {
    check_list(causes, path, rule, "operations", "operations");
    for (index, operation) in items(rule, "operations").iter().enumerate() {
        if !OPERATIONS.iter().any(|known| operation == known) {
            check::not_supported(causes, &format!("{path}.operations[{index}]"), operation, OPERATIONS);
        }
    }
    check_list(causes, path, rule, "apiGroups", "API groups");
    check_list(causes, path, rule, "apiVersions", "API versions");
    for (index, version) in items(rule, "apiVersions").iter().enumerate() {
        if version == "" {
            check::required(causes, &format!("{path}.apiVersions[{index}]"), "");
        }
    }
    check_resources(causes, &format!("{path}.resources"), at(rule, "resources"));
    if !at(rule, "scope").is_null() {
        check::one_of(causes, &format!("{path}.scope"), text(rule, "scope"), SCOPES);
    }
}

/// A list has items, and a star stands alone.
fn check_list(causes: &mut Causes, path: &str, rule: &Value, field: &str, what: &str) {
    let (list, path) = (items(rule, field), format!("{path}.{field}"));
    if list.is_empty() {
        check::required(causes, &path, "");
    } else if list.len() > 1 && list.iter().any(|item| item == "*") {
        check::invalid(causes, &path, at(rule, field), &format!("if '*' is present, must not specify other {what}"));
    }
}

/// No resource is named that another item of the list already stands for.
fn check_resources(causes: &mut Causes, path: &str, list: &Value) {
    let names: Vec<&str> = list.as_array().into_iter().flatten().map(|name| name.as_str().unwrap_or("")).collect();
    if names.is_empty() {
        check::required(causes, path, "");
    }
    let (mut whole, mut everywhere) = (BTreeSet::new(), BTreeSet::new());
    for (index, name) in names.iter().enumerate() {
        let path = format!("{path}[{index}]");
        if name.is_empty() {
            check::required(causes, &path, "");
            continue;
        }
        let Some((main, sub)) = name.split_once('/') else { continue };
        let stands = [(whole.contains(main), format!("{main}/*")), (everywhere.contains(sub), format!("*/{sub}"))];
        for (_, other) in stands.iter().filter(|(is_there, _)| *is_there) {
            let detail = format!("if '{other}' is present, must not specify {name}");
            check::invalid(causes, &path, &(*name).into(), &detail);
        }
        if sub == "*" {
            whole.insert(main);
        }
        if main == "*" {
            everywhere.insert(sub);
        }
    }
    if names.len() > 1 && names.contains(&"*/*") {
        check::invalid(causes, path, list, "if '*/*' is present, must not specify other resources");
    }
    // Kubernetes looks at the last of them only, and so takes `[pods, *]`.
    if names.contains(&"*") && names.iter().rfind(|name| !name.is_empty() && !name.contains('/')) != Some(&"*") {
        let detail = "if '*' is present, must not specify other resources without subresources";
        check::invalid(causes, path, list, detail);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn errors(change: &[(&str, Value)]) -> Vec<String> {
        let mut rule =
            json!({"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]});
        change.iter().for_each(|(field, value)| rule[*field] = value.clone());
        let mut causes = Causes::new();
        check(&mut causes, "r", &rule);
        causes.list().iter().map(|c| format!("{}: {}", c.field, c.message)).collect()
    }

    #[test]
    fn every_list_has_items_and_a_star_stands_alone() {
        assert_eq!(errors(&[]), [""; 0]);
        for field in ["operations", "apiGroups", "apiVersions", "resources"] {
            assert_eq!(errors(&[(field, json!([]))]), [format!("r.{field}: Required value")]);
            assert_eq!(errors(&[(field, json!(["*"]))]), [""; 0]);
        }
        assert_eq!(
            errors(&[("apiGroups", json!(["*", "apps"]))]),
            [r#"r.apiGroups: Invalid value: ["*","apps"]: if '*' is present, must not specify other API groups"#]
        );
        assert_eq!(errors(&[("operations", json!(["READ"]))]).len(), 1);
        assert_eq!(errors(&[("scope", json!("Namespace"))]).len(), 1);
    }

    #[test]
    fn resources_are_named_once() {
        let of = |names: Value| errors(&[("resources", names)]).len();
        for good in [json!(["*", "pods/status"]), json!(["pods", "pods/*"]), json!(["*/*"]), json!(["*/scale", "pods"])]
        {
            assert_eq!(of(good.clone()), 0, "{good}");
        }
        for bad in [json!(["*/*", "pods"]), json!(["*", "pods"]), json!(["pods/*", "pods/exec"]), json!([""])] {
            assert_eq!(of(bad.clone()), 1, "{bad}");
        }
        assert_eq!(
            errors(&[("resources", json!(["*/scale", "deployments/scale"]))]),
            [
                r#"r.resources[1]: Invalid value: "deployments/scale": if '*/scale' is present, must not specify deployments/scale"#
            ]
        );
    }
}
