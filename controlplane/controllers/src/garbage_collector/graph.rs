use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use keelstone_client::{Index, Object, Store};
use keelstone_machinery::gvk::{GroupVersionResource, parse_api_version};

use super::plan;
use crate::common::{discovery::ServedResource, outline::Outline};

const BY_OWNER: &str = "owner";
const BY_UID: &str = "uid";

/// One kind of object that is followed.
#[derive(Clone)]
pub(super) struct Kind {
    pub resource: ServedResource,
    pub store: Store<Outline>,
}

/// The owners and dependents that the caches show: all objects of all kinds, found by uid and by their owners' uids.
/// The API server is asked for owners that no cache has.
#[derive(Default)]
pub(super) struct Graph {
    kinds: Mutex<BTreeMap<GroupVersionResource, Kind>>,
}

impl Graph {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupVersionResource, Kind>> {
        self.kinds.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn add(&self, resource: ServedResource, store: Store<Outline>) -> Kind {
        store.add_index(Index::owner());
        store.add_index(Index::new(BY_UID, |object: &Outline| vec![object.uid().to_owned()]));
        let kind = Kind { resource, store };
        self.lock().insert(kind.resource.gvr.clone(), kind.clone());
        kind
    }

    pub fn remove(&self, resource: &GroupVersionResource) -> Option<Kind> {
        self.lock().remove(resource)
    }

    pub fn kinds(&self) -> Vec<Kind> {
        self.lock().values().cloned().collect()
    }

    pub fn kind(&self, resource: &GroupVersionResource) -> Option<Kind> {
        self.lock().get(resource).cloned()
    }

    /// The kind that an owner reference names.
    pub fn named(&self, group: &str, kind: &str) -> Option<ServedResource> {
        let kinds = self.lock();
        let mut named = kinds.values().filter(|k| k.resource.gvr.group == group && k.resource.kind == kind);
        named.next().map(|kind| kind.resource.clone())
    }

    pub fn find(&self, uid: &str) -> Option<(Kind, Arc<Outline>)> {
        let kinds = self.lock();
        kinds
            .values()
            .find_map(|kind| kind.store.by_index(BY_UID, uid).into_iter().next().map(|object| (kind.clone(), object)))
    }

    /// The owner that a reference means, if a cache has it.
    pub fn owner(&self, reference: &OwnerReference, namespace: &str) -> Option<Arc<Outline>> {
        let (kinds, group) = (self.lock(), parse_api_version(&reference.api_version).0);
        let named = kinds.values().filter(|k| k.resource.kind == reference.kind && k.resource.gvr.group == group);
        let mut found =
            named.filter_map(|k| k.store.get_in(if k.resource.namespaced { namespace } else { "" }, &reference.name));
        found.find(|owner| owner.uid() == reference.uid)
    }

    /// The objects that name `owner` and that it can own.
    pub fn dependents(&self, owner: &impl Object) -> Vec<(Kind, Arc<Outline>)> {
        let kinds = self.lock();
        let named = |kind: &Kind| kind.store.by_index(BY_OWNER, owner.uid());
        let all = kinds.values().flat_map(|kind| named(kind).into_iter().map(move |object| (kind, object)));
        let owned = all.filter(|(_, object)| plan::reaches(owner.namespace(), object.namespace()));
        owned.map(|(kind, object)| (kind.clone(), object)).collect()
    }
}
