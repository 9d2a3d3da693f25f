//! StatefulSets with volumes, DaemonSets, Jobs, CronJobs and disruption budgets, from creation to deletion.

use std::{sync::Arc, time::Duration};

use crate::support::{ENDS, World, deployment, gvr};
use keelstone_client::{DeleteOptions, Patch, PatchOptions};
use keelstone_controllers::{ControllersConfig, constants::SYNC_S_MAX};
use serde_json::{Value, json};

pub async fn start(nodes: &[&str]) -> World {
    let world = World::start().await;
    world.controllers(ControllersConfig { root_ca: "CERTIFICATE".into(), ..ControllersConfig::default() });
    world.scheduler();
    for node in nodes {
        world.node(node).await;
    }
    world.until("an account", || async { world.get("serviceaccounts", "default", "default").await.is_some() }).await;
    world
}

pub fn template(labels: &Value) -> Value {
    let containers = json!([{"name": "c", "image": "i"}]);
    json!({"metadata": {"labels": labels}, "spec": {"restartPolicy": "Always", "containers": containers}})
}

async fn running(world: &World) -> Vec<String> {
    let pods = world.list("pods", "default").await;
    let running = pods.iter().filter(|pod| pod["status"]["phase"] == "Running");
    running.map(|pod| pod["metadata"]["name"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(start_paused = true)]
async fn pods_of_a_stateful_set_keep_their_names_and_volumes() {
    let world = start(&["w1", "w2"]).await;
    world.with_folders("w2").await;
    let claim = json!({"metadata": {"name": "data"}, "spec": {
        "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
    let set = json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db", "namespace": "default"},
        "spec": {"replicas": 2, "serviceName": "db", "selector": {"matchLabels": {"app": "db"}},
            "template": template(&json!({"app": "db"})), "volumeClaimTemplates": [claim]},
    });
    world.create("statefulsets", set).await.unwrap();
    world.until("two pods", || async { running(&world).await == ["db-0", "db-1"] }).await;
    let claims = world.list("persistentvolumeclaims", "default").await;
    let volume = |claim: &Value| claim["spec"]["volumeName"].as_str().unwrap().to_owned();
    assert!(claims.iter().all(|claim| claim["status"]["phase"] == "Bound"), "{claims:?}");
    let first = world.get("persistentvolumes", "", &volume(&claims[0])).await.unwrap();
    assert_eq!(first["spec"]["local"]["path"], format!("/volumes/{}", volume(&claims[0])));
    for pod in world.list("pods", "default").await {
        assert_eq!(pod["spec"]["nodeName"], "w2", "only this node keeps folders");
    }

    // Another pod by that name gets the same volume.
    let uid = world.get("pods", "default", "db-0").await.unwrap()["metadata"]["uid"].clone();
    world.delete("pods", "default", "db-0", DeleteOptions::default()).await;
    world
        .until("another db-0", || async {
            let pod = world.get("pods", "default", "db-0").await.unwrap_or_default();
            pod["status"]["phase"] == "Running" && pod["metadata"]["uid"] != uid
        })
        .await;
    let now = world.get("persistentvolumeclaims", "default", "data-db-0").await.unwrap();
    assert_eq!(volume(&now), volume(&claims[0]));

    // A claim that is used stays until its pod is gone; then its volume goes, with the node that had it.
    world.delete("persistentvolumeclaims", "default", "data-db-1", DeleteOptions::default()).await;
    assert!(world.get("persistentvolumeclaims", "default", "data-db-1").await.is_some());
    world.patch("statefulsets", "default", "db", json!({"spec": {"replicas": 1}})).await;
    let claim_is_gone = || async { world.get("persistentvolumeclaims", "default", "data-db-1").await.is_none() };
    world.until("the claim to go", claim_is_gone).await;
    world.kill_node("w2");
    world.delete("nodes", "", "w2", DeleteOptions::default()).await;
    let gone = volume(&claims[1]);
    world.until("the volume to go", || async { world.get("persistentvolumes", "", &gone).await.is_none() }).await;
    assert!(world.get("persistentvolumes", "", &volume(&claims[0])).await.is_some(), "it has a claim");
}

#[tokio::test(start_paused = true)]
async fn a_daemon_set_has_a_pod_on_each_node() {
    let world = start(&["w1", "w2"]).await;
    let set = json!({
        "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "log", "namespace": "default"},
        "spec": {"selector": {"matchLabels": {"app": "log"}}, "template": template(&json!({"app": "log"}))},
    });
    world.create("daemonsets", set).await.unwrap();
    world.until("two pods", || async { running(&world).await.len() == 2 }).await;
    world.node("w3").await;
    world.until("a third", || async { running(&world).await.len() == 3 }).await;
    let nodes = world.list("pods", "default").await.into_iter().map(|pod| pod["spec"]["nodeName"].clone());
    let mut nodes: Vec<String> = nodes.map(|node| node.as_str().unwrap().to_owned()).collect();
    nodes.sort();
    assert_eq!(nodes, ["w1", "w2", "w3"]);
}

#[tokio::test(start_paused = true)]
async fn jobs_count_their_pods_and_cron_jobs_make_them() {
    let world = start(&["w1"]).await;
    let mut spec = json!({"completions": 3, "parallelism": 2, "template": template(&json!({ENDS: "Succeeded"}))});
    spec["template"]["spec"]["restartPolicy"] = "Never".into();
    let metadata = json!({"name": "sum", "namespace": "default"});
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec});
    world.create("jobs", job).await.unwrap();
    let is_complete = |job: &Value| {
        job["status"]["succeeded"] == 3
            && job["status"]["conditions"].as_array().is_some_and(|all| all.iter().any(|c| c["type"] == "Complete"))
    };
    world
        .until("the job", || async { is_complete(&world.get("jobs", "default", "sum").await.unwrap_or_default()) })
        .await;
    assert_eq!(world.list("pods", "default").await.len(), 3);

    let metadata = json!({"name": "daily", "namespace": "default"});
    let cron = json!({"schedule": "@daily", "jobTemplate": {"spec": spec}});
    let cron = json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": metadata, "spec": cron});
    world.create("cronjobs", cron).await.unwrap();
    assert!(world.get("cronjobs", "default", "daily").await.unwrap()["status"]["lastScheduleTime"].is_null());
    // Its time has come: it ran last long ago.
    let last = Patch::Merge(json!({"status": {"lastScheduleTime": "2026-01-01T00:00:00Z"}}));
    let crons = world.client.dynamic(&gvr("cronjobs")).within("default");
    crons.patch_status("daily", &last, &PatchOptions::default()).await.unwrap();
    let made = || async {
        let jobs = world.list("jobs", "default").await;
        jobs.iter().filter(|job| is_complete(job) && job["metadata"]["ownerReferences"][0]["name"] == "daily").count()
    };
    world.until("one run", || async { made().await == 1 }).await;
}

#[tokio::test(start_paused = true)]
async fn evictions_leave_what_a_budget_demands() {
    let world = start(&["w1", "w2"]).await;
    world.create("deployments", deployment("web", 3, "v1")).await.unwrap();
    let budget = json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "web", "namespace": "default"},
        "spec": {"minAvailable": 2, "selector": {"matchLabels": {"app": "web"}}},
    });
    world.create("poddisruptionbudgets", budget).await.unwrap();
    let allowed = || async {
        world.get("poddisruptionbudgets", "default", "web").await.unwrap()["status"]["disruptionsAllowed"] == 1
    };
    world.until("a budget of one", allowed).await;
    let pods = world.client.namespaced::<k8s_openapi::api::core::v1::Pod>("default");
    let names = running(&world).await;
    let options = DeleteOptions::default();
    // While the agents are away, no other pod gets ready.
    ["w1", "w2"].iter().for_each(|node| world.kill_node(node));
    pods.evict(&names[0], &options).await.unwrap();
    let refused = pods.evict(&names[1], &options).await.unwrap_err();
    assert!(refused.to_string().contains("would violate the pod's disruption budget"), "{refused}");
    ["w1", "w2"].iter().for_each(|node| world.revive_node(node));
    world.until("another pod", || async { running(&world).await.len() == 3 }).await;
    world.until("a budget of one again", allowed).await;
    pods.evict(&names[1], &options).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_autoscaler_keeps_its_limits_and_says_what_it_cannot_measure() {
    let world = start(&["w1"]).await;
    world.create("deployments", deployment("web", 5, "v1")).await.unwrap();
    let autoscaler = json!({
        "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": "web", "namespace": "default"},
        "spec": {"maxReplicas": 3, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}},
    });
    world.create("horizontalpodautoscalers", autoscaler).await.unwrap();
    world.until("three pods", || async { running(&world).await.len() == 3 }).await;
    let reason = |kind: &'static str| {
        let world = &world;
        async move {
            let shown = world.get("horizontalpodautoscalers", "default", "web").await.unwrap();
            let conditions = shown["status"]["conditions"].as_array().cloned().unwrap_or_default();
            let found = conditions.into_iter().find(|condition| condition["type"] == kind);
            found.map_or(Value::Null, |condition| condition["reason"].clone())
        }
    };
    // These nodes measure nothing.
    let is_said = || async { reason("ScalingActive").await == "FailedGetResourceMetric" };
    world.until("the reason why it does not scale", is_said).await;
    assert_eq!(world.get("deployments", "default", "web").await.unwrap()["spec"]["replicas"], 3);
    // Another one of the same pods is noticed.
    let mut other = world.get("horizontalpodautoscalers", "default", "web").await.unwrap();
    other["metadata"] = json!({"name": "rival", "namespace": "default"});
    world.create("horizontalpodautoscalers", other).await.unwrap();
    world.until("a rival", || async { reason("ScalingActive").await == "AmbiguousSelector" }).await;
}

#[tokio::test(start_paused = true)]
async fn endpoints_written_by_hand_are_shown_as_slices() {
    let world = start(&[]).await;
    let metadata = json!({"name": "db", "namespace": "default"});
    let service =
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"ports": [{"port": 80}]}});
    world.create("services", service).await.unwrap();
    let subsets = |ip: &str| json!([{"addresses": [{"ip": ip}], "ports": [{"port": 80}]}]);
    let endpoints =
        json!({"apiVersion": "v1", "kind": "Endpoints", "metadata": metadata, "subsets": subsets("10.9.0.1")});
    world.create("endpoints", endpoints).await.unwrap();
    let addresses = || async {
        let slices = world.list("endpointslices", "default").await;
        let own = slices.iter().filter(|slice| slice["metadata"]["labels"]["kubernetes.io/service-name"] == "db");
        own.map(|slice| slice["endpoints"][0]["addresses"][0].clone()).collect::<Vec<Value>>()
    };
    world.until("a slice", || async { addresses().await == ["10.9.0.1"] }).await;
    world.patch("endpoints", "default", "db", json!({"subsets": subsets("10.9.0.2")})).await;
    world.until("its change", || async { addresses().await == ["10.9.0.2"] }).await;
    world.delete("endpoints", "default", "db", DeleteOptions::default()).await;
    world.until("its end", || async { addresses().await.is_empty() }).await;
}

#[tokio::test(start_paused = true)]
async fn all_objects_of_a_resource_are_written_again() {
    let world = start(&[]).await;
    for number in 0..3 {
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": format!("a{number}"), "namespace": "default"}});
        world.create("configmaps", map).await.unwrap();
    }
    let migration = |name: &str, resource: &str| {
        json!({"apiVersion": "storagemigration.k8s.io/v1", "kind": "StorageVersionMigration", "metadata": {"name": name},
            "spec": {"resource": {"group": "", "resource": resource}}})
    };
    for (name, resource, wanted) in [
        ("known", "configmaps", "Migration completed"),
        ("read-only", "componentstatuses", "migration encountered unhandled error: resource"),
    ] {
        world.create("storageversionmigrations", migration(name, resource)).await.unwrap();
        let last = || async {
            let migration = world.get("storageversionmigrations", "", name).await.unwrap_or_default();
            let message = migration["status"]["conditions"].as_array().and_then(|all| all.last()?["message"].as_str());
            message.is_some_and(|message| message.starts_with(wanted))
        };
        world.until(wanted, last).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_attributes_class_stays_while_a_claim_names_it() {
    let (world, classes) = (World::start().await, "volumeattributesclasses");
    world
        .create(
            classes,
            json!({"metadata": {"name": "fast"}, "driverName": "example.com", "parameters": {"iops": "9"}}),
        )
        .await
        .unwrap();
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, "volumeAttributesClassName": "fast"});
    world
        .create("persistentvolumeclaims", json!({"metadata": {"name": "data", "namespace": "default"}, "spec": spec}))
        .await
        .unwrap();
    world.delete(classes, "", "fast", Default::default()).await;
    world.controllers(ControllersConfig::default());
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    assert!(world.get(classes, "", "fast").await.is_some());
    world.delete("persistentvolumeclaims", "default", "data", Default::default()).await;
    world.until("the class is gone", || async { world.get(classes, "", "fast").await.is_none() }).await;
}

/// Defines a kind and makes one object of it. Returns the owner reference.
async fn herd(world: &World, served_after: Duration) -> Value {
    let scale = json!({"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"});
    let version = json!({"name": "v1", "served": true, "storage": true, "subresources": {"scale": scale},
        "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}});
    let definition = json!({"metadata": {"name": "herds.example.com"}, "spec": {"group": "example.com",
        "scope": "Namespaced", "names": {"plural": "herds", "kind": "Herd"}, "versions": [version]}});
    world.create("customresourcedefinitions", definition).await.unwrap();
    tokio::time::sleep(served_after).await;
    let herd = json!({"apiVersion": "example.com/v1", "kind": "Herd", "metadata": {"name": "h", "namespace": "default"},
        "spec": {"replicas": 1}});
    let uid = world.create("herds", herd).await.unwrap().0["metadata"]["uid"].clone();
    json!({"apiVersion": "example.com/v1", "kind": "Herd", "name": "h", "uid": uid, "controller": true})
}

#[tokio::test(start_paused = true)]
async fn the_dependents_of_a_new_kind_are_collected_without_waiting_for_the_next_discovery() {
    // The owner goes before the collector follows its kind, and after.
    for served_after_ms in [200, 1_000] {
        let world = start(&[]).await;
        let owner = herd(&world, Duration::from_millis(served_after_ms)).await;
        let metadata = json!({"name": "owned", "namespace": "default", "ownerReferences": [owner]});
        world.create("configmaps", json!({"metadata": metadata})).await.unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
        world.delete("herds", "default", "h", DeleteOptions::default()).await;
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert_eq!(world.get("configmaps", "default", "owned").await, None, "{served_after_ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_dependents_of_an_owner_that_no_cache_has_seen_are_collected() {
    let world = World::start().await;
    let hangs = Arc::new(|path: &str| path.starts_with("/api/v1/secrets"));
    let _stop = world.controllers_through("one", ControllersConfig::default(), hangs);
    let secret = world.create("secrets", json!({"metadata": {"name": "owner", "namespace": "default"}})).await.unwrap();
    let owner = json!({"apiVersion": "v1", "kind": "Secret", "name": "owner", "uid": secret.0["metadata"]["uid"]});
    let metadata = json!({"name": "owned", "namespace": "default", "ownerReferences": [owner]});
    world.create("configmaps", json!({"metadata": metadata})).await.unwrap();
    // The collector has stopped waiting for the Secrets by then, and has read the owner.
    tokio::time::sleep(Duration::from_secs(SYNC_S_MAX + 10)).await;
    let is_gone = || async { world.get("configmaps", "default", "owned").await.is_none() };
    assert!(!is_gone().await);
    world.delete("secrets", "default", "owner", DeleteOptions::default()).await;
    world.until("the dependent is deleted", is_gone).await;
}

#[tokio::test(start_paused = true)]
async fn a_budget_asks_an_operators_kind_for_its_scale_and_passes_over_a_pod_without_a_controller() {
    let world = start(&["w1"]).await;
    let owner = herd(&world, Duration::from_secs(5)).await;
    for (name, owners) in [("owned", json!([owner])), ("bare", json!([]))] {
        let metadata = json!({"name": name, "namespace": "default", "ownerReferences": owners});
        world.create("pods", json!({"metadata": metadata, "spec": template(&json!({}))["spec"]})).await.unwrap();
    }
    let budget =
        json!({"metadata": {"name": "b", "namespace": "default"}, "spec": {"selector": {}, "maxUnavailable": 1}});
    world.create("poddisruptionbudgets", budget).await.unwrap();
    let status = || async { world.get("poddisruptionbudgets", "default", "b").await.unwrap()["status"].clone() };
    world.until("room for evictions", || async { status().await["disruptionsAllowed"] == 2 }).await;
    assert_eq!(status().await["expectedPods"], 1);
}
