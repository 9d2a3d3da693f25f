//! Device plug-ins: what they offer is in the node's status, and containers get it.

use std::{path::Path, pin::Pin, sync::Mutex};

use futures::Stream;
use keelstone_agent::pod_resources_api::{self as pb, pod_resources_lister_client::PodResourcesListerClient};
use keelstone_plugin_api::device::{
    AllocateRequest, AllocateResponse, ContainerAllocateResponse, Device, DevicePluginOptions, Empty,
    ListAndWatchResponse, PreStartContainerRequest, PreStartContainerResponse, PreferredAllocationRequest,
    PreferredAllocationResponse, RegisterRequest,
    device_plugin_server::{DevicePlugin, DevicePluginServer},
    registration_client::RegistrationClient,
};
use keelstone_plugin_api::registration::{
    InfoRequest, PluginInfo, RegistrationStatus, RegistrationStatusResponse,
    registration_server::{Registration, RegistrationServer},
};
use prost::Message;
use serde_json::{Value, json};
use tokio::{
    io::AsyncWriteExt,
    net::{UnixListener, UnixStream},
    sync::Notify,
};
use tonic::{
    Request, Response, Status,
    transport::{Channel, Endpoint, Server},
};

use super::{Arc, NODE, World, drivers::agent, odd_runtime::Odd};

const RESOURCE: &str = "example.com/gpu";

/// Two devices, of which one is broken.
#[derive(Clone, Default)]
struct Plugin {
    allocated: Arc<Mutex<Vec<Vec<String>>>>,
    prepared: Arc<Mutex<Vec<Vec<String>>>>,
    /// Breaks the other one too, and then ends the plug-in's list.
    breaks: Arc<Notify>,
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl DevicePlugin for Plugin {
    type ListAndWatchStream = Pin<Box<dyn Stream<Item = Result<ListAndWatchResponse, Status>> + Send>>;

    async fn get_device_plugin_options(&self, _: Request<Empty>) -> Answer<DevicePluginOptions> {
        Ok(Response::new(DevicePluginOptions { pre_start_required: true, ..DevicePluginOptions::default() }))
    }

    async fn list_and_watch(&self, _: Request<Empty>) -> Answer<Self::ListAndWatchStream> {
        let device = |id: &str, health: &str| Device { id: id.into(), health: health.into() };
        let list = move |of_b| ListAndWatchResponse { devices: vec![device("a", "Unhealthy"), device("b", of_b)] };
        let breaks = self.breaks.clone();
        let told = async_stream::stream! {
            yield Ok(list("Healthy"));
            breaks.notified().await;
            yield Ok(list("Unhealthy"));
        };
        Ok(Response::new(Box::pin(told)))
    }

    async fn get_preferred_allocation(
        &self,
        _: Request<PreferredAllocationRequest>,
    ) -> Answer<PreferredAllocationResponse> {
        Err(Status::unimplemented("it prefers none"))
    }

    async fn allocate(&self, request: Request<AllocateRequest>) -> Answer<AllocateResponse> {
        let ids = request.into_inner().container_requests.remove(0).devices_ids;
        self.allocated.lock().unwrap().push(ids.clone());
        let envs = [("GPU".to_owned(), ids.join(","))].into();
        let one = ContainerAllocateResponse { envs, ..ContainerAllocateResponse::default() };
        Ok(Response::new(AllocateResponse { container_responses: vec![one] }))
    }

    async fn pre_start_container(
        &self,
        request: Request<PreStartContainerRequest>,
    ) -> Answer<PreStartContainerResponse> {
        self.prepared.lock().unwrap().push(request.into_inner().devices_ids);
        Ok(Response::new(PreStartContainerResponse {}))
    }
}

#[tonic::async_trait]
impl Registration for Plugin {
    async fn get_info(&self, _: Request<InfoRequest>) -> Answer<PluginInfo> {
        let (r#type, name, supported_versions) = ("DevicePlugin".into(), RESOURCE.into(), vec!["v1beta1".into()]);
        Ok(Response::new(PluginInfo { r#type, name, endpoint: String::new(), supported_versions }))
    }

    async fn notify_registration_status(&self, _: Request<RegistrationStatus>) -> Answer<RegistrationStatusResponse> {
        Ok(Response::new(RegistrationStatusResponse {}))
    }
}

impl Plugin {
    fn serve(socket: &Path) -> Self {
        let (plugin, listener) = (Self::default(), UnixListener::bind(socket).unwrap());
        let incoming = async_stream::stream! {
            loop {
                yield listener.accept().await.map(|(stream, _)| stream);
            }
        };
        let server = Server::builder().add_service(DevicePluginServer::new(plugin.clone()));
        tokio::spawn(server.add_service(RegistrationServer::new(plugin.clone())).serve_with_incoming(incoming));
        plugin
    }
}

fn register(version: &str) -> RegisterRequest {
    RegisterRequest {
        version: version.into(),
        endpoint: "gpu.sock".into(),
        resource_name: RESOURCE.into(),
        options: None,
    }
}

fn offered(world: &World) -> Value {
    world.api.get("nodes", "", NODE).unwrap_or_default()["status"]["allocatable"][RESOURCE].clone()
}

async fn dial(socket: &Path) -> Channel {
    let socket = socket.to_owned();
    let connect = tower::service_fn(move |_| {
        let socket = socket.clone();
        async move { UnixStream::connect(socket).await.map(hyper_util::rt::TokioIo::new) }
    });
    Endpoint::from_static("http://localhost").connect_with_connector(connect).await.unwrap()
}

/// A client of the socket `pod-resources`.
pub async fn lister(world: &World) -> PodResourcesListerClient<Channel> {
    PodResourcesListerClient::new(dial(&world.dir.path().join("kubelet/pod-resources/kubelet.sock")).await)
}

#[tokio::test]
async fn a_device_is_offered_and_given_to_one_pod_at_a_time() {
    let world = World::new();
    let mut runtime = Odd::new(world.hollow());
    runtime.files = true;
    let specs = runtime.specs.clone();
    let _agent = world.agent_with(world.api.client(), Arc::new(runtime)).await;
    let dir = world.dir.path().join("kubelet/device-plugins");
    world.until("plug-ins can register", || dir.join("kubelet.sock").exists()).await;
    let plugin = Plugin::serve(&dir.join("gpu.sock"));
    let mut node = RegistrationClient::new(dial(&dir.join("kubelet.sock")).await);
    assert!(node.register(register("v2")).await.is_err());
    node.register(register("v1beta1")).await.unwrap();
    let status = || world.api.get("nodes", "", NODE).unwrap_or_default()["status"].clone();
    world.until("the node offers it", || status()["allocatable"][RESOURCE] == "1").await;
    assert_eq!(status()["capacity"][RESOURCE], "2");

    let pod = json!({"containers": [{"name": "main", "image": "image:1", "resources": {"limits": {RESOURCE: "1"}}}]});
    world.pod("first", pod.clone());
    world.phase("first", "Running").await;
    assert!(specs.lock().unwrap()[0].env.contains(&("GPU".to_owned(), "b".to_owned())));
    let mut lister = lister(&world).await;
    let healthy = [pb::ContainerDevices { resource_name: RESOURCE.into(), device_ids: vec!["b".into()] }];
    let pods = lister.list(pb::ListPodResourcesRequest {}).await.unwrap().into_inner().pod_resources;
    assert_eq!((pods[0].name.as_str(), &pods[0].containers[0].devices[..]), ("first", &healthy[..]));
    let offered = lister.get_allocatable_resources(pb::AllocatableResourcesRequest {}).await.unwrap();
    assert_eq!(offered.into_inner().devices, healthy);
    world.pod("second", pod);
    let refused = || world.events().iter().any(|event| event.contains("1 requested, 0 available"));
    world.until("the second pod is told why it waits", refused).await;
    world.delete_within("first", 1);
    world.phase("second", "Running").await;
    assert_eq!(*plugin.allocated.lock().unwrap(), [["b"], ["b"]]);
    assert_eq!(*plugin.prepared.lock().unwrap(), [["b"], ["b"]], "it has asked for that only at its own socket");

    let shows = |health: &str| {
        let expected = json!([{"name": RESOURCE, "resources": [{"resourceID": "b", "health": health}]}]);
        world.status("second")["containerStatuses"][0]["allocatedResourcesStatus"] == expected
    };
    assert!(shows("Healthy"));
    plugin.breaks.notify_one();
    world.until("the pod shows that its device is broken", || shows("Unhealthy")).await;
    world.until("the plug-in is gone", || status()["capacity"][RESOURCE] == "0").await;
    assert!(shows("Unhealthy"));
}

/// As grpc-go calls when it is given a bare path, which tonic cannot be made to do.
#[tokio::test]
async fn a_plug_in_registers_that_names_the_sockets_path_as_authority() {
    let world = World::new();
    let _agent = agent(&world).await;
    let dir = world.dir.path().join("kubelet/device-plugins");
    world.until("plug-ins can register", || dir.join("kubelet.sock").exists()).await;
    Plugin::serve(&dir.join("gpu.sock"));
    let sized = |first: u8, bytes: &[u8]| [&[first, u8::try_from(bytes.len()).unwrap()], bytes].concat();
    let frame = |kind: u8, flags: u8, stream: u8, body: &[u8]| {
        [&[0, 0, u8::try_from(body.len()).unwrap(), kind, flags, 0, 0, 0, stream], body].concat()
    };
    // POST, http, then :path, :authority and content-type by their numbers in HPACK's static table.
    let fields = [
        vec![0x83, 0x86],
        sized(0x45, b"/v1beta1.Registration/Register"),
        sized(0x41, b"%2Fvar%2Flib%2Fkubelet%2Fdevice-plugins%2Fkubelet.sock"),
        sized(0x5f, b"application/grpc"),
    ];
    let message = [vec![0; 3], sized(0, &register("v1beta1").encode_to_vec())].concat();
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    let call = [preface, frame(4, 0, 0, &[]), frame(1, 4, 1, &fields.concat()), frame(0, 1, 1, &message)].concat();
    let mut node = UnixStream::connect(dir.join("kubelet.sock")).await.unwrap();
    node.write_all(&call).await.unwrap();
    world.until("the node offers it", || offered(&world) == "1").await;
}

#[tokio::test]
async fn a_plug_in_comes_and_goes_by_the_folder_of_all_plug_ins() {
    let world = World::new();
    let _agent = agent(&world).await;
    let socket = world.dir.path().join("kubelet/plugins_registry/gpu.sock");
    Plugin::serve(&socket);
    world.until("the node offers it", || offered(&world) == "1").await;
    std::fs::remove_file(socket).unwrap();
    world.until("the node has none", || offered(&world) == "0").await;
}

#[tokio::test]
async fn a_new_agent_removes_the_sockets_of_plug_ins_so_that_they_register_again() {
    let world = World::new();
    let dir = world.dir.path().join("kubelet/device-plugins");
    std::fs::create_dir_all(&dir).unwrap();
    std::fs::write(dir.join("notes"), "").unwrap();
    Plugin::serve(&dir.join("gpu.sock"));
    let _agent = agent(&world).await;
    world.until("plug-ins can register", || dir.join("kubelet.sock").exists()).await;
    assert_eq!(["gpu.sock", "notes"].map(|name| dir.join(name).exists()), [false, true]);
}
