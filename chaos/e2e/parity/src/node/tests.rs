//! Each rule of the comparison overlooks its own difference and no other.

use serde_json::{Value, json};

use super::{
    intended::{INTENDED, STOPPED},
    state::State,
};

fn waiting(address: Option<&str>, event: &str, restarts: u32) -> Value {
    let container = json!({"name": "a", "restartCount": restarts, "state": {"waiting": {}}});
    let pod = json!({"status": {"phase": "Pending", "podIP": address, "containerStatuses": [container]}});
    State { pod, events: [event.to_owned()].into(), ..State::default() }.to_value()
}

#[test]
fn only_what_is_random_or_intended_is_overlooked() {
    let (first, second, mount) = (Some("10.0.1.2"), Some("10.0.2.7"), "Warning FailedMount");
    assert_eq!(waiting(first, "Warning Failed a", 0), waiting(second, "Warning Failed a", 0));
    assert_ne!(waiting(first, "Warning Failed a", 0), waiting(None, "Warning Failed a", 0));
    assert_eq!(waiting(first, mount, 0), waiting(None, mount, 0));
    assert_ne!(waiting(first, mount, 0), waiting(first, mount, 1));
}

#[test]
fn only_an_ended_pod_may_lack_amounts_and_only_with_the_kubelet() {
    let is_same = |phase: &str, ours: &Value, theirs: &Value| {
        let [ours, theirs] = [ours, theirs].map(|requests| State {
            pod: json!({"status": {"phase": phase, "resources": {"requests": requests}}}),
            ..State::default()
        });
        ours.to_value() == theirs.completed_by(&ours).to_value()
    };
    let (all, some) = (json!({"cpu": "1", "memory": "1Mi"}), json!({"memory": "1Mi"}));
    let reduced = json!({"cpu": "2m", "memory": "1Mi"});
    assert!(is_same("Failed", &all, &some) && is_same("Failed", &all, &reduced));
    assert!(!is_same("Running", &all, &reduced) && !is_same("Failed", &reduced, &all));
    assert!(!is_same("Running", &all, &some) && !is_same("Failed", &some, &all));
    assert!(!is_same("Failed", &all, &json!({"memory": "2Mi"})));
}

#[test]
fn only_an_overhead_excuses_the_amount_of_the_spec() {
    let is_same = |overhead: Value| {
        let spec = json!({"overhead": overhead, "resources": {"limits": {"cpu": "200m"}}});
        let [ours, theirs] = ["205m", "200m"].map(|cpu| {
            state(json!({"spec": spec, "status": {"phase": "Failed", "resources": {"limits": {"cpu": cpu}}}}))
        });
        ours.to_value() == theirs.completed_by(&ours).to_value()
    };
    assert!(is_same(json!({"cpu": "5m"})) && !is_same(Value::Null));
}

#[test]
fn only_a_resize_excuses_a_lost_weight_and_an_old_sum() {
    let is_same = |event: &str, spec: &Value, both: [(&str, &str); 2]| {
        let [ours, theirs] = both.map(|(shares, sum)| State {
            pod: json!({"spec": spec, "status": {"resources": {"limits": {"cpu": sum}}}}),
            events: [event.to_owned()].into(),
            views: [("a".into(), json!({"cgroups": {"container": {"cpu.shares": shares}}}))].into(),
            ..State::default()
        });
        ours.to_value() == theirs.completed_by(&ours).to_value()
    };
    let unlimited = json!({"containers": [{"name": "a"}]});
    let limited = json!({"containers": [{"name": "a"}], "resources": {"limits": {"cpu": "1"}}});
    let (resized, weight, sum) = ("Normal ResizeCompleted", [("204", "1"), ("2", "1")], [("2", "2"), ("2", "1")]);
    assert!(is_same(resized, &limited, weight) && is_same(resized, &unlimited, sum));
    assert!(!is_same(resized, &unlimited, weight) && !is_same(resized, &limited, sum));
    assert!(!is_same("Normal Started a", &limited, weight) && !is_same("Normal Started a", &unlimited, sum));
    assert!(!is_same(resized, &limited, [("204", "1"), ("3", "1")]));
}

fn state(pod: Value) -> State {
    State { pod, ..State::default() }
}

#[test]
fn only_an_ephemeral_container_with_a_target_may_end_by_either_signal() {
    let ended = |target: Option<&str>, code: u32| {
        let spec = json!({"ephemeralContainers": [{"name": "debug", "targetContainerName": target}]});
        let statuses = json!([{"name": "debug", "state": {"terminated": {"exitCode": code}}}]);
        state(json!({"spec": spec, "status": {"ephemeralContainerStatuses": statuses}})).to_value()
    };
    assert_eq!(ended(Some("a"), 143), ended(Some("a"), 137));
    assert_ne!(ended(Some("a"), 0), ended(Some("a"), 137));
    assert_ne!(ended(None, 143), ended(None, 137));
}

#[test]
fn only_a_resize_of_the_pods_limits_excuses_the_cgroup_of_an_ephemeral_container() {
    let is_same = |event: &str, limits: Value, name: &str| {
        let spec = json!({"ephemeralContainers": [{"name": "debug"}], "resources": {"limits": limits}});
        let [ours, theirs] = ["1", "2"].map(|limit| State {
            events: [event.to_owned()].into(),
            views: [(name.into(), json!({"cgroups": {"container": {"memory.max": limit}}}))].into(),
            ..state(json!({"spec": spec, "status": {}}))
        });
        ours.to_value() == theirs.completed_by(&ours).to_value()
    };
    let (resized, limits) = ("Normal ResizeCompleted", || json!({"memory": "1"}));
    assert!(is_same(resized, limits(), "debug"));
    assert!(!is_same(resized, limits(), "a") && !is_same(resized, Value::Null, "debug"));
    assert!(!is_same("Normal Started a", limits(), "debug"));
}

#[test]
fn only_a_hook_that_calls_another_container_may_fail() {
    let is_overlooked = |name: &str, action: &str| {
        let container = json!({"name": name, "lifecycle": {"preStop": {action: {}}}});
        let quiet = state(json!({"spec": {"containers": [container]}, "status": {}}));
        let failed = State { events: [format!("Warning FailedPreStopHook {name}")].into(), ..quiet.clone() };
        quiet.to_value() == failed.to_value()
    };
    assert!(is_overlooked("b", "httpGet") && !is_overlooked("a", "httpGet") && !is_overlooked("b", "exec"));
}

#[test]
fn a_failed_probe_excuses_only_the_kubelets_restart_of_the_other_containers() {
    let with = |restarts: [u32; 2]| {
        let status = |name, count| json!({"name": name, "restartCount": count, "state": {"running": {}}});
        let spec = json!({"containers": [{"name": "b", "restartPolicyRules": [{"action": "RestartAllContainers"}]}]});
        let statuses = [status("a", restarts[0]), status("b", restarts[1])];
        state(json!({"spec": spec, "status": {"containerStatuses": statuses}}))
    };
    let excuse = |ours, theirs| with([0, 1]).excuse_for_stop("b", &with(ours), &with(theirs));
    assert_eq!(excuse([0, 2], [1, 2]), Some(STOPPED));
    assert_eq!([excuse([1, 2], [0, 2]), excuse([1, 2], [1, 2]), excuse([0, 1], [0, 2])], [None; 3]);
}

#[test]
fn only_the_kubelet_may_give_a_failed_pod_an_early_reason() {
    for (kind, status, reason) in
        [("Ready", "False", "ContainersNotReady"), ("AllContainersRestarting", "True", "RestartAllContainersStarted")]
    {
        let [early, late] = [(status, reason), ("False", "PodFailed")].map(|(status, reason)| {
            let condition = json!({"type": kind, "status": status, "reason": reason});
            state(json!({"status": {"phase": "Failed", "conditions": [condition]}}))
        });
        assert_eq!(late.to_value(), early.completed_by(&late).to_value());
        assert_ne!(early.to_value(), late.completed_by(&early).to_value());
    }
}

#[test]
fn only_the_kubelet_may_lose_a_completed_init_container_and_only_of_a_failed_pod() {
    let with = |phase: &str, [reason, last]: [&str; 2]| {
        let [ended, last] = [reason, last].map(|reason| json!({"terminated": {"reason": reason}}));
        let statuses = json!([{"name": "quick", "state": ended, "lastState": last, "restartCount": 0}]);
        state(json!({"status": {"phase": phase, "initContainerStatuses": statuses}}))
    };
    let is_same = |phase, ours, theirs| {
        let ours = with(phase, ours);
        ours.to_value() == with(phase, theirs).completed_by(&ours).to_value()
    };
    let (kept, lost) = (["Completed", "Error"], ["ContainerStatusUnknown", "RestartingAllContainers"]);
    assert!(is_same("Failed", kept, lost) && !is_same("Failed", lost, kept) && !is_same("Running", kept, lost));
    assert!(!is_same("Failed", kept, ["ContainerStatusUnknown", "Error"]));
}

#[test]
fn only_the_pods_limit_excuses_the_limit_in_a_volume() {
    let is_same = |of_pod: &Value, of_container: &Value, resource: &str| {
        let volume = json!({"downwardAPI": {"items": [{"resourceFieldRef": {"resource": resource}}]}});
        let containers = json!([{"name": "b"}, {"name": "a", "resources": of_container}]);
        let spec = json!({"resources": of_pod, "containers": containers, "volumes": [volume]});
        let [ours, theirs] = ["1000", "2000"].map(|cpu| State {
            views: [("b".into(), json!({"files": {format!("/v/..{cpu}/cpu"): {"content": cpu}}}))].into(),
            ..state(json!({"spec": spec, "status": {}}))
        });
        ours.to_value() == theirs.completed_by(&ours).to_value()
    };
    let (limit, none) = (json!({"limits": {"cpu": "1"}}), Value::Null);
    assert!(is_same(&limit, &none, "limits.cpu") && !is_same(&limit, &none, "requests.cpu"));
    assert!(!is_same(&none, &none, "limits.cpu") && !is_same(&limit, &limit, "limits.cpu"));
    assert!(!is_same(&json!({"limits": {"cpu": "3"}}), &none, "limits.cpu"));
}

#[test]
fn only_the_kubelet_may_lack_a_log_and_only_of_a_removed_container() {
    let is_same = |last: &str, ours: &Value, theirs: &Value| {
        let statuses = json!([{"name": "a", "lastState": {"terminated": {"reason": last}}}]);
        let pod = state(json!({"status": {"containerStatuses": statuses}}));
        let [ours, theirs] = [ours, theirs].map(|read| State { outcome: json!({"a": read}), ..pod.clone() });
        ours.to_value() == theirs.completed_by(&ours).to_value()
    };
    let (kept, refused) = (json!({"log": "line"}), json!({"refusal": "not found"}));
    let removed = json!({"log": "unable to retrieve container logs for ID"});
    assert!(is_same("Error", &kept, &removed) && is_same("RestartingAllContainers", &kept, &refused));
    assert!(!is_same("Error", &kept, &refused) && !is_same("Error", &refused, &removed));
    assert!(!is_same("Error", &removed, &kept) && !is_same("Error", &kept, &json!({"log": ""})));
}

#[test]
fn the_docs_list_the_intended_differences() {
    let docs = include_str!("../../../../../docs/concepts/nodes.md").replace("\n  ", " ");
    INTENDED.iter().for_each(|sentence| assert!(docs.contains(sentence), "{sentence}"));
}
