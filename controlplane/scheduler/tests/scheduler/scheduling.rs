//! The scheduler at work on an API in memory, on a virtual clock.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use crate::fake::{FakeApi, Fault};
use http::Method;
use keelstone_client::{Body, CancellationToken, Client, LeaderConfig, Transport, TransportError};
use keelstone_env::Env;
use keelstone_runtime::run_when_leader;
use keelstone_scheduler::{SchedulerConfig, run};
use serde_json::{Value, json};
use tokio::time::sleep;

fn start(client: Client, identity: &'static str) -> CancellationToken {
    let stop = CancellationToken::new();
    let stopped = stop.clone();
    tokio::spawn(async move {
        let config = LeaderConfig::new("kube-system", "kube-scheduler", identity);
        run_when_leader(&client, config, &stopped, |context| run(context, SchedulerConfig::default())).await;
    });
    stop
}

fn node(api: &FakeApi, name: &str, cpu: u32) {
    api.put("nodes", json!({"metadata": {"name": name}, "status": {"allocatable": {"cpu": cpu.to_string(), "memory": "8Gi", "pods": "110"}}}));
}

fn asks(cpu: &str) -> Value {
    json!([{"name": "c", "resources": {"requests": {"cpu": cpu}}}])
}

fn pod(api: &FakeApi, name: &str, cpu: &str) {
    api.put("pods", json!({"metadata": {"name": name, "namespace": "n"}, "spec": {"containers": asks(cpu)}}));
}

fn node_of(api: &FakeApi, name: &str) -> String {
    api.get("pods", "n", name).unwrap()["spec"]["nodeName"].as_str().unwrap_or_default().to_owned()
}

fn events(api: &FakeApi, reason: &str) -> Vec<String> {
    let all = api.all("events");
    let texts = all.iter().filter(|e| e["reason"] == reason).map(|e| e["message"].as_str().unwrap().to_owned());
    texts.collect()
}

/// Assigned pods by node.
fn load(api: &FakeApi) -> BTreeMap<String, usize> {
    let mut load = BTreeMap::new();
    for pod in api.all("pods") {
        if let Some(node) = pod["spec"]["nodeName"].as_str() {
            *load.entry(node.to_owned()).or_default() += 1;
        }
    }
    load
}

#[tokio::test(start_paused = true)]
async fn pods_are_assigned_and_those_without_room_wait_for_it() {
    let api = FakeApi::new();
    node(&api, "a", 1);
    pod(&api, "first", "1");
    let stop = start(api.client(), "one");
    sleep(Duration::from_secs(5)).await;
    assert_eq!(node_of(&api, "first"), "a");
    assert_eq!(events(&api, "Scheduled"), ["Successfully assigned n/first to a"]);

    pod(&api, "second", "1");
    sleep(Duration::from_secs(5)).await;
    let none = "preemption: 0/1 nodes are available: 1 No preemption victims found for incoming pod.";
    let why = format!("0/1 nodes are available: 1 Insufficient cpu. {none}");
    assert_eq!(events(&api, "FailedScheduling"), [why.as_str()]);
    let condition = &api.get("pods", "n", "second").unwrap()["status"]["conditions"][0];
    assert_eq!((&condition["type"], &condition["status"]), (&json!("PodScheduled"), &json!("False")));
    assert_eq!((&condition["reason"], &condition["message"]), (&json!("Unschedulable"), &json!(why)));
    // Nothing is written while nothing changes.
    let writes = api.writes().len();
    sleep(Duration::from_secs(20)).await;
    let other = api.writes().iter().skip(writes).filter(|w| !w.contains("leases")).count();
    assert_eq!(other, 0);

    node(&api, "b", 1);
    sleep(Duration::from_secs(5)).await;
    assert_eq!(node_of(&api, "second"), "b");
    pod(&api, "third", "1");
    sleep(Duration::from_secs(5)).await;
    assert_eq!(node_of(&api, "third"), "");
    api.remove("pods", "n", "first");
    sleep(Duration::from_secs(15)).await;
    assert_eq!(node_of(&api, "third"), "a");
    stop.cancel();
}

#[tokio::test(start_paused = true)]
async fn an_idle_scheduler_gives_freed_room_to_the_next_pod_without_a_backoff() {
    let api = FakeApi::new();
    node(&api, "a", 1);
    let names: Vec<_> = (10..40).map(|number| format!("p{number}")).collect();
    names.iter().for_each(|name| pod(&api, name, "1"));
    start(api.client(), "one");
    for name in &names {
        sleep(Duration::from_millis(200)).await;
        assert_eq!((node_of(&api, name), load(&api)), ("a".into(), [("a".into(), 1)].into()), "{name}");
        api.remove("pods", "n", name);
    }
}

#[tokio::test(start_paused = true)]
async fn an_important_pod_takes_the_place_of_one_that_matters_less() {
    let api = FakeApi::new();
    node(&api, "a", 2);
    let put = |name: &str, priority: i32| {
        let container = json!({"name": "c", "resources": {"requests": {"cpu": "1"}}});
        let spec = json!({"containers": [container], "priority": priority});
        api.put("pods", json!({"metadata": {"name": name, "namespace": "n"}, "spec": spec}));
    };
    put("low", 1);
    put("middle", 2);
    start(api.client(), "one");
    sleep(Duration::from_secs(5)).await;
    put("high", 3);
    sleep(Duration::from_secs(5)).await;
    assert_eq!((node_of(&api, "high"), node_of(&api, "middle")), ("a".into(), "a".into()));
    assert_eq!(api.get("pods", "n", "low"), None);
    let uid = api.get("pods", "n", "high").unwrap()["metadata"]["uid"].as_str().unwrap().to_owned();
    assert_eq!(events(&api, "Preempted"), [format!("Preempted by pod {uid} on node a")]);
    let found = "preemption: found a potential placement for pod on node a, preempting 1 victims";
    assert_eq!(events(&api, "FailedScheduling"), [format!("0/1 nodes are available: 1 Insufficient cpu. {found}")]);
    let patches = api.writes().iter().filter(|write| write.contains("PATCH") && write.contains("low/status")).count();
    assert_eq!(patches, 1, "{:?}", api.writes());
}

#[tokio::test(start_paused = true)]
async fn pods_that_are_not_its_own_are_left_alone() {
    let api = FakeApi::new();
    node(&api, "a", 8);
    let put = |name: &str, spec: Value| {
        api.put("pods", json!({"metadata": {"name": name, "namespace": "n"}, "spec": spec}));
    };
    put("foreign", json!({"containers": [], "schedulerName": "other"}));
    put("gated", json!({"containers": [], "schedulingGates": [{"name": "wait"}]}));
    put("mine", json!({"containers": [], "schedulerName": "default-scheduler"}));
    start(api.client(), "one");
    sleep(Duration::from_secs(5)).await;
    assert_eq!(
        (node_of(&api, "foreign"), node_of(&api, "gated"), node_of(&api, "mine")),
        ("".into(), "".into(), "a".into())
    );
    put("gated", json!({"containers": []}));
    sleep(Duration::from_secs(5)).await;
    assert_eq!(node_of(&api, "gated"), "a");
}

#[tokio::test(start_paused = true)]
async fn lost_answers_neither_lose_pods_nor_overcommit() {
    let api = FakeApi::new();
    for name in ["a", "b", "c"] {
        node(&api, name, 4);
    }
    start(api.client(), "one");
    sleep(Duration::from_secs(3)).await;
    for i in 0..20 {
        let fault = [Fault::LoseAnswer, Fault::Refuse, Fault::Unavailable, Fault::Hang][i % 4];
        api.fail_next(Method::POST, fault);
        pod(&api, &format!("p{i}"), "1");
    }
    sleep(Duration::from_secs(120)).await;
    assert_eq!(load(&api), BTreeMap::from([("a".into(), 4), ("b".into(), 4), ("c".into(), 4)]));
}

#[derive(Clone)]
struct Link {
    api: FakeApi,
    cut: Arc<AtomicBool>,
}

#[async_trait::async_trait]
impl Transport for Link {
    async fn send(&self, request: http::Request<bytes::Bytes>) -> Result<http::Response<Body>, TransportError> {
        if self.cut.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
        self.api.send(request).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_scheduler_takes_over_and_counts_what_the_first_assigned() {
    let api = FakeApi::new();
    node(&api, "a", 4);
    node(&api, "b", 4);
    let link = Link { api: api.clone(), cut: Arc::default() };
    start(Client::new(Env::os(), link.clone()), "one");
    sleep(Duration::from_secs(3)).await;
    start(api.client(), "two");
    for i in 0..6 {
        pod(&api, &format!("early{i}"), "1");
    }
    sleep(Duration::from_secs(5)).await;
    assert_eq!(load(&api).values().sum::<usize>(), 6);
    link.cut.store(true, Ordering::Relaxed);
    for i in 0..6 {
        pod(&api, &format!("late{i}"), "1");
    }
    sleep(Duration::from_secs(60)).await;
    assert_eq!(load(&api), BTreeMap::from([("a".into(), 4), ("b".into(), 4)]));
}

/// The node `a`, and the pod `db` with the claim `data`, for which no volume is ever made.
fn waiting_for_a_volume() -> FakeApi {
    let api = FakeApi::new();
    node(&api, "a", 1);
    api.put(
        "storageclasses",
        json!({"metadata": {"name": "slow"}, "provisioner": "x", "volumeBindingMode": "WaitForFirstConsumer"}),
    );
    api.put(
        "persistentvolumeclaims",
        json!({"metadata": {"name": "data", "namespace": "n"}, "spec": {"storageClassName": "slow"}}),
    );
    let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]);
    api.put(
        "pods",
        json!({"metadata": {"name": "db", "namespace": "n"}, "spec": {"containers": asks("1"), "volumes": volumes}}),
    );
    start(api.client(), "one");
    api
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_waits_for_its_volume_names_its_node_until_that_fails() {
    let api = waiting_for_a_volume();
    let nominated = || api.get("pods", "n", "db").unwrap()["status"]["nominatedNodeName"].clone();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(nominated(), "a");
    // As a provisioner does that cannot make the volume there.
    let mut claim = api.get("persistentvolumeclaims", "n", "data").unwrap();
    claim["metadata"]["annotations"].take();
    api.put("persistentvolumeclaims", claim);
    while events(&api, "FailedScheduling").is_empty() {
        assert_eq!(nominated(), "a");
        sleep(Duration::from_millis(100)).await;
    }
    sleep(Duration::from_millis(10)).await;
    assert_eq!(nominated(), Value::Null);
}

#[tokio::test(start_paused = true)]
async fn a_pod_waits_for_a_node_that_declares_its_feature() {
    let keelstone = |release: &str| json!({"kubeletVersion": format!("v1.37.0-keelstone.{release}")});
    for (field, value, fits) in [
        ("declaredFeatures", json!(["RestartAllContainersOnContainerExits"]), true),
        ("declaredFeatures", json!(["ExtendWebSocketsToKubelet"]), false),
        ("nodeInfo", keelstone("0.2.0"), true),
        ("nodeInfo", json!({"kubeletVersion": "v1.34.1"}), false),
    ] {
        let api = FakeApi::new();
        node(&api, "a", 2);
        // Of the same shape, except for the rule.
        pod(&api, "plain", "1");
        let mut containers = asks("1");
        containers[0]["restartPolicyRules"] = json!([{"action": "RestartAllContainers"}]);
        api.put("pods", json!({"metadata": {"name": "ruled", "namespace": "n"}, "spec": {"containers": containers}}));
        start(api.client(), "one");
        sleep(Duration::from_secs(5)).await;
        assert_eq!([node_of(&api, "plain"), node_of(&api, "ruled")], ["a", ""]);
        assert!(events(&api, "FailedScheduling")[0].contains("1 node(s) didn't match Pod's required features"));
        let mut changed = api.get("nodes", "", "a").unwrap();
        changed["status"][field] = value.clone();
        api.put("nodes", changed);
        sleep(Duration::from_secs(15)).await;
        assert_eq!(node_of(&api, "ruled") == "a", fits, "{value}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_keeps_its_room_while_its_volume_is_made() {
    let api = waiting_for_a_volume();
    sleep(Duration::from_secs(30)).await;
    for i in 0..10 {
        pod(&api, &format!("p{i}"), "1");
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(load(&api), BTreeMap::new());
}

#[tokio::test(start_paused = true)]
async fn a_pod_follows_the_one_that_it_wants_to_be_near() {
    let api = FakeApi::new();
    api.put(
        "nodes",
        json!({"metadata": {"name": "a", "labels": {"zone": "1"}}, "status": {"allocatable": {"pods": "110"}}}),
    );
    let term = json!({"labelSelector": {"matchLabels": {"app": "db"}}, "topologyKey": "zone"});
    let near = json!({"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}});
    api.put(
        "pods",
        json!({"metadata": {"name": "web", "namespace": "n"}, "spec": {"containers": [], "affinity": near}}),
    );
    start(api.client(), "one");
    sleep(Duration::from_secs(10)).await;
    api.put(
        "pods",
        json!({"metadata": {"name": "db", "namespace": "n", "labels": {"app": "db"}}, "spec": {"containers": []}}),
    );
    sleep(Duration::from_secs(15)).await;
    assert_eq!(node_of(&api, "web"), "a");
}

#[tokio::test(start_paused = true)]
async fn room_kept_for_a_deleted_pod_goes_to_others() {
    let api = FakeApi::new();
    node(&api, "a", 2);
    api.put(
        "pods",
        json!({"metadata": {"name": "old", "namespace": "n"}, "spec": {"nodeName": "a", "containers": asks("1")}}),
    );
    let spec = json!({"priority": 5, "preemptionPolicy": "Never", "containers": asks("2")});
    api.put(
        "pods",
        json!({"metadata": {"name": "big", "namespace": "n"}, "spec": spec, "status": {"nominatedNodeName": "a"}}),
    );
    pod(&api, "small", "1");
    start(api.client(), "one");
    sleep(Duration::from_secs(10)).await;
    assert_eq!(node_of(&api, "small"), "");
    api.remove("pods", "n", "big");
    sleep(Duration::from_secs(15)).await;
    assert_eq!(node_of(&api, "small"), "a");
}

#[tokio::test(start_paused = true)]
async fn room_freed_by_a_resize_is_used() {
    let api = FakeApi::new();
    node(&api, "a", 2);
    let has = |cpu: &str| {
        let container = json!({"name": "c", "image": "", "imageID": "", "ready": true, "restartCount": 0,
            "allocatedResources": {"cpu": cpu}});
        let spec = json!({"nodeName": "a", "containers": asks("1")});
        api.put("pods", json!({"metadata": {"name": "big", "namespace": "n"}, "spec": spec, "status": {"containerStatuses": [container]}}));
    };
    has("2");
    pod(&api, "next", "1");
    start(api.client(), "one");
    sleep(Duration::from_secs(10)).await;
    assert_eq!(node_of(&api, "next"), "");
    has("1");
    sleep(Duration::from_secs(15)).await;
    assert_eq!(node_of(&api, "next"), "a");
}
