//! Local volumes: folders and block devices of the node.

use std::{
    fs::{self, File, Permissions},
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::PathBuf,
};

use keelstone_programs::run;
use serde_json::{Value, json};

use super::{World, may_mount, outage::Process};

/// A loop device on a file of 8 MiB, for as long as this lives.
struct Disk {
    device: String,
    _file: tempfile::NamedTempFile,
}

impl Disk {
    fn new() -> Option<Self> {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(8 << 20).unwrap();
        let device = run("mkfs.ext4", &["-V"], "").and(run("losetup", &["-f", "--show", file.path().to_str()?], ""));
        let device = device.inspect_err(|error| keelstone_skip::test(format!("no loop device: {error}"))).ok()?;
        Some(Self { device: device.trim().to_owned(), _file: file })
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = run("losetup", &["-d", &self.device], "");
    }
}

/// Makes the claim `data` and its local volume; returns the spec of a pod that mounts it.
pub fn claim(world: &World, local: Value, read_only: bool) -> Value {
    let size = json!({"storage": "8Mi"});
    let claim = json!({"metadata": {"name": "data", "namespace": "default"}, "spec": {"volumeName": "pv"},
        "status": {"phase": "Bound", "capacity": size}});
    let uid = world.api.put("persistentvolumeclaims", claim)["metadata"]["uid"].clone();
    let metadata = json!({"name": "pv", "annotations": {"pv.beta.kubernetes.io/gid": "777"}});
    let spec = json!({"capacity": size, "claimRef": {"uid": uid}, "local": local, "mountOptions": ["noatime"]});
    world.api.put("persistentvolumes", json!({"metadata": metadata, "spec": spec}));
    json!({
        "containers": [{"name": "main", "image": "i", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data", "readOnly": read_only}}],
    })
}

pub async fn end(world: &World, pod: &str) {
    world.delete(pod);
    world.until("the pod is gone", || world.api.get("pods", "default", pod).is_none()).await;
}

fn is_mounted(disk: &Disk) -> bool {
    fs::read_to_string("/proc/self/mounts").unwrap().contains(&format!("{} ", disk.device))
}

#[tokio::test]
async fn a_folder_goes_to_the_pods_group_once_and_not_at_each_start() {
    if !may_mount() {
        return;
    }
    let (world, folder) = (World::new(), tempfile::tempdir().unwrap());
    let agent = Process::start(&world).await;
    let key = folder.path().join("key");
    File::create(&key).unwrap();
    let mut spec = claim(&world, json!({"path": folder.path()}), false);
    spec["securityContext"] = json!({"fsGroup": 1234});
    world.pod("a", spec);
    world.phase("a", "Running").await;
    assert_eq!(key.metadata().unwrap().gid(), 1234);
    // As an init container does for programs that refuse files of a group.
    fs::set_permissions(&key, Permissions::from_mode(0o600)).unwrap();
    world.crash_and_await_restart("a").await;
    assert_eq!(key.metadata().unwrap().mode() & 0o777, 0o600);
    assert_eq!(agent.last_spec().supplemental_groups, [1234, 777]);
}

#[tokio::test]
async fn a_blank_device_gets_a_file_system_that_outlives_its_pods() {
    let Some(disk) = Disk::new() else { return };
    let world = World::new();
    let agent = Process::start(&world).await;
    let data = || agent.last_spec().mounts[0].host_path.clone();
    let spec = claim(&world, json!({"path": disk.device}), false);
    world.pod("a", spec.clone());
    world.phase("a", "Running").await;
    fs::write(data().join("file"), "kept").unwrap();
    end(&world, "a").await;
    assert!(!is_mounted(&disk));

    for pod in ["b", "c"] {
        world.pod(pod, spec.clone());
        world.phase(pod, "Running").await;
        assert_eq!(fs::read_to_string(data().join("file")).unwrap(), "kept");
    }
    end(&world, "b").await;
    end(&world, "c").await;
}

/// The growth of a device's file system needs `CAP_SYS_RESOURCE`, which containers lack: `make e2e-machines` has that case.
#[tokio::test]
async fn a_claim_gets_the_size_of_its_grown_volume() {
    if !may_mount() {
        return;
    }
    let (world, folder) = (World::new(), tempfile::tempdir().unwrap());
    let _agent = Process::start(&world).await;
    let spec = claim(&world, json!({"path": folder.path()}), false);
    world.edit("persistentvolumes", "", "pv", |volume| volume["spec"]["capacity"]["storage"] = json!("32Mi"));
    world.pod("a", spec);
    world.event("FileSystemResizeSuccessful: ").await;
    let status = || world.api.get("persistentvolumeclaims", "default", "data").unwrap()["status"].clone();
    world.until("the claim shows the new size", || status()["capacity"]["storage"] == "32Mi").await;
    end(&world, "a").await;
}

#[tokio::test]
async fn a_device_is_not_formatted_for_a_reader_nor_over_partitions() {
    let Some(disk) = Disk::new() else { return };
    let world = World::new();
    let _agent = Process::start(&world).await;
    let failed = format!("FailedMount: MountVolume.SetUp failed for volume \"data\" : {}", disk.device);
    world.pod("reader", claim(&world, json!({"path": disk.device}), true));
    world.event(&format!("{failed} has no file system")).await;
    end(&world, "reader").await;

    // A master boot record with one partition.
    let mut sector = [0; 512];
    sector[446..462].copy_from_slice(&[0, 0, 0, 0, 0x83, 0, 0, 0, 0, 8, 0, 0, 0, 8, 0, 0]);
    sector[510..].copy_from_slice(&[0x55, 0xaa]);
    fs::write(&disk.device, sector).unwrap();
    world.pod("writer", claim(&world, json!({"path": disk.device}), false));
    world.event(&format!("{failed} has partitions")).await;
    assert!(fs::read(&disk.device).unwrap()[512..].iter().all(|byte| *byte == 0));
}

/// As [`claim`], with the volume that the provisioner makes. Returns its directory too.
fn provisioned(world: &World) -> (Value, PathBuf) {
    let spec = claim(world, json!({}), false);
    let claim = world.api.get("persistentvolumeclaims", "default", "data").unwrap();
    let path = world.dir.path().join(format!("claims/pvc-{}", claim["metadata"]["uid"].as_str().unwrap()));
    world.edit("persistentvolumes", "", "pv", |volume| volume["spec"]["local"]["path"] = json!(path));
    (spec, path)
}

#[tokio::test]
async fn a_provisioned_directory_is_created_for_the_first_pod_and_never_again() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    let _agent = Process::start(&world).await;
    let (spec, path) = provisioned(&world);
    world.pod("a", spec.clone());
    world.phase("a", "Running").await;
    assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o777);
    end(&world, "a").await;

    fs::remove_dir(&path).unwrap();
    world.pod("b", spec);
    world.event("FailedMount: MountVolume.SetUp failed for volume \"data\" : the volume's directory").await;
    assert!(!path.exists() && world.running("b").is_empty());
    fs::create_dir(&path).unwrap();
    world.phase("b", "Running").await;
}

/// As the claims of release 0.2.0.
#[tokio::test]
async fn a_claim_in_use_gets_the_record_of_its_directory_later() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    let agent = Process::start(&world).await;
    world.pod("a", provisioned(&world).0);
    world.phase("a", "Running").await;
    agent.kill();
    world.edit("persistentvolumeclaims", "default", "data", |claim| claim["status"]["conditions"] = json!([]));
    let _agent = Process::start(&world).await;
    let status = || world.api.get("persistentvolumeclaims", "default", "data").unwrap()["status"].clone();
    world.until("it is recorded", || status()["conditions"][0]["type"] == "keelstone.io/DirectoryCreated").await;
}

#[tokio::test(start_paused = true)]
async fn volumes_that_no_container_uses_need_not_exist() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    let _agent = Process::start(&world).await;
    let (mut spec, absent) = (super::plain(), world.dir.path().join("absent"));
    spec["volumes"] = json!([
        {"name": "checked", "hostPath": {"path": absent, "type": "Directory"}},
        {"name": "created", "hostPath": {"path": absent, "type": "DirectoryOrCreate"}},
        {"name": "claimed", "persistentVolumeClaim": {"claimName": "absent"}},
        {"name": "inline", "csi": {"driver": "absent.example"}},
        {"name": "unknown", "flexVolume": {"driver": "absent"}},
        {"name": "keys", "secret": {"secretName": "absent"}},
    ]);
    world.pod("web", spec);
    world.phase("web", "Running").await;
    assert!(!absent.exists());
}
