//! Deployments, Services and their parts, from creation to deletion.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use crate::support::{World, deployment};
use keelstone_client::{DeleteOptions, Propagation};
use keelstone_controllers::{ControllersConfig, constants::REQUESTS_PER_KEY_MAX};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

fn config() -> ControllersConfig {
    ControllersConfig { root_ca: "CERTIFICATE".into(), ..ControllersConfig::default() }
}

async fn complete(world: &World, name: &str, replicas: i64) -> bool {
    let Some(deployment) = world.get("deployments", "default", name).await else { return false };
    let status = &deployment["status"];
    let counts = ["replicas", "updatedReplicas", "availableReplicas"];
    counts.iter().all(|count| status[*count] == replicas)
        && status["observedGeneration"] == deployment["metadata"]["generation"]
}

fn endpoints(slices: &[Value]) -> usize {
    slices.iter().flat_map(|slice| slice["endpoints"].as_array().into_iter().flatten()).count()
}

#[tokio::test(start_paused = true)]
async fn a_deployment_and_a_service_become_pods_and_endpoints_and_then_rest() {
    let world = World::start().await;
    let stop = world.controllers(config());
    world.node("w1").await;
    world.node("w2").await;
    world.create("deployments", deployment("web", 3, "v1")).await.unwrap();
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web", "namespace": "default"},
        "spec": {"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": "http"}]}});
    world.create("services", service).await.unwrap();
    world.until("three replicas", || complete(&world, "web", 3)).await;
    world.until("endpoints", || async { endpoints(&world.list("endpointslices", "default").await) >= 3 }).await;
    let older = world.get("endpoints", "default", "web").await.unwrap();
    assert_eq!(older["subsets"][0]["addresses"].as_array().unwrap().len(), 3);
    assert_eq!(older["subsets"][0]["ports"][0]["port"], 8080);
    let ca = world.get("configmaps", "default", "kube-root-ca.crt").await.unwrap();
    assert_eq!(ca["data"]["ca.crt"], "CERTIFICATE");

    let update = json!({"spec": {"template": {"spec": {"containers": [{"name": "c", "image": "v2"}]}}}});
    world.patch("deployments", "default", "web", update).await;
    world.until("the rollout", || complete(&world, "web", 3)).await;
    let web = world.get("deployments", "default", "web").await.unwrap();
    assert_eq!(web["metadata"]["annotations"]["deployment.kubernetes.io/revision"], "2");
    assert_eq!(world.list("replicasets", "default").await.len(), 2);

    // At rest nothing is written, by these controllers or by their successors.
    sleep(Duration::from_secs(10)).await;
    let before = world.versions().await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!(world.versions().await, before);
    stop.cancel();
    sleep(Duration::from_secs(3)).await;
    world.controllers(config());
    sleep(Duration::from_secs(60)).await;
    assert_eq!(world.versions().await, before);

    let events = world.list("events", "default").await;
    let texts: Vec<_> = events.iter().map(|event| event["message"].as_str().unwrap()).collect();
    assert!(texts.iter().any(|text| text.starts_with("Scaled up replica set web-") && text.ends_with("from 0 to 3")));
    assert!(texts.iter().any(|text| text.starts_with("Created pod: web-")));

    world.delete("deployments", "default", "web", DeleteOptions::default()).await;
    world
        .until("the dependents to go", || async {
            world.list("replicasets", "default").await.is_empty() && world.list("pods", "default").await.is_empty()
        })
        .await;
    world.delete("services", "default", "web", DeleteOptions::default()).await;
    world
        .until("the endpoints to go", || async {
            let slices = world.names("endpointslices", "default").await;
            !slices.iter().any(|name| name.starts_with("web-"))
                && world.get("endpoints", "default", "web").await.is_none()
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn foreground_deletion_waits_and_orphans_stay() {
    let world = World::start().await;
    world.controllers(config());
    world.node("w1").await;
    world.create("deployments", deployment("fore", 2, "v1")).await.unwrap();
    world.create("deployments", deployment("left", 2, "v1")).await.unwrap();
    world.until("replicas", || async { complete(&world, "fore", 2).await && complete(&world, "left", 2).await }).await;

    // Without its agent the node's pods cannot end, so that their owners must stay.
    world.kill_node("w1");
    let foreground = DeleteOptions::default().propagation(Propagation::Foreground);
    world.delete("deployments", "default", "fore", foreground).await;
    sleep(Duration::from_secs(20)).await;
    let waiting = world.get("deployments", "default", "fore").await.unwrap();
    assert_eq!(waiting["metadata"]["finalizers"], json!(["foregroundDeletion"]));
    let pods = world.list("pods", "default").await;
    let terminating = pods.iter().filter(|pod| pod["metadata"]["labels"]["app"] == "fore");
    assert!(
        terminating.clone().count() == 2 && terminating.clone().all(|p| p["metadata"]["deletionTimestamp"].is_string())
    );
    world.revive_node("w1");
    world.until("the owner to go", || async { world.get("deployments", "default", "fore").await.is_none() }).await;

    let orphan = DeleteOptions::default().propagation(Propagation::Orphan);
    world.delete("deployments", "default", "left", orphan).await;
    world.until("the owner to go", || async { world.get("deployments", "default", "left").await.is_none() }).await;
    sleep(Duration::from_secs(20)).await;
    let sets = world.list("replicasets", "default").await;
    assert_eq!(sets.len(), 1);
    assert!(sets[0]["metadata"]["ownerReferences"].is_null());
    assert_eq!(world.list("pods", "default").await.len(), 2);

    // A Deployment that comes back takes the set over instead of making another.
    world.create("deployments", deployment("left", 2, "v1")).await.unwrap();
    world.until("adoption", || complete(&world, "left", 2)).await;
    assert_eq!(world.list("replicasets", "default").await.len(), 1);
    assert_eq!(world.list("pods", "default").await.len(), 2);
}

/// Starts controllers beside a Deployment `web` in the namespace `slow`. Once they are at rest, their lists in that
/// namespace hang and are counted, but for those of pods.
async fn with_hanging_lists() -> (World, Arc<AtomicUsize>) {
    let (world, lists) = (World::start().await, Arc::new(AtomicUsize::new(0)));
    let (hanging, at_rest) = (lists.clone(), Instant::now() + Duration::from_secs(15));
    let hangs = move |path: &str| {
        let rest = path.split_once("/namespaces/slow/").filter(|_| Instant::now() > at_rest);
        let hangs = rest.is_some_and(|(_, rest)| !rest.contains('/') && !rest.starts_with("pods"));
        hanging.fetch_add(hangs.into(), Ordering::Relaxed);
        hangs
    };
    world.controllers_through("one", config(), Arc::new(hangs));
    world.create("namespaces", json!({"metadata": {"name": "slow"}})).await.unwrap();
    let mut web = deployment("web", 0, "v1");
    web["metadata"]["namespace"] = json!("slow");
    world.create("deployments", web).await.unwrap();
    sleep(Duration::from_secs(20)).await;
    (world, lists)
}

/// One after the other, the lists of all kinds take a minute on a slow API.
#[tokio::test(start_paused = true)]
async fn deletions_list_several_kinds_at_once() {
    let (world, lists) = with_hanging_lists().await;
    world.delete("deployments", "slow", "web", DeleteOptions::default().propagation(Propagation::Orphan)).await;
    sleep(Duration::from_secs(1)).await;
    assert_eq!(lists.swap(0, Ordering::Relaxed), REQUESTS_PER_KEY_MAX - 1, "the collector's, beside the list of pods");
    world.delete("namespaces", "", "slow", DeleteOptions::default()).await;
    sleep(Duration::from_secs(1)).await;
    assert_eq!(lists.load(Ordering::Relaxed), REQUESTS_PER_KEY_MAX, "the namespace controller's");
}

#[tokio::test(start_paused = true)]
async fn a_namespace_goes_with_its_content() {
    let world = World::start().await;
    world.controllers(config());
    world.node("w1").await;
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "team"}});
    world.create("namespaces", namespace).await.unwrap();
    world.until("an account", || async { world.get("serviceaccounts", "team", "default").await.is_some() }).await;
    let mut web = deployment("web", 2, "v1");
    web["metadata"]["namespace"] = json!("team");
    world.create("deployments", web).await.unwrap();
    let held = json!({"apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": "held", "namespace": "team", "finalizers": ["example.com/hold"]}});
    world.create("configmaps", held).await.unwrap();
    world.until("pods", || async { world.list("pods", "team").await.len() == 2 }).await;
    world.delete("namespaces", "", "team", DeleteOptions::default()).await;
    let said = || async {
        let team = world.get("namespaces", "", "team").await.unwrap();
        let conditions = team["status"]["conditions"].as_array().cloned().unwrap_or_default();
        let text = "Some content in the namespace has finalizers remaining: example.com/hold in 1 resource instances";
        conditions.iter().any(|condition| condition["message"] == text)
    };
    world.until("the finalizer to be named", said).await;
    assert_eq!(world.names("configmaps", "team").await, ["held"]);
    assert!(world.list("pods", "team").await.is_empty());
    world.patch("configmaps", "team", "held", json!({"metadata": {"finalizers": null}})).await;
    world.until("the namespace to go", || async { world.get("namespaces", "", "team").await.is_none() }).await;
}

/// A plain DELETE of a Job leaves its pods as orphans, and nobody would count them and take their finalizer.
#[tokio::test(start_paused = true)]
async fn the_orphans_of_a_job_can_be_deleted() {
    let world = World::start().await;
    world.controllers(ControllersConfig::default());
    let template = json!({"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}});
    let metadata = json!({"name": "j", "namespace": "default"});
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": {"template": template}});
    world.create("jobs", job).await.unwrap();
    world.until("a pod", || async { world.list("pods", "default").await.len() == 1 }).await;
    world.delete("jobs", "default", "j", DeleteOptions::default()).await;
    let is_free = |pod: &Value| ["ownerReferences", "finalizers"].iter().all(|list| pod["metadata"][list][0].is_null());
    world.until("a free orphan", || async { world.list("pods", "default").await.first().is_some_and(is_free) }).await;
}

#[tokio::test(start_paused = true)]
async fn the_endpoints_of_a_deleted_service_follow_its_pods_while_a_finalizer_holds_it() {
    let world = World::start().await;
    world.controllers(config());
    world.node("w1").await;
    world.create("deployments", deployment("web", 1, "v1")).await.unwrap();
    let service = json!({"metadata": {"name": "web", "namespace": "default", "finalizers": ["example.com/hold"]},
        "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}});
    world.create("services", service).await.unwrap();
    let counts = || async {
        let mut slices = world.list("endpointslices", "default").await;
        slices.retain(|slice| slice["metadata"]["labels"]["kubernetes.io/service-name"] == "web");
        let older = world.get("endpoints", "default", "web").await.unwrap_or_default();
        (endpoints(&slices), older["subsets"][0]["addresses"].as_array().map_or(0, Vec::len))
    };
    world.until("one endpoint", || async { counts().await == (1, 1) }).await;
    world.delete("services", "default", "web", DeleteOptions::default()).await;
    for replicas in [0, 2] {
        world.patch("deployments", "default", "web", json!({"spec": {"replicas": replicas}})).await;
        world.until("an endpoint for each pod", || async { counts().await == (replicas, replicas) }).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_deployment_with_a_long_name_gets_its_pods() {
    let world = World::start().await;
    world.controllers(config());
    world.node("w1").await;
    // The first two names have the same beginning; the third has a dot at the cut.
    for (app, name) in [("a", "a".repeat(243)), ("b", "a".repeat(253)), ("c", format!("{}.c", "c".repeat(241)))] {
        let mut long = deployment(app, 1, "v1");
        long["metadata"]["name"] = json!(name);
        world.create("deployments", long).await.unwrap();
        world.until("a replica", || complete(&world, &name, 1)).await;
    }
    let lengths: Vec<usize> = world.names("replicasets", "default").await.iter().map(String::len).collect();
    assert_eq!(lengths, [253, 253, 252]);
}

async fn create_by_hand(world: &World, resource: &str, name: &str) {
    let mut object = json!({"metadata": {"name": name, "namespace": "default"}});
    if resource == "services" {
        object["spec"] = json!({"ports": [{"port": 80}]});
    }
    world.create(resource, object).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn endpoints_written_by_hand_go_with_their_service_and_stay_without_one() {
    let world = World::start().await;
    let stop = world.controllers(config());
    for (resource, name) in [("endpoints", "election"), ("endpoints", "db"), ("services", "db")] {
        create_by_hand(&world, resource, name).await;
        sleep(Duration::from_secs(10)).await;
    }
    stop.cancel();
    sleep(Duration::from_secs(3)).await;
    world.controllers(config());
    sleep(Duration::from_secs(60)).await;
    let exists = |name: &'static str| {
        let world = &world;
        async move { world.get("endpoints", "default", name).await.is_some() }
    };
    assert!(exists("db").await);
    world.delete("services", "default", "db", DeleteOptions::default()).await;
    world.until("the Endpoints to go", || async { !exists("db").await }).await;
    create_by_hand(&world, "endpoints", "db").await;
    sleep(Duration::from_secs(10)).await;
    assert!(exists("db").await && exists("election").await);
}

#[tokio::test(start_paused = true)]
async fn endpoints_stay_if_only_a_stale_cache_showed_their_service() {
    let world = World::start().await;
    create_by_hand(&world, "services", "db").await;
    let is_stale = Arc::new(AtomicBool::new(true));
    let flag = is_stale.clone();
    let hangs = move |path: &str| {
        flag.load(Ordering::Relaxed) && path.starts_with("/api/v1/services?") && path.contains("watch=true")
    };
    world.controllers_through("one", config(), Arc::new(hangs));
    sleep(Duration::from_secs(10)).await;
    world.delete("services", "default", "db", DeleteOptions::default()).await;
    create_by_hand(&world, "endpoints", "db").await;
    sleep(Duration::from_secs(5)).await;
    is_stale.store(false, Ordering::Relaxed);
    // The Endpoints of a later Service show that the cache has caught up.
    let later = json!({"metadata": {"name": "later", "namespace": "default"},
        "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}});
    world.create("services", later).await.unwrap();
    world.until("a fresh cache", || async { world.get("endpoints", "default", "later").await.is_some() }).await;
    sleep(Duration::from_secs(5)).await;
    assert!(world.get("endpoints", "default", "db").await.is_some());
}

#[tokio::test(start_paused = true)]
async fn the_hints_of_topology_mode_follow_the_nodes_and_then_rest() {
    let world = World::start().await;
    world.controllers(config());
    let in_zone = |zone: &str| json!({"metadata": {"labels": {"topology.kubernetes.io/zone": zone}}});
    world.node("w1").await;
    world.patch("nodes", "", "w1", in_zone("a")).await;
    world.create("deployments", deployment("web", 2, "v1")).await.unwrap();
    let annotations = json!({"service.kubernetes.io/topology-mode": "Auto"});
    let service = json!({"metadata": {"name": "web", "namespace": "default", "annotations": annotations},
        "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}});
    world.create("services", service).await.unwrap();
    let hints = || async {
        let mut slices = world.list("endpointslices", "default").await;
        slices.retain(|slice| slice["metadata"]["labels"]["kubernetes.io/service-name"] == "web");
        let all = slices.iter().flat_map(|slice| slice["endpoints"].as_array().into_iter().flatten());
        let zones = all.map(|endpoint| endpoint["hints"]["forZones"][0]["name"].as_str().unwrap_or("-").to_owned());
        let mut zones: Vec<String> = zones.collect();
        zones.sort();
        zones
    };
    world.until("endpoints in one zone", || async { hints().await == ["-", "-"] }).await;
    world.node("w2").await;
    world.patch("nodes", "", "w2", in_zone("b")).await;
    world.until("an endpoint for each zone", || async { hints().await == ["a", "b"] }).await;
    let before = world.list("endpointslices", "default").await;
    sleep(Duration::from_secs(90)).await;
    assert_eq!(world.list("endpointslices", "default").await, before);
}
