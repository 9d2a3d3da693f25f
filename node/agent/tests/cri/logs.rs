//! Logs where log collectors look for them.

use keelstone_agent::NodeOptions;
use serde_json::json;

use super::{
    agent::{World, log, shell},
    bed::read,
};

#[tokio::test]
async fn logs_lie_as_the_kubelet_has_them_and_those_from_before_an_upgrade_stay_readable() {
    let Some(world) = World::new() else { return };
    let starts = |name: &str| world.pod(name, json!({"containers": [shell(&format!("echo I am {name}; sleep 1000"))]}));
    let earlier = world.agent().await;
    starts("old");
    world.phase("old", "Running").await;
    drop(earlier);

    let (pods, links) = (world.bed.dir.path().join("log/pods"), world.bed.dir.path().join("log/containers"));
    let mut options = NodeOptions::default();
    (options.pod_logs_dir, options.container_logs_dir) = (Some(pods.clone()), Some(links.clone()));
    let agent = world.agent_with(world.config(), options).await;
    starts("new");
    world.phase("new", "Running").await;
    for (name, folder) in [("new", &pods), ("old", &world.root().join("logs"))] {
        let id = world.container(name)["containerID"].as_str().unwrap().replace("containerd://", "");
        let link = links.join(format!("{name}_default_main-{id}.log"));
        world.until(&format!("{name} has a link"), || link.exists() && read(&link).contains(name)).await;
        let uid = world.api.get("pods", "default", name).unwrap()["metadata"]["uid"].clone();
        let file = folder.join(format!("default_{name}_{}/main/0.log", uid.as_str().unwrap()));
        assert_eq!(link.read_link().unwrap(), file);
        assert_eq!(log(&agent, name, "").await, format!("I am {name}\n"));
    }

    tokio::join!(world.delete("old"), world.delete("new"));
    let is_empty = |folder: &std::path::PathBuf| folder.read_dir().unwrap().next().is_none();
    world.until("no log is left", || [&pods, &links, &world.root().join("logs")].into_iter().all(is_empty)).await;
}
