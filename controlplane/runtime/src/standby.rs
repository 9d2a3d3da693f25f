//! Caches that a candidate keeps warm, so that it need not list a large cluster when it takes over.

use k8s_openapi::api::core::v1::{Node, Pod};
use keelstone_client::{Client, Leadership};
use keelstone_env::bug::{self, Bug};

use crate::{SharedInformers, trim::trim_pod};

/// Informers of pods and nodes that outlive terms. The pods lack the parts that only nodes read. Cheap to clone.
#[derive(Clone)]
pub struct Standby(SharedInformers);

impl Standby {
    pub fn start(client: &Client) -> Self {
        let informers = SharedInformers::new(&client.transforming(trim_pod));
        informers.store::<Pod>();
        informers.store::<Node>();
        Self(informers.fork(client))
    }

    /// The same warm informers for another candidate, which starts its further informers with `client`.
    #[must_use]
    pub fn shared_with(&self, client: &Client) -> Self {
        Self(self.0.fork(client))
    }

    /// The informers of a term, once the warm ones show all that was written before the term began. All others start
    /// with the term, by lists that a quorum confirms.
    pub async fn promote(&self, leadership: &Leadership) -> SharedInformers {
        if !bug::planted(Bug::EarlyStandby) {
            let (pods, nodes, version) = (self.0.store::<Pod>(), self.0.store::<Node>(), leadership.first_version());
            tokio::join!(pods.catch_up(version), nodes.catch_up(version));
        }
        self.0.fork(self.0.client())
    }
}
