//! Addresses of load balancers: which Service gets which, and which node announces them.

use crate::support::World;
use keelstone_client::DeleteOptions;
use keelstone_controllers::{
    ControllersConfig,
    load_balancer::{
        LoadBalancerConfig,
        plan::{ANNOUNCED_BY, ANNOUNCES},
    },
};
use serde_json::{Value, json};

/// A cluster with two addresses and two nodes that can announce them.
async fn start() -> World {
    let world = World::start().await;
    let load_balancer = LoadBalancerConfig { ranges: vec!["192.0.2.0/31".parse().unwrap()], class: None };
    world.controllers(ControllersConfig { load_balancer, ..ControllersConfig::default() });
    for node in ["w1", "w2"] {
        world.node(node).await;
        world.patch("nodes", "", node, json!({"metadata": {"labels": {ANNOUNCES: "true"}}})).await;
    }
    world
}

async fn create(world: &World, name: &str, more: Value) {
    let mut spec = json!({"type": "LoadBalancer", "ports": [{"port": 80}]});
    spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    let metadata = json!({"name": name, "namespace": "default"});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec});
    world.create("services", service).await.unwrap();
}

/// The address of a Service and the node that announces it.
async fn shown(world: &World, name: &str) -> [Value; 2] {
    let service = world.get("services", "default", name).await.unwrap();
    let address = service["status"]["loadBalancer"]["ingress"][0]["ip"].clone();
    [address, service["metadata"]["annotations"][ANNOUNCED_BY].clone()]
}

async fn gets(world: &World, name: &str, address: &str) {
    world.until(&format!("{name} has {address}"), || async { shown(world, name).await[0] == address }).await;
}

#[tokio::test(start_paused = true)]
async fn no_address_is_given_twice_and_a_freed_one_goes_to_who_waits() {
    let world = start().await;
    create(&world, "a", json!({})).await;
    gets(&world, "a", "192.0.2.0").await;
    create(&world, "b", json!({})).await;
    gets(&world, "b", "192.0.2.1").await;
    create(&world, "other", json!({"loadBalancerClass": "example.com/other"})).await;
    create(&world, "c", json!({})).await;
    let said = || async {
        let events = world.list("events", "default").await;
        let of_c = events.iter().filter(|e| e["involvedObject"]["name"] == "c" && e["reason"] == "AllocationFailed");
        of_c.filter_map(|event| event["message"].as_str())
            .any(|text| text.contains("no address of 192.0.2.0/31 is free"))
    };
    world.until("the reason why there is none", said).await;
    assert_eq!(shown(&world, "c").await[0], Value::Null);

    world.patch("services", "default", "a", json!({"spec": {"type": "ClusterIP"}})).await;
    gets(&world, "c", "192.0.2.0").await;
    world.delete("services", "default", "b", DeleteOptions::default()).await;
    create(&world, "d", json!({"loadBalancerIP": "192.0.2.1"})).await;
    gets(&world, "d", "192.0.2.1").await;
    assert_eq!(
        [shown(&world, "a").await, shown(&world, "other").await].map(|[address, _]| address),
        [Value::Null, Value::Null]
    );
}

#[tokio::test(start_paused = true)]
async fn another_node_announces_what_a_lost_one_did() {
    let world = start().await;
    create(&world, "a", json!({})).await;
    let announced_by = |node: &'static str| {
        let world = &world;
        move || async move { shown(world, "a").await[1] == node }
    };
    world.until("w1 announces it", announced_by("w1")).await;
    world.kill_node("w1");
    world.until("w2 takes over", announced_by("w2")).await;
    world.revive_node("w1");
    tokio::time::sleep(std::time::Duration::from_secs(30)).await;
    assert_eq!(shown(&world, "a").await, ["192.0.2.0", "w2"], "it stays where it is");

    // Where traffic must stay on the node, one with a ready endpoint announces.
    let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": "a", "namespace": "default", "labels": {"kubernetes.io/service-name": "a"}},
        "endpoints": [{"addresses": ["10.9.0.1"], "nodeName": "w1", "conditions": {"ready": true}}]});
    world.create("endpointslices", slice).await.unwrap();
    world.patch("services", "default", "a", json!({"spec": {"externalTrafficPolicy": "Local"}})).await;
    world.until("w1 has the endpoint", announced_by("w1")).await;
}
