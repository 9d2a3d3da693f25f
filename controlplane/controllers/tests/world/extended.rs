//! Pods that ask for an extended resource, and get devices of a class by a claim that the scheduler makes.

use std::time::Duration;

use crate::support::{World, gvr};
use keelstone_client::{DeleteOptions, Patch, PatchOptions};
use keelstone_controllers::ControllersConfig;
use serde_json::{Value, json};
use tokio::time::sleep;

const GPU: &str = "example.com/gpu";
const DEVICES: &str = "gpu.deviceclass.resource.k8s.io/devices";

fn of(kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": "resource.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// The node w2 has this one device of the class `gpu`, and w1 has none.
async fn start(device: Value) -> World {
    let world = World::start().await;
    world.controllers(ControllersConfig::default());
    world.until("an account", || async { world.get("serviceaccounts", "default", "default").await.is_some() }).await;
    world.node("w1").await;
    world.node("w2").await;
    world.create("deviceclasses", of("DeviceClass", "gpu", json!({"extendedResourceName": GPU}))).await.unwrap();
    let slice = json!({"driver": "d.example.com", "nodeName": "w2", "devices": [device],
        "pool": {"name": "w2", "generation": 1, "resourceSliceCount": 1}});
    world.create("resourceslices", of("ResourceSlice", "w2", slice)).await.unwrap();
    world
}

async fn create_pod(world: &World, name: &str, resource: &str) {
    let container = json!({"name": "c", "image": "i", "resources": {"limits": {resource: "1"}}});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "default"},
        "spec": {"containers": [container]}});
    world.create("pods", pod).await.unwrap();
}

async fn pod(world: &World, name: &str) -> Value {
    world.get("pods", "default", name).await.unwrap()
}

async fn claims(world: &World) -> Vec<Value> {
    world.list("resourceclaims", "default").await
}

/// Waits until the pod runs on w2 with the only claim that there is, and returns that claim.
async fn until_it_runs(world: &World, name: &str) -> Value {
    let runs = || async { pod(world, name).await["status"]["phase"] == "Running" && claims(world).await.len() == 1 };
    world.until(name, runs).await;
    let (pod, claim) = (pod(world, name).await, claims(world).await.remove(0));
    assert_eq!(pod["spec"]["nodeName"], "w2");
    assert_eq!(pod["status"]["extendedResourceClaimStatus"]["resourceClaimName"], claim["metadata"]["name"]);
    assert_eq!(claim["metadata"]["ownerReferences"][0]["uid"], pod["metadata"]["uid"]);
    assert_eq!(claim["status"]["reservedFor"][0]["uid"], pod["metadata"]["uid"]);
    claim
}

async fn until_it_is_told(world: &World, words: &str) {
    let says = |event: &Value| event["message"].as_str().is_some_and(|message| message.contains(words));
    world.until(words, || async { world.list("events", "default").await.iter().any(says) }).await;
}

#[tokio::test(start_paused = true)]
async fn the_only_device_goes_from_one_pod_to_the_next_and_is_counted_once() {
    let world = start(json!({"name": "one"})).await;
    let asked = format!("requests.{GPU}");
    let quota = json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "q", "namespace": "default"},
        "spec": {"hard": {asked.as_str(): "5", DEVICES: "2"}}});
    world.create("resourcequotas", quota).await.unwrap();
    let used = || async { world.get("resourcequotas", "default", "q").await.unwrap()["status"]["used"].clone() };
    world.until("the quota counts", || async { used().await.is_object() }).await;
    // The pods wait for a scheduler, so that it decides on both before any claim exists.
    world.scheduler().cancel();
    create_pod(&world, "first", GPU).await;
    create_pod(&world, "second", "deviceclass.resource.kubernetes.io/gpu").await;
    sleep(Duration::from_secs(15)).await;
    world.scheduler();

    let claim = until_it_runs(&world, "first").await;
    let result = &claim["status"]["allocation"]["devices"]["results"][0];
    assert_eq!((&result["device"], &result["request"]), (&json!("one"), &json!("container-0-request-0")));
    assert_eq!(
        pod(&world, "first").await["status"]["extendedResourceClaimStatus"]["requestMappings"],
        json!([{"containerName": "c", "resourceName": GPU, "requestName": "container-0-request-0"}])
    );
    until_it_is_told(&world, "2 cannot allocate all claims").await;
    sleep(Duration::from_secs(30)).await;
    assert_eq!(used().await, json!({asked.as_str(): "1", DEVICES: "1"}));
    let before = world.versions().await;
    sleep(Duration::from_secs(30)).await;
    assert_eq!(world.versions().await, before, "at rest nobody writes");

    world.patch("pods", "default", "first", json!({"metadata": {"labels": {"ends": "Succeeded"}}})).await;
    until_it_runs(&world, "second").await;
    sleep(Duration::from_secs(30)).await;
    assert_eq!(used().await, json!({asked.as_str(): "1", DEVICES: "1"}), "the claim counts under the other name");
    world.delete("pods", "default", "second", DeleteOptions::default()).await;
    world.until("no claim is left", || async { claims(&world).await.is_empty() }).await;

    let requests = json!([{"name": "r", "exactly": {"deviceClassName": "gpu", "count": 3}}]);
    let mut large = of("ResourceClaim", "large", json!({"devices": {"requests": requests}}));
    large["metadata"]["namespace"] = "default".into();
    assert!(world.create("resourceclaims", large.clone()).await.is_err_and(|error| error.is_forbidden()));
    world.patch("resourcequotas", "default", "q", json!({"spec": {"hard": {asked.as_str(): "2", DEVICES: "5"}}})).await;
    sleep(Duration::from_secs(30)).await;
    let refusal = world.create("resourceclaims", large).await.unwrap_err();
    assert!(refusal.is_forbidden() && refusal.to_string().contains(&asked), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn a_binding_that_fails_leaves_no_claim() {
    let world = start(json!({"name": "one"})).await;
    let policies = |resource: &str| {
        let kind = keelstone_machinery::gvk::GroupVersionResource::new("admissionregistration.k8s.io", "v1", resource);
        world.client.dynamic(&kind)
    };
    let object = |kind: &str, spec: Value| json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": "no"}, "spec": spec});
    let rule =
        json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods/binding"]});
    let spec = json!({"matchConstraints": {"resourceRules": [rule]},
        "validations": [{"expression": "false", "message": "no bindings today"}]});
    policies("validatingadmissionpolicies").create(&object("ValidatingAdmissionPolicy", spec).into()).await.unwrap();
    let binding =
        object("ValidatingAdmissionPolicyBinding", json!({"policyName": "no", "validationActions": ["Deny"]}));
    policies("validatingadmissionpolicybindings").create(&binding.into()).await.unwrap();
    world.scheduler();
    create_pod(&world, "web", GPU).await;

    until_it_is_told(&world, "no bindings today").await;
    assert_eq!(claims(&world).await, Vec::<Value>::new());
    policies("validatingadmissionpolicybindings").delete("no", &DeleteOptions::default()).await.unwrap();
    until_it_runs(&world, "web").await;
}

/// A device that has to say that it is ready holds up a pod between its claim and its binding.
fn slow_device() -> Value {
    json!({"name": "one", "bindingConditions": ["Attached"], "bindingFailureConditions": ["Broken"]})
}

async fn until_a_claim_has_its_device(world: &World) -> Value {
    let has_it = || async { claims(world).await.iter().any(|claim| claim["status"]["allocation"].is_object()) };
    world.until("a claim has the device", has_it).await;
    claims(world).await.remove(0)
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_goes_on_with_the_claim_of_the_last() {
    let world = start(slow_device()).await;
    let first_leader = world.scheduler();
    create_pod(&world, "web", GPU).await;
    let claim = until_a_claim_has_its_device(&world).await;
    first_leader.cancel();
    sleep(Duration::from_secs(5)).await;
    world.scheduler();
    sleep(Duration::from_secs(30)).await;
    assert!(pod(&world, "web").await["spec"]["nodeName"].is_null());

    let attached = json!({"type": "Attached", "status": "True", "reason": "Done", "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z"});
    let device = json!({"driver": "d.example.com", "pool": "w2", "device": "one", "conditions": [attached]});
    let (name, ready) = (claim["metadata"]["name"].as_str().unwrap(), json!({"status": {"devices": [device]}}));
    let api = world.client.dynamic(&gvr("resourceclaims")).within("default");
    api.patch_status(name, &Patch::Merge(ready), &PatchOptions::default()).await.unwrap();
    assert_eq!(until_it_runs(&world, "web").await["metadata"]["uid"], claim["metadata"]["uid"]);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_removes_a_claim_that_keeps_the_pod_from_its_only_node() {
    let world = start(slow_device()).await;
    let first_leader = world.scheduler();
    create_pod(&world, "web", GPU).await;
    until_a_claim_has_its_device(&world).await;
    first_leader.cancel();
    sleep(Duration::from_secs(5)).await;
    world.patch("nodes", "", "w2", json!({"spec": {"unschedulable": true}})).await;
    let plug_in = Patch::Merge(json!({"status": {"allocatable": {GPU: "1"}}}));
    world.client.dynamic(&gvr("nodes")).patch_status("w1", &plug_in, &PatchOptions::default()).await.unwrap();

    world.scheduler();
    world
        .until("the pod has the plug-in's device", || async { pod(&world, "web").await["spec"]["nodeName"] == "w1" })
        .await;
    assert_eq!(claims(&world).await, Vec::<Value>::new());
    assert!(pod(&world, "web").await["status"]["extendedResourceClaimStatus"].is_null());
}
