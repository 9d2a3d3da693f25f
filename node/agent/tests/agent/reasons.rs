//! The reasons, events and labels by which people and tools know what a kubelet does.

use std::sync::atomic::Ordering;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::{Agent, Arc, Env, NODE, World, may_mount, mounting, odd_runtime::Odd, outage::PrivateImage, plain};

#[tokio::test]
async fn a_volume_without_its_source_is_a_failed_mount() {
    let world = World::new();
    let _agent = world.agent().await;
    world.api.put("configmaps", json!({"metadata": {"name": "c", "namespace": "default"}}));
    let (secret, items) = (json!({"secret": {"secretName": "absent"}}), json!([{"key": "k", "path": "p"}]));
    for (name, volume, cause) in [
        ("secret", secret.clone(), r#"secret "absent" not found"#),
        ("key", json!({"configMap": {"name": "c", "items": items}}), "references non-existent config key: k"),
        ("claim", json!({"persistentVolumeClaim": {"claimName": "a"}}), r#"persistentvolumeclaim "a" not found"#),
    ] {
        world.pod(name, mounting(volume));
        let said = format!(r#"FailedMount: MountVolume.SetUp failed for volume "v" : {cause}"#);
        world.until(&said, || world.events().contains(&said)).await;
        let waiting = || world.status(name)["containerStatuses"][0]["state"]["waiting"].clone();
        world.until("the cause is shown", || waiting()["message"].is_string()).await;
        assert_eq!(waiting()["reason"], "ContainerCreating");
        let condition = &world.status(name)["conditions"][0];
        assert_eq!((&condition["type"], &condition["status"]), (&json!("PodReadyToStartContainers"), &json!("False")));
    }
    let is_of_container =
        |event: &Value| event["reason"] == "FailedMount" && event["involvedObject"]["fieldPath"].is_string();
    assert!(!world.api.all("events").iter().any(is_of_container));
    let mut spec = mounting(secret);
    spec["initContainers"] = json!([{"name": "init", "image": "i", "command": ["exit", "0"]}]);
    world.pod("init", spec);
    let waiting = || world.status("init")["initContainerStatuses"][0]["state"]["waiting"].clone();
    world.until("the cause is shown", || waiting()["message"].is_string()).await;
    assert_eq!(waiting()["reason"], "PodInitializing");
    world.api.put("secrets", json!({"metadata": {"name": "absent", "namespace": "default"}}));
    world.phase("secret", "Running").await;
    assert_eq!(world.status("secret")["conditions"][0]["status"], "True");
}

#[tokio::test]
async fn a_volume_is_reported_before_the_image_and_the_image_before_the_environment() {
    let world = World::new();
    let images = Arc::new(PrivateImage::default());
    let runtime = Arc::new(Odd { images: Some(images), ..Odd::new(world.hollow()) });
    let _agent = world.agent_with(world.api.client(), runtime).await;
    for (name, mut spec, reason) in [
        ("volume", mounting(json!({"secret": {"secretName": "absent"}})), "ContainerCreating"),
        ("image", plain(), "ErrImageNeverPull"),
    ] {
        spec["containers"][0]["imagePullPolicy"] = json!("Never");
        spec["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": "absent"}}]);
        world.pod(name, spec);
        let waiting = || world.status(name)["containerStatuses"][0]["state"]["waiting"].clone();
        world.until("the cause is shown", || waiting()["message"].is_string()).await;
        assert_eq!(waiting()["reason"], reason);
    }
}

#[tokio::test]
async fn probes_follow_redirects_as_go_does() {
    let world = World::new();
    let runtime = Odd { network: true, ..Odd::new(world.hollow()) };
    let _agent = world.agent_with(world.api.client(), Arc::new(runtime)).await;
    let cases = [
        (302, "ill", "Unhealthy"),
        (301, "./ill", "Unhealthy"),
        (303, "?x=1", "Unhealthy"),
        (302, "http://[", "Unhealthy"),
        (307, "/app/x/../well", "ready"),
        (308, "well#part", "ready"),
        (300, "/app/ill", "ProbeWarning"),
    ];
    for (n, (code, location, _)) in cases.into_iter().enumerate() {
        let listener = Env::os().net().bind("127.0.0.1:0").await.unwrap();
        let get = json!({"host": "127.0.0.1", "port": listener.port(), "path": "/app/start"});
        drop(Env::os().spawn(async move {
            while let Ok(accepted) = listener.accept().await {
                let mut lines = BufReader::new(accepted.0).lines();
                let request = lines.next_line().await.unwrap().unwrap();
                while lines.next_line().await.unwrap().is_some_and(|header| !header.is_empty()) {}
                let code = match request.split(' ').nth(1) {
                    Some("/app/start") => code,
                    Some("/app/well") => 200,
                    _ => 500,
                };
                let answer = format!("HTTP/1.1 {code} X\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n");
                lines.get_mut().write_all(answer.as_bytes()).await.unwrap();
            }
        }));
        let mut spec = plain();
        spec["containers"][0]["readinessProbe"] = json!({"httpGet": get, "periodSeconds": 1, "timeoutSeconds": 20});
        world.pod(&format!("p{n}"), spec);
    }
    for (n, (code, location, expected)) in cases.into_iter().enumerate() {
        let name = format!("p{n}");
        let is_ready = || world.status(&name)["containerStatuses"][0]["ready"] == true;
        let is_told = |event: &Value| event["involvedObject"]["name"] == name && event["reason"] == expected;
        let holds = || {
            let has_event = expected == "ready" || world.api.all("events").iter().any(is_told);
            has_event && is_ready() == (expected != "Unhealthy")
        };
        world.until(&format!("{code} to {location} is {expected}"), holds).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_has_the_beta_labels_of_its_system_and_architecture() {
    let world = World::new();
    world.api.put("nodes", json!({"metadata": {"name": NODE}}));
    let mut config = world.config();
    config
        .labels
        .extend([("kubernetes.io/os", "linux"), ("kubernetes.io/arch", "arm64")].map(|(k, v)| (k.into(), v.into())));
    let runtime = Arc::new(world.hollow());
    let _agent = Agent::start(Env::os(), config, world.api.client(), runtime).await.unwrap();
    let label = |name: &str| world.api.get("nodes", "", NODE).unwrap()["metadata"]["labels"][name].clone();
    world.until("labelled", || label("beta.kubernetes.io/os") == "linux").await;
    assert_eq!(label("beta.kubernetes.io/arch"), "arm64");
}

#[tokio::test(start_paused = true)]
async fn a_node_has_an_event_for_each_change() {
    if !may_mount() {
        return;
    }
    let world = World::new();
    world.api.put("nodes", json!({"metadata": {"name": NODE}, "status": {"nodeInfo": {"bootID": "earlier"}}}));
    let runtime = Arc::new(Odd { files: true, ..Odd::new(world.hollow()) });
    let _agent = world.agent_with(world.api.client(), runtime.clone()).await;
    let has = |reason: &str| world.events().contains(&format!("{reason}: Node n1 status is now: {reason}"));
    world.until("ready", || has("NodeReady")).await;
    for (unschedulable, reason) in [(true, "NodeNotSchedulable"), (false, "NodeSchedulable")] {
        let mut node = world.api.get("nodes", "", NODE).unwrap();
        node["spec"] = json!({"unschedulable": unschedulable});
        world.api.put("nodes", node);
        world.until(reason, || has(reason)).await;
    }
    runtime.silent.store(true, Ordering::SeqCst);
    world.until("not ready", || has("NodeNotReady")).await;
    let events = world.api.all("events");
    assert!(events.iter().all(|e| e["involvedObject"]["kind"] == "Node" && e["count"] == 1), "{events:#?}");
    let mut reasons: Vec<&str> = events.iter().filter_map(|event| event["reason"].as_str()).collect();
    reasons.sort_unstable();
    let expected = "NodeHasNoDiskPressure NodeHasSufficientMemory NodeHasSufficientPID NodeNotReady \
                    NodeNotSchedulable NodeReady NodeSchedulable Rebooted Starting";
    assert_eq!(reasons.join(" "), expected);
}

#[tokio::test(start_paused = true)]
async fn an_extended_resource_is_allocatable_for_as_long_as_it_is_advertised() {
    let world = World::new();
    let _agent = world.agent().await;
    let node = || world.api.get("nodes", "", NODE).unwrap_or_default();
    world.until("the node has a status", || node()["status"]["capacity"].is_object()).await;
    let mut capacity = node()["status"]["capacity"].take();
    let without = capacity.clone();
    capacity["example.com/dongle"] = json!("4");
    for (capacity, expected) in [(capacity, json!("4")), (without, Value::Null)] {
        let mut changed = node();
        changed["status"]["capacity"] = capacity;
        world.api.put("nodes", changed);
        world.until("allocatable follows", || node()["status"]["allocatable"]["example.com/dongle"] == expected).await;
    }
}
