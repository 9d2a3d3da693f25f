use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use k8s_openapi::api::{
    core::v1::{Node, Service},
    discovery::v1::EndpointSlice,
};
use keelstone_client::{Client, EventRecorder, Index, Object, Patch, PatchOptions, Store};
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers};
use serde_json::{Value, json};

use super::{
    LoadBalancerConfig,
    plan::{self, ANNOUNCED_BY},
};
use crate::{constants::SEEN_MS_MAX, endpointslice::plan::SERVICE_LABEL, node_reachability::plan::is_unreachable};

const NAME: &str = "load-balancer-controller";
/// Services by their addresses, by the node that announces them, and EndpointSlices by their Service.
const BY_ADDRESS: &str = "load-balancer-address";
const BY_ANNOUNCER: &str = "announcer";
const BY_SERVICE: &str = "load-balancer-service";
/// The announcer of a Service that has an address, but no node that announces it.
const NOBODY: &str = "";

/// Gives addresses to Services and chooses the nodes that announce them.
///
/// It works on one Service at a time, and goes on when the cache shows what was written: so no address is given twice. If a
/// write of an earlier leader comes late, the younger Service gets another address.
pub struct LoadBalancerController {
    client: Client,
    services: Store<Service>,
    nodes: Store<Node>,
    slices: Store<EndpointSlice>,
    events: EventRecorder,
    config: LoadBalancerConfig,
    refused: Refused,
}

/// Services without an address, and why: they are retried when any Service changes.
#[derive(Clone, Default)]
struct Refused(Arc<Mutex<BTreeMap<String, String>>>);

impl Refused {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LoadBalancerController {
    pub fn controller(client: &Client, informers: &SharedInformers, config: &LoadBalancerConfig) -> Controller {
        let client = client.named(NAME);
        let services = informers.store::<Service>();
        let (nodes, slices) = (informers.store::<Node>(), informers.store::<EndpointSlice>());
        services.add_index(Index::new(BY_ADDRESS, |service: &Service| {
            plan::given(service).iter().map(IpAddr::to_string).collect()
        }));
        let served = config.clone();
        services.add_index(Index::new(BY_ANNOUNCER, move |service: &Service| {
            let has_address = plan::is_served(service, &served) && !plan::given(service).is_empty();
            has_address.then(|| service.annotation(ANNOUNCED_BY).unwrap_or(NOBODY).to_owned()).into_iter().collect()
        }));
        slices.add_index(Index::new(BY_SERVICE, |slice: &EndpointSlice| service_of(slice).into_iter().collect()));
        let env = client.env().clone();
        let refused = Refused::default();
        let this = Self {
            events: EventRecorder::new(&client, NAME, ""),
            services: services.clone(),
            nodes: nodes.clone(),
            slices: slices.clone(),
            config: config.clone(),
            refused: refused.clone(),
            client,
        };
        let keys = |services: Vec<Arc<Service>>| services.into_iter().map(|service| service.key());
        let (all, by_node, of_slice) = (services.clone(), services.clone(), services.clone());
        Controller::new(&env, Arc::new(this))
            .watch(&services)
            .watch_mapped(&services, move |service: &Service| {
                let sharing =
                    plan::given(service).into_iter().flat_map(|a| keys(all.by_index(BY_ADDRESS, &a.to_string())));
                sharing.chain(refused.lock().keys().cloned()).collect()
            })
            .watch_mapped(&nodes, move |node: &Node| {
                let waiting =
                    if plan::can_announce(node) { by_node.by_index(BY_ANNOUNCER, NOBODY) } else { Vec::new() };
                keys(by_node.by_index(BY_ANNOUNCER, node.name())).chain(keys(waiting)).collect()
            })
            .watch_mapped(&slices, move |slice: &EndpointSlice| {
                let service =
                    service_of(slice).filter(|key| of_slice.get(key).is_some_and(|service| is_local(&service)));
                service.into_iter().collect()
            })
    }

    /// The node that is to announce a Service: where traffic must stay on the node, one with an endpoint.
    fn announcer(&self, service: &Service) -> Option<String> {
        let serving = is_local(service).then(|| self.serving(service)).filter(|nodes| !nodes.is_empty());
        let nodes = self.nodes.list();
        let serves = |node: &Node| serving.as_ref().is_none_or(|names| names.iter().any(|name| name == node.name()));
        let mut able: Vec<_> = nodes.iter().filter(|node| plan::can_announce(node) && serves(node)).collect();
        // An unreachable node may still be alive, so it is better than none.
        if !able.iter().all(|node| is_unreachable(node)) {
            able.retain(|node| !is_unreachable(node));
        }
        let load = |name| (name, self.services.by_index(BY_ANNOUNCER, name).len());
        let able: Vec<(&str, usize)> = able.into_iter().map(|node| load(node.name())).collect();
        plan::announcer(service.annotation(ANNOUNCED_BY), &able).map(str::to_owned)
    }

    /// The nodes with a ready endpoint of a Service.
    fn serving(&self, service: &Service) -> Vec<String> {
        let slices = self.slices.by_index(BY_SERVICE, &service.key());
        let endpoints = slices.iter().flat_map(|slice| slice.endpoints.iter().flatten());
        let ready = endpoints.filter(|e| e.conditions.as_ref().and_then(|conditions| conditions.ready) != Some(false));
        ready.filter_map(|endpoint| endpoint.node_name.clone()).collect()
    }

    fn addresses(&self, service: &Service) -> Vec<IpAddr> {
        let holder = |address: &IpAddr| {
            let mut others = self.services.by_index(BY_ADDRESS, &address.to_string());
            others.retain(|other| other.uid() != service.uid());
            others.into_iter().reduce(|one, other| if plan::is_older(&other, &one) { other } else { one })
        };
        match plan::addresses(service, &self.config.ranges, &holder) {
            Ok(addresses) => {
                self.refused.lock().remove(&service.key());
                addresses
            }
            Err(cause) => {
                let before = self.refused.lock().insert(service.key(), cause.clone());
                if before.as_ref() != Some(&cause) {
                    self.events.warning(service, "AllocationFailed", format!("No address for the Service: {cause}"));
                }
                Vec::new()
            }
        }
    }
}

fn is_local(service: &Service) -> bool {
    let policy = service.spec.as_ref().and_then(|spec| spec.external_traffic_policy.as_deref());
    policy == Some("Local")
}

fn service_of(slice: &EndpointSlice) -> Option<String> {
    slice.label(SERVICE_LABEL).map(|name| format!("{}/{name}", slice.namespace()))
}

#[async_trait]
impl Reconciler for LoadBalancerController {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let service = self.services.get(key);
        let Some(service) = service.filter(|s| plan::is_served(s, &self.config) && !s.is_terminating()) else {
            self.refused.lock().remove(key);
            return Ok(Action::Done);
        };
        let (addresses, had) = (self.addresses(&service), plan::given(&service));
        let announcer = if addresses.is_empty() { None } else { self.announcer(&service) };
        let moves = announcer.as_deref() != service.annotation(ANNOUNCED_BY);
        if addresses == had && !moves {
            return Ok(Action::Done);
        }
        let ingress: Vec<Value> =
            addresses.iter().map(|address| json!({"ip": address.to_string(), "ipMode": "VIP"})).collect();
        let patch = Patch::Merge(json!({
            "metadata": {
                "uid": service.uid(), "resourceVersion": service.resource_version(),
                "annotations": {ANNOUNCED_BY: announcer},
            },
            "status": {"loadBalancer": {"ingress": ingress}},
        }));
        let api = self.client.namespaced::<Service>(service.namespace());
        let written = match api.patch_status(service.name(), &patch, &PatchOptions::default()).await {
            Err(error) if error.is_not_found() => return Ok(Action::Done),
            written => written?,
        };
        if addresses != had && !addresses.is_empty() {
            let texts: Vec<String> = addresses.iter().map(IpAddr::to_string).collect();
            self.events.normal(&*service, "IPAllocated", format!("Assigned {} to the Service", texts.join(" and ")));
        }
        if let Some(node) = announcer.filter(|_| moves) {
            self.events.normal(&*service, "nodeAssigned", format!("Node {node} announces the Service's addresses"));
        }
        self.services.wait_for(written.resource_version(), Duration::from_millis(SEEN_MS_MAX)).await?;
        Ok(Action::Done)
    }
}
