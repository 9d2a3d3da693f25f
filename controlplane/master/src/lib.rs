//! One master put together: a member of the store, an API server on it, and the scheduler and controllers,
//! which reach the API over the network, at any master, and act only while they lead.
//!
//! The binary and the simulation start masters through this crate, so that both run the same code.

mod shutdown;

use std::{future::Future, sync::Arc, time::Duration};

use keelstone_apiserver::{ApiServer, ApiServerConfig, Companions, RunningApiServer};
use keelstone_client::{CancellationToken, Client, ClusterPin, LeaderConfig, SharedObjects, TcpOptions};
use keelstone_controllers::ControllersConfig;
use keelstone_engine::Engine;
use keelstone_env::{ClientTls, Env};
use keelstone_runtime::{run_part, LeaderContext, Parts};
use keelstone_scheduler::SchedulerConfig;
use keelstone_store_server::{RunningStore, StoreConfig, StoreServer};
use tokio::task::JoinHandle;

/// The time that a candidate which is not at the store's leader waits before it stands for election, so that all
/// leading parts begin on one master.
const AWAY_FROM_LEADER_PAUSE: Duration = Duration::from_millis(1_500);
/// The leading parts, by the names of their leases.
const SCHEDULER: &str = "kube-scheduler";
const CONTROLLERS: &str = "kube-controller-manager";

#[derive(Debug, thiserror::Error)]
pub enum MasterError {
    #[error("the store: {0}")]
    Store(#[from] keelstone_store_server::StoreError),
    #[error("the API server: {0}")]
    Api(#[from] keelstone_apiserver::StartError),
    #[error("a client's certificate: {0}")]
    Tls(#[from] std::io::Error),
}

/// When one candidate takes over from another.
#[derive(Clone, Debug)]
pub struct Election {
    pub lease_s: u32,
    pub renew_deadline: Duration,
    pub retry_period: Duration,
}

impl Default for Election {
    fn default() -> Self {
        Self { lease_s: 15, renew_deadline: Duration::from_secs(10), retry_period: Duration::from_secs(2) }
    }
}

/// The settings that a master is started with.
pub struct MasterConfig {
    pub store: StoreConfig,
    pub api: ApiServerConfig,
    /// All masters' API servers as `host:port`, this one's first.
    pub masters: Vec<String>,
    /// How the scheduler and the controllers show themselves; `None`: plaintext.
    pub scheduler_tls: Option<ClientTls>,
    pub controllers_tls: Option<ClientTls>,
    pub election: Election,
    pub scheduler: SchedulerConfig,
    pub controllers: ControllersConfig,
}

/// A master at work. Dropping it does not stop it: [`Master::shutdown`] does.
pub struct Master {
    store: RunningStore,
    api: RunningApiServer,
    stop: CancellationToken,
    parts: Vec<JoinHandle<()>>,
}

impl Master {
    /// Starts all parts; returns once connections are accepted.
    ///
    /// # Errors
    /// An address, key or folder that cannot be used.
    pub async fn start(env: Env, config: MasterConfig, engine: Arc<dyn Engine>) -> Result<Self, MasterError> {
        let store = StoreServer::start(env.clone(), config.store.clone(), engine).await?;
        Self::start_on(env, config, store).await
    }

    /// Starts a master on a member that the caller has started with `config.store`, for example on threads of its own.
    ///
    /// # Errors
    /// An address or key that cannot be used.
    pub async fn start_on(env: Env, config: MasterConfig, store: RunningStore) -> Result<Self, MasterError> {
        let name = config.api.name.clone();
        let api = ApiServer::start(env.clone(), config.api, store.kv()).await?;
        let stop = CancellationToken::new();
        let parts = Parts::new(&env);
        api.accompany(Arc::new(LeadingParts(parts.clone())));
        let cluster = ClusterPin::default();
        let candidate = Candidate {
            env: env.clone(),
            name,
            stop: stop.clone(),
            election: config.election,
            parts,
            api: &api,
            cluster: cluster.clone(),
        };
        let objects = SharedObjects::default();
        let component = |tls, name| {
            let options = TcpOptions { tls, cluster: cluster.clone(), ..TcpOptions::new(config.masters.clone()) };
            Client::tcp(&env, options).map(|client| client.named(name).sharing(&objects))
        };
        let scheduler_client = component(config.scheduler_tls, SCHEDULER)?;
        let controllers_client = component(config.controllers_tls, CONTROLLERS)?;
        let (scheduler, controllers) = (config.scheduler, config.controllers);
        let parts = vec![
            candidate.stand(SCHEDULER, &store, scheduler_client, move |context| {
                keelstone_scheduler::run(context, scheduler.clone())
            }),
            candidate.stand(CONTROLLERS, &store, controllers_client, move |context| {
                keelstone_controllers::run(context, controllers.clone())
            }),
        ];
        Ok(Self { store, api, stop, parts })
    }

    pub fn store(&self) -> &RunningStore {
        &self.store
    }

    pub fn api(&self) -> &RunningApiServer {
        &self.api
    }

    /// Sets the `cluster` of a client beside this master to the master's own. The client waits for that.
    pub fn pin(&self, cluster: ClusterPin) -> impl Future<Output = ()> + Send + 'static {
        pin(&self.api, cluster)
    }
}

/// Sets `cluster` to that of this master once `api` knows it, and not to that of whichever master answers first.
fn pin(api: &RunningApiServer, cluster: ClusterPin) -> impl Future<Output = ()> + Send + 'static {
    let uid = api.cluster_uid();
    async move {
        if let Some(uid) = uid.await {
            cluster.set(&uid);
        }
    }
}

/// The health checks and metrics that this master's API server reports for the parts beside it.
struct LeadingParts(Parts);

impl Companions for LeadingParts {
    fn checks(&self) -> Vec<(&'static str, Result<(), String>)> {
        [SCHEDULER, CONTROLLERS].map(|name| (name, self.0.failure(name).map_or(Ok(()), Err))).to_vec()
    }

    fn metrics(&self) -> String {
        self.0.render()
    }
}

struct Candidate<'a> {
    env: Env,
    name: String,
    stop: CancellationToken,
    election: Election,
    parts: Parts,
    api: &'a RunningApiServer,
    cluster: ClusterPin,
}

impl Candidate<'_> {
    /// Runs `work` whenever this master holds the lease of that name in kube-system.
    fn stand<W, F>(&self, lease: &str, store: &RunningStore, client: Client, work: W) -> JoinHandle<()>
    where
        W: FnMut(LeaderContext) -> F + Send + 'static,
        F: Future<Output = ()> + Send,
    {
        let identity = format!("{}_{}", self.name, self.env.random().uuid());
        let mut config = LeaderConfig::new("kube-system", lease, &identity);
        config.lease_s = self.election.lease_s;
        config.renew_deadline = self.election.renew_deadline;
        config.retry_period = self.election.retry_period;
        let raft = store.raft().clone();
        let (stop, parts) = (self.stop.clone(), self.parts.clone());
        let pinned = pin(self.api, self.cluster.clone());
        self.env.spawn(async move {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = pinned => {}
            }
            let mut status = raft.status_watch();
            // A wait that fails means that the store is stopping.
            let _ = status.wait_for(|s| s.leader.is_some()).await;
            let leads_here = status.borrow().leader == Some(status.borrow().id);
            if !leads_here {
                tokio::time::sleep(AWAY_FROM_LEADER_PAUSE).await;
            }
            run_part(&client, config, &stop, &parts, work).await;
        })
    }
}
