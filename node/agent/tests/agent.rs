//! A whole agent over the hollow runtime, against an API in memory.
#![allow(clippy::disallowed_methods)] // how long real pods take to end, and files of static pods

#[path = "agent/admission.rs"]
mod admission;
#[path = "agent/claims.rs"]
mod claims;
#[path = "agent/cloud.rs"]
mod cloud;
#[path = "agent/devices.rs"]
mod devices;
#[path = "agent/disks.rs"]
mod disks;
#[path = "agent/drivers.rs"]
mod drivers;
#[path = "agent/dropped.rs"]
mod dropped;
#[path = "../../../apiserver/client/tests/fake/mod.rs"]
mod fake;
#[path = "agent/guards.rs"]
mod guards;
#[path = "agent/heartbeat.rs"]
mod heartbeat;
#[path = "agent/kubelet_dir.rs"]
mod kubelet_dir;
#[path = "agent/life.rs"]
mod life;
#[path = "agent/local.rs"]
mod local;
#[path = "agent/odd_runtime.rs"]
mod odd_runtime;
#[path = "agent/outage.rs"]
mod outage;
#[path = "agent/policies.rs"]
mod policies;
#[path = "agent/reasons.rs"]
mod reasons;
#[path = "agent/restore.rs"]
mod restore;
#[path = "agent/server.rs"]
mod server;
#[path = "agent/shutdown.rs"]
mod shutdown;
#[path = "agent/status.rs"]
mod status;
#[path = "agent/threads.rs"]
mod threads;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use fake::FakeApi;
use http::{Request, Response};
use keelstone_agent::{
    Agent, AgentClock, AgentConfig, Capacity, Settings,
    runtime::{HollowMachine, HollowRuntime, Runtime, SandboxState},
};
use keelstone_client::{Body, Client, Transport, TransportError};
use keelstone_env::Env;
use serde_json::{Value, json};
use tempfile::TempDir;

const NODE: &str = "n1";
const WAIT: Duration = Duration::from_secs(20);

struct World {
    api: FakeApi,
    machine: HollowMachine,
    dir: TempDir,
}

impl World {
    fn new() -> Self {
        Self { api: FakeApi::new(), machine: HollowMachine::default(), dir: TempDir::new().unwrap() }
    }

    async fn agent(&self) -> Agent {
        self.agent_of(self.api.client()).await
    }

    fn hollow(&self) -> HollowRuntime {
        HollowRuntime::new(Env::os(), self.machine.clone(), "10.88.1")
    }

    async fn agent_of(&self, client: Client) -> Agent {
        self.agent_with(client, Arc::new(self.hollow())).await
    }

    async fn agent_with(&self, client: Client, runtime: Arc<dyn Runtime>) -> Agent {
        Agent::start(Env::os(), self.config(), client, runtime).await.unwrap()
    }

    fn config(&self) -> AgentConfig {
        let folder = self.dir.path().join("static");
        AgentConfig {
            node_name: NODE.into(),
            address: "127.0.0.1".into(),
            port: 0,
            labels: BTreeMap::from([("zone".to_owned(), "a".to_owned())]),
            root_dir: self.dir.path().to_owned(),
            pod_cidr: "10.88.1.0/24".into(),
            cluster_dns: Vec::new(),
            cluster_domain: "cluster.local".into(),
            capacity: Capacity { cpu_millis: 2000, memory_bytes: 1 << 30, ephemeral_storage_bytes: 1 << 30, pods: 20 },
            status_period: Duration::from_secs(1),
            lease_renew_period: Duration::from_millis(200),
            lease_duration_s: 40,
            server_tls: None,
            clock: AgentClock { observe_every: Duration::from_millis(50) },
            settings: Settings {
                static_pods: folder.exists().then_some(folder),
                plugin_dir: self.dir.path().join("kubelet"),
                ..Settings::default()
            },
        }
    }

    fn pod(&self, name: &str, spec: Value) {
        let mut spec = spec;
        spec["nodeName"] = json!(NODE);
        self.api.put("pods", json!({"metadata": {"name": name, "namespace": "default"}, "spec": spec}));
    }

    /// Asks for a graceful deletion, as the API server notes it.
    fn delete(&self, name: &str) {
        self.delete_within(name, 30);
    }

    fn delete_within(&self, name: &str, grace_s: u64) {
        let mut pod = self.api.get("pods", "default", name).unwrap();
        pod["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        pod["metadata"]["deletionGracePeriodSeconds"] = json!(grace_s);
        self.api.put("pods", pod);
    }

    fn status(&self, name: &str) -> Value {
        self.api.get("pods", "default", name).map(|p| p["status"].clone()).unwrap_or_default()
    }

    fn sandboxes(&self) -> Vec<SandboxState> {
        self.machine.sandboxes(now_unix_ns())
    }

    /// The ids of a pod's running containers.
    fn running(&self, pod: &str) -> Vec<String> {
        let containers = self.sandboxes().into_iter().filter(|s| s.pod.name == pod).flat_map(|s| s.containers);
        containers.filter(|c| c.is_running()).map(|c| c.id).collect()
    }

    fn crash(&self, pod: &str) {
        self.running(pod).iter().for_each(|id| self.machine.crash(id, now_unix_ns()));
    }

    async fn crash_and_await_restart(&self, pod: &str) {
        let containers = self.running(pod).len();
        assert!(containers > 0, "{pod} does not run");
        self.crash(pod);
        self.until(&format!("{pod} is restarted"), || self.running(pod).len() == containers).await;
    }

    /// Undoes the agent's mounts, and so empties its file systems in memory, as a reboot does.
    fn unmount(&self) {
        unmount_below(self.dir.path());
    }

    async fn until(&self, what: &str, holds: impl Fn() -> bool) {
        let held = keelstone_env::eventually(WAIT, Duration::from_millis(20), || std::future::ready(holds())).await;
        assert!(held, "not so: {what}\npods: {:#?}\nsandboxes: {:#?}", self.api.all("pods"), self.sandboxes());
    }

    async fn event(&self, start: &str) {
        self.until(start, || self.events().iter().any(|event| event.starts_with(start))).await;
    }

    /// Changes an object past the API.
    fn edit(&self, resource: &str, namespace: &str, name: &str, change: impl FnOnce(&mut Value)) {
        let mut object = self.api.get(resource, namespace, name).unwrap();
        change(&mut object);
        self.api.put(resource, object);
    }

    async fn phase(&self, name: &str, phase: &str) {
        self.until(&format!("{name} is {phase}"), || self.status(name)["phase"] == phase).await;
    }

    fn events(&self) -> Vec<String> {
        let text = |e: &Value, field: &str| e[field].as_str().unwrap_or_default().to_owned();
        self.api.all("events").iter().map(|e| format!("{}: {}", text(e, "reason"), text(e, "message"))).collect()
    }
}

impl Drop for World {
    fn drop(&mut self) {
        self.unmount();
    }
}

/// The mount points at or below `dir`, the newest first.
fn mounts_below(dir: &Path) -> Vec<PathBuf> {
    let table = std::fs::read_to_string("/proc/self/mounts").unwrap();
    let points = table.lines().rev().filter_map(|line| line.split(' ').nth(1).map(PathBuf::from));
    points.filter(|point| point.starts_with(dir)).collect()
}

fn unmount_below(dir: &Path) {
    for point in mounts_below(dir) {
        // It may have gone with another one.
        let _ = nix::mount::umount2(&point, nix::mount::MntFlags::MNT_DETACH);
    }
}

fn now_unix_ns() -> i64 {
    i64::try_from(Env::os().wall_now().duration_since(std::time::UNIX_EPOCH).unwrap().as_nanos()).unwrap()
}

/// Whether this process may mount, as an agent with files has to.
fn may_mount() -> bool {
    let is_root = nix::unistd::geteuid().is_root();
    if !is_root {
        keelstone_skip::test("only root can mount");
    }
    is_root
}

fn plain() -> Value {
    json!({"containers": [{"name": "main", "image": "image:1"}]})
}

/// A pod that mounts this volume, as `v` at `/v`.
fn mounting(mut volume: Value) -> Value {
    let mut spec = plain();
    volume["name"] = json!("v");
    spec["volumes"] = json!([volume]);
    spec["containers"][0]["volumeMounts"] = json!([{"name": "v", "mountPath": "/v"}]);
    spec
}

#[tokio::test]
async fn a_pod_lives_and_goes() {
    let world = World::new();
    let _agent = world.agent().await;
    world.pod("web", plain());
    world
        .api
        .put("pods", json!({"metadata": {"name": "elsewhere", "namespace": "default"}, "spec": {"nodeName": "n2"}}));
    world.phase("web", "Running").await;
    world.until("ready", || world.status("web").to_string().contains(r#""type":"Ready""#)).await;
    let status = world.status("web");
    assert_eq!(status["podIP"], "10.88.1.2");
    assert_eq!(status["hostIP"], "127.0.0.1");
    assert_eq!(status["containerStatuses"][0]["ready"], true);
    assert!(status["containerStatuses"][0]["state"]["running"]["startedAt"].is_string());
    assert_eq!(world.sandboxes().len(), 1);

    world.delete("web");
    world.until("gone from the API", || world.api.get("pods", "default", "web").is_none()).await;
    world.until("gone from the node", || world.sandboxes().is_empty()).await;
    assert!(world.api.get("pods", "default", "elsewhere").is_some());
    world.until("events", || world.events().contains(&"Killing: Stopping container main".to_owned())).await;
    assert!(world.events().contains(&"Started: Container started".to_owned()), "{:?}", world.events());
}

#[tokio::test]
async fn the_node_and_its_lease_are_told() {
    let world = World::new();
    let _agent = world.agent().await;
    let node = || world.api.get("nodes", "", NODE).unwrap_or_default();
    world.until("node ready", || node().to_string().contains("KubeletReady")).await;
    assert_eq!(node()["metadata"]["labels"]["zone"], "a");
    assert_eq!(node()["status"]["allocatable"]["cpu"], "2");
    assert_eq!(node()["status"]["nodeInfo"]["containerRuntimeVersion"], "hollow://1");
    let renewed = || {
        let lease = world.api.get("leases", "kube-node-lease", NODE).unwrap_or_default();
        lease["spec"]["renewTime"].as_str().unwrap_or_default().to_owned()
    };
    world.until("lease", || !renewed().is_empty()).await;
    let first = renewed();
    world.until("lease renewed", || renewed() > first).await;
}

#[tokio::test]
async fn a_lease_that_is_older_than_its_node_comes_to_belong_to_it() {
    let world = World::new();
    world.api.put("leases", json!({"metadata": {"name": NODE, "namespace": "kube-node-lease"}, "spec": {}}));
    let _agent = world.agent().await;
    let metadata =
        |resource, namespace| world.api.get(resource, namespace, NODE).unwrap_or_default()["metadata"].clone();
    let owner = || metadata("leases", "kube-node-lease")["ownerReferences"][0].clone();
    world.until("the lease has an owner", || owner()["kind"] == "Node").await;
    assert_eq!(owner()["uid"], metadata("nodes", "")["uid"]);
}

#[tokio::test]
async fn an_agent_that_returns_leaves_containers_alone() {
    let world = World::new();
    let agent = world.agent().await;
    world.pod("stays", plain());
    world.pod("goes", plain());
    world.phase("stays", "Running").await;
    world.phase("goes", "Running").await;
    let before = world.sandboxes();
    drop(agent);
    // One pod is deleted for good while the agent is away: its containers are left over.
    world.api.remove("pods", "default", "goes");
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(world.sandboxes(), before);
    let _agent = world.agent().await;
    world.until("the left-over containers are ended", || world.sandboxes().len() == 1).await;
    let stays = before.iter().find(|s| s.pod.name == "stays").unwrap();
    assert_eq!(world.sandboxes(), std::slice::from_ref(stays));
    assert_eq!(world.status("stays")["containerStatuses"][0]["restartCount"], 0);
}

#[tokio::test]
async fn a_node_that_lost_its_power_starts_its_pods_again() {
    let world = World::new();
    let agent = world.agent().await;
    world.pod("web", plain());
    world.phase("web", "Running").await;
    drop(agent);
    world.machine.power_off();
    let _agent = world.agent().await;
    world.until("started again", || world.sandboxes().iter().any(|s| s.containers.len() == 1)).await;
}

#[tokio::test]
async fn jobs_end_with_their_exit_code() {
    let world = World::new();
    let _agent = world.agent().await;
    for (name, code, phase) in [("good", "0", "Succeeded"), ("bad", "3", "Failed")] {
        let container = json!({"name": "main", "image": "i", "command": ["exit", code]});
        world.pod(name, json!({"restartPolicy": "Never", "containers": [container]}));
        world.phase(name, phase).await;
        let terminated = world.status(name)["containerStatuses"][0]["state"]["terminated"].clone();
        assert_eq!(terminated["exitCode"].to_string(), code);
    }
    // The sandbox goes down, the pod stays.
    world.until("sandboxes are down", || world.sandboxes().iter().all(|s| !s.ready)).await;
    assert_eq!(world.api.all("pods").len(), 2);
}

#[tokio::test]
async fn a_pod_that_is_too_much_is_refused() {
    let world = World::new();
    let _agent = world.agent().await;
    let container = json!({"name": "main", "image": "i", "resources": {"requests": {"cpu": "3"}}});
    world.pod("big", json!({"containers": [container]}));
    world.pod("odd", mounting(json!({"flexVolume": {"driver": "d"}})));
    world.phase("big", "Failed").await;
    world.phase("odd", "Failed").await;
    assert_eq!(world.status("big")["reason"], "OutOfcpu");
    assert_eq!(world.status("odd")["message"], "Pod was rejected: this node does not implement the type of volume v");
    assert!(world.sandboxes().is_empty());
    world.until("event", || world.events().iter().any(|e| e.starts_with("UnsupportedPodSpec: "))).await;
}

#[tokio::test]
async fn a_pod_past_its_deadline_is_ended() {
    let world = World::new();
    let _agent = world.agent().await;
    let mut spec = plain();
    spec["activeDeadlineSeconds"] = json!(4);
    spec["terminationGracePeriodSeconds"] = json!(1);
    world.pod("late", spec);
    world.phase("late", "Running").await;
    world.phase("late", "Failed").await;
    assert_eq!(world.status("late")["reason"], "DeadlineExceeded");
    world.event("DeadlineExceeded: ").await;
    assert!(world.api.all("events").iter().all(|event| event["type"] == "Normal"));
    world.until("ended", || world.sandboxes().iter().all(|s| !s.ready)).await;
}

#[tokio::test]
async fn what_a_container_needs_and_is_missing_is_told() {
    let world = World::new();
    let _agent = world.agent().await;
    let env = json!([{"name": "A", "valueFrom": {"configMapKeyRef": {"name": "settings", "key": "a"}}}]);
    world.pod("needy", json!({"containers": [{"name": "main", "image": "i", "env": env}]}));
    let reason = || world.status("needy")["containerStatuses"][0]["state"]["waiting"]["reason"].clone();
    world.until("told", || reason() == "CreateContainerConfigError").await;
    let waiting = &world.status("needy")["containerStatuses"][0]["state"]["waiting"];
    assert_eq!(waiting["message"], "configmap \"settings\" not found");
    world.until("event", || world.events().contains(&"Failed: Error: configmap \"settings\" not found".into())).await;
    world.api.put("configmaps", json!({"metadata": {"name": "settings", "namespace": "default"}, "data": {"a": "1"}}));
    world.phase("needy", "Running").await;
}

#[tokio::test]
async fn a_pod_waits_for_its_runtime_class() {
    let world = World::new();
    let _agent = world.agent().await;
    world.pod("apart", json!({"containers": [{"name": "main", "image": "i"}], "runtimeClassName": "vm"}));
    let said = "FailedCreatePodSandBox: Failed to create pod sandbox: RuntimeClass \"vm\" not found";
    world.until("event", || world.events().contains(&said.into())).await;
    world.api.put("runtimeclasses", json!({"metadata": {"name": "vm"}, "handler": "kata"}));
    world.phase("apart", "Running").await;
}

/// An API server that learns late which pods are on a node: until then it forbids the node what they name.
struct Late {
    api: FakeApi,
    refusals: AtomicU32,
}

#[async_trait]
impl Transport for Late {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        let path = request.uri().path();
        let left = self.refusals.load(Ordering::SeqCst);
        if ["/configmaps/", "/secrets/"].iter().any(|kind| path.contains(kind)) && left > 0 {
            self.refusals.store(left - 1, Ordering::SeqCst);
            let said = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "Forbidden",
                              "code": 403, "message": "no relationship found between node 'n1' and this object"});
            let body =
                http_body_util::BodyExt::map_err(http_body_util::Full::new(said.to_string().into()), |e| match e {});
            return Ok(Response::builder().status(403).body(http_body_util::BodyExt::boxed_unsync(body)).unwrap());
        }
        self.api.send(request).await
    }
}

/// Counts what the API is told of pods.
struct Told {
    api: FakeApi,
    statuses: Arc<AtomicU32>,
}

#[async_trait]
impl Transport for Told {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        let path = request.uri().path();
        if path.contains("/pods/") && path.ends_with("/status") {
            self.statuses.fetch_add(1, Ordering::SeqCst);
        }
        self.api.send(request).await
    }
}

#[tokio::test]
async fn a_pod_that_starts_quickly_is_told_of_once() {
    let world = World::new();
    let statuses = Arc::<AtomicU32>::default();
    let told = Told { api: world.api.clone(), statuses: statuses.clone() };
    let _agent = world.agent_of(Client::new(Env::os(), told)).await;
    world.pod("web", plain());
    world.phase("web", "Running").await;
    // Once more if the machine is so slow that this is no quick start.
    assert!((1..=2).contains(&statuses.load(Ordering::SeqCst)));
}

#[tokio::test]
async fn what_is_forbidden_at_first_is_asked_for_again() {
    let world = World::new();
    world.api.put("configmaps", json!({"metadata": {"name": "settings", "namespace": "default"}, "data": {"a": "1"}}));
    world.api.put("secrets", json!({"metadata": {"name": "keys", "namespace": "default"}, "data": {"b": "Mg=="}}));
    let spec = json!({
        "restartPolicy": "Never",
        "containers": [{"name": "main", "image": "i", "volumeMounts": [{"name": "v", "mountPath": "/v"}],
            "env": [{"name": "A", "valueFrom": {"configMapKeyRef": {"name": "settings", "key": "a"}}}]}],
        "volumes": [{"name": "v", "secret": {"secretName": "keys"}}],
    });
    // For a moment nobody notices; for longer it is told, and the pod starts all the same.
    for (name, refusals, told) in [("quick", 3, false), ("slow", 9, true)] {
        let late = Late { api: world.api.clone(), refusals: AtomicU32::new(refusals) };
        let _agent = world.agent_of(Client::new(Env::os(), late)).await;
        world.pod(name, spec.clone());
        world.phase(name, "Running").await;
        assert_eq!(world.events().iter().any(|e| e.contains("no relationship found")), told, "{name}");
    }
}

#[tokio::test]
async fn odd_pods_disturb_no_other() {
    let world = World::new();
    let _agent = world.agent().await;
    let max = i64::MAX;
    let quantity = "9".repeat(40);
    let container = |extra: Value| {
        let mut container = json!({"name": "main", "image": "i"});
        container.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
        container
    };
    let probe = json!({"exec": {"command": []}, "initialDelaySeconds": i32::MAX, "periodSeconds": i32::MAX,
                       "failureThreshold": i32::MAX, "timeoutSeconds": i32::MAX, "terminationGracePeriodSeconds": max});
    let odd = [
        json!({"terminationGracePeriodSeconds": max, "containers": [container(json!({}))]}),
        json!({"terminationGracePeriodSeconds": -max, "activeDeadlineSeconds": max, "containers": [container(json!({}))]}),
        json!({"containers": [container(json!({"livenessProbe": probe, "startupProbe": probe, "readinessProbe": probe}))]}),
        json!({"containers": [container(json!({"resources": {"limits": {"cpu": quantity, "memory": quantity}}}))]}),
        json!({"containers": [container(json!({"resources": {"requests": {"memory": "-1"}}}))]}),
        json!({"containers": [container(json!({"lifecycle": {"preStop": {"sleep": {"seconds": max}}}}))]}),
        json!({"containers": []}),
        json!({"containers": [container(json!({})), container(json!({}))]}),
        json!({"securityContext": {"fsGroup": max, "runAsUser": -1},
               "containers": [container(json!({"volumeMounts": [{"name": "v", "mountPath": "/v"}]}))],
               "volumes": [{"name": "v", "emptyDir": {"medium": "Memory", "sizeLimit": quantity}}]}),
    ];
    for (n, spec) in odd.into_iter().enumerate() {
        world.pod(&format!("odd-{n}"), spec);
    }
    for n in 0..3 {
        world.pod(&format!("plain-{n}"), plain());
        world.phase(&format!("plain-{n}"), "Running").await;
    }
    // The one that is given for ever to end ends when it does.
    world.phase("odd-0", "Running").await;
    world.delete("odd-0");
    world.until("gone", || world.api.get("pods", "default", "odd-0").is_none()).await;
}
