//! (29) Slow hardware alone disturbs no cluster: live workers stay ready and keep their pods, and leaders keep their Leases.

use std::{collections::BTreeMap, ops::RangeInclusive};

use serde_json::Value;

use crate::{
    Violation,
    objects::{Change, is_so},
};

pub const WORKERS: &str = "live workers keep their pods (29)";
pub const LEADERS: &str = "leaders keep their Leases (29)";

const LEASES: [&str; 2] = ["kube-system/kube-scheduler", "kube-system/kube-controller-manager"];

/// All workers were alive during `revisions`.
///
/// # Errors
/// The first node that was given up then, or pod that was evicted.
pub fn check_workers(changes: &[Change], revisions: &RangeInclusive<i64>) -> Result<(), Violation> {
    let is_given_up = |node: &Value| !is_so(node, "Ready") || is_so(node, "keelstone.io/Unreachable");
    let found = updates(changes, revisions).find(|(change, old, new)| match change.resource.as_str() {
        "nodes" => is_given_up(new) && !is_given_up(old),
        "pods" => is_so(new, "DisruptionTarget") && !is_so(old, "DisruptionTarget"),
        _ => false,
    });
    found.map_or(Ok(()), |(Change { revision, resource, name, .. }, _, new)| {
        let story = format!("at revision {revision} {resource} {name} has {}", new["status"]["conditions"]);
        Err(Violation::new(WORKERS, story))
    })
}

/// No master failed during `revisions`.
///
/// # Errors
/// The first Lease of the scheduler or the controllers that got another term then.
pub fn check_leaders(changes: &[Change], revisions: &RangeInclusive<i64>) -> Result<(), Violation> {
    let term = |lease: &Value| format!("{} in {}", lease["spec"]["holderIdentity"], lease["spec"]["leaseTransitions"]);
    let found = updates(changes, revisions).find(|(change, old, new)| {
        change.resource == "leases" && LEASES.contains(&change.name.as_str()) && term(old) != term(new)
    });
    found.map_or(Ok(()), |(Change { revision, name, .. }, old, new)| {
        Err(Violation::new(LEADERS, format!("at revision {revision} {name} went from {} to {}", term(old), term(new))))
    })
}

/// The changes within `revisions` to objects that existed, with the object before and after.
fn updates<'a>(
    changes: &'a [Change],
    revisions: &'a RangeInclusive<i64>,
) -> impl Iterator<Item = (&'a Change, &'a Value, &'a Value)> {
    let mut objects = BTreeMap::new();
    changes.iter().filter_map(move |change| {
        let new = change.object.as_ref();
        let old = objects.insert((&change.resource, &change.name), new).flatten();
        revisions.contains(&change.revision).then_some((change, old?, new?))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn change(revision: i64, resource: &str, name: &str, object: Value) -> Change {
        Change { revision, resource: resource.into(), name: name.into(), object: Some(object) }
    }

    fn with(revision: i64, resource: &str, conditions: &[&str]) -> Change {
        let conditions: Vec<_> = conditions.iter().map(|name| json!({"type": name, "status": "True"})).collect();
        change(revision, resource, "x", json!({"status": {"conditions": conditions}}))
    }

    #[test]
    fn a_node_or_a_pod_is_given_up_only_outside_of_the_revisions() {
        for (resource, after) in [
            ("nodes", &[][..]),
            ("nodes", &["Ready", "keelstone.io/Unreachable"]),
            ("pods", &["Ready", "DisruptionTarget"]),
        ] {
            let changes = [with(1, resource, &["Ready"]), with(5, resource, after), with(7, resource, after)];
            assert!(check_workers(&changes, &(2..=5)).is_err(), "{after:?}");
            assert_eq!(check_workers(&changes, &(1..=4)).and(check_workers(&changes, &(6..=9))), Ok(()));
        }
    }

    #[test]
    fn a_lease_is_renewed_but_gets_no_other_term() {
        let lease = |revision, holder: &str, transitions: i64| {
            let spec = json!({"holderIdentity": holder, "leaseTransitions": transitions, "renewTime": revision});
            change(revision, "leases", LEASES[0], json!({"spec": spec}))
        };
        let changes = [lease(1, "a", 0), lease(2, "a", 0), lease(3, "a", 1), lease(4, "b", 1)];
        let holds = |revisions| check_leaders(&changes, &revisions).is_ok();
        assert_eq!([holds(1..=2), holds(3..=3), holds(4..=4)], [true, false, false]);
    }
}
