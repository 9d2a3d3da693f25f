//! The decision core (the kubelet's `computePodActions`): from a pod, its sandboxes and the agent's memory to
//! the next actions. Total, without I/O or clock. Called again after each action, so it returns only what can
//! be done now.

use std::time::Duration;

use k8s_openapi::api::core::v1::{Container, Pod};

use super::{
    memory::{ContainerMemory, PodMemory, ProbeState},
    resize::Change,
    spec::{bounded, ephemerals, own_grace_s, sidecar_place},
    view::{Next, View, is_changed, is_sidecar, newest, restart_policy},
};
use crate::runtime::{ContainerPhase, ContainerState, SandboxState};

/// Ended containers of a name that are kept beside the newest one, for how the run before ended.
const ENDED_KEPT: usize = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    StartSandbox {
        attempt: u32,
    },
    /// Ends what runs in a sandbox and its network; keeps exit codes and logs.
    StopSandbox {
        id: String,
    },
    /// Forgets a sandbox that is no longer needed.
    RemoveSandbox {
        id: String,
    },
    StartContainer {
        sandbox_id: String,
        name: String,
        attempt: u32,
    },
    /// Begins a container's preStop hook before its turn to stop has come.
    PreStop {
        id: String,
        name: String,
    },
    StopContainer {
        id: String,
        name: String,
        /// The container's grace period, with its preStop hook. While the whole pod terminates, the pod's own counts.
        grace_s: u64,
        why: String,
    },
    /// Gives a running container the resources that its pod was given for it.
    ResizeContainer {
        id: String,
        name: String,
    },
    RemoveContainer {
        id: String,
    },
    /// Nothing of the pod is left on the node: its object may go.
    Finish,
}

/// The actions to take now, and the time after which to sync again without being woken.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub actions: Vec<Action>,
    pub wake_after: Option<Duration>,
}

/// Plans for `pod`. `sandboxes` are all of this pod's, in any order.
pub fn plan(pod: &Pod, sandboxes: &[SandboxState], memory: &PodMemory, now_unix_s: i64) -> Plan {
    let planner = Planner { view: View { pod, sandboxes, memory, now_unix_s } };
    match planner.view.is_over() {
        true => planner.end(pod.metadata.deletion_timestamp.is_some()),
        false => planner.run(),
    }
}

/// The pod's grace period in seconds; `None` while something of it is to run on.
pub fn grace_s(pod: &Pod, sandboxes: &[SandboxState], memory: &PodMemory, now_unix_s: i64) -> Option<u64> {
    View { pod, sandboxes, memory, now_unix_s }.grace_s()
}

struct Planner<'a> {
    view: View<'a>,
}

impl Planner<'_> {
    /// Terminates everything of the pod; with `finish`, removes it as well.
    fn end(&self, finish: bool) -> Plan {
        let sandboxes = self.view.sandboxes;
        let mut actions = Vec::new();
        self.stop(sandboxes.iter().flat_map(|s| &s.containers), &mut actions);
        if actions.is_empty() {
            let ready = sandboxes.iter().filter(|s| s.ready);
            actions.extend(ready.map(|s| Action::StopSandbox { id: s.id.clone() }));
        }
        if finish && actions.is_empty() {
            actions.extend(sandboxes.iter().map(|s| Action::RemoveSandbox { id: s.id.clone() }));
            if actions.is_empty() {
                actions.push(Action::Finish);
            }
        }
        Plan { actions, wake_after: None }
    }

    /// Stops what runs of `containers`. Sidecars wait until no other container runs; then the last one ends first. Their
    /// preStop hooks do not wait.
    fn stop<'c>(&self, containers: impl Iterator<Item = &'c ContainerState>, actions: &mut Vec<Action>) {
        let running: Vec<&ContainerState> = containers.filter(|c| c.is_running()).collect();
        // The containers of the highest turn are stopped next.
        let turn = |c: &ContainerState| sidecar_place(self.view.inits(), &c.name).unwrap_or(usize::MAX);
        let Some(now) = running.iter().map(|c| turn(c)).max() else { return };
        let grace_s = self.view.grace_s().unwrap_or_else(|| own_grace_s(self.view.pod));
        for container in running {
            let (id, name) = (container.id.clone(), container.name.clone());
            if turn(container) == now {
                let why = format!("Stopping container {name}");
                actions.push(Action::StopContainer { id, name, grace_s, why });
            } else if self.has_pre_stop(&name) {
                actions.push(Action::PreStop { id, name });
            }
        }
    }

    fn has_pre_stop(&self, name: &str) -> bool {
        let all = self.view.inits().iter().chain(self.view.mains());
        all.filter(|c| c.name == name).any(|c| c.lifecycle.as_ref().is_some_and(|l| l.pre_stop.is_some()))
    }

    /// Ends what still runs of before all containers were to restart.
    fn stop_past(&self, sandbox: &SandboxState) -> Vec<Action> {
        let past = sandbox.containers.iter().filter(|c| c.is_running() && self.view.is_past(c));
        past.map(|c| Action::StopContainer {
            id: c.id.clone(),
            name: c.name.clone(),
            grace_s: 0,
            why: format!("Container {} will be restarted with all others of its pod", c.name),
        })
        .collect()
    }

    /// Stops containers that the spec lacks: ephemeral ones from after the moment that the cluster was restored to.
    fn stop_unknown(&self, sandbox: &SandboxState) -> Vec<Action> {
        let unknown = sandbox.containers.iter().filter(|c| c.is_running() && !has_container(self.view.pod, &c.name));
        unknown
            .map(|c| Action::StopContainer {
                id: c.id.clone(),
                name: c.name.clone(),
                grace_s: 0,
                why: format!("Container {} is no longer in the pod's spec", c.name),
            })
            .collect()
    }

    fn run(&self) -> Plan {
        let Some(sandbox) = self.view.sandbox() else { return self.without_sandbox() };
        let past = self.stop_past(sandbox);
        if !past.is_empty() {
            return Plan { actions: past, wake_after: None };
        }
        let mut plan = Plan { actions: self.stop_unknown(sandbox), wake_after: None };
        self.remove_sandboxes(sandbox, &mut plan);
        // Ephemeral containers wait for nobody: they may be there to see why the pod does not start.
        for container in ephemerals(self.view.pod) {
            self.act(sandbox, &container, self.view.next(&container), &mut plan);
        }
        if self.init_containers(sandbox, &mut plan) {
            for container in self.view.mains() {
                self.act(sandbox, container, self.view.next(container), &mut plan);
            }
            if self.view.is_done() {
                plan.actions.extend(self.stop_all(sandbox));
            }
        }
        self.remove_old(sandbox, &mut plan);
        plan
    }

    /// Ends sandboxes other than the current one, and forgets sandboxes that no longer count: while one has the
    /// newest run of a container, it knows the restart count and how that run ended.
    fn remove_sandboxes(&self, current: &SandboxState, plan: &mut Plan) {
        let counts = |sandbox: &SandboxState| {
            let all = self.view.inits().iter().chain(self.view.mains());
            let mut newest = all.filter_map(|c| self.view.newest(&c.name));
            newest.any(|n| sandbox.containers.iter().any(|c| c.id == n.id))
        };
        for old in self.view.sandboxes.iter().filter(|s| s.id != current.id) {
            let id = old.id.clone();
            if old.ready {
                plan.actions.push(Action::StopSandbox { id });
            } else if !counts(old) {
                plan.actions.push(Action::RemoveSandbox { id });
            }
        }
    }

    /// True once the main containers may start.
    fn init_containers(&self, sandbox: &SandboxState, plan: &mut Plan) -> bool {
        // Once a main container has existed in this sandbox, the init containers are over; only sidecars go on.
        // In a new sandbox they run again.
        let begun = self.view.has_begun();
        for container in self.view.inits() {
            let sidecar = is_sidecar(container);
            if begun && !sidecar {
                continue;
            }
            let next = match newest(std::slice::from_ref(sandbox), &container.name) {
                Some(run) if !self.view.is_past(run) => self.view.next(container),
                _ => self.view.after_pause(container),
            };
            match next {
                Next::Done { well: true } => {}
                Next::Done { well: false } => {
                    plan.actions.extend(self.stop_all(sandbox));
                    return false;
                }
                next => {
                    self.act(sandbox, container, next, plan);
                    let started = next == Next::Stay && sidecar && self.started(container);
                    if !begun && !started {
                        return false;
                    }
                }
            }
        }
        true
    }

    /// A sidecar lets the next container start once its startup probe, if any, has succeeded.
    fn started(&self, container: &Container) -> bool {
        let memory = self.view.memory(&container.name);
        container.startup_probe.is_none() || memory.is_some_and(|m| m.startup == ProbeState::Success)
    }

    fn stop_all(&self, sandbox: &SandboxState) -> Vec<Action> {
        let mut actions = Vec::new();
        self.stop(sandbox.containers.iter(), &mut actions);
        if actions.is_empty() {
            actions.push(Action::StopSandbox { id: sandbox.id.clone() });
        }
        actions
    }

    /// Starts a sandbox unless all that was to run has ended for good.
    fn without_sandbox(&self) -> Plan {
        if self.view.is_done() {
            return Plan::default();
        }
        let wait = self.view.memory.sandbox_retry_at_unix_s.saturating_sub(self.view.now_unix_s);
        if wait > 0 {
            return Plan { actions: Vec::new(), wake_after: Some(seconds(wait)) };
        }
        let last = self.view.sandboxes.iter().max_by_key(|s| s.attempt);
        let attempt = last.map_or(0, |s| s.attempt.saturating_add(1));
        let mut plan = Plan { actions: vec![Action::StartSandbox { attempt }], wake_after: None };
        if let Some(last) = last {
            self.remove_sandboxes(last, &mut plan);
        }
        plan
    }

    fn act(&self, sandbox: &SandboxState, container: &Container, next: Next, plan: &mut Plan) {
        match next {
            Next::Start => {
                let (sandbox_id, name) = (sandbox.id.clone(), container.name.clone());
                if let Some(lost) = self.view.newest(&name).filter(|c| c.phase == ContainerPhase::Unknown) {
                    // It may run all the same.
                    let why = format!("Container {name} is in an unknown state, try killing it before restart");
                    let (id, name) = (lost.id.clone(), name.clone());
                    plan.actions.push(Action::StopContainer { id, name, grace_s: own_grace_s(self.view.pod), why });
                }
                let attempt = self.view.next_attempt(&name);
                plan.actions.push(Action::StartContainer { sandbox_id, name, attempt });
            }
            Next::Wait(wait) => {
                let wait = seconds(wait);
                plan.wake_after = Some(plan.wake_after.map_or(wait, |known| known.min(wait)));
            }
            Next::Stay => self.replace(container, plan),
            Next::Done { .. } => {}
        }
    }

    /// Stops a running container whose liveness or startup probe has failed, or that no longer matches the
    /// spec. Resources that can change in place are resized.
    fn replace(&self, container: &Container, plan: &mut Plan) {
        let Some(run) = self.view.newest(&container.name).filter(|c| c.is_running()) else { return };
        let verdict = |of: fn(&ContainerMemory) -> ProbeState| self.view.memory(&run.name).map(of);
        let allocation = self.view.memory.allocation.as_ref();
        let resize = allocation.map_or(Change::None, |allocation| allocation.change(&run.id, self.view.pod, container));
        let has_new_image = is_changed(self.view.pod, container, run);
        let (what, probe) = if has_new_image {
            ("definition changed", &None)
        } else if resize == Change::Restart {
            ("resize requires restart", &None)
        } else if verdict(|m| m.startup) == Some(ProbeState::Failure) {
            ("failed startup probe", &container.startup_probe)
        } else if verdict(|m| m.liveness) == Some(ProbeState::Failure) {
            ("failed liveness probe", &container.liveness_probe)
        } else {
            if resize == Change::InPlace {
                plan.actions.push(Action::ResizeContainer { id: run.id.clone(), name: run.name.clone() });
            }
            return;
        };
        let of_probe = probe.as_ref().and_then(|p| p.termination_grace_period_seconds);
        let grace_s = of_probe.map_or_else(|| own_grace_s(self.view.pod), bounded);
        let is_final = restart_policy(self.view.pod, container) == "Never" && !has_new_image;
        let again = if is_final { "" } else { ", will be restarted" };
        let why = format!("Container {} {what}{again}", container.name);
        plan.actions.push(Action::StopContainer { id: run.id.clone(), name: run.name.clone(), grace_s, why });
    }

    /// Forgets ended containers beyond the number that is kept.
    fn remove_old(&self, sandbox: &SandboxState, plan: &mut Plan) {
        let newest = |c: &ContainerState| self.view.newest(&c.name).is_some_and(|n| n.id == c.id);
        let mut ended: Vec<&ContainerState> =
            sandbox.containers.iter().filter(|c| !c.is_running() && !newest(c)).collect();
        ended.sort_by_key(|c| (&c.name, std::cmp::Reverse(c.attempt)));
        for of_name in ended.chunk_by(|a, b| a.name == b.name) {
            let old = of_name.iter().skip(ENDED_KEPT);
            plan.actions.extend(old.map(|c| Action::RemoveContainer { id: c.id.clone() }));
        }
    }
}

fn has_container(pod: &Pod, name: &str) -> bool {
    pod.spec.as_ref().is_some_and(|spec| {
        spec.containers.iter().chain(spec.init_containers.iter().flatten()).any(|c| c.name == name)
            || spec.ephemeral_containers.iter().flatten().any(|c| c.name == name)
    })
}

fn seconds(count: i64) -> Duration {
    Duration::from_secs(u64::try_from(count).unwrap_or(0))
}
