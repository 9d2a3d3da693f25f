//! The served API, as one snapshot: discovery and the OpenAPI documents. It is rebuilt when kinds come or go,
//! reusing the documents that have not changed.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};

use keelstone_machinery::ResourceInfo;
use keelstone_registry::{Registry, SharedResource};

use crate::{
    discovery::{Discovery, Other, StoredAs},
    openapi::OpenApi,
    virtual_resources::VIRTUAL,
};

/// A resource that discovery shows.
#[derive(Clone)]
pub struct Shown {
    pub info: &'static ResourceInfo,
    /// `None` for a virtual resource, such as a review, which is not stored.
    pub resource: Option<SharedResource>,
}

impl Shown {
    /// True if its documents are the same.
    pub fn is(&self, other: &Self) -> bool {
        let same = match (&self.resource, &other.resource) {
            (Some(one), Some(other)) => std::ptr::addr_eq(&**one, &**other),
            (one, other) => one.is_none() == other.is_none(),
        };
        same && std::ptr::eq(self.info, other.info)
    }
}

/// Everything that tells clients what is served.
pub struct Documents {
    resources: Vec<&'static ResourceInfo>,
    stored_as: StoredAs,
    built_in_groups: BTreeSet<&'static str>,
    others: Vec<Other>,
    address: String,
    discovery: OnceLock<Discovery>,
    pub openapi: OpenApi,
}

impl Documents {
    /// Made at the first call: a chart installs hundreds of kinds before a client asks.
    pub fn discovery(&self) -> &Discovery {
        self.discovery.get_or_init(|| Discovery::new(&self.resources, &self.stored_as, &self.others, &self.address))
    }

    pub fn is_built_in(&self, group: &str) -> bool {
        self.built_in_groups.contains(group)
    }
}

/// The newest documents.
pub struct Served {
    newest: RwLock<Arc<Documents>>,
    /// The group versions that other API servers serve. Held while the documents are made anew, so that the last ones
    /// are the newest.
    others: Mutex<Vec<Other>>,
}

impl Served {
    /// `address` is what `/api` names as the server's address (`host:port`).
    pub fn new(registry: &Registry, address: &str) -> Self {
        let documents = documents(registry, address, &[], None);
        Self { newest: RwLock::new(Arc::new(documents)), others: Mutex::default() }
    }

    pub fn newest(&self) -> Arc<Documents> {
        self.newest.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Rebuilds the documents from the registry.
    pub fn renew(&self, registry: &Registry) {
        let others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        self.make(registry, &others);
    }

    /// Rebuilds the documents if the aggregated APIs have changed.
    pub fn join(&self, registry: &Registry, others: Vec<Other>) {
        let mut known = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        if *known != others {
            *known = others;
            self.make(registry, &known);
        }
    }

    fn make(&self, registry: &Registry, others: &[Other]) {
        let before = self.newest();
        let documents = documents(registry, &before.address, others, Some(&before.openapi));
        *self.newest.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(documents);
    }
}

fn documents(registry: &Registry, address: &str, others: &[Other], before: Option<&OpenApi>) -> Documents {
    let stores = registry.iter();
    let stored = stores.iter().map(|store| Shown { info: store.info(), resource: Some(store.resource().clone()) });
    let shown: Vec<Shown> = stored.chain(VIRTUAL.iter().map(|info| Shown { info, resource: None })).collect();
    let built_in = shown.iter().filter(|shown| !shown.resource.as_ref().is_some_and(SharedResource::is_custom));
    Documents {
        resources: shown.iter().map(|shown| shown.info).collect(),
        stored_as: stores.iter().map(|store| ((store.info().group, store.info().plural), store.stored_as())).collect(),
        built_in_groups: built_in.map(|shown| shown.info.group).collect(),
        others: others.to_vec(),
        address: address.to_owned(),
        discovery: OnceLock::new(),
        openapi: OpenApi::new(shown, others, before),
    }
}
