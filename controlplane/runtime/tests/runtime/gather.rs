//! Changes of many objects at almost the same time lead to one reconciliation.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::ConfigMap;
use keelstone_client::CancellationToken;
use keelstone_env::Env;
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers, constants::GATHER_MS};
use serde_json::json;
use tokio::time::sleep;

use crate::fake::FakeApi;

#[derive(Default)]
struct Counting(AtomicU32);

#[async_trait]
impl Reconciler for Counting {
    fn name(&self) -> &'static str {
        "counting"
    }

    async fn reconcile(&self, _: &str) -> Result<Action, ReconcileError> {
        self.0.fetch_add(1, Ordering::SeqCst);
        Ok(Action::Done)
    }
}

#[tokio::test(start_paused = true)]
async fn changes_within_a_moment_lead_to_one_reconciliation() {
    let api = FakeApi::new();
    let (client, stop, counting) = (api.client(), CancellationToken::new(), Arc::new(Counting::default()));
    let reconciler = counting.clone();
    tokio::spawn(async move {
        let informers = SharedInformers::new(&client);
        let maps = informers.store::<ConfigMap>();
        let controller = Controller::new(&Env::os(), reconciler);
        controller.watch_gathered(&maps, |_| vec!["all".to_owned()]).run(&stop).await;
    });
    sleep(Duration::from_secs(1)).await;
    for round in 1..=2 {
        for name in 0..20 {
            let data = json!({"round": round.to_string()});
            api.put("configmaps", json!({"metadata": {"name": name.to_string(), "namespace": "n"}, "data": data}));
        }
        sleep(Duration::from_millis(GATHER_MS * 3)).await;
        assert_eq!(counting.0.load(Ordering::SeqCst), round);
    }
}
