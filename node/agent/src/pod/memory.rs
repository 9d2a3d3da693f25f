use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use k8s_openapi::api::core::v1::Pod;
use keelstone_env::Backoff;

use super::{
    container::past_run,
    ending::Ending,
    resize::{Allocation, Refusal},
    view::{View, is_changed, newest, restart_policy, restarts_all},
};
use crate::{
    constants::{RESTART_BACKOFF_RESET_S, RESTART_BACKOFF_S_MAX, RESTART_BACKOFF_S_MIN},
    runtime::{ContainerPhase, SandboxState},
};

const NS_PER_S: i64 = 1_000_000_000;

/// The agent's notes on a pod, beside the state that the runtime shows. All of them may be lost with the agent:
/// a restarted agent begins with [`PodMemory::of_told`] and is right again after the next probes.
#[derive(Clone, Debug, Default)]
pub struct PodMemory {
    pub containers: BTreeMap<String, ContainerMemory>,
    /// The sandboxes at the last sync; `None` before the first. The pod's status is made from them: a
    /// container's exit that has not been counted yet might look like the pod's end.
    pub seen: Option<Vec<SandboxState>>,
    /// The termination messages of ended containers, by container id.
    pub last_words: BTreeMap<String, String>,
    /// When the node saw the pod first.
    pub began_unix_s: Option<i64>,
    /// The pod has passed admission, so its requests count.
    pub admitted: bool,
    /// The pod is ended by the node: refused, evicted, past its deadline.
    pub failed: Option<Failure>,
    /// The deadline of a terminating pod.
    pub ending: Option<Ending>,
    /// The container that is being started now. Until its postStart hook is over it does not count as running.
    pub starting: Option<String>,
    /// The resources that the node has given to the admitted pod.
    pub allocation: Option<Allocation>,
    /// Why the allocation is not what the spec asks for now.
    pub resize_refused: Option<Refusal>,
    /// Why a container does not have its allocated resources, if the last resize failed.
    pub resize_error: Option<String>,
    /// The last runs, by container, that ended when a restart rule restarted all containers of the pod.
    pub past: BTreeMap<String, u32>,
    /// The last runs, by container, of which there are logs: they count when the runtime has lost them.
    pub logged: BTreeMap<String, u32>,
    /// Why the sandbox could not be started, if the last try failed.
    pub sandbox_error: Option<String>,
    /// The sandbox's starts in a row that failed.
    pub sandbox_failures: u32,
    /// The sandbox's start is not retried before this time.
    pub sandbox_retry_at_unix_s: i64,
}

/// Why the node ends a pod, whose phase becomes `Failed`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failure {
    pub reason: String,
    pub message: String,
    /// A grace period that overrides the pod's own, if it is shorter.
    pub grace_s: Option<u64>,
    /// The pod has done nothing wrong (an eviction): its condition `DisruptionTarget` says so.
    pub disrupts: bool,
}

impl Failure {
    pub fn new(reason: impl Into<String>, message: impl Into<String>) -> Self {
        Self { reason: reason.into(), message: message.into(), ..Self::default() }
    }
}

/// Locks the memory, also after a panic of a task that held it: its content is right again after the next probes.
pub fn lock(memory: &Mutex<PodMemory>) -> MutexGuard<'_, PodMemory> {
    memory.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Clone, Debug, Default)]
pub struct ContainerMemory {
    /// Exits in a row that count for the back-off.
    pub failures: u32,
    /// No restart before this time.
    pub retry_at_unix_s: i64,
    /// Why it could not be started, if the last try failed: reason (`ErrImagePull`, `ImagePullBackOff`,
    /// `CreateContainerConfigError`, `RunContainerError`) and message.
    pub start_error: Option<(String, String)>,
    /// Starts in a row that failed.
    pub start_failures: u32,
    /// The id of the container whose end has been counted.
    pub counted: String,
    /// The id of a container that the node ends to start it anew. It stays once the container has been counted only if
    /// the cause was a new image.
    pub replacing: String,
    /// The container that was counted was stopped to be restarted (a probe had failed, the spec names another image):
    /// its exit code neither prevents that nor restarts other containers.
    pub replaced: bool,
    /// The image that the back-off is for. Another one is tried at once.
    pub image: String,
    pub startup: ProbeState,
    pub liveness: ProbeState,
    pub readiness: ProbeState,
}

impl ContainerMemory {
    /// The container that was counted was stopped for a new image, which is started under every restart policy.
    pub(super) fn has_new_image(&self) -> bool {
        self.replaced && self.replacing == self.counted
    }
}

/// The result of one kind of probe on the running container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProbeState {
    /// There is no such probe, or it has no result yet.
    #[default]
    Unknown,
    Success,
    Failure,
}

impl PodMemory {
    /// Restores the probe results that an earlier agent has reported for containers that still run: they hold
    /// until a probe says otherwise, so that the agent's own restart takes no pod from its Services. A restart of all
    /// containers continues too.
    pub fn of_told(pod: &Pod, sandboxes: &[SandboxState]) -> Self {
        let mut memory = Self::default();
        let status = pod.status.as_ref();
        let told = status.into_iter().flat_map(|s| s.container_statuses.iter().chain(&s.init_container_statuses));
        for told in told.flatten() {
            let same = newest(sandboxes, &told.name)
                .is_some_and(|c| c.is_running() && Some(&c.id) == told.container_id.as_ref());
            let verdict = |good: bool| if good && same { ProbeState::Success } else { ProbeState::Unknown };
            let (startup, readiness) = (verdict(told.started == Some(true)), verdict(told.ready));
            memory.past.extend(past_run(told).map(|run| (told.name.clone(), run)));
            memory.containers.insert(told.name.clone(), ContainerMemory { startup, readiness, ..Default::default() });
        }
        memory
    }

    /// Counts containers that exited since the last time, for their restart back-off. Returns their names.
    pub fn count_ends(&mut self, pod: &Pod, sandboxes: &[SandboxState], now_unix_s: i64) -> Vec<String> {
        let spec = pod.spec.as_ref();
        let mains = spec.map(|s| s.containers.as_slice()).unwrap_or_default();
        let inits = spec.and_then(|s| s.init_containers.as_deref()).unwrap_or_default();
        let mut ended = Vec::new();
        let mut all_restart = false;
        for container in inits.iter().chain(mains) {
            let Some(newest) = newest(sandboxes, &container.name) else { continue };
            let ContainerPhase::Exited { code, finished_unix_ns, .. } = newest.phase else { continue };
            let memory = self.containers.entry(container.name.clone()).or_default();
            if memory.counted == newest.id {
                continue;
            }
            let ran_s = finished_unix_ns.saturating_sub(newest.started_unix_ns) / NS_PER_S;
            let started = newest.started_unix_ns > 0;
            let image = container.image.clone().unwrap_or_default();
            let other_image = !memory.image.is_empty() && memory.image != image;
            let fresh = other_image || started && u64::try_from(ran_s).unwrap_or(0) >= RESTART_BACKOFF_RESET_S;
            let failures = if fresh { 1 } else { memory.failures.saturating_add(1) };
            // Counted from now at the latest: a wall clock that jumped makes no pause longer.
            let ended_s = (finished_unix_ns / NS_PER_S).min(now_unix_s);
            let probe_failed = [memory.startup, memory.liveness].contains(&ProbeState::Failure);
            let was_stopped = memory.replacing == newest.id;
            let has_new_image = was_stopped && is_changed(pod, container, newest);
            let replaced =
                has_new_image || if probe_failed { restart_policy(pod, container) != "Never" } else { was_stopped };
            let is_past = self.past.get(&container.name).is_some_and(|last| newest.attempt <= *last);
            all_restart |= !replaced && !is_past && restarts_all(container, code);
            *memory = ContainerMemory {
                failures,
                retry_at_unix_s: ended_s.saturating_add(backoff_s(failures)),
                counted: newest.id.clone(),
                replacing: if has_new_image { newest.id.clone() } else { String::new() },
                replaced,
                image,
                ..ContainerMemory::default()
            };
            ended.push(container.name.clone());
        }
        // The containers of a pod that ends exit because they are stopped.
        if all_restart && (View { pod, sandboxes, memory: self, now_unix_s }).grace_s().is_none() {
            let runs = inits.iter().chain(mains).filter_map(|c| newest(sandboxes, &c.name));
            self.past.extend(runs.map(|run| (run.name.clone(), run.attempt)));
        }
        ended
    }
}

/// The back-off after `failures` exits in a row: 10 s, 20 s, 40 s ... 300 s; none after the first.
///
/// # Example
/// A container that ends at once: started, at once again, then after 10 s, 20 s, 40 s.
pub fn backoff_s(failures: u32) -> i64 {
    failures.checked_sub(1).map_or(0, |failures| pause_s(failures, RESTART_BACKOFF_S_MIN, RESTART_BACKOFF_S_MAX))
}

/// Exponential back-off after `failures` in a row: none, the shortest, twice as long ... the longest.
pub fn pause_s(failures: u32, shortest_s: u64, longest_s: u64) -> i64 {
    let Some(doublings) = failures.checked_sub(1) else { return 0 };
    let seconds = Backoff::from_secs(shortest_s.min(longest_s), longest_s).nth(doublings).as_secs();
    i64::try_from(seconds).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_up_to_its_bound() {
        let pauses: Vec<i64> = (0..9).map(backoff_s).collect();
        assert_eq!(pauses, [0, 0, 10, 20, 40, 80, 160, 300, 300]);
        assert_eq!(backoff_s(u32::MAX), 300);
    }
}
