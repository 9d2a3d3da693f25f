//! Starts that people have reported as faults of kubelets: commands that do not exist, nested volumes, missing subPaths.

use std::time::Duration;

use keelstone_agent::NodeOptions;
use serde_json::{Value, json};

use super::agent::{World, log, shell, with};

fn mount(name: &str, path: &str) -> Value {
    json!({"name": name, "mountPath": path})
}

fn part(name: &str, path: &str, sub_path: &str) -> Value {
    with(mount(name, path), json!({"subPath": sub_path}))
}

fn put_data(world: &World, resource: &str, name: &str, data: Value) {
    world.api.put(resource, json!({"metadata": {"name": name, "namespace": "default"}, "data": data}));
}

#[tokio::test]
async fn a_command_that_does_not_exist_is_a_run_that_has_failed() {
    let Some(world) = World::new() else { return };
    // Frequent polls would see the end of a container that is removed at once.
    let mut config = world.config();
    config.clock.observe_every = Duration::from_secs(5);
    let agent = world.agent_with(config, NodeOptions::default()).await;
    let wrong = with(shell(""), json!({"command": ["no-such-program"]}));
    let init = with(wrong.clone(), json!({"name": "init"}));
    world.pod("never", json!({"restartPolicy": "Never", "containers": [wrong]}));
    world.pod("init", json!({"restartPolicy": "Never", "initContainers": [init], "containers": [shell("true")]}));
    world.pod("always", json!({"containers": [wrong]}));
    let assert_start_error = |end: &Value| {
        assert_eq!((&end["reason"], &end["exitCode"]), (&json!("StartError"), &json!(128)), "{end}");
        assert!(end["message"].to_string().contains("no-such-program"), "{end}");
    };
    for (name, list) in [("never", "containerStatuses"), ("init", "initContainerStatuses")] {
        world.phase(name, "Failed").await;
        assert_start_error(&world.status(name)[list][0]["state"]["terminated"]);
    }
    assert_eq!(log(&agent, "never", "").await, "");
    let backs_off = || world.container("always")["state"]["waiting"]["reason"] == "CrashLoopBackOff";
    world.until("it backs off", backs_off).await;
    let shown = world.container("always");
    assert_start_error(&shown["lastState"]["terminated"]);
    assert!(shown["restartCount"].as_i64() > Some(0), "{shown}");
    let has_event = |reason: &str| world.events().iter().any(|event| event.starts_with(reason));
    assert!(has_event("Created") && !has_event("Started"), "{:#?}", world.events());
}

#[tokio::test]
async fn volumes_below_files_from_the_api_are_mounted_and_outlast_a_change_of_the_files() {
    let Some(world) = World::new() else { return };
    let _agent = world.agent().await;
    put_data(&world, "configmaps", "conf", json!({"k": "old"}));
    put_data(&world, "secrets", "keys", json!({"s": "c2VjcmV0"}));
    let items = json!([{"key": "k", "path": "k"}, {"key": "k", "path": "sub/k"}]);
    let name = json!({"items": [{"path": "name", "fieldRef": {"fieldPath": "metadata.name"}}]});
    let volumes = json!([
        {"name": "conf", "configMap": {"name": "conf", "items": items}},
        {"name": "keys", "secret": {"secretName": "keys"}},
        {"name": "projected", "projected": {"sources": [{"downwardAPI": name}]}},
        {"name": "downward", "downwardAPI": name},
        {"name": "empty", "emptyDir": {}},
    ]);
    let account = "/var/run/secrets/kubernetes.io/serviceaccount";
    let mounts = json!([
        mount("empty", "/conf/cache"),
        mount("conf", "/conf/"),
        mount("empty", "/conf/sub/cache"),
        part("keys", "/conf/file", "s"),
        mount("keys", "/var/run/secrets"),
        mount("projected", account),
        mount("downward", &format!("{account}/own")),
        mount("empty", &format!("{account}/own/cache")),
    ]);
    let text = format!(
        "printf kept > /conf/cache/x; while :; do \
         echo $(cat /conf/k /conf/sub/k /conf/sub/cache/x /conf/file {account}/name {account}/own/cache/x); sleep 0.5; done"
    );
    let container = with(shell(&text), json!({"volumeMounts": mounts}));
    world.pod("web", json!({"terminationGracePeriodSeconds": 1, "containers": [container], "volumes": volumes}));
    world.until("all is read", || world.log_of("web").contains("oldoldkeptsecretwebkept")).await;

    // The start of any container brings the pod's files up to date.
    put_data(&world, "configmaps", "conf", json!({"k": "new"}));
    let mut pod = world.api.get("pods", "default", "web").unwrap();
    let reader = json!({"name": "debug", "volumeMounts": [part("conf", "/sub", "sub")]});
    pod["spec"]["ephemeralContainers"] = json!([with(shell("grep new /sub/k"), reader)]);
    world.api.put("pods", pod);
    world.until("all is read again", || world.log_of("web").contains("newnewkeptsecretwebkept")).await;
    let debug = || world.status("web")["ephemeralContainerStatuses"][0]["state"]["terminated"]["exitCode"].clone();
    world.until("a subPath has the files beside a mount point", || debug() == 0).await;
    world.delete("web").await;
}

#[tokio::test]
async fn a_sub_path_that_its_source_lacks_is_an_empty_folder() {
    let Some(world) = World::new() else { return };
    let agent = world.agent().await;
    put_data(&world, "secrets", "keys", json!({"other": "eA=="}));
    let volumes = json!([
        {"name": "conf", "configMap": {"name": "absent", "optional": true}},
        {"name": "keys", "secret": {"secretName": "keys"}},
    ]);
    let mounts = json!([part("conf", "/etc/extra.conf", "extra.conf"), part("keys", "/key", "a/b")]);
    let own = json!({"volumeMounts": mounts, "securityContext": {"runAsUser": 1000}});
    let container = with(shell("ls -A /etc/extra.conf/ /key/; stat -c %g /key"), own);
    let group = json!({"fsGroup": 4000});
    world.pod(
        "job",
        json!({"restartPolicy": "Never", "containers": [container], "volumes": volumes, "securityContext": group}),
    );
    world.phase("job", "Succeeded").await;
    assert_eq!(log(&agent, "job", "").await, "/etc/extra.conf/:\n\n/key/:\n4000\n");
}
