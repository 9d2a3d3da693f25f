//! Kinds that clients define. Each API server serves what the CustomResourceDefinitions in its cache say, and looks after their
//! names and their end.
//!
//! A client that sees on one master that a kind is established finds it on all: an unknown resource is looked for once
//! more when this master knows all definitions that there were when the request came.

mod controller;
mod convert;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use keelstone_custom as custom;
use keelstone_machinery::{
    gvk::GroupResource,
    status::{ApiResult, ApiStatus},
};
use keelstone_registry::{CustomKind, Registry, Resource, ResourceStore};
use keelstone_resources::CustomResource;
use keelstone_storage::{Cacher, Freshness, ListOptions, StoredObject};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

pub use controller::run;

use crate::{
    constants::{DEFINITIONS_PAUSE, DEFINITIONS_WAIT},
    context::Context,
    state::State,
};

const GROUP: &str = "apiextensions.k8s.io";
const PLURAL: &str = "customresourcedefinitions";

/// The definitions as this API server knows them.
pub struct Definitions {
    changes: Arc<Changes>,
    served: tokio::sync::Mutex<BTreeMap<String, Served>>,
    /// Until then nobody waits for the newest definitions before discovery is answered.
    unreachable_until: Mutex<Option<Instant>>,
}

#[derive(Default)]
struct Changes {
    /// The number of changes, counted before any watcher of a definition hears of its change.
    seen: AtomicU64,
    /// The number of changes that are served. It follows when all is done, so that no task goes on while another is at
    /// work.
    settled: AtomicU64,
    wake: Notify,
}

/// A definition as it is served.
struct Served {
    revision: i64,
    meaning: Meaning,
    resource: GroupResource,
}

/// All that makes a difference to requests.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Meaning {
    /// Of all that makes a difference to how objects are read.
    digest: [u8; 32],
    is_terminating: bool,
}

impl Definitions {
    pub fn new(cacher: &Cacher) -> Self {
        let changes = Arc::new(Changes::default());
        let seen = changes.clone();
        let resource = GroupResource { group: GROUP.into(), resource: PLURAL.into() };
        cacher.observe(
            &resource,
            Arc::new(move |_, _| {
                seen.seen.fetch_add(1, Ordering::AcqRel);
                seen.wake.notify_one();
            }),
        );
        Self { changes, served: tokio::sync::Mutex::default(), unreachable_until: Mutex::default() }
    }

    /// Serves what the definitions in the cache say.
    pub async fn settle(&self, state: &Arc<State>) {
        let Changes { seen, settled, .. } = &*self.changes;
        if seen.load(Ordering::Acquire) == settled.load(Ordering::Acquire) {
            return;
        }
        let mut served = self.served.lock().await;
        let now = seen.load(Ordering::Acquire);
        if now == settled.load(Ordering::Acquire) {
            return;
        }
        let Some(store) = state.registry.get(GROUP, "v1", PLURAL) else { return };
        let options = ListOptions { freshness: Freshness::Any, ..ListOptions::default() };
        let Ok(page) = store.storage().list("", options).await else { return };
        let mut newer = Vec::new();
        for object in &page.objects {
            let known = served.get(object.key());
            if known.is_some_and(|known| known.revision == object.revision()) {
                continue;
            }
            let before = known.map(|known| known.meaning);
            let Some((new, kind)) = read(state, object.clone(), before).await else { continue };
            newer.push((object.key().to_owned(), Served { revision: object.revision(), ..new }, kind));
        }
        // Nothing is awaited from here on. A request may be dropped at any await, and discovery would then miss the
        // changes that were made before it.
        let mut changed = false;
        served.retain(|name, known| {
            let stays = page.objects.binary_search_by_key(&name.as_str(), StoredObject::key).is_ok();
            if !stays {
                changed |= serve(state, &known.resource, None, false);
            }
            stays
        });
        for (name, new, kind) in newer {
            let before = served.get(&name).map(|known| known.meaning);
            if before != Some(new.meaning) {
                // Watches must outlive the start of a deletion: a client that comes back may find the kind gone, and
                // would never learn that its objects are.
                let keeps_watches = before.is_some_and(|before| before.digest == new.meaning.digest);
                changed |= serve(state, &new.resource, kind, keeps_watches);
            }
            served.insert(name, new);
        }
        if changed {
            state.served.renew(&state.registry);
        }
        settled.store(now, Ordering::Release);
    }

    /// After this call every kind is served here that any master served before it. False if the store cannot say which these are.
    pub async fn catch_up(&self, state: &Arc<State>) -> bool {
        let is_fresh = state.lister.catch_up(GROUP, PLURAL).await;
        self.settle(state).await;
        is_fresh
    }

    /// Catches up with the definitions, but with a time-out: discovery is also answered without a quorum.
    pub async fn try_catch_up(&self, state: &Arc<State>) {
        let until = || self.unreachable_until.lock().unwrap_or_else(PoisonError::into_inner);
        if until().is_some_and(|until| state.env.now() < until) {
            return self.settle(state).await;
        }
        let is_fresh = timeout(DEFINITIONS_WAIT.max(state.kv.slack()), self.catch_up(state)).await.unwrap_or(false);
        *until() = (!is_fresh).then(|| state.env.now() + DEFINITIONS_PAUSE);
    }

    /// A request's change to a definition takes effect on this server before the client has its answer.
    pub async fn answered(&self, state: &Arc<State>, context: &Context) {
        let info = &context.info;
        let is_write = !["get", "list", "watch"].contains(&info.verb.as_str());
        if is_write && info.group == GROUP && info.resource == PLURAL {
            self.catch_up(state).await;
        }
    }

    /// The resource that a request is about.
    ///
    /// # Errors
    /// 404 if nobody serves it, 503 if that cannot be known.
    pub async fn store_of(&self, state: &Arc<State>, context: &Context) -> ApiResult<Arc<ResourceStore>> {
        let info = &context.info;
        let find = || state.registry.get(&info.group, &info.version, &info.resource);
        match &context.store {
            Some(store) if !store.resource().is_custom() => return Ok(store.clone()),
            // Custom kinds always have a group.
            None if info.group.is_empty() => return Err(ApiStatus::no_such_path()),
            _ => self.settle(state).await,
        }
        if let Some(store) = find() {
            return Ok(store);
        }
        let is_fresh = self.catch_up(state).await;
        find().ok_or_else(|| match is_fresh {
            true => ApiStatus::no_such_path(),
            false => ApiStatus::service_unavailable("the CustomResourceDefinitions cannot be read from the store"),
        })
    }
}

/// Has a registry of the past serve the kinds that its own definitions describe.
///
/// # Errors
/// If these cannot be read.
pub async fn serve_all(state: &Arc<State>, past: &Registry) -> ApiResult<()> {
    let Some(store) = past.get(GROUP, "v1", PLURAL) else { return Ok(()) };
    for object in store.storage().list("", ListOptions::default()).await?.objects {
        let Some((served, Some(kind))) = read(state, object, None).await else { continue };
        if past.by_resource(&served.resource).is_none() {
            past.serve(kind);
        }
    }
    Ok(())
}

/// Reads a definition, and its kind unless that is the same as `before`.
async fn read(
    state: &Arc<State>,
    object: StoredObject,
    before: Option<Meaning>,
) -> Option<(Served, Option<CustomKind>)> {
    let converting = Arc::downgrade(state);
    let work = move || {
        let definition = object.into_value();
        let (spec, status) = (&definition["spec"], &definition["status"]);
        let is_unserved = custom::served(&definition).is_empty();
        let is_terminating = custom::is_terminating(&definition);
        let uid = &definition["metadata"]["uid"];
        let reading = json!([uid, spec, status["acceptedNames"], is_unserved]).to_string();
        let served = Served {
            revision: 0,
            meaning: Meaning { digest: Sha256::digest(reading.as_bytes()).into(), is_terminating },
            resource: GroupResource {
                group: spec["group"].as_str()?.to_owned(),
                resource: spec["names"]["plural"].as_str()?.to_owned(),
            },
        };
        if is_unserved || before == Some(served.meaning) {
            return Some((served, None));
        }
        let make = |version: &Value| -> Arc<dyn Resource> {
            Arc::new(CustomResource::new(custom::Version::read(&definition, version), is_terminating))
        };
        let versions = spec["versions"].as_array()?;
        let made: Vec<Arc<dyn Resource>> = versions.iter().map(make).collect();
        let stored = made[versions.iter().position(|version| version["storage"] == true)?].clone();
        let differs = spec["conversion"]["strategy"] == "Webhook";
        let convert = convert::between_versions(converting, &definition);
        Some((served, Some(CustomKind { stored, served: made, convert, differs })))
    };
    state.env.offload(work).await
}

/// True if something changed.
fn serve(state: &State, resource: &GroupResource, kind: Option<CustomKind>, keeps_watches: bool) -> bool {
    let known = state.registry.by_resource(resource);
    if known.as_ref().is_some_and(|store| !store.resource().is_custom()) {
        // A definition of a kind that is built in changes nothing.
        return false;
    }
    let is_new = kind.is_some();
    match kind {
        Some(kind) if keeps_watches => state.registry.serve_keeping_watches(kind),
        Some(kind) => state.registry.serve(kind),
        None if known.is_some() => state.registry.remove_all(resource),
        None => {}
    }
    is_new || known.is_some()
}
