use std::sync::Arc;

use async_trait::async_trait;
use k8s_openapi::api::networking::v1::{IPAddress, ServiceCIDR};
use keelstone_client::{Client, ClientResult, Object, Patch, PatchOptions, Store};
use keelstone_machinery::meta;
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers};
use serde_json::{Value, json};

use super::plan::{FINALIZER, Step, plan};
use crate::common::clock;

/// Keeps ranges that are in use, and says which are.
pub struct ServiceCidrController {
    client: Client,
    ranges: Store<ServiceCIDR>,
    addresses: Store<IPAddress>,
}

impl ServiceCidrController {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("service-cidrs-controller");
        let (ranges, addresses) = (informers.store::<ServiceCIDR>(), informers.store::<IPAddress>());
        let env = client.env().clone();
        let this = Self { client, ranges: ranges.clone(), addresses: addresses.clone() };
        // An address or a range can be what another range waits for.
        let going = {
            let ranges = ranges.clone();
            move || {
                let all = ranges.list();
                all.iter().filter(|range| range.is_terminating()).map(|range| range.key()).collect::<Vec<_>>()
            }
        };
        let going_too = going.clone();
        Controller::new(&env, Arc::new(this))
            .watch(&ranges)
            .watch_mapped(&ranges, move |_: &ServiceCIDR| going())
            .watch_mapped(&addresses, move |_: &IPAddress| going_too())
    }

    async fn patch(&self, range: &ServiceCIDR, subresource: &str, change: Value) -> ClientResult<()> {
        let mut change = change;
        change["metadata"]["uid"] = range.uid().into();
        change["metadata"]["resourceVersion"] = range.resource_version().into();
        let (api, patch, options) =
            (self.client.resource::<ServiceCIDR>(), Patch::Merge(change), PatchOptions::default());
        let patched = match subresource {
            "" => api.patch(range.name(), &patch, &options).await,
            _ => api.patch_status(range.name(), &patch, &options).await,
        };
        match patched {
            Err(error) if !error.is_not_found() => Err(error),
            _ => Ok(()),
        }
    }

    fn condition(&self, is_ready: bool) -> Value {
        let (status, reason, message) = if is_ready {
            ("True", "", "Kubernetes Service CIDR is ready")
        } else {
            let text = "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new \
                        ServiceCIDR";
            ("False", "Terminating", text)
        };
        let now = meta::now_rfc3339(self.client.env().wall_now());
        json!({"type": "Ready", "status": status, "reason": reason, "message": message, "lastTransitionTime": now})
    }
}

#[async_trait]
impl Reconciler for ServiceCidrController {
    fn name(&self) -> &'static str {
        "service-cidrs-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let Some(range) = self.ranges.get(key) else { return Ok(Action::Done) };
        let all: Vec<ServiceCIDR> = self.ranges.list().iter().map(|range| (**range).clone()).collect();
        let used: Vec<_> = if range.is_terminating() {
            let services = self.addresses.list();
            let of_services = services.iter().filter(|address| is_of_service(address));
            of_services.filter_map(|address| address.name().parse().ok()).collect()
        } else {
            Vec::new()
        };
        let others = range.metadata.finalizers.iter().flatten().filter(|finalizer| *finalizer != FINALIZER);
        let others: Vec<&String> = others.collect();
        match plan(&range, &all, &used, clock::now(self.client.env())) {
            Step::Done => {}
            Step::Wait(rest) => return Ok(Action::Requeue(rest)),
            Step::Hold => {
                let finalizers: Vec<&str> = others.iter().map(|text| text.as_str()).chain([FINALIZER]).collect();
                self.patch(&range, "", json!({"metadata": {"finalizers": finalizers}})).await?;
            }
            Step::Release => self.patch(&range, "", json!({"metadata": {"finalizers": others}})).await?,
            Step::SetReady(is_ready) => {
                self.patch(&range, "status", json!({"status": {"conditions": [self.condition(is_ready)]}})).await?;
            }
        }
        Ok(Action::Done)
    }
}

fn is_of_service(address: &IPAddress) -> bool {
    let parent = &address.spec.parent_ref;
    parent.resource == "services" && parent.group.as_deref().unwrap_or_default().is_empty()
}
