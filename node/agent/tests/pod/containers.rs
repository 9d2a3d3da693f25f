//! The table `containers.txt`.

use k8s_openapi::api::core::v1::ContainerState as ApiState;
use keelstone_agent::{
    pod::{ContainerMemory, status},
    runtime::{ContainerPhase, ContainerState, SandboxState},
};
use serde_json::json;

use super::machine::{Machine, exited, pod};

const CASES: &str = include_str!("containers.txt");

fn words(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn told(state: Option<&ApiState>) -> String {
    let state = state.cloned().unwrap_or_default();
    let waiting = state.waiting.map(|w| format!("waiting {}", w.reason.unwrap_or_default()));
    let ended = state.terminated.map(|t| format!("terminated {}", t.exit_code));
    waiting.or(ended).or(state.running.map(|_| "running".into())).unwrap_or_else(|| "-".into())
}

fn run(name: &str, attempt: u32, phase: ContainerPhase) -> ContainerState {
    ContainerState {
        id: format!("{name}-{attempt}"),
        name: name.into(),
        attempt,
        phase,
        created_unix_ns: 1,
        started_unix_ns: 1,
        image: String::new(),
        image_id: String::new(),
        image_asked: String::new(),
    }
}

/// The status that is shown for the container `c` in the pod of a case.
fn shown(policy: &str, kind: &str, runs: &[&str], pause_lasts: bool) -> String {
    let (mains, inits) = match kind {
        "main" => (json!([{"name": "c"}]), json!([])),
        "init" => (json!([{"name": "m"}]), json!([{"name": "c"}])),
        "sidecar" => (json!([{"name": "m"}]), json!([{"name": "c", "restartPolicy": "Always"}])),
        other => panic!("{other}"),
    };
    let spec = json!({"restartPolicy": policy, "containers": mains, "initContainers": inits});
    let mut machine = Machine::new(pod(spec));
    let phase = |word: &str, now: i64| match word {
        "run" => ContainerPhase::Running,
        code => exited(code.parse().unwrap(), now),
    };
    let known = runs.iter().filter(|r| **r != "-").zip(0..);
    let mut containers: Vec<_> = known.map(|(r, n)| run("c", n, phase(r, machine.now_unix_s))).collect();
    if kind == "sidecar" {
        containers.push(run("m", 0, ContainerPhase::Running));
    }
    machine.sandboxes = vec![SandboxState {
        id: "s".into(),
        pod: Default::default(),
        attempt: 0,
        ready: true,
        ip: "10.0.0.2".into(),
        created_unix_ns: 0,
        containers,
    }];
    let retry_at_unix_s = machine.now_unix_s + if pause_lasts { 10 } else { 0 };
    machine.memory.containers.insert("c".into(), ContainerMemory { retry_at_unix_s, ..Default::default() });
    let status = status(&machine.pod, &machine.sandboxes, &machine.memory, "192.0.2.1", machine.now_unix_s);
    let mut all = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
    let container = all.find(|c| c.name == "c").unwrap();
    let ready = if container.ready { "yes" } else { "no" };
    let (state, last) = (told(container.state.as_ref()), told(container.last_state.as_ref()));
    format!("{state} | {last} | {ready} | {} | {}", container.restart_count, status.phase.unwrap())
}

#[test]
fn containers_are_shown_as_kubernetes_shows_them() {
    let mut wrong = Vec::new();
    for line in CASES.lines().filter(|l| !l.is_empty() && !l.starts_with('#')) {
        let (given, expected) = line.split_once('|').unwrap();
        let given: Vec<&str> = given.split_whitespace().collect();
        let [policy, kind, runs @ .., pause] = &given[..] else { panic!("{line}") };
        let shown = shown(policy, kind, runs, *pause == "lasts");
        if words(expected) != shown {
            wrong.push(format!("{} | {shown}", given.join(" ")));
        }
    }
    assert!(wrong.is_empty(), "shown otherwise:\n{}", wrong.join("\n"));
}
