//! A panic costs one key some time, or a part its leadership, and no other part anything.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use crate::fake::FakeApi;
use async_trait::async_trait;
use k8s_openapi::api::core::v1::ConfigMap;
use keelstone_client::{CancellationToken, LeaderConfig, Object};
use keelstone_env::Env;
use keelstone_runtime::{
    Action, Controller, Parts, ReconcileError, Reconciler, SharedInformers,
    constants::{RESTART_CALM_S, RESTART_MS_MAX},
    run_part,
};
use serde_json::json;
use tokio::time::sleep;

/// Counts what it does, and cannot bear the key `n/bad`.
#[derive(Default)]
struct Fragile(Mutex<BTreeMap<String, u32>>);

impl Fragile {
    fn times(&self, key: &str) -> u32 {
        self.0.lock().unwrap().get(key).copied().unwrap_or(0)
    }
}

#[async_trait]
impl Reconciler for Fragile {
    fn name(&self) -> &'static str {
        "fragile"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        *self.0.lock().unwrap().entry(key.to_owned()).or_default() += 1;
        assert_ne!(key, "n/bad");
        Ok(Action::Done)
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_that_panics_is_tried_again_later_and_the_others_go_on() {
    let api = FakeApi::new();
    let put = |name: &str| drop(api.put("configmaps", json!({"metadata": {"name": name, "namespace": "n"}})));
    put("bad");
    put("a");
    let (client, stop) = (api.client(), CancellationToken::new());
    let fragile = Arc::new(Fragile::default());
    let reconciler = fragile.clone();
    tokio::spawn(async move {
        let informers = SharedInformers::new(&client);
        let maps = informers.store::<ConfigMap>();
        let unnamed = |map: &ConfigMap| {
            assert_ne!(map.name(), "unnamed");
            Vec::new()
        };
        Controller::new(&Env::os(), reconciler).watch(&maps).watch_mapped(&maps, unnamed).run(&stop).await;
    });
    sleep(Duration::from_secs(1)).await;
    put("unnamed");
    put("b");
    sleep(Duration::from_secs(60)).await;
    assert_eq!(["n/a", "n/b", "n/unnamed"].map(|key| fragile.times(key)), [1, 1, 1]);
    // 5 ms doubled each time.
    assert!((10..20).contains(&fragile.times("n/bad")), "{}", fragile.times("n/bad"));
}

#[tokio::test(start_paused = true)]
async fn a_part_that_fails_hands_over_and_stands_again() {
    let api = FakeApi::new();
    let parts = Parts::new(&Env::os());
    let led = [(); 2].map(|()| Arc::new(AtomicU32::new(0)));
    for (name, led) in ["one", "two"].into_iter().zip(led.clone()) {
        let (client, parts, stop) = (api.client(), parts.clone(), CancellationToken::new());
        tokio::spawn(async move {
            let config = LeaderConfig::new("kube-system", "part", name);
            run_part(&client, config, &stop, &parts, |context| {
                let times = led.fetch_add(1, Ordering::SeqCst);
                async move {
                    sleep(Duration::from_secs(30)).await;
                    assert!(context.leadership.identity() == "two" && times > 0, "a defect of {name}");
                    context.stop.cancelled().await;
                }
            })
            .await;
        });
        sleep(Duration::from_secs(5)).await;
    }
    let led = || led.clone().map(|led| led.load(Ordering::SeqCst));
    assert_eq!((led(), parts.failure("part")), ([1, 0], None));
    sleep(Duration::from_secs(32)).await;
    // Not after the 15 s of a lease that was not given back.
    assert_eq!(led(), [1, 1]);
    assert_eq!(parts.failure("part").unwrap(), "it panicked: a defect of one");
    sleep(Duration::from_secs(300)).await;
    assert_eq!(led()[1], 2);
    let restarts = parts.restarts();
    assert_eq!(restarts, [("part".to_owned(), u64::from(led()[0]) + 1)]);
    sleep(Duration::from_secs(RESTART_CALM_S) + Duration::from_millis(RESTART_MS_MAX)).await;
    assert_eq!((parts.restarts(), parts.failure("part")), (restarts, None));
}
