//! A worker whose machine falls silent loses its traffic within seconds, and nothing else.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::{Node, NodeSystemInfo};
use keelstone_client::{Client, Patch, PatchOptions};
use keelstone_controllers::{
    ControllersConfig,
    load_balancer::{
        LoadBalancerConfig,
        plan::{ANNOUNCED_BY, ANNOUNCES},
    },
    node_reachability::plan::UNREACHABLE,
};
use keelstone_env::{BoxedIo, Listener, Net};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::support::World;

const NODES: [&str; 3] = ["w1", "w2", "w3"];
const WITHIN: Duration = Duration::from_secs(6);

#[derive(Clone, Copy)]
enum Port {
    Accepts,
    Refuses,
    Silent,
    /// Accepts after `round_trip_ms`, and loses this share of the packets in each direction.
    Bad {
        round_trip_ms: u64,
        loss_percent: u64,
    },
}

/// The agents' ports as the controllers' master finds them, by address.
#[derive(Default)]
struct Ports(Mutex<BTreeMap<String, Port>>, AtomicU64);

impl Ports {
    /// The same series of losses in each run.
    fn loses(&self, percent: u64) -> bool {
        BuildHasherDefault::<DefaultHasher>::default().hash_one(self.1.fetch_add(1, Relaxed)) % 100 < percent
    }
}

#[async_trait]
impl Net for Ports {
    async fn connect(&self, host: &str, _: u16) -> io::Result<BoxedIo> {
        let port = self.0.lock().unwrap().get(host).copied();
        match port.unwrap_or(Port::Accepts) {
            Port::Accepts => Ok(Box::new(tokio::io::empty())),
            Port::Refuses => Err(io::ErrorKind::ConnectionRefused.into()),
            Port::Silent => std::future::pending().await,
            Port::Bad { round_trip_ms, loss_percent } => {
                // As TCP repeats its first packet.
                let mut pause = Duration::from_secs(1);
                while self.loses(loss_percent) || self.loses(loss_percent) {
                    sleep(pause).await;
                    pause *= 2;
                }
                sleep(Duration::from_millis(round_trip_ms)).await;
                Ok(Box::new(tokio::io::empty()))
            }
        }
    }

    async fn bind(&self, _: &str) -> io::Result<Box<dyn Listener>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

fn address(node: &str) -> String {
    node.replace('w', "198.51.100.")
}

/// Three workers with a pod each. The load balancer `all` has them all and is announced by `w1`; `lone` has that of `w1`.
struct Cluster {
    world: World,
    ports: Arc<Ports>,
}

impl Cluster {
    async fn start() -> Self {
        let cluster = Self::without_controllers().await;
        cluster.start_controllers().await;
        cluster
    }

    async fn without_controllers() -> Self {
        let cluster = Self { world: World::start().await, ports: Arc::default() };
        for node in NODES {
            cluster.world.node(node).await;
            cluster.world.patch("nodes", "", node, json!({"metadata": {"labels": {ANNOUNCES: "true"}}})).await;
            let info = NodeSystemInfo { kubelet_version: "v1.37.0-keelstone.0".into(), ..NodeSystemInfo::default() };
            let status = json!({"addresses": [{"type": "InternalIP", "address": address(node)}],
                "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}}, "nodeInfo": info});
            cluster.patch_status(node, status).await;
        }
        sleep(Duration::from_secs(11)).await;
        cluster
    }

    async fn start_controllers(&self) {
        let world = &self.world;
        let load_balancer = LoadBalancerConfig { ranges: vec!["192.0.2.0/31".parse().unwrap()], class: None };
        let config = ControllersConfig { load_balancer, ..ControllersConfig::default() };
        world.controllers_with(config, &world.client.env().with_net(self.ports.clone()), Client::clone);
        sleep(Duration::from_secs(1)).await;
        for node in NODES {
            let metadata = json!({"name": node, "namespace": "default", "labels": {"app": "a", "on": node}});
            let spec = json!({"nodeName": node, "containers": [{"name": "c", "image": "i"}]});
            world.create("pods", json!({"metadata": metadata, "spec": spec})).await.unwrap();
        }
        for (name, kind, selector) in
            [("all", "LoadBalancer", json!({"app": "a"})), ("lone", "ClusterIP", json!({"on": "w1"}))]
        {
            let spec = json!({"type": kind, "selector": selector, "ports": [{"port": 80}]});
            world
                .create("services", json!({"metadata": {"name": name, "namespace": "default"}, "spec": spec}))
                .await
                .unwrap();
        }
        sleep(Duration::from_secs(2)).await;
    }

    async fn patch_status(&self, node: &str, status: Value) {
        let patch = Patch::Strategic(json!({"status": status}));
        self.world.client.resource::<Node>().patch_status(node, &patch, &PatchOptions::default()).await.unwrap();
    }

    fn set(&self, node: &str, port: Port) {
        self.ports.0.lock().unwrap().insert(address(node), port);
    }

    /// The nodes of a Service's ready endpoints, on which its slice and its Endpoints must agree.
    async fn serving(&self, service: &str) -> Vec<String> {
        let nodes = |all: Vec<&Value>| {
            let mut nodes: Vec<_> = all.iter().map(|one| one["nodeName"].as_str().unwrap().to_owned()).collect();
            nodes.sort();
            nodes
        };
        let slices = self.world.list("endpointslices", "default").await;
        let own = slices.iter().filter(|slice| slice["metadata"]["labels"]["kubernetes.io/service-name"] == service);
        let endpoints = own.flat_map(|slice| slice["endpoints"].as_array().into_iter().flatten());
        let in_slices = nodes(endpoints.filter(|endpoint| endpoint["conditions"]["ready"] == true).collect());
        let object = self.world.get("endpoints", "default", service).await.unwrap();
        assert_eq!(in_slices, nodes(object["subsets"][0]["addresses"].as_array().into_iter().flatten().collect()));
        in_slices
    }

    async fn announcer(&self) -> Value {
        self.world.get("services", "default", "all").await.unwrap()["metadata"]["annotations"][ANNOUNCED_BY].take()
    }

    async fn condition(&self, node: &str, kind: &str) -> Option<Value> {
        let node = self.world.get("nodes", "", node).await.unwrap();
        node["status"]["conditions"].as_array().unwrap().iter().find(|condition| condition["type"] == kind).cloned()
    }

    /// Checks for 35 s, which is less than the grace period, that no node is called unreachable.
    async fn stays_whole(&self) {
        for _ in 0..35 {
            sleep(Duration::from_secs(1)).await;
            for node in NODES {
                assert_eq!(self.condition(node, UNREACHABLE).await, None);
            }
        }
        assert_eq!(self.serving("all").await, NODES);
        assert_eq!(self.announcer().await, "w1");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_worker_loses_its_traffic_and_gets_it_back() {
    let cluster = Cluster::start().await;
    assert_eq!(cluster.serving("all").await, NODES);
    assert_eq!(cluster.announcer().await, "w1");
    let pods = cluster.world.list("pods", "default").await;
    cluster.world.kill_node("w1");
    cluster.set("w1", Port::Silent);
    sleep(WITHIN).await;
    assert_eq!(cluster.serving("all").await, ["w2", "w3"]);
    assert_eq!(cluster.serving("lone").await, ["w1"], "the last endpoint stays");
    assert_eq!(cluster.announcer().await, "w2");
    assert_eq!(cluster.world.list("pods", "default").await, pods, "no pod is written");
    assert_eq!(cluster.condition("w1", "Ready").await.unwrap()["status"], "True");
    assert_eq!(cluster.world.get("nodes", "", "w1").await.unwrap()["spec"]["taints"], Value::Null);

    cluster.set("w1", Port::Accepts);
    sleep(Duration::from_secs(4)).await;
    assert_eq!(cluster.serving("all").await, NODES);
    assert_eq!(cluster.condition("w1", UNREACHABLE).await, None);
    assert_eq!(cluster.announcer().await, "w2", "the address stays where it is");
}

#[tokio::test(start_paused = true)]
async fn the_condition_does_not_put_off_not_ready() {
    let cluster = Cluster::start().await;
    // Both stop reporting at once, but only `w1` falls silent, and late.
    cluster.world.kill_node("w1");
    cluster.world.kill_node("w2");
    sleep(Duration::from_secs(20)).await;
    cluster.set("w1", Port::Silent);
    let is_ready = async |node| cluster.condition(node, "Ready").await.unwrap()["status"] == "True";
    cluster.world.until("w2 is not ready", || async { !is_ready("w2").await }).await;
    let since = Instant::now();
    cluster.world.until("w1 is not ready", || async { !is_ready("w1").await }).await;
    assert!(since.elapsed() < Duration::from_secs(1), "{:?}", since.elapsed());
    assert!(cluster.condition("w1", UNREACHABLE).await.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_worker_whose_agent_is_away_keeps_its_traffic() {
    let cluster = Cluster::start().await;
    cluster.world.kill_node("w1");
    cluster.set("w1", Port::Refuses);
    cluster.stays_whole().await;
}

#[tokio::test(start_paused = true)]
async fn a_worker_behind_a_firewall_keeps_its_traffic_while_its_agent_restarts() {
    let cluster = Cluster::without_controllers().await;
    cluster.set("w1", Port::Silent);
    cluster.start_controllers().await;
    cluster.world.kill_node("w1");
    cluster.stays_whole().await;
}

#[tokio::test(start_paused = true)]
async fn a_worker_on_a_bad_link_keeps_its_traffic_until_it_dies() {
    for (round_trip_ms, loss_percent) in [(1_400, 0), (2_200, 0), (0, 30), (600, 30)] {
        let cluster = Cluster::start().await;
        // No heartbeat makes up for a dial.
        cluster.world.kill_node("w1");
        cluster.set("w1", Port::Bad { round_trip_ms, loss_percent });
        cluster.stays_whole().await;
        cluster.set("w1", Port::Silent);
        sleep(WITHIN + Duration::from_millis(round_trip_ms)).await;
        assert_eq!(cluster.serving("all").await, ["w2", "w3"], "{round_trip_ms} ms, {loss_percent} %");
    }
}

#[tokio::test(start_paused = true)]
async fn a_master_that_reaches_no_worker_changes_nothing() {
    let cluster = Cluster::start().await;
    NODES.iter().for_each(|node| cluster.set(node, Port::Silent));
    cluster.stays_whole().await;
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_keeps_a_condition_until_the_node_reports() {
    let cluster = Cluster::without_controllers().await;
    let reported = cluster.condition("w1", "Ready").await.unwrap()["lastHeartbeatTime"].take();
    // `w2` has reported since it got the condition.
    for (node, reported) in [("w1", reported), ("w2", json!("2020-01-01T00:00:00Z"))] {
        cluster.world.kill_node(node);
        cluster.set(node, Port::Silent);
        let condition = json!({"type": UNREACHABLE, "status": "True", "lastHeartbeatTime": reported});
        cluster.patch_status(node, json!({"conditions": [condition]})).await;
    }
    cluster.world.revive_node("w2");
    cluster.start_controllers().await;
    assert_eq!(cluster.condition("w2", UNREACHABLE).await, None);
    sleep(WITHIN).await;
    assert!(cluster.condition("w1", UNREACHABLE).await.is_some());
    cluster.world.revive_node("w1");
    sleep(Duration::from_secs(11)).await;
    assert_eq!(cluster.condition("w1", UNREACHABLE).await, None);
    assert_eq!(cluster.serving("all").await, NODES);
}
