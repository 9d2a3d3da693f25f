use std::sync::Arc;

use k8s_openapi::api::{
    core::v1::Secret,
    networking::v1::{Ingress, IngressClass},
};
use keelstone_client::{Client, Index, Informer, InformerOptions, Object, StoreEvent};
use keelstone_proxy::objects::Slice;

use crate::{backends::BY_SERVICE, objects::Service, routes::Routes, state::State};

/// All of the API's objects that matter here.
pub struct Cluster {
    pub ingresses: Informer<Ingress>,
    pub classes: Informer<IngressClass>,
    secrets: Informer<Secret>,
    pub services: Informer<Service>,
    pub slices: Informer<Slice>,
}

impl Cluster {
    /// Begins to follow them.
    pub fn new(client: &Client) -> Self {
        let all = InformerOptions::default;
        let slices = Informer::spawn(client.resource::<Slice>(), all());
        slices.store().add_index(Index::new(BY_SERVICE, |slice: &Slice| vec![slice.service_key()]));
        Self {
            ingresses: Informer::spawn(client.resource(), all()),
            classes: Informer::spawn(client.resource(), all()),
            secrets: Informer::spawn(client.resource(), InformerOptions::fields("type=kubernetes.io/tls")),
            services: Informer::spawn(client.resource(), all()),
            slices,
        }
    }

    /// Waits until all are known once.
    pub async fn wait_synced(&self) {
        tokio::join!(
            self.ingresses.wait_synced(),
            self.classes.wait_synced(),
            self.secrets.wait_synced(),
            self.services.wait_synced(),
            self.slices.wait_synced()
        );
    }

    /// Takes over what is known now.
    pub fn plan(&self, state: &State) {
        let routes = Routes::plan(&self.ingresses.store().list(), &self.classes.store().list());
        state.set_certificates(state.certificates().update(routes.certificates(), self.secrets.store()));
        state.set_routes(routes);
    }

    /// Takes over every change, for ever.
    pub async fn follow(&self, state: &Arc<State>) {
        let (mut ingresses, mut classes) = (self.ingresses.store().subscribe(), self.classes.store().subscribe());
        let mut secrets = self.secrets.store().subscribe();
        let (mut services, mut slices) = (self.services.store().subscribe(), self.slices.store().subscribe());
        let mut is_stale = true;
        loop {
            // Events that have come already are taken first: one plan covers all of them.
            tokio::select! {
                biased;
                _ = ingresses.next() => is_stale = true,
                _ = classes.next() => is_stale = true,
                _ = secrets.next() => is_stale = true,
                event = services.next() => forget(state, event, Service::key),
                event = slices.next() => forget(state, event, Slice::service_key),
                () = std::future::ready(()), if is_stale => {
                    self.plan(state);
                    is_stale = false;
                }
            }
        }
    }
}

fn forget<T>(state: &State, event: StoreEvent<T>, service: impl Fn(&T) -> String) {
    match event {
        StoreEvent::Added(object) | StoreEvent::Deleted(object) => state.backends.forget(&service(&object)),
        StoreEvent::Updated { old, new } => [old, new].iter().for_each(|o| state.backends.forget(&service(o))),
        StoreEvent::Resync => state.backends.forget_all(),
    }
}
