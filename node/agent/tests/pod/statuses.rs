use k8s_openapi::api::core::v1::{ContainerState as ApiState, PodStatus};
use keelstone_agent::pod::{ContainerMemory, Failure, PodMemory, ProbeState, status};
use serde_json::json;

use super::machine::{Machine, delete, pod};

const HOST: &str = "192.0.2.1";
const ROUNDS: usize = 50;

pub fn of(machine: &Machine) -> PodStatus {
    status(&machine.pod, &machine.sandboxes, &machine.memory, HOST, machine.now_unix_s)
}

fn told(state: Option<&ApiState>) -> String {
    let Some(state) = state else { return "none".into() };
    if let Some(waiting) = &state.waiting {
        return format!("waiting {}", waiting.reason.as_deref().unwrap_or("-"));
    }
    if let Some(ended) = &state.terminated {
        return format!("terminated {} {}", ended.exit_code, ended.reason.as_deref().unwrap_or("-"));
    }
    if state.running.is_some() { "running" } else { "none" }.into()
}

/// Phase, conditions that are true, and the state, last state, readiness and restarts of each container.
pub fn brief(status: &PodStatus) -> String {
    let conditions = status.conditions.as_deref().unwrap_or_default();
    let holding = conditions.iter().filter(|c| c.status == "True" && c.type_ != "PodScheduled");
    let mut holds: Vec<&str> = holding.map(|c| c.type_.as_str()).collect();
    holds.sort_unstable();
    let mut lines = vec![format!("{} [{}]", status.phase.as_deref().unwrap_or("-"), holds.join(" "))];
    let inits = status.init_container_statuses.iter().flatten();
    for c in inits.chain(status.container_statuses.iter().flatten()) {
        let (state, last) = (told(c.state.as_ref()), told(c.last_state.as_ref()));
        let ready = if c.ready { "ready" } else { "unready" };
        lines.push(format!("{}: {state}; last {last}; {ready}; restarts {}", c.name, c.restart_count));
    }
    lines.join("\n")
}

fn machine(policy: &str) -> Machine {
    let spec = json!({"restartPolicy": policy, "initContainers": [{"name": "init"}], "containers": [{"name": "a"}]});
    Machine::new(pod(spec))
}

#[test]
fn the_life_of_a_pod_is_told() {
    let mut m = machine("Always");
    let before = brief(&of(&m));
    assert_eq!(
        before,
        "Pending []\n\
         init: waiting PodInitializing; last none; unready; restarts 0\n\
         a: waiting PodInitializing; last none; unready; restarts 0"
    );
    m.round();
    m.round();
    assert_eq!(
        brief(&of(&m)),
        "Pending [PodReadyToStartContainers]\n\
         init: running; last none; unready; restarts 0\n\
         a: waiting PodInitializing; last none; unready; restarts 0"
    );
    m.end("init", 0);
    assert!(m.settle(ROUNDS));
    assert_eq!(
        brief(&of(&m)),
        "Running [ContainersReady Initialized PodReadyToStartContainers Ready]\n\
         init: terminated 0 Completed; last none; ready; restarts 0\n\
         a: running; last none; ready; restarts 0"
    );
    m.end("a", 3);
    m.memory.containers.entry("a".into()).or_default().retry_at_unix_s = m.now_unix_s + 10;
    assert_eq!(
        brief(&of(&m)),
        "Running [Initialized PodReadyToStartContainers]\n\
         init: terminated 0 Completed; last none; ready; restarts 0\n\
         a: waiting CrashLoopBackOff; last terminated 3 Error; unready; restarts 0"
    );
    m.memory.containers.clear();
    assert!(m.settle(ROUNDS));
    assert_eq!(
        brief(&of(&m)),
        "Running [ContainersReady Initialized PodReadyToStartContainers Ready]\n\
         init: terminated 0 Completed; last none; ready; restarts 0\n\
         a: running; last terminated 3 Error; ready; restarts 1"
    );
}

#[test]
fn phases_follow_restart_policy_and_exit_codes() {
    for (policy, code, phase) in [
        ("Never", 0, "Succeeded"),
        ("Never", 1, "Failed"),
        ("OnFailure", 0, "Succeeded"),
        ("OnFailure", 1, "Running"),
        ("Always", 0, "Running"),
        ("Always", 1, "Running"),
    ] {
        let mut m = machine(policy);
        m.exits.insert("init".into(), 0);
        assert!(m.settle(ROUNDS));
        m.end("a", code);
        assert_eq!(of(&m).phase.as_deref(), Some(phase), "{policy} {code}");
    }
    let mut m = machine("Never");
    m.exits.insert("init".into(), 1);
    assert!(m.settle(ROUNDS));
    assert_eq!(of(&m).phase.as_deref(), Some("Failed"));
}

#[test]
fn an_ended_pod_stays_ended() {
    let mut m = machine("Never");
    m.pod.status =
        Some(PodStatus { phase: Some("Succeeded".into()), pod_ip: Some("10.0.0.2".into()), ..PodStatus::default() });
    let told = of(&m);
    assert_eq!(told.phase.as_deref(), Some("Succeeded"));
    assert_eq!(told.pod_ip.as_deref(), Some("10.0.0.2"));
    m.memory.failed = Some(Failure::new("Evicted", "too late"));
    assert_eq!(of(&m).phase.as_deref(), Some("Succeeded"));
}

#[test]
fn a_refusal_is_told() {
    let mut m = machine("Always");
    m.memory = PodMemory { failed: Some(Failure::new("OutOfcpu", "no room")), ..PodMemory::default() };
    let told = of(&m);
    assert_eq!(told.phase.as_deref(), Some("Failed"));
    assert_eq!((told.reason.as_deref(), told.message.as_deref()), (Some("OutOfcpu"), Some("no room")));
    assert_eq!((told.conditions, told.container_statuses), (None, None));
}

#[test]
fn readiness_follows_probes_and_gates() {
    let container = json!({"name": "a", "readinessProbe": {"exec": {"command": ["true"]}},
                           "startupProbe": {"exec": {"command": ["true"]}}});
    let spec = json!({"containers": [container], "readinessGates": [{"conditionType": "example.com/gate"}]});
    let mut m = Machine::new(pod(spec));
    assert!(m.settle(ROUNDS));
    let ready = |m: &Machine| {
        let told = of(m);
        let holds = |name: &str| told.conditions.iter().flatten().any(|c| c.type_ == name && c.status == "True");
        let container = &told.container_statuses.as_ref().unwrap()[0];
        (container.started.unwrap(), container.ready, holds("ContainersReady"), holds("Ready"))
    };
    let verdicts = |startup, readiness| ContainerMemory { startup, readiness, ..ContainerMemory::default() };
    let (unknown, success) = (ProbeState::Unknown, ProbeState::Success);
    for (memory, expected) in [
        (verdicts(unknown, unknown), (false, false, false, false)),
        (verdicts(unknown, success), (false, false, false, false)),
        (verdicts(success, unknown), (true, false, false, false)),
        (verdicts(success, success), (true, true, true, false)),
    ] {
        m.memory.containers.insert("a".into(), memory);
        assert_eq!(ready(&m), expected);
    }
    let gate = json!([{"type": "example.com/gate", "status": "True"}]);
    m.pod.status = Some(PodStatus { conditions: serde_json::from_value(gate).unwrap(), ..PodStatus::default() });
    assert_eq!(ready(&m), (true, true, true, true));
}

#[test]
fn conditions_keep_the_time_of_their_last_change() {
    let mut m = machine("Always");
    m.exits.insert("init".into(), 0);
    assert!(m.settle(ROUNDS));
    let first = of(&m);
    m.pod.status = Some(first.clone());
    m.now_unix_s += 100;
    assert_eq!(of(&m), first, "nothing new is told while nothing changes");
    m.end("a", 1);
    let later = of(&m);
    let changed: Vec<&str> = later
        .conditions
        .iter()
        .flatten()
        .filter(|c| !first.conditions.iter().flatten().any(|o| o.last_transition_time == c.last_transition_time))
        .map(|c| c.type_.as_str())
        .collect();
    assert_eq!(changed, ["Ready", "ContainersReady"]);
}

#[test]
fn a_start_that_failed_is_told_as_waiting() {
    let mut m = Machine::new(pod(json!({"containers": [{"name": "a"}]})));
    m.round();
    let error = Some(("ErrImagePull".to_owned(), "no such image".to_owned()));
    m.memory.containers.insert("a".into(), ContainerMemory { start_error: error, ..ContainerMemory::default() });
    let told = of(&m);
    let waiting = told.container_statuses.unwrap()[0].state.clone().unwrap().waiting.unwrap();
    assert_eq!((waiting.reason.as_deref(), waiting.message.as_deref()), (Some("ErrImagePull"), Some("no such image")));
    assert_eq!(told.phase.as_deref(), Some("Pending"));
}

#[test]
fn a_deleted_pod_no_longer_tells_why_an_init_container_did_not_start() {
    let mut m = Machine::new(pod(json!({"initContainers": [{"name": "i"}], "containers": [{"name": "a"}]})));
    m.round();
    let error = Some(("CreateContainerConfigError".to_owned(), "no such key".to_owned()));
    m.memory.containers.insert("i".into(), ContainerMemory { start_error: error, ..ContainerMemory::default() });
    m.pod.metadata.deletion_timestamp = serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
    let waiting = of(&m).init_container_statuses.unwrap()[0].state.clone().unwrap().waiting.unwrap();
    assert_eq!((waiting.reason.as_deref(), waiting.message), (Some("PodInitializing"), None));
}

#[test]
fn the_end_of_the_run_before_stays_told_when_the_runtime_forgets_it() {
    let mut m = Machine::new(pod(json!({"containers": [{"name": "a"}]})));
    assert!(m.settle(ROUNDS));
    m.lose_power();
    m.pod.status = Some(of(&m));
    assert!(m.settle(ROUNDS));
    assert_eq!(m.sandboxes.len(), 1, "the old sandbox is gone");
    for _ in 0..2 {
        let status = of(&m);
        let container = &status.container_statuses.as_ref().unwrap()[0];
        assert_eq!(told(container.state.as_ref()), "running");
        assert_eq!(told(container.last_state.as_ref()), "terminated 137 Error");
        assert_eq!(container.restart_count, 1);
        m.pod.status = Some(status);
    }
}

/// A condition as `status reason: message`.
pub fn condition(status: &PodStatus, name: &str) -> String {
    let all = status.conditions.as_deref().unwrap_or_default();
    let c = all.iter().find(|c| c.type_ == name).unwrap();
    let text = |t: &Option<String>| t.clone().unwrap_or_default();
    format!("{} {}: {}", c.status, text(&c.reason), text(&c.message)).trim_end_matches([':', ' ']).to_owned()
}

#[test]
fn conditions_say_what_they_wait_for() {
    let inits = json!([{"name": "init1"}, {"name": "init2"}, {"name": "side", "restartPolicy": "Always"}]);
    let spec = json!({"initContainers": inits, "containers": [{"name": "a"}],
                      "readinessGates": [{"conditionType": "example.com/gate"}]});
    let mut m = Machine::new(pod(spec));
    let wait = "False ContainersNotInitialized: containers with incomplete status: ";
    assert_eq!(condition(&of(&m), "PodReadyToStartContainers"), "False PodSandboxNotReady: no pod sandbox exists");
    assert_eq!(condition(&of(&m), "Initialized"), format!("{wait}[init1 init2 side]"));
    m.exits.insert("init1".into(), 0);
    for _ in 0..4 {
        m.round();
    }
    assert_eq!(condition(&of(&m), "Initialized"), format!("{wait}[init2 side]"));
    let unready = "False ContainersNotReady: containers with unready status: [side a]";
    assert_eq!(condition(&of(&m), "ContainersReady"), unready);
    m.exits.insert("init2".into(), 0);
    m.end("init2", 0);
    assert!(m.settle(ROUNDS));
    assert_eq!(condition(&of(&m), "Initialized"), "True");
    let gate = "False ReadinessGatesNotReady: corresponding condition of pod readiness gate \"example.com/gate\" does not exist.";
    assert_eq!(condition(&of(&m), "Ready"), gate);
    // Sidecars count for readiness.
    m.end("side", 1);
    assert_eq!(
        condition(&of(&m), "ContainersReady"),
        "False ContainersNotReady: containers with unready status: [side]"
    );
}

#[test]
fn a_deleted_pod_ends_before_it_goes() {
    for (code, phase) in [(0, "Succeeded"), (143, "Failed")] {
        let mut m = Machine::new(pod(json!({"containers": [{"name": "a"}]})));
        assert!(m.settle(ROUNDS));
        delete(&mut m.pod, m.now_unix_s, 30);
        assert_eq!(of(&m).phase.as_deref(), Some("Running"));
        m.end("a", code);
        let ended = of(&m);
        assert_eq!((ended.phase.as_deref(), ended.reason.as_deref()), (Some(phase), None));
        // Nothing changes when the runtime has forgotten all.
        m.pod.status = Some(ended.clone());
        assert!(m.settle(ROUNDS));
        assert!(m.sandboxes.is_empty());
        assert_eq!(of(&m).container_statuses, ended.container_statuses);
    }
}

#[test]
fn a_pod_that_the_node_ends_has_failed_once_nothing_runs() {
    let mut m = Machine::new(pod(json!({"containers": [{"name": "a"}]})));
    assert!(m.settle(ROUNDS));
    m.memory.failed = Some(Failure::new("DeadlineExceeded", "too late"));
    assert_eq!((of(&m).phase.as_deref(), of(&m).reason), (Some("Running"), None));
    m.round();
    assert_eq!((of(&m).phase.as_deref(), of(&m).reason.as_deref()), (Some("Failed"), Some("DeadlineExceeded")));
}

#[test]
fn a_container_that_the_runtime_has_lost_is_told_and_counted() {
    for (policy, state, phase, starts) in [
        ("Always", "waiting ContainerCreating", "Running", 2),
        ("Never", "terminated 137 ContainerStatusUnknown", "Failed", 1),
    ] {
        let mut m = Machine::new(pod(json!({"restartPolicy": policy, "containers": [{"name": "a"}]})));
        assert!(m.settle(ROUNDS));
        m.pod.status = Some(of(&m));
        m.sandboxes.clear();
        let lost = of(&m);
        assert_eq!(told(lost.container_statuses.as_ref().unwrap()[0].state.as_ref()), state, "{policy}");
        assert_eq!(lost.phase.as_deref(), Some(phase), "{policy}");
        assert!(m.settle(ROUNDS));
        assert_eq!(m.starts.len(), starts, "{policy}: {:?}", m.starts);
    }
}

#[test]
fn an_agent_that_returns_keeps_what_was_ready() {
    let probe = json!({"exec": {"command": ["true"]}});
    let container = json!({"name": "a", "readinessProbe": probe, "startupProbe": probe});
    let mut m = Machine::new(pod(json!({"containers": [container]})));
    assert!(m.settle(ROUNDS));
    let success =
        ContainerMemory { startup: ProbeState::Success, readiness: ProbeState::Success, ..ContainerMemory::default() };
    m.memory.containers.insert("a".into(), success);
    m.pod.status = Some(of(&m));
    m.memory = PodMemory::of_told(&m.pod, &m.sandboxes);
    assert_eq!(of(&m), m.pod.status.clone().unwrap());
    // Another run of it must show itself anew.
    m.end("a", 1);
    assert!(m.settle(ROUNDS));
    m.memory = PodMemory::of_told(&m.pod, &m.sandboxes);
    assert!(!of(&m).container_statuses.unwrap()[0].ready);
}

#[test]
fn a_container_waits_while_its_post_start_hook_runs() {
    let mut m = Machine::new(pod(json!({"containers": [{"name": "a"}, {"name": "b"}]})));
    assert!(m.settle(ROUNDS));
    m.memory.starting = Some("b".into());
    assert_eq!(
        brief(&of(&m)),
        "Pending [Initialized PodReadyToStartContainers]\n\
         a: running; last none; ready; restarts 0\n\
         b: waiting ContainerCreating; last none; unready; restarts 0"
    );
    // Its second run does the same; how the first one ended is still told.
    m.memory.starting = None;
    m.end("b", 3);
    assert!(m.settle(ROUNDS));
    m.memory.starting = Some("b".into());
    assert_eq!(
        brief(&of(&m)),
        "Running [Initialized PodReadyToStartContainers]\n\
         a: running; last none; ready; restarts 0\n\
         b: waiting ContainerCreating; last terminated 3 Error; unready; restarts 1"
    );
}

#[test]
fn an_eviction_is_told_as_a_disruption() {
    let mut m = Machine::new(pod(json!({"containers": [{"name": "a"}]})));
    assert!(m.settle(ROUNDS));
    m.memory.failed = Some(Failure { disrupts: true, ..Failure::new("Evicted", "no memory left") });
    assert_eq!(condition(&of(&m), "DisruptionTarget"), "True TerminationByKubelet: no memory left");
}

#[test]
fn ephemeral_containers_are_told_apart() {
    let ephemerals = json!([{"name": "debug", "image": "i"}]);
    let spec = json!({"containers": [{"name": "a"}], "ephemeralContainers": ephemerals});
    let mut m = Machine::new(pod(spec));
    assert!(m.settle(ROUNDS));
    for (code, state) in [(None, "running"), (Some(7), "terminated 7 Error")] {
        if let Some(code) = code {
            m.end("debug", code);
        }
        let status = of(&m);
        let debug = &status.ephemeral_container_statuses.as_ref().unwrap()[0];
        assert_eq!((told(debug.state.as_ref()).as_str(), debug.ready), (state, false));
        assert!(brief(&status).starts_with("Running [ContainersReady Initialized PodReadyToStartContainers Ready]"));
        m.pod.status = Some(status);
    }
    // It is not run again when the runtime has lost it.
    m.sandboxes.clear();
    assert!(m.settle(ROUNDS));
    assert_eq!(m.running(), ["a"]);
}

#[test]
fn a_restart_count_never_falls() {
    let mut m = Machine::new(pod(json!({"containers": [{"name": "a"}]})));
    m.memory.logged.insert("a".into(), 4);
    assert!(m.settle(ROUNDS));
    assert_eq!(of(&m).container_statuses.unwrap()[0].restart_count, 5);
}
