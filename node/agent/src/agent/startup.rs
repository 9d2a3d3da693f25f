//! Puts an agent together and starts its tasks.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use keelstone_client::{Client, EventRecorder, SharedObjects};
use keelstone_env::Env;
use keelstone_metrics::Scrape;
use tokio::sync::Notify;

use super::{Shared, Tasks};
use crate::{
    cgroups,
    checkpoint::Checkpoints,
    claims::{self, Claims},
    config::AgentConfig,
    csi::{self, Csi},
    devices::{self, Devices},
    eviction::{self, Eviction},
    images::{self, Images},
    logs, metrics, node_lease, node_status,
    objects::Objects,
    oom,
    options::NodeOptions,
    plugins, pod_resources,
    probes::Probes,
    runtime::Runtime,
    server,
    shutdown::{self, Shutdown},
    statics,
    volumes::{self, Volumes},
};

/// A running agent, which stops when it is dropped. Its containers keep running.
pub struct Agent {
    shared: Arc<Shared>,
    port: u16,
}

impl Agent {
    /// Lets the program add metrics of its own to `/metrics`. Only the first call counts.
    pub fn report(&self, reporter: impl Fn(&mut Scrape) + Send + Sync + 'static) {
        let _ = self.shared.reporter.set(Box::new(reporter));
    }

    /// Starts the agent: its server, its node object and lease, and its pods.
    ///
    /// # Errors
    /// If its address cannot be listened on, or its TLS material cannot be used.
    pub async fn start(
        env: Env,
        config: AgentConfig,
        client: Client,
        runtime: Arc<dyn Runtime>,
    ) -> std::io::Result<Self> {
        Self::start_with(env, config, NodeOptions::default(), client, runtime).await
    }

    /// As [`Self::start`], with options.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_with(
        env: Env,
        mut config: AgentConfig,
        options: NodeOptions,
        client: Client,
        runtime: Arc<dyn Runtime>,
    ) -> std::io::Result<Self> {
        let following = env.with_tls_files(options.tls_files.as_ref());
        let tls = config.server_tls.as_ref().map(|tls| following.tls().server(tls)).transpose()?;
        let address = format!("{}:{}", config.address, config.port);
        let listener = env.net().bind(&address).await.map_err(|error| cannot_listen(&address, &error))?;
        config.port = listener.port();
        let port = config.port;
        let logs = match runtime.has_files() {
            true => {
                config.root_dir = volumes::make_root(&config.root_dir)?;
                logs::Folders::make(&config.root_dir, &options)
            }
            false => logs::Folders::within(&config.root_dir),
        };
        let client = client.sharing(&SharedObjects::default());
        let objects = Arc::new(Objects::new(&env, &client));
        let events = EventRecorder::new(&client, "kubelet", &config.node_name);
        let csi = Arc::new(Csi::new(&env, &client, &events, &config, objects.clone(), runtime.has_files())?);
        let checkpoints = Arc::new(Checkpoints::new(&env, &events, &config, &*runtime));
        let has_files = runtime.has_files();
        let volumes =
            Volumes::new(&env, &client, &config, objects.clone(), checkpoints.clone(), csi.clone(), has_files);
        let tasks = Tasks::new(&env);
        let shared = Arc::new(Shared {
            claims: Claims::new(&env, &client, objects.clone(), &config.root_dir, runtime.has_files())?,
            probes: Probes::new(&tasks, runtime.clone(), &events, &config.address),
            events,
            objects,
            checkpoints,
            volumes,
            csi,
            devices: Devices::new(&env, &config.root_dir),
            images: Images::new(&env, &config),
            usage: metrics::Latest::default(),
            terminations: metrics::Terminations::default(),
            durations: metrics::Durations::default(),
            reporter: OnceLock::new(),
            eviction: Eviction::default(),
            shutdown: Shutdown::default(),
            env: env.clone(),
            config,
            options,
            tasks: tasks.clone(),
            logs,
            client,
            runtime,
            state: Mutex::default(),
            observe: Notify::new(),
            heartbeat_resumed: Notify::new(),
            written: Notify::new(),
            admitting: Mutex::default(),
            answered: Mutex::new(env.now()),
            polls_begun: 0.into(),
            observed: tokio::sync::watch::channel(0).0,
        });
        // From here on, an interrupted start also stops the tasks.
        let agent = Self { shared: shared.clone(), port };
        tasks.spawn(server::serve(shared.clone(), listener, tls));
        tasks.spawn(shared.clone().poll_runtime_forever());
        tasks.spawn(node_status::report_forever(shared.clone()));
        tasks.spawn(node_lease::renew_forever(shared.clone()));
        tasks.spawn(shared.clone().follow_pods());
        tasks.spawn(statics::follow_forever(shared.clone()));
        if let Some(settings) = shared.config.settings.shutdown.clone() {
            tasks.spawn(shutdown::watch_forever(shared.clone(), settings));
        }
        if shared.runtime.has_files() {
            tasks.spawn(cgroups::enforce_allocatable(shared.clone()));
            tasks.spawn(logs::rotate_forever(shared.clone()));
            tasks.spawn(volumes::refresh_forever(shared.clone()));
            tasks.spawn(volumes::measure_forever(shared.clone()));
            tasks.spawn(images::collect_forever(shared.clone()));
            tasks.spawn(metrics::measure_forever(shared.clone()));
            tasks.spawn(metrics::files::measure_forever(shared.clone()));
            tasks.spawn(eviction::watch_forever(shared.clone()));
            tasks.spawn(csi::follow_forever(shared.clone()));
            tasks.spawn(csi::measure_forever(shared.clone()));
            tasks.spawn(csi::keep_node_forever(shared.clone()));
            tasks.spawn(oom::watch_forever(shared.clone()));
            tasks.spawn(claims::follow_forever(shared.clone()));
            let folder = &shared.config.settings.plugin_dir;
            match plugins::prepare(folder) {
                Ok(()) => {
                    tasks.spawn(plugins::follow_forever(shared.clone()));
                    tasks.spawn(devices::serve_forever(shared.clone()));
                    tasks.spawn(pod_resources::serve_forever(shared.clone()));
                }
                Err(error) => {
                    tracing::warn!(
                        folder = %folder.display(),
                        %error,
                        "the plugin directory cannot be prepared: no CSI, DRA or device plugin can register"
                    )
                }
            }
        }
        Ok(agent)
    }

    /// The port of its server.
    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.shared.tasks.stop();
        // The workers refer to the shared state, so neither would ever be freed.
        self.shared.state.lock().unwrap_or_else(PoisonError::into_inner).workers.clear();
    }
}

fn cannot_listen(address: &str, error: &std::io::Error) -> std::io::Error {
    let advice = match error.kind() {
        std::io::ErrorKind::AddrNotAvailable => {
            ". This machine does not have that address. If it has a new one, repeat `keelstone join ... --address NEW` \
             here, or change the agent's --address; the node keeps its volumes"
        }
        _ => "",
    };
    std::io::Error::new(error.kind(), format!("the agent cannot listen on {address}: {error}{advice}"))
}
