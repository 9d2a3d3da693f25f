//! The last steps of a namespace's deletion.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use keelstone_client::DeleteOptions;
use keelstone_controllers::{ControllersConfig, constants::NAMESPACE_STAYS_S};
use keelstone_env::Env;
use serde_json::json;
use tokio::time::sleep;

use crate::support::World;

async fn start(finalizers: &[&str]) -> World {
    let world = World::start().await;
    world.controllers(ControllersConfig::default());
    let namespace = json!({"metadata": {"name": "team"}, "spec": {"finalizers": finalizers}});
    world.create("namespaces", namespace).await.unwrap();
    world.until("an account", || async { world.get("serviceaccounts", "team", "default").await.is_some() }).await;
    world
}

/// Whether the condition about remaining objects has the status `wanted`.
async fn has_content(world: &World, wanted: &str) -> bool {
    let team = world.get("namespaces", "", "team").await.unwrap();
    let mut conditions = team["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["type"] == "NamespaceContentRemaining" && condition["status"] == wanted)
}

#[tokio::test(start_paused = true)]
async fn a_deleted_namespace_waits_for_objects_that_arrive_late() {
    let world = start(&["kubernetes"]).await;
    world.delete("namespaces", "", "team", DeleteOptions::default()).await;
    sleep(Duration::from_secs(NAMESPACE_STAYS_S - 1)).await;
    assert!(world.list("serviceaccounts", "team").await.is_empty(), "the emptying begins at once");
    assert!(world.get("namespaces", "", "team").await.is_some());
    world.until("the namespace to go", || async { world.get("namespaces", "", "team").await.is_none() }).await;
}

#[tokio::test(start_paused = true)]
async fn a_namespace_that_another_finalizer_keeps_says_that_it_is_empty() {
    let world = start(&["kubernetes", "example.com/own"]).await;
    let held = json!({"metadata": {"name": "held", "namespace": "team", "finalizers": ["example.com/hold"]}});
    world.create("configmaps", held).await.unwrap();
    world.delete("namespaces", "", "team", DeleteOptions::default()).await;
    world.until("content remains", || has_content(&world, "True")).await;
    world.patch("configmaps", "team", "held", json!({"metadata": {"finalizers": null}})).await;
    world.until("no content remains", || has_content(&world, "False")).await;
}

#[tokio::test(start_paused = true)]
async fn a_stuck_namespace_is_checked_twice_a_minute() {
    static PASSES: AtomicU32 = AtomicU32::new(0);
    let world = World::start_in(Env::os()).await;
    let count = |path: &str| {
        PASSES.fetch_add(path.starts_with("/api/v1/namespaces/team/podtemplates").into(), Ordering::Relaxed);
        false
    };
    world.controllers_through("one", ControllersConfig::default(), Arc::new(count));
    world.create("namespaces", json!({"metadata": {"name": "team"}})).await.unwrap();
    let held = json!({"metadata": {"name": "held", "namespace": "team", "finalizers": ["example.com/hold"]}});
    world.create("configmaps", held).await.unwrap();
    world.delete("namespaces", "", "team", DeleteOptions::default()).await;
    sleep(Duration::from_secs(150)).await;
    PASSES.store(0, Ordering::Relaxed);
    sleep(Duration::from_secs(120)).await;
    assert_eq!(PASSES.load(Ordering::Relaxed), 4);
}
