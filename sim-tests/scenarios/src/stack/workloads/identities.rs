//! A user whose pods have names of their own, as a StatefulSet's pods do: deleted, and made anew at once. (13) Never
//! two of a name run at one time, on whatever nodes; `machines.rs` looks at that.

use std::time::Duration;

use keelstone_client::{Client, ClientResult, DeleteOptions, DynamicObject};
use keelstone_env::Random;
use keelstone_machinery::gvk::GroupVersionResource;
use keelstone_world::SeededRandom;
use serde_json::json;
use tokio::task::JoinHandle;

use super::{Workload, web::count};
use crate::{effort::Effort, stack::Scenario};

/// Not where the pods of `web` are counted.
const NAMESPACE: &str = "kube-public";
const NAMES: u64 = 2;
const THINK_MS_MAX: u64 = 1_200;

pub struct Identities;

impl Workload for Identities {
    fn name(&self) -> &'static str {
        "identities"
    }

    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>> {
        vec![tokio::spawn(run(scenario.user(1), scenario.random("identities"), scenario.effort.clone()))]
    }
}

async fn run(client: Client, random: SeededRandom, effort: Effort) {
    let pods = client.dynamic(&GroupVersionResource::new("", "v1", "pods")).within(NAMESPACE);
    while effort.goes_on() {
        tokio::time::sleep(Duration::from_millis(random.below(THINK_MS_MAX))).await;
        let name = format!("i-{}", random.below(NAMES));
        let answer: ClientResult<()> = if random.chance(65) {
            pods.create(&pod(&name)).await.map(drop)
        } else {
            pods.delete(&name, &DeleteOptions::default()).await.map(drop)
        };
        count(&effort, &name, answer);
    }
}

fn pod(name: &str) -> DynamicObject {
    DynamicObject(json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "namespace": NAMESPACE},
        "spec": {"terminationGracePeriodSeconds": 1, "containers": [{"name": "one", "image": "one:1"}]},
    }))
}
