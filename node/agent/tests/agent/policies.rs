//! A node whose network policies are not enforced.

use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::Pod;
use keelstone_agent::{Agent, NetworkGate, PolicyCondition};
use keelstone_env::Env;

use crate::{NODE, World, plain};

#[derive(Debug)]
struct Gate {
    is_broken: AtomicBool,
}

#[async_trait]
impl NetworkGate for Gate {
    async fn cover(&self, _: &str, _: &str, _: &[IpAddr]) {}

    async fn admit(&self, _: &Pod, _: &[IpAddr], may_wait_for_masters: bool) -> Result<(), String> {
        assert!(may_wait_for_masters, "the pod is new");
        match self.is_broken.load(Ordering::SeqCst) {
            true => Err("no rules".into()),
            false => Ok(()),
        }
    }

    fn condition(&self) -> Option<PolicyCondition> {
        let status = if self.is_broken.load(Ordering::SeqCst) { "True" } else { "False" };
        Some(PolicyCondition { status, reason: "Test", message: String::new() })
    }
}

#[tokio::test]
async fn a_new_pod_waits_for_its_rules_and_a_crashed_container_does_not() {
    let world = World::new();
    let gate = Arc::new(Gate { is_broken: true.into() });
    let mut config = world.config();
    config.settings.network_gate = Some(gate.clone());
    let runtime = Arc::new(world.hollow());
    let _agent = Agent::start(Env::os(), config, world.api.client(), runtime).await.unwrap();
    let condition_is = |status: &str| {
        let node = world.api.get("nodes", "", NODE).unwrap_or_default();
        let mut conditions = node["status"]["conditions"].as_array().into_iter().flatten();
        conditions.any(|c| c["type"] == "NetworkPolicyUnavailable" && c["status"] == status)
    };
    world.pod("web", plain());
    let waiting = || world.status("web")["containerStatuses"][0]["state"]["waiting"].clone();
    world.until("the pod says why it waits", || waiting()["message"] == "no rules").await;
    assert_eq!(waiting()["reason"], "ContainerCreating");
    world.until("an event", || world.api.all("events").iter().any(|e| e["reason"] == "NetworkPolicyNotEnforced")).await;
    world.until("the condition", || condition_is("True")).await;
    assert!(world.running("web").is_empty());

    gate.is_broken.store(false, Ordering::SeqCst);
    world.phase("web", "Running").await;
    world.until("the end of the condition", || condition_is("False")).await;
    gate.is_broken.store(true, Ordering::SeqCst);
    world.crash_and_await_restart("web").await;
}
