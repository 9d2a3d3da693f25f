use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use keelstone_machinery::{meta, status::ApiResult};
use keelstone_registry::{DeleteOptions, ListParams, NoHook, Registry, ResourceStore, WriteRequest};
use serde_json::{Value, json};

use super::{Owner, pool::Claim};
use crate::constants::ALLOCATION_GRACE_S;

const MANAGED_BY: &str = "ipaddress.kubernetes.io/managed-by";
const MANAGER: &str = "ipallocator.k8s.io";
const FAMILY: &str = "ipaddress.kubernetes.io/ip-family";

/// The addresses of Services as objects of the API (IPAddress): everybody sees them, and can take one for something else.
///
/// The key of an allocation is taken before its object is made, and given back after it is gone: masters of earlier releases
/// know only the keys.
#[derive(Clone)]
pub struct Records(Arc<Registry>);

impl Records {
    pub fn new(registry: Arc<Registry>) -> Self {
        Self(registry)
    }

    /// `None` on a server that has no such kind.
    fn store(&self) -> Option<Arc<ResourceStore>> {
        self.0.get("networking.k8s.io", "v1", "ipaddresses")
    }

    /// Makes the object of an address, unless it is another's.
    ///
    /// # Errors
    /// The store's.
    pub async fn add(&self, address: &str, owner: &Owner) -> ApiResult<Claim> {
        let Some(store) = self.store() else { return Ok(Claim::Taken) };
        let parent = json!({"resource": "services", "namespace": owner.namespace, "name": owner.name});
        let family = if address.contains(':') { "IPv6" } else { "IPv4" };
        let object = json!({
            "metadata": {"name": address, "labels": {MANAGED_BY: MANAGER, FAMILY: family}}, "spec": {"parentRef": parent},
        });
        match store.create(&request(), "", object, &NoHook).await {
            Ok(_) => Ok(Claim::Taken),
            Err(error) if error.is_already_exists() => match store.get("", address, "").await {
                Ok(found) if !is_of(found.value(), owner) => Ok(Claim::HeldByOther),
                Err(error) if !error.is_not_found() => Err(error),
                _ => Ok(Claim::Taken),
            },
            Err(error) => Err(error),
        }
    }

    /// Removes the object of an address that its owner has given back.
    ///
    /// # Errors
    /// The store's.
    pub async fn remove(&self, address: &str, owner: &Owner) -> ApiResult<()> {
        let Some(store) = self.store() else { return Ok(()) };
        let found = match store.get("", address, "").await {
            Ok(found) if is_of(found.value(), owner) => found,
            Err(error) if !error.is_not_found() => return Err(error),
            _ => return Ok(()),
        };
        remove(&store, found.value()).await
    }

    /// Creates the missing objects for the addresses of Services, and removes the objects whose Service is gone.
    ///
    /// # Errors
    /// The store's.
    pub async fn repair(&self, used: &BTreeMap<String, Vec<Owner>>, now_unix_s: i64) -> ApiResult<()> {
        let Some(store) = self.store() else { return Ok(()) };
        let all = store.list("", &ListParams::default()).await?.objects;
        let there: BTreeSet<&str> = all.iter().map(|object| object.key()).collect();
        for (address, owners) in used.iter().filter(|(address, _)| !there.contains(address.as_str())) {
            for owner in owners {
                self.add(address, owner).await?;
            }
        }
        for object in all.iter().map(|object| object.value()) {
            let is_used = used.get(meta::name(object)).into_iter().flatten().any(|owner| is_of(object, owner));
            let created = meta::parse_rfc3339(meta::creation_timestamp(object)).map_or(0, |(seconds, _)| seconds);
            let is_old = now_unix_s - created >= ALLOCATION_GRACE_S;
            if meta::label(object, MANAGED_BY) == Some(MANAGER) && !is_used && is_old {
                remove(&store, object).await?;
            }
        }
        Ok(())
    }
}

async fn remove(store: &ResourceStore, object: &Value) -> ApiResult<()> {
    let options = DeleteOptions { precondition_uid: Some(meta::uid(object).to_owned()), ..DeleteOptions::default() };
    match store.delete(&request(), "", meta::name(object), &options, &NoHook).await {
        // Another object has its place by now.
        Err(error) if !error.is_not_found() && !error.is_conflict() => Err(error),
        _ => Ok(()),
    }
}

fn request() -> WriteRequest {
    WriteRequest { manager: "kube-apiserver".into(), ..WriteRequest::default() }
}

fn is_of(object: &Value, owner: &Owner) -> bool {
    let parent = &object["spec"]["parentRef"];
    parent["resource"] == "services"
        && parent["namespace"] == owner.namespace.as_str()
        && parent["name"] == owner.name.as_str()
}
