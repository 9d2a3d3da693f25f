use std::{
    collections::BTreeMap,
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

use keelstone_env::Env;
use keelstone_machinery::gvk::{GroupResource, GroupVersionResource};
use keelstone_storage::{CachedStorage, Cacher, Convert, ConvertedStorage, PastState, Storage, StorageConfig};

use crate::{Resource, ResourceStore, SharedResource, constants::READY_POLL, versions::CustomVersions};

/// All resources that are served, by group, version and plural.
pub struct Registry {
    env: Env,
    cacher: Arc<Cacher>,
    stores: RwLock<BTreeMap<GroupVersionResource, Arc<ResourceStore>>>,
    built_in: Vec<&'static dyn Resource>,
    /// Set if this registry shows the past.
    past: Option<Arc<dyn PastState>>,
}

/// A CustomResourceDefinition's kind, as it is served from now on.
pub struct CustomKind {
    /// The version in which objects are stored, served or not.
    pub stored: Arc<dyn Resource>,
    /// The versions. Those without [`Resource::is_served`] only explain stored objects and their managers.
    pub served: Vec<Arc<dyn Resource>>,
    pub convert: Arc<dyn Convert>,
    /// Objects that were stored in another version differ in more than the version's name, so that each has to be converted.
    pub differs: bool,
}

/// How a resource gets its cache.
type Cached = fn(&Cacher, StorageConfig) -> Arc<CachedStorage>;

fn config(resource: &SharedResource) -> StorageConfig {
    let (restored, selected) = (resource.clone(), resource.clone());
    StorageConfig::new(resource.info().group_resource())
        .with_version(resource.info().version)
        .with_compression(resource.is_numerous())
        .with_index(resource.indexed_field())
        .with_decorate(move |object| restored.restore(object))
        .with_fields(resource.fields(), move |object, field| selected.field(object, field))
}

fn is_version_of(gvr: &GroupVersionResource, resource: &GroupResource) -> bool {
    gvr.resource == resource.resource && gvr.group == resource.group
}

impl Registry {
    pub fn new(env: Env, cacher: Arc<Cacher>, resources: Vec<&'static dyn Resource>) -> Arc<Self> {
        Arc::new(Self::with(env, cacher, resources, None))
    }

    /// The built-in resources as they were, read-only. [`Registry::serve`] adds the custom ones.
    pub fn at(&self, past: Arc<dyn PastState>) -> Self {
        Self::with(self.env.clone(), self.cacher.clone(), self.built_in.clone(), Some(past))
    }

    fn with(
        env: Env,
        cacher: Arc<Cacher>,
        built_in: Vec<&'static dyn Resource>,
        past: Option<Arc<dyn PastState>>,
    ) -> Self {
        let registry = Self { env, cacher, stores: RwLock::default(), built_in, past };
        for resource in &registry.built_in {
            registry.add(*resource);
        }
        registry
    }

    fn storage(&self, config: StorageConfig, cached: Cached) -> Arc<dyn Storage> {
        match &self.past {
            Some(past) => self.cacher.past(config, past.clone()),
            None => cached(&self.cacher, config),
        }
    }

    /// Serves a resource from now on; begins to fill its cache.
    pub fn add(&self, resource: impl Into<SharedResource>) -> Arc<ResourceStore> {
        let resource = resource.into();
        let stored = resource.conversion().and_then(|there| Some((self.by_resource(&there.resource)?, there)));
        let Some((store, there)) = stored else {
            let storage = self.storage(config(&resource), Cacher::storage);
            return self.insert(ResourceStore::new(self.env.clone(), resource, storage));
        };
        let (stored, version) = (store.storage().clone(), resource.info().gvk().api_version());
        let (convert, stored_as) = (there.convert, store.info());
        let storage = ConvertedStorage::new(stored, &there.api_version, &version, config(&resource), convert.clone());
        let siblings = vec![store.resource().clone(), resource.clone()];
        let serve = |resource: SharedResource, storage| {
            let store = ResourceStore::new(self.env.clone(), resource, storage);
            self.insert(store.with_versions(convert.clone()).with_siblings(siblings.clone(), stored_as))
        };
        serve(store.resource().clone(), store.storage().clone());
        serve(resource, Arc::new(storage.with_originals()))
    }

    fn insert(&self, store: ResourceStore) -> Arc<ResourceStore> {
        let (gvr, store) = (store.info().gvr(), Arc::new(store));
        self.stores.write().unwrap_or_else(PoisonError::into_inner).insert(gvr, store.clone());
        store
    }

    /// Serves a custom resource, in place of what was served of it before. Its watches are restarted.
    pub fn serve(&self, kind: CustomKind) {
        self.serve_from(kind, Cacher::replace);
    }

    /// As [`Registry::serve`], for a kind that reads its objects exactly as the one before it did. The cache stays, so
    /// its watches go on.
    pub fn serve_keeping_watches(&self, kind: CustomKind) {
        self.serve_from(kind, Cacher::storage);
    }

    fn serve_from(&self, kind: CustomKind, cached: Cached) {
        let (convert, versions) = (kind.convert.clone(), Arc::new(CustomVersions::new(kind)));
        let (stored, restoring) = (versions.stored.info(), versions.clone());
        let (resource, stored_version) = (stored.group_resource(), stored.gvk().api_version());
        let config_of_stored = config(&versions.stored).with_decorate(move |object| restoring.restore(object));
        let storage = self.storage(config_of_stored.with_storage_version(&stored_version).optional(), cached);
        let mut served = Vec::new();
        for (api_version, version) in versions.all.iter().filter(|(_, version)| version.is_served()) {
            let mut storage = storage.clone();
            if versions.needs_conversion() {
                let config = config(version).with_decorate(|_| {});
                storage =
                    Arc::new(ConvertedStorage::new(storage, &stored_version, api_version, config, versions.clone()));
            }
            let store = ResourceStore::new(self.env.clone(), version.clone(), storage).with_versions(convert.clone());
            served
                .push(self.insert(store.with_siblings(versions.all.values().cloned().collect(), stored)).info().gvr());
        }
        let mut stores = self.stores.write().unwrap_or_else(PoisonError::into_inner);
        stores.retain(|gvr, _| !is_version_of(gvr, &resource) || served.contains(gvr));
    }

    /// A kind of which no version is served, for work on its objects until `remove_all`.
    pub fn unserved(&self, stored: Arc<dyn Resource>) -> Arc<ResourceStore> {
        let stored = SharedResource::from(stored);
        let storage = self.cacher.replace(config(&stored).optional());
        Arc::new(ResourceStore::new(self.env.clone(), stored, storage))
    }

    /// Serves no version of a resource any longer; its objects stay in the store.
    pub fn remove_all(&self, resource: &GroupResource) {
        let mut stores = self.stores.write().unwrap_or_else(PoisonError::into_inner);
        stores.retain(|gvr, _| !is_version_of(gvr, resource));
        drop(stores);
        self.cacher.remove(resource);
    }

    /// A resource in any version that is served.
    pub fn by_resource(&self, resource: &GroupResource) -> Option<Arc<ResourceStore>> {
        let stores = self.stores.read().unwrap_or_else(PoisonError::into_inner);
        stores.iter().find(|(gvr, _)| is_version_of(gvr, resource)).map(|(_, store)| store.clone())
    }

    /// Serves a resource no longer; its objects stay in the store.
    pub fn remove(&self, gvr: &GroupVersionResource) {
        let removed = self.stores.write().unwrap_or_else(PoisonError::into_inner).remove(gvr);
        // Its versions share a cache.
        if removed.is_some() && self.by_resource(&gvr.group_resource()).is_none() {
            self.cacher.remove(&gvr.group_resource());
        }
    }

    pub fn get(&self, group: &str, version: &str, plural: &str) -> Option<Arc<ResourceStore>> {
        let gvr = GroupVersionResource::new(group, version, plural);
        self.stores.read().unwrap_or_else(PoisonError::into_inner).get(&gvr).cloned()
    }

    /// All of them, by group, version and plural.
    pub fn iter(&self) -> Vec<Arc<ResourceStore>> {
        self.stores.read().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    pub fn cacher(&self) -> &Arc<Cacher> {
        &self.cacher
    }

    /// The resources whose caches are not filled yet, as `deployments.apps`.
    pub fn unready(&self) -> Vec<String> {
        self.cacher.unfilled().iter().map(ToString::to_string).collect()
    }

    /// Waits until all caches are filled; false if that takes longer than `wait`.
    pub async fn ready(&self, wait: Duration) -> bool {
        let end = self.env.now() + wait;
        while !self.cacher.unfilled().is_empty() {
            if self.env.now() >= end {
                return false;
            }
            tokio::time::sleep(READY_POLL).await;
        }
        true
    }
}
