//! The view from which both the plan and the status are made, so that they never disagree: the containers of a pod that
//! run, and the next step for each container that does not. Pure.

use k8s_openapi::api::core::v1::{Container, ContainerRestartRule, ContainerStatus, Pod};

use super::{
    memory::{ContainerMemory, PodMemory},
    spec::{bounded, own_grace_s},
};
pub(super) use crate::cgroups::amounts::is_sidecar;
use crate::{
    constants::GRACE_S_MAX,
    runtime::{ContainerState, SandboxState},
};

/// The exit code of a container that was lost, or killed, without reporting one.
pub(super) const LOST_CODE: i32 = 137;
const RESTART_ALL: &str = "RestartAllContainers";

/// The next step for one container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// The container keeps running.
    Stay,
    /// The container is started now.
    Start,
    /// The container is started after this many seconds.
    Wait(i64),
    /// The container has ended for good, with success or failure.
    Done { well: bool },
}

#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub pod: &'a Pod,
    /// All of this pod's, in any order.
    pub sandboxes: &'a [SandboxState],
    pub memory: &'a PodMemory,
    pub now_unix_s: i64,
}

/// The newest container of a name, over all sandboxes.
pub(super) fn newest<'a>(sandboxes: &'a [SandboxState], name: &str) -> Option<&'a ContainerState> {
    let all = sandboxes.iter().flat_map(|s| &s.containers).filter(|c| c.name == name);
    all.max_by_key(|c| (c.attempt, c.created_unix_ns))
}

/// Whether this run gives way to one with the image that the spec names now. An init container that is no sidecar runs
/// to its end with the image that it has.
pub(super) fn is_changed(pod: &Pod, container: &Container, run: &ContainerState) -> bool {
    let mut inits = pod.spec.iter().flat_map(|s| s.init_containers.iter().flatten());
    let differs =
        !run.image_asked.is_empty() && container.image.as_ref().is_some_and(|image| *image != run.image_asked);
    differs && !inits.any(|init| init.name == container.name && !is_sidecar(init))
}

/// The container's own restart policy, or else the pod's.
pub(super) fn restart_policy<'a>(pod: &'a Pod, container: &'a Container) -> &'a str {
    let of_pod = || pod.spec.as_ref().and_then(|s| s.restart_policy.as_deref()).unwrap_or("Always");
    container.restart_policy.as_deref().unwrap_or_else(of_pod)
}

impl<'a> View<'a> {
    pub fn inits(&self) -> &'a [Container] {
        self.pod.spec.as_ref().and_then(|s| s.init_containers.as_deref()).unwrap_or_default()
    }

    pub fn mains(&self) -> &'a [Container] {
        self.pod.spec.as_ref().map(|s| s.containers.as_slice()).unwrap_or_default()
    }

    /// The newest of the sandboxes that are up.
    pub fn sandbox(&self) -> Option<&'a SandboxState> {
        self.sandboxes.iter().filter(|s| s.ready).max_by_key(|s| s.attempt)
    }

    pub fn newest(&self, name: &str) -> Option<&'a ContainerState> {
        newest(self.sandboxes, name)
    }

    pub fn memory(&self, name: &str) -> Option<&'a ContainerMemory> {
        self.memory.containers.get(name)
    }

    /// The container's status as it was last reported to the API.
    pub fn told(&self, name: &str) -> Option<&'a ContainerStatus> {
        let status = self.pod.status.as_ref()?;
        let all = status.container_statuses.iter().chain(&status.init_container_statuses);
        all.chain(&status.ephemeral_container_statuses).flatten().find(|c| c.name == name)
    }

    /// A run of before all containers of the pod were restarted.
    pub fn is_past(&self, run: &ContainerState) -> bool {
        self.memory.past.get(&run.name).is_some_and(|last| run.attempt <= *last)
    }

    /// True if the container runs, but its postStart hook is not over.
    pub fn is_starting(&self, run: &ContainerState) -> bool {
        self.memory.starting.as_ref() == Some(&run.name) && self.runs(run)
    }

    /// True if the container runs in a sandbox that is up.
    pub fn runs(&self, container: &ContainerState) -> bool {
        let up = |s: &SandboxState| s.ready && s.containers.iter().any(|c| c.id == container.id);
        container.is_running() && self.sandboxes.iter().any(up)
    }

    /// No container of the pod runs, in whatever sandbox.
    pub fn is_quiet(&self) -> bool {
        !self.sandboxes.iter().flat_map(|s| &s.containers).any(ContainerState::is_running)
    }

    /// Some main container was started in the sandbox that is up: its init containers are over.
    pub fn has_begun(&self) -> bool {
        let here = self.sandbox().map(std::slice::from_ref).unwrap_or_default();
        self.mains().iter().any(|c| newest(here, &c.name).is_some_and(|run| !self.is_past(run)))
    }

    /// The phase that the API has the pod in, if the pod never lives again.
    pub fn ended_phase(&self) -> Option<&'static str> {
        match self.pod.status.as_ref()?.phase.as_deref() {
            Some("Succeeded") => Some("Succeeded"),
            Some("Failed") => Some("Failed"),
            _ => None,
        }
    }

    /// The status of a pod that has ended follows no later change.
    pub fn observed_generation(&self) -> Option<i64> {
        let last = self.ended_phase().and(self.pod.status.as_ref()).and_then(|status| status.observed_generation);
        last.or(self.pod.metadata.generation)
    }

    /// Nothing of the pod is started any more.
    pub fn is_over(&self) -> bool {
        self.pod.metadata.deletion_timestamp.is_some() || self.memory.failed.is_some() || self.ended_phase().is_some()
    }

    /// The pod's grace period in seconds; `None` while something of it is to run on.
    pub fn grace_s(&self) -> Option<u64> {
        if !self.is_over() && !self.is_done() {
            return None;
        }
        let metadata = &self.pod.metadata;
        let deletion = metadata.deletion_timestamp.as_ref().and(metadata.deletion_grace_period_seconds);
        let asked = deletion.map(bounded).filter(|grace_s| *grace_s > 0).unwrap_or_else(|| own_grace_s(self.pod));
        let of_node = self.memory.failed.as_ref().and_then(|failure| failure.grace_s);
        Some(asked.min(of_node.unwrap_or(GRACE_S_MAX)).max(1))
    }

    /// The number of the next start of a container. It goes on counting when the runtime has lost all runs.
    pub fn next_attempt(&self, name: &str) -> u32 {
        if let Some(newest) = self.newest(name) {
            return newest.attempt.saturating_add(1);
        }
        let ran = |told: &&ContainerStatus| {
            let states = [told.state.as_ref(), told.last_state.as_ref()];
            states.into_iter().flatten().any(|s| s.running.is_some() || s.terminated.is_some())
        };
        let told = self.told(name).filter(ran).and_then(|told| u32::try_from(told.restart_count).ok());
        let last = told.max(self.memory.logged.get(name).copied());
        last.map_or(0, |last| last.saturating_add(1))
    }

    /// The exit code of the newest run; `None` if there was none. The reported status counts when the runtime
    /// has lost all runs: a container that must run only once is not run again.
    fn last_code(&self, name: &str) -> Option<i32> {
        if let Some(newest) = self.newest(name) {
            return Some(newest.exit_code().unwrap_or(LOST_CODE));
        }
        let told = self.told(name)?.state.as_ref()?;
        told.terminated.as_ref().map(|end| end.exit_code).or_else(|| told.running.as_ref().map(|_| LOST_CODE))
    }

    pub fn next(&self, container: &Container) -> Next {
        let newest = self.newest(&container.name);
        if newest.is_some_and(|c| self.runs(c)) {
            return Next::Stay;
        }
        let code = self.last_code(&container.name);
        let repeated =
            code.is_none_or(|code| self.is_repeated(container, code)) || newest.is_some_and(|c| self.is_past(c));
        match repeated && !self.is_over() {
            true => self.after_pause(container),
            false => Next::Done { well: code == Some(0) },
        }
    }

    /// Starts a container that is due, or waits for the rest of its back-off.
    pub fn after_pause(&self, container: &Container) -> Next {
        let same_image = |m: &&ContainerMemory| m.image.is_empty() || container.image.as_ref() == Some(&m.image);
        let retry_at = self.memory(&container.name).filter(same_image).map_or(0, |m| m.retry_at_unix_s);
        match retry_at.saturating_sub(self.now_unix_s) {
            wait if wait > 0 => Next::Wait(wait),
            _ => Next::Start,
        }
    }

    /// Whether a container is restarted: its restart rules decide, then its own restart policy, then the pod's.
    fn is_repeated(&self, container: &Container, code: i32) -> bool {
        if self.inits().iter().any(|c| c.name == container.name) {
            match is_sidecar(container) {
                // It does not outlive what it is there for.
                true => return !self.is_done(),
                // Success is final.
                false if code == 0 => return false,
                false => {}
            }
        }
        let policy = restart_policy(self.pod, container);
        if rule(container, code).is_some() {
            return true;
        }
        if let Some(memory) = self.memory(&container.name).filter(|m| m.replaced) {
            // Under `Never`, a new image gets one attempt.
            return policy != "Never" || (memory.has_new_image() && memory.start_failures == 0);
        }
        match policy {
            "Never" => false,
            "OnFailure" => code != 0,
            _ => true,
        }
    }

    /// All main containers, or an init container that the others wait for, have ended for good.
    pub fn is_done(&self) -> bool {
        let mains = self.mains();
        let all_done = mains.iter().all(|c| matches!(self.next(c), Next::Done { .. }));
        (all_done && !mains.is_empty()) || self.init_failed()
    }

    pub fn init_failed(&self) -> bool {
        let mut inits = self.inits().iter().filter(|c| !is_sidecar(c));
        inits.any(|c| self.last_code(&c.name).is_some() && self.next(c) == Next::Done { well: false })
    }
}

/// The first restart rule of a container that speaks of this exit code. All of them restart something.
fn rule(container: &Container, code: i32) -> Option<&ContainerRestartRule> {
    // The API takes no rules without an own policy.
    let mut rules = container.restart_policy_rules.iter().flatten().filter(|_| container.restart_policy.is_some());
    rules.find(|rule| matches(rule, code))
}

/// Some exit of this container restarts all containers of the pod.
pub(super) fn can_restart_all(container: &Container) -> bool {
    container.restart_policy_rules.iter().flatten().any(|rule| rule.action == RESTART_ALL)
}

/// With this exit code, all containers of the pod run anew.
pub(super) fn restarts_all(container: &Container, code: i32) -> bool {
    rule(container, code).is_some_and(|rule| rule.action == RESTART_ALL)
}

fn matches(rule: &ContainerRestartRule, code: i32) -> bool {
    let Some(codes) = &rule.exit_codes else { return false };
    let listed = codes.values.iter().flatten().any(|v| *v == code);
    match codes.operator.as_str() {
        "In" => listed,
        "NotIn" => !listed,
        _ => false,
    }
}
