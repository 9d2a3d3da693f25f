use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use futures::future::BoxFuture;
use keelstone_access::{
    Lister, User,
    admission::{Admission, OptionalPlugins},
    authn::{Authenticator, AuthnConfig, StaticTokens, TokenKeys},
    authz::{Authorizer, Rbac},
};
use keelstone_env::{Env, Listener, following_acceptor};
use keelstone_registry::{Registry, Resource};
use keelstone_storage::Cacher;
use keelstone_store_client::EtcdKv;
use tokio::{sync::watch, task::JoinHandle, time::timeout};

use crate::{
    aggregation::{self, Aggregation},
    allocate::Pools,
    audit::Audit,
    authentication, authorization, bootstrap,
    companions::Companions,
    config::ApiServerConfig,
    constants::{
        LEVEL_ANSWER_BYTES_MAX, LEVEL_BODY_BYTES_MAX, SHUTDOWN_TIMEOUT, USER_ANSWER_BYTES_MAX, USER_BODY_BYTES_MAX,
    },
    custom::{self, Definitions},
    documents::Served,
    drain::Drain,
    flow::{self, Flow},
    health::{self, LastFailures, Task},
    history::{Archive, History},
    listener,
    lister::{self, CacheLister},
    local::LocalService,
    memory::Memory,
    metrics::Metrics,
    node_client::{self, KubeletTrust},
    perturb::{Perturber, Report},
    required_caches::RequiredCaches,
    state::State,
    usage,
    webhook::{Client, Webhooks, kubeconfig},
};

/// Why an API server cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot listen on {address}: {source}")]
    Listen { address: String, source: io::Error },
    #[error("TLS: {0}")]
    Tls(io::Error),
    #[error("the audit log {path} cannot be written: {source}")]
    Audit { path: String, source: io::Error },
    #[error("{0}")]
    Config(String),
}

/// The API server.
pub struct ApiServer;

/// An API server at work. Dropping it does not stop it: [`RunningApiServer::shutdown`] does.
pub struct RunningApiServer {
    state: Arc<State>,
    address: Option<String>,
    tasks: Vec<JoinHandle<()>>,
}

impl ApiServer {
    /// Starts to serve. Returns as soon as requests are accepted; `/readyz` says when the caches are filled
    /// and the cluster's first objects are there.
    ///
    /// # Errors
    /// An address, key or certificate that cannot be used.
    pub async fn start(env: Env, config: ApiServerConfig, kv: Arc<dyn EtcdKv>) -> Result<RunningApiServer, StartError> {
        Self::start_with(env, config, kv, keelstone_resources::all()).await
    }

    /// As [`ApiServer::start`], with more admission plugins.
    ///
    /// # Errors
    /// As [`ApiServer::start`].
    pub async fn start_with_plugins(
        env: Env,
        config: ApiServerConfig,
        kv: Arc<dyn EtcdKv>,
        plugins: &OptionalPlugins,
    ) -> Result<RunningApiServer, StartError> {
        Self::serve(env, config, kv, keelstone_resources::all(), plugins).await
    }

    /// Starts to serve these resources.
    ///
    /// # Errors
    /// As [`ApiServer::start`].
    pub async fn start_with(
        env: Env,
        config: ApiServerConfig,
        kv: Arc<dyn EtcdKv>,
        resources: Vec<&'static dyn Resource>,
    ) -> Result<RunningApiServer, StartError> {
        Self::serve(env, config, kv, resources, &OptionalPlugins::default()).await
    }

    async fn serve(
        env: Env,
        mut config: ApiServerConfig,
        kv: Arc<dyn EtcdKv>,
        resources: Vec<&'static dyn Resource>,
        plugins: &OptionalPlugins,
    ) -> Result<RunningApiServer, StartError> {
        let listener = bind(&env, &config).await?;
        if let (Some(listener), 0) = (&listener, config.advertise_port) {
            config.advertise_port = listener.port();
        }
        let tls = match &config.tls {
            Some(tls) => Some(following_acceptor(&env, tls, config.tls_files.as_ref()).map_err(StartError::Tls)?),
            None => None,
        };
        let state = Arc::new(build(env, config, kv, resources, plugins)?);
        let mut tasks = vec![
            state
                .tasks
                .observe(Task::Bootstrap, state.env.spawn(bootstrap::run(state.clone(), state.stop.subscribe()))),
            state.env.spawn(compact(state.clone(), state.stop.subscribe())),
            state.tasks.observe(Task::Definitions, state.env.spawn(custom::run(state.clone(), state.stop.subscribe()))),
            state
                .tasks
                .observe(Task::Aggregation, state.env.spawn(aggregation::run(state.clone(), state.stop.subscribe()))),
            state.env.spawn(authentication::follow(state.clone(), state.stop.subscribe())),
            state.env.spawn(authorization::follow(state.clone(), state.stop.subscribe())),
            state.tasks.observe(Task::Flow, state.env.spawn(flow::follow(state.clone(), state.stop.subscribe()))),
        ];
        let address = listener.as_ref().map(|l| l.address());
        if let Some(listener) = listener {
            tasks.push(state.env.spawn(listener::run(state.clone(), listener, tls, state.stop.subscribe())));
        }
        Ok(RunningApiServer { state, address, tasks })
    }
}

/// Compacts the store's history, in turn with the other API servers, until the server stops.
async fn compact(state: Arc<State>, mut stop: watch::Receiver<bool>) {
    tokio::select! {
        biased;
        // A sender that is gone means that the server is gone too.
        _ = stop.wait_for(|stopped| *stopped) => {}
        () = keelstone_storage::compact_forever(state.env.clone(), state.kv.clone()) => {}
    }
}

async fn bind(env: &Env, config: &ApiServerConfig) -> Result<Option<Box<dyn Listener>>, StartError> {
    match &config.listen {
        None => Ok(None),
        Some(address) => match env.net().bind(address).await {
            Ok(listener) => Ok(Some(listener)),
            Err(source) => Err(StartError::Listen { address: address.clone(), source }),
        },
    }
}

fn build(
    env: Env,
    config: ApiServerConfig,
    kv: Arc<dyn EtcdKv>,
    resources: Vec<&'static dyn Resource>,
    plugins: &OptionalPlugins,
) -> Result<State, StartError> {
    let cacher = Cacher::start_with(env.clone(), kv.clone(), config.encryption.clone());
    let registry = Registry::new(env.clone(), cacher.clone(), resources);
    let stored: Vec<_> = cacher.health().into_iter().map(|cache| cache.resource).collect();
    for name in config.encryption.unknown_names(&stored) {
        tracing::warn!(
            name,
            "this name in the encryption configuration matches no stored resource and encrypts nothing: use the \
             plural and the group, as in secrets or deployments.apps"
        );
    }
    let lister: Arc<dyn Lister> = Arc::new(CacheLister::new(registry.clone()));
    let tokens = StaticTokens::parse(&config.static_tokens).map_err(StartError::Config)?;
    tokens.doubts().iter().for_each(|doubt| tracing::warn!("{doubt}"));
    let issuer = Arc::new(authentication::own_issuer(&config)?);
    let authn = AuthnConfig { tokens, issuer, anonymous: config.anonymous };
    let client = Arc::new(Client::new(env.clone(), lister.clone()));
    let issuers = authentication::issuers(&env, &config, &client)?;
    let token_webhook = authentication::webhook(&env, &config, &client)?;
    let authorizer = Authorizer::new(lister::observed_by_nodes(&cacher), lister.clone());
    authorization::begin(&env, &config, &client, &authorizer)?;
    let node_tls = node_client::connector(&env, &config, None).map_err(StartError::Tls)?;
    let audit = audit(&env, &config, &client)?;
    Ok(State {
        authenticator: Authenticator::new(authn, lister.clone())
            .trusting(issuers)
            .asking(token_webhook)
            .with_bootstrap_tokens(config.bootstrap_tokens),
        rbac: Rbac::new(lister.clone()),
        admission: Admission::new(env.clone(), lister.clone(), config.admission.clone())
            .with_plugins(plugins)
            .asking(&authorizer),
        authorizer,
        client,
        required_caches: RequiredCaches::new(&registry),
        webhooks: Webhooks::new(&env, &cacher, &lister),
        aggregation: Aggregation::new(&cacher),
        pools: Pools::new(&env, &registry, &lister, config.service_ranges(), config.node_port_range),
        definitions: Definitions::new(&cacher),
        served: Served::new(&registry, &format!("{}:{}", config.advertise_host, config.advertise_port)),
        history: History::default(),
        metrics: Metrics::default(),
        slow_requests: Default::default(),
        last_failures: LastFailures::default(),
        health_results: health::Results::default(),
        tasks: health::Tasks::default(),
        started: env.now(),
        started_unix_s: env.unix_time_s(),
        flags: OnceLock::new(),
        bodies: Memory::new(USER_BODY_BYTES_MAX, LEVEL_BODY_BYTES_MAX),
        answers: Memory::new(USER_ANSWER_BYTES_MAX, LEVEL_ANSWER_BYTES_MAX),
        flow: Flow::new(env.clone(), config.reads_in_flight_max + config.writes_in_flight_max),
        perturber: config.perturbation.clone().map(|plan| Arc::new(Perturber::new(env.clone(), plan))),
        audit,
        node_tls: watch::Sender::new(node_tls),
        verifies_nodes: AtomicBool::new(true),
        usage: usage::Figures::default(),
        companions: OnceLock::new(),
        control_plane: OnceLock::new(),
        reporters: Default::default(),
        cluster_uid: OnceLock::new(),
        bootstrapped: AtomicBool::new(false),
        write_keys: watch::Sender::default(),
        drain: Drain::default(),
        stop: watch::Sender::new(false),
        env,
        config,
        kv,
        cacher,
        registry,
        lister,
    })
}

fn audit(env: &Env, config: &ApiServerConfig, client: &Arc<Client>) -> Result<Option<Arc<Audit>>, StartError> {
    let sent = match &config.audit_webhook {
        Some(webhook) => {
            let target = kubeconfig::read(env, &webhook.connection).map_err(StartError::Config)?;
            Some(Audit::send(env, webhook.clone(), client.clone(), target))
        }
        None => None,
    };
    let Some(audit) = &config.audit else { return Ok(sent.map(Arc::new)) };
    let written = Audit::open(env, audit.clone()).map_err(|source| {
        let path = audit.files.path.display().to_string();
        StartError::Audit { path, source }
    })?;
    Ok(Some(Arc::new(written.and(sent))))
}

impl RunningApiServer {
    /// The API for clients in this process, which act as `user`.
    pub fn local_service(&self, user: User) -> LocalService {
        LocalService::new(self.state.clone(), user)
    }

    /// Where connections are accepted, as `ip:port`; `None` without a listener.
    pub fn address(&self) -> Option<&str> {
        self.address.as_deref()
    }

    /// Has `/healthz` and `/metrics` tell of what else runs in this process. Only the first call counts.
    pub fn accompany(&self, companions: Arc<dyn Companions>) {
        let _ = self.state.companions.set(companions);
    }

    /// Serves `/statusz/cluster` and `/metrics/store`, and the other members as ComponentStatuses. Only the first call counts.
    pub fn show_control_plane(&self, control_plane: Arc<dyn crate::ControlPlane>) {
        let _ = self.state.control_plane.set(control_plane);
    }

    /// Serves `/history` from this archive. Only the first call counts.
    pub fn show_history(&self, archive: Arc<dyn Archive>) {
        let _ = self.state.history.archive.set(archive);
    }

    /// Adds what `metrics` returns, in the Prometheus text form, to `/metrics`.
    pub fn report(&self, metrics: impl Fn() -> String + Send + 'static) {
        self.state.reporters.lock().unwrap_or_else(std::sync::PoisonError::into_inner).push(Box::new(metrics));
    }

    /// Has `/flagz` show these flags of the program, by their names without dashes. Only the first call counts.
    pub fn show_flags(&self, flags: BTreeMap<String, String>) {
        let _ = self.state.flags.set(flags);
    }

    /// Returns a function that switches bootstrap tokens on and off, unless the configuration has them on.
    pub fn bootstrap_token_switch(&self) -> impl Fn(bool) + Send + Sync + 'static + use<> {
        let state = self.state.clone();
        move |is_on| state.authenticator.accept_bootstrap_tokens(is_on || state.config.bootstrap_tokens)
    }

    /// Signs and verifies service account tokens with the latest of `keys`, in place of those of the configuration.
    pub fn follow_token_keys(&self, mut keys: watch::Receiver<Arc<TokenKeys>>) {
        let (issuer, mut stop) = (self.state.authenticator.issuer().clone(), self.state.stop.subscribe());
        issuer.replace_keys(keys.borrow_and_update().clone());
        self.state.env.spawn(async move {
            let following = async {
                while keys.changed().await.is_ok() {
                    issuer.replace_keys(keys.borrow_and_update().clone());
                }
            };
            tokio::select! {
                biased;
                _ = stop.wait_for(|stopped| *stopped) => {}
                () = following => {}
            }
        });
    }

    /// Verifies the serving certificates of kubelets in this way from now on, instead of with the CA of
    /// [`ApiServerConfig::node_client`].
    ///
    /// # Errors
    /// If the CA file cannot be used.
    pub fn verify_kubelets(&self, trust: KubeletTrust) -> Result<(), StartError> {
        let verifies = trust != KubeletTrust::Unverified;
        let connector = node_client::connector(&self.state.env, &self.state.config, Some(trust));
        self.state.node_tls.send_replace(connector.map_err(StartError::Tls)?);
        self.state.verifies_nodes.store(verifies, Ordering::Relaxed);
        Ok(())
    }

    /// True if `/readyz` would say that the server is ready.
    pub async fn is_ready(&self) -> bool {
        health::failures(&self.state).await.is_empty()
    }

    /// Returns a function that lists the failing checks of `/readyz`, each as `check: reason`. It leaves no trace in the audit
    /// log or the metrics.
    pub fn readiness(&self) -> impl Fn() -> BoxFuture<'static, Vec<String>> + Send + Sync + 'static + use<> {
        let state = self.state.clone();
        move || {
            let state = state.clone();
            Box::pin(async move { health::failures(&state).await })
        }
    }

    /// The writes of the users that a plan of perturbation names; `None` without a plan.
    pub fn perturbation(&self) -> Option<Report> {
        self.state.perturber.as_ref().map(|perturber| perturber.report())
    }

    /// Resolves to the uid of the namespace `kube-system`, which names the cluster, once this server's caches are filled; to
    /// `None` if the namespace cannot be read. What a client lists after that, it can watch from these caches.
    pub fn cluster_uid(&self) -> impl std::future::Future<Output = Option<String>> + Send + 'static + use<> {
        let state = self.state.clone();
        async move {
            let is_known = || crate::cluster_uid::get(&state).is_some() || crate::cluster_uid::is_unreadable(&state);
            while !(is_known() && state.cacher.unfilled().is_empty()) {
                tokio::time::sleep(crate::constants::CLUSTER_UID_POLL_INTERVAL).await;
            }
            crate::cluster_uid::get(&state).map(str::to_owned)
        }
    }

    /// Fails `/readyz`, leaves the `kubernetes` Service, and serves on until clients have gone over to other API
    /// servers, for a second at most. For a server that has others beside it, before [`RunningApiServer::shutdown`].
    pub async fn drain(&self) {
        self.state.drain.run().await;
    }

    /// Stops accepting, lets open requests end for a moment, and ends watches.
    pub async fn shutdown(mut self) {
        self.state.stop.send_replace(true);
        for task in self.tasks.drain(..) {
            // A task that panicked has nothing left to stop.
            let _ = task.await;
        }
        if let Some(audit) = &self.state.audit {
            // Audit lines that cannot be written in this time are lost.
            let _ = timeout(SHUTDOWN_TIMEOUT, audit.finish()).await;
        }
        self.state.cacher.shutdown();
    }
}
