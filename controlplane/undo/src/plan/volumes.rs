//! Binds restored claims to their old volumes. A claim never gets an empty volume unless the user has asked for that.

use keelstone_machinery::meta;
use serde_json::{Value, json};

use super::Planner;
use crate::{
    content::{REPLACES_VOLUME, remove, written},
    inventory::{CLAIM, Id, STATEFUL_SET, VOLUME, text},
    select::is_claim_of,
};

const POLICY: &str = "persistentVolumeReclaimPolicy";

impl Planner<'_> {
    pub(super) fn plan_volumes(&mut self) {
        let inventory = self.inventory;
        for (id, past) in inventory.selected_past() {
            let volume = Id::new(VOLUME, "", text(&past["spec"]["volumeName"]));
            match id.group_kind() {
                _ if !self.wanted.contains_key(id) => {}
                VOLUME if inventory.live(id).is_none() => self.restore_volume(id, past),
                CLAIM if !volume.name.is_empty() => self.restore_claim(id, past, &volume),
                _ => {}
            }
        }
    }

    fn restore_volume(&mut self, id: &Id, past: &Value) {
        if past["spec"][POLICY] != "Retain" {
            self.wanted.remove(id);
            return self.plan.losses.push(format!("{id} did not have the reclaim policy Retain, so its data is gone"));
        }
        self.plan
            .warnings
            .push(format!("{id} names its storage again; check that nobody has deleted the storage itself"));
        self.wanted
            .get_mut(id)
            .into_iter()
            .for_each(|volume| remove(volume, "/spec/claimRef", &["uid", "resourceVersion"]));
    }

    fn restore_claim(&mut self, id: &Id, past: &Value, volume: &Id) {
        let (live, name) = (self.inventory.live(id), &volume.name);
        if !self.inventory.was_deleted(id)
            || live.is_some_and(|live| live["spec"]["volumeName"] == *name && live["status"]["phase"] == "Bound")
        {
            return;
        }
        // The claim names its volume, so it waits for that one.
        if self.inventory.forbidden.contains("persistentvolumes") {
            let advice = "if the volume still exists, an administrator binds it by repeating this undo";
            return self
                .plan
                .losses
                .push(format!("{id} stays Pending, because you may not read its volume {name}: {advice}"));
        }
        if self.inventory.unreadable.contains_key("persistentvolumes") {
            return;
        }
        let has_other_volume = live.is_some_and(|live| live["spec"]["volumeName"] != *name);
        match (self.retained(id, volume), has_other_volume) {
            (Ok(_), true) => self.plan.losses.push(format!(
                "{id} was created again and does not have its old data, which is still in the volume {name}: stop its \
                 pods, delete the claim, and repeat the undo"
            )),
            (Err(why), true) => {
                self.plan.losses.push(format!("{id} was created again and does not have its old data: {why}"))
            }
            (Ok(mut kept), false) => {
                // The binder may have given it to today's claim already.
                if live.is_none_or(|live| kept["spec"]["claimRef"]["uid"] != meta::uid(live)) {
                    let claim =
                        json!({"apiVersion": "v1", "kind": CLAIM.1, "namespace": id.namespace, "name": id.name});
                    kept["spec"]["claimRef"] = claim;
                }
                self.wanted.insert(volume.clone(), kept);
            }
            (Err(why), false) if live.is_some() => self.plan.losses.push(format!("{id} does not have its data: {why}")),
            (Err(why), false) => self.lose(id, past, name, &why),
        }
    }

    /// The content of today's volume, if it still has the claim's data.
    fn retained(&self, claim: &Id, volume: &Id) -> Result<Value, String> {
        let (name, past) = (&volume.name, self.inventory.past.get(volume).unwrap_or(&Value::Null));
        let Some(live) = self.inventory.live(volume) else {
            return Err(match past["spec"][POLICY] == "Retain" {
                true => format!("its volume was deleted; if the storage still exists, first undo {volume}"),
                false => format!("its volume {name} was deleted, with its data"),
            });
        };
        let holder = ["namespace", "name"].map(|field| text(&live["spec"]["claimRef"][field]));
        if holder != ["", ""] && holder != [&claim.namespace, &claim.name] {
            return Err(format!("its volume {name} now belongs to the claim {}", holder.join("/")));
        }
        if live["spec"][POLICY] != "Retain" || past["spec"][POLICY] == "Recycle" {
            return Err(format!("the reclaim policy of its volume {name} deletes the data"));
        }
        if meta::uid(live) != meta::uid(past) && storage(live) != storage(past) {
            return Err(format!("the volume {name} was replaced by one with other storage"));
        }
        Ok(written(live))
    }

    fn lose(&mut self, id: &Id, past: &Value, volume: &str, why: &str) {
        if let Some(claim) = self.wanted.get_mut(id).filter(|_| self.options.allows_empty_volumes) {
            remove(claim, "/spec", &["volumeName"]);
            meta::set_annotation(claim, REPLACES_VOLUME, Some(volume));
            return self.plan.losses.push(format!("the data of {id} is lost: {why}. The claim gets a new volume"));
        }
        self.wanted.remove(id);
        // These would create the claim again, with an empty volume.
        let controller = meta::controller_of(past).map(|owner| id.owners(owner));
        let makes_claim = |other: &Id, wanted: &Value| {
            other.group_kind() == STATEFUL_SET && is_claim_of(id, wanted)
                || controller.iter().flatten().any(|owner| owner == other)
        };
        let makers = self
            .wanted
            .iter()
            .filter(|(other, wanted)| self.inventory.live(other).is_none() && makes_claim(other, wanted));
        let mut left_out = vec![id.to_string()];
        for maker in Vec::from_iter(makers.map(|(maker, _)| maker.clone())) {
            self.wanted.remove(&maker);
            left_out.push(maker.to_string());
        }
        let left_out = left_out.join(" and ");
        self.plan.losses.push(format!("the data of {id} is lost: {why}. Only --empty-volumes restores {left_out}"));
    }
}

/// The part of a volume's spec that says where the data is.
fn storage(volume: &Value) -> Value {
    let mut spec = volume["spec"].clone();
    remove(&mut spec, "", &["claimRef", "capacity", POLICY]);
    spec
}
