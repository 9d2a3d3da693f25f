//! Evictions never take more pods than their disruption budget allows. The controller learns late of pods that fail by themselves,
//! so a pod that was ready counts here until it is evicted.

use std::collections::BTreeSet;

use crate::{
    Violation,
    objects::{Change, Write, is_so, replay, uid},
};

pub const INVARIANT: &str = "evictions within the budget";

/// `changes` are the changes of a namespace whose pods are all under one budget.
///
/// # Errors
/// The first eviction that leaves fewer than `min_available` pods.
pub fn check(changes: &[&Change], min_available: usize) -> Result<(), Violation> {
    let mut available = BTreeSet::new();
    replay(changes, INVARIANT, |Write { resource, new, old }, _| {
        // A pod that was evicted while it was not ready may be reported as ready afterwards.
        let was_deleted = old.is_some_and(|old| !old["metadata"]["deletionTimestamp"].is_null());
        if resource != "pods" || !is_so(new, "Ready") || was_deleted {
            return None;
        }
        let is_marked = new["status"]["conditions"].as_array()?.iter().any(|c| c["reason"] == "EvictionByEvictionAPI");
        if !is_marked || new["metadata"]["deletionTimestamp"].is_null() {
            available.insert(uid(new));
            return None;
        }
        let is_overspent = available.remove(uid(new)) && available.len() < min_available;
        is_overspent
            .then(|| format!("its eviction leaves {} pods, and the budget wants {min_available}", available.len()))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(name: &str, ready: &str, is_evicted: bool) -> Change {
        let mut pod =
            json!({"metadata": {"uid": name}, "status": {"conditions": [{"type": "Ready", "status": ready}]}});
        if is_evicted {
            pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
            pod["status"]["conditions"][0]["reason"] = "EvictionByEvictionAPI".into();
        }
        Change { revision: 1, resource: "pods".into(), name: name.into(), object: Some(pod) }
    }

    #[test]
    fn an_eviction_is_judged_by_the_pod_as_it_was_then() {
        let (a, b) = (pod("a", "True", false), pod("b", "True", false));
        let (unready, ready) = (pod("b", "False", true), pod("b", "True", true));
        assert!(check(&[&a, &b, &ready], 2).is_err());
        assert_eq!(check(&[&a, &b, &ready, &ready], 1), Ok(()));
        assert_eq!(check(&[&a, &b, &unready, &ready], 2), Ok(()));
    }
}
