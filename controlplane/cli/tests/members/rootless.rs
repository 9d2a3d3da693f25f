//! `keelstone up` for an ordinary user who cannot have containers. `make e2e-rootless` tests one who can.

use std::{
    fs,
    os::unix::{
        fs::{chown, symlink},
        process::CommandExt,
    },
    path::Path,
    process::Command,
};

use nix::unistd::geteuid;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    common::{KEELSTONE, eventually},
    masters::{CONFIG_MAPS, Cluster},
};

const NOBODY: u32 = 65_534;
const PODS: &str = "/api/v1/namespaces/default/pods";
const SCRIPT: &str =
    "cat /etc/settings/greeting /var/run/secrets/kubernetes.io/serviceaccount/namespace > /scratch/read
touch /etc/settings/new 2> /dev/null || echo $(cat /scratch/read) on $(hostname)
exec sleep 600";

/// Runs the copy of the program in `dir` without root, and returns whether it succeeded and what it printed.
fn as_user(dir: &Path, line: &str) -> (bool, String) {
    let mut command = Command::new(dir.join("keelstone"));
    if geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command.env("PATH", format!("{}:/usr/bin:/bin", dir.display()));
    let output = command.args(line.split(' ')).args(["--dir", "."]).current_dir(dir).output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[test]
fn pods_run_without_root_and_outlive_their_agent() {
    let temporary = TempDir::new().unwrap();
    let dir = &temporary.path().to_owned();
    // The build directory may be closed to that user.
    let program = dir.join("keelstone");
    fs::hard_link(KEELSTONE, &program).or_else(|_| fs::copy(KEELSTONE, &program).map(drop)).unwrap();
    chown(dir, geteuid().is_root().then_some(NOBODY), None).unwrap();
    let ok = |line: &str| {
        let (succeeded, printed) = as_user(dir, line);
        assert!(succeeded, "{line}: {printed}");
        printed
    };
    symlink("/bin/false", dir.join("containerd")).unwrap();
    let (succeeded, printed) = as_user(dir, "up --runtime cri");
    assert!(!succeeded && printed.contains("containerd is not installed"), "{printed}");
    assert!(ok("up --masters 1 --workers 1 --port 0").contains("pods run as your own processes"));
    let cluster = Cluster::running_in(temporary);

    let create =
        |path: &str, object: Value| assert!(cluster.ask(0, "POST", path, &object.to_string()).contains(" 201 "));
    create(CONFIG_MAPS, json!({"metadata": {"name": "settings"}, "data": {"greeting": "hello "}}));
    let container = json!({
        "name": "a", "image": "none", "command": ["sh", "-c", SCRIPT],
        "volumeMounts": [{"name": "settings", "mountPath": "/etc/settings"}, {"name": "scratch", "mountPath": "/scratch"}],
        "readinessProbe": {"exec": {"command": ["test", "!", "-e", "/scratch/unready"]}, "periodSeconds": 1, "failureThreshold": 1},
    });
    let volumes = json!([{"name": "settings", "configMap": {"name": "settings"}}, {"name": "scratch", "emptyDir": {}}]);
    create(PODS, json!({"metadata": {"name": "own"}, "spec": {"containers": [container], "volumes": volumes}}));
    let other = json!({"containers": [container], "volumes": volumes, "securityContext": {"runAsUser": 7}});
    create(PODS, json!({"metadata": {"name": "other"}, "spec": other}));

    let pod = |name: &str| cluster.get(0, &format!("{PODS}/{name}")).unwrap();
    let is_ready = || pod("own")["status"]["containerStatuses"][0]["ready"] == true;
    eventually("the pod is ready", is_ready);
    eventually("it has read its volumes", || {
        cluster.ask(0, "GET", &format!("{PODS}/own/log"), "").contains("hello default on own")
    });
    eventually("another user is refused", || {
        pod("other")["status"].to_string().contains("unless the agent runs as root")
    });

    // The new agent's probes see the old container's volume.
    let uid = pod("own")["metadata"]["uid"].take();
    let pods = format!("/proc/{}/root{}/w1/kubelet/pods", cluster.pid("namespaces"), dir.display());
    let unready = format!("{pods}/{}/volumes/kubernetes.io~empty-dir/scratch/unready", uid.as_str().unwrap());
    fs::write(&unready, "").unwrap();
    eventually("the pod is not ready", || !is_ready());
    ok("kill w1");
    fs::remove_file(unready).unwrap();
    ok("up");
    eventually("the pod is ready again", is_ready);
    assert_eq!(pod("own")["status"]["containerStatuses"][0]["restartCount"], 0);
    assert_eq!(ok("down").lines().count(), 1);
}
