//! The pod worker (the kubelet's `syncPod` loop): takes a snapshot of one pod, plans, and carries the plan
//! out. The pod's status is reported to the API beside that. All workers share the agent's [`Shared`] state;
//! a worker ends once nothing of its pod is left on the node.

use std::{
    collections::BTreeMap,
    future::Future,
    panic::AssertUnwindSafe,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::FutureExt;
use k8s_openapi::{
    api::core::v1::{Node, Pod},
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::Timestamp,
};
use keelstone_client::{EventType, Object, ObjectRef};
use keelstone_env::fault::{self, Point};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use crate::{
    act::Hurry,
    admit,
    agent::Shared,
    checkpoint::Part,
    constants::{CSI_RETRY_S, NODE_READ_S_MAX},
    lifecycle::PreStops,
    logs,
    pod::{Action, Allocation, Ending, Failure, PodMemory, asked, grace_s, lock, plan},
    runtime::{ContainerState, SandboxState},
    statics::is_static,
    termination_message,
};

/// The resync interval of a pod whose worker has nothing to do, in case a wake-up was lost.
pub(crate) const IDLE: Duration = Duration::from_secs(60);
/// The pause before a failed action or a failed write is retried.
pub(crate) const RETRY: Duration = Duration::from_secs(1);
/// The pause before a pod's volumes are unmounted again after a failure.
pub(crate) const UNMOUNTED: Duration = Duration::from_secs(CSI_RETRY_S);
/// The pause after a sync that ended in a panic.
pub(crate) const PANICKED: Duration = Duration::from_secs(30);
const DEADLINE_EXCEEDED: &str = "DeadlineExceeded";

pub struct Worker {
    pub(crate) shared: Arc<Shared>,
    pub(crate) uid: String,
    pub(crate) begun: Instant,
    pub(crate) wake: Arc<Notify>,
    pub(crate) memory: Arc<Mutex<PodMemory>>,
    pub(crate) pre_stops: PreStops,
    /// Notified when the pod's status may have changed.
    pub(crate) status_changed: Notify,
    /// Held while the status is written.
    pub(crate) reporting: tokio::sync::Mutex<()>,
    /// Whether `memory` has been restored from the status that an earlier agent reported.
    remembers: AtomicBool,
    /// A resize has had its event `ResizeStarted`, and not yet `ResizeCompleted`.
    pub(crate) is_resizing: AtomicBool,
    /// The pod was ending when the current sync began, so no container of it is being started.
    pub(crate) is_ending: AtomicBool,
    /// The removal of the pod's files has begun, so this worker cannot run the pod again.
    pub(crate) is_discarded: AtomicBool,
    /// The resources that were allocated to the pod, as they are recorded on disk.
    pub(crate) kept: Mutex<Option<Allocation>>,
    /// The pod as it was last seen in the API: what is left when it is gone from there.
    last: Mutex<Option<Arc<Pod>>>,
}

/// A pod's spec and sandboxes at the start of one sync.
pub(crate) struct PodSnapshot {
    pub pod: Arc<Pod>,
    pub sandboxes: Vec<SandboxState>,
    pub ending: Option<Ending>,
    /// The API still has the pod.
    in_api: bool,
    /// The remaining time that the pod may be active.
    active_for: Option<Duration>,
}

/// The outcome of one sync.
pub(crate) enum SyncOutcome {
    /// Nothing of the pod is left here.
    Gone,
    /// Something was done: sync again at once.
    Again,
    WaitFor(Duration),
}

impl Worker {
    pub fn new(shared: Arc<Shared>, uid: &str) -> Self {
        Self {
            begun: shared.env.now(),
            shared,
            uid: uid.to_owned(),
            wake: Arc::new(Notify::new()),
            memory: Arc::default(),
            pre_stops: PreStops::default(),
            status_changed: Notify::new(),
            reporting: tokio::sync::Mutex::default(),
            remembers: AtomicBool::new(false),
            is_resizing: AtomicBool::new(false),
            is_ending: AtomicBool::new(false),
            is_discarded: AtomicBool::new(false),
            kept: Mutex::new(None),
            last: Mutex::new(None),
        }
    }

    /// Works until nothing of the pod is left on the node.
    pub async fn run(self: Arc<Self>) {
        self.shared.checkpoints.open(&self.uid);
        tokio::select! {
            biased;
            () = self.work() => {}
            () = self.report_status_forever() => {}
        }
        self.shared.probes.forget(&self.uid);
        self.shared.forget_worker(&self.uid);
        if self.is_wanted() {
            self.shared.wake(std::slice::from_ref(&self.uid));
        }
    }

    /// Whether the API has the pod, and not for deletion. A restore can bring a deleted pod back with the same uid.
    fn is_wanted(&self) -> bool {
        self.shared.pod(&self.uid).is_some_and(|pod| !pod.is_terminating())
    }

    /// `namespace/name` of the pod, after its first sync.
    pub(crate) fn last_key(&self) -> Option<String> {
        self.last.lock().expect("no panic under this lock").as_ref().map(|pod| pod.key())
    }

    async fn work(&self) {
        loop {
            // A pod whose sync panics disturbs no other, and is retried.
            // On the heap, so that a pod at rest does not keep the memory that its start needs.
            let sync = AssertUnwindSafe(Box::pin(self.sync())).catch_unwind().await;
            match sync.unwrap_or(SyncOutcome::WaitFor(PANICKED)) {
                SyncOutcome::Gone => return,
                SyncOutcome::Again => {}
                SyncOutcome::WaitFor(pause) => {
                    tokio::select! {
                        biased;
                        () = self.wake.notified() => {}
                        () = tokio::time::sleep(pause) => {}
                    }
                }
            }
        }
    }

    async fn sync(&self) -> SyncOutcome {
        fault::pause(Point::AgentSync).await;
        lock(&self.memory).starting = None;
        if self.is_discarded.load(Ordering::Relaxed) && self.is_wanted() {
            return self.discard().await;
        }
        let Some(snapshot) = self.snapshot().await else { return self.discard().await };
        self.is_ending.store(snapshot.ending.is_some(), Ordering::Relaxed);
        let plan = plan(&snapshot.pod, &snapshot.sandboxes, &self.memory(), self.shared.now_unix_s());
        if plan.actions.contains(&Action::Finish) {
            return match snapshot.in_api {
                true => self.finish().await,
                false => self.discard().await,
            };
        }
        if plan.actions.is_empty() {
            let pauses = [Some(IDLE), plan.wake_after, snapshot.active_for];
            return SyncOutcome::WaitFor(pauses.into_iter().flatten().min().unwrap_or(IDLE));
        }
        let (hurry, hurried) = watch::channel(false);
        let operation = if plan.actions.contains(&Action::StartSandbox { attempt: 0 }) { "create" } else { "sync" };
        let begun = self.shared.env.now();
        let acting = self.carry_out(&snapshot, plan.actions, Hurry(hurried));
        let results = self.accompany(&snapshot, &hurry, acting).await;
        self.shared.durations.pod_worker.observe([operation], self.shared.env.now() - begun);
        match results.contains(&true) {
            // A plan from the state before would do the same again.
            true => self.shared.observe_now().await,
            // The failures are reported also while the runtime is down.
            false => _ = tokio::time::timeout(RETRY, self.shared.observe_now()).await,
        }
        self.status_changed.notify_one();
        match results.contains(&false) && !*hurry.borrow() {
            true => SyncOutcome::WaitFor(RETRY),
            false => SyncOutcome::Again,
        }
    }

    /// Takes a snapshot of the pod, and runs admission on a new one; `None` if nothing is left of it but files.
    async fn snapshot(&self) -> Option<PodSnapshot> {
        let shared = &self.shared;
        let (sandboxes, in_api) = (shared.sandboxes_of(&self.uid), shared.pod(&self.uid));
        let last = self.last.lock().expect("no panic under this lock").clone();
        let pod = match (&in_api, last) {
            (Some(pod), _) => pod.clone(),
            (None, _) if sandboxes.is_empty() => return None,
            (None, Some(last)) => Arc::new(deleted(&last, shared.now_unix_s())),
            (None, None) => {
                let last = shared.checkpoints.get(&self.uid, Part::Pod).unwrap_or_else(|| orphan(&sandboxes));
                Arc::new(deleted(&last, shared.now_unix_s()))
            }
        };
        if in_api.is_some() {
            self.last.lock().expect("no panic under this lock").clone_from(&in_api);
        }
        // A static pod is known from its file.
        if !is_static(&pod) {
            shared.checkpoints.put_pod(&pod).await;
        }
        let now = shared.now_unix_s();
        self.remember(&pod, &sandboxes, now).await;
        self.read_node_if_wrong(&pod).await;
        self.admit(&pod, &sandboxes);
        let pod = self.given(&pod);
        self.keep_allocation().await;
        let active_for = active_for(&pod, now);
        if active_for == Some(Duration::ZERO) {
            let message = "Pod was active on the node longer than the specified deadline";
            self.fail(&pod, Failure::new(DEADLINE_EXCEEDED, message));
        }
        let ending = {
            let mut memory = lock(&self.memory);
            memory.ending = Ending::next(memory.ending, grace_s(&pod, &sandboxes, &memory, now), shared.env.now());
            memory.ending
        };
        shared.probes.follow(&self.uid, &pod, &sandboxes, &self.memory, &self.wake);
        self.status_changed.notify_one();
        let active_for = active_for.filter(|left| !left.is_zero());
        Some(PodSnapshot { pod, sandboxes, ending, in_api: in_api.is_some(), active_for })
    }

    /// Waits for `acting`. Meanwhile every change of the pod is checked, and `hurry` is signalled once the
    /// pod must terminate sooner than when its actions were planned.
    async fn accompany<T>(
        &self,
        planned: &PodSnapshot,
        hurry: &watch::Sender<bool>,
        acting: impl Future<Output = T>,
    ) -> T {
        let watching = async {
            loop {
                tokio::select! {
                    biased;
                    () = self.wake.notified() => {}
                    () = tokio::time::sleep(planned.active_for.unwrap_or(IDLE)) => {}
                }
                let now = self.snapshot().await;
                if now.is_none_or(|now| Ending::is_nearer(now.ending, planned.ending)) {
                    hurry.send_replace(true);
                }
            }
        };
        tokio::select! {
            biased;
            done = acting => done,
            never = watching => never,
        }
    }

    fn memory(&self) -> PodMemory {
        lock(&self.memory).clone()
    }

    /// Restores the memory from an earlier agent's status, once, and notes the containers that ended since
    /// the last sync.
    async fn remember(&self, pod: &Pod, sandboxes: &[SandboxState], now_unix_s: i64) {
        let (logged, allocation) = match self.remembers.load(Ordering::Relaxed) {
            true => Default::default(),
            false => (self.logged_runs(pod).await, self.kept_allocation().await),
        };
        let known = lock(&self.memory).last_words.clone();
        let messages = termination_message::read(&self.shared, pod, sandboxes, &known).await;
        let mut memory = lock(&self.memory);
        if !self.remembers.swap(true, Ordering::Relaxed) {
            *memory =
                PodMemory { logged, allocation, began_unix_s: Some(now_unix_s), ..PodMemory::of_told(pod, sandboxes) };
        }
        memory.last_words.extend(messages);
        memory.last_words.retain(|id, _| sandboxes.iter().flat_map(|s| &s.containers).any(|c| c.id == *id));
        if let Some(allocation) = &mut memory.allocation {
            let has_ended =
                |id: &str| sandboxes.iter().flat_map(|s| &s.containers).any(|c| c.id == id && !c.is_running());
            allocation.forget(has_ended);
        }
        for name in memory.count_ends(pod, sandboxes, now_unix_s) {
            self.shared.terminations.count(pod, sandboxes, &name);
        }
        memory.seen = Some(sandboxes.to_vec());
    }

    /// The last runs of containers that have logs: what is left when the runtime has lost them.
    async fn logged_runs(&self, pod: &Pod) -> BTreeMap<String, u32> {
        let shared = &self.shared;
        if !shared.runtime.has_files() {
            return BTreeMap::new();
        }
        let containers = pod.spec.iter().flat_map(|s| s.init_containers.iter().flatten().chain(&s.containers));
        let names: Vec<String> = containers.map(|c| c.name.clone()).collect();
        let dir = shared.logs.of_pod(pod);
        let newest = move |name: String| logs::newest_run(&dir.join(&name)).map(|run| (name, run));
        shared.env.offload(move || names.into_iter().filter_map(newest).collect()).await
    }

    /// The scheduler may have seen a label or the end of a taint before this agent has, and a refusal is final.
    async fn read_node_if_wrong(&self, pod: &Pod) {
        let shared = &self.shared;
        if !lock(&self.memory).admitted && shared.node().is_some_and(|node| admit::wrong_node(pod, &node).is_some()) {
            let nodes = shared.client.resource::<Node>();
            let read = tokio::time::timeout(Duration::from_secs(NODE_READ_S_MAX), nodes.get(&shared.config.node_name));
            if let Ok(Ok(node)) = Box::pin(read).await {
                shared.set_node(node);
            }
        }
    }

    /// The kubelet's admission: refuses a pod that may not run here at all, before anything of it has run.
    fn admit(&self, pod: &Pod, sandboxes: &[SandboxState]) {
        // One at a time: each pod is checked against those admitted before it.
        let _one = self.shared.admitting();
        let (admitted, failed) = {
            let memory = lock(&self.memory);
            (memory.admitted, memory.failed.is_some())
        };
        if admitted || failed {
            return;
        }
        let phase = pod.status.as_ref().and_then(|s| s.phase.as_deref());
        let ended = matches!(phase, Some("Succeeded" | "Failed"));
        let refusal = match !sandboxes.is_empty() || ended || pod.is_terminating() {
            true => None,
            false => self.refusal(pod),
        };
        match refusal {
            Some((reason, message)) => self.fail(pod, Failure::new(reason, format!("Pod was rejected: {message}"))),
            None => {
                let mut memory = lock(&self.memory);
                memory.admitted = true;
                memory.allocation.get_or_insert_with(|| Allocation { given: asked(pod), ..Allocation::default() });
            }
        }
    }

    /// Why the pod is refused. A critical pod that only lacks room is not: others end for it.
    fn refusal(&self, pod: &Pod) -> Option<(String, String)> {
        let (context, runtime) = (self.shared.admit_context(&self.uid), &self.shared.runtime);
        let refusal = admit::refusal(pod, &context);
        if refusal.as_ref().is_some_and(|(reason, _)| !reason.starts_with("OutOf")) {
            return refusal;
        }
        if let Some(what) = runtime.lacks(pod) {
            let message = format!("the {} runtime does not implement {what}", runtime.name());
            return Some(("UnsupportedPodSpec".into(), message));
        }
        let victims = refusal.as_ref().map(|_| admit::victims(pod, &context))?;
        for victim in &victims {
            let failure = Failure::new("Preempting", "Preempted in order to admit critical pod");
            self.shared.end_pod(victim.uid(), Failure { disrupts: true, ..failure });
        }
        refusal.filter(|_| victims.is_empty())
    }

    /// Terminates the pod with the phase `Failed`, unless that has begun already.
    pub(crate) fn fail(&self, pod: &Pod, failure: Failure) {
        let mut memory = lock(&self.memory);
        if memory.failed.is_none() {
            // A deadline is the pod's own wish.
            let kind = if failure.reason == DEADLINE_EXCEEDED { EventType::Normal } else { EventType::Warning };
            self.shared.events.event(&ObjectRef::of(pod), kind, &failure.reason, failure.message.clone());
            memory.failed = Some(failure);
        }
    }
}

/// The remaining time that a pod may be active (`activeDeadlineSeconds`), while it is active.
fn active_for(pod: &Pod, now_unix_s: i64) -> Option<Duration> {
    let status = pod.status.as_ref()?;
    let ended = matches!(status.phase.as_deref(), Some("Succeeded" | "Failed"));
    let limit_s = pod.spec.as_ref()?.active_deadline_seconds.filter(|_| !ended && !pod.is_terminating())?;
    let since = status.start_time.as_ref()?.0.as_second();
    let left_s = since.saturating_add(limit_s).saturating_sub(now_unix_s);
    Some(Duration::from_secs(u64::try_from(left_s).unwrap_or(0)))
}

/// A container of the pod, as events name it.
pub(crate) fn reference(pod: &Pod, container: &str) -> ObjectRef {
    let spec = pod.spec.as_ref();
    let is_init = spec.iter().flat_map(|s| s.init_containers.iter().flatten()).any(|c| c.name == container);
    let is_main = spec.iter().flat_map(|s| &s.containers).any(|c| c.name == container);
    let kind = match (is_init, is_main) {
        (true, _) => "initContainers",
        (false, true) => "containers",
        (false, false) => "ephemeralContainers",
    };
    ObjectRef::of(pod).field_path(format!("spec.{kind}{{{container}}}"))
}

/// The pod as it would be if its deletion had been seen.
fn deleted(last: &Pod, now_unix_s: i64) -> Pod {
    let mut pod = last.clone();
    if pod.metadata.deletion_timestamp.is_none() {
        let grace_s = pod.spec.as_ref().and_then(|s| s.termination_grace_period_seconds).unwrap_or(30);
        pod.metadata.deletion_grace_period_seconds = Some(grace_s);
        let at = Timestamp::from_second(now_unix_s.saturating_add(grace_s)).unwrap_or_default();
        pod.metadata.deletion_timestamp = Some(Time(at));
    }
    pod
}

/// Stands for a pod of which only the sandboxes are left: it was deleted while the agent was away.
fn orphan(sandboxes: &[SandboxState]) -> Pod {
    let identity = sandboxes.first().map(|s| s.pod.clone()).unwrap_or_default();
    let mut pod = Pod::default();
    pod.metadata.name = Some(identity.name);
    pod.metadata.namespace = Some(identity.namespace);
    pod.metadata.uid = Some(identity.uid);
    pod.spec = Some(k8s_openapi::api::core::v1::PodSpec::default());
    pod
}

/// The newest running container of a name.
pub(crate) fn running<'a>(sandboxes: &'a [SandboxState], name: &str) -> Option<&'a ContainerState> {
    let all = sandboxes.iter().filter(|s| s.ready).flat_map(|s| &s.containers);
    all.filter(|c| c.name == name && c.is_running()).max_by_key(|c| c.attempt)
}
