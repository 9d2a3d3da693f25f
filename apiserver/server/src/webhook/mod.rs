//! Webhooks: servers that users have configured to be asked before a write, and to convert objects. The webhooks of
//! operators, which authenticate and authorize users, are called in the same way.

mod admission;
mod asker;
pub mod authorities;
mod client;
mod configurations;
mod convert;
pub mod kubeconfig;
mod metrics;
mod review;
mod target;

use std::sync::Arc;

pub use admission::AdmissionInput;
pub use asker::Asker;
pub use client::{Client, Got};
use configurations::Configurations;
use keelstone_access::Lister;
pub use keelstone_access::admission::Rounds;
use keelstone_env::Env;
use keelstone_machinery::gvk::GroupResource;
use keelstone_metrics::Scrape;
use keelstone_storage::Cacher;
use metrics::Metrics;
pub use target::Target;

const GROUP: &str = "admissionregistration.k8s.io";

/// The webhooks that are configured, and the client that calls them.
pub struct Webhooks {
    env: Env,
    lister: Arc<dyn Lister>,
    client: Client,
    metrics: Metrics,
    mutating: Arc<Configurations>,
    validating: Arc<Configurations>,
}

impl Webhooks {
    /// Follows the configurations, whose resources have their caches already.
    pub fn new(env: &Env, cacher: &Arc<Cacher>, lister: &Arc<dyn Lister>) -> Self {
        let follow = |resource| Configurations::follow(cacher, &resource);
        let [mutating, validating] = resources().map(follow);
        Self {
            env: env.clone(),
            lister: lister.clone(),
            client: Client::new(env.clone(), lister.clone()),
            metrics: Metrics::default(),
            mutating,
            validating,
        }
    }

    /// Adds the metrics of the webhooks' calls, for `/metrics`.
    pub fn collect(&self, scrape: &mut Scrape) {
        self.metrics.collect(scrape);
    }
}

fn resources() -> [GroupResource; 2] {
    ["mutatingwebhookconfigurations", "validatingwebhookconfigurations"]
        .map(|resource| GroupResource { group: GROUP.into(), resource: resource.into() })
}
