//! Which objects an undo is about. Pure.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_machinery::{meta, selector::LabelSelector};
use serde_json::Value;

use crate::inventory::{CLAIM, Id, Inventory, STATEFUL_SET, items, text};

const HELM_RELEASE: &str = "meta.helm.sh/release-name";

/// What the user has asked to undo.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Target {
    /// As kubectl takes it. With a selector it may be empty, for all namespaced kinds.
    pub kind: String,
    pub name: String,
    /// A label selector, if there is no name.
    pub selector: String,
    pub namespace: String,
}

/// The namespace and name of the Helm release of which this Secret or ConfigMap is a record.
pub fn release_of(object: &Value) -> Option<(&str, &str)> {
    let is_record = meta::label(object, "owner") == Some("helm") && meta::name(object).starts_with("sh.helm.release.");
    Some((meta::namespace(object), meta::label(object, "name").filter(|_| is_record)?))
}

/// Whether a StatefulSet would create this claim if it were missing.
pub fn is_claim_of(claim: &Id, set: &Value) -> bool {
    let is_from = |template: &Value| {
        let ordinal = claim.name.strip_prefix(&format!("{}-{}-", meta::name(template), meta::name(set)));
        ordinal.is_some_and(|ordinal| ordinal.parse::<u32>().is_ok())
    };
    claim.group_kind() == CLAIM
        && claim.namespace == meta::namespace(set)
        && items(&set["spec"]["volumeClaimTemplates"]).iter().any(is_from)
}

impl Inventory {
    /// Selects the objects that match now or matched then.
    pub fn select_matching(&mut self, selector: &LabelSelector) {
        let matching = self.past.iter().chain(&self.present).filter(|(_, object)| selector.matches_object(object));
        self.selected.extend(matching.map(|(id, _)| id.clone()));
    }

    /// Selects what was deleted together with a selected object: its dependents, and the claims of a StatefulSet.
    pub fn select_dependents(&mut self) {
        let mut by_owner: BTreeMap<&str, Vec<&Id>> = BTreeMap::new();
        for (id, object) in &self.past {
            for owner in meta::owner_references(object) {
                by_owner.entry(text(&owner["uid"])).or_default().push(id);
            }
        }
        let mut open: Vec<&Id> = self.selected.iter().filter(|id| self.was_deleted(id)).collect();
        let mut found = BTreeSet::new();
        while let Some((id, object)) = open.pop().and_then(|id| self.past.get_key_value(id)) {
            let mut dependents = by_owner.get(meta::uid(object)).cloned().unwrap_or_default();
            if id.group_kind() == STATEFUL_SET {
                dependents.extend(self.past.keys().filter(|claim| is_claim_of(claim, object)));
            }
            open.extend(dependents.into_iter().filter(|id| self.was_deleted(id) && found.insert((*id).clone())));
        }
        self.selected.extend(found);
    }

    /// Selects the records of the uninstalled Helm releases that the selected objects belonged to.
    pub fn select_releases(&mut self) {
        let release = |(id, object): (&Id, &Value)| {
            Some((id.namespace.clone(), meta::annotation(object, HELM_RELEASE)?.to_owned()))
        };
        let wanted: BTreeSet<(String, String)> = self.selected_past().filter_map(release).collect();
        // A record that is older than the undo's time shows that the release was never uninstalled.
        let kept = self.present.iter().filter(|(id, _)| self.past.contains_key(id) && !self.was_deleted(id));
        let kept: BTreeSet<_> = kept.filter_map(|(_, object)| release_of(object)).collect();
        let is_wanted = |release @ (namespace, name): (&str, &str)| {
            !kept.contains(&release) && wanted.contains(&(namespace.to_owned(), name.to_owned()))
        };
        let records =
            self.past.iter().chain(&self.present).filter(|(_, object)| release_of(object).is_some_and(is_wanted));
        self.selected.extend(records.map(|(id, _)| id.clone()));
    }
}
