//! The behaviour that only the cached storage has: reads without the store, and a feed that survives faults.

use std::{sync::Arc, time::Duration};

use futures::StreamExt;
use keelstone_env::Env;
use keelstone_etcd_api::pb;
use keelstone_machinery::{gvk::GroupResource, status::ApiResult};
use keelstone_storage::{
    CachedStorage, Cacher, Freshness, ListOptions, Outcome, Preconditions, Predicate, Storage, StorageConfig,
    StoredObject, Update, Verdict, WatchEvent, WatchEvents, WatchOptions, WatchStart,
    constants::{
        BOOKMARK_INTERVAL, CHANGES_BYTES_MAX, COMPACTION_INTERVAL, OPERATION_TIMEOUT, PAGED_LIST_AGE_MAX,
        PAGED_LISTS_MAX, PROGRESS_WATCH_TIMEOUT, REPLAY_SKIPPED_CHANGES_MAX, WATCH_PIECE_BYTES_MAX, WATCH_PIECES_MAX,
    },
    testing::{MemoryKv, TxnFault},
};
use keelstone_store_client::EtcdKv;
use serde_json::{Value, json};

struct World {
    kv: Arc<MemoryKv>,
    cacher: Arc<Cacher>,
    pods: Arc<CachedStorage>,
}

fn config(resource: &str) -> StorageConfig {
    StorageConfig::new(GroupResource { group: String::new(), resource: resource.into() })
}

async fn world() -> World {
    world_on(MemoryKv::new()).await
}

/// An API server whose cache begins now.
async fn world_on(kv: Arc<MemoryKv>) -> World {
    let cacher = Cacher::start(Env::os(), kv.clone());
    let pods = cacher.storage(config("pods"));
    filled(&cacher).await;
    World { kv, cacher, pods }
}

async fn filled(cacher: &Cacher) {
    while !cacher.unfilled().is_empty() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn pod(name: &str) -> Value {
    json!({"metadata": {"namespace": "d", "name": name}})
}

async fn create(storage: &dyn Storage, name: &str) -> i64 {
    storage.create(&format!("d/{name}"), pod(name), None, false).await.unwrap().revision()
}

struct Set(String);

#[async_trait::async_trait]
impl Update for Set {
    async fn update(&mut self, current: Option<&StoredObject>) -> ApiResult<Verdict> {
        let mut object = current.expect("it is there").value().clone();
        object["metadata"]["labels"] = json!({"v": self.0});
        Ok(Verdict::Write { object, ttl_s: None })
    }
}

/// Writes `value` into an object that is there.
async fn write(storage: &CachedStorage, name: &str, value: &str) -> ApiResult<i64> {
    let mut update = Set(value.to_owned());
    let written = storage.update(&format!("d/{name}"), &Preconditions::default(), &mut update, false).await?;
    match written {
        Outcome::Updated(object) => Ok(object.revision()),
        other => panic!("{other:?}"),
    }
}

struct Remove;

#[async_trait::async_trait]
impl Update for Remove {
    async fn update(&mut self, _: Option<&StoredObject>) -> ApiResult<Verdict> {
        Ok(Verdict::Delete)
    }
}

async fn delete(storage: &CachedStorage, name: &str) {
    storage.update(&format!("d/{name}"), &Preconditions::default(), &mut Remove, false).await.unwrap();
}

async fn names(storage: &dyn Storage, freshness: Freshness) -> Vec<String> {
    let page = storage.list("", ListOptions { freshness, ..ListOptions::default() }).await.unwrap();
    page.objects.iter().map(|o| o.key()[2..].to_owned()).collect()
}

fn start(start: WatchStart) -> WatchOptions {
    WatchOptions { start, bookmarks: true, ..WatchOptions::default() }
}

async fn next(events: &mut WatchEvents) -> Option<(&'static str, String, i64)> {
    let event = tokio::time::timeout(Duration::from_secs(120), events.next()).await.expect("an event in time")?;
    Some(match event {
        WatchEvent::Added(o) => ("ADDED", o.key()[2..].to_owned(), o.revision()),
        WatchEvent::Modified(o) => ("MODIFIED", o.key()[2..].to_owned(), o.revision()),
        WatchEvent::Deleted(o) => ("DELETED", o.key()[2..].to_owned(), o.revision()),
        WatchEvent::Bookmark { revision, .. } => ("BOOKMARK", String::new(), revision),
        WatchEvent::Error(e) => ("ERROR", e.message, i64::from(e.code)),
    })
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_memory_answers_and_the_rest_says_why() {
    let w = world().await;
    let revision = create(&*w.pods, "a").await;
    assert_eq!(names(&*w.pods, Freshness::Latest).await, ["a"]);
    w.kv.set_down(true);
    assert_eq!(names(&*w.pods, Freshness::Any).await, ["a"]);
    assert_eq!(names(&*w.pods, Freshness::NotOlderThan(revision)).await, ["a"]);
    assert!(w.pods.get("d/a", Freshness::Any).await.is_ok());
    let before = tokio::time::Instant::now();
    let list = w.pods.list("", ListOptions::default()).await.unwrap_err();
    let get = w.pods.get("d/a", Freshness::Latest).await.unwrap_err();
    let write = w.pods.create("d/b", pod("b"), None, false).await.unwrap_err();
    assert!(before.elapsed() <= 3 * OPERATION_TIMEOUT);
    for error in [list, get, write] {
        assert_eq!((error.code, error.reason.as_str()), (503, "ServiceUnavailable"));
        assert!(error.message.contains("quorum is lost"), "{}", error.message);
    }
    w.kv.set_down(false);
    assert_eq!(names(&*w.pods, Freshness::Latest).await, ["a"]);
    create(&*w.pods, "b").await;
    assert_eq!(names(&*w.pods, Freshness::Latest).await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_frozen_store_hangs_nobody() {
    let w = world().await;
    create(&*w.pods, "a").await;
    assert_eq!(names(&*w.pods, Freshness::Latest).await, ["a"]);
    w.kv.set_frozen(true);
    let bound = OPERATION_TIMEOUT + Duration::from_millis(100);
    let before = tokio::time::Instant::now();
    let list = w.pods.list("", ListOptions::default()).await.unwrap_err();
    assert!(list.code == 503 && list.message.contains("quorum is lost"), "{}", list.message);
    assert!(before.elapsed() <= bound);
    let before = tokio::time::Instant::now();
    let write = w.pods.create("d/b", pod("b"), None, false).await.unwrap_err();
    assert_eq!((write.code, write.reason.as_str()), (504, "Timeout"));
    assert!(write.message.contains("may or may not have been carried out"), "{}", write.message);
    assert!(before.elapsed() <= bound);
    assert_eq!(names(&*w.pods, Freshness::Any).await, ["a"]);
    w.kv.set_frozen(false);
    assert_eq!(names(&*w.pods, Freshness::Latest).await, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn lost_answers_are_settled_by_doing_the_same_again() {
    let w = world().await;
    create(&*w.pods, "a").await;
    for fault in [TxnFault::AnswerLost, TxnFault::RequestLost] {
        w.kv.fail_next_txn(fault);
        let revision = write(&w.pods, "a", &format!("{fault:?}")).await.unwrap();
        assert_eq!(w.pods.get("d/a", Freshness::Latest).await.unwrap().revision(), revision);
        assert_eq!(w.kv.revision(), revision, "written once");
    }
}

struct Increment;

#[async_trait::async_trait]
impl Update for Increment {
    async fn update(&mut self, current: Option<&StoredObject>) -> ApiResult<Verdict> {
        let mut object = current.unwrap().value().clone();
        object["count"] = (object["count"].as_i64().unwrap_or(0) + 1).into();
        Ok(Verdict::Write { object, ttl_s: None })
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_write_is_not_mistaken_for_the_same_change_of_another_writer() {
    let w = world().await;
    create(&*w.pods, "a").await;
    w.kv.fail_next_txn(TxnFault::RequestLost);
    let increment = || async { w.pods.update("d/a", &Default::default(), &mut Increment, false).await.unwrap() };
    tokio::join!(increment(), increment());
    assert_eq!(w.pods.get("d/a", Freshness::Latest).await.unwrap().value()["count"], 2);
}

/// The first try of a write was carried out and its answer lost; then, before the second, another client wrote.
#[tokio::test(start_paused = true)]
async fn a_write_that_was_overwritten_before_it_was_known_is_no_conflict() {
    let w = world().await;
    create(&*w.pods, "a").await;
    w.kv.fail_next_txn(TxnFault::AnswerLost);
    let (pods, kv) = (w.pods.clone(), w.kv.clone());
    let first = tokio::spawn(async move { write(&pods, "a", "first").await });
    while kv.revision() < 3 {
        tokio::task::yield_now().await;
    }
    let second = write(&w.pods, "a", "second").await.unwrap();
    assert_eq!(second, 4);
    assert_eq!(first.await.unwrap().unwrap(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_write_that_somebody_else_forestalled_is_decided_again() {
    let w = world().await;
    create(&*w.pods, "a").await;
    w.kv.fail_next_txn(TxnFault::RequestLost);
    let (pods, kv) = (w.pods.clone(), w.kv.clone());
    let calls = kv.calls();
    let first = tokio::spawn(async move { write(&pods, "a", "first").await });
    while kv.calls() == calls {
        tokio::task::yield_now().await;
    }
    assert_eq!(write(&w.pods, "a", "second").await.unwrap(), 3);
    assert_eq!(first.await.unwrap().unwrap(), 4, "written over the other's, once");
}

/// Whether it was this object that was created and deleted again cannot be told, and a late first try could still be
/// carried out: the caller is told that the outcome is unknown.
#[tokio::test(start_paused = true)]
async fn a_creation_of_unknown_outcome_is_not_tried_again() {
    let w = world().await;
    w.kv.fail_next_txn(TxnFault::RequestLost);
    let error = w.pods.create("d/a", pod("a"), None, false).await.unwrap_err();
    assert_eq!((error.code, error.reason.as_str()), (504, "Timeout"));
    assert!(names(&*w.pods, Freshness::Latest).await.is_empty());
    w.kv.fail_next_txn(TxnFault::AnswerLost);
    let revision = create(&*w.pods, "a").await;
    assert_eq!(w.kv.revision(), revision, "found, not written again");
}

#[tokio::test(start_paused = true)]
async fn watchers_see_every_change_once_across_broken_feeds() {
    let w = world().await;
    let mut events = w.pods.watch("", start(WatchStart::Now)).await.unwrap();
    let mut expected = Vec::new();
    for round in 0..20 {
        if round % 3 == 0 {
            w.kv.cut_watches();
        }
        let name = format!("p{round:02}");
        expected.push(("ADDED", name.clone(), create(&*w.pods, &name).await));
    }
    let mut seen = Vec::new();
    while seen.len() < expected.len() {
        seen.push(next(&mut events).await.unwrap());
    }
    assert_eq!(seen, expected);
    assert_eq!(names(&*w.pods, Freshness::Latest).await.len(), 20);
}

#[tokio::test(start_paused = true)]
async fn a_silent_feed_is_noticed_and_opened_again() {
    let w = world().await;
    w.kv.set_mute(true);
    create(&*w.pods, "a").await;
    // The cache cannot answer, so the store does.
    assert_eq!(names(&*w.pods, Freshness::Latest).await, ["a"]);
    assert!(names(&*w.pods, Freshness::Any).await.is_empty());
    w.kv.set_mute(false);
    tokio::time::sleep(Duration::from_secs(12)).await;
    assert_eq!(names(&*w.pods, Freshness::Any).await, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_cache_that_begins_anew_ends_its_watchers() {
    let w = world().await;
    let first = create(&*w.pods, "a").await;
    let mut events = w.pods.watch("", start(WatchStart::StateLatest)).await.unwrap();
    assert_eq!(next(&mut events).await.unwrap().1, "a");
    w.kv.set_mute(true);
    // Created and gone again: no state shows it.
    create(&*w.pods, "b").await;
    let delete = pb::DeleteRangeRequest { key: "/registry/core/pods/d/b".into(), ..Default::default() };
    w.kv.delete_range(delete).await.unwrap();
    let last = create(&*w.pods, "c").await;
    w.kv.compact(pb::CompactionRequest { revision: last, physical: true }).await.unwrap();
    w.kv.set_mute(false);
    w.kv.cut_watches();
    assert_eq!(next(&mut events).await, None, "nothing is told of what may have holes");
    let mut resumed = w.pods.watch("", start(WatchStart::After(first))).await.unwrap();
    assert_eq!(next(&mut resumed).await.unwrap().2, 410);
    let mut events = w.pods.watch("", start(WatchStart::StateLatest)).await.unwrap();
    assert_eq!([next(&mut events).await.unwrap().1, next(&mut events).await.unwrap().1], ["a", "c"]);
    let d = create(&*w.pods, "d").await;
    assert_eq!(next(&mut events).await.unwrap(), ("ADDED", "d".into(), d));
}

/// Writes of this size fill what is kept for readers.
const LARGE_BYTES: usize = 1 << 20;

/// Returns how many changes it made; all that were made before are gone.
async fn write_more_than_is_kept(w: &World) -> usize {
    create(&*w.pods, "large").await;
    for written in 2.. {
        let kept = w.cacher.kept_bytes();
        write(&w.pods, "large", &format!("{written:03}{}", "x".repeat(LARGE_BYTES))).await.unwrap();
        // The feed gets there, and so do readers that read at once.
        names(&*w.pods, Freshness::Latest).await;
        if w.cacher.kept_bytes() <= kept {
            return written;
        }
    }
    unreachable!("more is kept than there can be")
}

#[tokio::test(start_paused = true)]
async fn a_slow_watcher_is_ended_and_delays_nobody() {
    let w = world().await;
    let mut slow = w.pods.watch("", start(WatchStart::Now)).await.unwrap();
    let mut fast = w.pods.watch("", start(WatchStart::Now)).await.unwrap();
    let first = create(&*w.pods, "first").await;
    assert_eq!(next(&mut slow).await.unwrap().2, first);
    let reader = tokio::spawn(async move {
        let mut seen = 0;
        while next(&mut fast).await.is_some_and(|(_, name, _)| name != "last") {
            seen += 1;
        }
        seen
    });
    let written = write_more_than_is_kept(&w).await;
    create(&*w.pods, "last").await;
    assert_eq!(reader.await.unwrap(), written + 1);
    assert_eq!(next(&mut slow).await, None);
    // It goes on after what it saw, from the store, which may have forgotten that as well.
    let mut resumed = w.pods.watch("", start(WatchStart::After(first))).await.unwrap();
    assert_eq!(next(&mut resumed).await.unwrap().1, "large");
    let revision = w.kv.revision();
    w.kv.compact(pb::CompactionRequest { revision, physical: true }).await.unwrap();
    let mut expired = w.pods.watch("", start(WatchStart::After(first))).await.unwrap();
    assert_eq!(next(&mut expired).await.unwrap().2, 410);
}

#[tokio::test(start_paused = true)]
async fn what_is_kept_for_readers_is_bounded_in_bytes() {
    let w = world().await;
    let nodes = w.cacher.storage(config("nodes"));
    filled(&w.cacher).await;
    let quiet = create(&*nodes, "n").await;
    for _ in 0..3 {
        write_more_than_is_kept(&w).await;
        let kept = w.cacher.kept_bytes();
        assert!(kept <= CHANGES_BYTES_MAX && kept > CHANGES_BYTES_MAX / 10 * 9, "{kept}");
        delete(&w.pods, "large").await;
    }
    // A busy resource takes nothing away from a quiet one.
    w.kv.compact(pb::CompactionRequest { revision: w.kv.revision(), physical: true }).await.unwrap();
    let mut events = nodes.watch("", start(WatchStart::After(quiet - 1))).await.unwrap();
    assert_eq!(next(&mut events).await.unwrap(), ("ADDED", "n".into(), quiet));
}

/// The first objects of a watch are read as its client reads them, and are the state of the moment at which it was
/// opened.
#[tokio::test(start_paused = true)]
async fn slow_watchers_hold_no_state_of_their_own() {
    let w = world().await;
    let large = "x".repeat(WATCH_PIECE_BYTES_MAX / 4);
    let all: Vec<String> = (0..20).map(|i| format!("p{i:02}")).collect();
    for name in &all {
        create(&*w.pods, name).await;
        write(&w.pods, name, &large).await.unwrap();
    }
    let open = || w.pods.watch("", start(WatchStart::StateThenBookmark(None)));
    let mut many = Vec::new();
    for _ in 0..WATCH_PIECES_MAX + 1 {
        let mut events = open().await.unwrap();
        assert_eq!(next(&mut events).await.unwrap().1, all[0]);
        many.push(events);
    }
    let opened = w.kv.revision();
    delete(&w.pods, &all[15]).await;
    let changed = write(&w.pods, &all[16], "later").await.unwrap();
    create(&*w.pods, "p160").await;
    let mut last = many.pop().unwrap();
    for events in [&mut many[0], &mut last] {
        for name in &all[1..] {
            let (kind, shown, revision) = next(events).await.unwrap();
            assert_eq!((kind, &shown), ("ADDED", name));
            assert!(revision <= opened);
        }
        assert_eq!(next(events).await.unwrap(), ("BOOKMARK", String::new(), opened));
        assert_eq!(next(events).await.unwrap().0, "DELETED");
        assert_eq!(next(events).await.unwrap(), ("MODIFIED", all[16].clone(), changed));
        assert_eq!(next(events).await.unwrap().1, "p160");
    }
    write_more_than_is_kept(&w).await;
    let mut seen = 0;
    while next(&mut many[1]).await.is_some() {
        seen += 1;
    }
    assert!(seen < all.len() - 1, "its state is gone: it begins anew");
}

#[tokio::test(start_paused = true)]
async fn the_next_pages_come_from_memory_while_it_has_their_revision() {
    let w = world().await;
    for i in 0..6 {
        create(&*w.pods, &format!("p{i}")).await;
    }
    let first = w.pods.list("", ListOptions { limit: 2, ..ListOptions::default() }).await.unwrap();
    delete(&w.pods, "p3").await;
    names(&*w.pods, Freshness::Latest).await;
    let page = |token: &str| ListOptions { limit: 3, continue_token: token.to_owned(), ..ListOptions::default() };
    let calls = w.kv.calls();
    let second = w.pods.list("", page(&first.continue_token)).await.unwrap();
    assert_eq!((second.objects.len(), second.remaining, w.kv.calls()), (3, Some(1), calls));
    assert_eq!(second.objects[1].key(), "d/p3");
    tokio::time::sleep(PAGED_LIST_AGE_MAX).await;
    let calls = w.kv.calls();
    w.pods.list("", page(&first.continue_token)).await.unwrap();
    assert_eq!(w.kv.calls(), calls + 1, "the store knows whether it has that revision still");
    for i in 0..PAGED_LISTS_MAX {
        write(&w.pods, "p4", &i.to_string()).await.unwrap();
        w.pods.list("", ListOptions { limit: 2, ..ListOptions::default() }).await.unwrap();
    }
    let calls = w.kv.calls();
    let again = w.pods.list("", page(&first.continue_token)).await.unwrap();
    assert_eq!((again.objects.len(), again.remaining, w.kv.calls()), (3, Some(1), calls + 1), "the store's");
}

#[tokio::test(start_paused = true)]
async fn bookmarks_come_each_minute_and_follow_the_store() {
    let w = world().await;
    let nodes = w.cacher.storage(config("nodes"));
    filled(&w.cacher).await;
    let mut events = w.pods.watch("", start(WatchStart::Now)).await.unwrap();
    let begun = tokio::time::Instant::now();
    // Another resource's write moves the bookmark on.
    let revision = nodes.create("n", json!({"metadata": {"name": "n"}}), None, false).await.unwrap().revision();
    assert_eq!(next(&mut events).await.unwrap(), ("BOOKMARK", String::new(), revision));
    assert!(begun.elapsed() >= BOOKMARK_INTERVAL && begun.elapsed() < BOOKMARK_INTERVAL + Duration::from_secs(1));
    assert_eq!(next(&mut events).await.unwrap().2, revision);
}

#[tokio::test(start_paused = true)]
async fn an_old_start_is_served_by_the_store_until_the_cache_has_the_rest() {
    let before = world().await;
    let first = create(&*before.pods, "a").await;
    let second = create(&*before.pods, "b").await;
    let w = world_on(before.kv.clone()).await;
    let (begun, timeout) = (tokio::time::Instant::now(), Duration::from_secs(30));
    let options = WatchOptions { timeout: Some(timeout), ..start(WatchStart::After(first)) };
    let mut events = w.pods.watch("", options).await.unwrap();
    assert_eq!(next(&mut events).await.unwrap(), ("ADDED", "b".into(), second));
    tokio::time::sleep(timeout / 2).await;
    let third = create(&*w.pods, "c").await;
    assert_eq!(next(&mut events).await.unwrap(), ("BOOKMARK", String::new(), second));
    assert_eq!(next(&mut events).await.unwrap(), ("ADDED", "c".into(), third));
    // This ends a watch of the store, and none of the cache.
    w.kv.cut_watches();
    let fourth = create(&*w.pods, "d").await;
    assert_eq!(next(&mut events).await.unwrap(), ("ADDED", "d".into(), fourth));
    assert_eq!(next(&mut events).await.unwrap().0, "BOOKMARK");
    assert_eq!((next(&mut events).await, begun.elapsed().as_secs()), (None, timeout.as_secs()));
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_would_skip_much_of_the_stores_history_is_told_to_list_or_to_wait_for_the_cache() {
    let before = world().await;
    let first = create(&*before.pods, "first").await;
    for number in 0..=REPLAY_SKIPPED_CHANGES_MAX {
        create(&*before.pods, &format!("other-{number}")).await;
    }
    let w = world_on(before.kv.clone()).await;
    let own = create(&*w.pods, "own").await;
    let after = |revision| WatchOptions {
        start: WatchStart::After(revision),
        predicate: Predicate::new(|pod| pod["metadata"]["name"] == "own"),
        ..WatchOptions::default()
    };
    // Without its feed, a cache is never filled.
    let starting = Cacher::start(Env::os(), w.kv.clone());
    starting.shutdown();
    for (pods, spare, code) in [(w.pods.clone(), 1, 410), (starting.storage(config("pods")), 2, 429)] {
        // At the limit a filled cache still takes the watch over.
        let mut at_the_limit = pods.watch("", after(first + spare)).await.unwrap();
        assert_eq!(next(&mut at_the_limit).await.unwrap(), ("ADDED", "own".into(), own));
        let mut beyond = pods.watch("", after(first + spare - 1)).await.unwrap();
        assert_eq!(next(&mut beyond).await.unwrap().2, code);
    }
    let mut of_all =
        w.pods.watch("", WatchOptions { predicate: Predicate::everything(), ..after(first) }).await.unwrap();
    for revision in first + 1..=own {
        assert_eq!(next(&mut of_all).await.unwrap().2, revision);
    }
}

#[tokio::test(start_paused = true)]
async fn events_share_leases() {
    let w = world().await;
    for name in ["a", "b"] {
        w.pods.create(&format!("d/{name}"), pod(name), Some(3600), false).await.unwrap();
    }
    assert_eq!(w.kv.leases().into_values().collect::<Vec<_>>(), [3660]);
    tokio::time::sleep(Duration::from_secs(61)).await;
    w.pods.create("d/c", pod("c"), Some(3600), false).await.unwrap();
    let leases = w.kv.leases();
    assert_eq!(leases.len(), 2);
    // A lease that expired meanwhile is replaced, and takes its keys with it.
    let mut events = w.pods.watch("", start(WatchStart::Now)).await.unwrap();
    w.kv.lease_revoke(pb::LeaseRevokeRequest { id: 1 }).await.unwrap();
    assert_eq!(next(&mut events).await.unwrap().0, "DELETED");
    assert_eq!(next(&mut events).await.unwrap().0, "DELETED");
    w.kv.lease_revoke(pb::LeaseRevokeRequest { id: 2 }).await.unwrap();
    w.pods.create("d/e", pod("e"), Some(3600), false).await.unwrap();
    assert_eq!(names(&*w.pods, Freshness::Latest).await, ["e"]);
}

#[tokio::test(start_paused = true)]
async fn lists_read_one_revision_and_no_objects_from_the_store() {
    let w = world().await;
    for i in 0..50 {
        create(&*w.pods, &format!("p{i:02}")).await;
    }
    let before = w.kv.calls();
    let first = w.pods.list("", ListOptions { limit: 20, ..ListOptions::default() }).await.unwrap();
    let again = w.pods.list("", ListOptions { limit: 20, ..ListOptions::default() }).await.unwrap();
    assert_eq!(w.kv.calls(), before + 2);
    // The same encoded bytes are shared by all answers.
    assert_eq!(first.objects[0].json().as_ptr(), again.objects[0].json().as_ptr());
    let options = ListOptions { limit: 20, continue_token: first.continue_token, ..ListOptions::default() };
    assert_eq!(w.pods.list("", options).await.unwrap().objects.len(), 20);
    assert_eq!(w.kv.calls(), before + 2);
}

#[tokio::test(start_paused = true)]
async fn only_one_of_several_servers_compacts() {
    let w = world().await;
    let mut one = keelstone_storage::Compactor::new(w.kv.clone());
    let mut two = keelstone_storage::Compactor::new(w.kv.clone());
    assert_eq!(one.round().await.unwrap(), None);
    assert_eq!(two.round().await.unwrap(), None);
    let kept = w.kv.revision();
    create(&*w.pods, "a").await;
    create(&*w.pods, "b").await;
    let compacted = one.round().await.unwrap();
    assert!(compacted.is_some_and(|r| r <= kept), "{compacted:?}");
    assert_eq!(two.round().await.unwrap(), None);
    let list = |revision| ListOptions { freshness: Freshness::Exact(revision), ..ListOptions::default() };
    assert!(w.pods.list("", list(kept)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_server_that_was_suspended_does_not_make_up_for_missed_compactions() {
    let w = world().await;
    let compacting = Env::os().spawn(keelstone_storage::compact_forever(Env::os(), w.kv.clone()));
    tokio::time::sleep(Duration::from_secs(1)).await;
    let before = create(&*w.pods, "a").await;
    create(&*w.pods, "b").await;
    let can_read = async || {
        let key = bytes::Bytes::from_static(b"any");
        w.kv.range(pb::RangeRequest { key, revision: before, ..Default::default() }).await.is_ok()
    };
    tokio::time::advance(10 * COMPACTION_INTERVAL).await;
    tokio::time::sleep(COMPACTION_INTERVAL / 2).await;
    assert!(can_read().await, "watches need an interval to catch up");
    tokio::time::sleep(COMPACTION_INTERVAL).await;
    assert!(!can_read().await);
    compacting.abort();
}

#[tokio::test(start_paused = true)]
async fn a_client_that_waits_for_a_bookmark_is_told_at_once_that_the_cache_is_younger() {
    let before = world().await;
    let old = create(&*before.pods, "a").await;
    create(&*before.pods, "b").await;
    let restarted = Cacher::start(Env::os(), before.kv.clone());
    let pods = restarted.storage(config("pods"));
    filled(&restarted).await;
    let options =
        |timeout| WatchOptions { start: WatchStart::After(old), bookmarks: true, timeout, ..Default::default() };
    let refusal = pods.watch("", options(Some(PROGRESS_WATCH_TIMEOUT))).await.err();
    assert_eq!(refusal.map(|status| status.code), Some(410));
    let mut from_the_store = pods.watch("", options(None)).await.unwrap();
    assert!(matches!(from_the_store.next().await, Some(WatchEvent::Added(pod)) if pod.key() == "d/b"));
}
