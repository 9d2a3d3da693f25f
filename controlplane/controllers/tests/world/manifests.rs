//! A directory of manifests that is kept applied.
#![allow(clippy::disallowed_methods, reason = "writes the test's own files")]

use std::{fs, time::Duration};

use keelstone_client::DeleteOptions;
use keelstone_controllers::manifests::keep_applied;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::support::World;

const HERD: &str = "{apiVersion: example.com/v1, kind: Herd, metadata: {name: a, namespace: farm}}";
const FARM: &str = "\
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Namespace, metadata: {name: farm, namespace: ignored}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: herds.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Herd, plural: herds}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
";
/// Several times the interval at which the objects are applied again.
const LONG: Duration = Duration::from_secs(200);

fn map(name: &str, data: Value) -> String {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}).to_string()
}

async fn start(files: &[(&str, &str)]) -> (World, TempDir) {
    let (world, directory) = (World::start().await, tempfile::tempdir().unwrap());
    files.iter().for_each(|(name, text)| fs::write(directory.path().join(name), text).unwrap());
    let (client, path) = (world.client.clone(), directory.path().to_owned());
    tokio::spawn(async move { keep_applied(&client, &path, "m1").await });
    (world, directory)
}

async fn until_data(world: &World, name: &str, data: Value) {
    let has_data = || async { world.get("configmaps", "default", name).await.is_some_and(|map| map["data"] == data) };
    world.until(&format!("{name} has {data}"), has_data).await;
}

async fn failures(world: &World) -> Vec<String> {
    let events = world.list("events", "kube-system").await;
    let failed = events.iter().filter(|event| event["reason"] == "ManifestFailed");
    failed.map(|event| event["message"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(start_paused = true)]
async fn objects_wait_for_their_namespace_and_kind_and_are_then_left_alone() {
    let (world, _directory) = start(&[("a.yaml", HERD), ("b.yml", FARM)]).await;
    world.until("the herd exists", || async { world.get("herds", "farm", "a").await.is_some() }).await;
    sleep(LONG).await;
    let versions = world.versions().await;
    sleep(LONG).await;
    assert_eq!(world.versions().await, versions);
    assert_eq!(failures(&world).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn an_object_follows_its_file_and_outlives_it() {
    let (world, directory) = start(&[("a.json", &map("a", json!({"kept": "1", "dropped": "1"})))]).await;
    let file = directory.path().join("a.json");
    until_data(&world, "a", json!({"kept": "1", "dropped": "1"})).await;
    let applied = world.get("configmaps", "default", "a").await.unwrap();
    assert_eq!(applied["metadata"]["managedFields"][0]["manager"], "keelstone-manifests");

    fs::write(&file, map("a", json!({"kept": "2"}))).unwrap();
    until_data(&world, "a", json!({"kept": "2"})).await;
    world.patch("configmaps", "default", "a", json!({"data": {"kept": "edited", "added": "1"}})).await;
    until_data(&world, "a", json!({"kept": "2", "added": "1"})).await;
    world.delete("configmaps", "default", "a", DeleteOptions::default()).await;
    until_data(&world, "a", json!({"kept": "2"})).await;

    fs::remove_file(&file).unwrap();
    sleep(LONG).await;
    world.patch("configmaps", "default", "a", json!({"data": {"kept": "free"}})).await;
    sleep(LONG).await;
    until_data(&world, "a", json!({"kept": "free"})).await;
}

#[tokio::test(start_paused = true)]
async fn a_bad_file_is_reported_by_name_and_stops_no_other() {
    let (world, _directory) = start(&[
        ("a.yaml", "a: b: c"),
        ("b.yaml", &format!("{}\n---\n{}", map("b/../c", json!({})), map("b", json!({"from": "b"})))),
        ("c.yaml", HERD),
        ("d.yaml", &map("b", json!({"from": "d"}))),
        ("e.yaml", &map("e", json!({"from": "e"}))),
    ])
    .await;
    world.until("four files are reported", || async { failures(&world).await.len() == 4 }).await;
    let mut failures = failures(&world).await;
    failures.sort();
    for (failure, expected) in failures.iter().zip([
        "/a.yaml: ",
        "/b.yaml: ConfigMap b/../c: ",
        "/c.yaml: Herd a: no matches for kind",
        "/b.yaml already has this object",
    ]) {
        assert!(failure.contains(expected), "{failure}");
    }
    until_data(&world, "b", json!({"from": "b"})).await;
    until_data(&world, "e", json!({"from": "e"})).await;
}
