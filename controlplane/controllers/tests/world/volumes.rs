//! What claims and volumes show in their statuses, and what becomes of a volume without its claim.

use keelstone_client::DeleteOptions;
use serde_json::{Value, json};

use crate::{
    kinds::{start, template},
    support::{ENDS, World},
};

const CLAIMS: &str = "persistentvolumeclaims";
const VOLUMES: &str = "persistentvolumes";

/// Makes the volume `disk` with these changes, and returns the status of the claim `data` once it has it.
async fn bound(world: &World, annotations: Value, changes: Value) -> Value {
    let mut spec = json!({"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "2Gi"}, "nfs": {"server": "files", "path": "/a"}});
    spec.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    let wish = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "2Gi"}},
        "storageClassName": "", "volumeAttributesClassName": spec["volumeAttributesClassName"]});
    world
        .create(VOLUMES, json!({"metadata": {"name": "disk", "annotations": annotations}, "spec": spec}))
        .await
        .unwrap();
    world.create(CLAIMS, json!({"metadata": {"name": "data", "namespace": "default"}, "spec": wish})).await.unwrap();
    world.until("the claim is bound", || async { status(world).await["phase"] == "Bound" }).await;
    status(world).await
}

async fn status(world: &World) -> Value {
    world.get(CLAIMS, "default", "data").await.unwrap()["status"].take()
}

async fn create_user(world: &World) {
    let mut pod = template(&json!({}));
    pod["metadata"] = json!({"name": "user", "namespace": "default"});
    pod["spec"]["restartPolicy"] = "Never".into();
    pod["spec"]["volumes"] = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]);
    world.create("pods", pod).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_claim_is_unused_while_no_pod_needs_it() {
    let world = start(&["w1"]).await;
    bound(&world, json!({}), json!({})).await;
    let shows = async |wanted: &str, reason: &str| {
        let condition = || async { status(&world).await["conditions"][0].take() };
        world.until(reason, || async { condition().await["reason"] == reason }).await;
        let condition = condition().await;
        assert!(
            condition["type"] == "Unused"
                && condition["status"] == wanted
                && condition["lastTransitionTime"].is_string()
        );
    };
    shows("True", "NoPodsUsingPVC").await;
    create_user(&world).await;
    shows("False", "PodUsingPVC").await;
    world.patch("pods", "default", "user", json!({"metadata": {"labels": {ENDS: "Succeeded"}}})).await;
    shows("True", "NoPodsUsingPVC").await;
}

#[tokio::test(start_paused = true)]
async fn a_claim_shows_the_attributes_of_its_volume_and_the_size_before_an_unfinished_resize() {
    let world = start(&[]).await;
    let before = json!({"volume.alpha.kubernetes.io/pre-resize-capacity": "1Gi"});
    let disk = json!({"nfs": null, "csi": {"driver": "example.com", "volumeHandle": "a"}, "volumeAttributesClassName": "fast"});
    let status = bound(&world, before, disk).await;
    assert_eq!([&status["capacity"]["storage"], &status["currentVolumeAttributesClassName"]], ["1Gi", "fast"]);
}

async fn volume_is(world: &World, phase: &str) -> Value {
    let volume = || async { world.get(VOLUMES, "", "disk").await.unwrap() };
    world.until(phase, || async { volume().await["status"]["phase"] == phase }).await;
    volume().await
}

#[tokio::test(start_paused = true)]
async fn a_volume_is_recycled_only_by_the_success_of_the_controllers_own_pod() {
    let (world, name) = (start(&["w1"]).await, "recycler-for-disk");
    bound(&world, json!({}), json!({"persistentVolumeReclaimPolicy": "Recycle"})).await;
    let mut other = template(&json!({ENDS: "Succeeded"}));
    (other["metadata"]["name"], other["metadata"]["namespace"]) = (name.into(), "default".into());
    other["spec"]["restartPolicy"] = "Never".into();
    world.create("pods", other).await.unwrap();
    let pod = || async { world.get("pods", "default", name).await.unwrap_or_default() };
    world.until("the user's pod has ended", || async { pod().await["status"]["phase"] == "Succeeded" }).await;
    world.delete(CLAIMS, "default", "data", DeleteOptions::default()).await;

    for (end, before, after) in [("Failed", "Released", "Failed"), ("Succeeded", "Failed", "Available")] {
        world.until("a recycler runs", || async { pod().await["status"]["phase"] == "Running" }).await;
        assert_eq!(pod().await["spec"]["volumes"][0]["nfs"], json!({"server": "files", "path": "/a"}));
        volume_is(&world, before).await;
        world.patch("pods", "default", name, json!({"metadata": {"labels": {ENDS: end}}})).await;
        let volume = volume_is(&world, after).await;
        assert_eq!(volume["spec"]["claimRef"].is_null(), end == "Succeeded");
        assert_eq!(volume["status"]["message"].is_null(), end == "Succeeded");
    }
    world.until("the recycler is gone", || async { pod().await.is_null() }).await;
}

#[tokio::test(start_paused = true)]
async fn a_volume_of_a_driver_is_not_recycled() {
    let world = start(&["w1"]).await;
    let csi = json!({"driver": "example.com", "volumeHandle": "a"});
    bound(&world, json!({}), json!({"nfs": null, "csi": csi, "persistentVolumeReclaimPolicy": "Recycle"})).await;
    world.delete(CLAIMS, "default", "data", DeleteOptions::default()).await;
    let volume = volume_is(&world, "Failed").await;
    assert!(volume["status"]["message"].as_str().unwrap().contains("only nfs and hostPath"));
    assert!(world.list("pods", "default").await.is_empty());
}
