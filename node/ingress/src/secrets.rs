//! The Secrets that Ingresses name. The API server shows a proxy no others, so each has a watch of its own.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use k8s_openapi::api::core::v1::Secret;
use keelstone_client::{Client, Informer, InformerOptions, Store, split_key};
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;

pub struct Secrets {
    client: Client,
    /// By `namespace/name`, each with the task that follows it.
    watched: BTreeMap<String, (Store<Secret>, AbortOnDropHandle<()>)>,
    changed: Arc<Notify>,
}

impl Secrets {
    pub fn new(client: &Client) -> Self {
        Self { client: client.clone(), watched: BTreeMap::new(), changed: Arc::default() }
    }

    /// Follows these Secrets and no others.
    pub fn watch(&mut self, keys: &BTreeSet<&str>) {
        self.watched.retain(|key, _| keys.contains(key.as_str()));
        for key in keys {
            if !self.watched.contains_key(*key) {
                self.watched.insert((*key).to_owned(), self.spawn(key));
            }
        }
    }

    fn spawn(&self, key: &str) -> (Store<Secret>, AbortOnDropHandle<()>) {
        let (namespace, name) = split_key(key);
        // An Ingress may name anything.
        let name = name.replace('\\', "\\\\").replace(',', "\\,").replace('=', "\\=");
        let selector = InformerOptions::fields(format!("metadata.name={name},type=kubernetes.io/tls"));
        let informer = Informer::spawn(self.client.namespaced::<Secret>(namespace), selector);
        let (store, changed) = (informer.store().clone(), self.changed.clone());
        let task = self.client.env().spawn(async move {
            informer.wait_synced().await;
            let mut events = informer.store().subscribe();
            loop {
                events.next().await;
                changed.notify_one();
            }
        });
        (store, AbortOnDropHandle::new(task))
    }

    /// False until the API has said whether there is such a Secret.
    pub fn is_known(&self, key: &str) -> bool {
        self.watched.get(key).is_some_and(|(store, _)| store.has_synced())
    }

    pub fn get(&self, key: &str) -> Option<Arc<Secret>> {
        self.watched.get(key)?.0.get(key)
    }

    /// Waits until all are known.
    pub async fn wait_synced(&self) {
        for (store, _) in self.watched.values() {
            store.wait_synced().await;
        }
    }

    /// Waits until a Secret has become known or has changed. Cancel safe.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }
}
