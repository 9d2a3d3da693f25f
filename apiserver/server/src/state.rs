use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use keelstone_access::{
    Lister,
    admission::Admission,
    authn::Authenticator,
    authz::{Authorizer, Rbac},
};
use keelstone_env::{Env, TlsConnector};
use keelstone_registry::Registry;
use keelstone_storage::{Cacher, WriteKeys};
use keelstone_store_client::EtcdKv;
use tokio::{sync::watch, time::Instant};

use crate::{
    aggregation::Aggregation,
    allocate::Pools,
    audit::Audit,
    companions::{Companions, ControlPlane},
    config::ApiServerConfig,
    custom::Definitions,
    documents::Served,
    drain::Drain,
    flow::Flow,
    health::{self, LastFailures},
    history::History,
    memory::Memory,
    metrics::Metrics,
    perturb::Perturber,
    request_log::SlowRequests,
    required_caches::RequiredCaches,
    usage,
    webhook::{Client, Webhooks},
};

/// The state that all requests and loops of one API server share.
pub struct State {
    pub env: Env,
    pub config: ApiServerConfig,
    pub kv: Arc<dyn EtcdKv>,
    pub cacher: Arc<Cacher>,
    pub registry: Arc<Registry>,
    pub lister: Arc<dyn Lister>,
    pub authenticator: Authenticator,
    /// Authorizes requests.
    pub authorizer: Authorizer,
    pub rbac: Rbac,
    /// Calls the webhooks that the configuration names.
    pub client: Arc<Client>,
    pub admission: Admission,
    pub required_caches: RequiredCaches,
    pub webhooks: Webhooks,
    /// The aggregated APIs (APIServices).
    pub aggregation: Arc<Aggregation>,
    pub pools: Pools,
    /// The CustomResourceDefinitions.
    pub definitions: Definitions,
    /// The discovery and OpenAPI documents of all kinds.
    pub served: Served,
    pub history: History,
    pub metrics: Metrics,
    pub slow_requests: SlowRequests,
    pub last_failures: LastFailures,
    pub health_results: health::Results,
    pub tasks: health::Tasks,
    pub started: Instant,
    pub started_unix_s: i64,
    /// The program's flags, for `/flagz`.
    pub flags: OnceLock<BTreeMap<String, String>>,
    /// The memory limits of request bodies, and of responses that are not read yet.
    pub bodies: Memory,
    pub answers: Memory,
    pub flow: Arc<Flow>,
    /// Set by a plan of perturbation.
    pub perturber: Option<Arc<Perturber>>,
    pub audit: Option<Arc<Audit>>,
    /// The TLS client for kubelets; `None` without a client certificate for them.
    pub node_tls: watch::Sender<Option<Arc<dyn TlsConnector>>>,
    /// `false` if that client takes any certificate.
    pub verifies_nodes: AtomicBool,
    /// The resource usage of nodes and pods.
    pub usage: usage::Figures,
    /// The other components that run in this process.
    pub companions: OnceLock<Arc<dyn Companions>>,
    pub control_plane: OnceLock<Arc<dyn ControlPlane>>,
    /// Further parts of `/metrics`.
    pub reporters: std::sync::Mutex<Vec<Box<dyn Fn() -> String + Send>>>,
    /// See [`crate::cluster_uid`].
    pub cluster_uid: OnceLock<String>,
    /// True once the objects that must exist at the start have been seen to exist.
    pub bootstrapped: AtomicBool,
    /// The live masters by name, with the keys that each writes with if it tells them; empty until they are known.
    pub write_keys: watch::Sender<Vec<(String, Option<WriteKeys>)>>,
    pub drain: Drain,
    /// True once the server is to stop.
    pub stop: watch::Sender<bool>,
}

impl State {
    pub fn is_bootstrapped(&self) -> bool {
        self.bootstrapped.load(Ordering::Acquire)
    }

    pub fn is_stopping(&self) -> bool {
        self.drain.has_begun() || *self.stop.borrow()
    }
}
