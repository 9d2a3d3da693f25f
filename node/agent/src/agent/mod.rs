//! The state that the parts of an agent share, and the workers of its pods.

mod own_writes;
mod pod_source;
mod relist;
mod startup;
mod tasks;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, atomic::AtomicU64},
};

use k8s_openapi::api::core::v1::{Node, Pod, PodStatus};
use keelstone_client::{Client, EventRecorder, Object};
use keelstone_env::Env;
use keelstone_metrics::Scrape;
use tokio::{sync::Notify, time::Instant};

pub use startup::Agent;
pub(crate) use tasks::Tasks;

use crate::{
    admit::AdmitContext,
    checkpoint::Checkpoints,
    claims::Claims,
    config::AgentConfig,
    csi::Csi,
    devices::Devices,
    eviction::Eviction,
    images::Images,
    logs, metrics,
    objects::Objects,
    options::NodeOptions,
    pod::{Failure, add_mounts, add_second_family, allocated, lock, status},
    probes::Probes,
    runtime::{ContainerState, Runtime, SandboxState},
    shutdown::Shutdown,
    statics::is_mirror,
    volumes::Volumes,
    worker::Worker,
};

/// The state that all parts of one agent share.
pub struct Shared {
    pub env: Env,
    pub config: AgentConfig,
    pub(crate) options: NodeOptions,
    pub(crate) tasks: Tasks,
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
    /// Notified when the Lease is renewed after a gap.
    pub(crate) heartbeat_resumed: Notify,
    /// Notified when the agent keeps a pod that the informer may not have yet.
    written: Notify,
    admitting: Mutex<()>,
    /// When the runtime last answered a poll; at first when the agent began.
    answered: Mutex<Instant>,
    polls_begun: AtomicU64,
    /// The number of the last poll that the runtime answered.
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

    /// The pod with the resources that it has here, which differ from its spec while a resize is not granted.
    pub(crate) fn allocated(&self, pod: &Arc<Pod>) -> Arc<Pod> {
        let Some(worker) = self.state().workers.get(pod.uid()).cloned() else { return pod.clone() };
        let memory = lock(&worker.memory);
        allocated(pod.clone(), memory.allocation.as_ref())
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

    #[deprecated(since = "0.2.0", note = "the agent keeps the responses to its own status writes")]
    pub fn note_told(&self, pod: &Pod) {
        self.keep_reported(Arc::new(pod.clone()));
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
            Some(allocated(pod, memory.as_ref().and_then(|memory| memory.allocation.as_ref())))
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
            self.add_device_health(&mut status, pod);
        }
        status
    }

    /// As by the kubelet, for the main containers only.
    fn add_device_health(&self, status: &mut PodStatus, pod: &Pod) {
        for shown in status.container_statuses.iter_mut().flatten() {
            let mut containers = pod.spec.iter().flat_map(|spec| &spec.containers);
            let Some(container) = containers.find(|container| container.name == shown.name) else { continue };
            let all = [self.devices.health(pod.uid(), &container.name), self.claims.health(pod, container)].concat();
            shown.allocated_resources_status = Some(all).filter(|all| !all.is_empty());
        }
    }

    /// Has these pods write their status if it has changed.
    pub(crate) fn report_again(&self, uids: &BTreeSet<String>) {
        let state = self.state();
        uids.iter().filter_map(|uid| state.workers.get(uid)).for_each(|worker| worker.status_changed.notify_one());
    }

    /// A sandbox's address of each family; none on the host's network.
    pub fn addresses_of(&self, sandbox: Option<&SandboxState>) -> Vec<String> {
        let Some(sandbox) = sandbox.filter(|sandbox| !sandbox.ip.is_empty()) else { return Vec::new() };
        std::iter::once(sandbox.ip.clone()).chain(self.runtime.second_address(&sandbox.id)).collect()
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
            self.tasks.spawn(worker.run());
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
}
