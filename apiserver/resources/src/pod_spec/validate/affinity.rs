//! The rules of affinity.

use keelstone_machinery::field::Causes;
use serde_json::Value;

use crate::check::{self, Child};
use crate::json::{at, has, int, is_empty, items, text};
use crate::pod_spec::label_keys;

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

pub fn check(affinity: &Value, path: &str, causes: &mut Causes) {
    if has(affinity, "nodeAffinity") {
        node(at(affinity, "nodeAffinity"), &path.child("nodeAffinity"), causes);
    }
    for kind in ["podAffinity", "podAntiAffinity"] {
        if has(affinity, kind) {
            pods(at(affinity, kind), &path.child(kind), causes);
        }
    }
}

fn node(affinity: &Value, path: &str, causes: &mut Causes) {
    if has(affinity, REQUIRED) {
        node_selector(at(affinity, REQUIRED), &format!("{path}.{REQUIRED}"), causes);
    }
    for (index, preferred) in items(affinity, PREFERRED).iter().enumerate() {
        let path = format!("{path}.{PREFERRED}[{index}]");
        weight(preferred, &path, causes);
        node_term(at(preferred, "preference"), &path.child("preference"), causes);
    }
}

/// The rules of a selector of nodes, which also volumes have.
pub fn node_selector(selector: &Value, path: &str, causes: &mut Causes) {
    let path = path.child("nodeSelectorTerms");
    let terms = items(selector, "nodeSelectorTerms");
    if terms.is_empty() {
        check::required(causes, &path, "must have at least one node selector term");
    }
    for (index, term) in terms.iter().enumerate() {
        node_term(term, &format!("{path}[{index}]"), causes);
        // A preference may name values that no label can have, a requirement may not.
        for (number, expression) in items(term, "matchExpressions").iter().enumerate() {
            for (value_index, value) in items(expression, "values").iter().enumerate() {
                let path = format!("{path}[{index}].matchExpressions[{number}].values[{value_index}]");
                check::label_value(causes, &path, value.as_str().unwrap_or(""));
            }
        }
    }
}

fn weight(preferred: &Value, path: &str, causes: &mut Causes) {
    let weight = int(preferred, "weight").unwrap_or(0);
    if !(1..=100).contains(&weight) {
        check::invalid(causes, &path.child("weight"), &weight.into(), "must be in the range 1-100");
    }
}

fn node_term(term: &Value, path: &str, causes: &mut Causes) {
    for (index, expression) in items(term, "matchExpressions").iter().enumerate() {
        node_expression(expression, &format!("{path}.matchExpressions[{index}]"), causes);
    }
    for (index, field) in items(term, "matchFields").iter().enumerate() {
        let path = format!("{path}.matchFields[{index}]");
        let (key, operator, values) = (text(field, "key"), text(field, "operator"), items(field, "values"));
        if !["In", "NotIn"].contains(&operator) {
            let detail = "not a valid selector operator";
            check::invalid(causes, &path.child("operator"), &operator.into(), detail);
        } else if values.len() != 1 {
            let detail = "must be only one value when `operator` is 'In' or 'NotIn' for node field selector";
            check::required(causes, &path.child("values"), detail);
        }
        if key != "metadata.name" {
            check::invalid(causes, &path.child("key"), &key.into(), "not a valid field selector key");
            continue;
        }
        for (index, value) in values.iter().enumerate() {
            check::dns_subdomain(causes, &format!("{path}.values[{index}]"), value.as_str().unwrap_or(""));
        }
    }
}

fn node_expression(expression: &Value, path: &str, causes: &mut Causes) {
    let values = items(expression, "values");
    let values_path = path.child("values");
    match text(expression, "operator") {
        "In" | "NotIn" if values.is_empty() => {
            check::required(causes, &values_path, "must be specified when `operator` is 'In' or 'NotIn'");
        }
        "Exists" | "DoesNotExist" if !values.is_empty() => {
            let detail = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
            check::forbidden(causes, &values_path, detail);
        }
        "Gt" | "Lt" if values.len() != 1 => {
            let detail = "must be specified single value when `operator` is 'Lt' or 'Gt'";
            check::required(causes, &values_path, detail);
        }
        "In" | "NotIn" | "Exists" | "DoesNotExist" | "Gt" | "Lt" => {}
        other => check::invalid(causes, &path.child("operator"), &other.into(), "not a valid selector operator"),
    }
    check::qualified_name(causes, &path.child("key"), text(expression, "key"));
}

fn pods(affinity: &Value, path: &str, causes: &mut Causes) {
    for (index, term) in items(affinity, REQUIRED).iter().enumerate() {
        pod_term(term, &format!("{path}.{REQUIRED}[{index}]"), causes);
    }
    for (index, preferred) in items(affinity, PREFERRED).iter().enumerate() {
        let path = format!("{path}.{PREFERRED}[{index}]");
        weight(preferred, &path, causes);
        pod_term(at(preferred, "podAffinityTerm"), &path.child("podAffinityTerm"), causes);
    }
}

fn pod_term(term: &Value, path: &str, causes: &mut Causes) {
    label_keys::check(term, path, causes);
    for selector in ["labelSelector", "namespaceSelector"] {
        check::label_selector(causes, &path.child(selector), at(term, selector));
    }
    for namespace in items(term, "namespaces") {
        check::dns_label(causes, &path.child("namespace"), namespace.as_str().unwrap_or(""));
    }
    if is_empty(term, "topologyKey") {
        check::required(causes, &path.child("topologyKey"), "can not be empty");
    }
    check::qualified_name(causes, &path.child("topologyKey"), text(term, "topologyKey"));
}

#[cfg(test)]
mod tests {
    use super::super::testing::errors;
    use serde_json::{Value, json};

    fn affinity(kind: &str, rule: &str, value: Value) -> Vec<String> {
        errors(|s| {
            s["affinity"] = json!({});
            s["affinity"][kind] = json!({});
            s["affinity"][kind][rule] = value;
        })
    }

    #[test]
    fn nodes() {
        let required = |terms: Value| affinity("nodeAffinity", super::REQUIRED, json!({"nodeSelectorTerms": terms}));
        assert_eq!(required(json!([])).len(), 1);
        let term = |operator: &str, values: Value| {
            required(json!([{"matchExpressions": [{"key": "a", "operator": operator, "values": values}]}])).len()
        };
        assert_eq!((term("In", json!(["b"])), term("In", json!([]))), (0, 1));
        assert_eq!((term("Exists", json!([])), term("Exists", json!(["b"]))), (0, 1));
        assert_eq!((term("Gt", json!(["1"])), term("Gt", json!([])), term("x", json!([]))), (0, 1, 1));
        let preferred =
            |weight: i64| affinity("nodeAffinity", super::PREFERRED, json!([{"weight": weight, "preference": {}}]));
        assert_eq!([0, 1, 100, 101].map(|weight| preferred(weight).len()), [1, 0, 0, 1]);
    }

    #[test]
    fn pods() {
        let required = |term: Value| affinity("podAntiAffinity", super::REQUIRED, json!([term]));
        assert!(
            required(json!({"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"a": "b"}}}))
                .is_empty()
        );
        let path = "spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].topologyKey";
        assert_eq!(required(json!({}))[0], format!("{path}: Required value: can not be empty"));
    }
}
