//! Ends of pods, and a runtime that is slow or silent.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Full};
use keelstone_agent::Agent;
use keelstone_client::{Body, Client, Transport, TransportError};
use keelstone_env::Env;
use serde_json::{Value, json};

use super::{NODE, World, fake::FakeApi, odd_runtime::Odd, plain};

fn sleeps_before_its_end(seconds: u64, grace_s: u64) -> Value {
    let hook = json!({"preStop": {"sleep": {"seconds": seconds}}});
    let containers = json!([{"name": "main", "image": "i", "lifecycle": hook}]);
    json!({"terminationGracePeriodSeconds": grace_s, "containers": containers})
}

fn gone(world: &World, name: &str) -> bool {
    world.api.get("pods", "default", name).is_none()
}

#[tokio::test]
async fn the_hook_and_the_stop_share_one_grace_period() {
    let world = World::new();
    let runtime = Arc::new(Odd::new(world.hollow()));
    let _agent = world.agent_with(world.api.client(), runtime.clone()).await;
    world.pod("web", sleeps_before_its_end(1, 30));
    world.phase("web", "Running").await;
    world.delete_within("web", 6);
    world.until("gone", || gone(&world, "web")).await;
    let stops = runtime.stops.lock().unwrap().clone();
    assert_eq!(stops.len(), 1, "{stops:?}");
    assert_eq!(stops[0].1, Duration::from_secs(5));
}

#[tokio::test]
async fn a_shorter_grace_period_interrupts_the_stop_under_way() {
    let world = World::new();
    let runtime = Arc::new(Odd { stubborn: true, ..Odd::new(world.hollow()) });
    let _agent = world.agent_with(world.api.client(), runtime.clone()).await;
    // One waits for its hook, the other for its container.
    world.pod("hook", sleeps_before_its_end(1000, 1000));
    world.pod("stop", plain());
    for name in ["hook", "stop"] {
        world.phase(name, "Running").await;
        world.delete_within(name, 1000);
    }
    world.until("the stop has begun", || !runtime.stops.lock().unwrap().is_empty()).await;
    let since = Instant::now();
    for name in ["hook", "stop"] {
        world.delete_within(name, 1);
    }
    world.until("gone", || gone(&world, "hook") && gone(&world, "stop")).await;
    assert!(since.elapsed() < Duration::from_secs(8), "{:?}", since.elapsed());
    let killing = |e: &String| e.starts_with("Killing");
    assert!(world.events().iter().any(killing));
}

#[tokio::test]
async fn a_pod_that_cannot_start_holds_nobody_up_and_ends_at_once() {
    let world = World::new();
    let runtime = Odd { absent: ["far".to_owned()].into(), ..Odd::new(world.hollow()) };
    let _agent = world.agent_with(world.api.client(), Arc::new(runtime)).await;
    let containers = json!([{"name": "near", "image": "i"}, {"name": "far", "image": "far"}]);
    world.pod("waits", json!({"containers": containers}));
    world.until("the first container runs", || world.sandboxes().iter().any(|s| s.containers.len() == 1)).await;
    world.pod("web", plain());
    world.phase("web", "Running").await;
    // The pod's progress is reported while it waits.
    let near = || world.status("waits")["containerStatuses"][1]["state"]["running"].is_object();
    world.until("the first container is told", near).await;
    world.delete("waits");
    world.until("gone", || gone(&world, "waits")).await;
    assert_eq!(world.status("web")["phase"], "Running");
}

#[tokio::test]
async fn a_silent_runtime_makes_the_node_not_ready_and_harms_nobody() {
    let world = World::new();
    let runtime = Odd::new(world.hollow());
    let silent = runtime.silent.clone();
    let _agent = world.agent_with(world.api.client(), Arc::new(runtime)).await;
    let probe = json!({"exec": {"command": ["true"]}, "periodSeconds": 1, "failureThreshold": 1});
    let container = json!({"name": "main", "image": "i", "livenessProbe": probe, "readinessProbe": probe});
    world.pod("web", json!({"containers": [container]}));
    let ready = || world.status("web")["containerStatuses"][0]["ready"] == true;
    world.until("ready", ready).await;
    let node_ready = || {
        let node = world.api.get("nodes", "", NODE).unwrap_or_default();
        let conditions = node["status"]["conditions"].as_array().cloned().unwrap_or_default();
        conditions.iter().find(|c| c["type"] == "Ready").map(|c| c["status"].clone()).unwrap_or_default()
    };
    world.until("the node is ready", || node_ready() == "True").await;
    let before = world.sandboxes();
    silent.store(true, Ordering::SeqCst);
    world.until("the node is not ready", || node_ready() == "False").await;
    tokio::time::sleep(Duration::from_millis(2500)).await;
    assert!(ready(), "a probe without an answer says nothing of the container");
    silent.store(false, Ordering::SeqCst);
    world.until("the node is ready again", || node_ready() == "True").await;
    assert_eq!(world.sandboxes(), before);
}

/// Such a container would get its `preStop` hook, and start again even if it had succeeded.
#[tokio::test]
async fn a_container_that_has_exited_is_not_stopped_for_its_probe() {
    let (world, env) = (World::new(), Env::os());
    let (runtime, mut config) = (Odd { network: true, ..Odd::new(world.hollow()) }, world.config());
    // The probe notices the exit before any poll does.
    config.clock.observe_every = Duration::from_secs(3_600);
    let stops = runtime.stops.clone();
    let _agent = Agent::start(env.clone(), config, world.api.client(), Arc::new(runtime)).await.unwrap();
    let server = env.net().bind("127.0.0.1:0").await.unwrap();
    let socket = json!({"host": "127.0.0.1", "port": server.port()});
    let probe = json!({"tcpSocket": socket, "periodSeconds": 1, "failureThreshold": 1});
    world.pod("web", json!({"containers": [{"name": "main", "image": "i", "livenessProbe": probe}]}));
    world.phase("web", "Running").await;
    world.crash("web");
    drop(server);
    world.event("Unhealthy").await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(stops.lock().unwrap().len(), 0, "{:?}", world.events());
}

/// The API as a node's own certificate sees it: a pod that does not exist is not one of the node's, so it is forbidden.
struct AsNode(FakeApi);

#[async_trait]
impl Transport for AsNode {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        let reads_pod = request.method() == Method::GET && request.uri().path().contains("/pods/");
        let response = self.0.send(request).await?;
        if !reads_pod || response.status() != 404 {
            return Ok(response);
        }
        let said =
            json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "Forbidden", "code": 403});
        let body = Full::new(said.to_string().into()).map_err(|never| match never {});
        Ok(Response::builder().status(403).body(body.boxed_unsync()).unwrap())
    }
}

#[tokio::test]
async fn a_static_pod_runs_without_the_api_and_is_mirrored() {
    let world = World::new();
    let folder = world.dir.path().join("static");
    std::fs::create_dir(&folder).unwrap();
    let file = |image: &str| {
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"},
                         "spec": {"containers": [{"name": "main", "image": image}]}});
        std::fs::write(folder.join("web.json"), pod.to_string()).unwrap();
    };
    file("one");
    std::fs::write(folder.join("broken.yaml"), "a: [").unwrap();
    world.api.fail_all(Some(super::fake::Fault::Refuse));
    let _agent = world.agent_of(Client::new(Env::os(), AsNode(world.api.clone()))).await;
    world.until("started without the API", || world.sandboxes().iter().any(|s| !s.containers.is_empty())).await;
    world.api.fail_all(None);
    let name = format!("web-{NODE}");
    world.phase(&name, "Running").await;
    // Deleting the mirror stops nothing.
    let (mirror, before) = (world.api.get("pods", "default", &name).unwrap(), world.sandboxes());
    world.delete(&name);
    let again =
        || world.api.get("pods", "default", &name).is_some_and(|p| p["metadata"]["uid"] != mirror["metadata"]["uid"]);
    world.until("a new mirror", again).await;
    world.phase(&name, "Running").await;
    assert_eq!(world.sandboxes(), before);
    // Another content is another pod; without the file there is none.
    file("two");
    let image = || world.sandboxes().iter().flat_map(|s| s.containers.clone()).map(|c| c.image).collect::<Vec<_>>();
    world.until("replaced", || image() == ["two"]).await;
    world.phase(&name, "Running").await;
    std::fs::remove_file(folder.join("web.json")).unwrap();
    world.until("gone", || world.sandboxes().is_empty() && gone(&world, &name)).await;
}

#[tokio::test]
async fn a_list_that_began_before_a_start_does_not_repeat_it() {
    let world = World::new();
    let odd = Odd { list_delay: Duration::from_millis(150), ..Odd::new(world.hollow()) };
    let _agent = world.agent_with(world.api.client(), Arc::new(odd)).await;
    let names = ["a", "b", "c", "d", "e", "f"];
    for name in names {
        world.pod(name, json!({"containers": [{"name": "app", "image": "app"}]}));
        tokio::time::sleep(Duration::from_millis(70)).await;
    }
    world.until("all pods run", || names.iter().all(|name| world.status(name)["phase"] == "Running")).await;
    assert_eq!(Vec::from_iter(world.sandboxes().iter().map(|sandbox| sandbox.containers.len())), [1; 6]);
}

#[tokio::test]
async fn probes_and_hooks_of_a_hollow_pod_succeed_without_a_connection() {
    let world = World::new();
    let _agent = world.agent().await;
    let listener = Env::os().net().bind("127.0.0.1:0").await.unwrap();
    let port = json!({"port": listener.port()});
    let container = json!({
        "name": "main", "image": "i",
        "startupProbe": {"grpc": port}, "livenessProbe": {"tcpSocket": port}, "readinessProbe": {"httpGet": port},
        "lifecycle": {"postStart": {"httpGet": port}, "preStop": {"httpGet": port}},
    });
    // On the host's network, the pod's address is that of the listener.
    world.pod("web", json!({"hostNetwork": true, "containers": [container]}));
    world.until("ready", || world.status("web")["containerStatuses"][0]["ready"] == true).await;
    world.delete("web");
    world.until("gone", || gone(&world, "web")).await;
    assert!(tokio::time::timeout(Duration::from_millis(100), listener.accept()).await.is_err());
}

/// Controllers replace a pod that has failed, so its containers must not run afterwards.
#[tokio::test]
async fn a_pod_that_is_deleted_at_any_moment_of_its_start_fails_only_when_nothing_runs() {
    let w = &World::new();
    let mut runtime = Odd::new(w.hollow());
    (runtime.start_delay, runtime.list_delay) = (Duration::from_millis(300), Duration::from_millis(100));
    let _agent = w.agent_with(w.api.client(), Arc::new(runtime)).await;
    let delete_after = |ms: u64| async move {
        let name = &format!("after-{ms}");
        w.pod(name, json!({"containers": [{"name": "c", "image": "i"}]}));
        tokio::time::sleep(Duration::from_millis(ms)).await;
        w.delete(name);
        let is_gone = || {
            assert!(w.status(name)["phase"] != "Failed" || w.running(name).is_empty(), "{name} runs");
            w.api.get("pods", "default", name).is_none()
        };
        w.until("the pod is gone", is_gone).await;
    };
    futures::future::join_all((0..1_000).step_by(50).map(delete_after)).await;
}
