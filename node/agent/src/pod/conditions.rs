//! The conditions of a pod that the agent reports, with the reasons and messages that clients know. Pure.

use k8s_openapi::api::core::v1::{Container, ContainerStatus, PodCondition, PodStatus};

use super::{
    container::time,
    resize::asked,
    view::{View, can_restart_all, is_sidecar},
};

/// Conditions that are there only while they hold.
const RESIZE: [&str; 2] = ["PodResizePending", "PodResizeInProgress"];
const ALL_RESTARTING: &str = "AllContainersRestarting";
const NO_SANDBOX: &str = "no pod sandbox exists";
const STOPPED_SANDBOX: &str = "pod sandbox is not ready";

/// Whether a condition holds; if not, or if there is more to say, with a reason and a message.
struct Verdict {
    holds: bool,
    reason: &'static str,
    message: String,
}

const YES: Verdict = Verdict { holds: true, reason: "", message: String::new() };

fn no(reason: &'static str, message: impl Into<String>) -> Verdict {
    Verdict { holds: false, reason, message: message.into() }
}

/// All conditions of the pod: conditions that others own are kept. `statuses` covers all containers.
pub(super) fn conditions(view: &View, old: &PodStatus, phase: &str, statuses: &[ContainerStatus]) -> Vec<PodCondition> {
    let was_made = |one: &PodCondition| {
        one.type_ == "PodReadyToStartContainers"
            && (one.status == "True" || one.message.as_deref() == Some(STOPPED_SANDBOX))
    };
    let had_sandbox =
        statuses.iter().any(|status| status.container_id.is_some()) || old.conditions.iter().flatten().any(was_made);
    let sandbox = match (view.sandbox(), view.sandboxes.is_empty()) {
        // A kubelet makes the sandbox only after the volumes; Jobs and queues take this condition as the sign of both.
        (Some(sandbox), _) if sandbox.containers.is_empty() && is_preparing(view) => {
            no("PodSandboxNotReady", NO_SANDBOX)
        }
        (Some(_), _) => YES,
        // A kubelet removes a deleted pod's sandbox only after the last status.
        (None, _) if view.is_over() => no("PodSandboxNotReady", if had_sandbox { STOPPED_SANDBOX } else { NO_SANDBOX }),
        (None, true) => no("PodSandboxNotReady", NO_SANDBOX),
        (None, false) => no("PodSandboxNotReady", STOPPED_SANDBOX),
    };
    let containers = containers_ready(view, phase, statuses);
    let ready = match containers.holds {
        true => gates_ready(view, old),
        false => no(containers.reason, containers.message.clone()),
    };
    let mut verdicts = resize(view);
    if let Some(failure) = view.memory.failed.as_ref().filter(|failure| failure.disrupts) {
        let told = Verdict { holds: true, reason: "TerminationByKubelet", message: failure.message.clone() };
        verdicts.push(("DisruptionTarget", told));
    }
    // The kubelet's order: scripts take conditions by their index.
    verdicts.extend([
        ("PodReadyToStartContainers", sandbox),
        ("Initialized", initialized(view, old, phase, statuses)),
        ("Ready", ready),
        ("ContainersReady", containers),
        ("PodScheduled", YES),
    ]);
    verdicts.extend(all_restarting(view, phase).map(|verdict| (ALL_RESTARTING, verdict)));
    let told = || old.conditions.iter().flatten();
    let is_own = |name: &str| RESIZE.contains(&name) || verdicts.iter().any(|(own, _)| *own == name);
    let mut conditions: Vec<PodCondition> = told().filter(|c| !is_own(&c.type_)).cloned().collect();
    for (name, verdict) in verdicts {
        conditions.push(condition(view, told().find(|c| c.type_ == name), name, verdict));
    }
    conditions
}

/// A container waits for the pod's volumes, claimed devices or network policies.
fn is_preparing(view: &View) -> bool {
    let mut errors = view.memory.containers.values().filter_map(|container| container.start_error.as_ref());
    errors.any(|(reason, _)| reason == "ContainerCreating")
}

/// The conditions of an in-place resize.
fn resize(view: &View) -> Vec<(&'static str, Verdict)> {
    let memory = view.memory;
    let pending = memory.resize_refused.as_ref().map(|refusal| {
        let reason = if refusal.is_final { "Infeasible" } else { "Deferred" };
        (RESIZE[0], Verdict { holds: true, reason, message: refusal.message.clone() })
    });
    let in_progress = memory.allocation.as_ref().filter(|allocation| {
        let is_undecided = pending.is_none() && !view.is_over() && allocation.given != asked(view.pod);
        is_undecided || allocation.is_changing(view.sandboxes)
    });
    let in_progress = in_progress.map(|_| {
        let message = memory.resize_error.clone().unwrap_or_default();
        (RESIZE[1], Verdict { holds: true, reason: if message.is_empty() { "" } else { "Error" }, message })
    });
    pending.into_iter().chain(in_progress).collect()
}

/// Whether a restart rule ends all containers just now; `None` if the pod has no such rule.
fn all_restarting(view: &View, phase: &str) -> Option<Verdict> {
    let mut runs = view.sandboxes.iter().flat_map(|s| &s.containers);
    view.inits().iter().chain(view.mains()).any(can_restart_all).then(|| match phase {
        "Succeeded" => no("PodCompleted", ""),
        "Failed" => no("PodFailed", ""),
        _ if !view.is_over() && runs.any(|run| run.is_running() && view.is_past(run)) => {
            let message = "container exited with restart policy rule".to_owned();
            Verdict { holds: true, reason: "RestartAllContainersStarted", message }
        }
        _ => no("", ""),
    })
}

fn condition(view: &View, old: Option<&PodCondition>, name: &str, verdict: Verdict) -> PodCondition {
    let status = if verdict.holds { "True" } else { "False" };
    let since = old.filter(|c| c.status == status).and_then(|c| c.last_transition_time.clone());
    PodCondition {
        type_: name.to_owned(),
        status: status.to_owned(),
        last_transition_time: since.or_else(|| Some(time(view.now_unix_s))),
        observed_generation: view.observed_generation().filter(|_| name != ALL_RESTARTING),
        reason: Some(verdict.reason.to_owned()).filter(|r| !r.is_empty()),
        message: Some(verdict.message).filter(|m| !m.is_empty()),
        ..PodCondition::default()
    }
}

/// The names of the `containers` whose status is not as wished.
fn others<'c>(
    containers: impl Iterator<Item = &'c Container>,
    statuses: &[ContainerStatus],
    wish: impl Fn(&Container, &ContainerStatus) -> bool,
) -> String {
    let fine = |c: &&Container| statuses.iter().any(|s| s.name == c.name && wish(c, s));
    let names: Vec<&str> = containers.filter(|c| !fine(c)).map(|c| c.name.as_str()).collect();
    names.join(" ")
}

fn initialized(view: &View, old: &PodStatus, phase: &str, statuses: &[ContainerStatus]) -> Verdict {
    if phase == "Succeeded" {
        return Verdict { reason: "PodCompleted", ..YES };
    }
    let complete = |c: &Container, s: &ContainerStatus| if is_sidecar(c) { s.started == Some(true) } else { s.ready };
    let incomplete = others(view.inits().iter(), statuses, complete);
    // Once it holds, it stays: init containers may run again in a new sandbox.
    let held = old.conditions.iter().flatten().any(|c| c.type_ == "Initialized" && c.status == "True");
    match incomplete.is_empty() || held || view.has_begun() {
        true => YES,
        false => no("ContainersNotInitialized", format!("containers with incomplete status: [{incomplete}]")),
    }
}

fn containers_ready(view: &View, phase: &str, statuses: &[ContainerStatus]) -> Verdict {
    let sidecars = view.inits().iter().filter(|c| is_sidecar(c));
    let unready = others(sidecars.chain(view.mains()), statuses, |_, s| s.ready);
    match phase {
        "Succeeded" => no("PodCompleted", ""),
        "Failed" => no("PodFailed", ""),
        _ if unready.is_empty() => YES,
        _ => no("ContainersNotReady", format!("containers with unready status: [{unready}]")),
    }
}

/// Every readiness gate of the spec has a true condition.
fn gates_ready(view: &View, old: &PodStatus) -> Verdict {
    let gates = view.pod.spec.as_ref().and_then(|s| s.readiness_gates.as_deref()).unwrap_or_default();
    let unmet = gates.iter().filter_map(|gate| {
        let name = &gate.condition_type;
        match old.conditions.iter().flatten().find(|c| c.type_ == *name) {
            None => Some(format!("corresponding condition of pod readiness gate \"{name}\" does not exist.")),
            Some(c) if c.status != "True" => {
                Some(format!("the status of pod readiness gate \"{name}\" is not \"True\", but {}", c.status))
            }
            Some(_) => None,
        }
    });
    let unmet: Vec<String> = unmet.collect();
    match unmet.is_empty() {
        true => YES,
        false => no("ReadinessGatesNotReady", unmet.join(", ")),
    }
}
