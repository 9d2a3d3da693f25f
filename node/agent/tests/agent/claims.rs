//! Claimed devices: their driver makes them ready for the first pod, and takes them back after the last one.

use std::{
    path::Path,
    sync::{Mutex, PoisonError},
};

use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use keelstone_plugin_api::{
    dra::{
        Device, NodePrepareResourceResponse, NodePrepareResourcesRequest, NodePrepareResourcesResponse,
        NodeUnprepareResourceResponse, NodeUnprepareResourcesRequest, NodeUnprepareResourcesResponse,
        dra_plugin_server::{DraPlugin, DraPluginServer},
    },
    dra_health::{
        DeviceHealth, DeviceIdentifier, HealthStatus, NodeWatchResourcesRequest, NodeWatchResourcesResponse,
        dra_resource_health_server::{DraResourceHealth, DraResourceHealthServer},
    },
    registration::{
        InfoRequest, PluginInfo, RegistrationStatus, RegistrationStatusResponse,
        registration_server::{Registration, RegistrationServer},
    },
};
use serde_json::{Value, json};
use tokio::net::UnixListener;
use tonic::{Request, Response, Status, transport::Server};

use super::{Agent, Arc, World, fake::Fault, may_mount, odd_runtime::Odd, outage::Process};

const NAME: &str = "d.example";

/// A driver with two devices a claim.
#[derive(Clone, Default)]
struct Driver(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    calls: Vec<String>,
    /// The driver cannot take any device back.
    is_stuck: bool,
    /// Leads to the agent that watches the devices' health.
    health: Option<UnboundedSender<Result<NodeWatchResourcesResponse, Status>>>,
}

type Answer<T> = Result<Response<T>, Status>;

impl Driver {
    fn calls(&self) -> Vec<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).calls.clone()
    }

    fn stick(&self, is_stuck: bool) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_stuck = is_stuck;
    }

    async fn serve(self, kubelet: &Path) {
        let incoming = |socket: &str| {
            let socket = kubelet.join(socket);
            std::fs::create_dir_all(socket.parent().unwrap()).unwrap();
            let listener = UnixListener::bind(socket).unwrap();
            async_stream::stream! {
                loop {
                    yield listener.accept().await.map(|(stream, _)| stream);
                }
            }
        };
        let (own, door) = (incoming("plugins/d.example/dra.sock"), incoming("plugins_registry/d.example-reg.sock"));
        let server = Server::builder().add_service(DraResourceHealthServer::new(self.clone()));
        tokio::spawn(server.add_service(DraPluginServer::new(self.clone())).serve_with_incoming(own));
        tokio::spawn(Server::builder().add_service(RegistrationServer::new(self)).serve_with_incoming(door));
    }
}

#[tonic::async_trait]
impl DraPlugin for Driver {
    async fn node_prepare_resources(
        &self,
        request: Request<NodePrepareResourcesRequest>,
    ) -> Answer<NodePrepareResourcesResponse> {
        let device = |request: &str| Device {
            request_names: vec![request.into()],
            pool_name: "pool".into(),
            device_name: request.into(),
            cdi_device_ids: vec![format!("{NAME}/gpu={request}")],
            share_id: None,
        };
        let prepare = |claim: keelstone_plugin_api::dra::Claim| {
            self.0.lock().unwrap().calls.push(format!("prepare {}/{}", claim.namespace, claim.name));
            let devices = vec![device("big"), device("small")];
            (claim.uid, NodePrepareResourceResponse { devices, error: String::new() })
        };
        let claims = request.into_inner().claims.into_iter().map(prepare).collect();
        Ok(Response::new(NodePrepareResourcesResponse { claims }))
    }

    async fn node_unprepare_resources(
        &self,
        request: Request<NodeUnprepareResourcesRequest>,
    ) -> Answer<NodeUnprepareResourcesResponse> {
        let unprepare = |claim: keelstone_plugin_api::dra::Claim| {
            let mut state = self.0.lock().unwrap();
            state.calls.push(format!("unprepare {}/{}", claim.namespace, claim.name));
            let error = if state.is_stuck { "it is stuck" } else { "" };
            (claim.uid, NodeUnprepareResourceResponse { error: error.into() })
        };
        let claims = request.into_inner().claims.into_iter().map(unprepare).collect();
        Ok(Response::new(NodeUnprepareResourcesResponse { claims }))
    }
}

#[tonic::async_trait]
impl DraResourceHealth for Driver {
    type NodeWatchResourcesStream = UnboundedReceiver<Result<NodeWatchResourcesResponse, Status>>;

    async fn node_watch_resources(
        &self,
        _: Request<NodeWatchResourcesRequest>,
    ) -> Answer<Self::NodeWatchResourcesStream> {
        let (sender, stream) = unbounded();
        self.0.lock().unwrap().health = Some(sender);
        Ok(Response::new(stream))
    }
}

#[tonic::async_trait]
impl Registration for Driver {
    async fn get_info(&self, _: Request<InfoRequest>) -> Answer<PluginInfo> {
        Ok(Response::new(PluginInfo {
            r#type: "DRAPlugin".into(),
            name: NAME.into(),
            endpoint: "/var/lib/kubelet/plugins/d.example/dra.sock".into(),
            supported_versions: ["v1.DRAPlugin", "v1beta1.DRAPlugin", "v1.DRAResourceHealth"].map(String::from).into(),
        }))
    }

    async fn notify_registration_status(&self, _: Request<RegistrationStatus>) -> Answer<RegistrationStatusResponse> {
        Ok(Response::new(RegistrationStatusResponse {}))
    }
}

async fn agent(world: &World) -> (Agent, Arc<Odd>) {
    let mut runtime = Odd::new(world.hollow());
    runtime.files = true;
    let runtime = Arc::new(runtime);
    (world.agent_with(world.api.client(), runtime.clone()).await, runtime)
}

/// Writes a claim as the scheduler allocates it: these pods may use its devices.
fn claim(world: &World, pods: &[&str]) {
    let uid = |pod: &&str| world.api.get("pods", "default", pod).unwrap()["metadata"]["uid"].clone();
    let users: Vec<Value> = pods.iter().map(|pod| json!({"resource": "pods", "name": pod, "uid": uid(pod)})).collect();
    let device = |request: &str| json!({"request": request, "driver": NAME, "pool": "pool", "device": request});
    let allocation = json!({"devices": {"results": [device("big"), device("small")]}});
    world.api.put(
        "resourceclaims",
        json!({
            "metadata": {"name": "shared", "namespace": "default", "uid": "claim-1"}, "spec": {},
            "status": {"allocation": allocation, "reservedFor": users},
        }),
    );
}

fn pod(wanted: Value) -> Value {
    json!({
        "containers": [{"name": "main", "image": "i", "resources": {"claims": [wanted]}}],
        "resourceClaims": [{"name": "gpu", "resourceClaimName": "shared"}],
    })
}

#[tokio::test]
async fn devices_are_made_ready_once_and_taken_back_after_the_last_pod() {
    let world = World::new();
    let driver = Driver::default();
    let (first, runtime) = agent(&world).await;
    world.pod("a", pod(json!({"name": "gpu"})));
    claim(&world, &[]);
    let told = |what: &str| world.events().iter().any(|event| event.contains(what));
    world.until("a is told why it waits", || told("FailedPrepareDynamicResources: ") && told("is not allowed")).await;
    claim(&world, &["a"]);
    world.until("a is told that the driver is missing", || told("DRA driver d.example is not registered")).await;
    driver.clone().serve(&world.dir.path().join("kubelet")).await;
    world.phase("a", "Running").await;
    world.pod("b", pod(json!({"name": "gpu", "request": "small"})));
    claim(&world, &["a", "b"]);
    world.phase("b", "Running").await;
    let given: Vec<_> = runtime.specs.lock().unwrap().iter().map(|spec| spec.cdi_devices.clone()).collect();
    assert_eq!(given, [vec!["d.example/gpu=big", "d.example/gpu=small"], vec!["d.example/gpu=small"]]);
    assert_eq!(driver.calls(), ["prepare default/shared"]);
    let of_b = keelstone_agent::pod_resources_api::GetPodResourcesRequest {
        pod_name: "b".into(),
        pod_namespace: "default".into(),
    };
    let told = super::devices::lister(&world).await.get(of_b).await.unwrap().into_inner().pod_resources.unwrap();
    let devices = told.containers[0].dynamic_resources.iter().flat_map(|claim| &claim.claim_resources);
    let devices: Vec<_> = devices.map(|d| [&d.driver_name, &d.pool_name, &d.device_name]).collect();
    assert_eq!(devices, [[NAME, "pool", "small"]]);

    // One pod is deleted for good while the agent is away; what it had is known all the same.
    drop(first);
    world.api.remove("pods", "default", "b");
    let _second = agent(&world).await;
    world.until("b is gone", || world.sandboxes().len() == 1).await;
    driver.stick(true);
    world.delete_within("a", 1);
    world.until("the driver is asked to take it back", || driver.calls().len() > 2).await;
    assert!(world.api.get("pods", "default", "a").is_some(), "its devices are in use still");
    assert_eq!(world.status("a")["phase"], "Running");
    driver.stick(false);
    world.until("a is gone", || world.api.get("pods", "default", "a").is_none()).await;
    let calls = driver.calls();
    assert!(calls[1..].iter().all(|call| call == "unprepare default/shared"), "{calls:?}");
}

#[tokio::test]
async fn a_pod_shows_the_health_of_its_devices_while_their_driver_reports_it() {
    let (world, driver) = (World::new(), Driver::default());
    let _agent = agent(&world).await;
    driver.clone().serve(&world.dir.path().join("kubelet")).await;
    world.until("the agent watches", || driver.0.lock().unwrap().health.is_some()).await;
    let reports = driver.0.lock().unwrap().health.take().unwrap();
    world.pod("a", pod(json!({"name": "gpu", "request": "small"})));
    claim(&world, &["a"]);
    let shows = |mut device: Value| {
        device["resourceID"] = "d.example/gpu=small".into();
        let expected = json!([{"name": "claim:gpu/small", "resources": [device]}]);
        world.status("a")["containerStatuses"][0]["allocatedResourcesStatus"] == expected
    };
    world.phase("a", "Running").await;
    assert!(shows(json!({"health": "Unknown"})), "{}", world.status("a"));
    let device = Some(DeviceIdentifier { pool_name: "pool".into(), device_name: "small".into() });
    let (health, message) = (HealthStatus::Unhealthy.into(), "too hot".into());
    let devices = vec![DeviceHealth { device, health, message, health_check_timeout_seconds: 3_600 }];
    reports.unbounded_send(Ok(NodeWatchResourcesResponse { devices })).unwrap();
    world.until("it is broken", || shows(json!({"health": "Unhealthy", "message": "too hot"}))).await;
    drop(reports);
    world.until("it is unknown again", || shows(json!({"health": "Unknown"}))).await;
}

#[tokio::test]
async fn a_new_agent_without_masters_restarts_a_container_with_its_devices() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    let first = Process::start(&world).await;
    Driver::default().serve(&world.dir.path().join("kubelet")).await;
    world.pod("a", pod(json!({"name": "gpu", "request": "small"})));
    claim(&world, &["a"]);
    world.phase("a", "Running").await;

    world.api.fail_all(Some(Fault::Refuse));
    first.kill();
    let second = Process::start(&world).await;
    world.crash_and_await_restart("a").await;
    assert_eq!(second.last_spec().cdi_devices, ["d.example/gpu=small"]);
}
