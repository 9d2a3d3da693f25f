//! The cgroups that the agent makes around the runtime's own.

use std::path::{Path, PathBuf};

use keelstone_agent::{
    cgroups::{Driver, Qos, is_unified},
    runtime::{Runtime, SandboxSpec, cri::pb},
};
use serde_json::{Value, json};

use super::{
    agent::{World, shell, with},
    bed::{Bed, WORKER},
};

fn folder(controller: &str, cgroup: &str) -> PathBuf {
    let hierarchy = if is_unified() { "" } else { controller };
    Path::new("/sys/fs/cgroup").join(hierarchy).join(cgroup.trim_start_matches('/'))
}

/// The number in a cgroup's file, which has one name in version 1 and another in version 2.
fn number(cgroup: &str, controller: &str, files: [&str; 2]) -> Option<u64> {
    let file = folder(controller, cgroup).join(files[usize::from(is_unified())]);
    std::fs::read_to_string(file).ok()?.trim().parse().ok()
}

/// With systemd the removal of a pod's cgroup ends all that runs in it. Here the kernel would refuse it, so both
/// sandboxes are stopped.
#[tokio::test]
async fn a_pods_cgroup_goes_with_its_last_sandbox() {
    let Some(bed) = Bed::new() else { return };
    let spec = bed.sandbox("twice");
    let cgroup = Driver::Cgroupfs.of_pod(&bed.containerd.cgroup_parent(), Qos::BestEffort, &spec.pod.uid);
    let mut sandboxes = Vec::new();
    for attempt in 0..2 {
        let id = bed.runtime.start_sandbox(&SandboxSpec { attempt, ..spec.clone() }).await.unwrap();
        bed.runtime.stop_sandbox(&id).await.unwrap();
        sandboxes.push(id);
    }
    for (id, stays) in sandboxes.iter().zip([true, false]) {
        bed.runtime.remove_sandbox(id).await.unwrap();
        assert_eq!(folder("memory", &cgroup).exists(), stays);
    }
}

#[tokio::test]
async fn pods_together_have_what_is_not_reserved_and_best_effort_weighs_least() {
    let Some(world) = World::new() else { return };
    let mut config = world.config();
    config.settings.reserved = vec!["cpu=1,memory=1Gi".parse().unwrap()];
    let _agent = world.agent_with(config, Default::default()).await;
    for name in ["one", "two"] {
        world.pod(name, json!({"containers": [shell("sleep 1000")]}));
        world.phase(name, "Running").await;
    }
    let of = |class| Driver::Cgroupfs.of_class(&world.bed.containerd.cgroup_parent(), class);
    let weight = |class| number(&of(class), "cpu", ["cpu.shares", "cpu.weight"]);
    let [all, least] = if is_unified() { [313, 1] } else { [8 * 1024, 2] };
    assert_eq!((weight(Qos::Guaranteed), weight(Qos::BestEffort)), (Some(all), Some(least)));
    assert_eq!(number(&of(Qos::Guaranteed), "memory", ["memory.limit_in_bytes", "memory.max"]), Some(7 << 30));
}

fn memory_limit(memory_mib: u64) -> Value {
    json!({"limits": {"memory": format!("{memory_mib}Mi")}})
}

/// Gives the only container of the pod `web` a memory limit, and returns a reader of the pod's limit in bytes.
fn resize(world: &World, memory_mib: u64) -> impl Fn() -> Option<u64> + use<> {
    let mut pod = world.api.get("pods", "default", "web").unwrap();
    pod["spec"]["containers"][0]["resources"] = memory_limit(memory_mib);
    pod["metadata"]["generation"] = 2.into();
    let (parent, uid) = (world.bed.containerd.cgroup_parent(), pod["metadata"]["uid"].as_str().unwrap());
    let cgroup = Driver::Cgroupfs.of_pod(&parent, Qos::Burstable, uid);
    world.api.put("pods", pod);
    move || number(&cgroup, "memory", ["memory.limit_in_bytes", "memory.max"])
}

#[tokio::test]
async fn a_pods_cgroup_follows_a_resize_that_restarts_its_container() {
    let Some(world) = World::new() else { return };
    let _agent = world.agent().await;
    let policy = json!([{"resourceName": "memory", "restartPolicy": "RestartContainer"}]);
    let container = with(shell("sleep 1000"), json!({"resources": memory_limit(32), "resizePolicy": policy}));
    world.pod("web", json!({"containers": [container], "terminationGracePeriodSeconds": 1}));
    world.phase("web", "Running").await;

    let limit_bytes = resize(&world, 64);
    world.until("restarted", || world.container("web")["restartCount"] == 1).await;
    assert_eq!(limit_bytes(), Some(64 << 20));
}

#[tokio::test]
async fn a_pods_cgroup_follows_a_resize_of_a_container_that_has_not_started() {
    let Some(world) = World::new() else { return };
    let _agent = world.agent().await;
    let sources = json!([{"configMapRef": {"name": "late"}}]);
    let container = with(shell("sleep 1000"), json!({"resources": memory_limit(32), "envFrom": sources}));
    world.pod("web", json!({"containers": [container], "terminationGracePeriodSeconds": 1}));
    let waiting = || world.container("web")["state"]["waiting"]["reason"] == "CreateContainerConfigError";
    world.until("waiting", waiting).await;

    let limit_bytes = resize(&world, 64);
    world.until("allocated", || world.status("web")["observedGeneration"] == 2).await;
    world.api.put("configmaps", json!({"metadata": {"name": "late", "namespace": "default"}}));
    world.phase("web", "Running").await;
    // A start that began before the resize can find the ConfigMap. Its container is then resized in place.
    world.until("resized", || limit_bytes() == Some(64 << 20)).await;
}

#[tokio::test]
async fn the_runtime_is_told_the_pods_annotations_and_size() {
    let Some(world) = World::new() else { return };
    let _agent = world.agent().await;
    let limits = json!({"resources": {"limits": {"cpu": "1", "memory": "64Mi"}}});
    let spec =
        json!({"nodeName": WORKER, "containers": [with(shell("sleep 1000"), limits)], "overhead": {"memory": "16Mi"}});
    let annotations = json!({"example.com/tuning": "high", "keelstone.io/first-user-id": "65536"});
    let metadata = json!({"name": "sized", "namespace": "default", "annotations": annotations});
    world.api.put("pods", json!({"metadata": metadata, "spec": spec}));
    world.phase("sized", "Running").await;

    let socket = world.bed.containerd.socket();
    let connect = tower::service_fn(move |_| {
        let socket = socket.clone();
        async move { tokio::net::UnixStream::connect(socket).await.map(hyper_util::rt::TokioIo::new) }
    });
    let channel = tonic::transport::Endpoint::from_static("http://localhost").connect_with_connector_lazy(connect);
    let request = pb::PodSandboxStatusRequest { pod_sandbox_id: world.bed.one("sized").await.id, verbose: true };
    let status = pb::runtime_service_client::RuntimeServiceClient::new(channel).pod_sandbox_status(request).await;
    let info: Value = serde_json::from_str(&status.unwrap().into_inner().info["info"]).unwrap();
    assert_eq!(info["config"]["annotations"], json!({"example.com/tuning": "high"}));
    let memory = |of: &str| info["config"]["linux"][of]["memory_limit_in_bytes"].as_u64();
    assert_eq!([memory("resources"), memory("overhead")], [Some(64 << 20), Some(16 << 20)]);
}
