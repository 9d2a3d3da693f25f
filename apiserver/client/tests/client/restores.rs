//! Informers and leaders of a cluster that goes back to an earlier state.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::ConfigMap;
use keelstone_client::{
    Index, Informer, InformerOptions, LeaderConfig, LeaderElector, Object, SharedObjects, StoreEvent, Subscription,
};
use proptest::{collection::vec, prelude::*, sample::Index as Pick};
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::fake::{FakeApi, Fault};

const MAPS: &str = "configmaps";
/// Longer than any backoff, and much shorter than a watch.
const SETTLE: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
enum Step {
    Put(u8),
    Delete(u8),
    Snapshot,
    Restore(Pick),
    /// All disks go back and the masters restart. Before any informer is back, these objects are written.
    RollBack(Pick, Vec<u8>),
    Compact,
    BreakWatches,
    Reachable(bool),
    Wait(u64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0..3_u8).prop_map(Step::Put),
        1 => (0..3_u8).prop_map(Step::Delete),
        2 => Just(Step::Snapshot),
        2 => any::<Pick>().prop_map(Step::Restore),
        2 => (any::<Pick>(), vec(0..3_u8, 0..5)).prop_map(|(to, writes)| Step::RollBack(to, writes)),
        1 => Just(Step::Compact),
        1 => Just(Step::BreakWatches),
        1 => proptest::bool::weighted(0.7).prop_map(Step::Reachable),
        5 => prop_oneof![1..500_u64, 500..20_000_u64].prop_map(Step::Wait),
    ]
}

fn put(api: &FakeApi, name: u8, value: &str) {
    api.put(MAPS, json!({"metadata": {"namespace": "n", "name": name.to_string(), "labels": {"value": value}}}));
}

/// An informer, and what a handler knows that has only heard its events.
struct Reader {
    informer: Informer<ConfigMap>,
    events: Subscription<ConfigMap>,
    heard: BTreeMap<String, Arc<ConfigMap>>,
}

impl Reader {
    fn new(api: &FakeApi, shared: &SharedObjects) -> Self {
        let informer = Informer::spawn(api.client().sharing(shared).resource(), InformerOptions::default());
        informer.store().add_index(Index::label("value"));
        let mut events = informer.store().subscribe();
        assert!(matches!(events.try_next(), Some(StoreEvent::Resync)));
        Self { informer, events, heard: BTreeMap::new() }
    }

    fn assert_converged(&mut self, api: &FakeApi) {
        while let Some(event) = self.events.try_next() {
            match event {
                StoreEvent::Added(new) => assert_eq!(self.heard.insert(new.key(), new), None),
                StoreEvent::Updated { old, new } => {
                    assert_ne!(old, new);
                    assert_eq!(old.uid(), new.uid());
                    assert_eq!(self.heard.insert(new.key(), new), Some(old));
                }
                StoreEvent::Deleted(old) => assert!(self.heard.remove(&old.key()).is_some()),
                StoreEvent::Resync => panic!("no event was dropped"),
            }
        }
        let truth: Vec<Arc<ConfigMap>> =
            api.all(MAPS).into_iter().map(|map| Arc::new(serde_json::from_value(map).unwrap())).collect();
        let store = self.informer.store();
        assert_eq!((store.list(), store.version()), (truth.clone(), api.revision()));
        assert_eq!(self.heard.values().cloned().collect::<Vec<_>>(), truth);
        for map in truth {
            assert_eq!(store.by_index("label:value", map.label("value").unwrap()), [map]);
        }
    }
}

async fn run(steps: Vec<Step>) {
    let (api, shared) = (FakeApi::new(), SharedObjects::default());
    let mut readers = [Reader::new(&api, &shared), Reader::new(&api, &shared)];
    let mut snapshots = vec![api.snapshot()];
    for (number, step) in steps.into_iter().enumerate() {
        match step {
            Step::Put(name) => put(&api, name, &number.to_string()),
            Step::Delete(name) => api.remove(MAPS, "n", &name.to_string()),
            Step::Snapshot => snapshots.push(api.snapshot()),
            Step::Restore(from) => {
                api.restore(from.get(&snapshots));
                api.restart();
            }
            Step::RollBack(to, writes) => {
                sleep(Duration::from_millis(1)).await;
                api.roll_back(to.get(&snapshots));
                api.restart();
                writes.into_iter().for_each(|name| put(&api, name, &format!("{number}-{name}")));
            }
            Step::Compact => api.compact(),
            Step::BreakWatches => api.break_watches(),
            Step::Reachable(is_reachable) => api.fail_all((!is_reachable).then_some(Fault::Refuse)),
            Step::Wait(time_ms) => sleep(Duration::from_millis(time_ms)).await,
        }
    }
    api.fail_all(None);
    sleep(SETTLE).await;
    readers.iter_mut().for_each(|reader| reader.assert_converged(&api));
}

proptest! {
    #[test]
    fn informers_and_their_handlers_converge_after_restores_and_rollbacks(steps in vec(step(), 0..30)) {
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap().block_on(run(steps));
    }
}

#[tokio::test(start_paused = true)]
async fn an_informer_whose_watch_has_expired_follows_a_rollback() {
    let api = FakeApi::new();
    let (mut reader, snapshot) = (Reader::new(&api, &SharedObjects::default()), api.snapshot());
    put(&api, 0, "seen");
    sleep(SETTLE).await;
    // The informer then asks in vain for a list that is not older than its state.
    api.fail_all(Some(Fault::Refuse));
    put(&api, 0, "compacted");
    api.compact();
    sleep(SETTLE).await;
    api.roll_back(&snapshot);
    api.fail_all(None);
    sleep(SETTLE).await;
    reader.assert_converged(&api);
}

#[tokio::test(start_paused = true)]
async fn an_informer_follows_servers_that_go_back_without_a_restart() {
    // First with the old revisions, as from a snapshot of running machines; then a restore of a separate store.
    for go_back in [FakeApi::roll_back, FakeApi::restore] {
        let api = FakeApi::new();
        let mut reader = Reader::new(&api, &SharedObjects::default());
        put(&api, 0, "kept");
        let snapshot = api.snapshot();
        put(&api, 0, "undone");
        sleep(SETTLE).await;
        go_back(&api, &snapshot);
        sleep(SETTLE).await;
        reader.assert_converged(&api);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failover_costs_no_list_and_a_restart_one() {
    let api = FakeApi::new();
    let _reader = Reader::new(&api, &SharedObjects::default());
    for (fault, lists) in
        [(FakeApi::break_watches as fn(&FakeApi), 1), (FakeApi::restart, 2), (FakeApi::break_watches, 2)]
    {
        sleep(SETTLE).await;
        fault(&api);
        sleep(SETTLE).await;
        assert_eq!(api.lists().len(), lists);
    }
}

#[tokio::test(start_paused = true)]
async fn a_term_ends_when_a_restore_undoes_its_writes() {
    let api = FakeApi::new();
    let mut elector = LeaderElector::new(&api.client(), LeaderConfig::new("kube-system", "test", "one"));
    let leadership = elector.acquire().await;
    let snapshot = api.snapshot();
    assert!(timeout(SETTLE, elector.hold(&leadership)).await.is_err());
    api.restore(&snapshot);
    assert!(timeout(SETTLE, elector.hold(&leadership)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn an_informer_of_a_quiet_resource_follows_each_restart_as_fast_as_the_first() {
    let api = FakeApi::new();
    let _informer = Informer::spawn(api.client().resource::<ConfigMap>(), InformerOptions::default());
    for restarts in 1..=4 {
        sleep(Duration::from_secs(10)).await;
        api.restart();
        sleep(Duration::from_millis(2 * keelstone_client::constants::RELIST_BACKOFF_MS_MIN + 10)).await;
        assert_eq!(api.lists().len(), 1 + restarts);
    }
}
