//! Volumes where programs look for those of a kubelet.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use nix::mount::{MsFlags, mount};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    World,
    local::{claim, end},
    may_mount, mounts_below,
    outage::Process,
    unmount_below,
};

/// Each volume of the pod, with its path below `pods/UID/volumes`.
const VOLUMES: [(&str, &str); 7] = [
    ("scratch", "kubernetes.io~empty-dir/scratch"),
    ("shm", "kubernetes.io~empty-dir/shm"),
    ("data", "kubernetes.io~local-volume/pv"),
    ("settings", "kubernetes.io~configmap/settings"),
    ("keys", "kubernetes.io~secret/keys"),
    ("fields", "kubernetes.io~downward-api/fields"),
    ("all", "kubernetes.io~projected/all"),
];

/// The running pod `web`, with a file `file` in each volume.
struct Web {
    world: World,
    uid: String,
    /// The directory of its local PersistentVolume.
    local: TempDir,
    /// What its container has mounted, in the order of [`VOLUMES`].
    sources: Vec<PathBuf>,
}

impl Web {
    async fn start() -> (Self, Process) {
        let (world, local) = (World::new(), TempDir::new().unwrap());
        let agent = Process::start(&world).await;
        let metadata = json!({"name": "web", "namespace": "default"});
        world.api.put("configmaps", json!({"metadata": metadata, "data": {"file": "web"}}));
        world.api.put("secrets", json!({"metadata": metadata, "data": {"file": "d2Vi"}}));
        let name = json!({"path": "file", "fieldRef": {"fieldPath": "metadata.name"}});
        let mut spec = claim(&world, json!({"path": local.path()}), false);
        spec["volumes"].as_array_mut().unwrap().extend([
            json!({"name": "scratch", "emptyDir": {}}),
            json!({"name": "shm", "emptyDir": {"medium": "Memory"}}),
            json!({"name": "settings", "configMap": {"name": "web"}}),
            json!({"name": "keys", "secret": {"secretName": "web"}}),
            json!({"name": "fields", "downwardAPI": {"items": [name]}}),
            json!({"name": "all", "projected": {"sources": [{"configMap": {"name": "web"}}]}}),
        ]);
        spec["containers"][0]["volumeMounts"] =
            VOLUMES.map(|(name, _)| json!({"name": name, "mountPath": name})).into();
        world.pod("web", spec);
        world.phase("web", "Running").await;
        let sources: Vec<_> = agent.last_spec().mounts.into_iter().map(|mount| mount.host_path).collect();
        sources[..3].iter().for_each(|source| fs::write(source.join("file"), "web").unwrap());
        let uid = world.api.get("pods", "default", "web").unwrap()["metadata"]["uid"].as_str().unwrap().to_owned();
        (Self { world, uid, local, sources }, agent)
    }

    fn path(&self, dir: &str) -> PathBuf {
        self.world.dir.path().join(dir).join(&self.uid)
    }

    fn is_published(&self) -> bool {
        let volumes = self.path("kubelet/pods").join("volumes");
        VOLUMES.iter().zip(&self.sources).all(|((_, path), source)| {
            let at = volumes.join(path);
            let id = |found: fs::Metadata| (found.dev(), found.ino());
            let is_same = fs::symlink_metadata(&at).ok().map(id) == fs::metadata(source).ok().map(id);
            is_same && fs::read_to_string(at.join("file")).is_ok_and(|text| text == "web")
        })
    }

    fn assert_only_persistent_data_is_left(&self) {
        for dir in ["kubelet/pods", "published", "pods"] {
            assert!(!self.path(dir).exists(), "{dir}");
            assert_eq!(mounts_below(&self.path(dir)), [] as [&Path; 0]);
        }
        assert_eq!(fs::read_to_string(self.local.path().join("file")).unwrap(), "web");
    }
}

#[tokio::test]
async fn volumes_are_published_once_and_go_with_their_pod() {
    if !may_mount() {
        return;
    }
    let (web, agent) = Web::start().await;
    assert!(web.is_published());
    assert_eq!(web.path("kubelet/pods").metadata().unwrap().mode() & 0o777, 0o750);
    // The pod of another node that has the same directory.
    let foreign = web.world.dir.path().join("kubelet/pods/foreign/volumes/kubernetes.io~empty-dir/v");
    fs::create_dir_all(&foreign).unwrap();
    agent.kill();
    let _agent = Process::start(&web.world).await;
    web.world.crash_and_await_restart("web").await;
    assert!(web.is_published());
    assert_eq!(mounts_below(&web.path("kubelet/pods")).len(), VOLUMES.len());
    end(&web.world, "web").await;
    web.assert_only_persistent_data_is_left();
    assert!(foreign.exists());
}

#[tokio::test]
async fn a_pod_without_volumes_has_a_directory() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    let _agent = Process::start(&world).await;
    world.pod("web", super::plain());
    world.phase("web", "Running").await;
    let pod = world.api.get("pods", "default", "web").unwrap();
    assert!(world.dir.path().join("kubelet/pods").join(pod["metadata"]["uid"].as_str().unwrap()).is_dir());
}

#[tokio::test]
async fn a_pod_runs_and_ends_where_nothing_can_be_published() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    fs::write(world.dir.path().join("kubelet"), "").unwrap();
    let _agent = Process::start(&world).await;
    world.pod("web", super::mounting(json!({"emptyDir": {}})));
    world.phase("web", "Running").await;
    end(&world, "web").await;
    assert_eq!(fs::read_dir(world.dir.path().join("published")).unwrap().count(), 0);
}

#[tokio::test]
async fn a_pod_of_release_0_2_0_is_published_while_it_runs() {
    if !may_mount() {
        return;
    }
    let (web, agent) = Web::start().await;
    agent.kill();
    // That release has the data at the same paths, so a rollback finds it too. It has none of the rest.
    assert_eq!(web.sources[..2], ["scratch", "shm"].map(|name| web.path("pods").join("volumes").join(name)));
    unmount_below(&web.path("kubelet/pods"));
    fs::remove_dir_all(web.path("kubelet/pods")).unwrap();
    fs::remove_file(web.path("published")).unwrap();
    let file = web.path("memory").join(".checkpoint/volume-data.json");
    let mut saved: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    assert_eq!(saved["value"].as_object_mut().unwrap().remove("persistent_volume"), Some(json!("pv")));
    fs::write(file, saved.to_string()).unwrap();

    let containers = web.world.running("web");
    let _agent = Process::start(&web.world).await;
    web.world.until("published", || web.is_published()).await;
    assert_eq!(web.world.running("web"), containers);
}

#[tokio::test]
async fn what_a_rollback_has_left_goes_with_the_next_upgrade() {
    if !may_mount() {
        return;
    }
    let (web, agent) = Web::start().await;
    agent.kill();
    // Release 0.2.0 deletes the pod, and knows only these directories.
    for dir in ["pods", "memory"] {
        unmount_below(&web.path(dir));
        fs::remove_dir_all(web.path(dir)).unwrap();
    }
    web.world.machine.power_off();
    web.world.api.remove("pods", "default", "web");
    let _agent = Process::start(&web.world).await;
    web.world.until("withdrawn", || !web.path("published").exists()).await;
    web.assert_only_persistent_data_is_left();
}

#[tokio::test]
async fn a_mount_in_a_published_empty_dir_reaches_the_pod() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    // As systemd has all mounts.
    let (root, nothing) = (world.dir.path(), None::<&str>);
    mount(Some(root), root, nothing, MsFlags::MS_BIND, nothing).unwrap();
    mount(nothing, root, nothing, MsFlags::MS_PRIVATE, nothing).unwrap();
    mount(nothing, root, nothing, MsFlags::MS_SHARED, nothing).unwrap();
    let agent = Process::start(&world).await;
    world.pod("web", super::mounting(json!({"emptyDir": {}})));
    world.phase("web", "Running").await;
    let pod = world.api.get("pods", "default", "web").unwrap();
    let dir = root.join("kubelet/pods").join(pod["metadata"]["uid"].as_str().unwrap());
    let (inner, disk) = (dir.join("volumes/kubernetes.io~empty-dir/v/disk"), TempDir::new().unwrap());
    fs::write(disk.path().join("image"), "").unwrap();
    fs::create_dir(&inner).unwrap();
    mount(Some(disk.path()), &inner, nothing, MsFlags::MS_BIND, nothing).unwrap();
    assert!(agent.last_spec().mounts[0].host_path.join("disk/image").exists());
    end(&world, "web").await;
    assert!(!dir.exists() && disk.path().join("image").exists());
}
