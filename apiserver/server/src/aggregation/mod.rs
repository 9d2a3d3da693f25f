//! API servers of others, such as that of metrics: an APIService says which group version they serve. Requests for it are passed
//! on to them, with the user's name.

mod authentication;
mod availability;
mod forward;
mod own;
mod remote;

pub use own::group_priority;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock},
};

use keelstone_access::User;
use keelstone_machinery::gvk::GroupResource;
use keelstone_metrics::Scrape;
use keelstone_storage::Cacher;
use remote::Remote;
use serde_json::Value;
use tokio::{sync::watch, time::sleep};

use crate::{bootstrap::ApiCaller, constants::AVAILABILITY_INTERVAL, local::LocalService, state::State};

const GROUP: &str = "apiregistration.k8s.io";
const SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";

/// The group versions that others serve, as the watch cache has them.
#[derive(Default)]
pub struct Aggregation {
    by_name: RwLock<BTreeMap<String, Arc<Remote>>>,
    /// By the name of an APIService that has been checked.
    outages: Mutex<BTreeMap<String, Outages>>,
}

#[derive(Default)]
struct Outages {
    is_unavailable: bool,
    /// How often it has become unavailable, by the reason.
    begun: BTreeMap<&'static str, u64>,
}

impl Aggregation {
    /// Follows the APIServices, which have their cache already.
    pub fn new(cacher: &Cacher) -> Arc<Self> {
        let own = Arc::new(Self::default());
        let told = own.clone();
        let resource = GroupResource { group: GROUP.into(), resource: "apiservices".into() };
        cacher.observe(&resource, Arc::new(move |name, new| told.take(name, new)));
        own
    }

    fn take(&self, name: &str, service: Option<&Value>) {
        let mut by_name = self.by_name.write().unwrap_or_else(PoisonError::into_inner);
        match service.and_then(Remote::read) {
            Some(remote) => drop(by_name.insert(name.to_owned(), Arc::new(remote))),
            None => drop((by_name.remove(name), self.outages().remove(name))),
        }
    }

    fn outages(&self) -> MutexGuard<'_, BTreeMap<String, Outages>> {
        self.outages.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes a check of an APIService, with the reason if it has failed.
    fn note_check(&self, name: &str, failure: Option<&'static str>) {
        // It may have been deleted during the check.
        let by_name = self.by_name.read().unwrap_or_else(PoisonError::into_inner);
        if !by_name.contains_key(name) {
            return;
        }
        let mut all = self.outages();
        let outages = all.entry(name.to_owned()).or_default();
        if let (Some(reason), false) = (failure, outages.is_unavailable) {
            *outages.begun.entry(reason).or_default() += 1;
        }
        outages.is_unavailable = failure.is_some();
    }

    pub fn collect(&self, scrape: &mut Scrape) {
        for (name, outages) in self.outages().iter() {
            let now = scrape.gauge("aggregator_unavailable_apiservice", "Whether an APIService is unavailable.");
            now.sample(&[("name", name)], outages.is_unavailable);
            let begun = scrape.counter(
                "aggregator_unavailable_apiservice_total",
                "Number of times that an APIService became unavailable.",
            );
            outages
                .begun
                .iter()
                .for_each(|(reason, count)| begun.sample(&[("name", name), ("reason", reason)], *count));
        }
    }

    /// The remote server that serves this path, or has the OpenAPI document for it, instead of this server.
    pub fn find(&self, path: &str) -> Option<Arc<Remote>> {
        let by_name = self.by_name.read().unwrap_or_else(PoisonError::into_inner);
        if by_name.is_empty() {
            return None;
        }
        let path = path.strip_prefix("/openapi/v3").unwrap_or(path);
        let mut parts = path.strip_prefix("/apis/")?.split('/');
        let (group, version) = (parts.next()?, parts.next()?);
        by_name.get(&format!("{version}.{group}")).cloned()
    }
}

pub use forward::forward;

/// Keeps what others' API servers need to know, the APIServices of this server's own group versions, and whether the others
/// are well, until `stop` says true.
pub async fn run(state: Arc<State>, mut stop: watch::Receiver<bool>) {
    let caller = ApiCaller::new(LocalService::new(state.clone(), User::api_server()));
    let work = async {
        let mut lists = availability::Lists::default();
        loop {
            if state.is_bootstrapped() {
                if let Err(error) = own::register(&state, &caller).await {
                    tracing::info!(%error, "failed to write the local APIServices; will retry");
                }
                availability::check(&state, &caller, &mut lists).await;
            }
            sleep(AVAILABILITY_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        _ = stop.wait_for(|stopping| *stopping) => {}
        () = authentication::keep_published(&state, &caller) => {}
        () = work => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn paths_lead_to_who_serves_their_group_version() {
        let aggregation = Aggregation::default();
        let service = json!({"namespace": "n", "name": "s"});
        let spec = json!({"group": "g.example", "version": "v1", "service": service});
        aggregation.take("v1.g.example", Some(&json!({"metadata": {"name": "v1.g.example"}, "spec": spec})));
        aggregation.take("v1.apps", Some(&json!({"spec": {"group": "apps", "version": "v1"}})));
        let found = |path: &str| aggregation.find(path).is_some();
        for path in ["/apis/g.example/v1", "/apis/g.example/v1/namespaces/a/things/b", "/openapi/v3/apis/g.example/v1"]
        {
            assert!(found(path), "{path}");
        }
        for path in ["/apis", "/apis/g.example", "/apis/g.example/v2/x", "/apis/apps/v1/deployments", "/api/v1"] {
            assert!(!found(path), "{path}");
        }
        aggregation.take("v1.g.example", None);
        assert!(!found("/apis/g.example/v1"));
    }
}
