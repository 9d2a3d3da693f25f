//! File systems of the node that are full, or do not answer.

use std::{
    fs::{self, File},
    os::fd::AsRawFd,
    path::{Path, PathBuf},
};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use serde_json::{Value, json};

use super::{World, drivers::agent};

/// A file system that is mounted for as long as this lives.
struct Mounted(PathBuf);

impl Mounted {
    fn new(at: &Path, kind: &str, options: &str) -> Option<Self> {
        let mounted = mount(Some(kind), at, Some(kind), MsFlags::empty(), Some(options));
        mounted.inspect_err(|error| keelstone_skip::test(format!("{kind} cannot be mounted: {error}"))).ok()?;
        Some(Self(at.to_owned()))
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        umount2(&self.0, MntFlags::MNT_DETACH).unwrap();
    }
}

fn with_volume(mut volume: Value) -> Value {
    volume["name"] = "data".into();
    let container = json!({"name": "main", "image": "i", "volumeMounts": [{"name": "data", "mountPath": "/data"}]});
    json!({"containers": [container], "volumes": [volume]})
}

#[tokio::test]
async fn a_full_disk_is_told_and_the_pod_starts_when_there_is_space_again() {
    let world = World::new();
    let Some(_disk) = Mounted::new(world.dir.path(), "tmpfs", "nr_inodes=100") else { return };
    let _agent = agent(&world).await;
    world.pod("early", with_volume(json!({"emptyDir": {}})));
    world.phase("early", "Running").await;

    let filler = world.dir.path().join("filler");
    fs::create_dir(&filler).unwrap();
    assert!((0..100).any(|number| File::create(filler.join(number.to_string())).is_err()));
    world.pod("late", with_volume(json!({"emptyDir": {}})));
    let told = r#"FailedMount: MountVolume.SetUp failed for volume "data" : No space left on device"#;
    world.until("the cause is told", || world.events().iter().any(|event| event.starts_with(told))).await;

    fs::remove_dir_all(filler).unwrap();
    world.phase("late", "Running").await;
    assert_eq!(world.status("early")["containerStatuses"][0]["restartCount"], 0);
}

#[tokio::test]
async fn a_pod_on_a_hung_mount_holds_nobody_up_and_can_be_deleted() {
    let (world, hung) = (World::new(), tempfile::tempdir().unwrap());
    // Nobody reads the kernel's questions from this file, so they wait until it is closed.
    let Ok(server) = File::options().read(true).write(true).open("/dev/fuse") else {
        return keelstone_skip::test("/dev/fuse cannot be opened");
    };
    let options = format!("fd={},rootmode=40000,user_id=0,group_id=0", server.as_raw_fd());
    let Some(_mount) = Mounted::new(hung.path(), "fuse", &options) else { return };
    let _agent = agent(&world).await;
    world.pod("stuck", with_volume(json!({"hostPath": {"path": hung.path(), "type": "Directory"}})));
    world.until("the first pod is under way", || !world.sandboxes().is_empty()).await;
    world.pod("web", with_volume(json!({"emptyDir": {}})));
    world.phase("web", "Running").await;
    assert_ne!(world.status("stuck")["phase"], "Running");

    world.delete("stuck");
    world.until("gone", || world.api.get("pods", "default", "stuck").is_none()).await;
    drop(server);
}
