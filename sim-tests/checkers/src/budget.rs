//! Evictions never take more pods than their disruption budget allows. The controller learns late of pods that fail by themselves,
//! so a pod that was ready counts here until it is evicted.

use std::collections::BTreeSet;

use crate::{
    objects::{is_so, replay, uid, Change, Write},
    Violation,
};

pub const INVARIANT: &str = "evictions within the budget";

/// `changes` are the changes of a namespace whose pods are all under one budget.
///
/// # Errors
/// The first eviction that leaves fewer than `min_available` pods.
pub fn check(changes: &[&Change], min_available: usize) -> Result<(), Violation> {
    let (mut available, mut evicted) = (BTreeSet::new(), BTreeSet::new());
    replay(changes, INVARIANT, |Write { resource, new, .. }, _| {
        if resource != "pods" || !is_so(new, "Ready") || evicted.contains(uid(new)) {
            return None;
        }
        let is_marked = new["status"]["conditions"].as_array()?.iter().any(|c| c["reason"] == "EvictionByEvictionAPI");
        if !is_marked || new["metadata"]["deletionTimestamp"].is_null() {
            available.insert(uid(new));
            return None;
        }
        evicted.insert(uid(new));
        let is_overspent = available.remove(uid(new)) && available.len() < min_available;
        is_overspent
            .then(|| format!("its eviction leaves {} pods, and the budget wants {min_available}", available.len()))
    })
}
