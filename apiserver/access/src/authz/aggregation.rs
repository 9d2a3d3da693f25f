//! Finds the roles that a ClusterRole aggregates, so that their rules apply whether or not a controller has copied them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use keelstone_machinery::{meta, selector::LabelSelector};
use serde_json::Value;

use super::rbac::RBAC_GROUP;
use crate::{Listed, Lister};

/// Caches the parts of each aggregated role until any ClusterRole changes, because finding them reads all roles.
#[derive(Default)]
pub(super) struct Aggregation(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    changes: Option<u64>,
    parts: BTreeMap<String, Arc<[Listed]>>,
}

impl Aggregation {
    /// The roles whose rules `role` has instead of its own, or `None` if it is not aggregated.
    pub fn parts_of(&self, lister: &dyn Lister, role: &Value) -> Option<Arc<[Listed]>> {
        selectors_of(role).filter(|_| meta::namespace(role).is_empty())?;
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let changes = lister.cluster_role_changes();
        if changes.is_none() || changes != cached.changes {
            *cached = Cached { changes, parts: BTreeMap::new() };
        }
        // `role` may be older than `changes`, so only its name is used.
        let find = |name: &String| find_parts(name, lister.list(RBAC_GROUP, "clusterroles", None)).into();
        Some(cached.parts.entry(meta::name(role).into()).or_insert_with_key(find).clone())
    }
}

fn selectors_of(role: &Value) -> Option<&Vec<Value>> {
    role["aggregationRule"]["clusterRoleSelectors"].as_array()
}

fn find_parts(name: &str, mut unmatched: Vec<Listed>) -> Vec<Listed> {
    // Each role is matched only once, which ends a cycle.
    let mut pending: Vec<_> = unmatched.extract_if(.., |role| meta::name(role) == name).collect();
    let mut parts = Vec::new();
    while let Some(role) = pending.pop() {
        let Some(selectors) = selectors_of(&role) else {
            parts.push(role);
            continue;
        };
        let selectors: Vec<_> = selectors.iter().filter_map(|s| LabelSelector::from_value(s).ok()).collect();
        let matched: Vec<_> = unmatched.extract_if(.., |one| selectors.iter().any(|s| s.matches_object(one))).collect();
        pending.extend(matched.into_iter().rev());
    }
    parts
}
