//! The parts of a pod's life that only running containers show: hooks, the order of ends, shared processes.

use keelstone_agent::containerd::BUSYBOX_IMAGE;
use serde_json::{Value, json};

use super::{
    agent::{World, shell, with},
    bed::read,
};

/// Runs until it is asked to end, and notes that in a file that it shares with others.
fn notes_its_end(name: &str) -> Value {
    let script = format!("trap 'echo {name} >> /v/notes; exit 0' TERM; while :; do sleep 1 & wait; done");
    with(shell(&script), json!({"name": name, "volumeMounts": [{"name": "v", "mountPath": "/v"}]}))
}

#[tokio::test]
async fn hooks_sidecars_and_ephemeral_containers_have_their_order() {
    let Some(world) = World::new() else { return };
    let _agent = world.agent().await;
    let shared = world.bed.dir.path().join("shared");
    std::fs::create_dir(&shared).unwrap();
    let notes = || read(&shared.join("notes"));
    let slow_start = json!({"exec": {"command": ["/bin/sh", "-c", "sleep 2; echo hook >> /v/notes"]}});
    let main = with(notes_its_end("main"), json!({"lifecycle": {"postStart": slow_start}}));
    let sidecar = |name: &str| with(notes_its_end(name), json!({"restartPolicy": "Always"}));
    world.pod(
        "web",
        json!({"volumes": [{"name": "v", "hostPath": {"path": shared}}], "terminationGracePeriodSeconds": 20,
               "initContainers": [sidecar("first"), sidecar("second")], "containers": [main]}),
    );
    let state = || world.container("web")["state"].clone();
    world.until("the container has a state", || state().is_object()).await;
    while state()["running"].is_null() {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    assert_eq!(notes(), "hook\n", "it does not count as running before its hook is over");

    let mut pod = world.api.get("pods", "default", "web").unwrap();
    let look = "tr '\\0' ' ' < /proc/1/cmdline > /v/seen";
    pod["spec"]["ephemeralContainers"] = json!([{"name": "debug", "image": BUSYBOX_IMAGE, "targetContainerName": "main",
        "command": ["/bin/sh", "-c", look], "volumeMounts": [{"name": "v", "mountPath": "/v"}]}]);
    world.api.put("pods", pod);
    let debug = || world.status("web")["ephemeralContainerStatuses"][0]["state"]["terminated"]["exitCode"].clone();
    world.until("the ephemeral container has ended", || debug() == 0).await;
    assert!(read(&shared.join("seen")).contains("echo main"), "it sees the processes of its target");

    world.delete("web").await;
    assert_eq!(notes(), "hook\nmain\nsecond\nfirst\n");
}
