use keelstone_agent::{
    constants::GRACE_S_MAX,
    pod::{Action, ContainerMemory, Failure, ProbeState},
};
use serde_json::json;

use super::machine::{Machine, delete, pod};

const ROUNDS: usize = 50;

fn containers(names: &[&str]) -> serde_json::Value {
    names.iter().map(|n| json!({"name": n})).collect()
}

#[test]
fn a_pod_is_started_in_order() {
    let inits = json!([{"name": "init"}, {"name": "side", "restartPolicy": "Always"}]);
    let mut machine = Machine::new(pod(json!({"initContainers": inits, "containers": containers(&["a", "b"])})));
    machine.exits.insert("init".into(), 0);
    assert_eq!(machine.plan().actions, [Action::StartSandbox { attempt: 0 }]);
    assert!(machine.settle(ROUNDS));
    let order: Vec<&str> = machine.starts.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(order, ["init", "side", "a", "b"]);
    assert_eq!(machine.running(), ["side", "a", "b"]);
}

#[test]
fn an_init_container_that_fails_holds_the_pod_back() {
    for (policy, starts) in [("Always", 6), ("OnFailure", 6), ("Never", 1)] {
        let spec =
            json!({"restartPolicy": policy, "initContainers": containers(&["init"]), "containers": containers(&["a"])});
        let mut machine = Machine::new(pod(spec));
        machine.exits.insert("init".into(), 1);
        for _ in 0..12 {
            machine.round();
        }
        assert!(machine.starts.iter().all(|(name, _)| name == "init"), "{policy}");
        assert!(machine.starts.len() <= starts && !machine.starts.is_empty(), "{policy}: {:?}", machine.starts);
        if policy == "Never" {
            assert!(machine.settle(ROUNDS));
            assert!(machine.sandboxes.iter().all(|s| !s.ready));
        }
    }
}

#[test]
fn restart_policies_hold() {
    for (policy, code, restarts) in [
        ("Always", 0, true),
        ("Always", 1, true),
        ("OnFailure", 0, false),
        ("OnFailure", 1, true),
        ("Never", 0, false),
        ("Never", 1, false),
    ] {
        let mut machine =
            Machine::new(pod(json!({"restartPolicy": policy, "containers": containers(&["once", "other"])})));
        assert!(machine.settle(ROUNDS));
        machine.end("once", code);
        assert!(machine.settle(ROUNDS));
        let starts = machine.starts.iter().filter(|(name, _)| name == "once").count();
        assert_eq!(starts, if restarts { 2 } else { 1 }, "{policy} {code}");
        assert!(machine.running().contains(&"other"), "{policy} {code}");
        // When all have ended for good, the sandbox goes down; nothing is started again.
        if !restarts {
            machine.end("other", 0);
            assert!(machine.settle(ROUNDS));
            assert!(machine.sandboxes.iter().all(|s| !s.ready), "{policy} {code}");
            assert_eq!(machine.starts.len(), 2, "{policy} {code}");
        }
    }
}

#[test]
fn a_crash_loop_slows_down_and_keeps_one_run_before() {
    let mut machine = Machine::new(pod(json!({"containers": containers(&["a"])})));
    machine.exits.insert("a".into(), 1);
    let mut pauses = Vec::new();
    for _ in 0..60 {
        let before = machine.now_unix_s;
        machine.round();
        pauses.extend(Some(machine.now_unix_s - before).filter(|p| *p > 0));
        let kept: usize = machine.sandboxes.iter().map(|s| s.containers.len()).sum();
        assert!(kept <= 3, "{kept} runs are kept");
    }
    assert_eq!(pauses[..6], [10, 20, 40, 80, 160, 300]);
}

#[test]
fn a_lost_sandbox_is_replaced_and_init_containers_run_again() {
    let spec = json!({"initContainers": containers(&["init"]), "containers": containers(&["a"])});
    let mut machine = Machine::new(pod(spec));
    machine.exits.insert("init".into(), 0);
    assert!(machine.settle(ROUNDS));
    machine.lose_power();
    assert_eq!(machine.plan().actions, [Action::StartSandbox { attempt: 1 }]);
    assert!(machine.settle(ROUNDS));
    assert_eq!(machine.starts.len(), 4, "{:?}", machine.starts);
    assert_eq!(machine.starts[2..], [("init".to_owned(), 1), ("a".to_owned(), 1)]);
    assert_eq!(machine.sandboxes.len(), 1);
}

#[test]
fn a_pod_that_never_restarts_is_not_started_on_a_new_sandbox() {
    let mut machine = Machine::new(pod(json!({"restartPolicy": "Never", "containers": containers(&["a"])})));
    assert!(machine.settle(ROUNDS));
    machine.lose_power();
    assert!(machine.settle(ROUNDS));
    assert_eq!(machine.starts.len(), 1);
}

#[test]
fn a_failed_probe_ends_the_container() {
    let mut machine = Machine::new(pod(json!({"terminationGracePeriodSeconds": 7, "containers": containers(&["a"])})));
    assert!(machine.settle(ROUNDS));
    let memory = ContainerMemory { liveness: ProbeState::Failure, ..ContainerMemory::default() };
    machine.memory.containers.insert("a".into(), memory);
    match &machine.plan().actions[..] {
        [Action::StopContainer { grace_s: 7, why, .. }] => {
            assert_eq!(why, "Container a failed liveness probe, will be restarted");
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_startup_probe_holds_back_what_follows_a_sidecar() {
    let side = json!([{"name": "side", "restartPolicy": "Always", "startupProbe": {"exec": {"command": ["true"]}}}]);
    let mut machine = Machine::new(pod(json!({"initContainers": side, "containers": containers(&["a"])})));
    assert!(machine.settle(ROUNDS));
    assert_eq!(machine.running(), ["side"]);
    machine.memory.containers.entry("side".into()).or_default().startup = ProbeState::Success;
    assert!(machine.settle(ROUNDS));
    assert_eq!(machine.running(), ["side", "a"]);
}

/// The containers that are stopped next, with the grace period, and the preStop hooks that begin beside that.
fn stopped(machine: &Machine) -> Vec<String> {
    let actions = machine.plan().actions.into_iter();
    let told = |action| match action {
        Action::StopContainer { name, grace_s, .. } => format!("stop {name} {grace_s}"),
        Action::PreStop { name, .. } => format!("hook {name}"),
        other => format!("{other:?}"),
    };
    actions.map(told).collect()
}

#[test]
fn deletion_ends_everything_sidecars_last() {
    let hook = json!({"preStop": {"sleep": {"seconds": 5}}});
    let side = |name: &str, lifecycle: &serde_json::Value| json!({"name": name, "restartPolicy": "Always", "lifecycle": lifecycle});
    let inits = json!([side("first", &hook), side("second", &json!(null)), side("third", &hook)]);
    let spec =
        json!({"terminationGracePeriodSeconds": 30, "initContainers": inits, "containers": containers(&["a", "b"])});
    let mut machine = Machine::new(pod(spec));
    assert!(machine.settle(ROUNDS));
    delete(&mut machine.pod, machine.now_unix_s, 20);
    // The whole grace period, whatever the node's clock says.
    machine.now_unix_s += 500;
    assert_eq!(stopped(&machine), ["hook first", "hook third", "stop a 20", "stop b 20"]);
    machine.end("b", 0);
    assert_eq!(stopped(&machine), ["hook first", "hook third", "stop a 20"]);
    machine.round();
    assert_eq!(stopped(&machine), ["hook first", "stop third 20"]);
    machine.round();
    assert_eq!(stopped(&machine), ["hook first", "stop second 20"]);
    machine.round();
    assert_eq!(stopped(&machine), ["stop first 20"]);
    assert!(machine.settle(ROUNDS));
    assert_eq!(machine.plan().actions, [Action::Finish]);
}

#[test]
fn the_shortest_grace_period_counts() {
    for (own, deletion, of_node, expected) in [
        (30, None, None, 30),
        (30, Some(300), None, 300),
        (30, Some(1), None, 1),
        // Deleted at once, but held by a finalizer.
        (30, Some(0), None, 30),
        (0, None, None, 1),
        (30, None, Some(1), 1),
        (30, Some(5), Some(60), 5),
    ] {
        let mut machine =
            Machine::new(pod(json!({"terminationGracePeriodSeconds": own, "containers": containers(&["a"])})));
        assert!(machine.settle(ROUNDS));
        machine.memory.failed = Some(Failure { grace_s: of_node, ..Failure::new("Evicted", "") });
        if let Some(grace_s) = deletion {
            delete(&mut machine.pod, machine.now_unix_s, grace_s);
        }
        assert_eq!(stopped(&machine), [format!("stop a {expected}")], "{own} {deletion:?} {of_node:?}");
    }
}

#[test]
fn another_image_replaces_the_container() {
    let mut machine = Machine::new(pod(json!({"containers": [{"name": "a", "image": "one"}]})));
    assert!(machine.settle(ROUNDS));
    machine.pod.spec.as_mut().unwrap().containers[0].image = Some("two".into());
    match &machine.plan().actions[..] {
        [Action::StopContainer { why, .. }] => assert_eq!(why, "Container a definition changed, will be restarted"),
        other => panic!("{other:?}"),
    }
    assert!(machine.settle(ROUNDS));
    assert_eq!(machine.container("a").unwrap().image_asked, "two");
    // A pause is for the image that failed.
    machine.end("a", 1);
    let retry_at_unix_s = machine.now_unix_s + 10;
    let pause = ContainerMemory { retry_at_unix_s, image: "two".into(), ..ContainerMemory::default() };
    machine.memory.containers.insert("a".into(), pause);
    assert_eq!(machine.plan().wake_after.unwrap().as_secs(), 10);
    machine.pod.spec.as_mut().unwrap().containers[0].image = Some("three".into());
    assert!(matches!(&machine.plan().actions[..], [Action::StartContainer { .. }]), "{:?}", machine.plan());
}

#[test]
fn under_the_policy_never_only_a_running_main_container_gets_its_new_image() {
    let all = |names: &[&str]| Vec::from_iter(names.iter().map(|name| json!({"name": name, "image": "one"})));
    let spec = json!({"restartPolicy": "Never", "initContainers": all(&["init"]), "containers": all(&["a", "b", "c"])});
    let mut machine = Machine::new(pod(spec));
    assert!(machine.settle(ROUNDS));
    machine.pod.spec.as_mut().unwrap().init_containers.as_mut().unwrap()[0].image = Some("two".into());
    assert_eq!(machine.plan().actions, []);
    machine.end("init", 0);
    assert!(machine.settle(ROUNDS));
    machine.end("a", 0);
    machine.memory.containers.entry("b".into()).or_default().liveness = ProbeState::Failure;
    assert!(machine.settle(ROUNDS));
    machine.starts.clear();
    // As Tekton ends a sidecar: with an image that exits at once.
    machine.exits.insert("c".into(), 0);
    machine.pod.spec.as_mut().unwrap().containers.iter_mut().for_each(|c| c.image = Some("two".into()));
    assert!(machine.settle(ROUNDS));
    assert_eq!(machine.starts, [("c".to_owned(), 1)]);
    assert_eq!(machine.container("c").unwrap().exit_code(), Some(0));
}

#[test]
fn ephemeral_containers_wait_for_nobody_and_run_once() {
    let spec = json!({"initContainers": containers(&["init"]), "containers": containers(&["a"])});
    let mut machine = Machine::new(pod(spec));
    machine.round();
    machine.round();
    assert_eq!(machine.running(), ["init"]);
    let debug = json!([{"name": "debug", "image": "i", "targetContainerName": "init"}]);
    machine.pod.spec.as_mut().unwrap().ephemeral_containers = serde_json::from_value(debug).unwrap();
    machine.round();
    assert_eq!(machine.running(), ["init", "debug"]);
    machine.end("debug", 1);
    machine.end("init", 0);
    assert!(machine.settle(ROUNDS));
    assert_eq!(machine.running(), ["a"]);
    assert_eq!(machine.starts.iter().filter(|(name, _)| name == "debug").count(), 1);
}

#[test]
fn a_rule_restarts_all_containers_in_their_sandbox() {
    let rules = json!([{"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [42]}}]);
    let spec = json!({"restartPolicy": "Never", "initContainers": containers(&["init"]), "containers": [
        {"name": "once"}, {"name": "a", "restartPolicy": "Never", "restartPolicyRules": rules}, {"name": "b"}]});
    let mut machine = Machine::new(pod(spec));
    machine.exits.extend([("init".to_owned(), 0), ("once".to_owned(), 0)]);
    assert!(machine.settle(ROUNDS));
    let sandbox = machine.sandboxes[0].id.clone();
    for attempt in 1..3 {
        machine.end("a", 42);
        machine.starts.clear();
        assert!(machine.settle(ROUNDS));
        let started = ["init", "once", "a", "b"].map(|name| (name.to_owned(), attempt));
        assert_eq!(machine.starts, started);
        assert_eq!((machine.running(), &machine.sandboxes[0].id), (vec!["a", "b"], &sandbox));
    }
    machine.end("a", 1);
    assert!(machine.settle(ROUNDS));
    assert_eq!(machine.running(), ["b"]);
}

#[test]
fn a_pod_that_was_refused_is_not_started() {
    let mut machine = Machine::new(pod(json!({"containers": containers(&["a"])})));
    machine.memory.failed = Some(Failure::new("OutOfcpu", ""));
    assert!(machine.settle(ROUNDS));
    assert!(machine.starts.is_empty() && machine.sandboxes.is_empty());
}

#[test]
fn a_sandbox_that_failed_is_tried_again_later() {
    let mut machine = Machine::new(pod(json!({"containers": containers(&["a"])})));
    machine.memory.sandbox_retry_at_unix_s = machine.now_unix_s + 2;
    let plan = machine.plan();
    assert!(plan.actions.is_empty());
    assert_eq!(plan.wake_after.unwrap().as_secs(), 2);
}

#[test]
fn a_container_ended_by_its_probe_runs_again_whatever_its_code() {
    for (policy, again) in [("OnFailure", true), ("Never", false)] {
        let mut machine = Machine::new(pod(json!({"restartPolicy": policy, "containers": containers(&["a", "b"])})));
        assert!(machine.settle(ROUNDS));
        machine.memory.containers.entry("a".into()).or_default().liveness = ProbeState::Failure;
        let said = match &machine.plan().actions[..] {
            [Action::StopContainer { why, .. }] => why.ends_with(", will be restarted"),
            other => panic!("{other:?}"),
        };
        assert_eq!(said, again);
        machine.end("a", 0);
        assert!(machine.settle(ROUNDS));
        assert_eq!(machine.running().len(), if again { 2 } else { 1 }, "{policy}");
    }
}

#[test]
fn own_policies_and_rules_come_before_the_pods() {
    let rules = |operator: &str| json!([{"action": "Restart", "exitCodes": {"operator": operator, "values": [42]}}]);
    for (own, rules, code, again) in [
        ("Never", json!([]), 42, false),
        ("Never", rules("In"), 42, true),
        ("Never", rules("In"), 1, false),
        ("Never", rules("NotIn"), 1, true),
        ("Never", rules("NotIn"), 42, false),
        ("OnFailure", rules("In"), 1, true),
        ("OnFailure", rules("In"), 0, false),
    ] {
        let container = json!({"name": "a", "restartPolicy": own, "restartPolicyRules": rules});
        let mut machine = Machine::new(pod(json!({"containers": [container, {"name": "b"}]})));
        assert!(machine.settle(ROUNDS));
        machine.end("a", code);
        assert!(machine.settle(ROUNDS));
        assert_eq!(machine.running().len(), if again { 2 } else { 1 }, "{own} {rules} {code}");
    }
}

#[test]
fn an_endless_grace_period_is_bounded() {
    let spec = json!({"terminationGracePeriodSeconds": i64::MAX, "containers": containers(&["a"])});
    let mut machine = Machine::new(pod(spec));
    assert!(machine.settle(ROUNDS));
    machine.memory.failed = Some(Failure::new("Evicted", ""));
    let actions = machine.plan().actions;
    assert!(matches!(&actions[..], [Action::StopContainer { grace_s: GRACE_S_MAX, .. }]), "{actions:?}");
}
