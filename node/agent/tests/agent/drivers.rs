//! Tests of volumes with a fake storage driver, which mounts nothing but checks the order of the calls.

use std::{path::Path, sync::Mutex};

use keelstone_chaos_csi::{Driver, Options};
use keelstone_plugin_api::csi::{
    CapacityRange, ControllerExpandVolumeRequest, ControllerPublishVolumeRequest, CreateVolumeRequest,
    controller_server::Controller,
};
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tonic::{Code, Request};

use super::{Agent, Arc, NODE, World, fake::Fault, may_mount, odd_runtime::Odd, outage::Process};

const NAME: &str = "d.example";
const ENDPOINT: &str = "/var/lib/kubelet/plugins/d.example/csi.sock";
const UNIQUE: &str = "kubernetes.io/csi/d.example^v";
/// The attachment's name is the hash of the volume, the driver and the node.
const ATTACHMENT: &str = "csi-f1ae4edf6e18d94558151f7640d0c687da858c93064a01236bbd6a44d6190281";

/// A driver on this node, with one attached volume `v`.
struct Storage {
    driver: Driver,
    servers: Vec<JoinHandle<()>>,
}

impl Storage {
    async fn new(world: &World) -> Self {
        let driver = Driver::new(Options {
            name: NAME.into(),
            node: NODE.into(),
            folder: world.dir.path().join("volumes"),
            capacity_bytes: 1 << 30,
            volumes_max: 7,
            mounts: false,
        });
        let range = Some(CapacityRange { required_bytes: 1 << 20, limit_bytes: 0 });
        let new = CreateVolumeRequest { name: "v".into(), capacity_range: range, ..CreateVolumeRequest::default() };
        driver.create_volume(Request::new(new)).await.unwrap();
        let attach = ControllerPublishVolumeRequest {
            volume_id: "v".into(),
            node_id: NODE.into(),
            ..ControllerPublishVolumeRequest::default()
        };
        driver.controller_publish_volume(Request::new(attach)).await.unwrap();
        let mut storage = Self { driver, servers: Vec::new() };
        storage.come(world);
        storage
    }

    /// Starts the driver's processes on the node.
    fn come(&mut self, world: &World) {
        let kubelet = world.dir.path().join("kubelet");
        let (driver, socket) = (self.driver.clone(), kubelet.join("plugins/d.example/csi.sock"));
        self.servers.push(tokio::spawn(async move { driver.serve(&socket).await.unwrap() }));
        let (driver, socket) = (self.driver.clone(), kubelet.join("plugins_registry/d.example-reg.sock"));
        let said = Arc::new(Mutex::new(Vec::new()));
        self.servers
            .push(tokio::spawn(async move { driver.register(&socket, Path::new(ENDPOINT), said).await.unwrap() }));
    }

    /// The calls to the driver since the volume was created and attached.
    fn calls(&self) -> Vec<String> {
        self.driver.calls().split_off(2)
    }
}

impl Drop for Storage {
    fn drop(&mut self) {
        self.servers.iter().for_each(JoinHandle::abort);
    }
}

pub async fn agent(world: &World) -> Agent {
    let mut runtime = Odd::new(world.hollow());
    runtime.files = true;
    world.agent_with(world.api.client(), Arc::new(runtime)).await
}

/// Creates the claim `data`, bound to the volume, and the objects that the controllers would add.
fn claim(world: &World) {
    let claim = json!({
        "metadata": {"name": "data", "namespace": "default"}, "spec": {"volumeName": "pv"},
        "status": {"phase": "Bound", "capacity": {"storage": "1Mi"}},
    });
    let claim = world.api.put("persistentvolumeclaims", claim);
    world.api.put("persistentvolumes", json!({"metadata": {"name": "pv"}, "spec": {
        "capacity": {"storage": "1Mi"}, "accessModes": ["ReadWriteOnce"], "claimRef": {"uid": claim["metadata"]["uid"]},
        "csi": {"driver": NAME, "volumeHandle": "v"},
    }}));
}

/// Attaches the volume as a controller does, after the node has reported the volume as in use.
async fn attach(world: &World) {
    let in_use = || {
        let node = world.api.get("nodes", "", NODE).unwrap_or_default();
        node["status"]["volumesInUse"] == json!([UNIQUE])
    };
    world.until("the node says that it uses the volume", in_use).await;
    assert!(world.api.all("volumeattachments").is_empty());
    world.api.put(
        "volumeattachments",
        json!({
            "metadata": {"name": ATTACHMENT}, "status": {"attached": true, "attachmentMetadata": {"node": NODE}},
        }),
    );
    let mut node = world.api.get("nodes", "", NODE).unwrap();
    node["status"]["volumesAttached"] = json!([{"name": UNIQUE, "devicePath": ""}]);
    world.api.put("nodes", node);
}

fn pod() -> Value {
    json!({
        "containers": [{"name": "main", "image": "image:1", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
    })
}

#[tokio::test]
async fn a_volume_is_mounted_once_a_node_and_taken_back_with_its_last_pod() {
    let world = World::new();
    let storage = Storage::new(&world).await;
    let first = agent(&world).await;
    claim(&world);
    world.pod("a", pod());
    attach(&world).await;
    world.phase("a", "Running").await;
    world.pod("b", pod());
    world.phase("b", "Running").await;
    assert_eq!(storage.calls(), ["stage v", "publish v", "publish v"]);
    assert_eq!(storage.driver.pretended().len(), 3);
    let node = world.api.get("csinodes", "", NODE).unwrap();
    let shown = json!({"name": NAME, "nodeID": NODE, "topologyKeys": ["d.example/node"], "allocatable": {"count": 7}});
    assert_eq!(node["spec"]["drivers"], json!([shown]));
    assert_eq!(world.api.get("nodes", "", NODE).unwrap()["metadata"]["labels"]["d.example/node"], NODE);

    // One pod is deleted for good while the agent is down. The next agent still finds that pod's volume.
    drop(first);
    world.api.remove("pods", "default", "b");
    let _second = agent(&world).await;
    world.until("b's volume is taken back", || storage.calls().contains(&"unpublish v".to_owned())).await;
    world.delete_within("a", 1);
    world.until("a is gone", || world.api.get("pods", "default", "a").is_none()).await;
    world.until("nothing is left", || storage.driver.pretended().is_empty()).await;
    assert_eq!(storage.calls()[3..], ["unpublish v", "unpublish v", "unstage v"]);
    let unused = || world.api.get("nodes", "", NODE).unwrap()["status"]["volumesInUse"] == json!([]);
    world.until("the node says that it uses none", unused).await;
}

#[tokio::test]
async fn a_call_whose_end_is_not_known_is_made_again() {
    let world = World::new();
    let storage = Storage::new(&world).await;
    // The driver has staged the volume, but its answer came too late.
    storage.driver.fail("stage", Code::DeadlineExceeded);
    storage.driver.fail("publish", Code::Internal);
    let _agent = agent(&world).await;
    claim(&world);
    world.pod("a", pod());
    attach(&world).await;
    world.phase("a", "Running").await;
    assert_eq!(storage.calls(), ["stage v", "stage v", "publish v", "publish v"]);
    let said = "FailedMount: MountVolume.SetUp failed for volume \"pv\" : rpc error: code = Internal";
    assert!(world.events().iter().any(|event| event.starts_with(said)), "{:?}", world.events());
}

#[tokio::test]
async fn a_volume_is_given_to_the_pods_group_also_after_a_call_whose_end_is_not_known() {
    let world = World::new();
    let storage = Storage::new(&world).await;
    storage.driver.fail("publish", Code::Aborted);
    world.api.put(
        "csidrivers",
        json!({"metadata": {"name": NAME}, "spec": {"fsGroupPolicy": "File", "volumeLifecycleModes": ["Persistent"]}}),
    );
    let _agent = agent(&world).await;
    claim(&world);
    let mut spec = pod();
    spec["securityContext"] = json!({"fsGroup": nix::unistd::getegid().as_raw()});
    world.pod("a", spec);
    // This driver only pretends to mount.
    let uid = world.api.get("pods", "default", "a").unwrap()["metadata"]["uid"].as_str().unwrap().to_owned();
    let mount = world.dir.path().join(format!("kubelet/pods/{uid}/volumes/kubernetes.io~csi/pv/mount"));
    std::fs::create_dir_all(&mount).unwrap();
    attach(&world).await;
    world.phase("a", "Running").await;
    assert_eq!(storage.calls(), ["stage v", "publish v", "publish v"]);
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&mount.metadata().unwrap()) & 0o2070, 0o2070);
}

#[tokio::test]
async fn a_pod_that_ended_keeps_no_volume_and_one_of_its_own_ends_with_it() {
    let world = World::new();
    let storage = Storage::new(&world).await;
    world.api.put(
        "csidrivers",
        json!({"metadata": {"name": NAME}, "spec": {
            "attachRequired": false, "podInfoOnMount": true, "volumeLifecycleModes": ["Ephemeral"],
        }}),
    );
    let _agent = agent(&world).await;
    world.pod(
        "a",
        json!({
            "restartPolicy": "Never",
            "containers": [{"name": "main", "image": "image:1", "command": ["sleep", "1"],
                            "volumeMounts": [{"name": "own", "mountPath": "/own"}]}],
            "volumes": [{"name": "own", "csi": {"driver": NAME}}],
        }),
    );
    world.phase("a", "Succeeded").await;
    world.until("its volume is gone", || storage.driver.pretended().is_empty()).await;
    let calls: Vec<String> = storage.calls().iter().map(|c| c.split(" ").next().unwrap().to_owned()).collect();
    assert_eq!(calls, ["publish", "unpublish"]);
    assert!(world.api.get("pods", "default", "a").is_some());
}

#[tokio::test]
async fn a_volume_grows_in_a_running_pod_that_starts() {
    let world = World::new();
    let storage = Storage::new(&world).await;
    let larger = Some(CapacityRange { required_bytes: 2 << 20, limit_bytes: 0 });
    let larger = ControllerExpandVolumeRequest { volume_id: "v".into(), capacity_range: larger, ..Default::default() };
    storage.driver.controller_expand_volume(Request::new(larger)).await.unwrap();
    let _agent = agent(&world).await;
    claim(&world);
    world.edit("persistentvolumes", "", "pv", |volume| volume["spec"]["capacity"]["storage"] = json!("2Mi"));
    let mut claim = world.api.get("persistentvolumeclaims", "default", "data").unwrap();
    claim["status"]["allocatedResourceStatuses"] = json!({"storage": "NodeResizePending"});
    claim["status"]["conditions"] = json!([{"type": "FileSystemResizePending", "status": "True"}]);
    world.api.put("persistentvolumeclaims", claim);
    world.pod("a", pod());
    attach(&world).await;
    world.phase("a", "Running").await;
    assert_eq!(storage.calls(), ["enlarge v", "stage v", "publish v", "grow v"]);
    let status = world.api.get("persistentvolumeclaims", "default", "data").unwrap()["status"].clone();
    assert_eq!(status["capacity"]["storage"], "2Mi");
    assert_eq!((&status["conditions"], &status["allocatedResourceStatuses"]), (&json!([]), &json!({})));
}

#[tokio::test]
async fn a_new_agent_without_masters_restarts_a_container_on_its_mounted_volume() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    let storage = Storage::new(&world).await;
    let first = Process::start(&world).await;
    claim(&world);
    world.pod("a", pod());
    attach(&world).await;
    world.phase("a", "Running").await;
    let data = first.last_spec().mounts[0].clone();

    world.api.fail_all(Some(Fault::Refuse));
    first.kill();
    let second = Process::start(&world).await;
    world.crash_and_await_restart("a").await;
    assert_eq!(second.last_spec().mounts[0], data);
    assert_eq!(storage.calls(), ["stage v", "publish v"]);
}

#[tokio::test]
async fn a_driver_whose_limit_changes_is_asked_again_and_a_pod_beyond_it_fails() {
    let world = World::new();
    let _storage = Storage::new(&world).await;
    let spec = json!({"nodeAllocatableUpdatePeriodSeconds": 1, "volumeLifecycleModes": ["Persistent"]});
    world.api.put("csidrivers", json!({"metadata": {"name": NAME}, "spec": spec}));
    let _agent = agent(&world).await;
    let limit = || world.api.get("csinodes", "", NODE).unwrap_or_default()["spec"]["drivers"][0]["allocatable"].clone();
    world.until("the driver has registered", || limit()["count"] == 7).await;
    world.edit("csinodes", "", NODE, |node| node["spec"]["drivers"][0]["allocatable"]["count"] = json!(5));
    world.until("the driver was asked again", || limit()["count"] == 7).await;

    let error = json!({"message": "no more", "errorCode": Code::ResourceExhausted as i32});
    let status = json!({"attached": false, "attachError": error});
    world.api.put("volumeattachments", json!({"metadata": {"name": ATTACHMENT}, "status": status}));
    claim(&world);
    world.pod("a", pod());
    world.phase("a", "Failed").await;
    assert_eq!(world.status("a")["reason"], "VolumeAttachmentLimitExceeded");
}
