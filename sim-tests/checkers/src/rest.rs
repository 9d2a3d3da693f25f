//! (17) When input rests, nobody writes: heartbeats aside, the log stands still (eventually stable reconciliation).

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::{Violation, objects::Change};

const INVARIANT: &str = "rest (17)";
/// Resources that change for ever: node and leader leases, the nodes' own heartbeats, events.
const RESTLESS: [&str; 3] = ["leases", "nodes", "events"];

/// `changes` are the changes during a time of rest.
///
/// # Errors
/// The first change that nobody had asked for.
pub fn check(changes: &[Change]) -> Result<(), Violation> {
    match changes.iter().find(|change| !RESTLESS.contains(&change.resource.as_str())) {
        Some(change) => Err(Violation::new(INVARIANT, format!("although nothing was asked for: {change:?}"))),
        None => Ok(()),
    }
}

/// Heartbeats are nothing but that: nodes and leases say what they said `before` the rest, at another time.
///
/// # Errors
/// The first taint, condition or holder that has changed.
pub fn check_heartbeats(before: &[Change], rest: &[Change]) -> Result<(), Violation> {
    let mut said: BTreeMap<(&str, &str), Value> = BTreeMap::new();
    for (change, rests) in before.iter().map(|change| (change, false)).chain(rest.iter().map(|change| (change, true))) {
        let Some(says) = change.object.as_ref().and_then(|object| lasting(&change.resource, object)) else { continue };
        let old = said.insert((&change.resource, &change.name), says.clone());
        if let Some(old) = old.filter(|old| rests && *old != says) {
            let story = format!("although nothing was asked for, {} said {old}, and then {change:?}", change.name);
            return Err(Violation::new(INVARIANT, story));
        }
    }
    Ok(())
}

/// The fields that a heartbeat leaves unchanged; `None` for a resource without heartbeats.
fn lasting(resource: &str, object: &Value) -> Option<Value> {
    let (metadata, spec) = (&object["metadata"], &object["spec"]);
    match resource {
        "nodes" => {
            let conditions = object["status"]["conditions"].as_array().into_iter().flatten();
            let conditions: Vec<_> = conditions.map(|condition| [&condition["type"], &condition["status"]]).collect();
            Some(json!([metadata["labels"], metadata["annotations"], spec, conditions]))
        }
        "leases" => Some(json!([spec["holderIdentity"], spec["leaseTransitions"]])),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::tests::set;

    #[test]
    fn a_write_at_rest_is_told() {
        let beat = set(1, "leases", "node-1", json!({}));
        assert!(check(std::slice::from_ref(&beat)).is_ok());
        assert!(check(&[beat, set(2, "pods", "a", json!({}))]).is_err());
    }

    #[test]
    fn a_heartbeat_changes_no_more_than_its_time() {
        let node = |revision, at: &str, taints: Value| {
            let status = json!({"conditions": [{"type": "Ready", "status": "True", "lastHeartbeatTime": at}]});
            set(revision, "nodes", "n", json!({"spec": {"taints": taints}, "status": status}))
        };
        let lease = |revision, holder: &str, at: &str| {
            set(revision, "leases", "l", json!({"spec": {"holderIdentity": holder, "renewTime": at}}))
        };
        let before = [node(1, "a", json!([])), node(2, "b", json!(["x"])), lease(3, "one", "a")];
        let beats = [node(4, "c", json!(["x"])), lease(5, "one", "b")];
        assert_eq!(check_heartbeats(&before, &beats), Ok(()));
        assert!(check_heartbeats(&before, &[node(4, "c", json!([]))]).is_err());
        assert!(check_heartbeats(&before, &[lease(4, "other", "a")]).is_err());
    }
}
