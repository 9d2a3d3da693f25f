//! The changes that an update may make to a pod's specification.

use std::collections::BTreeSet;

use keelstone_machinery::field::Causes;
use serde_json::Value;

use super::pod::INFO;
use crate::check;
use crate::equal;
use crate::json::{at, child, copy, entries, get_mut, has, int, is_empty, items, remove, text};
use crate::pod_spec::annotations;

const MAY_CHANGE: &str = "pod updates may not change fields other than `spec.containers[*].image`,\
    `spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing \
    tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)";

const REQUIRED_TERMS: &str = "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms";

pub fn validate(new: &Value, old: &Value, causes: &mut Causes) {
    annotations::check_update(new, old, causes);
    let (new_spec, old_spec) = (at(new, "spec"), at(old, "spec"));
    for list in ["containers", "initContainers"] {
        if items(new_spec, list).len() != items(old_spec, list).len() {
            let detail = format!("pod updates may not add or remove {list}");
            check::forbidden(causes, &format!("spec.{list}"), &detail);
            return;
        }
    }
    active_deadline(new_spec, old_spec, causes);
    let gated = !is_empty(old_spec, "schedulingGates");
    if !tolerations(old_spec).is_subset(&tolerations(new_spec)) {
        let detail = "existing toleration can not be modified except its tolerationSeconds";
        check::forbidden(causes, "spec.tolerations", detail);
    }
    if gated {
        narrowed_placement(new_spec, old_spec, causes);
    }
    scheduling_gates(new_spec, old_spec, causes);
    let comparable = with_mutable_fields_of(new_spec, old_spec, gated);
    if equal::differ(&INFO, "spec", &comparable, old_spec) {
        let changed = changed_fields(&comparable, old_spec).join(", ");
        check::forbidden(causes, "spec", &format!("{MAY_CHANGE}\nchanged: {changed}"));
    }
}

fn active_deadline(new: &Value, old: &Value, causes: &mut Causes) {
    let path = "spec.activeDeadlineSeconds";
    match (int(new, "activeDeadlineSeconds"), int(old, "activeDeadlineSeconds")) {
        (Some(new), _) if !(0..=i64::from(i32::MAX)).contains(&new) => {
            let detail = format!("must be between 0 and {}, inclusive", i32::MAX);
            check::invalid(causes, path, &new.into(), &detail);
        }
        (Some(new), Some(old)) if new > old => {
            check::invalid(causes, path, &new.into(), "must be less than or equal to previous value");
        }
        (None, Some(_)) => {
            check::invalid(causes, path, &Value::Null, "must not update from a positive integer to nil value");
        }
        _ => {}
    }
}

/// The tolerations without their seconds, which may change.
fn tolerations(spec: &Value) -> BTreeSet<[&str; 4]> {
    let all = items(spec, "tolerations").iter();
    all.map(|toleration| ["key", "operator", "value", "effect"].map(|field| text(toleration, field))).collect()
}

fn scheduling_gates(new: &Value, old: &Value, causes: &mut Causes) {
    let known: BTreeSet<&str> = items(old, "schedulingGates").iter().map(|gate| text(gate, "name")).collect();
    for (index, gate) in items(new, "schedulingGates").iter().enumerate() {
        let name = text(gate, "name");
        if !known.contains(name) {
            let detail = format!("only deletion is allowed, but found new scheduling gate '{name}'");
            check::forbidden(causes, &format!("spec.schedulingGates[{index}].name"), &detail);
        }
    }
}

/// Gates hold a pod back for its placement to be decided, so its choice of nodes may be narrowed. It is never widened: admission
/// or a RuntimeClass may have set it.
fn narrowed_placement(new: &Value, old: &Value, causes: &mut Causes) {
    let selector = at(new, "nodeSelector");
    if entries(old, "nodeSelector").any(|(key, value)| selector.get(key) != Some(value)) {
        let detail = "only additions to spec.nodeSelector are allowed (no mutations or deletions)";
        check::invalid(causes, "spec.nodeSelector", selector, detail);
    }
    let (terms, old_terms) = (items(new, REQUIRED_TERMS), items(old, REQUIRED_TERMS));
    // A node needs to match only one term.
    if !old_terms.is_empty() && terms.len() != old_terms.len() {
        let detail = "no additions/deletions to non-empty NodeSelectorTerms list are allowed";
        return check::invalid(causes, &format!("spec.{REQUIRED_TERMS}"), at(new, REQUIRED_TERMS), detail);
    }
    for (index, (term, _)) in terms.iter().zip(old_terms).enumerate().filter(|(_, (new, old))| !is_narrower(new, old)) {
        let detail = "only additions are allowed (no mutations or deletions)";
        check::invalid(causes, &format!("spec.{REQUIRED_TERMS}[{index}]"), term, detail);
    }
}

/// True if a term begins with the requirements of the old one. A term without any matches no node, and stays so.
fn is_narrower(term: &Value, old: &Value) -> bool {
    const LISTS: [&str; 2] = ["matchExpressions", "matchFields"];
    let matches_nothing = |term| LISTS.iter().all(|list| is_empty(term, list));
    let begins_with_old = |list: &&str| {
        let (now, before) = (items(term, list), items(old, list));
        now.len() >= before.len() && now.iter().zip(before).all(|(now, before)| check::same(now, before))
    };
    matches_nothing(term) == matches_nothing(old) && LISTS.iter().all(begins_with_old)
}

/// `new` with all that may change taken from `old`: what still differs may not.
fn with_mutable_fields_of(new: &Value, old: &Value, gated: bool) -> Value {
    let mut spec = new.clone();
    for list in ["containers", "initContainers"] {
        let containers = get_mut(&mut spec, list).and_then(Value::as_array_mut);
        for (container, old) in containers.into_iter().flatten().zip(items(old, list)) {
            copy(container, old, "image");
        }
    }
    for key in ["activeDeadlineSeconds", "tolerations", "schedulingGates"] {
        copy(&mut spec, old, key);
    }
    let period = "terminationGracePeriodSeconds";
    if int(new, period) == Some(1) && int(old, period).is_some_and(|old| old < 0) {
        copy(&mut spec, old, period);
    }
    if gated {
        copy(&mut spec, old, "nodeSelector");
    }
    let nodes = "affinity.nodeAffinity";
    if gated && equal::differ(&INFO, &format!("spec.{nodes}"), at(new, nodes), at(old, nodes)) {
        if let Some(affinity) = child(&mut spec, "affinity") {
            copy(affinity, at(old, "affinity"), "nodeAffinity");
        }
        if !has(old, "affinity") && is_empty(&spec, "affinity") {
            remove(&mut spec, "affinity");
        }
    }
    spec
}

/// The paths that differ, for the reader of the error: named to the depth of a list or map.
fn changed_fields(new: &Value, old: &Value) -> Vec<String> {
    let keys = [new, old].into_iter().filter_map(Value::as_object).flat_map(|spec| spec.keys());
    let mut changed: Vec<String> = keys
        .map(|key| (format!("spec.{key}"), key))
        .filter(|(path, key)| equal::differ(&INFO, path, &new[key], &old[key]))
        .map(|(path, _)| path)
        .collect();
    changed.sort();
    changed.dedup();
    changed
}

#[cfg(test)]
mod tests {
    use crate::core::pod::Pods;
    use crate::testing::update_errors;
    use serde_json::{Value, json};

    fn pod() -> Value {
        json!({"spec": {
            "containers": [{"name": "a", "image": "x:1"}], "nodeName": "w1", "activeDeadlineSeconds": 10,
            "tolerations": [{"key": "k", "operator": "Exists", "tolerationSeconds": 5}],
        }})
    }

    fn changed(change: impl FnOnce(&mut Value)) -> Vec<String> {
        let mut new = pod();
        change(&mut new["spec"]);
        update_errors(&Pods, new, pod())
    }

    #[test]
    fn what_may_change() {
        assert!(changed(|s| s["containers"][0]["image"] = "x:2".into()).is_empty());
        assert!(changed(|s| s["activeDeadlineSeconds"] = 9.into()).is_empty());
        assert!(changed(|s| s["tolerations"][0]["tolerationSeconds"] = 6.into()).is_empty());
        assert!(changed(|s| s["tolerations"] = json!([s["tolerations"][0], {"operator": "Exists"}])).is_empty());
    }

    #[test]
    fn what_may_not_change() {
        let errors = changed(|s| s["nodeName"] = "w2".into());
        assert_eq!(
            errors,
            vec![
                "spec: Forbidden: pod updates may not change fields other than `spec.containers[*].image`,\
                 `spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to \
                 existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was \
                 previously negative)\nchanged: spec.nodeName"
            ]
        );
        assert_eq!(
            changed(|s| s["containers"] = json!([])),
            vec!["spec.containers: Forbidden: pod updates may not add or remove containers"]
        );
        assert_eq!(
            changed(|s| s["activeDeadlineSeconds"] = 11.into()),
            vec!["spec.activeDeadlineSeconds: Invalid value: 11: must be less than or equal to previous value"]
        );
        assert_eq!(
            changed(|s| s["tolerations"] = json!([])),
            vec!["spec.tolerations: Forbidden: existing toleration can not be modified except its tolerationSeconds"]
        );
        assert_eq!(changed(|s| s["schedulingGates"] = json!([{"name": "g"}])).len(), 1);
    }

    #[test]
    fn long_lists_are_not_compared_pair_by_pair() {
        let list = |field: &str| (0..30_000).map(|number| json!({field: format!("a{number}")})).collect::<Vec<_>>();
        let old = json!({"spec": {"tolerations": list("key"), "schedulingGates": list("name")}});
        assert!(update_errors(&Pods, old.clone(), old).is_empty());
    }
}
