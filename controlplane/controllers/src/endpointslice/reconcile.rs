use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::api::{
    core::v1::{Node, Pod, Service},
    discovery::v1::EndpointSlice,
};
use keelstone_client::{Api, Client, ClientResult, DeleteOptions, EventRecorder, Index, Object, Store, split_key};
use keelstone_env::fault::{self, Point};
use keelstone_runtime::{
    Action, Controller, Expectations, ReconcileError, Reconciler, SharedInformers, constants::CATCH_UP_RETRY_MS,
};

use super::{
    plan::{self, MANAGED_BY_LABEL, MANAGER, Plan, SERVICE_LABEL, ZONE_LABEL},
    topology,
};
use crate::{
    common::{endpoints, selector, unreachable},
    constants::{CONTROLLER_WORKERS, TOPOLOGY_RECHECK_S},
};

const BY_SERVICE: &str = "service";

/// Keeps the EndpointSlices of Services.
pub struct EndpointSliceController {
    client: Client,
    services: Store<Service>,
    pods: Store<Pod>,
    nodes: Store<Node>,
    slices: Store<EndpointSlice>,
    expectations: Expectations,
    events: EventRecorder,
}

impl EndpointSliceController {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("endpoint-slice-controller");
        let services = informers.store::<Service>();
        let pods = informers.store::<Pod>();
        let slices = informers.store::<EndpointSlice>();
        slices.add_index(Index::new(BY_SERVICE, |slice: &EndpointSlice| service_of(slice).into_iter().collect()));
        let nodes = informers.store::<Node>();
        let env = client.env().clone();
        let this = Self {
            events: EventRecorder::new(&client, "endpoint-slice-controller", ""),
            services: services.clone(),
            pods: pods.clone(),
            slices: slices.clone(),
            expectations: Expectations::new(&env),
            nodes: nodes.clone(),
            client,
        };
        let of_pod = {
            let services = services.clone();
            move |pod: &Pod| endpoints::services_of(pod, &services)
        };
        let of_zone = endpoints::services_on(&pods, &services, |node| node.label(ZONE_LABEL).is_some());
        Controller::new(&env, Arc::new(this))
            .workers(CONTROLLER_WORKERS)
            .watch(&services)
            .watch_gathered(&pods, of_pod)
            .watch_changes(&nodes, |old, new| old.label(ZONE_LABEL) != new.label(ZONE_LABEL), of_zone)
            .watch_mapped(&nodes, unreachable::services_on(&pods, &services))
            .watch_mapped(&slices, |slice: &EndpointSlice| service_of(slice).into_iter().collect())
    }
}

/// Writes what is planned, and notes what the cache has to show before the next reconcile.
///
/// # Errors
/// The first error of the API.
pub async fn write_slices(
    api: &Api<EndpointSlice>,
    expectations: &Expectations,
    key: &str,
    plan: Plan,
) -> ClientResult<()> {
    fault::pause(Point::EndpointsWrite).await;
    for slice in &plan.create {
        let result = api.create(slice).await;
        expectations.wrote(key, &result);
        result?;
    }
    for slice in &plan.update {
        let result = api.update(slice).await;
        expectations.wrote(key, &result);
        result?;
    }
    for slice in &plan.delete {
        let result = api.delete(slice.name(), &DeleteOptions::uid(slice.uid())).await;
        expectations.deleted(key, &**slice, &result);
        match result {
            Err(error) if !error.is_not_found() => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// The key of the Service whose slice this is, if this controller manages it.
fn service_of(slice: &EndpointSlice) -> Option<String> {
    if slice.label(MANAGED_BY_LABEL) != Some(MANAGER) {
        return None;
    }
    slice.label(SERVICE_LABEL).map(|name| format!("{}/{name}", slice.namespace()))
}

#[async_trait]
impl Reconciler for EndpointSliceController {
    fn name(&self) -> &'static str {
        "endpoint-slice-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let (namespace, name) = split_key(key);
        // The slices of a Service that is gone go with it: they are its dependents.
        let Some(service) = self.services.get_in(namespace, name) else {
            self.expectations.forget(key);
            return Ok(Action::Done);
        };
        let Some(selector) = endpoints::selector_of(&service) else { return Ok(Action::Done) };
        if !self.expectations.caught_up(key, &self.client.resource::<EndpointSlice>(), &self.slices).await? {
            return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
        }
        let mut selected = self.pods.list_in(namespace);
        selected.retain(|pod| selector::matches(&selector, pod.metadata.labels.as_ref()));
        unreachable::avoid(&service, &mut selected, |node| unreachable::is_node(&self.nodes, node));
        let existing = self.slices.by_index(BY_SERVICE, key);
        let cpu = topology::is_auto(&service).then(|| topology::cpu_by_zone(&self.nodes.list()).unwrap_or_default());
        let zone = |node: &str| plan::zone_of(&self.nodes, node);
        let plan = plan::plan_with_topology(&service, &selected, &existing, zone, cpu.as_ref());
        let api = self.client.namespaced::<EndpointSlice>(namespace);
        match write_slices(&api, &self.expectations, key, plan).await {
            Ok(()) if cpu.is_some() => Ok(Action::Requeue(Duration::from_secs(TOPOLOGY_RECHECK_S))),
            Ok(()) => Ok(Action::Done),
            Err(error) if error.is_namespace_terminating() => Ok(Action::Done),
            Err(error) => {
                if !error.is_conflict() && !error.is_outcome_unknown() && !error.is_not_leader() {
                    let text = format!("Error updating Endpoint Slices for Service {key}: {error}");
                    self.events.warning(&*service, "FailedToUpdateEndpointSlices", text);
                }
                Err(error.into())
            }
        }
    }
}
