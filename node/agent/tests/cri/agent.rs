//! A whole agent over a real containerd, against an API in memory.

#[path = "../../../../apiserver/client/tests/fake/mod.rs"]
mod fake;

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use fake::FakeApi;
use keelstone_agent::{
    Agent, AgentClock, AgentConfig, Capacity, NodeOptions, Settings, containerd::BUSYBOX_IMAGE, runtime::Runtime,
};
use keelstone_env::Env;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::bed::{Bed, WORKER, read};

/// Longer than all that the agent itself waits for: files follow their sources within 51 s.
const WAIT: Duration = Duration::from_secs(90);

pub struct World {
    pub api: FakeApi,
    pub bed: Bed,
}

impl World {
    pub fn new() -> Option<Self> {
        Some(Self { api: FakeApi::new(), bed: Bed::new()? })
    }

    pub fn root(&self) -> PathBuf {
        self.bed.dir.path().join(WORKER)
    }

    pub fn config(&self) -> AgentConfig {
        AgentConfig {
            node_name: WORKER.into(),
            address: "127.0.0.1".into(),
            port: 0,
            labels: BTreeMap::new(),
            root_dir: self.root(),
            pod_cidr: String::new(),
            cluster_dns: Vec::new(),
            cluster_domain: "cluster.local".into(),
            capacity: Capacity { cpu_millis: 9000, memory_bytes: 1 << 33, ephemeral_storage_bytes: 1 << 33, pods: 20 },
            status_period: Duration::from_secs(10),
            lease_renew_period: Duration::from_secs(10),
            lease_duration_s: 40,
            server_tls: None,
            clock: AgentClock { observe_every: Duration::from_millis(100) },
            settings: Settings { plugin_dir: self.root().join("kubelet"), ..Settings::default() },
        }
    }

    pub async fn agent(&self) -> Agent {
        self.agent_with(self.config(), NodeOptions::default()).await
    }

    pub async fn agent_with(&self, config: AgentConfig, options: NodeOptions) -> Agent {
        let runtime: Arc<dyn Runtime> = Arc::new(self.bed.fresh_runtime());
        Agent::start_with(Env::os(), config, options, self.api.client(), runtime).await.unwrap()
    }

    pub fn pod(&self, name: &str, mut spec: Value) {
        spec["nodeName"] = json!(WORKER);
        self.api.put("pods", json!({"metadata": {"name": name, "namespace": "default"}, "spec": spec}));
    }

    pub fn status(&self, name: &str) -> Value {
        self.api.get("pods", "default", name).map(|p| p["status"].clone()).unwrap_or_default()
    }

    pub fn container(&self, name: &str) -> Value {
        self.status(name)["containerStatuses"][0].clone()
    }

    pub async fn until(&self, what: &str, holds: impl Fn() -> bool) {
        let held = keelstone_env::eventually(WAIT, Duration::from_millis(50), || std::future::ready(holds())).await;
        assert!(held, "not so: {what}\npods: {:#?}\nevents: {:#?}", self.api.all("pods"), self.events());
    }

    pub async fn phase(&self, name: &str, phase: &str) {
        self.until(&format!("{name} is {phase}"), || self.status(name)["phase"] == phase).await;
    }

    pub fn events(&self) -> Vec<String> {
        let text = |e: &Value, field: &str| e[field].as_str().unwrap_or_default().to_owned();
        self.api.all("events").iter().map(|e| format!("{}: {}", text(e, "reason"), text(e, "message"))).collect()
    }

    pub async fn delete(&self, name: &str) {
        let mut pod = self.api.get("pods", "default", name).unwrap();
        pod["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        pod["metadata"]["deletionGracePeriodSeconds"] = json!(1);
        self.api.put("pods", pod);
        self.until("gone", || self.api.get("pods", "default", name).is_none()).await;
    }

    /// The output so far of the first run of a pod's container, as its log file has it.
    pub fn log_of(&self, name: &str) -> String {
        let folders = std::fs::read_dir(self.root().join("logs")).into_iter().flatten().flatten().map(|e| e.path());
        let own = |path: &PathBuf| path.display().to_string().contains(&format!("default_{name}_"));
        folders.filter(own).map(|path| std::fs::read_to_string(path.join("main/0.log")).unwrap_or_default()).collect()
    }

    /// Mount points in the agent's folder.
    fn mounts(&self) -> Vec<String> {
        let root = self.root().display().to_string();
        let table = read("/proc/self/mounts".as_ref());
        let points = table.lines().filter_map(|l| Some(l.split(' ').nth(1)?.to_owned()));
        points.filter(|p| p.starts_with(&root)).collect()
    }
}

pub fn shell(text: &str) -> Value {
    json!({"name": "main", "image": BUSYBOX_IMAGE, "command": ["/bin/sh", "-c", text]})
}

pub fn with(mut object: Value, extra: Value) -> Value {
    object.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    object
}

pub async fn log(agent: &Agent, pod: &str, query: &str) -> String {
    get(agent, &format!("/containerLogs/default/{pod}/main{query}")).await
}

pub async fn get(agent: &Agent, path: &str) -> String {
    let mut io = tokio::net::TcpStream::connect(("127.0.0.1", agent.port())).await.unwrap();
    let request = format!("GET {path} HTTP/1.0\r\n\r\n");
    io.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    io.read_to_string(&mut answer).await.unwrap();
    answer.split_once("\r\n\r\n").unwrap().1.to_owned()
}

#[tokio::test]
async fn a_pod_that_succeeds_at_its_second_run_is_shown_so() {
    let Some(world) = World::new() else { return };
    let agent = world.agent().await;
    let text = "if [ -e /data/ran ]; then echo second run; exit 0; fi; touch /data/ran; seq 5; \
                printf 'disk full' > /dev/termination-log; exit 3";
    let container = with(shell(text), json!({"volumeMounts": [{"name": "data", "mountPath": "/data"}]}));
    let volumes = json!([{"name": "data", "emptyDir": {}}]);
    world.pod("job", json!({"restartPolicy": "OnFailure", "containers": [container], "volumes": volumes}));
    world.phase("job", "Succeeded").await;
    let shown = world.container("job");
    assert_eq!(shown["state"]["terminated"]["exitCode"], 0, "{shown}");
    assert_eq!(shown["lastState"]["terminated"]["exitCode"], 3, "{shown}");
    assert_eq!(shown["lastState"]["terminated"]["message"], "disk full", "{shown}");
    assert_eq!(shown["restartCount"], 1);
    assert_eq!(log(&agent, "job", "").await, "second run\n");
    assert_eq!(log(&agent, "job", "?previous=true").await, "1\n2\n3\n4\n5\n");
}

#[tokio::test]
async fn last_words_and_failed_probes_are_told() {
    let Some(world) = World::new() else { return };
    let _agent = world.agent().await;
    let falls_back = json!({"terminationMessagePolicy": "FallbackToLogsOnError"});
    let pods = [("log", "echo out of memory; exit 4", "out of memory\n"), ("well", "echo out of memory", "")];
    for (name, text, _) in pods {
        let container = with(shell(text), falls_back.clone());
        world.pod(name, json!({"restartPolicy": "Never", "containers": [container]}));
    }
    let probe = |command: Value, extra: Value| with(json!({"exec": {"command": command}, "periodSeconds": 1}), extra);
    let slow = probe(json!(["sleep", "20"]), json!({"timeoutSeconds": 1, "failureThreshold": 1}));
    let unready = probe(json!(["sh", "-c", "echo not yet; exit 1"]), json!({"failureThreshold": 1}));
    let container = with(
        shell("trap 'exit 0' TERM; while :; do sleep 0.1; done"),
        json!({"livenessProbe": slow, "readinessProbe": unready}),
    );
    world.pod("probed", json!({"terminationGracePeriodSeconds": 1, "containers": [container]}));
    for (name, _, said) in pods {
        world.until(name, || !world.container(name)["state"]["terminated"].is_null()).await;
        let message = world.container(name)["state"]["terminated"]["message"].clone();
        assert_eq!(message.as_str().unwrap_or_default(), said);
    }
    world.until("restarted", || world.container("probed")["restartCount"].as_i64() > Some(0)).await;
    let events = world.events();
    for told in [
        "Unhealthy: Liveness probe failed: command timed out: \"sleep 20\" timed out after 1s",
        "Unhealthy: Readiness probe failed: not yet\n",
        "Killing: Container main failed liveness probe, will be restarted",
    ] {
        assert!(events.iter().any(|e| e == told), "{told} not in {events:#?}");
    }
}

#[tokio::test]
async fn files_from_the_api_lie_in_memory_and_follow_their_sources() {
    let Some(world) = World::new() else { return };
    let agent = world.agent().await;
    let secret = |text: &str| json!({"metadata": {"name": "keys", "namespace": "default"}, "data": {"key": text}});
    world.api.put("secrets", secret("b25l"));
    let mount = |name: &str, path: &str, extra: Value| with(json!({"name": name, "mountPath": path}), extra);
    let text = "ls -lL /keys; id; grep -E ' /(keys|memory|part) ' /proc/mounts; umask; cat /part; touch /memory/x; \
                ls -ld /memory; cat /fields; old=; while :; do new=$(cat /keys/key); [ \"$new\" = \"$old\" ] || echo key $new; \
                old=$new; sleep 0.1; done";
    let container = with(
        shell(text),
        json!({
            "volumeMounts": [
                mount("keys", "/keys", json!({})),
                mount("keys", "/part", json!({"subPath": "key"})),
                mount("fields", "/fields", json!({"subPath": "labels"})),
                mount("memory", "/memory", json!({})),
            ],
            "securityContext": {"runAsUser": 1000},
        }),
    );
    let volumes = json!([
        {"name": "keys", "secret": {"secretName": "keys", "defaultMode": 0o400}},
        {"name": "memory", "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}},
        {"name": "fields", "downwardAPI": {"items": [{"path": "labels", "fieldRef": {"fieldPath": "metadata.name"}}]}},
    ]);
    world.pod("reader", json!({"securityContext": {"fsGroup": 2000}, "containers": [container], "volumes": volumes}));
    world.phase("reader", "Running").await;
    let root = world.root();
    let line = |text: &'static str| {
        let logs = root.join("logs");
        move || {
            let dirs = std::fs::read_dir(&logs).into_iter().flatten().flatten();
            dirs.map(|d| d.path().join("main/0.log")).filter(|p| p.exists()).any(|p| read(&p).contains(text))
        }
    };
    world.until("read", line("key one")).await;
    let said = log(&agent, "reader", "").await;
    for expected in [
        "-r--r-----    1 root     2000",
        "uid=1000",
        "tmpfs /keys tmpfs ro",
        "tmpfs /memory tmpfs rw",
        "size=1024k",
        "tmpfs /part tmpfs ro",
        "0022",
        "one",
        "drwxrwsrwt",
        "reader",
    ] {
        assert!(said.contains(expected), "{expected} not in:\n{said}");
    }
    // Nobody else of the machine enters the agent's folder, and no secret is on its disk.
    let mode = std::os::unix::fs::PermissionsExt::mode(&std::fs::metadata(&root).unwrap().permissions());
    assert_eq!(mode & 0o777, 0o700);

    world.api.put("secrets", secret("dHdv"));
    world.until("refreshed", line("key two")).await;

    // An agent that was killed and starts anew takes the mounts back with the pod.
    assert!(world.mounts().len() >= 4, "{:?}", world.mounts());
    drop(agent);
    let _agent = world.agent().await;
    world.delete("reader").await;
    let lasting = ["memory", "kubelet"].map(|dir| root.join(dir).display().to_string());
    world.until("unmounted", || world.mounts().iter().all(|point| lasting.contains(point))).await;
    let left = |dir: &str| std::fs::read_dir(root.join(dir)).unwrap().count();
    assert_eq!((left("pods"), left("memory"), left("logs"), left("kubelet/pods")), (0, 0, 0, 0));
}

#[tokio::test]
async fn a_container_that_mounts_the_kubelets_pods_sees_the_volumes_of_later_pods() {
    let Some(world) = World::new() else { return };
    let _agent = world.agent().await;
    let pod = |text: &str, volume: Value| {
        let container = with(shell(text), json!({"volumeMounts": [{"name": "v", "mountPath": "/v"}]}));
        json!({"restartPolicy": "Never", "containers": [container], "volumes": [with(volume, json!({"name": "v"}))]})
    };
    let look = "until cat /v/*/volumes/kubernetes.io~empty-dir/v/file 2>/dev/null; do sleep 0.1; done";
    world.pod("handler", pod(look, json!({"hostPath": {"path": "/var/lib/kubelet/pods"}})));
    world.phase("handler", "Running").await;
    world.pod("launcher", pod("echo found > /v/new; mv /v/new /v/file", json!({"emptyDir": {}})));
    world.phase("handler", "Succeeded").await;
    assert!(world.log_of("handler").contains("found"));
}

#[tokio::test]
async fn a_sub_path_never_leads_out_of_its_volume() {
    let Some(world) = World::new() else { return };
    let _agent = world.agent().await;
    let mount = |extra: Value| with(json!({"name": "data", "mountPath": "/data"}), extra);
    let init = with(
        shell(
            "mkdir -p /data/releases/1; echo first > /data/releases/1/file; ln -s releases/1 /data/current; ln -s / /data/out",
        ),
        json!({"name": "init", "volumeMounts": [mount(json!({}))]}),
    );
    let reader = |path: &str| {
        with(shell("cat /data/file; ls /data"), json!({"volumeMounts": [mount(json!({"subPath": path}))]}))
    };
    let volumes = json!([{"name": "data", "emptyDir": {}}]);
    for (name, path) in [("inside", "current"), ("new", "a/b"), ("outside", "out/etc")] {
        let spec = json!({"restartPolicy": "Never", "initContainers": [init], "containers": [reader(path)], "volumes": volumes});
        world.pod(name, spec);
    }
    world.phase("inside", "Succeeded").await;
    world.phase("new", "Succeeded").await;
    let waiting = || world.container("outside")["state"]["waiting"].clone();
    world.until("refused", || waiting()["reason"] == "CreateContainerConfigError").await;
    let said = waiting()["message"].as_str().unwrap().to_owned();
    assert!(said.contains("subPath \"out/etc\"") && said.contains("leads outside its volume"), "{said}");
}

#[tokio::test]
async fn what_only_the_runtime_refuses_names_its_cause() {
    let Some(world) = World::new() else { return };
    let _agent = world.agent().await;
    let sysctl = json!({"sysctls": [{"name": "net.ipv4.tcp_rmem", "value": "much"}]});
    world.pod("sandbox", json!({"securityContext": sysctl, "containers": [shell("true")]}));
    let volumes = json!([{"name": "v", "emptyDir": {}}]);
    let inside_proc = with(shell("true"), json!({"volumeMounts": [{"name": "v", "mountPath": "/proc/x"}]}));
    world.pod("mount", json!({"containers": [inside_proc], "volumes": volumes}));
    let user = with(shell("true"), json!({"securityContext": {"runAsNonRoot": true}}));
    world.pod("root", json!({"containers": [user]}));
    let absent = with(shell("true"), json!({"image": "keelstone.local/absent:1", "imagePullPolicy": "Never"}));
    world.pod("absent", json!({"containers": [absent]}));
    world.until("absent", || world.events().iter().any(|e| e == "Failed: Error: ErrImageNeverPull")).await;
    let odd =
        with(shell("trap 'exit 0' TERM; while :; do sleep 0.1; done"), json!({"resources": {"limits": {"cpu": "1m"}}}));
    world.pod("small", json!({"terminationGracePeriodSeconds": i64::MAX, "containers": [odd]}));
    world.phase("small", "Running").await;
    world.delete("small").await;
    for (name, reason, cause) in [
        ("sandbox", "ContainerCreating", "tcp_rmem"),
        ("root", "CreateContainerConfigError", "container has runAsNonRoot and image will run as root"),
    ] {
        let waiting = || world.container(name)["state"]["waiting"].clone();
        let told = || waiting()["reason"] == reason && waiting()["message"].as_str().is_some_and(|m| m.contains(cause));
        world.until(name, told).await;
        assert!(world.events().iter().any(|e| e.contains(cause)), "{cause} not in {:#?}", world.events());
    }
    let end = || world.container("mount")["lastState"]["terminated"].clone();
    world.until("mount", || end()["reason"] == "StartError" && end()["message"].to_string().contains("/proc")).await;
}
