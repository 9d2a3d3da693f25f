//! The invariants that must hold when caches are stale or cold, and when leadership moves.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use crate::support::{World, deployment};
use keelstone_client::{DeleteOptions, Propagation};
use keelstone_controllers::ControllersConfig;
use keelstone_machinery::gvk::GroupVersionResource;
use keelstone_runtime::constants::EXPECTATION_S_MAX;
use serde_json::{Value, json};
use tokio::time::sleep;

fn uids(objects: &[Value]) -> BTreeSet<String> {
    objects.iter().map(|object| object["metadata"]["uid"].as_str().unwrap().to_owned()).collect()
}

fn set(replicas: i32) -> Value {
    let mut set = deployment("solo", replicas, "v1");
    set["kind"] = json!("ReplicaSet");
    set
}

/// Kubernetes issue 129795: expectations run out while the cache still lacks the pods that were created.
#[tokio::test(start_paused = true)]
async fn a_stale_cache_makes_no_extra_pods_when_expectations_run_out() {
    let world = World::start().await;
    let stuck = |path: &str| path.starts_with("/api/v1/pods?") && path.contains("watch=true");
    world.controllers_through("one", ControllersConfig::default(), Arc::new(stuck));
    sleep(Duration::from_secs(10)).await;
    world.create("replicasets", set(3)).await.unwrap();
    world.until("pods", || async { world.list("pods", "default").await.len() == 3 }).await;
    for round in 0..4 {
        sleep(Duration::from_secs(EXPECTATION_S_MAX / 2)).await;
        world
            .patch("replicasets", "default", "solo", json!({"metadata": {"annotations": {"round": round.to_string()}}}))
            .await;
        assert_eq!(world.list("pods", "default").await.len(), 3);
    }
    sleep(Duration::from_secs(60)).await;
    assert_eq!(world.list("pods", "default").await.len(), 3);
}

/// Kubernetes issues 88097 and 65200: the collector begins before it knows the owners.
#[tokio::test(start_paused = true)]
async fn a_cold_cache_collects_nothing_that_a_live_owner_has() {
    let world = World::start().await;
    let stop = world.controllers(ControllersConfig::default());
    world.node("w1").await;
    world.create("deployments", deployment("web", 3, "v1")).await.unwrap();
    world.until("pods", || async { world.list("pods", "default").await.len() == 3 }).await;
    sleep(Duration::from_secs(10)).await;
    stop.cancel();
    let before = (uids(&world.list("pods", "default").await), uids(&world.list("replicasets", "default").await));

    let cold = |path: &str| path.starts_with("/apis/apps/v1/") && path.contains('?') && !path.contains("fieldManager");
    let second = world.controllers_through("two", ControllersConfig::default(), Arc::new(cold));
    // An owner that never was: the collector is at work.
    let gone = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "stray", "namespace": "default",
        "ownerReferences": [{"apiVersion": "v1", "kind": "ConfigMap", "name": "none", "uid": "0"}]}});
    world.create("configmaps", gone).await.unwrap();
    world.until("the stray to go", || async { world.get("configmaps", "default", "stray").await.is_none() }).await;
    sleep(Duration::from_secs(120)).await;
    let after = (uids(&world.list("pods", "default").await), uids(&world.list("replicasets", "default").await));
    assert_eq!(after, before);
    second.cancel();
}

#[tokio::test(start_paused = true)]
async fn an_owner_of_the_same_name_is_not_the_owner() {
    let world = World::start().await;
    world.controllers(ControllersConfig::default());
    let config_map = |name: &str, owners: Value| {
        json!({"apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": name, "namespace": "default", "ownerReferences": owners}})
    };
    let live = world.create("configmaps", config_map("owner", json!([]))).await.unwrap();
    let reference = |uid: &Value| json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid});
    let (uid, other) = (live.0["metadata"]["uid"].clone(), json!("another"));
    world.create("configmaps", config_map("kept", json!([reference(&uid)]))).await.unwrap();
    world.create("configmaps", config_map("stray", json!([reference(&other)]))).await.unwrap();
    world.create("configmaps", config_map("both", json!([reference(&uid), reference(&other)]))).await.unwrap();
    world.until("the stray to go", || async { world.get("configmaps", "default", "stray").await.is_none() }).await;
    let cleaned = || async {
        let both = world.get("configmaps", "default", "both").await.unwrap();
        both["metadata"]["ownerReferences"] == json!([reference(&uid)])
    };
    world.until("the reference to go", cleaned).await;
    sleep(Duration::from_secs(30)).await;
    assert!(world.get("configmaps", "default", "kept").await.is_some());
}

/// An owner must be in the object's namespace or in none.
#[tokio::test(start_paused = true)]
async fn an_owner_in_another_namespace_is_none() {
    let world = World::start().await;
    world.controllers(ControllersConfig::default());
    for name in ["a", "b"] {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
        world.create("namespaces", namespace).await.unwrap();
    }
    let map = |namespace: &str, name: &str, owners: Value| {
        json!({"apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": name, "namespace": namespace, "ownerReferences": owners}})
    };
    let owner = world.create("configmaps", map("a", "owner", json!([]))).await.unwrap();
    let uid = owner.0["metadata"]["uid"].as_str().unwrap();
    let reference = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid,
        "blockOwnerDeletion": true}]);
    sleep(Duration::from_secs(5)).await;
    world.create("configmaps", map("a", "kept", reference.clone())).await.unwrap();
    world.create("configmaps", map("b", "stray", reference.clone())).await.unwrap();
    let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole",
        "metadata": {"name": "wide", "ownerReferences": reference}});
    world.create("clusterroles", role).await.unwrap();
    world.until("the stray to go", || async { world.get("configmaps", "b", "stray").await.is_none() }).await;

    // Neither does an object that it cannot own keep the owner.
    let foreground = DeleteOptions::default().propagation(Propagation::Foreground);
    world.delete("configmaps", "a", "owner", foreground).await;
    world.until("the owner to go", || async { world.get("configmaps", "a", "owner").await.is_none() }).await;
    assert!(world.get("configmaps", "a", "kept").await.is_none());
    sleep(Duration::from_secs(60)).await;
    assert_eq!(world.get("clusterroles", "", "wide").await.unwrap()["metadata"]["ownerReferences"], reference);

    for (namespace, object) in [("b", "stray"), ("default", "wide")] {
        let events = world.list("events", namespace).await;
        let about = events.iter().filter(|event| event["involvedObject"]["name"] == object);
        let said: Vec<_> = about.map(|e| (e["reason"].as_str().unwrap(), e["message"].as_str().unwrap())).collect();
        let shown = if namespace == "b" { "b" } else { "" };
        let text = format!(
            "ownerRef [v1/ConfigMap, namespace: {shown}, name: owner, uid: {uid}] does not exist in namespace {shown:?}"
        );
        assert_eq!(said, [("OwnerRefInvalidNamespace", text.as_str())]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_frozen_leader_is_replaced_and_does_no_harm_when_it_wakes() {
    let world = World::start().await;
    world.node("w1").await;
    let frozen = Arc::new(AtomicBool::new(false));
    let flag = frozen.clone();
    world.controllers_through("one", ControllersConfig::default(), Arc::new(move |_| flag.load(Ordering::Relaxed)));
    sleep(Duration::from_secs(5)).await;
    world.controllers_through("two", ControllersConfig::default(), Arc::new(|_| false));
    world.create("replicasets", set(4)).await.unwrap();
    world.until("pods", || async { world.list("pods", "default").await.len() == 4 }).await;

    frozen.store(true, Ordering::Relaxed);
    world.patch("replicasets", "default", "solo", json!({"spec": {"replicas": 9}})).await;
    world.until("the other to act", || async { world.list("pods", "default").await.len() == 9 }).await;
    frozen.store(false, Ordering::Relaxed);
    world.patch("replicasets", "default", "solo", json!({"spec": {"replicas": 12}})).await;
    for _ in 0..600 {
        assert!(world.list("pods", "default").await.len() <= 12);
        sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(world.list("pods", "default").await.len(), 12);
    let lease = world.get("leases", "kube-system", "kube-controller-manager").await.unwrap();
    assert_eq!(lease["spec"]["holderIdentity"], "two");
}

const HERDS: &str = "herds.example.com";

/// Both versions of herds, of which at most one is served.
fn versions(served: &str) -> Value {
    let schema = json!({"openAPIV3Schema": {"type": "object"}});
    json!([{"name": "v1alpha1", "served": served == "v1alpha1", "storage": served == "v1alpha1", "schema": schema},
        {"name": "v1", "served": served == "v1", "storage": served != "v1alpha1", "schema": schema}])
}

async fn define_herds(world: &World, served: &str) {
    let definition = json!({"metadata": {"name": HERDS}, "spec": {"group": "example.com",
        "scope": "Cluster", "names": {"plural": "herds", "kind": "Herd"}, "versions": versions(served)}});
    world.create("customresourcedefinitions", definition).await.unwrap();
    sleep(Duration::from_secs(2)).await;
}

async fn serve_herds(world: &World, served: &str) {
    world.patch("customresourcedefinitions", "", HERDS, json!({"spec": {"versions": versions(served)}})).await;
    sleep(Duration::from_secs(2)).await;
}

/// Makes the herd `h`, which owns the config map `kept`.
async fn herd_with_dependent(world: &World, version: &str) {
    let herd = json!({"apiVersion": format!("example.com/{version}"), "kind": "Herd", "metadata": {"name": "h"}});
    let herds = world.client.dynamic(&GroupVersionResource::new("example.com", version, "herds"));
    let herd = herds.create(&herd.into()).await.unwrap().0;
    let owner = json!({"apiVersion": herd["apiVersion"], "kind": "Herd", "name": "h", "uid": herd["metadata"]["uid"]});
    let kept = json!({"metadata": {"name": "kept", "namespace": "default", "ownerReferences": [owner]}});
    world.create("configmaps", kept).await.unwrap();
}

async fn until_collected(world: &World) {
    world.until("the dependent to go", || async { world.get("configmaps", "default", "kept").await.is_none() }).await;
}

#[tokio::test(start_paused = true)]
async fn an_owner_lives_on_in_another_version() {
    let world = World::start().await;
    define_herds(&world, "v1alpha1").await;
    world.controllers(ControllersConfig::default());
    sleep(Duration::from_secs(5)).await;
    serve_herds(&world, "v1").await;
    let herd = json!({"apiVersion": "example.com/v1", "kind": "Herd", "metadata": {"name": "h"}});
    let uid = world.create("herds", herd).await.unwrap().0["metadata"]["uid"].clone();
    let owners = json!([{"apiVersion": "example.com/v1", "kind": "Herd", "name": "h", "uid": uid},
        {"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "gone"}]);
    let kept = json!({"metadata": {"name": "kept", "namespace": "default", "ownerReferences": owners}});
    world.create("configmaps", kept).await.unwrap();
    sleep(Duration::from_secs(60)).await;
    assert!(world.get("configmaps", "default", "kept").await.is_some());

    world.delete("customresourcedefinitions", "", HERDS, DeleteOptions::default()).await;
    until_collected(&world).await;
}

#[tokio::test(start_paused = true)]
async fn dependents_go_with_a_kind_that_was_never_discovered() {
    let world = World::start().await;
    world.controllers(ControllersConfig::default());
    sleep(Duration::from_secs(5)).await;
    define_herds(&world, "v1").await;
    herd_with_dependent(&world, "v1").await;
    world.delete("customresourcedefinitions", "", HERDS, DeleteOptions::default()).await;
    until_collected(&world).await;
}

#[tokio::test(start_paused = true)]
async fn an_owner_that_is_not_served_lives_as_long_as_its_definition() {
    let world = World::start().await;
    world.controllers(ControllersConfig::default());
    sleep(Duration::from_secs(5)).await;
    // The deletion of an earlier definition says nothing of this owner.
    define_herds(&world, "v1").await;
    world.delete("customresourcedefinitions", "", HERDS, DeleteOptions::default()).await;
    sleep(Duration::from_secs(5)).await;
    define_herds(&world, "v1").await;
    herd_with_dependent(&world, "v1").await;
    sleep(Duration::from_secs(60)).await;
    serve_herds(&world, "none").await;
    sleep(Duration::from_secs(120)).await;
    assert!(world.get("configmaps", "default", "kept").await.is_some());

    world.delete("customresourcedefinitions", "", HERDS, DeleteOptions::default()).await;
    until_collected(&world).await;
}

#[tokio::test(start_paused = true)]
async fn an_owner_that_is_deleted_between_two_versions_takes_its_dependents_along() {
    let world = World::start().await;
    define_herds(&world, "v1alpha1").await;
    herd_with_dependent(&world, "v1alpha1").await;
    world.controllers(ControllersConfig::default());
    sleep(Duration::from_secs(5)).await;
    serve_herds(&world, "v1").await;
    world.delete("herds", "", "h", DeleteOptions::default()).await;
    until_collected(&world).await;
}

/// Kubernetes' controllers name a revision otherwise than ours, and wrote a null into its template up to 1.33.
#[tokio::test(start_paused = true)]
async fn a_revision_of_kubernetes_controllers_starts_no_rollout() {
    let world = World::start().await;
    let labels = json!({"app": "a"});
    for (resource, kind) in [("daemonsets", "DaemonSet"), ("statefulsets", "StatefulSet")] {
        let spec = json!({"selector": {"matchLabels": labels}, "template": crate::kinds::template(&labels)});
        let set = json!({"metadata": {"name": resource, "namespace": "default"}, "spec": spec});
        let mut set = world.create(resource, set).await.unwrap().0;
        let mut template = set["spec"]["template"].take();
        template["$patch"] = "replace".into();
        template["metadata"]["creationTimestamp"] = Value::Null;
        let owner = json!({"apiVersion": "apps/v1", "kind": kind, "name": resource, "uid": set["metadata"]["uid"], "controller": true});
        let metadata = json!({"name": format!("{resource}-old"), "namespace": "default", "ownerReferences": [owner]});
        let revision = json!({"metadata": metadata, "revision": 1, "data": {"spec": {"template": template}}});
        world.create("controllerrevisions", revision).await.unwrap();
    }
    let cold = |path: &str| path.starts_with("/apis/apps/v1/controllerrevisions?");
    let first = world.controllers_through("one", ControllersConfig::default(), Arc::new(cold));
    sleep(Duration::from_secs(20)).await;
    let old = ["daemonsets-old", "statefulsets-old"];
    assert_eq!(world.names("controllerrevisions", "default").await, old, "while the cache lacks the revisions");
    first.cancel();
    world.controllers(ControllersConfig::default());
    let revision = || async {
        world.get("statefulsets", "default", "statefulsets").await.unwrap()["status"]["updateRevision"].clone()
    };
    world.until("the set has a status", || async { revision().await.is_string() }).await;
    assert_eq!(world.names("controllerrevisions", "default").await, old);
}
