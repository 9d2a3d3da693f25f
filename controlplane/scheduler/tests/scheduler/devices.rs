//! Devices that Kubernetes' own allocator gives to generated claims (`tests/upstream`), and what ours gives.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::{
    core::v1::Node,
    resource::v1::{DeviceClass, ResourceClaim, ResourceSlice},
};
use keelstone_scheduler::{Decision, PodInfo, Snapshot, default_plugins, schedule};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
struct Offer {
    seed: u64,
    nodes: Vec<Arc<Node>>,
    slices: Vec<Arc<ResourceSlice>>,
    classes: Vec<Arc<DeviceClass>>,
    #[serde(default)]
    given: Vec<Arc<ResourceClaim>>,
    open: Vec<Arc<ResourceClaim>>,
    answers: BTreeMap<String, Answer>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    fault: String,
    claims: Vec<Value>,
}

/// Without what is made at random, and without the difference between nothing and an empty list.
fn plain(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(plain),
        Value::Object(fields) => {
            fields.remove("shareID");
            fields.values_mut().for_each(plain);
            fields.retain(|_, field| !field.is_null() && *field != Value::Array(Vec::new()));
        }
        _ => {}
    }
}

#[test]
#[allow(clippy::disallowed_methods, reason = "the cases are a file, and another one may be named")]
fn claims_get_the_devices_that_kubernetes_gives_them() {
    let path = std::env::var("SCHEDULER_DEVICES").unwrap_or_else(|_| "tests/upstream/devices.jsonl".into());
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    let (mut differing, mut asked) = (Vec::new(), 0);
    for line in text.lines() {
        let offer: Offer = serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        let mut snapshot = Snapshot::default();
        offer.nodes.iter().for_each(|node| snapshot.set_node(node.clone()));
        offer.slices.iter().for_each(|slice| snapshot.devices.slices.set(slice.clone()));
        offer.classes.iter().for_each(|class| snapshot.devices.classes.set(class.clone()));
        offer.given.iter().for_each(|claim| snapshot.devices.claims.set(claim.clone()));
        let inventory = snapshot.devices.inventory();
        for (node, mut theirs) in offer.answers {
            asked += 1;
            let ours = inventory.allocate(snapshot.node(&node).unwrap(), &offer.open);
            let at = format!("seed {}, node {node}", offer.seed);
            let ours = match ours {
                Err(_) if !theirs.fault.is_empty() => continue,
                Err(fault) => {
                    differing.push(format!("{at}: ours fails: {fault}"));
                    continue;
                }
                Ok(ours) => ours.unwrap_or_default(),
            };
            let mut ours: Vec<Value> = ours.iter().map(|claim| serde_json::to_value(claim).unwrap()).collect();
            ours.iter_mut().chain(&mut theirs.claims).for_each(plain);
            if !theirs.fault.is_empty() || ours != theirs.claims {
                let show = |claims: &[Value]| Value::from(claims.to_vec()).to_string();
                let theirs = if theirs.fault.is_empty() { show(&theirs.claims) } else { theirs.fault };
                differing.push(format!("{at}: {theirs}\n  ours: {}", show(&ours)));
            }
        }
    }
    assert!(asked > 0, "{path} has no cases");
    assert!(differing.is_empty(), "{} differences in {asked} answers:\n{}", differing.len(), differing.join("\n"));
}

#[test]
fn a_selector_that_fails_on_one_candidate_node_keeps_the_pod_off_all() {
    fn parse<T: serde::de::DeserializeOwned>(value: Value) -> Arc<T> {
        serde_json::from_value(value).unwrap()
    }
    let mut snapshot = Snapshot::default();
    for (name, attributes) in [("a", json!({})), ("b", json!({"fast": {"bool": true}}))] {
        let metadata = json!({"name": name, "labels": {"name": name}});
        snapshot.set_node(parse(json!({"metadata": metadata, "status": {"allocatable": {"pods": "9"}}})));
        let pool = json!({"name": name, "generation": 1, "resourceSliceCount": 1});
        let spec = json!({"driver": "gpu", "nodeName": name, "pool": pool, "devices": [{"name": "d", "attributes": attributes}]});
        snapshot.devices.slices.set(parse(json!({"metadata": metadata, "spec": spec})));
    }
    snapshot.devices.classes.set(parse(json!({"metadata": {"name": "any"}, "spec": {}})));
    let exactly = json!({"deviceClassName": "any", "allocationMode": "ExactCount", "count": 1,
        "selectors": [{"cel": {"expression": "device.attributes['gpu'].fast"}}]});
    let metadata = json!({"name": "one", "namespace": "n", "uid": "u"});
    let requests = json!({"devices": {"requests": [{"name": "r", "exactly": exactly}]}});
    snapshot.devices.claims.set(parse(json!({"metadata": metadata, "spec": requests})));
    let decide = |nodes: Value| {
        let claims = json!([{"name": "c", "resourceClaimName": "one"}]);
        let spec = json!({"containers": [], "nodeSelector": nodes, "resourceClaims": claims});
        schedule(&default_plugins(), &snapshot, &PodInfo::new(parse(json!({"metadata": metadata, "spec": spec}))))
    };
    let decision = decide(json!({}));
    assert!(matches!(&decision, Decision::Nowhere(why, _) if why.contains("CEL runtime error")), "{decision:?}");
    assert_eq!(decide(json!({"name": "b"})), Decision::Node("b".into()));
}
