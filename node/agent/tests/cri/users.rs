//! Pods whose users are not the node's users.

use std::os::unix::fs::MetadataExt;

use serde_json::json;

use super::{
    agent::{World, shell, with},
    bed::is_containerd_1,
};

#[tokio::test]
async fn root_in_a_pod_with_its_own_users_is_nobody_on_the_node() {
    let Some(world) = World::new() else { return };
    let agent = world.agent().await;
    world.api.put("secrets", json!({"metadata": {"name": "keys", "namespace": "default"}, "data": {"key": "b25l"}}));
    let text = "echo map $(cat /proc/self/uid_map); echo owner $(stat -L -c %u:%g /keys/key) $(id -u); \
                touch /data/file; echo owner $(stat -c %u /data/file); while :; do sleep 0.1; done";
    let mounts = json!([{"name": "keys", "mountPath": "/keys"}, {"name": "data", "mountPath": "/data"}]);
    let spec = json!({
        "hostUsers": false,
        "terminationGracePeriodSeconds": 1,
        "containers": [with(shell(text), json!({"volumeMounts": mounts}))],
        "volumes": [{"name": "keys", "secret": {"secretName": "keys"}}, {"name": "data", "emptyDir": {}}],
    });
    let names = ["one", "two"];
    for name in names {
        world.pod(name, spec.clone());
    }
    // It cannot do it: the pod is refused, and never runs with the node's users.
    if is_containerd_1() {
        world.phase("one", "Failed").await;
        let message = world.status("one")["message"].as_str().unwrap_or_default().to_owned();
        assert!(message.ends_with("does not implement user namespaces (hostUsers: false)"), "{message}");
        return keelstone_skip::defer("pods in user namespaces", "containerd 1 refuses them; make containerd-2");
    }
    let mut ranges = Vec::new();
    for name in names {
        world.phase(name, "Running").await;
        world.until("told", || world.log_of(name).matches("owner").count() == 2).await;
        let said = world.log_of(name);
        assert!(said.contains("owner 0:0 0\n") && said.contains("owner 0\n"), "{said}");
        let map = said.lines().find_map(|line| line.split_once("map ")).unwrap().1.to_owned();
        let numbers: Vec<u32> = map.split(' ').map(|n| n.parse().unwrap()).collect();
        assert!(numbers[0] == 0 && numbers[1] >= 65_536 && numbers[2] == 65_536, "{map}");
        ranges.push(numbers[1]);
        let uid = world.api.get("pods", "default", name).unwrap()["metadata"]["uid"].as_str().unwrap().to_owned();
        let file = world.root().join("pods").join(uid).join("volumes/data/file");
        assert_eq!(std::fs::metadata(file).unwrap().uid(), 0, "volumes keep their owners as the pod sees them");
    }
    assert_ne!(ranges[0], ranges[1]);
    drop(agent);
}
