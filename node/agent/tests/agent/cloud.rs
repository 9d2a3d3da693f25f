//! A node that a cloud controller manager initialises.

use keelstone_agent::{NodeOptions, parse_taint};
use serde_json::json;

use super::{Agent, Arc, Env, NODE, World};

const PROVIDED: &str = "alpha.kubernetes.io/provided-node-ip";

#[tokio::test]
async fn a_node_of_a_cloud_registers_uninitialized_and_leaves_its_addresses_to_the_cloud() {
    let world = World::new();
    let node = || world.api.get("nodes", "", NODE).unwrap_or_default();
    let mut options = NodeOptions::default();
    options.external_cloud_provider = true;
    options.provider_id = Some("fake://i-1".into());
    options.taints = vec![parse_taint("gpu=big:NoExecute").unwrap()];
    let mut config = world.config();
    config.settings.address_ipv6 = Some("fd00::1".into());
    let runtime = Arc::new(world.hollow());
    let agent = Agent::start_with(Env::os(), config, options, world.api.client(), runtime).await.unwrap();
    let reports = || node()["status"]["capacity"]["cpu"] == "2";
    world.until("it reports", reports).await;

    let mut seen = node();
    let taints = json!([
        {"key": "gpu", "value": "big", "effect": "NoExecute"},
        {"key": "node.cloudprovider.kubernetes.io/uninitialized", "value": "true", "effect": "NoSchedule"},
    ]);
    assert_eq!((&seen["spec"]["taints"], &seen["spec"]["providerID"]), (&taints, &json!("fake://i-1")));
    assert_eq!(seen["metadata"]["annotations"][PROVIDED], "127.0.0.1,fd00::1");
    let address = |kind: &str, address: &str| json!({"type": kind, "address": address});
    assert_eq!(seen["status"]["addresses"][0], address("InternalIP", "127.0.0.1"));

    // The cloud has its say. The wrong capacity makes the agent write its status again.
    let of_cloud = json!([address("InternalIP", "192.0.2.1"), address("Hostname", "i-1")]);
    seen["spec"]["taints"] = json!([]);
    seen["status"]["addresses"] = of_cloud.clone();
    seen["status"]["capacity"]["cpu"] = json!("9");
    world.api.put("nodes", seen);
    world.until("it reports again", reports).await;
    assert_eq!((&node()["status"]["addresses"], &node()["spec"]["taints"]), (&of_cloud, &json!([])));

    drop(agent);
    let _agent = world.agent().await;
    let is_its_own = || node()["status"]["addresses"][0]["address"] == "127.0.0.1";
    world.until("without a cloud it has its own address", is_its_own).await;
    assert!(node()["metadata"]["annotations"][PROVIDED].is_null());
}
