//! The rankings that are kept from one decision to the next change no decision.

use std::sync::Arc;

use keelstone_client::Object;
use keelstone_scheduler::{Decision, PodInfo, Preemption, Rankings, Snapshot, default_plugins, schedule};
use proptest::prelude::*;
use serde_json::{Value, json};

/// Pods of different shapes. Several of them have to do with where others run.
fn pod(name: &str, shape: u8, node: Option<u8>) -> PodInfo {
    let selector = |app: &str| json!({"matchLabels": {"app": app}});
    let near = |app: &str, key: &str| json!([{"labelSelector": selector(app), "topologyKey": key}]);
    let spread = |key: &str, when: &str| json!([{"maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": when, "labelSelector": selector("a")}]);
    let (host, zone, required) = ("kubernetes.io/hostname", "zone", "requiredDuringSchedulingIgnoredDuringExecution");
    let more = match shape {
        0 | 1 => json!({}),
        2 => json!({"affinity": {"podAntiAffinity": {required: near("a", host)}}}),
        3 => json!({"affinity": {"podAffinity": {required: near("a", zone)}}}),
        4 => json!({"topologySpreadConstraints": spread(zone, "DoNotSchedule")}),
        5 => json!({"topologySpreadConstraints": spread(host, "ScheduleAnyway")}),
        6 => json!({"affinity": {"podAntiAffinity": {required: near("b", "rack")}}}),
        7 => json!({"affinity": {"podAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [
            {"weight": 7, "podAffinityTerm": near("b", zone)[0]}]}}}),
        8 => json!({"priority": 5}),
        10 => {
            let mut constraints = spread(zone, "DoNotSchedule");
            constraints[0]["nodeTaintsPolicy"] = "Honor".into();
            json!({"topologySpreadConstraints": constraints})
        }
        _ => json!({"affinity": {"nodeAffinity": {required: {"nodeSelectorTerms": [
            {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]}]}}}}),
    };
    let app = if shape.is_multiple_of(2) { "a" } else { "b" };
    let requests = json!({"cpu": if shape == 8 { "2" } else { "500m" }});
    let mut pod = json!({"metadata": {"name": name, "namespace": "x", "uid": name, "labels": {"app": app}},
        "spec": {"containers": [{"name": "c", "resources": {"requests": requests}}]}});
    pod["spec"].as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    if let Some(node) = node {
        pod["spec"]["nodeName"] = format!("n{node}").into();
    }
    PodInfo::new(Arc::new(serde_json::from_value(pod).unwrap()))
}

fn node(name: u8, zone: u8, cpu: u8) -> Value {
    let name = format!("n{name}");
    let mut labels = json!({"kubernetes.io/hostname": name, "rack": format!("r{}", zone / 2)});
    if zone < 3 {
        labels["zone"] = format!("z{zone}").into();
    }
    json!({"metadata": {"name": name, "labels": labels},
        "status": {"allocatable": {"cpu": cpu.to_string(), "memory": "8Gi", "pods": "9"}}})
}

#[derive(Clone, Debug)]
enum Step {
    SetNode(u8, u8, u8),
    Taint(u8, Option<&'static str>),
    RemoveNode(u8),
    Run(u8, u8, u8),
    End(u8),
    Ask(u8),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        2 => (0..6_u8, 0..4_u8, 1..5_u8).prop_map(|(name, zone, cpu)| Step::SetNode(name, zone, cpu)),
        3 => (0..6_u8, 0..3_usize).prop_map(|(name, at)| Step::Taint(name, ["NoSchedule", "PreferNoSchedule"].get(at).copied())),
        1 => (0..6_u8).prop_map(Step::RemoveNode),
        2 => (0..9_u8, 0..9_u8, 0..6_u8).prop_map(|(name, shape, node)| Step::Run(name, shape, node)),
        2 => (0..9_u8).prop_map(Step::End),
        9 => (0..10_u8).prop_map(Step::Ask),
        3 => Just(Step::Ask(10)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn a_decision_is_the_same_whatever_was_decided_before(steps in proptest::collection::vec(step(), 0..80)) {
        let (plugins, mut snapshot, mut rankings) = (default_plugins(), Snapshot::default(), Rankings::default());
        for (time, step) in steps.into_iter().enumerate() {
            match step {
                Step::SetNode(name, zone, cpu) => {
                    snapshot.set_node(Arc::new(serde_json::from_value(node(name, zone, cpu)).unwrap()));
                }
                Step::Taint(name, effect) => {
                    let Some(node) = snapshot.node(&format!("n{name}")).and_then(|info| info.node.clone()) else { continue };
                    let mut node = json!(node);
                    node["spec"] = json!({"taints": effect.map(|effect| [json!({"key": "k", "effect": effect})])});
                    snapshot.set_node(Arc::new(serde_json::from_value(node).unwrap()));
                }
                Step::RemoveNode(name) => snapshot.remove_node(&format!("n{name}")),
                Step::Run(name, shape, node) => snapshot.set_pod(pod(&format!("p{name}"), shape, Some(node)).pod),
                Step::End(name) => drop(snapshot.remove_pod(&format!("x/p{name}"))),
                Step::Ask(shape) => {
                    let pod = pod(&format!("new{time}"), shape, None);
                    let decision = rankings.schedule(&plugins, &snapshot, &pod);
                    prop_assert_eq!(&decision, &schedule(&plugins, &snapshot, &pod), "shape {}", shape);
                    match decision {
                        Decision::Node(node) => snapshot.place(Arc::new(pod.assigned_to(&node))),
                        Decision::Nowhere(_, Preemption::Evict { node, victims }) => {
                            snapshot.nominate(Arc::new(pod), &node);
                            victims.iter().for_each(|victim| drop(snapshot.remove_pod(&victim.pod.key())));
                        }
                        Decision::Nowhere(..) => {}
                    }
                }
            }
        }
    }
}
