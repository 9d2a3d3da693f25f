//! The start of controllers whose caches are large, as after a take-over.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::ConfigMap;
use keelstone_client::{CancellationToken, Store};
use keelstone_env::Env;
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, constants::UNYIELDING_STEPS_MAX};
use serde_json::json;
use tokio::time::timeout;

const LARGE: usize = 10 * UNYIELDING_STEPS_MAX;

#[derive(Default)]
struct Recording(Mutex<Vec<String>>);

#[async_trait]
impl Reconciler for Recording {
    fn name(&self) -> &'static str {
        "recording"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        self.0.lock().unwrap().push(key.to_owned());
        Ok(Action::Done)
    }
}

fn store(namespace: &str, objects: usize) -> Store<ConfigMap> {
    let object = |n: usize| json!({"metadata": {"namespace": namespace, "name": n.to_string()}});
    let store = Store::new();
    store.replace((0..objects).map(|n| serde_json::from_value(object(n)).unwrap()).collect(), 1);
    store
}

/// Runs the controllers in one task until they are idle.
async fn run(controllers: impl IntoIterator<Item = Controller>) {
    let stop = CancellationToken::new();
    let all = futures::future::join_all(controllers.into_iter().map(|controller| controller.run(&stop)));
    timeout(Duration::from_secs(1), all).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn a_controller_with_many_objects_does_not_hold_up_the_next() {
    let recording = Arc::new(Recording::default());
    let controller = |store| Controller::new(&Env::os(), recording.clone()).watch(&store);
    run([store("large", LARGE), store("small", 1)].map(controller)).await;
    let keys = recording.0.lock().unwrap();
    assert_eq!(keys.len(), LARGE + 1);
    assert_eq!(keys.iter().position(|key| key == "small/0"), Some(UNYIELDING_STEPS_MAX));
}

#[tokio::test(start_paused = true)]
async fn each_object_is_mapped_once_however_many_sources_there_are() {
    let mapped = Arc::new(AtomicUsize::new(0));
    let counter = mapped.clone();
    let controller = Controller::new(&Env::os(), Arc::new(Recording::default()))
        .watch(&store("a", 1))
        .watch_mapped(&store("large", LARGE), move |_| {
            counter.fetch_add(1, Ordering::SeqCst);
            Vec::new()
        })
        .watch(&store("b", 1));
    run([controller]).await;
    assert_eq!(mapped.load(Ordering::SeqCst), LARGE);
}
