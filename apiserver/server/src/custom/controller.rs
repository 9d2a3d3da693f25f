//! Gives definitions their names, and lets a deleted one go when its objects are gone. Every master does it: each write is a
//! compare-and-set, and what another has done already is no change.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use keelstone_custom::{
    Version,
    definition::{self, FINALIZER},
};
use keelstone_machinery::{gvk::GroupResource, meta, status::ApiResult};
use keelstone_registry::{DeleteOptions, ListParams, NoHook, ResourceStore, WriteRequest};
use keelstone_resources::CustomResource;
use keelstone_storage::StoredObject;
use serde_json::Value;
use tokio::{sync::watch, task::JoinHandle};

use super::{GROUP, PLURAL};
use crate::{
    constants::{DEFINITIONS_INTERVAL, DEFINITIONS_RETRY},
    state::State,
};

type Names = (BTreeSet<String>, BTreeSet<String>);

/// A definition that needed nothing when it was last reconciled.
struct Settled {
    revision: i64,
    group: String,
    names: Names,
    /// Others have names that it wants.
    is_waiting: bool,
}

/// A task for each deleted definition, by its uid. One that has many objects, or whose webhook hangs, delays no other.
#[derive(Default)]
struct Finishing(BTreeMap<String, JoinHandle<()>>);

impl Finishing {
    /// Makes another attempt, unless the last one is still under way.
    fn attempt(&mut self, state: &Arc<State>, store: &Arc<ResourceStore>, object: StoredObject) {
        let uid = meta::uid(object.value()).to_owned();
        let (own_state, store) = (state.clone(), store.clone());
        let work = async move {
            match finish(&own_state, &store, object.value()).await {
                Err(error) if !error.is_not_found() => {
                    tracing::info!(
                        definition = object.key(),
                        %error,
                        "a deleted CustomResourceDefinition cannot be finalized yet"
                    );
                }
                _ => {}
            }
        };
        self.0.entry(uid).or_insert_with(|| state.env.spawn(work));
    }
}

impl Drop for Finishing {
    fn drop(&mut self) {
        self.0.values().for_each(JoinHandle::abort);
    }
}

/// Reconciles CustomResourceDefinitions until `stop` says true.
pub async fn run(state: Arc<State>, mut stop: watch::Receiver<bool>) {
    let work = async {
        let (mut settled, mut finishing) = (BTreeMap::new(), Finishing::default());
        loop {
            state.definitions.settle(&state).await;
            finishing.0.retain(|_, task| !task.is_finished());
            let pause = match reconcile_all(&state, &mut settled, &mut finishing).await {
                Ok(true) => DEFINITIONS_INTERVAL,
                Ok(false) => DEFINITIONS_RETRY,
                Err(error) => {
                    tracing::info!(%error, "CustomResourceDefinitions cannot be reconciled now");
                    DEFINITIONS_RETRY
                }
            };
            tokio::select! {
                () = state.definitions.changes.wake.notified() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    };
    tokio::select! {
        biased;
        _ = stop.wait_for(|stopping| *stopping) => {}
        () = work => {}
    }
}

fn request() -> WriteRequest {
    WriteRequest {
        user: "system:apiserver".into(),
        manager: "kube-apiserver".into(),
        subresource: "status".into(),
        ..WriteRequest::default()
    }
}

/// Reconciles all definitions once. False if one has to be retried soon.
async fn reconcile_all(
    state: &Arc<State>,
    settled: &mut BTreeMap<String, Settled>,
    finishing: &mut Finishing,
) -> ApiResult<bool> {
    let Some(store) = state.registry.get(GROUP, "v1", PLURAL) else { return Ok(true) };
    // The list is the newest one: of two definitions that want a name the older gets it, so it must be seen.
    let mut all = store.list("", &ListParams::default()).await?.objects;
    settled.retain(|name, _| all.binary_search_by_key(&name.as_str(), StoredObject::key).is_ok());
    all.retain(|object| {
        let known = settled.get(object.key());
        !known.is_some_and(|known| known.revision == object.revision() && !known.is_waiting)
    });
    for object in &all {
        // A definition keeps the names that it was once given, even if another definition is older.
        let (group, names) = (group_of(object.value()), definition::names_in_use(object.value()));
        settled.insert(object.key().to_owned(), Settled { revision: 0, group, names, is_waiting: true });
    }
    all.sort_by_key(|object| (meta::creation_timestamp(object.value()).to_owned(), object.key().to_owned()));
    let mut is_done = true;
    for object in all {
        let name = object.key().to_owned();
        if meta::deletion_timestamp(object.value()).is_some() {
            if meta::finalizers(object.value()).contains(&FINALIZER) {
                finishing.attempt(state, &store, object);
                is_done = false;
            }
            continue;
        }
        let group = group_of(object.value());
        let mut taken = Names::default();
        for (_, known) in settled.iter().filter(|(other, known)| **other != name && known.group == group) {
            taken.0.extend(known.names.0.iter().cloned());
            taken.1.extend(known.names.1.iter().cloned());
        }
        let now = meta::now_rfc3339(state.env.wall_now());
        // The result of a write can include a client's change, such as a deletion, so the next round examines it too.
        let revision = object.revision();
        let object = match settle(&store, object.clone(), &taken, &now).await {
            Ok(object) => object,
            Err(error) if error.is_not_found() => continue,
            Err(error) => {
                tracing::info!(
                    definition = name,
                    %error,
                    "failed to update the accepted names of a CustomResourceDefinition; will retry"
                );
                // The write may have taken effect, so no younger definition gets these names in this round.
                let mut wanted = object.into_value();
                definition::settle(&mut wanted, &taken, &now);
                let names = definition::names_in_use(&wanted);
                settled.insert(name, Settled { revision: 0, group, names, is_waiting: true });
                is_done = false;
                continue;
            }
        };
        let names = definition::condition(object.value(), "NamesAccepted");
        let is_waiting = names.is_none_or(|names| names["status"] != "True");
        let names = definition::names_in_use(object.value());
        settled.insert(name, Settled { revision, group, names, is_waiting });
    }
    Ok(is_done)
}

fn group_of(definition: &Value) -> String {
    definition["spec"]["group"].as_str().unwrap_or_default().to_owned()
}

/// Decides on names and conditions.
async fn settle(store: &ResourceStore, object: StoredObject, taken: &Names, now: &str) -> ApiResult<StoredObject> {
    let settled = |current: &Value| -> ApiResult<Value> {
        let mut new = current.clone();
        definition::settle(&mut new, taken, now);
        Ok(new)
    };
    if settled(object.value())? == *object.value() {
        return Ok(object);
    }
    store.modify(&request(), "", object.key(), &settled, &NoHook).await
}

/// The objects that a definition made possible.
fn objects_of(state: &State, definition: &Value) -> Option<Arc<ResourceStore>> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let spec = &definition["spec"];
    let resource = GroupResource { group: text(&spec["group"]), resource: text(&spec["names"]["plural"]) };
    if let Some(store) = state.registry.by_resource(&resource) {
        // A definition of a kind that is built in has none.
        return Some(store).filter(|store| store.resource().is_custom());
    }
    let mut versions = spec["versions"].as_array()?.iter();
    let stored =
        versions.find(|version| version["storage"] == true).filter(|_| definition::is_established(definition))?;
    Some(state.registry.unserved(Arc::new(CustomResource::new(Version::read(definition, stored), true))))
}

/// Deletes the objects of a definition. False if there are objects left.
async fn delete_objects(store: &ResourceStore, definition: &Value, objects: &ResourceStore) -> ApiResult<bool> {
    let listed = objects.list("", &ListParams::default()).await?.objects;
    // Another master may have finished already, and the objects of a new definition of this name must stay.
    let current = store.get("", meta::name(definition), "").await?;
    if meta::uid(current.value()) != meta::uid(definition) {
        return Ok(false);
    }
    let request = WriteRequest { subresource: String::new(), ..request() };
    for object in listed {
        let object = object.value();
        let uid = meta::uid(object).to_owned();
        let options = DeleteOptions { precondition_uid: Some(uid), ..DeleteOptions::default() };
        match objects.delete(&request, meta::namespace(object), meta::name(object), &options, &NoHook).await {
            Err(error) if !error.is_not_found() && !error.is_conflict() => return Err(error),
            _ => {}
        }
    }
    Ok(objects.list("", &ListParams::default()).await?.objects.is_empty() && objects.unreadable("", 1).is_empty())
}

/// Deletes the objects of a definition that is to go, and lets it go if none is left.
async fn finish(state: &State, store: &ResourceStore, object: &Value) -> ApiResult<()> {
    let (reason, message) = match objects_of(state, object) {
        None => ("NeverEstablished", "resource was never established"),
        Some(objects) => {
            if !delete_objects(store, object, &objects).await? {
                return Ok(());
            }
            ("InstanceDeletionCompleted", "removed all instances")
        }
    };
    let now = meta::now_rfc3339(state.env.wall_now());
    let release = |current: &Value| {
        let mut new = current.clone();
        if meta::uid(current) != meta::uid(object) {
            return Ok(new);
        }
        definition::set_condition(&mut new, "Terminating", "False", reason, message, &now);
        let finalizers = meta::finalizers(current).into_iter().filter(|finalizer| *finalizer != FINALIZER);
        meta::set_finalizers(&mut new, &finalizers.collect::<Vec<_>>());
        Ok(new)
    };
    store.modify(&request(), "", meta::name(object), &release, &NoHook).await.map(drop)
}
