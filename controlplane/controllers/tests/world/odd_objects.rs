//! Whatever objects the API accepts, sound ones beside them are served as if they were not there.

use crate::support::{World, deployment};
use keelstone_client::{DynamicApi, DynamicObject, Patch, PatchOptions};
use keelstone_controllers::{ControllersConfig, common::discovery};
use keelstone_machinery::{gvk::GroupVersionKind, testing::Choices};
use proptest::prelude::*;
use serde_json::json;

/// Objects of each kind that are tried in a case.
const OBJECTS_EACH: usize = 4;
/// With fewer odd writes that the API accepts, a case says too little.
const ACCEPTED_MIN: usize = 20;

/// Writes odd objects and odd states of them; returns how many of the writes the API accepted.
async fn write_odd(world: &World, choices: &mut Choices<'_>) -> usize {
    let mut accepted = 0;
    for resource in discovery::served(&world.client).await.unwrap().resources {
        if !resource.allows(&["create", "list", "watch"]) {
            continue;
        }
        let kind = GroupVersionKind::new(&resource.gvr.group, &resource.gvr.version, &resource.kind);
        let api: DynamicApi = world.client.dynamic(&resource.gvr);
        let api = if resource.namespaced { api.within("default") } else { api };
        for i in 0..OBJECTS_EACH {
            let name = format!("odd-{i}");
            let object = DynamicObject(choices.odd_object(&kind, "default", &name));
            accepted += usize::from(api.create(&object).await.is_ok());
            let mut status = choices.odd_object(&kind, "default", &name);
            let status = Patch::Merge(json!({"status": status["status"].take()}));
            accepted += usize::from(api.patch_status(&name, &status, &PatchOptions::default()).await.is_ok());
        }
    }
    accepted
}

async fn runs(world: &World, name: &str, replicas: usize) -> bool {
    let pods = world.list("pods", "default").await;
    let own = pods.iter().filter(|pod| pod["metadata"]["labels"]["app"] == name && pod["status"]["phase"] == "Running");
    let slices = world.list("endpointslices", "default").await;
    let own_slices = slices.iter().filter(|slice| slice["metadata"]["labels"]["kubernetes.io/service-name"] == name);
    own.count() == replicas
        && own_slices.flat_map(|slice| slice["endpoints"].as_array().into_iter().flatten()).count() == replicas
}

async fn sound_objects_are_served(choices: &[u16]) -> Result<(), TestCaseError> {
    let world = World::start().await;
    world.controllers(ControllersConfig { root_ca: "CERTIFICATE".into(), ..ControllersConfig::default() });
    world.scheduler();
    world.node("w1").await;
    world.until("an account", || async { world.get("serviceaccounts", "default", "default").await.is_some() }).await;
    let accepted = write_odd(&world, &mut Choices::new(choices)).await;
    prop_assert!(accepted >= ACCEPTED_MIN, "the API accepted {accepted} writes: this case says too little");
    world.node("w2").await;
    world.create("deployments", deployment("sound", 2, "v1")).await.unwrap();
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "sound", "namespace": "default"},
        "spec": {"selector": {"app": "sound"}, "ports": [{"port": 80}]}});
    world.create("services", service).await.unwrap();
    world.until("pods and endpoints", || runs(&world, "sound", 2)).await;
    // Pods leave a node with such a taint, each after its own time.
    world.patch("nodes", "", "w1", json!({"spec": {"taints": [{"key": "x", "effect": "NoExecute"}]}})).await;
    let on_w1 = || async {
        let pods = world.list("pods", "default").await;
        pods.iter().any(|pod| pod["metadata"]["labels"]["app"] == "sound" && pod["spec"]["nodeName"] == "w1")
    };
    world.until("evictions", || async { !on_w1().await && runs(&world, "sound", 2).await }).await;
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "late"}});
    world.create("namespaces", namespace).await.unwrap();
    world.until("an account", || async { world.get("serviceaccounts", "late", "default").await.is_some() }).await;
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1, ..ProptestConfig::default() })]

    #[test]
    fn odd_objects_keep_no_controller_from_sound_ones(choices in prop::collection::vec(any::<u16>(), 1_500..1_501)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
        runtime.block_on(sound_objects_are_served(&choices))?;
    }
}
