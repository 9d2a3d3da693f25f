//! The writes of one step.

use std::collections::BTreeMap;

use keelstone_client::{
    Client, ClientError, ClientResult, DeleteOptions, DynamicApi, Patch, PatchOptions, Propagation,
};
use keelstone_machinery::meta;
use serde_json::{Value, json};

use crate::{
    Id, Step,
    constants::MANAGER,
    content::{carry_over, remove, written},
    inventory::{SERVICE, is_terminating, items, text},
};

/// The addresses that a Service asks Keelstone's load balancer or MetalLB for. Others ignore it.
const WISHES: &str = "metallb.io/loadBalancerIPs";

/// Why an attempt has not succeeded.
pub enum Setback {
    /// The next attempt may succeed.
    Again(String),
    Failed(String),
}

impl From<ClientError> for Setback {
    fn from(error: ClientError) -> Self {
        // A new CRD is not served at once, and the cluster needs a moment for a new quota or default ServiceAccount.
        let is_early = error.is_not_found()
            || error.is_forbidden()
                && ["status unknown for quota", "looking up service account"]
                    .iter()
                    .any(|why| error.to_string().contains(why));
        match error.code() {
            0 | 429 | 500.. => Self::Again(error.to_string()),
            _ if is_early => Self::Again(error.to_string()),
            _ => Self::Failed(error.to_string()),
        }
    }
}

/// A step that is being taken.
pub struct Write<'a> {
    pub step: &'a Step,
    api: DynamicApi,
    /// `step.after`, without the addresses and ports that were taken.
    after: Value,
    /// The object as it was last seen; null if there is none.
    pub live: Value,
    pub warnings: Vec<String>,
    /// A write may have succeeded without an answer.
    is_uncertain: bool,
    /// What the last update has written. Unlike `after`, it lacks the owners that are restored later.
    sent: Value,
}

impl<'a> Write<'a> {
    pub fn new(client: &Client, step: &'a Step) -> Self {
        let api = client.dynamic(&step.resource).within(&step.id.namespace);
        Self {
            step,
            api,
            after: step.after.clone(),
            live: step.live.clone(),
            warnings: Vec::new(),
            is_uncertain: false,
            sent: Value::Null,
        }
    }

    /// Creates, changes or deletes the object. It refers only to those of its owners that `uids` has.
    pub async fn attempt(&mut self, uids: &BTreeMap<Id, String>) -> Result<(), Setback> {
        let error = match self.send(uids).await {
            Ok(()) => return Ok(()),
            Err(error) => error,
        };
        self.is_uncertain |= error.is_outcome_unknown();
        if error.is_invalid() && self.give_up_allocation(&error) {
            return Err(Setback::Again(error.to_string()));
        }
        let is_gone = error.is_not_found() && !self.live.is_null();
        if !is_gone && !error.is_conflict() && !error.is_already_exists() {
            return Err(error.into());
        }
        let now = self.api.get_opt(&self.step.id.name).await?.map(|object| object.0).unwrap_or_default();
        self.continue_from(now)
    }

    async fn send(&mut self, uids: &BTreeMap<Id, String>) -> ClientResult<()> {
        let (step, mut object) = (self.step, self.after.clone());
        if object.is_null() {
            let unchanged = DeleteOptions::unchanged(&keelstone_client::DynamicObject(self.live.clone()));
            return self.api.delete(&step.id.name, &unchanged.propagation(Propagation::Background)).await.map(drop);
        }
        if self.live.is_null() {
            meta::set_finalizers(&mut object, &meta::finalizers(&step.past));
            meta::set(&mut object, "ownerReferences", self.owners(uids));
            self.wish().into_iter().for_each(|wish| meta::set_annotation(&mut object, WISHES, Some(&wish)));
            self.live = self.api.create(&object.into()).await?.0;
            return Ok(());
        }
        let (before, mut changed) = (written(&self.live), self.live.clone());
        if let (Some(changed), Some(from), Some(to)) = (changed.as_object_mut(), before.as_object(), object.as_object())
        {
            carry_over(changed, from, to);
        }
        meta::set(&mut changed, "ownerReferences", self.owners(uids));
        if changed != self.live {
            self.sent = written(&changed);
            self.live = self.api.update(&changed.into()).await?.0;
        }
        Ok(())
    }

    /// Decides what to do about an object that is not as it was last seen.
    fn continue_from(&mut self, now: Value) -> Result<(), Setback> {
        let step = self.step;
        let is_going = now.is_null() || is_terminating(&now);
        if step.after.is_null() && is_going {
            return Ok(());
        }
        let is_own = self.is_uncertain && meta::managed_fields(&now).iter().any(|entry| entry["manager"] == MANAGER);
        if !is_going && is_own && !step.after.is_null() && step.before.is_null() {
            self.live = now;
            return Ok(());
        }
        // A controller creates this one in each new namespace, and writes statuses all the time.
        let is_automatic =
            step.before.is_null() && step.id.group_kind() == ("", "ServiceAccount") && step.id.name == "default";
        let is_unchanged = meta::uid(&now) == meta::uid(&step.live) && written(&now) == step.before;
        if is_going || !(is_automatic || is_unchanged || [&self.after, &self.sent].contains(&&written(&now))) {
            return Err(Setback::Failed("conflict: it has changed since the plan was made; repeat the undo".into()));
        }
        self.live = now;
        Err(Setback::Again("it keeps changing".into()))
    }

    /// Lets the API server choose the address or port of a Service that it has refused. False if that was not the reason.
    fn give_up_allocation(&mut self, error: &ClientError) -> bool {
        let causes = error.status().map_or(&[][..], |status| status.causes());
        let Some(cause) = causes.first().filter(|_| self.step.id.group_kind() == SERVICE) else { return false };
        let port = cause.field.strip_prefix("spec.ports[").and_then(|rest| rest.strip_suffix("].nodePort"));
        let (pointer, fields) = match (port, cause.field.as_str()) {
            (Some(index), _) => (format!("/spec/ports/{index}"), &["nodePort"][..]),
            (_, "spec.healthCheckNodePort") => ("/spec".to_owned(), &["healthCheckNodePort"][..]),
            (_, "spec.clusterIPs") if self.live.is_null() => ("/spec".to_owned(), &["clusterIP", "clusterIPs"][..]),
            _ => return false,
        };
        let Some(old) = self.after.pointer(&format!("{pointer}/{}", fields[0])).cloned() else { return false };
        remove(&mut self.after, &pointer, fields);
        self.warnings.push(format!("{} did not get its old {} {old}: {}", self.step.id, fields[0], cause.message));
        true
    }

    /// The owner references with today's UIDs; null if there are none.
    fn owners(&self, uids: &BTreeMap<Id, String>) -> Value {
        let with_uid = |reference: &Value| {
            let is_same = |own: &&Value| own["kind"] == reference["kind"] && own["name"] == reference["name"];
            let known = self.step.id.owners(reference).iter().find_map(|owner| uids.get(owner)).map(String::as_str);
            let uid = known
                .or_else(|| meta::owner_references(&self.live).iter().find(is_same).map(|own| text(&own["uid"])))?;
            let mut reference = reference.clone();
            reference["uid"] = uid.into();
            Some(reference)
        };
        let owners: Vec<Value> = meta::owner_references(&self.after).iter().filter_map(with_uid).collect();
        Some(owners).filter(|owners| !owners.is_empty()).into()
    }

    /// The addresses that a load balancer had chosen for a Service that is now created again.
    pub fn wish(&self) -> Option<String> {
        let past = &self.step.past;
        let has_own_wish = meta::annotation(past, WISHES).is_some() || past["spec"]["loadBalancerIP"].is_string();
        Some(addresses(past)).filter(|addresses| self.step.before.is_null() && !has_own_wish && !addresses.is_empty())
    }

    /// Whether the Service has the addresses of [`Write::wish`].
    pub async fn has_wish(&self) -> bool {
        self.api.get(&self.step.id.name).await.is_ok_and(|service| Some(addresses(&service.0)) == self.wish())
    }

    /// Adds the owners that were restored later, and gives the fields back to their old managers, whose next server-side
    /// apply would otherwise conflict with the undo.
    pub async fn complete(&mut self, uids: &BTreeMap<Id, String>) -> Result<(), Setback> {
        let (owners, uid) = (self.owners(uids), meta::uid(&self.live));
        let mut patches = Vec::new();
        if owners != self.live["metadata"]["ownerReferences"] {
            patches.push(json!({"uid": uid, "ownerReferences": owners}));
        }
        if self.wish().is_some() {
            patches.push(json!({"uid": uid, "annotations": {WISHES: null}}));
        }
        let mut managers = Vec::from(meta::managed_fields(&self.step.past));
        managers.retain(|entry| entry["manager"] != MANAGER);
        // An empty list would mean "unchanged".
        managers.extend(managers.is_empty().then(|| json!({})));
        patches.push(json!({"uid": uid, "managedFields": managers}));
        for metadata in patches {
            match self
                .api
                .patch(&self.step.id.name, &Patch::Merge(json!({"metadata": metadata})), &PatchOptions::default())
                .await
            {
                Err(error) if error.is_not_found() => return Err(Setback::Failed("it was deleted again".into())),
                patched => drop(patched?),
            }
        }
        Ok(())
    }
}

fn addresses(service: &Value) -> String {
    let ingress = items(&service["status"]["loadBalancer"]["ingress"]);
    Vec::from_iter(ingress.iter().filter_map(|entry| entry["ip"].as_str())).join(",")
}
