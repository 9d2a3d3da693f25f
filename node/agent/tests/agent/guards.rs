//! Pods that ask for more than a node may give them.

use std::fs;

use serde_json::{Value, json};

use super::{Duration, World, may_mount, outage::Process, plain};

/// Why the first container of a pod waits, once it is for another reason than its start.
async fn refusal(world: &World, pod: &str) -> (Value, Value) {
    let waiting = || world.status(pod)["containerStatuses"][0]["state"]["waiting"].clone();
    world.until("the pod is told why it waits", || waiting()["message"].is_string()).await;
    (waiting()["reason"].clone(), waiting()["message"].clone())
}

fn with(field: &str, value: Value) -> Value {
    let mut spec = plain();
    spec["containers"][0][field] = value;
    spec
}

#[tokio::test(start_paused = true)]
async fn a_seccomp_profile_lies_in_the_nodes_folder() {
    let world = World::new();
    let _agent = world.agent().await;
    for (name, path) in [("up", "../a.json"), ("absolute", "/a.json"), ("down", "team/a..b.json")] {
        let profile = json!({"seccompProfile": {"type": "Localhost", "localhostProfile": path}});
        world.pod(name, with("securityContext", profile));
    }
    world.phase("down", "Running").await;
    for name in ["up", "absolute"] {
        let (reason, message) = refusal(&world, name).await;
        assert_eq!(reason, "CreateContainerConfigError");
        assert!(message.to_string().contains("must be a relative path without '..'"), "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_does_not_escape_its_deletion_by_calling_itself_a_mirror() {
    let world = World::new();
    let _agent = world.agent().await;
    for name in ["forced", "graceful"] {
        world.pod(name, plain());
        world.phase(name, "Running").await;
        let mut pod = world.api.get("pods", "default", name).unwrap();
        pod["metadata"]["annotations"] = json!({"kubernetes.io/config.mirror": "x"});
        world.api.put("pods", pod);
    }
    world.api.remove("pods", "default", "forced");
    world.delete("graceful");
    world.until("both have ended", || world.sandboxes().is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn variables_and_arguments_are_bounded() {
    let world = World::new();
    let _agent = world.agent().await;
    let doubling = |count: usize| -> Value {
        let value = |n: usize| if n == 0 { "x".to_owned() } else { format!("$(V{0})$(V{0})", n - 1) };
        (0..count).map(|n| json!({"name": format!("V{n}"), "value": value(n)})).collect()
    };
    world.pod("fits", with("env", doubling(21)));
    world.pod("doubles", with("env", doubling(22)));
    let mut repeats = with("env", doubling(21));
    repeats["containers"][0]["args"] = json!(vec!["$(V20)"; 5]);
    world.pod("repeats", repeats);
    world.api.put(
        "configmaps",
        json!({"metadata": {"name": "c", "namespace": "default"}, "data": {"k": "v".repeat(1 << 20)}}),
    );
    let sources = (0..4).map(|n| json!({"prefix": format!("P{n}"), "configMapRef": {"name": "c"}}));
    world.pod("copies", with("envFrom", sources.collect()));
    world.phase("fits", "Running").await;
    for name in ["doubles", "repeats", "copies"] {
        let (reason, message) = refusal(&world, name).await;
        assert_eq!(reason, "CreateContainerConfigError");
        assert!(message.to_string().contains("more than 4194304 bytes"), "{name}: {message}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_files_of_all_volumes_of_a_pod_are_bounded() {
    let world = World::new();
    let _agent = world.agent().await;
    // With the page that each file counts for, one copy is 1 MiB.
    let data = json!({"k": "v".repeat((1 << 20) - 4096)});
    world.api.put("configmaps", json!({"metadata": {"name": "c", "namespace": "default"}, "data": data}));
    let volume = |name: &str, copies: usize| {
        let items: Value = (0..copies).map(|n| json!({"key": "k", "path": n.to_string()})).collect();
        json!({"name": name, "configMap": {"name": "c", "items": items}})
    };
    for (name, copies) in [("fits", 64), ("over", 65)] {
        let mut spec = plain();
        spec["volumes"] = json!([volume("a", 64), volume("b", copies)]);
        spec["containers"][0]["volumeMounts"] = ["a", "b"].map(|name| json!({"name": name, "mountPath": name})).into();
        world.pod(name, spec);
    }
    world.phase("fits", "Running").await;
    let (_, message) = refusal(&world, "over").await;
    assert!(message.to_string().contains("more than 134217728 bytes"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn mount_points_count_as_files_of_their_pod() {
    let world = World::new();
    let _agent = world.agent().await;
    // 4 KiB for each folder.
    for (name, folders) in [("fits", 32 << 10), ("over", (32 << 10) + 1)] {
        let inner = format!("/a{}", "/x".repeat(folders));
        let mut spec =
            with("volumeMounts", json!([{"name": "a", "mountPath": "/a"}, {"name": "b", "mountPath": inner}]));
        spec["volumes"] = json!([{"name": "a", "downwardAPI": {}}, {"name": "b", "emptyDir": {}}]);
        world.pod(name, spec);
    }
    world.phase("fits", "Running").await;
    let (_, message) = refusal(&world, "over").await;
    assert!(message.to_string().contains("more than 134217728 bytes"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn the_hosts_file_and_termination_messages_count_as_ephemeral_storage() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    let process = Process::start(&world).await;
    let limited = with("resources", json!({"limits": {"ephemeral-storage": "1Mi"}}));
    for (name, path, bytes) in
        [("hosts", "/etc/hosts", 2 << 20), ("words", "/dev/termination-log", 2 << 20), ("modest", "/etc/hosts", 100)]
    {
        world.pod(name, limited.clone());
        world.phase(name, "Running").await;
        let mount = process.last_spec().mounts.into_iter().find(|mount| mount.container_path == path).unwrap();
        fs::write(mount.host_path, vec![b'#'; bytes]).unwrap();
    }
    tokio::time::sleep(Duration::from_secs(75)).await;
    let reasons = ["hosts", "words", "modest"].map(|name| world.status(name)["reason"].clone());
    assert_eq!(reasons, [json!("Evicted"), json!("Evicted"), Value::Null]);
}

/// With that condition, a Job that ignores disruptions would repeat the pod for ever.
#[tokio::test(start_paused = true)]
async fn a_storage_limit_is_no_disruption_and_spares_critical_pods() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    let process = Process::start(&world).await;
    for (name, priority) in [("usual", 1_999_999_999), ("critical", 2_000_000_000)] {
        let mut spec = with("resources", json!({"limits": {"ephemeral-storage": "1M"}}));
        spec["priority"] = priority.into();
        world.pod(name, spec);
        world.phase(name, "Running").await;
        let mount = process.last_spec().mounts.into_iter().find(|mount| mount.container_path == "/etc/hosts").unwrap();
        fs::write(mount.host_path, vec![b'#'; 2 << 20]).unwrap();
    }
    tokio::time::sleep(Duration::from_secs(75)).await;
    let evicted = world.status("usual");
    assert_eq!(evicted["message"], "Pod ephemeral local storage usage exceeds the total limit of containers 1M. ");
    assert!(!evicted["conditions"].to_string().contains("DisruptionTarget"), "{evicted}");
    let critical = world.status("critical");
    assert_eq!((&critical["phase"], &critical["reason"]), (&json!("Running"), &Value::Null));
}

#[tokio::test(start_paused = true)]
async fn a_local_claim_that_holds_more_than_its_size_gets_an_event() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    let _process = Process::start(&world).await;
    for (name, bytes) in [("full", 2 << 20), ("roomy", 100)] {
        let claim = json!({
            "metadata": {"name": name, "namespace": "default"}, "spec": {"volumeName": name},
            "status": {"phase": "Bound", "capacity": {"storage": "1Mi"}},
        });
        let claim = world.api.put("persistentvolumeclaims", claim);
        let folder = world.dir.path().join("claims").join(name);
        let spec = json!({"local": {"path": folder}, "claimRef": {"uid": claim["metadata"]["uid"]}});
        world.api.put("persistentvolumes", json!({"metadata": {"name": name}, "spec": spec}));
        world.pod(name, super::mounting(json!({"persistentVolumeClaim": {"claimName": name}})));
        world.phase(name, "Running").await;
        fs::write(folder.join("table"), vec![1; bytes]).unwrap();
    }
    tokio::time::sleep(Duration::from_secs(75)).await;
    let events = world.api.all("events").into_iter().filter(|event| event["reason"] == "VolumeOverCapacity");
    let about: Vec<Value> = events.map(|e| json!([e["involvedObject"]["kind"], e["involvedObject"]["name"]])).collect();
    assert_eq!(about, [json!(["PersistentVolumeClaim", "full"])]);
    assert_eq!(world.status("full")["phase"], "Running");
}
