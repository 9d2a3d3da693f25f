//! Webhooks: servers that users have configured to be asked before a write, and to convert objects. The webhooks of
//! operators, which authenticate and authorize users, are called in the same way.

mod admission;
mod asker;
mod authorities;
mod client;
mod configurations;
mod convert;
mod figures;
pub mod kubeconfig;
mod review;
mod target;
mod versions;

use std::sync::{
    atomic::{AtomicBool, Ordering},
    Arc,
};

pub use admission::Asked;
pub use asker::Asker;
pub use client::Client;
use configurations::Configurations;
use figures::Figures;
pub use keelstone_access::admission::Rounds;
use keelstone_access::{admission::Request, Lister};
use keelstone_env::Env;
use keelstone_machinery::{gvk::GroupResource, status::ApiResult};
use keelstone_storage::Cacher;
pub use target::Target;
pub use versions::{Version, Versions};

use crate::constants::{WEBHOOKS_KNOWN_POLL, WEBHOOKS_KNOWN_WAIT};

const GROUP: &str = "admissionregistration.k8s.io";

/// The webhooks that are configured, and the client that calls them.
pub struct Webhooks {
    env: Env,
    lister: Arc<dyn Lister>,
    cacher: Arc<Cacher>,
    client: Client,
    figures: Figures,
    mutating: Arc<Configurations>,
    validating: Arc<Configurations>,
    /// The configurations have been read once.
    are_known: AtomicBool,
}

impl Webhooks {
    /// Follows the configurations, whose resources have their caches already.
    pub fn new(env: &Env, cacher: &Arc<Cacher>, lister: &Arc<dyn Lister>) -> Self {
        let follow = |resource| Configurations::follow(cacher, &resource);
        let [mutating, validating] = resources().map(follow);
        Self {
            env: env.clone(),
            lister: lister.clone(),
            cacher: cacher.clone(),
            client: Client::new(env.clone(), lister.clone()),
            figures: Figures::default(),
            mutating,
            validating,
            are_known: AtomicBool::new(false),
        }
    }

    /// Writes the metrics of the webhooks' calls, for `/metrics`.
    pub fn render(&self, out: &mut String) {
        self.figures.render(out);
    }

    /// A server that has just started waits until it knows which webhooks to ask.
    ///
    /// # Errors
    /// 403 if that takes too long.
    async fn known(&self, request: &Request) -> ApiResult<()> {
        let end = self.env.now() + WEBHOOKS_KNOWN_WAIT;
        while !self.are_known.load(Ordering::Relaxed) {
            let unfilled = self.cacher.unfilled();
            if !resources().iter().any(|resource| unfilled.contains(resource)) {
                self.are_known.store(true, Ordering::Relaxed);
            } else if self.env.now() >= end {
                return Err(request.forbidden("not yet ready to handle request"));
            } else {
                tokio::time::sleep(WEBHOOKS_KNOWN_POLL).await;
            }
        }
        Ok(())
    }
}

fn resources() -> [GroupResource; 2] {
    ["mutatingwebhookconfigurations", "validatingwebhookconfigurations"]
        .map(|resource| GroupResource { group: GROUP.into(), resource: resource.into() })
}
