use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::api::{
    core::v1::{Endpoints, Service},
    discovery::v1::EndpointSlice,
};
use keelstone_client::{Client, EventRecorder, Index, Object, Store, split_key};
use keelstone_runtime::{
    Action, Controller, Expectations, ReconcileError, Reconciler, SharedInformers, constants::CATCH_UP_RETRY_MS,
};

use super::plan::{MANAGER, is_mirrored, plan};
use crate::{
    constants::{CONTROLLER_WORKERS, ENDPOINTS_ADDRESSES_MAX},
    endpointslice::{
        plan::{MANAGED_BY_LABEL, Plan, SERVICE_LABEL},
        write_slices,
    },
};

const MIRRORS: &str = "mirrors";

/// Keeps the EndpointSlices of Endpoints that no controller has made.
pub struct EndpointSliceMirroring {
    client: Client,
    endpoints: Store<Endpoints>,
    services: Store<Service>,
    slices: Store<EndpointSlice>,
    expectations: Expectations,
    events: EventRecorder,
}

impl EndpointSliceMirroring {
    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let client = client.named("endpoint-slice-mirroring-controller");
        let slices = informers.store::<EndpointSlice>();
        slices.add_index(Index::new(MIRRORS, |slice: &EndpointSlice| mirrored_by(slice).into_iter().collect()));
        let this = Arc::new(Self {
            events: EventRecorder::new(&client, "endpoint-slice-mirroring-controller", ""),
            endpoints: informers.store(),
            services: informers.store(),
            slices,
            expectations: Expectations::new(client.env()),
            client,
        });
        Controller::new(this.client.env(), this.clone())
            .workers(CONTROLLER_WORKERS)
            .watch(&this.endpoints)
            .watch_mapped(&this.services, |service: &Service| vec![service.key()])
            .watch_mapped(&this.slices, |slice: &EndpointSlice| mirrored_by(slice).into_iter().collect())
    }

    /// The Endpoints are to be shown: they are there, and their Service leaves them to others.
    fn wanted(&self, key: &str) -> Option<Arc<Endpoints>> {
        let service = self.services.get(key)?;
        let has_selector =
            service.spec.as_ref().is_some_and(|spec| spec.selector.as_ref().is_some_and(|s| !s.is_empty()));
        self.endpoints
            .get(key)
            .filter(|endpoints| !has_selector && !endpoints.is_terminating() && is_mirrored(endpoints))
    }
}

/// The key of the Endpoints that the slice shows, if this controller manages it.
fn mirrored_by(slice: &EndpointSlice) -> Option<String> {
    let name = slice.label(SERVICE_LABEL).filter(|_| slice.label(MANAGED_BY_LABEL) == Some(MANAGER));
    name.map(|name| format!("{}/{name}", slice.namespace()))
}

#[async_trait]
impl Reconciler for EndpointSliceMirroring {
    fn name(&self) -> &'static str {
        "endpoint-slice-mirroring-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        if !self.expectations.caught_up(key, &self.client.resource::<EndpointSlice>(), &self.slices).await? {
            return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
        }
        let existing = self.slices.by_index(MIRRORS, key);
        let plan = match self.wanted(key) {
            Some(endpoints) => {
                let (plan, invalid, beyond) = plan(&endpoints, &existing);
                if invalid > 0 && !plan.is_empty() {
                    let message = format!("Skipped {invalid} invalid IP addresses when mirroring to EndpointSlices");
                    self.events.warning(&*endpoints, "InvalidIPAddress", message);
                }
                if beyond > 0 && !plan.is_empty() {
                    let message = format!(
                        "A max of {ENDPOINTS_ADDRESSES_MAX} addresses can be mirrored to EndpointSlices per Endpoints \
                         subset. {beyond} addresses were skipped"
                    );
                    self.events.warning(&*endpoints, "TooManyAddressesToMirror", message);
                }
                plan
            }
            None if existing.is_empty() => {
                self.expectations.forget(key);
                return Ok(Action::Done);
            }
            None => Plan { delete: existing, ..Plan::default() },
        };
        if plan.is_empty() {
            return Ok(Action::Done);
        }
        let api = self.client.namespaced::<EndpointSlice>(split_key(key).0);
        match write_slices(&api, &self.expectations, key, plan).await {
            Err(error) if !error.is_namespace_terminating() => Err(error.into()),
            _ => Ok(Action::Done),
        }
    }
}
