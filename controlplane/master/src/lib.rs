//! One master put together: a member of the store, an API server on it, and the scheduler and controllers,
//! which reach the API over the network, at any master, under a fenced lease.
//!
//! The binary and the simulation start masters through this crate, so that both run the same code.

mod candidate;
mod controllers;
mod history;
mod shutdown;

use std::{future::Future, path::PathBuf, sync::Arc, time::Duration};

use futures::FutureExt;
use keelstone_apiserver::{ApiServer, ApiServerConfig, Companions, OptionalPlugins, RunningApiServer};
use keelstone_backup::archive::{Folder, History};
use keelstone_client::{CancellationToken, Client, ClusterPin, SharedObjects, TcpOptions, TcpTransport};
use keelstone_controllers::{ControllersConfig, KeyFiles, Selection};
use keelstone_engine::Engine;
use keelstone_env::{ClientTls, Env, TlsFiles};
use keelstone_runtime::Parts;
use keelstone_scheduler::SchedulerConfig;
use keelstone_store_server::{RunningStore, StoreConfig, StoreServer};
use tokio::task::JoinHandle;

use candidate::Candidate;
use controllers::Controllers;
pub use history::BackupArchive;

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

/// The files that `scheduler_tls`, `controllers_tls` and the controllers' keys come from. They are read again when they change.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ClientFiles {
    pub scheduler: Option<TlsFiles>,
    pub controllers: Option<TlsFiles>,
    pub controller_keys: KeyFiles,
}

/// The settings that [`MasterConfig`] and its parts, which are exhaustive, have no fields for.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct MasterOptions {
    pub admission_plugins: OptionalPlugins,
    pub controllers: Selection,
    /// The manifests in it are kept applied while this master leads the controllers.
    pub manifests_dir: Option<PathBuf>,
}

/// A master at work. Dropping it does not stop it: [`Master::shutdown`] does.
pub struct Master {
    store: RunningStore,
    api: RunningApiServer,
    stop: CancellationToken,
    parts: Vec<JoinHandle<()>>,
    leading: Parts,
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
        Self::start_following(env, config, store, ClientFiles::default()).await
    }

    /// As [`Master::start_on`], with clients that follow their files.
    ///
    /// # Errors
    /// An address, key or file that cannot be used.
    pub async fn start_following(
        env: Env,
        config: MasterConfig,
        store: RunningStore,
        files: ClientFiles,
    ) -> Result<Self, MasterError> {
        Self::start_with(env, config, store, files, MasterOptions::default()).await
    }

    /// As [`Master::start_following`], with further settings.
    ///
    /// # Errors
    /// An address, key or file that cannot be used.
    pub async fn start_with(
        env: Env,
        config: MasterConfig,
        store: RunningStore,
        files: ClientFiles,
        options: MasterOptions,
    ) -> Result<Self, MasterError> {
        let MasterOptions { admission_plugins, controllers: selection, manifests_dir } = options;
        let name = config.api.name.clone();
        // A perturbation plan may hold back the watches of one of the two.
        let standby = config.api.perturbation.is_none().then(Arc::default);
        let api = ApiServer::start_with_plugins(env.clone(), config.api, store.kv(), &admission_plugins).await?;
        let stop = CancellationToken::new();
        if let Some(backup) = &config.store.backup {
            let history = History::new(Folder::new(&env, &backup.dir), store.cluster_id());
            let archive = BackupArchive::new(&env, history, store.backup_flusher());
            api.show_history(Arc::new(archive.clone()));
            env.spawn(stop.clone().run_until_cancelled_owned(archive.keep_indexed()));
        }
        let leading = Parts::new(&env);
        api.accompany(Arc::new(LeadingParts(leading.clone())));
        let cluster = ClusterPin::default();
        let candidate = Candidate {
            name,
            stop: stop.clone(),
            election: config.election,
            parts: leading.clone(),
            raft: store.raft().clone(),
            store: store.gauges(),
            pinned: pin(&api, cluster.clone()).boxed().shared(),
            standby,
        };
        let objects = SharedObjects::default();
        let component = |tls, files, name| {
            let options = TcpOptions { tls, cluster: cluster.clone(), ..TcpOptions::new(config.masters.clone()) };
            let transport = TcpTransport::new(&env.with_tls_files(files), options).map(TcpTransport::preferring_first);
            transport.map(|transport| {
                Client::new(env.clone(), transport).named(name).sharing(&objects).metered(leading.requests())
            })
        };
        let scheduler_client = component(config.scheduler_tls, files.scheduler.as_ref(), SCHEDULER)?;
        let controllers_client = component(config.controllers_tls, files.controllers.as_ref(), CONTROLLERS)?;
        let (scheduler, keys) = (config.scheduler, files.controller_keys.follow(&env, &config.controllers)?);
        let (host, admin) = (candidate.name.clone(), controllers::admin(&env, &api));
        let controllers = Controllers { config: config.controllers, selection, manifests_dir, keys, host, admin };
        let parts = vec![
            candidate.stand(SCHEDULER, scheduler_client, move |context, informers| {
                keelstone_scheduler::run_with(context, informers, scheduler.clone())
            }),
            candidate.stand(CONTROLLERS, controllers_client, move |context, informers| {
                controllers.clone().run(context, informers)
            }),
        ];
        Ok(Self { store, api, stop, parts, leading })
    }

    pub fn store(&self) -> &RunningStore {
        &self.store
    }

    pub fn api(&self) -> &RunningApiServer {
        &self.api
    }

    /// Returns a function that says whether this master leads the scheduler, and the controllers.
    pub fn leadership(&self) -> impl Fn() -> [bool; 2] + Send + Sync + 'static + use<> {
        let leading = self.leading.clone();
        move || [SCHEDULER, CONTROLLERS].map(|name| leading.leads(name))
    }

    /// Sets the `cluster` of a client beside this master to the master's own. The client waits for that.
    pub fn pin(&self, cluster: ClusterPin) -> impl Future<Output = ()> + Send + 'static + use<> {
        pin(&self.api, cluster)
    }
}

/// Sets `cluster` to that of this master once `api` knows it, and not to that of whichever master answers first.
fn pin(api: &RunningApiServer, cluster: ClusterPin) -> impl Future<Output = ()> + Send + 'static + use<> {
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
