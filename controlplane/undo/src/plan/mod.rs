//! Compares the past with the present, and decides what to write. Pure.

mod stage;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};

use keelstone_history::Moment;
use keelstone_machinery::{gvk::GroupVersionResource, meta};
use serde_json::Value;

pub(crate) use self::stage::Stage;
use crate::{
    constants::MANAGER,
    content::{is_finished, is_token, keep_fixed, written},
    inventory::{CLAIM, DEFINITION, Id, Inventory, NAMESPACE, SECRET, SERVICE, VOLUME, is_terminating, text},
    select::release_of,
};

#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// Deletes the selected objects that were created since.
    pub prunes: bool,
    /// Restores a claim whose data is gone, with a new volume.
    pub allows_empty_volumes: bool,
}

/// One object to create, change or delete.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Step {
    pub id: Id,
    /// What people wrote of today's object; null if there is none.
    pub before: Value,
    /// The same after the step. It equals `before` if only the end of an interrupted undo is left.
    pub after: Value,
    pub(crate) resource: GroupVersionResource,
    /// The whole objects; null if there is none.
    pub(crate) live: Value,
    pub(crate) past: Value,
    /// Of a deletion: the objects that stay, but that the garbage collector would delete until their steps are taken.
    pub(crate) dependents: Vec<Id>,
}

#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Plan {
    pub to: Moment,
    /// The moment before the undo.
    pub from: Moment,
    /// In the order in which they are taken.
    pub steps: Vec<Step>,
    /// What does not come back, and why.
    pub losses: Vec<String>,
    pub warnings: Vec<String>,
    /// The objects that can be restored only once their deletion has finished. They are among the losses.
    pub terminating: Vec<Id>,
    /// The UIDs of today's objects, for owner references.
    pub(crate) uids: BTreeMap<Id, String>,
}

pub(crate) fn plan(inventory: &Inventory, options: Options, to: Moment, from: Moment) -> Plan {
    let live = inventory.present.iter().filter(|(_, object)| !is_terminating(object));
    let uids = live.map(|(id, object)| (id.clone(), meta::uid(object).to_owned())).collect();
    let mut planner =
        Planner { inventory, options, plan: Plan { to, from, uids, ..Plan::default() }, wanted: BTreeMap::new() };
    for id in &inventory.selected {
        match inventory.past.get(id) {
            Some(past) => planner.consider_past(id, past),
            None => planner.consider_new(id),
        }
    }
    planner.plan_volumes();
    planner.finish()
}

struct Planner<'a> {
    inventory: &'a Inventory,
    options: Options,
    plan: Plan,
    /// What each object is to be; null if it is to be deleted.
    wanted: BTreeMap<Id, Value>,
}

impl Planner<'_> {
    /// Whether the cluster makes this object, and so will make it again.
    fn is_generated(&self, id: &Id, object: &Value) -> bool {
        let has_selector = |objects: &BTreeMap<Id, Value>| {
            objects
                .get(&Id::new(SERVICE, &id.namespace, &id.name))
                .is_some_and(|one| one["spec"]["selector"].is_object())
        };
        match id.group_kind() {
            _ if meta::controller_of(object).is_some() => true,
            ("", "ConfigMap") => id.name == "kube-root-ca.crt",
            ("", "Endpoints") => has_selector(&self.inventory.past) || has_selector(&self.inventory.present),
            _ => false,
        }
    }

    fn consider_past(&mut self, id: &Id, past: &Value) {
        let (is_named, controller) = (self.inventory.named.as_ref() == Some(id), meta::controller_of(past));
        // A controller can create these again, but not their data. The claim of an ephemeral volume ends with its pod.
        let has_data = [SECRET, CLAIM].contains(&id.group_kind())
            && controller.is_some_and(|owner| owner["kind"] != "Pod")
            && (is_named || self.inventory.was_deleted(id));
        if is_terminating(past) && id.group_kind() != NAMESPACE {
            return;
        }
        if self.is_generated(id, past) && !has_data {
            let maker = controller.map_or("the cluster".into(), |owner| id.owners(owner)[0].to_string());
            self.plan.losses.extend(is_named.then(|| format!("{id} is managed by {maker}: undo the change there")));
            return;
        }
        let live = self.inventory.live(id);
        if let (None, Some(going)) = (live, self.inventory.present.get(id)) {
            let finalizers = meta::finalizers(going).join(", ");
            let held = if finalizers.is_empty() { String::new() } else { format!(" (finalizers: {finalizers})") };
            self.plan.losses.push(format!("{id} is still being deleted{held}: repeat the undo when it is gone"));
            self.plan.terminating.push(id.clone());
        } else if live.is_none() && is_finished(past) && !is_named {
            self.plan.warnings.push(format!("{id} had finished, and is left out so that it does not run again"));
        } else {
            if live.is_none() && is_token(past) {
                self.plan.warnings.push(format!("{id} gets a new token"));
            }
            let mut wanted = written(past);
            live.into_iter().for_each(|live| keep_fixed(&mut wanted, live));
            self.wanted.insert(id.clone(), wanted);
        }
    }

    /// An object that was created since.
    fn consider_new(&mut self, id: &Id) {
        let is_automatic = id.group_kind() == ("", "ServiceAccount") && id.name == "default";
        let Some(live) = self.inventory.live(id).filter(|live| !is_automatic && !self.is_generated(id, live)) else {
            return;
        };
        // Helm takes the newest record for the state of the release, so a record of an undone upgrade must go.
        let is_undone_release = release_of(live)
            .is_some_and(|release| self.inventory.selected_past().any(|(_, past)| release_of(past) == Some(release)));
        if !self.options.prunes && !is_undone_release {
            return self.plan.warnings.push(format!("{id} was created since, and stays; --prune deletes it"));
        }
        let lost = match id.group_kind() {
            CLAIM | VOLUME => Some("can delete the volume's data"),
            NAMESPACE | DEFINITION => Some("deletes all its objects"),
            _ => None,
        };
        self.plan.warnings.extend(lost.map(|lost| format!("deleting {id} {lost}")));
        self.wanted.insert(id.clone(), Value::Null);
    }

    fn finish(mut self) -> Plan {
        let Inventory { past, resources, forbidden, unreadable, .. } = self.inventory;
        // Nothing can be created in a namespace that is being deleted.
        let closed = self.plan.terminating.iter().filter(|id| id.group_kind() == NAMESPACE).map(|id| &id.name);
        let closed: BTreeSet<&String> = closed.collect();
        self.wanted.retain(|id, _| !closed.contains(&id.namespace));
        let restored: BTreeSet<Id> = self.wanted.keys().cloned().collect();
        for (id, mut after) in std::mem::take(&mut self.wanted) {
            let live = self.inventory.live(&id);
            let before = live.map(written).unwrap_or_default();
            self.drop_missing_owners(&id, &mut after, &before, &restored);
            let is_unfinished =
                live.is_some_and(|live| meta::managed_fields(live).iter().any(|one| one["manager"] == MANAGER));
            if before != after || is_unfinished {
                let resource = resources[&(id.group.clone(), id.kind.clone())].clone();
                // A volume that is only bound again keeps today's field managers.
                let past = past
                    .get(&id)
                    .filter(|_| self.inventory.selected.contains(&id))
                    .or(live)
                    .cloned()
                    .unwrap_or_default();
                self.plan.steps.push(Step {
                    id,
                    before,
                    after,
                    resource,
                    live: live.cloned().unwrap_or_default(),
                    past,
                    dependents: Vec::new(),
                });
            }
        }
        self.find_dependents();
        self.plan.steps.sort_by_key(Stage::of);
        self.plan.losses.extend(unreadable.iter().map(|(resource, why)| format!("{resource} cannot be read: {why}")));
        if !forbidden.is_empty() {
            let names = Vec::from_iter(forbidden.iter().map(String::as_str)).join(", ");
            self.plan.warnings.push(format!("you may not read these resources, so they are left out: {names}"));
        }
        self.plan
    }

    fn find_dependents(&mut self) {
        let (deleted, kept): (Vec<_>, Vec<_>) = self.plan.steps.iter_mut().partition(|step| step.after.is_null());
        let mut deleted: BTreeMap<Id, &mut Step> = deleted.into_iter().map(|step| (step.id.clone(), step)).collect();
        for step in kept {
            let (mut open, mut seen) = (vec![step.id.clone()], BTreeSet::new());
            while let Some(id) = open.pop() {
                let references = self.inventory.live(&id).map_or(&[][..], |live| meta::owner_references(live));
                open.extend(
                    references.iter().flat_map(|one| id.owners(one)).filter(|owner| seen.insert(owner.clone())),
                );
                deleted.get_mut(&id).into_iter().for_each(|owner| owner.dependents.push(step.id.clone()));
            }
        }
    }

    /// The garbage collector would delete an object whose owners are all gone.
    fn drop_missing_owners(&mut self, id: &Id, after: &mut Value, before: &Value, restored: &BTreeSet<Id>) {
        let exists = |reference: &Value| {
            meta::owner_references(before).contains(reference)
                || id
                    .owners(reference)
                    .iter()
                    .any(|owner| restored.contains(owner) || self.plan.uids.contains_key(owner))
        };
        let (kept, missing): (Vec<Value>, Vec<Value>) = meta::owner_references(after).iter().cloned().partition(exists);
        if missing.is_empty() {
            return;
        }
        meta::set(after, "ownerReferences", if kept.is_empty() { Value::Null } else { kept.into() });
        for owner in missing.iter().filter(|_| before != after) {
            let (kind, name) = (text(&owner["kind"]), text(&owner["name"]));
            self.plan.warnings.push(format!("{id} is restored without its owner {kind} {name}, which does not exist"));
        }
    }
}
