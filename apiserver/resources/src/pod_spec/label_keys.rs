//! `matchLabelKeys` and `mismatchLabelKeys` of a pod's rules for its place: keys by which other pods are like this one, or
//! not, whatever the values are.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_machinery::field::Causes;
use serde_json::{Value, json};

use crate::check;
use crate::json::{at, entries, get_mut, has, is_empty, items, items_mut, set, text};

/// Writes the pod's own values into its selectors: from then on they count, also if its labels change.
pub fn merge(pod: &mut Value) {
    if is_empty(pod, "spec.affinity") && is_empty(pod, "spec.topologySpreadConstraints") {
        return;
    }
    let labels = at(pod, "metadata.labels").clone();
    let Some(spec) = get_mut(pod, "spec") else { return };
    items_mut(spec, "topologySpreadConstraints").for_each(|constraint| extend(constraint, &labels));
    let Some(affinity) = get_mut(spec, "affinity") else { return };
    for kind in ["podAffinity", "podAntiAffinity"] {
        let Some(rules) = get_mut(affinity, kind) else { continue };
        items_mut(rules, "requiredDuringSchedulingIgnoredDuringExecution").for_each(|term| extend(term, &labels));
        let preferred = items_mut(rules, "preferredDuringSchedulingIgnoredDuringExecution");
        preferred.filter_map(|rule| get_mut(rule, "podAffinityTerm")).for_each(|term| extend(term, &labels));
    }
}

fn extend(term: &mut Value, labels: &Value) {
    let mut expressions = items(term, "labelSelector.matchExpressions").to_vec();
    let known = expressions.len();
    for (keys, operator) in [("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")] {
        let own = items(term, keys).iter().filter_map(|key| Some((key, labels.get(key.as_str()?)?)));
        expressions.extend(own.map(|(key, value)| json!({"key": key, "operator": operator, "values": [value]})));
    }
    if expressions.len() == known {
        return;
    }
    // Without a selector it means no pods.
    if let Some(selector) = get_mut(term, "labelSelector").filter(|selector| selector.is_object()) {
        set(selector, "matchExpressions", expressions);
    }
}

/// The rules of both fields of a term, after `merge`.
pub fn check(term: &Value, path: &str, causes: &mut Causes) {
    for field in ["matchLabelKeys", "mismatchLabelKeys"] {
        let path = format!("{path}.{field}");
        if !is_empty(term, field) && !has(term, "labelSelector") {
            check::forbidden(causes, &path, "must not be specified when labelSelector is not set");
            continue;
        }
        for (index, key) in items(term, field).iter().enumerate() {
            check::qualified_name(causes, &format!("{path}[{index}]"), key.as_str().unwrap_or_default());
        }
    }
    let keys = items(term, "matchLabelKeys");
    let indexes: BTreeMap<Option<&str>, usize> = keys.iter().map(Value::as_str).zip(0..).collect();
    let mut selected: BTreeSet<&str> =
        entries(term, "labelSelector.matchLabels").map(|(key, _)| key.as_str()).collect();
    for expression in items(term, "labelSelector.matchExpressions") {
        let key = text(expression, "key");
        // One expression for it is that of `merge`.
        if let (false, Some(index)) = (selected.insert(key), indexes.get(&Some(key))) {
            let detail = "exists in both matchLabelKeys and labelSelector";
            check::invalid(causes, &format!("{path}[{index}]"), &key.into(), detail);
        }
    }
    let mismatched: BTreeSet<_> = items(term, "mismatchLabelKeys").iter().map(Value::as_str).collect();
    for (index, key) in keys.iter().enumerate().filter(|(_, key)| mismatched.contains(&key.as_str())) {
        let detail = "exists in both matchLabelKeys and mismatchLabelKeys";
        check::invalid(causes, &format!("{path}.matchLabelKeys[{index}]"), key, detail);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The selector that a pod with the labels `a=1` and `b=2` gets, and what is wrong with it.
    fn merged(term: Value) -> (Value, usize) {
        let spec = json!({"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}},
            "topologySpreadConstraints": [term]});
        let mut pod = json!({"metadata": {"labels": {"a": "1", "b": "2"}}, "spec": spec});
        merge(&mut pod);
        let affinity = "spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution";
        let (spread, apart) = (&items(&pod, "spec.topologySpreadConstraints")[0], &items(&pod, affinity)[0]);
        assert_eq!(spread, apart);
        let mut causes = Causes::new();
        check(apart, "t", &mut causes);
        (apart["labelSelector"].clone(), causes.len())
    }

    #[test]
    fn the_pods_own_values_are_selected() {
        let selector = json!({"matchLabels": {"app": "x"}});
        let keys = json!({"labelSelector": selector, "matchLabelKeys": ["a", "none"], "mismatchLabelKeys": ["b"]});
        let expected = json!({"matchLabels": {"app": "x"}, "matchExpressions": [
            {"key": "a", "operator": "In", "values": ["1"]}, {"key": "b", "operator": "NotIn", "values": ["2"]}]});
        assert_eq!(merged(keys), (expected, 0));
        assert_eq!(merged(json!({"labelSelector": selector})), (selector.clone(), 0));
        assert_eq!(merged(json!({"matchLabelKeys": ["a"]})), (Value::Null, 1));
        let both = json!({"labelSelector": {"matchLabels": {"a": "1"}}, "matchLabelKeys": ["a"]});
        assert_eq!(merged(both).1, 1);
        let twice = json!({"labelSelector": {}, "matchLabelKeys": ["a"], "mismatchLabelKeys": ["a"]});
        assert!(merged(twice).1 > 0);
    }
}
