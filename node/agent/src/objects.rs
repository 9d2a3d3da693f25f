//! The API objects that the node's pods need: a cache of the ConfigMaps and Secrets that they name, and
//! informers of the cluster's services, trust bundles and CSI drivers.

use std::{
    collections::BTreeMap,
    future::Future,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use k8s_openapi::{
    Resource,
    api::{
        certificates::v1::ClusterTrustBundle,
        core::v1::{ConfigMap, Secret, Service},
        storage::v1::CSIDriver,
    },
};
use keelstone_client::{Client, ClientResult, Informer, InformerOptions, Object, object_key};
use keelstone_env::{Backoff, Env};
use tokio::time::Instant;

use crate::constants::{FOLLOWED_WAIT_S_MAX, FORBIDDEN_PAUSE_MS, FORBIDDEN_TRIES_MAX, OBJECT_AGE_S_MAX};

/// How old a cached object may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Age {
    /// The API is asked now: a container that starts sees what was written before.
    New,
    /// So recent that running containers need not care.
    Recent,
}

pub struct Objects {
    env: Env,
    client: Client,
    config_maps: ObjectCache<ConfigMap>,
    secrets: ObjectCache<Secret>,
    /// Each informer is started by the first container that needs it.
    services: OnceLock<Informer<Service>>,
    trust_bundles: OnceLock<Informer<ClusterTrustBundle>>,
    storage_drivers: OnceLock<Informer<CSIDriver>>,
}

/// By namespace and name: when an object was read, and the object if it exists.
type ObjectCache<T> = Mutex<BTreeMap<String, (Instant, Option<Arc<T>>)>>;

impl Objects {
    pub fn new(env: &Env, client: &Client) -> Self {
        Self {
            env: env.clone(),
            client: client.clone(),
            config_maps: Mutex::default(),
            secrets: Mutex::default(),
            services: OnceLock::new(),
            trust_bundles: OnceLock::new(),
            storage_drivers: OnceLock::new(),
        }
    }

    /// The services of the cluster; `None` until their informer has synced.
    pub async fn services(&self) -> Option<Vec<Arc<Service>>> {
        self.followed(&self.services).await
    }

    /// The ClusterTrustBundles; `None` until their informer has synced.
    pub async fn trust_bundles(&self) -> Option<Vec<Arc<ClusterTrustBundle>>> {
        self.followed(&self.trust_bundles).await
    }

    /// The `CSIDriver` objects; `None` until their informer has synced.
    pub async fn storage_drivers(&self) -> Option<Vec<Arc<CSIDriver>>> {
        self.followed(&self.storage_drivers).await
    }

    async fn followed<T: Object + Resource>(&self, informer: &OnceLock<Informer<T>>) -> Option<Vec<Arc<T>>> {
        let options = InformerOptions { stale_start: true, ..InformerOptions::default() };
        let informer = informer.get_or_init(|| Informer::spawn(self.client.resource::<T>(), options));
        let listed = tokio::time::timeout(Duration::from_secs(FOLLOWED_WAIT_S_MAX), informer.wait_synced()).await;
        listed.ok().map(|()| informer.store().list())
    }

    /// # Errors
    /// If the API does not answer, or refuses.
    pub async fn config_map(&self, namespace: &str, name: &str, age: Age) -> ClientResult<Option<Arc<ConfigMap>>> {
        self.get(&self.config_maps, namespace, name, age).await
    }

    /// # Errors
    /// If the API does not answer, or refuses.
    pub async fn secret(&self, namespace: &str, name: &str, age: Age) -> ClientResult<Option<Arc<Secret>>> {
        self.get(&self.secrets, namespace, name, age).await
    }

    async fn get<T: Object + Resource>(
        &self,
        cache: &ObjectCache<T>,
        namespace: &str,
        name: &str,
        age: Age,
    ) -> ClientResult<Option<Arc<T>>> {
        let key = object_key(namespace, name);
        let now = self.env.now();
        {
            let mut cache = cache.lock().expect("no panic under this lock");
            // An object that no pod names any more is not asked for, and leaves the cache.
            cache.retain(|_, (at, _)| now.duration_since(*at) < Duration::from_secs(OBJECT_AGE_S_MAX));
            if let Some((_, object)) = cache.get(&key).filter(|_| age == Age::Recent) {
                return Ok(object.clone());
            }
        }
        let api = self.client.namespaced::<T>(namespace);
        let object = self.retry_forbidden(|| api.get_opt(name)).await?.map(Arc::new);
        cache.lock().expect("no panic under this lock").insert(key, (now, object.clone()));
        Ok(object)
    }

    /// Retries a request for a moment while it gets 403: the agent may know of a pod before the API server
    /// that it asks does, and a node may read only what its own pods name.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub async fn retry_forbidden<T, F: Future<Output = ClientResult<T>>>(
        &self,
        ask: impl Fn() -> F,
    ) -> ClientResult<T> {
        let mut backoff = Backoff::new(Duration::from_millis(FORBIDDEN_PAUSE_MS), Duration::MAX);
        for _ in 1..FORBIDDEN_TRIES_MAX {
            match ask().await {
                Err(error) if error.is_forbidden() => tokio::time::sleep(backoff.advance()).await,
                answered => return answered,
            }
        }
        ask().await
    }

    #[deprecated(since = "0.2.0", note = "use `retry_forbidden`")]
    pub async fn patiently<T, F: Future<Output = ClientResult<T>>>(&self, ask: impl Fn() -> F) -> ClientResult<T> {
        self.retry_forbidden(ask).await
    }
}
