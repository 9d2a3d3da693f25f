//! Volumes of storage drivers follow their pods from node to node.

use std::time::Duration;

use crate::support::World;
use k8s_openapi::api::{core::v1::Node, storage::v1::VolumeAttachment};
use keelstone_client::{Client, DeleteOptions, ListOptions, Object, Patch, PatchOptions};
use keelstone_controllers::ControllersConfig;
use serde_json::{Value, json};
use tokio::time::sleep;

const UNIQUE: &str = "kubernetes.io/csi/d.example^h";

/// Takes the part of the driver's own controller: it attaches at once whatever it is asked for.
async fn attacher(client: Client) {
    let all = client.resource::<VolumeAttachment>();
    loop {
        for found in all.list_all(&ListOptions::default()).await.map(|list| list.items).unwrap_or_default() {
            if found.status.as_ref().is_none_or(|status| !status.attached) {
                let attached = Patch::Merge(json!({"status": {"attached": true}}));
                drop(all.patch_status(found.name(), &attached, &PatchOptions::default()).await);
            }
        }
        sleep(Duration::from_millis(200)).await;
    }
}

fn pod(name: &str, node: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "default"}, "spec": {
        "nodeName": node, "containers": [{"name": "c", "image": "i"}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
    }})
}

async fn node_says(world: &World, node: &str, status: Value) {
    let change = Patch::Merge(json!({"status": status}));
    world.client.resource::<Node>().patch_status(node, &change, &PatchOptions::default()).await.unwrap();
}

/// The nodes that the volume is attached to, or about to be.
async fn holders(world: &World) -> Vec<String> {
    let all = world.client.resource::<VolumeAttachment>().list_all(&ListOptions::default()).await.unwrap();
    all.items.into_iter().map(|found| found.spec.node_name).collect()
}

async fn listed(world: &World, node: &str) -> bool {
    let node = world.get("nodes", "", node).await.unwrap();
    node["status"]["volumesAttached"] == json!([{"name": UNIQUE, "devicePath": ""}])
}

async fn leave_attaching_to_controllers(world: &World, node: &str) {
    let annotations = json!({"volumes.kubernetes.io/controller-managed-attach-detach": "true"});
    world.patch("nodes", "", node, json!({"metadata": {"annotations": annotations}})).await;
}

async fn bound_claim(world: &World) {
    let size = json!({"storage": "1Gi"});
    world
        .create(
            "persistentvolumes",
            json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "pv"},
        "spec": {"capacity": size, "accessModes": ["ReadWriteOnce"], "persistentVolumeReclaimPolicy": "Retain",
                 "csi": {"driver": "d.example", "volumeHandle": "h"}}}),
        )
        .await
        .unwrap();
    world
        .create(
            "persistentvolumeclaims",
            json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data", "namespace": "default"}, "spec": {"accessModes": ["ReadWriteOnce"],
        "storageClassName": "", "volumeName": "pv", "resources": {"requests": size}}}),
        )
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_was_there_before_its_node_was_managed_gets_its_volume() {
    let world = World::start().await;
    world.controllers(ControllersConfig::default());
    tokio::spawn(attacher(world.client.clone()));
    world.node("n1").await;
    bound_claim(&world).await;
    sleep(Duration::from_secs(5)).await;
    world.create("pods", pod("a", "n1")).await.unwrap();
    sleep(Duration::from_secs(30)).await;
    assert!(holders(&world).await.is_empty());
    leave_attaching_to_controllers(&world, "n1").await;
    world.until("n1 has the volume", || listed(&world, "n1")).await;
}

#[tokio::test(start_paused = true)]
async fn a_volume_is_on_one_node_and_follows_its_pod() {
    let world = World::start().await;
    world.controllers(ControllersConfig::default());
    tokio::spawn(attacher(world.client.clone()));
    for node in ["n1", "n2"] {
        world.node(node).await;
        leave_attaching_to_controllers(&world, node).await;
    }
    bound_claim(&world).await;
    world.create("pods", pod("a", "n1")).await.unwrap();
    world.until("n1 has the volume", || listed(&world, "n1")).await;

    // The pod moves, but the old node has not let go yet.
    node_says(&world, "n1", json!({"volumesInUse": [UNIQUE]})).await;
    world.delete("pods", "default", "a", DeleteOptions::default().grace_period_s(0)).await;
    world.create("pods", pod("b", "n2")).await.unwrap();
    sleep(Duration::from_secs(60)).await;
    assert_eq!(holders(&world).await, ["n1"]);
    let events = world.list("events", "default").await;
    assert!(
        events.iter().any(|event| event["message"].as_str().unwrap().starts_with("Multi-Attach error")),
        "{events:?}"
    );
    node_says(&world, "n1", json!({"volumesInUse": []})).await;
    world.until("n2 has the volume", || listed(&world, "n2")).await;
    assert_eq!(holders(&world).await, ["n2"]);
    assert_eq!(world.get("nodes", "", "n1").await.unwrap()["status"]["volumesAttached"], json!([]));

    // A node is lost with the volume in use. Once an operator says that it is out of service, its pod goes, and the next one
    // gets the volume.
    node_says(&world, "n2", json!({"volumesInUse": [UNIQUE]})).await;
    world.kill_node("n2");
    world.delete("pods", "default", "b", DeleteOptions::default()).await;
    world.create("pods", pod("c", "n1")).await.unwrap();
    sleep(Duration::from_secs(60)).await;
    assert_eq!(holders(&world).await, ["n2"]);
    let taint = json!([{"key": "node.kubernetes.io/out-of-service", "value": "x", "effect": "NoExecute"}]);
    world.patch("nodes", "", "n2", json!({"spec": {"taints": taint}})).await;
    world.until("n1 has the volume again", || listed(&world, "n1")).await;
    world.until("the lost pod is gone", || async { world.names("pods", "default").await == ["c"] }).await;
}
