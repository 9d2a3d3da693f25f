//! The parts of a pod's and a node's status that others write, wait for or scrape.

use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use keelstone_client::{Body, Client, Transport, TransportError};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Duration, Env, NODE, World, drivers, fake::FakeApi, may_mount, outage::Process, plain};

fn conditions(status: &Value, field: &str) -> Vec<Value> {
    status["conditions"].as_array().into_iter().flatten().map(|condition| condition[field].clone()).collect()
}

/// An API in which somebody opens the readiness gate of the pod `web` just before the agent's first write.
struct Overtaken {
    api: FakeApi,
    is_open: AtomicBool,
}

#[async_trait]
impl Transport for Overtaken {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        if !request.uri().path().ends_with("/pods/web/status") {
            return self.api.send(request).await;
        }
        let mut pod = self.api.get("pods", "default", "web").unwrap();
        if !self.is_open.swap(true, Ordering::SeqCst) {
            pod["status"]["conditions"] = json!([{"type": "example.com/gate", "status": "True"}]);
            pod = self.api.put("pods", pod);
        }
        let patch: Value = serde_json::from_slice(request.body()).unwrap();
        if patch["metadata"].get("resourceVersion").is_none_or(|read| *read == pod["metadata"]["resourceVersion"]) {
            return self.api.send(request).await;
        }
        let conflict = json!({"kind": "Status", "status": "Failure", "reason": "Conflict", "code": 409});
        let body = Full::from(conflict.to_string()).map_err(|never| match never {}).boxed_unsync();
        Ok(Response::builder().status(409).body(body).unwrap())
    }
}

#[tokio::test(start_paused = true)]
async fn a_condition_that_another_has_just_written_stays() {
    let world = World::new();
    let api = Overtaken { api: world.api.clone(), is_open: AtomicBool::new(false) };
    let _agent = world.agent_of(Client::new(Env::os(), api)).await;
    let mut spec = plain();
    spec["readinessGates"] = json!([{"conditionType": "example.com/gate"}]);
    world.pod("web", spec);
    world.until("all conditions hold", || conditions(&world.status("web"), "status") == ["True"; 6]).await;
    let order =
        ["example.com/gate", "PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled"];
    assert_eq!(conditions(&world.status("web"), "type"), order);
}

#[tokio::test(start_paused = true)]
async fn all_five_conditions_follow_the_generation() {
    let world = World::new();
    let _agent = world.agent().await;
    world.pod("web", plain());
    world.phase("web", "Running").await;
    world.edit("pods", "default", "web", |pod| pod["metadata"]["generation"] = json!(2));
    world.until("observed", || conditions(&world.status("web"), "observedGeneration") == [2; 5]).await;
}

#[tokio::test(start_paused = true)]
async fn a_resize_of_the_whole_pod_is_allocated_or_refused() {
    let world = World::new();
    let _agent = world.agent().await;
    let cpu = |amount: &str| json!({"requests": {"cpu": amount}, "limits": {"cpu": amount}});
    let mut spec = plain();
    spec["resources"] = cpu("1");
    world.pod("web", spec);
    world.phase("web", "Running").await;
    assert_eq!(world.status("web")["resources"], cpu("1"));
    world.edit("pods", "default", "web", |pod| pod["spec"]["resources"] = cpu("3"));
    world.event("ResizeInfeasible: Pod resize Infeasible: ").await;
    assert_eq!(world.status("web")["allocatedResources"], json!({"cpu": "1"}));
    world.edit("pods", "default", "web", |pod| pod["spec"]["resources"] = cpu("2"));
    world.event("ResizeStarted: Pod resize started: ").await;
    world.event("ResizeCompleted: Pod resize completed: ").await;
    world.until("resized", || world.status("web")["resources"] == cpu("2")).await;
    assert_eq!(world.status("web")["allocatedResources"], json!({"cpu": "2"}));
}

#[tokio::test(start_paused = true)]
async fn a_volume_shows_a_resize_at_once_but_only_if_it_is_allocated() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    let agent = Process::start(&world).await;
    let cpu = |amount: &str| json!({"requests": {"cpu": amount}});
    let mut spec = plain();
    let field = json!({"containerName": spec["containers"][0]["name"], "resource": "requests.cpu", "divisor": "1m"});
    spec["volumes"] = json!([{"name": "v", "downwardAPI": {"items": [{"path": "cpu", "resourceFieldRef": field}]}}]);
    spec["containers"][0]["volumeMounts"] = json!([{"name": "v", "mountPath": "/v"}]);
    spec["containers"][0]["resources"] = cpu("100m");
    world.pod("web", spec);
    world.phase("web", "Running").await;
    let file = agent.last_spec().mounts[0].host_path.join("cpu");
    for (asked, wait_s, shown) in [("100m", 3, "100"), ("200m", 3, "200"), ("1000", 60, "200")] {
        world.edit("pods", "default", "web", |pod| pod["spec"]["containers"][0]["resources"] = cpu(asked));
        tokio::time::sleep(Duration::from_secs(wait_s)).await;
        assert_eq!(std::fs::read_to_string(&file).unwrap(), shown, "{asked}");
    }
}

#[tokio::test]
async fn a_node_tells_of_mounts_volumes_and_ended_containers() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    let agent = drivers::agent(&world).await;
    let mut spec = plain();
    spec["volumes"] = json!([{"name": "v", "emptyDir": {}}]);
    spec["containers"][0]["volumeMounts"] = json!([{"name": "v", "mountPath": "/v", "readOnly": true}]);
    spec["initContainers"] = json!([{"name": "init", "image": "i", "command": ["exit", "0"]}]);
    world.pod("web", spec);
    world.phase("web", "Running").await;
    let mount = json!({"name": "v", "mountPath": "/v", "readOnly": true, "recursiveReadOnly": "Disabled"});
    assert_eq!(world.status("web")["containerStatuses"][0]["volumeMounts"], json!([mount]));
    world.event("Created: Container created").await;
    world.until("a node without drivers has a CSINode", || world.api.get("csinodes", "", NODE).is_some()).await;

    let mut connection = Env::os().net().connect("127.0.0.1", agent.port()).await.unwrap();
    connection.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
    let mut text = String::new();
    connection.read_to_string(&mut text).await.unwrap();
    for line in [
        r#"kubelet_terminated_containers_total{container_type="init_container",exit_code="0",reason="Completed"} 1"#,
        r#"volume_manager_total_volumes{plugin_name="kubernetes.io/empty-dir",state="actual_state_of_world"} 1"#,
    ] {
        assert!(text.contains(line), "{line} in {text}");
    }
}
