//! A fenced leader outlasts an outage of the API. Nobody could report meanwhile, so that time does not count.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use keelstone_client::{ClientResult, DeleteOptions, WriteGuard};
use keelstone_controllers::ControllersConfig;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::support::World;

/// Longer than every wait in these tests.
const OUTAGE: Duration = Duration::from_secs(90);

/// The guard of a leader whose last gap ended at this time; `None` during a gap. The second value is the store's slack.
struct Gaps(Mutex<Option<Instant>>, Mutex<Duration>);

impl WriteGuard for Gaps {
    fn check(&self) -> ClientResult<()> {
        Ok(())
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }

    fn written_since(&self, _: Instant) -> Option<u64> {
        None
    }

    fn stable_since(&self) -> Option<Instant> {
        Some(self.0.lock().unwrap().unwrap_or_else(Instant::now))
    }

    fn slack(&self) -> Duration {
        *self.1.lock().unwrap()
    }
}

impl Gaps {
    /// Lets an outage pass, and checks that `holds` for `wait_s` after it and no longer than half a minute more.
    async fn outage_delays(&self, wait_s: u64, holds: impl AsyncFn() -> bool) {
        *self.0.lock().unwrap() = None;
        sleep(OUTAGE).await;
        *self.0.lock().unwrap() = Some(Instant::now());
        sleep(Duration::from_secs(wait_s - 1)).await;
        assert!(holds().await, "the outage was counted");
        sleep(Duration::from_secs(30)).await;
        assert!(!holds().await, "the time after the outage was not counted");
    }
}

/// Two ready nodes, and a pod on `w1` that tolerates taints for a minute.
async fn start() -> (World, Arc<Gaps>) {
    let world = World::start().await;
    let gaps = Arc::new(Gaps(Mutex::new(Some(Instant::now())), Mutex::default()));
    let guard = gaps.clone();
    world.node("w1").await;
    world.node("w2").await;
    world.controllers_with(ControllersConfig::default(), world.client.env(), move |client| {
        client.guarded(guard.clone())
    });
    sleep(Duration::from_secs(15)).await;
    let pod = json!({"metadata": {"name": "p", "namespace": "default"}, "spec": {
        "nodeName": "w1", "containers": [{"name": "c", "image": "i"}],
        "tolerations": [{"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 60}]}});
    world.create("pods", pod).await.unwrap();
    (world, gaps)
}

async fn has_pod(world: &World) -> bool {
    world.get("pods", "default", "p").await.is_some_and(|pod| pod["metadata"]["deletionTimestamp"].is_null())
}

#[tokio::test(start_paused = true)]
async fn a_node_gets_its_whole_grace_period_after_an_outage() {
    let (world, gaps) = start().await;
    world.kill_node("w1");
    let is_ready = async || world.get("nodes", "", "w1").await.unwrap()["status"]["conditions"][0]["status"] == "True";
    gaps.outage_delays(50, is_ready).await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_store_extends_the_grace_period() {
    let (world, gaps) = start().await;
    *gaps.1.lock().unwrap() = Duration::from_secs(20);
    world.kill_node("w1");
    let is_ready = async || world.get("nodes", "", "w1").await.unwrap()["status"]["conditions"][0]["status"] == "True";
    gaps.outage_delays(100, is_ready).await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_gets_its_whole_toleration_after_an_outage() {
    let (world, gaps) = start().await;
    world.patch("nodes", "", "w1", json!({"spec": {"taints": [{"key": "a", "effect": "NoExecute"}]}})).await;
    gaps.outage_delays(60, async || has_pod(&world).await).await;
}

#[tokio::test(start_paused = true)]
async fn a_deleted_node_gets_its_whole_quarantine_to_register_again_after_an_outage() {
    let (world, gaps) = start().await;
    world.kill_node("w1");
    world.delete("nodes", "", "w1", DeleteOptions::default()).await;
    gaps.outage_delays(40, async || has_pod(&world).await).await;
}
