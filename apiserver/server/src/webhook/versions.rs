use std::sync::Arc;

use keelstone_access::admission::Request;
use keelstone_machinery::{
    gvk::{GroupVersionKind, GroupVersionResource},
    status::{ApiResult, ApiStatus},
};
use keelstone_registry::{Registry, ResourceStore};
use serde_json::Value;

/// A resource in one of its versions, and what its objects are called there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    pub resource: GroupVersionResource,
    pub kind: GroupVersionKind,
}

/// The versions in which a request can be seen.
pub struct Versions {
    store: Arc<ResourceStore>,
    pub own: Version,
    pub others: Vec<Version>,
}

impl Versions {
    pub fn of(request: &Request, store: &Arc<ResourceStore>, registry: &Registry) -> Self {
        let own = Version { resource: request.group_version_resource(), kind: request.kind.clone() };
        let mut others = Vec::new();
        if store.resource().schema().is_custom() {
            let stores = registry.iter();
            let infos = stores.iter().map(|store| store.info());
            let is_other = |version: &str| version != own.resource.version;
            for info in
                infos.filter(|i| i.group == request.group && i.plural == request.resource && is_other(i.version))
            {
                // A Scale is the same for all of them.
                let kind = if own.kind.group == info.group { info.gvk() } else { own.kind.clone() };
                others.push(Version { resource: info.gvr(), kind });
            }
        }
        Self { store: store.clone(), own, others }
    }

    /// An object in another of the versions; `None` if it is the same there.
    ///
    /// # Errors
    /// The error of the conversion.
    pub async fn convert(&self, object: Option<&Value>, from: &Version, to: &Version) -> ApiResult<Option<Value>> {
        let Some(object) = object.filter(|_| from.kind != to.kind) else { return Ok(None) };
        let converted = self.store.convert(vec![object.clone()], &to.kind.api_version()).await?;
        converted.into_iter().next().map(Some).ok_or_else(|| ApiStatus::internal("the conversion returned no object"))
    }
}
