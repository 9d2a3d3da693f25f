//! Owners, claims and volumes that are deleted while others need them, or are made again under the same name.

use keelstone_client::{DeleteOptions, Propagation};
use serde_json::{Value, json};

use crate::{
    kinds::{start, template},
    support::ENDS,
};

fn stateful_set() -> Value {
    let claim = json!({"metadata": {"name": "data"}, "spec": {
        "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
    json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db", "namespace": "default"},
        "spec": {"serviceName": "db", "selector": {"matchLabels": {"app": "db"}},
            "template": template(&json!({"app": "db"})), "volumeClaimTemplates": [claim]},
    })
}

#[tokio::test(start_paused = true)]
async fn a_waiting_pod_of_a_stateful_set_gets_its_deleted_claim_again() {
    let world = start(&[]).await;
    world.create("statefulsets", stateful_set()).await.unwrap();
    world.until("a pod", || async { world.get("pods", "default", "db-0").await.is_some() }).await;
    let uid = || async {
        Some(world.get("persistentvolumeclaims", "default", "data-db-0").await?["metadata"]["uid"].clone())
    };
    let first = uid().await.unwrap();
    world.delete("persistentvolumeclaims", "default", "data-db-0", DeleteOptions::default()).await;
    world.until("another claim", || async { uid().await.is_some_and(|uid| uid != first) }).await;
}

#[tokio::test(start_paused = true)]
async fn a_stateful_set_that_is_made_again_takes_over_its_history() {
    let world = start(&[]).await;
    world.create("statefulsets", stateful_set()).await.unwrap();
    world.until("a pod", || async { world.get("pods", "default", "db-0").await.is_some() }).await;
    world.delete("statefulsets", "default", "db", DeleteOptions::default().propagation(Propagation::Orphan)).await;
    world.until("the set to go", || async { world.get("statefulsets", "default", "db").await.is_none() }).await;
    let again = world.create("statefulsets", stateful_set()).await.unwrap().0;
    let owner =
        || async { world.list("controllerrevisions", "default").await[0]["metadata"]["ownerReferences"][0].clone() };
    world.until("an owner", || async { owner().await["uid"] == again["metadata"]["uid"] }).await;
}

#[tokio::test(start_paused = true)]
async fn the_pods_of_an_earlier_job_of_the_same_name_go() {
    let world = start(&[]).await;
    let spec = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]});
    let job = json!({"metadata": {"name": "j", "namespace": "default"}, "spec": {"template": {"spec": spec}}});
    world.create("jobs", job).await.unwrap();
    world.until("a pod", || async { world.list("pods", "default").await.len() == 1 }).await;
    let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": "j", "uid": "earlier", "controller": true});
    let metadata = json!({"name": "old", "namespace": "default", "ownerReferences": [owner],
        "finalizers": ["batch.kubernetes.io/job-tracking"]});
    world.create("pods", json!({"metadata": metadata, "spec": spec})).await.unwrap();
    world.until("the old pod to go", || async { world.get("pods", "default", "old").await.is_none() }).await;
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_is_deleted_before_its_claim_is_released() {
    let world = start(&[]).await;
    let size = json!({"storage": "1Gi"});
    let volume = json!({"metadata": {"name": "pv", "finalizers": ["example.com/provisioner"]}, "spec": {
        "capacity": size, "accessModes": ["ReadWriteOnce"], "csi": {"driver": "d.example", "volumeHandle": "h"}}});
    world.create("persistentvolumes", volume).await.unwrap();
    let claim = json!({"metadata": {"name": "data", "namespace": "default"}, "spec": {
        "storageClassName": "", "accessModes": ["ReadWriteOnce"], "resources": {"requests": size}}});
    world.create("persistentvolumeclaims", claim).await.unwrap();
    let phase = || async { world.get("persistentvolumes", "", "pv").await.unwrap()["status"]["phase"].clone() };
    world.until("a bound volume", || async { phase().await == "Bound" }).await;
    world.delete("persistentvolumes", "", "pv", DeleteOptions::default()).await;
    world.delete("persistentvolumeclaims", "default", "data", DeleteOptions::default()).await;
    world.until("a released volume", || async { phase().await == "Released" }).await;
}

#[tokio::test(start_paused = true)]
async fn a_job_gets_over_a_pod_that_was_deleted_without_a_node() {
    let world = start(&[]).await;
    let mut spec = json!({"podReplacementPolicy": "Failed", "template": template(&json!({}))});
    spec["template"]["spec"]["restartPolicy"] = "Never".into();
    world.create("jobs", json!({"metadata": {"name": "j", "namespace": "default"}, "spec": spec})).await.unwrap();
    world.until("a pod", || async { world.names("pods", "default").await.len() == 1 }).await;
    let name = world.names("pods", "default").await.remove(0);
    world.delete("pods", "default", &name, DeleteOptions::default()).await;
    world.until("its end", || async { world.get("pods", "default", &name).await.is_none() }).await;
}

#[tokio::test(start_paused = true)]
async fn a_deleted_claim_stays_until_its_finished_pod_is_deleted() {
    let (world, claims) = (start(&["w1"]).await, "persistentvolumeclaims");
    let claim = json!({"metadata": {"name": "data", "namespace": "default"}, "spec": {
        "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
    world.create(claims, claim).await.unwrap();
    let spec = json!({"nodeName": "w1", "restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}],
        "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]});
    let metadata = json!({"name": "p", "namespace": "default", "labels": {ENDS: "Succeeded"}});
    world.create("pods", json!({"metadata": metadata, "spec": spec})).await.unwrap();
    let phase = || async { world.get("pods", "default", "p").await.unwrap()["status"]["phase"].clone() };
    world.until("the pod's end", || async { phase().await == "Succeeded" }).await;
    world.delete(claims, "default", "data", DeleteOptions::default()).await;
    tokio::time::sleep(std::time::Duration::from_secs(10)).await;
    assert!(world.get(claims, "default", "data").await.is_some());
    world.delete("pods", "default", "p", DeleteOptions::default()).await;
    world.until("the claim to go", || async { world.get(claims, "default", "data").await.is_none() }).await;
}
