//! The status of one container, from its spec, the runtime's report of its runs, and the pause before its
//! restart. Pure; `tests/pod/containers.txt` has a line for each case.

use k8s_openapi::{
    api::core::v1::{
        Container, ContainerState as ApiState, ContainerStateRunning, ContainerStateTerminated, ContainerStateWaiting,
        ContainerStatus, Pod,
    },
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::Timestamp,
};
use keelstone_client::Object;

use super::{
    memory::{ProbeState, backoff_s},
    resources,
    view::{LOST_CODE, Next, View, is_sidecar},
};
use crate::{
    constants::POD_TERMINATION_MESSAGES_BYTES_MAX,
    runtime::{ContainerPhase, ContainerState},
};

/// The reason of a termination that the agent has not observed.
const LOST: &str = "ContainerStatusUnknown";

pub(super) fn time(unix_s: i64) -> Time {
    Time(Timestamp::from_second(unix_s).unwrap_or_default())
}

fn time_ns(unix_ns: i64) -> Time {
    time(unix_ns.div_euclid(1_000_000_000))
}

pub(super) fn container_status(view: &View, container: &Container) -> ContainerStatus {
    match view.newest(&container.name) {
        Some(newest) if awaits_turn(view, container, newest) => of_next_run(view, container, newest),
        Some(newest) => of_run(view, container, newest),
        None => of_told(view, container),
    }
}

/// All containers are restarted, and this one waits for those before it.
fn awaits_turn(view: &View, container: &Container, newest: &ContainerState) -> bool {
    view.is_past(newest) && !newest.is_running() && !matches!(view.next(container), Next::Wait(_))
}

/// A kubelet has removed the last run by now, and has counted the next.
fn of_next_run(view: &View, container: &Container, last: &ContainerState) -> ContainerStatus {
    ContainerStatus {
        name: container.name.clone(),
        image: container.image.clone().unwrap_or_default(),
        restart_count: restart_count(view, container, last.attempt.saturating_add(1)),
        started: Some(false),
        state: Some(not_started(view, container)),
        last_state: Some(ended(Some(restarted_with_all()))),
        ..ContainerStatus::default()
    }
}

/// It never falls, whatever the runtime has forgotten.
fn restart_count(view: &View, container: &Container, attempt: u32) -> i32 {
    i32::try_from(attempt).unwrap_or(i32::MAX).max(view.told(&container.name).map_or(0, |told| told.restart_count))
}

/// The number of the last run, if this status says that the container waits for its turn to restart with all others.
pub(super) fn past_run(status: &ContainerStatus) -> Option<u32> {
    let last = status.last_state.as_ref()?.terminated.as_ref()?;
    let is_waiting = status.container_id.is_none() && *last == restarted_with_all();
    u32::try_from(status.restart_count).ok()?.checked_sub(1).filter(|_| is_waiting)
}

/// The status of a container of which the runtime knows a run.
fn of_run(view: &View, container: &Container, newest: &ContainerState) -> ContainerStatus {
    let memory = view.memory(&container.name);
    let state = state(view, container, newest);
    let succeeded = |probe: bool, verdict: fn(&super::ContainerMemory) -> ProbeState| {
        !probe || memory.is_some_and(|m| verdict(m) == ProbeState::Success)
    };
    let started = state.running.is_some() && succeeded(container.startup_probe.is_some(), |m| m.startup);
    let is_plain_init = view.inits().iter().any(|c| c.name == container.name) && !is_sidecar(container);
    let ready = match is_plain_init {
        true => state.terminated.as_ref().is_some_and(|end| end.exit_code == 0),
        false => started && succeeded(container.readiness_probe.is_some(), |m| m.readiness),
    };
    let (allocated_resources, resources) = resources::of_container(view, newest);
    ContainerStatus {
        allocated_resources,
        resources,
        name: container.name.clone(),
        image: newest.image.clone(),
        image_id: newest.image_id.clone(),
        container_id: Some(newest.id.clone()),
        restart_count: restart_count(view, container, newest.attempt),
        ready,
        started: Some(started),
        last_state: Some(ended(end_before(view, container, newest, &state))),
        state: Some(state),
        ..ContainerStatus::default()
    }
}

fn state(view: &View, container: &Container, newest: &ContainerState) -> ApiState {
    if newest.phase == ContainerPhase::Created || view.is_starting(newest) {
        return not_started(view, container);
    }
    let start_error = view.memory(&container.name).and_then(|m| m.start_error.clone());
    match (view.next(container), start_error) {
        (Next::Stay, _) => {
            let running = ContainerStateRunning { started_at: Some(time_ns(newest.started_unix_ns)) };
            ApiState { running: Some(running), ..ApiState::default() }
        }
        (Next::Done { .. }, _) => ended(Some(end(view, newest))),
        (_, Some((reason, message))) => waiting(&reason, Some(message)),
        (Next::Wait(_), None) => {
            let pause_s = backoff_s(view.memory(&container.name).map_or(0, |m| m.failures));
            let (name, pod, pause) = (&container.name, described(view.pod), duration(pause_s));
            let message = format!("back-off {pause} restarting failed container={name} pod={pod}");
            waiting("CrashLoopBackOff", Some(message))
        }
        (Next::Start, None) => ended(Some(end(view, newest))),
    }
}

/// The state of a container that was never started, or is being started for the first time.
fn not_started(view: &View, container: &Container) -> ApiState {
    let usual = if view.inits().is_empty() { "ContainerCreating" } else { "PodInitializing" };
    // No start is retried in a deleted pod, so a kubelet no longer shows why the last one failed.
    let memory = view.memory(&container.name).filter(|_| view.pod.metadata.deletion_timestamp.is_none());
    match memory.and_then(|m| m.start_error.clone()) {
        Some((reason, message)) if reason == "ContainerCreating" => waiting(usual, Some(message)),
        Some((reason, message)) => waiting(&reason, Some(message)),
        None => waiting(usual, view.memory.sandbox_error.clone()),
    }
}

fn waiting(reason: &str, message: Option<String>) -> ApiState {
    let waiting = ContainerStateWaiting { reason: Some(reason.to_owned()), message };
    ApiState { waiting: Some(waiting), ..ApiState::default() }
}

fn ended(end: Option<ContainerStateTerminated>) -> ApiState {
    ApiState { terminated: end, ..ApiState::default() }
}

/// The number of the run whose log is asked for: the newest one, or with `previous` the one before it.
///
/// # Errors
/// If there was no such run, in the words that clients know.
pub fn logged_run(pod: &str, container: &ContainerStatus, previous: bool) -> Result<u32, String> {
    let name = &container.name;
    let newest = u32::try_from(container.restart_count).unwrap_or(0);
    let state = container.state.clone().unwrap_or_default();
    let last = container.last_state.as_ref().and_then(|s| s.terminated.as_ref());
    if !previous && state.terminated.is_some() && container.container_id.is_none() {
        return Err(format!("container \"{name}\" in pod \"{pod}\" is terminated"));
    }
    if !previous && (state.running.is_some() || state.terminated.is_some()) {
        return Ok(newest);
    }
    if let Some(run) = past_run(container) {
        return Ok(run);
    }
    match last {
        // While a restart is awaited, the run before is the newest one.
        Some(end) if end.container_id == container.container_id => Ok(newest),
        Some(_) => Ok(newest.saturating_sub(1)),
        None if previous => Err(format!("previous terminated container \"{name}\" in pod \"{pod}\" not found")),
        None => {
            let why = match state.waiting.and_then(|w| w.reason).unwrap_or_default().as_str() {
                "ErrImagePull" => "image can't be pulled".to_owned(),
                "ImagePullBackOff" => "trying and failing to pull image".to_owned(),
                reason => reason.to_owned(),
            };
            Err(format!("container \"{name}\" in pod \"{pod}\" is waiting to start: {why}"))
        }
    }
}

/// A pod in messages: `name_namespace(uid)`.
pub fn described(pod: &Pod) -> String {
    format!("{}_{}({})", pod.name(), pod.namespace(), pod.uid())
}

/// Seconds as they are usually written: `10s`, `1m20s`, `5m0s`.
fn duration(seconds: i64) -> String {
    match seconds / 60 {
        0 => format!("{seconds}s"),
        minutes => format!("{minutes}m{}s", seconds % 60),
    }
}

/// The terminated state of a run that the runtime still knows.
fn end(view: &View, container: &ContainerState) -> ContainerStateTerminated {
    let (code, finished, reason, message) = match &container.phase {
        ContainerPhase::Exited { code, finished_unix_ns, reason, message } => {
            (*code, *finished_unix_ns, reason.clone(), message.clone())
        }
        // The sandbox went down under it.
        _ => (LOST_CODE, container.started_unix_ns, LOST.into(), String::new()),
    };
    let own = view.memory.last_words.get(&container.id);
    let said = [Some(&message), own].into_iter().flatten().filter(|m| !m.is_empty());
    let mut message = said.cloned().collect::<Vec<String>>().join(": ");
    let containers = view.inits().len() + view.mains().len();
    let mut length = message.len().min(POD_TERMINATION_MESSAGES_BYTES_MAX / containers.max(1));
    while !message.is_char_boundary(length) {
        length -= 1;
    }
    message.truncate(length);
    ContainerStateTerminated {
        exit_code: code,
        reason: Some(reason).filter(|r| !r.is_empty()),
        message: Some(message).filter(|m| !m.is_empty()),
        started_at: Some(time_ns(container.started_unix_ns)),
        finished_at: Some(time_ns(finished)),
        container_id: Some(container.id.clone()),
        ..ContainerStateTerminated::default()
    }
}

/// The end of the run before the one that `state` shows.
fn end_before(
    view: &View,
    container: &Container,
    newest: &ContainerState,
    state: &ApiState,
) -> Option<ContainerStateTerminated> {
    // A container that waits shows no run: its newest one is the one before.
    if state.waiting.is_some() && !newest.is_running() {
        return Some(end(view, newest));
    }
    let all = view.sandboxes.iter().flat_map(|s| &s.containers).filter(|c| c.name == container.name);
    let before = all.filter(|c| c.attempt < newest.attempt && !c.is_running()).max_by_key(|c| c.attempt);
    before.map(|c| if view.is_past(c) { restarted_with_all() } else { end(view, c) }).or_else(|| {
        // The runtime has forgotten the run; it was reported while it was known.
        let told = view.told(&container.name).filter(|_| newest.attempt > 0)?;
        let ends = [told.state.as_ref(), told.last_state.as_ref()].into_iter().flatten();
        let mut ends = ends.filter_map(|s| s.terminated.clone());
        ends.find(|end| end.container_id.as_deref() != Some(newest.id.as_str()))
    })
}

fn lost() -> ContainerStateTerminated {
    killed(LOST, "The container could not be located when the pod was terminated")
}

fn restarted_with_all() -> ContainerStateTerminated {
    killed("RestartingAllContainers", "The container is removed because RestartAllContainers in place")
}

fn killed(reason: &str, message: &str) -> ContainerStateTerminated {
    let (reason, message) = (Some(reason.to_owned()), Some(message.to_owned()));
    ContainerStateTerminated { exit_code: LOST_CODE, reason, message, ..ContainerStateTerminated::default() }
}

/// In a pod that has ended, the containers whose turn had come no longer wait: they count as killed.
pub(super) fn end_waiting(view: &View, inits: &mut [ContainerStatus], mains: &mut [ContainerStatus]) {
    let waits = |status: &ContainerStatus| status.state.as_ref().is_some_and(|state| state.waiting.is_some());
    let has_run = |status: &ContainerStatus| status.container_id.is_some() || past_run(status).is_some();
    // A sidecar has been stopped by now, so only a main container can show that it had started.
    let last_init = view.inits().last().zip(inits.last());
    let is_initialized =
        last_init.is_none_or(|(init, status)| !is_sidecar(init) && status.ready) || mains.iter().any(has_run);
    let reached = inits.iter().rposition(has_run).unwrap_or(0) + 1;
    let mains = mains.iter_mut().filter(|_| is_initialized);
    for status in inits.iter_mut().take(reached).chain(mains).filter(|status| waits(status)) {
        status.state = Some(ended(Some(lost())));
    }
}

/// The status of a container of which the runtime knows no run: it has not begun, or only its reported status is left.
fn of_told(view: &View, container: &Container) -> ContainerStatus {
    let told = view.told(&container.name);
    let done = matches!(view.next(container), Next::Done { .. });
    let state_told = told.and_then(|t| t.state.clone()).unwrap_or_default();
    if let (Some(told), Some(_), true) = (told, &state_told.terminated, done) {
        return told.clone();
    }
    let lost = |_| ContainerStateTerminated { container_id: told.and_then(|t| t.container_id.clone()), ..lost() };
    let end = state_told.terminated.or_else(|| state_told.running.map(lost));
    let last_image = view.ended_phase().and(told).map(|told| told.image.clone());
    let last_told = told.and_then(|t| t.last_state.clone()).unwrap_or_default();
    let (state, last_state) = match end {
        Some(end) if done => (ended(Some(end)), last_told),
        Some(end) => (not_started(view, container), ended(Some(end))),
        None => (not_started(view, container), last_told),
    };
    ContainerStatus {
        name: container.name.clone(),
        image: last_image.or_else(|| container.image.clone()).unwrap_or_default(),
        container_id: told.and_then(|t| t.container_id.clone()),
        restart_count: told.map_or(0, |t| t.restart_count),
        started: Some(false),
        state: Some(state),
        last_state: Some(last_state),
        ..ContainerStatus::default()
    }
}
