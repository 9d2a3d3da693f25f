use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::{Endpoints, Node, Pod, Service};
use keelstone_client::{Client, ClientResult, DeleteOptions, Object, Store, split_key};
use keelstone_runtime::{
    Action, Controller, Expectations, ReconcileError, Reconciler, SharedInformers, constants::CATCH_UP_RETRY_MS,
};

use super::plan::{Plan, plan};
use crate::{
    common::{endpoints, selector, unreachable},
    constants::CONTROLLER_WORKERS,
};

/// Keeps the Endpoints of Services.
pub struct EndpointsController {
    client: Client,
    services: Store<Service>,
    pods: Store<Pod>,
    nodes: Store<Node>,
    endpoints: Store<Endpoints>,
    expectations: Expectations,
    /// By key, the uid of Endpoints that were written by hand and are known to have had a Service.
    by_hand: Mutex<BTreeMap<String, String>>,
}

impl EndpointsController {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("endpoint-controller");
        let (services, pods) = (informers.store::<Service>(), informers.store::<Pod>());
        let (nodes, all) = (informers.store::<Node>(), informers.store::<Endpoints>());
        let env = client.env().clone();
        let this = Self {
            services: services.clone(),
            pods: pods.clone(),
            nodes: nodes.clone(),
            endpoints: all.clone(),
            expectations: Expectations::new(&env),
            by_hand: Mutex::default(),
            client,
        };
        let of_pod = {
            let services = services.clone();
            move |pod: &Pod| endpoints::services_of(pod, &services)
        };
        Controller::new(&env, Arc::new(this))
            .workers(CONTROLLER_WORKERS)
            .watch(&services)
            .watch_gathered(&pods, of_pod)
            .watch_mapped(&nodes, unreachable::services_on(&pods, &services))
            .watch(&all)
    }

    fn by_hand(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.by_hand.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn had_service(&self, found: &Endpoints) -> bool {
        found.label("endpoints.kubernetes.io/managed-by") == Some("endpoint-controller")
            || self.by_hand().get(&found.key()).is_some_and(|uid| uid == found.uid())
    }

    /// Reads past the cache.
    async fn service_exists(&self, key: &str) -> ClientResult<bool> {
        let (namespace, name) = split_key(key);
        Ok(self.client.namespaced::<Service>(namespace).get_opt(name).await?.is_some())
    }

    /// Notes the Endpoints of a Service without a selector, so that they go with it.
    async fn note_by_hand(&self, key: &str) -> Result<Action, ReconcileError> {
        let Some(found) = self.endpoints.get(key) else {
            self.by_hand().remove(key);
            return Ok(Action::Done);
        };
        // The cache may show a Service that was deleted before these Endpoints were written for the next one.
        if !self.had_service(&found) && self.service_exists(key).await? {
            self.by_hand().insert(key.to_owned(), found.uid().to_owned());
        }
        Ok(Action::Done)
    }

    /// A Service is gone, and its Endpoints go too. Endpoints that are not known to have had a Service stay: they may
    /// be the record of an election, or wait for their Service.
    async fn service_gone(&self, key: &str) -> Result<Action, ReconcileError> {
        self.expectations.forget(key);
        if let Some(left) = self.endpoints.get(key).filter(|left| self.had_service(left)) {
            if self.service_exists(key).await? {
                return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
            }
            let (namespace, name) = split_key(key);
            match self.client.namespaced::<Endpoints>(namespace).delete(name, &DeleteOptions::uid(left.uid())).await {
                Err(error) if !error.is_not_found() => return Err(error.into()),
                _ => {}
            }
        }
        self.by_hand().remove(key);
        Ok(Action::Done)
    }
}

#[async_trait]
impl Reconciler for EndpointsController {
    fn name(&self) -> &'static str {
        "endpoint-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let (namespace, name) = split_key(key);
        let Some(service) = self.services.get_in(namespace, name) else { return self.service_gone(key).await };
        let Some(selector) = endpoints::selector_of(&service) else { return self.note_by_hand(key).await };
        let api = self.client.namespaced::<Endpoints>(namespace);
        if !self.expectations.caught_up(key, &api, &self.endpoints).await? {
            return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
        }
        let mut selected = self.pods.list_in(namespace);
        selected.retain(|pod| selector::matches(&selector, pod.metadata.labels.as_ref()));
        unreachable::avoid(&service, &mut selected, |node| unreachable::is_node(&self.nodes, node));
        let existing = self.endpoints.get(key);
        let result = match plan(&service, &selected, existing.as_deref()) {
            Plan::Nothing => return Ok(Action::Done),
            Plan::Create(new) => api.create(&new).await,
            Plan::Update(changed) => api.update(&changed).await,
        };
        self.expectations.wrote(key, &result);
        match result {
            Err(error) if !error.is_namespace_terminating() => Err(error.into()),
            _ => Ok(Action::Done),
        }
    }
}
