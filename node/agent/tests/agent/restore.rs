//! After a restore of the cluster, or a new address, the node and the API agree again.

use std::sync::{
    Mutex,
    atomic::{AtomicBool, Ordering::SeqCst},
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Method, Request, Response};
use keelstone_client::{Body, Client, Transport, TransportError};
use serde_json::{Value, json};

use super::{
    Agent, AgentConfig, Arc, Duration, Env, NODE, World,
    fake::{FakeApi, Fault},
    plain,
};

/// Leads to the API of before the restore, then to the restored one. It checks the resourceVersions of writes to pods.
#[derive(Clone)]
struct Masters {
    api: Arc<Mutex<FakeApi>>,
    refuses_deletions: Arc<AtomicBool>,
    hangs_watches: Arc<AtomicBool>,
}

#[async_trait]
impl Transport for Masters {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        if request.uri().query().is_some_and(|query| query.contains("watch=")) && self.hangs_watches.load(SeqCst) {
            std::future::pending::<()>().await;
        }
        let api = self.api.lock().unwrap().clone();
        if request.method() == Method::DELETE && self.refuses_deletions.load(SeqCst) {
            api.fail_next(Method::DELETE, Fault::Unavailable);
        }
        let body: Value = serde_json::from_slice(request.body()).unwrap_or_default();
        let expected = ["preconditions", "metadata"].iter().find_map(|part| body[part]["resourceVersion"].as_str());
        let stored = api.get("pods", "default", "web").filter(|_| request.uri().path().contains("/pods/web"));
        if expected.zip(stored).is_some_and(|(expected, stored)| stored["metadata"]["resourceVersion"] != expected) {
            let status = json!({"kind": "Status", "status": "Failure", "reason": "Conflict", "code": 409});
            let body = http_body_util::Full::new(Bytes::from(status.to_string()));
            let body = http_body_util::BodyExt::map_err(body, |never| match never {});
            return Ok(Response::builder().status(409).body(Body::new(body)).unwrap());
        }
        api.send(request).await
    }
}

impl Masters {
    fn of(world: &World) -> Self {
        let api = Arc::new(Mutex::new(world.api.clone()));
        Self { api, refuses_deletions: Arc::default(), hangs_watches: Arc::default() }
    }

    async fn agent(&self, world: &World) -> Agent {
        world.agent_of(Client::new(Env::os(), self.clone())).await
    }

    /// Brings `pod` back with a low resourceVersion, in a store whose revision is ahead. Returns the API of before, whose
    /// watches are still open.
    fn restore(&self, world: &mut World, pod: Value) -> FakeApi {
        let restored = FakeApi::new();
        restored.put("pods", pod);
        while restored.revision() < world.api.revision() + 1_000 {
            restored.put("configmaps", json!({"metadata": {"name": "filler", "namespace": "default"}}));
        }
        restored.compact();
        *self.api.lock().unwrap() = restored.clone();
        std::mem::replace(&mut world.api, restored)
    }
}

fn pod(world: &World) -> Value {
    world.api.get("pods", "default", "web").unwrap()
}

async fn running_pod(world: &World) -> Value {
    world.pod("web", plain());
    world.phase("web", "Running").await;
    pod(world)
}

/// Waits until one container runs, and the API shows that one.
async fn until_reported(world: &World, image: &str) {
    let is_reported = || {
        let container = &world.status("web")["containerStatuses"][0];
        let runs = container["state"]["running"].is_object() && container["image"] == image;
        runs && json!(world.running("web")) == json!([container["containerID"]])
    };
    world.until("the API shows what runs", is_reported).await;
}

#[tokio::test]
async fn a_pod_gets_its_earlier_spec_back() {
    let mut world = World::new();
    let masters = Masters::of(&world);
    let _agent = masters.agent(&world).await;
    let saved = running_pod(&world).await;
    world.edit("pods", "default", "web", |pod| {
        pod["spec"]["containers"][0]["image"] = json!("image:2");
        pod["spec"]["ephemeralContainers"] = json!([{"name": "debug", "image": "tools"}]);
    });
    let has_changed = || world.status("web")["containerStatuses"][0]["image"] == "image:2";
    world.until("both run", || has_changed() && world.running("web").len() == 2).await;
    masters.restore(&mut world, saved).break_watches();
    until_reported(&world, "image:1").await;
}

#[tokio::test]
async fn a_deleted_pod_runs_again() {
    let mut world = World::new();
    let masters = Masters::of(&world);
    let _agent = masters.agent(&world).await;
    let saved = running_pod(&world).await;
    world.delete("web");
    world.until("the pod is gone", || world.api.all("pods").is_empty()).await;
    masters.restore(&mut world, saved).break_watches();
    until_reported(&world, "image:1").await;
}

#[tokio::test]
async fn a_deletion_that_was_undone_is_not_finished() {
    let mut world = World::new();
    let masters = Masters::of(&world);
    let _agent = masters.agent(&world).await;
    let saved = running_pod(&world).await;
    masters.refuses_deletions.store(true, SeqCst);
    world.delete("web");
    world
        .until("the pod has stopped", || world.sandboxes().is_empty() && world.status("web")["phase"] != "Running")
        .await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    let before = masters.restore(&mut world, saved);
    // The agent repeats its deletion before its informer knows of the restore.
    masters.refuses_deletions.store(false, SeqCst);
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    assert_eq!(world.status("web")["phase"], "Running");
    before.break_watches();
    until_reported(&world, "image:1").await;
}

#[tokio::test(start_paused = true)]
async fn a_status_that_was_undone_before_any_event_is_written_again() {
    let mut world = World::new();
    let masters = Masters::of(&world);
    world.pod("web", plain());
    let saved = pod(&world);
    masters.hangs_watches.store(true, SeqCst);
    let _agent = masters.agent(&world).await;
    world.phase("web", "Running").await;
    masters.restore(&mut world, saved);
    tokio::time::sleep(Duration::from_secs(20)).await;
    until_reported(&world, "image:1").await;
}

async fn agent_at(world: &World, address: &str) -> std::io::Result<Agent> {
    let runtime = Arc::new(world.hollow());
    let config = AgentConfig { address: address.into(), ..world.config() };
    Agent::start(Env::os(), config, world.api.client(), runtime).await
}

#[tokio::test]
async fn a_lost_address_is_named_and_a_new_one_is_reported() {
    let world = World::new();
    let error = agent_at(&world, "192.0.2.1").await.err().unwrap().to_string();
    assert!(error.contains("192.0.2.1:0") && error.contains("`keelstone join ... --address NEW`"), "{error}");
    for address in ["127.0.0.1", "127.0.0.2"] {
        let _agent = agent_at(&world, address).await.unwrap();
        let addresses = || world.api.get("nodes", "", NODE).unwrap_or_default()["status"]["addresses"].clone();
        world.until("the Node has the address", || addresses()[0]["address"] == address).await;
    }
}
