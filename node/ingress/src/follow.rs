use std::sync::Arc;

use k8s_openapi::api::networking::v1::{Ingress, IngressClass};
use keelstone_client::{Client, Index, Informer, InformerOptions, Object, StoreEvent};
use keelstone_proxy::{objects::Slice, warnings::Warnings};
use tokio::time::timeout;

use crate::{
    backends::BY_SERVICE, constants::SECRETS_WAIT, objects::Service, routes::Routes, secrets::Secrets, state::State,
};

/// The informers of the API objects that the proxy needs, but for Secrets.
pub struct Cluster {
    pub ingresses: Informer<Ingress>,
    pub classes: Informer<IngressClass>,
    pub services: Informer<Service>,
    pub slices: Informer<Slice>,
}

impl Cluster {
    /// Starts the informers.
    pub fn new(client: &Client) -> Self {
        let all = InformerOptions::default;
        let slices = Informer::spawn(client.resource::<Slice>(), all());
        slices.store().add_index(Index::new(BY_SERVICE, |slice: &Slice| vec![slice.service_key()]));
        Self {
            ingresses: Informer::spawn(client.resource(), all()),
            classes: Informer::spawn(client.resource(), all()),
            services: Informer::spawn(client.resource(), all()),
            slices,
        }
    }

    /// Waits until all informers have synced.
    pub async fn wait_synced(&self) {
        tokio::join!(
            self.ingresses.wait_synced(),
            self.classes.wait_synced(),
            self.services.wait_synced(),
            self.slices.wait_synced()
        );
    }

    /// Rebuilds the routes after every change, for ever.
    pub async fn follow(&self, planner: &mut Planner, state: &Arc<State>) {
        let (mut ingresses, mut classes) = (self.ingresses.store().subscribe(), self.classes.store().subscribe());
        let (mut services, mut slices) = (self.services.store().subscribe(), self.slices.store().subscribe());
        let mut is_stale = true;
        loop {
            // Events that have come already are taken first: one plan covers all of them.
            tokio::select! {
                biased;
                _ = ingresses.next() => is_stale = true,
                _ = classes.next() => is_stale = true,
                () = planner.secrets.changed() => is_stale = true,
                event = services.next() => forget(state, event, Service::key),
                event = slices.next() => forget(state, event, Slice::service_key),
                () = std::future::ready(()), if is_stale => {
                    planner.plan(self, state);
                    is_stale = false;
                }
            }
        }
    }
}

/// Turns Ingresses into routes, certificates and events.
pub struct Planner {
    secrets: Secrets,
    warnings: Warnings,
}

impl Planner {
    /// Makes the first plan, with its certificates.
    pub async fn start(client: &Client, node: &str, cluster: &Cluster, state: &State) -> Self {
        let mut planner =
            Self { secrets: Secrets::new(client), warnings: Warnings::new(client, "keelstone-ingress", node) };
        planner.plan(cluster, state);
        if timeout(SECRETS_WAIT, planner.secrets.wait_synced()).await.is_err() {
            tracing::warn!("some certificates cannot be read yet: their hosts are served without them");
        }
        planner.plan(cluster, state);
        planner
    }

    /// Rebuilds the routes and certificates from the informers' caches.
    fn plan(&mut self, cluster: &Cluster, state: &State) {
        let routes = Routes::plan(&cluster.ingresses.store().list(), &cluster.classes.store().list());
        self.secrets.watch(&routes.certificates().values().map(String::as_str).collect());
        self.warnings.replace(routes.warnings());
        state.set_certificates(state.certificates().update(routes.certificates(), &self.secrets));
        state.set_routes(routes);
    }
}

fn forget<T>(state: &State, event: StoreEvent<T>, service: impl Fn(&T) -> String) {
    match event {
        StoreEvent::Added(object) | StoreEvent::Deleted(object) => state.backends.forget(&service(&object)),
        StoreEvent::Updated { old, new } => [old, new].iter().for_each(|o| state.backends.forget(&service(o))),
        StoreEvent::Resync => state.backends.forget_all(),
    }
}
