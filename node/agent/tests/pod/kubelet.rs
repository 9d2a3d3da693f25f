//! Statuses as a kubelet of 1.37 reports them in the generated comparison (docs/contributing/parity.md).

use keelstone_agent::pod::{Allocation, PodMemory, ProbeState, asked};
use serde_json::{Value, json};

use super::{
    machine::{Machine, delete, pod},
    statuses::{brief, condition, of},
};

const ROUNDS: usize = 50;

fn admitted(spec: Value) -> Machine {
    let mut machine = Machine::new(pod(spec));
    machine.memory.allocation = Some(Allocation { given: asked(&machine.pod), ..Allocation::default() });
    machine
}

/// Reports the status, as the agent does after each change.
fn report(machine: &mut Machine) -> Value {
    machine.pod.status = Some(of(machine));
    json!(machine.pod.status)
}

#[test]
fn every_pod_and_every_container_that_has_run_report_resources() {
    let requests = json!({"cpu": "10m", "ephemeral-storage": "10Mi", "memory": "16Mi"});
    let own = json!({"requests": requests, "limits": {"ephemeral-storage": "10Mi", "memory": "64Mi"}});
    let inits = json!([{"name": "init"}, {"name": "side", "restartPolicy": "Always", "resources": own}]);
    let main = json!({"name": "a", "resources": {"requests": {"cpu": "20m"}, "limits": {}}});
    let mut machine = admitted(json!({"initContainers": inits, "containers": [main], "overhead": {"cpu": "1m"}}));
    let total = json!({"cpu": "31m", "ephemeral-storage": "10Mi", "memory": "16Mi"});
    let pending = report(&mut machine);
    assert_eq!(pending["resources"], json!({"requests": total, "limits": own["limits"]}));
    assert_eq!(pending["containerStatuses"][0]["resources"], Value::Null);

    machine.exits.insert("init".into(), 0);
    assert!(machine.settle(ROUNDS));
    let running = report(&mut machine);
    assert_eq!(running["allocatedResources"], total);
    let of_cgroup = json!({"requests": {"cpu": "31m", "memory": "16Mi"}, "limits": {"memory": "64Mi"}});
    assert_eq!(running["resources"], of_cgroup);
    assert_eq!(running["initContainerStatuses"][0]["resources"], json!({}));
    assert_eq!(running["containerStatuses"][0]["resources"], json!({"requests": {"cpu": "20m"}}));
}

#[test]
fn a_running_container_shows_the_pods_limits_in_the_lists_that_it_has() {
    let (memory, of_pod) = (json!({"memory": "32Mi"}), json!({"cpu": "200m", "memory": "256Mi"}));
    let containers = json!([{"name": "a", "resources": {"limits": memory, "requests": memory}}, {"name": "b"}]);
    let mut machine = admitted(json!({"containers": containers, "resources": {"limits": of_pod, "requests": of_pod}}));
    assert!(machine.settle(ROUNDS));
    let (statuses, both) = (&report(&mut machine)["containerStatuses"], json!({"cpu": "200m", "memory": "32Mi"}));
    assert_eq!(statuses[0]["resources"], json!({"limits": both, "requests": both}));
    assert_eq!([&statuses[0]["allocatedResources"], &statuses[1]["resources"]], [&memory, &json!({})]);
}

#[test]
fn a_running_pod_reports_its_overhead_only_where_a_kubelet_does() {
    let requests = |own: Value| {
        let overhead = json!({"cpu": "5m", "memory": "4Mi"});
        let mut machine = admitted(json!({"containers": [{"name": "a"}], "resources": own, "overhead": overhead}));
        assert!(machine.settle(ROUNDS));
        report(&mut machine)["resources"]["requests"].take()
    };
    assert_eq!(requests(Value::Null), json!({"memory": "4Mi"}));
    assert_eq!(
        requests(json!({"requests": {"cpu": "10m", "memory": "32Mi"}})),
        json!({"cpu": "15m", "memory": "32Mi"})
    );
}

#[test]
fn a_resize_is_allocated_before_the_pod_has_it() {
    let spec = |cpu: &str| json!({"containers": [{"name": "a", "resources": {"requests": {"cpu": cpu}}}]});
    let mut machine = admitted(spec("2"));
    assert!(machine.settle(ROUNDS));
    let (id, before) = (machine.container("a").unwrap().id.clone(), asked(&pod(spec("1")))["a"].clone());
    machine.memory.allocation.as_mut().unwrap().actual.insert(id, before);
    let status = report(&mut machine);
    assert_eq!([&status["allocatedResources"]["cpu"], &status["resources"]["requests"]["cpu"]], ["2", "1"]);
}

#[test]
fn the_containers_whose_turn_had_come_count_as_killed_in_a_deleted_pod() {
    let (killed, waits) = ("terminated 137 ContainerStatusUnknown", "waiting PodInitializing");
    for (inits, expected) in
        [(json!([]), vec![killed]), (json!([{"name": "i"}, {"name": "j"}]), vec![killed, waits, waits])]
    {
        let mut machine = admitted(json!({"initContainers": inits, "containers": [{"name": "a"}]}));
        delete(&mut machine.pod, machine.now_unix_s, 5);
        let first = report(&mut machine);
        let status = of(&machine);
        let lines = brief(&status);
        let states: Vec<&str> = lines.lines().filter_map(|line| line.split_once(": ")?.1.split(';').next()).collect();
        assert_eq!(states, expected);
        assert_eq!(condition(&status, "PodReadyToStartContainers"), "False PodSandboxNotReady: no pod sandbox exists");
        machine.pod.spec.as_mut().unwrap().containers[0].image = Some("later".into());
        assert_eq!(report(&mut machine), first);
    }
}

#[test]
fn a_pod_that_has_ended_observes_no_later_generation() {
    let mut machine = admitted(json!({"restartPolicy": "Never", "containers": [{"name": "a"}]}));
    machine.pod.metadata.generation = Some(1);
    machine.exits.insert("a".into(), 0);
    assert!(machine.settle(ROUNDS));
    let last = report(&mut machine);
    machine.pod.metadata.generation = Some(2);
    assert_eq!(report(&mut machine), last);
    let sandbox = condition(&of(&machine), "PodReadyToStartContainers");
    assert_eq!(sandbox, "False PodSandboxNotReady: pod sandbox is not ready");
}

#[test]
fn a_rule_that_restarts_all_containers_shows_in_the_status() {
    let rules = json!([{"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [42]}}]);
    let mut machine =
        admitted(json!({"containers": [{"name": "a", "restartPolicy": "Never", "restartPolicyRules": rules}]}));
    assert!(machine.settle(ROUNDS));
    let last = of(&machine).conditions.unwrap().pop().unwrap();
    assert_eq!((last.type_.as_str(), last.status.as_str()), ("AllContainersRestarting", "False"));
    machine.end("a", 42);
    assert!(machine.settle(ROUNDS));
    let lines = brief(&of(&machine));
    assert!(lines.ends_with("a: running; last terminated 137 RestartingAllContainers; ready; restarts 1"), "{lines}");
    machine.end("a", 1);
    assert!(machine.settle(ROUNDS));
    assert_eq!(condition(&of(&machine), "AllContainersRestarting"), "False PodFailed");
}

#[test]
fn containers_wait_for_their_turn_when_all_restart_also_under_a_new_agent() {
    let rules = json!([{"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [42]}}]);
    let ruled = json!({"name": "a", "restartPolicy": "Never", "restartPolicyRules": rules});
    let mut machine = admitted(
        json!({"restartPolicy": "Never", "initContainers": [{"name": "i"}], "containers": [ruled, {"name": "b"}]}),
    );
    for (name, code) in [("i", 0), ("a", 42)] {
        assert!(machine.settle(ROUNDS));
        machine.end(name, code);
    }
    assert!(machine.settle(ROUNDS));
    let lines = brief(&of(&machine));
    let waits = "b: waiting PodInitializing; last terminated 137 RestartingAllContainers; unready; restarts 1";
    assert!(lines.starts_with("Pending") && lines.ends_with(waits), "{lines}");
    report(&mut machine);
    machine.memory = PodMemory::of_told(&machine.pod, &machine.sandboxes);
    machine.end("i", 0);
    assert!(machine.settle(ROUNDS));
    assert_eq!(machine.running(), ["a", "b"]);
}

#[test]
fn containers_that_are_stopped_at_the_end_of_a_pod_do_not_restart_all() {
    let rules = json!([{"action": "RestartAllContainers", "exitCodes": {"operator": "NotIn", "values": [0]}}]);
    let side = json!({"name": "side", "restartPolicy": "Always", "restartPolicyRules": rules});
    let spec = json!({"restartPolicy": "OnFailure", "initContainers": [side], "containers": [{"name": "a"}]});
    for is_deleted in [false, true] {
        let mut machine = admitted(spec.clone());
        assert!(machine.settle(ROUNDS));
        machine.end("a", 1);
        assert!(machine.settle(ROUNDS));
        if is_deleted {
            delete(&mut machine.pod, machine.now_unix_s, 5);
        }
        machine.end("a", 0);
        machine.end("side", 143);
        machine.memory.count_ends(&machine.pod, &machine.sandboxes, machine.now_unix_s);
        let lines = brief(&of(&machine));
        assert!(lines.contains("a: terminated 0 Completed; last terminated 1 Error"), "{lines}");
        assert!(machine.settle(ROUNDS) && machine.running().is_empty());
    }
}

#[test]
fn a_failed_probe_leaves_it_to_the_rules_only_under_the_policy_never() {
    let rules = json!([{"action": "RestartAllContainers", "exitCodes": {"operator": "NotIn", "values": [0]}}]);
    for (policy, restarts) in [("Never", 1), ("OnFailure", 0)] {
        let ruled = json!({"name": "a", "restartPolicy": policy, "restartPolicyRules": rules});
        let mut machine = admitted(json!({"containers": [ruled, {"name": "b"}]}));
        assert!(machine.settle(ROUNDS));
        let id = machine.container("a").unwrap().id.clone();
        let memory = machine.memory.containers.entry("a".into()).or_default();
        (memory.liveness, memory.replacing) = (ProbeState::Failure, id);
        machine.end("a", 143);
        assert!(machine.settle(ROUNDS));
        let lines = brief(&of(&machine));
        assert!(machine.running().len() == 2 && lines.ends_with(&format!("restarts {restarts}")), "{lines}");
    }
}

#[test]
fn a_new_image_restarts_only_its_container_whatever_the_rules_say() {
    let rules = json!([{"action": "RestartAllContainers", "exitCodes": {"operator": "NotIn", "values": [0]}}]);
    let ruled = json!({"name": "a", "image": "one", "restartPolicy": "Never", "restartPolicyRules": rules});
    let mut machine = admitted(json!({"containers": [ruled, {"name": "b"}]}));
    assert!(machine.settle(ROUNDS));
    machine.pod.spec.as_mut().unwrap().containers[0].image = Some("two".into());
    assert!(machine.settle(ROUNDS));
    let lines = brief(&of(&machine));
    assert!(lines.contains("a: running; last terminated 143 Error; ready; restarts 1"), "{lines}");
    assert!(lines.ends_with("b: running; last none; ready; restarts 0"), "{lines}");
}

#[test]
fn under_the_policy_never_a_new_image_that_does_not_start_fails_the_pod() {
    let mut machine = admitted(json!({"restartPolicy": "Never", "containers": [{"name": "a", "image": "one"}]}));
    assert!(machine.settle(ROUNDS));
    machine.pod.spec.as_mut().unwrap().containers[0].image = Some("absent".into());
    machine.round();
    machine.memory.count_ends(&machine.pod, &machine.sandboxes, machine.now_unix_s);
    assert_eq!(report(&mut machine)["phase"], "Running");
    machine.memory.containers.get_mut("a").unwrap().start_failures = 1;
    let status = report(&mut machine);
    assert_eq!(status["phase"], "Failed");
    assert_eq!(status["containerStatuses"][0]["state"]["terminated"]["exitCode"], 143);
}
