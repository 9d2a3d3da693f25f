use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use k8s_openapi::api::core::v1::{Node, Pod, PodStatus};
use keelstone_client::{parse_version, Client, EventRecorder, Informer, InformerOptions, Object, Store, StoreEvent};
use keelstone_env::Env;
use keelstone_metrics::Scrape;
use tokio::{sync::Notify, task::JoinHandle, time::Instant};

use crate::{
    admit::AdmitContext,
    cgroups,
    checkpoint::{Checkpoints, Part},
    claims::{self, Claims},
    config::AgentConfig,
    constants::RESUME_WAIT_S,
    csi::{self, Csi},
    devices::{self, Devices},
    eviction::{self, Eviction},
    images::{self, Images},
    logs, metrics, node_status,
    objects::Objects,
    oom,
    options::NodeOptions,
    plugins,
    pod::{add_mounts, add_second_family, asked, lock, status, with_given, Failure},
    pod_resources,
    probes::Probes,
    runtime::{ContainerState, Runtime, SandboxState},
    server,
    shutdown::{self, Shutdown},
    statics::{self, is_mirror, is_static},
    unlisted,
    volumes::{self, Volumes},
    worker::Worker,
};

/// The state that all parts of one agent share.
pub struct Shared {
    pub env: Env,
    pub config: AgentConfig,
    pub(crate) options: NodeOptions,
    pub(crate) logs: logs::Folders,
    pub client: Client,
    pub runtime: Arc<dyn Runtime>,
    pub events: EventRecorder,
    pub probes: Probes,
    pub objects: Arc<Objects>,
    pub checkpoints: Arc<Checkpoints>,
    pub volumes: Volumes,
    pub csi: Arc<Csi>,
    pub devices: Devices,
    pub claims: Claims,
    pub images: Images,
    pub usage: metrics::Latest,
    pub(crate) terminations: metrics::Terminations,
    pub(crate) durations: metrics::Durations,
    /// The program's part of `/metrics`.
    pub(crate) reporter: OnceLock<Reporter>,
    pub eviction: Eviction,
    pub shutdown: Shutdown,
    state: Mutex<State>,
    /// Triggers a poll of the runtime ahead of its interval.
    observe: Notify,
    admitting: Mutex<()>,
    /// When the runtime last answered a poll; at first when the agent began.
    answered: Mutex<Instant>,
    /// Counts the polls of the runtime.
    observed: tokio::sync::watch::Sender<u64>,
}

type Reporter = Box<dyn Fn(&mut Scrape) + Send + Sync>;

#[derive(Default)]
pub(crate) struct State {
    /// Pods of the API that are bound here, and static pods, by uid. Until the API has answered, pods of checkpoints.
    pub(crate) pods: BTreeMap<String, Arc<Pod>>,
    /// The sandboxes of the last poll of the runtime, by pod uid; `None` before the first.
    sandboxes: Option<BTreeMap<String, Vec<SandboxState>>>,
    pub(crate) workers: BTreeMap<String, Arc<Worker>>,
    /// The mirror pods of this node's static pods, by `namespace/name`.
    pub(crate) mirrors: BTreeMap<String, Arc<Pod>>,
    /// The pod informer has synced, so that a sandbox without a pod is known to be an orphan.
    pods_known: bool,
    node: Option<Arc<Node>>,
}

impl State {
    /// A pod that runs here as an ordinary one stays one, whatever annotations it is given.
    fn is_mirror(&self, pod: &Pod) -> bool {
        is_mirror(pod) && !self.pods.contains_key(pod.uid())
    }
}

impl Shared {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic while the agent's state is locked")
    }

    pub fn now_unix_s(&self) -> i64 {
        self.env.unix_time_s()
    }

    pub fn pod(&self, uid: &str) -> Option<Arc<Pod>> {
        self.state().pods.get(uid).cloned()
    }

    /// The pod of this namespace and name that is bound here now.
    pub fn pod_named(&self, namespace: &str, name: &str) -> Option<Arc<Pod>> {
        self.state().pods.values().find(|p| p.namespace() == namespace && p.name() == name).cloned()
    }

    pub fn pods(&self) -> Vec<Arc<Pod>> {
        self.state().pods.values().cloned().collect()
    }

    pub fn sandboxes_of(&self, uid: &str) -> Vec<SandboxState> {
        self.state().sandboxes.as_ref().and_then(|s| s.get(uid).cloned()).unwrap_or_default()
    }

    /// Whether the pod informer has synced and the runtime has been polled.
    pub fn knows_pods(&self) -> bool {
        let state = self.state();
        state.pods_known && state.sandboxes.is_some()
    }

    /// Whether the pod is still in the API, but nothing of it runs or will run.
    pub fn has_ended(&self, uid: &str) -> bool {
        let state = self.state();
        let phase = state.pods.get(uid).and_then(|pod| pod.status.as_ref()?.phase.as_deref());
        let is_over = matches!(phase, Some("Succeeded" | "Failed"));
        let sandboxes = state.sandboxes.as_ref().map(|all| all.get(uid).map(Vec::as_slice).unwrap_or_default());
        is_over && sandboxes.is_some_and(|all| !all.iter().flat_map(|s| &s.containers).any(ContainerState::is_running))
    }

    /// The Node as it was last read.
    pub(crate) fn node(&self) -> Option<Arc<Node>> {
        self.state().node.clone()
    }

    pub fn set_node(&self, node: Node) {
        self.state().node = Some(Arc::new(node));
    }

    pub fn forget_worker(&self, uid: &str) {
        let others: Vec<Arc<Worker>> = {
            let mut state = self.state();
            state.workers.remove(uid);
            state.workers.values().cloned().collect()
        };
        // A deferred resize may fit now.
        for worker in others.iter().filter(|worker| lock(&worker.memory).resize_refused.is_some()) {
            worker.wake.notify_one();
        }
    }

    /// Keeps the response to a status write, unless the informer has brought something newer meanwhile.
    pub fn note_told(&self, pod: &Pod) {
        if self.state().is_mirror(pod) {
            return self.mirror_changed(&Arc::new(pod.clone()));
        }
        let mut state = self.state();
        if let Some(known) = state.pods.get_mut(pod.uid()) {
            if parse_version(known.resource_version()) < parse_version(pod.resource_version()) {
                *known = Arc::new(pod.clone());
            }
        }
    }

    /// Held by the worker that admits its pod.
    pub fn admitting(&self) -> MutexGuard<'_, ()> {
        self.admitting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The context for a new pod's admission: the other pods that have been admitted, and the node.
    pub fn admit_context(&self, uid: &str) -> AdmitContext {
        let (others, node) = {
            let state = self.state();
            let others = state.pods.iter().filter(|(other, pod)| *other != uid && !pod.is_terminating());
            // An earlier agent has admitted the pods that it has reported or started.
            let known = |uid: &str, pod: &Pod| {
                let started = state.sandboxes.as_ref().is_some_and(|all| all.contains_key(uid));
                started || pod.status.as_ref().is_some_and(|s| s.start_time.is_some())
            };
            let others = others.map(|(uid, pod)| (pod.clone(), known(uid, pod), state.workers.get(uid).cloned()));
            (others.collect::<Vec<_>>(), state.node.clone())
        };
        let others = others.into_iter().filter_map(|(pod, known, worker)| {
            let memory = worker.as_ref().map(|worker| lock(&worker.memory));
            if !known && !memory.as_ref().is_some_and(|memory| memory.admitted) {
                return None;
            }
            // The allocated resources count, not the requested ones.
            match memory.as_ref().and_then(|memory| memory.allocation.as_ref()) {
                Some(allocation) if allocation.given != asked(&pod) => {
                    Some(Arc::new(with_given(&pod, &allocation.given)))
                }
                _ => Some(pod),
            }
        });
        AdmitContext {
            others: others.collect(),
            node,
            capacity: self.config.for_pods(),
            allowed_sysctls: self.config.settings.allowed_sysctls.clone(),
            goes_down: self.shutdown.has_begun(),
            pressure: self.eviction.conditions(self.env.now()),
        }
    }

    /// The time since the runtime last answered a poll.
    pub fn runtime_silent_for(&self) -> Duration {
        let answered = *self.answered.lock().unwrap_or_else(PoisonError::into_inner);
        self.env.now().saturating_duration_since(answered)
    }

    /// Ends a pod that is here, as an eviction does.
    pub fn end_pod(&self, uid: &str, failure: Failure) {
        let worker = self.state().workers.get(uid).cloned();
        if let (Some(worker), Some(pod)) = (worker, self.pod(uid)) {
            worker.fail(&pod, failure);
            worker.wake.notify_one();
        }
    }

    /// The current status of a pod.
    pub fn status_of(&self, pod: &Pod) -> PodStatus {
        let worker = self.state().workers.get(pod.uid()).cloned();
        let memory = worker.map(|worker| lock(&worker.memory).clone()).unwrap_or_default();
        let sandboxes = memory.seen.clone().unwrap_or_else(|| self.sandboxes_of(pod.uid()));
        let mut status = status(pod, &sandboxes, &memory, &self.config.address, self.now_unix_s());
        let of_pod = self.addresses_of(sandboxes.iter().find(|s| Some(&s.ip) == status.pod_ip.as_ref()));
        add_second_family(&mut status, pod, of_pod.get(1), self.config.settings.address_ipv6.as_ref());
        if self.runtime.has_files() {
            add_mounts(&mut status, pod, self.runtime.has_recursive_read_only());
        }
        status
    }

    /// A sandbox's address of each family; none on the host's network.
    pub fn addresses_of(&self, sandbox: Option<&SandboxState>) -> Vec<String> {
        let Some(sandbox) = sandbox.filter(|sandbox| !sandbox.ip.is_empty()) else { return Vec::new() };
        std::iter::once(sandbox.ip.clone()).chain(self.runtime.second_address(&sandbox.id)).collect()
    }

    /// Polls the runtime now and returns when that is done.
    pub async fn observe_now(&self) {
        let mut observed = self.observed.subscribe();
        // A poll that is under way began too early; the one after it did not.
        let wanted = *observed.borrow_and_update() + 2;
        self.observe.notify_one();
        let waited = tokio::time::timeout(self.config.clock.observe_every * 4, observed.wait_for(|n| *n + 1 >= wanted));
        let _ = waited.await;
    }

    /// One poll of the runtime (the kubelet's PLEG relist); wakes the workers of pods that changed.
    async fn poll_runtime(self: &Arc<Self>) {
        let begun = self.env.now();
        self.durations
            .relist_interval
            .observe([], begun - *self.answered.lock().unwrap_or_else(PoisonError::into_inner));
        let observed = self.runtime.observe().await;
        self.durations.relist.observe([], self.env.now() - begun);
        match observed {
            Err(error) => tracing::debug!(%error, "listing the runtime's sandboxes and containers failed"),
            Ok(all) => {
                *self.answered.lock().unwrap_or_else(PoisonError::into_inner) = self.env.now();
                let mut by_uid: BTreeMap<String, Vec<SandboxState>> = BTreeMap::new();
                for sandbox in all {
                    by_uid.entry(sandbox.pod.uid.clone()).or_default().push(sandbox);
                }
                let is_first = self.state().sandboxes.is_none();
                let changed = self.replace_sandboxes(by_uid);
                match is_first {
                    true => self.wake_all(),
                    false => self.wake(&changed),
                }
            }
        }
        self.observed.send_modify(|n| *n += 1);
    }

    fn replace_sandboxes(&self, now: BTreeMap<String, Vec<SandboxState>>) -> Vec<String> {
        let mut state = self.state();
        let before = state.sandboxes.take().unwrap_or_default();
        let mut changed: Vec<String> = Vec::new();
        for uid in now.keys().chain(before.keys()) {
            if now.get(uid) != before.get(uid) && !changed.contains(uid) {
                changed.push(uid.clone());
            }
        }
        if state.pods_known {
            // A sandbox that runs without a pod in the API is to be stopped: its worker does it.
            changed.extend(now.keys().filter(|uid| !state.pods.contains_key(*uid)).cloned());
        }
        state.sandboxes = Some(now);
        changed
    }

    /// Wakes the workers of these pods, and starts those that are missing, once the runtime's sandboxes are known: before,
    /// a pod might be started twice. A sandbox without a pod is stopped only once the API's pods are known too.
    pub(crate) fn wake(self: &Arc<Self>, uids: &[String]) {
        let mut started = Vec::new();
        {
            let mut state = self.state();
            if state.sandboxes.is_none() {
                return;
            }
            let known = |uid: &&String| state.pods_known || state.pods.contains_key(*uid);
            for uid in uids.iter().filter(known).cloned().collect::<Vec<String>>() {
                let uid = &uid;
                if let Some(worker) = state.workers.get(uid) {
                    worker.wake.notify_one();
                } else {
                    let worker = Arc::new(Worker::new(self.clone(), uid));
                    state.workers.insert(uid.clone(), worker.clone());
                    started.push(worker);
                }
            }
        }
        for worker in started {
            self.env.spawn(worker.run());
        }
    }

    /// Also wakes workers of pods of which only sandboxes or files are left: they clean up.
    fn wake_all(self: &Arc<Self>) {
        let mut uids = self.volumes.left();
        uids.extend(self.checkpoints.uids());
        {
            let state = self.state();
            let left = state.sandboxes.iter().flat_map(BTreeMap::keys);
            uids.extend(state.pods.keys().chain(left).cloned());
        }
        uids.sort();
        uids.dedup();
        self.wake(&uids);
    }

    /// Runs the informer of the pods that are bound to this node.
    async fn follow_pods(self: Arc<Self>) {
        let options = InformerOptions {
            stale_start: false,
            ..InformerOptions::fields(format!("spec.nodeName={}", self.config.node_name))
        };
        let informer = Informer::spawn(self.client.resource::<Pod>(), options);
        // A pod may have been deleted while no agent ran, so the API gets some time to answer before checkpoints count.
        let resuming = async {
            tokio::time::sleep(Duration::from_secs(RESUME_WAIT_S)).await;
            self.resume().await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = informer.wait_synced() => {}
            () = resuming => {}
        }
        let (listed, relisted) = (informer.store(), Notify::new());
        unlisted::keep_from_checkpoints(&self, listed).await;
        tokio::join!(self.follow_changes(listed, &relisted), unlisted::drop_forever(&self, listed, &relisted));
    }

    async fn follow_changes(self: &Arc<Self>, listed: &Store<Pod>, relisted: &Notify) {
        let mut changes = listed.subscribe();
        loop {
            match changes.next().await {
                StoreEvent::Added(pod) | StoreEvent::Updated { new: pod, .. } => {
                    let is_mirror = self.state().is_mirror(&pod);
                    match is_mirror {
                        true => self.mirror_changed(&pod),
                        false => self.pod_changed(pod),
                    }
                }
                StoreEvent::Deleted(pod) => match self.pod(pod.uid()) {
                    None => self.mirror_gone(&pod),
                    // A deletion from the watch has a version of its own; one that a relist implies has not.
                    Some(known) if parse_version(pod.resource_version()) > parse_version(known.resource_version()) => {
                        self.state().pods.remove(pod.uid());
                        self.wake(&[pod.uid().to_owned()]);
                    }
                    Some(_) => relisted.notify_one(),
                },
                StoreEvent::Resync => {
                    self.replace_pods(listed.list());
                    relisted.notify_one();
                }
            }
        }
    }

    /// Goes on with the pods of the checkpoints, as far as they have run in a sandbox that is still up. Any other may have
    /// been replaced on another node long ago, and waits for the API.
    async fn resume(self: &Arc<Self>) {
        let mut observed = self.observed.subscribe();
        while self.state().sandboxes.is_none() && observed.changed().await.is_ok() {}
        let mut uids = self.checkpoints.uids();
        uids.retain(|uid| self.sandboxes_of(uid).iter().any(|sandbox| sandbox.ready && !sandbox.containers.is_empty()));
        for pod in uids.iter().filter_map(|uid| self.checkpoints.get::<Pod>(uid, Part::Pod)) {
            tracing::info!(pod = %pod.key(), "no master answers: the pod runs on as it was last known");
            self.state().pods.insert(pod.uid().to_owned(), Arc::new(pod));
        }
        self.wake(&uids);
    }

    /// Replaces the pods with a complete list from the informer. A pod whose name the list lacks is left to
    /// [`unlisted`].
    fn replace_pods(self: &Arc<Self>, listed: Vec<Arc<Pod>>) {
        {
            let mut state = self.state();
            let (mirrors, pods) = listed.into_iter().partition::<Vec<_>, _>(|pod| state.is_mirror(pod));
            state.mirrors = mirrors.into_iter().map(|mirror| (mirror.key(), mirror)).collect();
            let (statics, told): (BTreeMap<_, _>, BTreeMap<_, _>) =
                std::mem::take(&mut state.pods).into_iter().partition(|(_, pod)| is_static(pod));
            state.pods = statics;
            let names: BTreeSet<String> = pods.iter().map(|pod| pod.key()).collect();
            state.pods.extend(told.clone().into_iter().filter(|(_, pod)| !names.contains(&pod.key())));
            for pod in pods {
                // The version of a checkpoint says nothing: the store may have been restored since.
                let newer = told.get(pod.uid()).filter(|old| {
                    state.pods_known && parse_version(old.resource_version()) > parse_version(pod.resource_version())
                });
                let pod = newer.cloned().unwrap_or(pod);
                state.pods.insert(pod.uid().to_owned(), pod);
            }
            state.pods_known = true;
        }
        self.wake_all();
    }

    fn pod_changed(self: &Arc<Self>, pod: Arc<Pod>) {
        let uid = pod.uid().to_owned();
        let replaced: Vec<String> = {
            let mut state = self.state();
            // A pod of the same name but another uid is another pod: the old one is gone.
            let gone: Vec<String> = state
                .pods
                .values()
                .filter(|p| p.key() == pod.key() && p.uid() != uid)
                .map(|p| p.uid().to_owned())
                .collect();
            for old in &gone {
                state.pods.remove(old);
            }
            let newer = state
                .pods
                .get(&uid)
                .is_some_and(|known| parse_version(known.resource_version()) > parse_version(pod.resource_version()));
            if !newer {
                state.pods.insert(uid.clone(), pod);
            }
            gone
        };
        self.wake(&replaced);
        self.wake(&[uid]);
    }

    async fn poll_runtime_forever(self: Arc<Self>) {
        loop {
            self.poll_runtime().await;
            tokio::select! {
                biased;
                () = self.observe.notified() => {}
                () = tokio::time::sleep(self.config.clock.observe_every) => {}
            }
        }
    }
}

/// A running agent; it ends when this is dropped. Its containers go on.
pub struct Agent {
    shared: Arc<Shared>,
    tasks: Vec<JoinHandle<()>>,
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
        let listener = env.net().bind(&format!("{}:{}", config.address, config.port)).await?;
        config.port = listener.port();
        let port = config.port;
        let logs = match runtime.has_files() {
            true => {
                config.root_dir = volumes::make_root(&config.root_dir)?;
                logs::Folders::make(&config.root_dir, &options)
            }
            false => logs::Folders::within(&config.root_dir),
        };
        let objects = Arc::new(Objects::new(&env, &client));
        let events = EventRecorder::new(&client, "kubelet", &config.node_name);
        let csi = Arc::new(Csi::new(&env, &client, &events, &config, objects.clone(), runtime.has_files())?);
        let checkpoints = Arc::new(Checkpoints::new(&env, &events, &config, &*runtime));
        let has_files = runtime.has_files();
        let volumes =
            Volumes::new(&env, &client, &config, objects.clone(), checkpoints.clone(), csi.clone(), has_files);
        let shared = Arc::new(Shared {
            claims: Claims::new(&env, &client, objects.clone(), &config.root_dir, runtime.has_files())?,
            probes: Probes::new(&env, runtime.clone(), &events, &config.address),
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
            logs,
            client,
            runtime,
            state: Mutex::default(),
            observe: Notify::new(),
            admitting: Mutex::default(),
            answered: Mutex::new(env.now()),
            observed: tokio::sync::watch::channel(0).0,
        });
        let mut tasks = vec![
            env.spawn(server::serve(shared.clone(), listener, tls)),
            env.spawn(shared.clone().poll_runtime_forever()),
            env.spawn(node_status::report_forever(shared.clone())),
            env.spawn(node_status::renew_lease_forever(shared.clone())),
            env.spawn(shared.clone().follow_pods()),
            env.spawn(statics::follow_forever(shared.clone())),
        ];
        if let Some(settings) = shared.config.settings.shutdown.clone() {
            tasks.push(env.spawn(shutdown::watch_forever(shared.clone(), settings)));
        }
        if shared.runtime.has_files() {
            tasks.push(env.spawn(cgroups::enforce_allocatable(shared.clone())));
            tasks.push(env.spawn(logs::rotate_forever(shared.clone())));
            tasks.push(env.spawn(volumes::refresh_forever(shared.clone())));
            tasks.push(env.spawn(volumes::measure_forever(shared.clone())));
            tasks.push(env.spawn(images::collect_forever(shared.clone())));
            tasks.push(env.spawn(metrics::measure_forever(shared.clone())));
            tasks.push(env.spawn(eviction::watch_forever(shared.clone())));
            tasks.push(env.spawn(csi::follow_forever(shared.clone())));
            tasks.push(env.spawn(csi::measure_forever(shared.clone())));
            tasks.push(env.spawn(csi::keep_node_forever(shared.clone())));
            tasks.push(env.spawn(oom::watch_forever(shared.clone())));
            tasks.push(env.spawn(claims::follow_forever(shared.clone())));
            let folder = &shared.config.settings.plugin_dir;
            match plugins::prepare(folder) {
                Ok(()) => {
                    tasks.push(env.spawn(plugins::follow_forever(shared.clone())));
                    tasks.push(env.spawn(devices::serve_forever(shared.clone())));
                    tasks.push(env.spawn(pod_resources::serve_forever(shared.clone())));
                }
                Err(error) => {
                    tracing::warn!(folder = %folder.display(), %error, "the plugin folder cannot be prepared: no CSI, DRA or device plugin can register")
                }
            }
        }
        Ok(Self { shared, tasks, port })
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
        for task in &self.tasks {
            task.abort();
        }
    }
}
