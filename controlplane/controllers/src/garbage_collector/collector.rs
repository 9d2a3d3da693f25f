use std::sync::{Mutex, PoisonError};

use futures::{StreamExt, TryStreamExt, stream};
use indexmap::IndexSet;
use keelstone_client::{
    Client, ClientError, ClientResult, DeleteOptions, DynamicApi, DynamicObject, EventRecorder, EventType, ListOptions,
    Object, ObjectRef, Patch, PatchOptions,
};
use keelstone_env::bug::{self, Bug};
use keelstone_machinery::gvk::GroupVersionResource;
use keelstone_runtime::{ReconcileError, WorkQueue};
use serde_json::{Value, json};

use super::{
    definitions::DeletedKinds,
    graph::{Graph, Kind},
    plan::{self, Decision, FOREGROUND, ORPHAN, Owner, OwnerState},
};
use crate::{
    common::{discovery::ServedResource, outline::Outline},
    constants::{ABSENT_OWNERS_MAX, REQUESTS_PER_KEY_MAX},
};

/// Checks single objects and acts on what live reads say.
pub(super) struct Collector {
    pub client: Client,
    pub graph: Graph,
    pub deleted: DeletedKinds,
    pub queue: WorkQueue,
    /// Owners, with where they were looked for, that are certainly gone. A uid never comes back.
    pub absent: Mutex<IndexSet<(String, Owner)>>,
    /// Objects and owners, by uid, of which an event has said that they are in different namespaces.
    pub reported: Mutex<IndexSet<(String, String)>>,
    pub events: EventRecorder,
}

/// `group/version/resource|namespace/name`.
pub(super) fn item_key(resource: &GroupVersionResource, object: &str) -> String {
    format!("{}/{}/{}|{object}", resource.group, resource.version, resource.resource)
}

fn parse_key(key: &str) -> Option<(GroupVersionResource, &str)> {
    let (resource, object) = key.split_once('|')?;
    let mut parts = resource.splitn(3, '/');
    let gvr = GroupVersionResource::new(parts.next()?, parts.next()?, parts.next()?);
    Some((gvr, object))
}

/// A 404 may also mean that the kind is not served in this version, and then the Status names no object.
fn is_about(error: &ClientError, name: &str) -> bool {
    error.status().and_then(|status| status.details.as_ref()).is_some_and(|details| details.name == name)
}

/// The kind may be served again soon. As long as nothing is known of the owner, nothing is deleted.
fn not_served(owner: &Owner) -> ReconcileError {
    ReconcileError::Other(format!("no resource is known for the owner {} {}/{}", owner.group(), owner.kind, owner.name))
}

impl Collector {
    pub fn enqueue(&self, kind: &Kind, object: &Outline) {
        self.queue.add(item_key(&kind.resource.gvr, &object.key()));
    }

    /// Checks one object's owners and does what is due.
    pub async fn collect(&self, key: &str) -> Result<(), ReconcileError> {
        let Some((resource, object_key)) = parse_key(key) else { return Ok(()) };
        let Some(kind) = self.graph.kind(&resource) else { return Ok(()) };
        let (namespace, name) = keelstone_client::split_key(object_key);
        let api = self.client.dynamic(&resource).within(namespace);
        let Some(object) = api.get_opt(name).await? else { return Ok(()) };
        if object.is_terminating() {
            if plan::has_finalizer(&object, ORPHAN) {
                return self.orphan(&api, &object).await;
            }
            if plan::has_finalizer(&object, FOREGROUND) {
                return self.await_dependents(&api, &object).await;
            }
            return Ok(());
        }
        self.judge(&api, &kind, &object).await
    }

    async fn judge(&self, api: &DynamicApi, kind: &Kind, object: &DynamicObject) -> Result<(), ReconcileError> {
        let mut owners = Vec::new();
        for owner in plan::owners(object) {
            self.report_elsewhere(object, &owner);
            // The meaning of this reference is not known: the object is left as it is.
            let Some(state) = self.owner_state(object, &owner).await? else { return Ok(()) };
            owners.push((owner, state));
        }
        let dependents = self.graph.dependents(object);
        let waits = dependents.iter().any(|(_, dependent)| dependent.is_held_by(FOREGROUND));
        match plan::decide(object, &owners, !dependents.is_empty(), waits) {
            // An informer that lists again may never see that owner, so no event may come when it is deleted.
            Decision::Keep if owners.iter().any(|(owner, _)| self.graph.find(&owner.uid).is_none()) => {
                Err(ReconcileError::Other("the cache does not show all owners yet".into()))
            }
            Decision::Keep => Ok(()),
            Decision::Disown(uids) => Ok(self.disown(api, object, &uids).await?),
            Decision::Delete { propagation, unblock } => {
                let mut version = object.resource_version().to_owned();
                if unblock {
                    version = self.unblock(api, object).await?;
                }
                tracing::debug!(
                    resource = %kind.resource.gvr.group_resource(), object = object.key(), uid = object.uid(),
                    "an object whose owners are gone is deleted"
                );
                // With the version that was judged: a client that adopts the object meanwhile keeps it.
                let options = DeleteOptions { resource_version: Some(version), ..DeleteOptions::uid(object.uid()) };
                match api.delete(object.name(), &options.propagation(propagation)).await {
                    Err(error) if !error.is_not_found() => Err(error.into()),
                    _ => Ok(()),
                }
            }
        }
    }

    /// Says, once, that an owner is in a namespace from which it cannot own the object.
    fn report_elsewhere(&self, object: &DynamicObject, owner: &Owner) {
        let found = self.graph.find(&owner.uid);
        if found.is_none_or(|(_, found)| plan::can_own(found.namespace(), object)) {
            return;
        }
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        if !reported.insert((object.uid().to_owned(), owner.uid.clone())) {
            return;
        }
        if reported.len() > ABSENT_OWNERS_MAX {
            reported.shift_remove_index(0);
        }
        let (namespace, Owner { api_version, kind, name, uid, .. }) = (object.namespace(), owner);
        let text = format!(
            "ownerRef [{api_version}/{kind}, namespace: {namespace}, name: {name}, uid: {uid}] does not exist in \
             namespace {namespace:?}"
        );
        self.events.event(&ObjectRef::of_dynamic(object), EventType::Warning, "OwnerRefInvalidNamespace", text);
    }

    /// Asks the API, past all caches, for an owner. `None`: the object is in no namespace, and its owner would be.
    async fn owner_state(&self, object: &DynamicObject, owner: &Owner) -> Result<Option<OwnerState>, ReconcileError> {
        let resource = self.graph.named(owner.group(), &owner.kind);
        let namespaced = match &resource {
            Some(resource) => resource.namespaced,
            None => self.deleted.was_namespaced(owner.group(), &owner.kind).ok_or_else(|| not_served(owner))?,
        };
        if namespaced && object.namespace().is_empty() {
            tracing::debug!(
                object = object.key(),
                owner = owner.name,
                "a cluster-scoped object cannot have a namespaced owner"
            );
            return Ok(None);
        }
        if bug::planted(Bug::CollectorColdCache) && self.graph.find(&owner.uid).is_none() {
            return Ok(Some(OwnerState::Gone));
        }
        let namespace = if namespaced { object.namespace() } else { "" };
        let sought = (namespace.to_owned(), owner.clone());
        if self.absent.lock().unwrap_or_else(PoisonError::into_inner).contains(&sought) {
            return Ok(Some(OwnerState::Gone));
        }
        let live = self.read_owner(resource.as_ref(), namespace, owner).await?;
        let Some(live) = live.filter(|live| live.uid() == owner.uid) else {
            let mut absent = self.absent.lock().unwrap_or_else(PoisonError::into_inner);
            absent.insert(sought);
            if absent.len() > ABSENT_OWNERS_MAX {
                absent.shift_remove_index(0);
            }
            return Ok(Some(OwnerState::Gone));
        };
        Ok(Some(if plan::waits_for_dependents(&live) { OwnerState::Waiting } else { OwnerState::Solid }))
    }

    /// The object that has the owner's name; `None` if there certainly is none.
    async fn read_owner(
        &self,
        resource: Option<&ServedResource>,
        namespace: &str,
        owner: &Owner,
    ) -> Result<Option<DynamicObject>, ReconcileError> {
        if let Some(resource) = resource {
            match self.client.dynamic(&resource.gvr).within(namespace).get(&owner.name).await {
                Ok(live) => return Ok(Some(live)),
                Err(error) if !error.is_not_found() => return Err(error.into()),
                // A group without a dot is built in, so it is always served.
                Err(error) if is_about(&error, &owner.name) || !resource.gvr.group.contains('.') => return Ok(None),
                Err(_) => {}
            }
        }
        if self.deleted.took_along(&self.client, &self.graph, owner).await? {
            return Ok(None);
        }
        Err(not_served(owner))
    }

    /// Takes references to owners away from an object that is still as it was seen.
    async fn disown(&self, api: &DynamicApi, object: &DynamicObject, uids: &[String]) -> ClientResult<()> {
        let references = object.0["metadata"]["ownerReferences"].as_array().cloned().unwrap_or_default();
        let gone = |reference: &Value| uids.iter().any(|uid| reference["uid"] == uid.as_str());
        let kept: Vec<Value> = references.into_iter().filter(|reference| !gone(reference)).collect();
        let kept = if kept.is_empty() { Value::Null } else { Value::Array(kept) };
        self.patch(api, object, "ownerReferences", kept).await.map(drop)
    }

    /// Lets an object no longer block the deletion of its owners; returns its new version.
    async fn unblock(&self, api: &DynamicApi, object: &DynamicObject) -> ClientResult<String> {
        let mut references = object.0["metadata"]["ownerReferences"].clone();
        let all = references.as_array_mut().into_iter().flatten();
        for reference in all.filter_map(Value::as_object_mut) {
            reference.insert("blockOwnerDeletion".into(), Value::Bool(false));
        }
        let patched = self.patch(api, object, "ownerReferences", references).await?;
        Ok(patched.map_or_else(|| object.resource_version().to_owned(), |p| p.resource_version().to_owned()))
    }

    async fn remove_finalizer(
        &self,
        api: &DynamicApi,
        object: &DynamicObject,
        finalizer: &str,
    ) -> Result<(), ReconcileError> {
        let mut kept = object.0["metadata"]["finalizers"].as_array().cloned().unwrap_or_default();
        kept.retain(|other| other != finalizer);
        let kept = if kept.is_empty() { Value::Null } else { Value::Array(kept) };
        self.patch(api, object, "finalizers", kept).await?;
        Ok(())
    }

    /// Changes a field of the metadata of an object that is still as it was seen; `None` if it is gone.
    async fn patch(
        &self,
        api: &DynamicApi,
        object: &impl Object,
        field: &str,
        value: Value,
    ) -> ClientResult<Option<DynamicObject>> {
        let patch = Patch::Merge(json!({"metadata": {
            "uid": object.uid(), "resourceVersion": object.resource_version(), field: value,
        }}));
        match api.patch(object.name(), &patch, &PatchOptions::default()).await {
            Ok(patched) => Ok(Some(patched)),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// An object in foreground deletion goes when no dependent blocks it any more.
    async fn await_dependents(&self, api: &DynamicApi, object: &DynamicObject) -> Result<(), ReconcileError> {
        let blocks = |dependent: &Outline| {
            dependent.owners().iter().any(|owner| owner.uid == object.uid() && owner.block_owner_deletion == Some(true))
        };
        let dependents = self.graph.dependents(object);
        // Terminating objects that own one another would queue one another without end.
        for (kind, dependent) in dependents.iter().filter(|(_, dependent)| !dependent.is_terminating()) {
            self.enqueue(kind, dependent);
        }
        if dependents.iter().any(|(_, dependent)| blocks(dependent)) {
            // The end of each of them brings this object back here.
            return Ok(());
        }
        let live = self.live_dependents(object).await?;
        if live.iter().any(|(_, dependent)| blocks(dependent)) {
            return Err(ReconcileError::Other("the cache does not show all dependents yet".into()));
        }
        self.remove_finalizer(api, object, FOREGROUND).await
    }

    /// Takes the references to an object from all its dependents, then lets it go.
    async fn orphan(&self, api: &DynamicApi, object: &DynamicObject) -> Result<(), ReconcileError> {
        for (resource, dependent) in self.live_dependents(object).await? {
            let of = self.client.dynamic(&resource.gvr).within(dependent.namespace());
            let kept: Vec<_> = dependent.owners().iter().filter(|owner| owner.uid != object.uid()).collect();
            let kept = if kept.is_empty() { Value::Null } else { json!(kept) };
            self.patch(&of, &dependent, "ownerReferences", kept).await?;
        }
        self.remove_finalizer(api, object, ORPHAN).await
    }

    /// All dependents, read past the caches: with a missing one the owner would vanish too early.
    async fn live_dependents(&self, object: &DynamicObject) -> Result<Vec<(ServedResource, Outline)>, ReconcileError> {
        let mut kinds = self.graph.kinds();
        // A namespaced owner's dependents are in its namespace.
        kinds.retain(|kind| object.namespace().is_empty() || kind.resource.namespaced);
        let lists = Vec::from_iter(kinds.into_iter().map(|kind| self.live_dependents_in(kind.resource, object)));
        Ok(stream::iter(lists).buffered(REQUESTS_PER_KEY_MAX).try_concat().await?)
    }

    async fn live_dependents_in(
        &self,
        resource: ServedResource,
        object: &DynamicObject,
    ) -> ClientResult<Vec<(ServedResource, Outline)>> {
        let api = self.client.read_as::<Outline>(&resource.gvr).within(object.namespace());
        let list = match api.list_all(&ListOptions::default()).await {
            // No longer served.
            Err(error) if matches!(error.code(), 404 | 405) => return Ok(Vec::new()),
            list => list?,
        };
        let owned = list.items.into_iter().filter(|item| item.owner_uids().contains(&object.uid()));
        Ok(owned.map(|item| (resource.clone(), item)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_lead_back() {
        for (group, object) in [("", "ns/name"), ("apps", "name")] {
            let gvr = GroupVersionResource::new(group, "v1", "things");
            assert_eq!(parse_key(&item_key(&gvr, object)), Some((gvr, object)));
        }
        assert_eq!(parse_key("nonsense"), None);
    }
}
