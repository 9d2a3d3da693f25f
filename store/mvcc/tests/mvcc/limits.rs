//! Every bound, at the bound and one beyond it.

use futures::FutureExt;
use keelstone_engine::MemEngine;
use keelstone_etcd_api::{
    ApiError,
    pb::{self, request_op::Request},
};
use keelstone_mvcc::{MvccOptions, Op, Reads, Response, WatchBatch, WatchSpec, check, constants::*};

use crate::support::*;

fn puts(count: usize) -> Vec<pb::RequestOp> {
    (0..count).map(|i| op(Request::RequestPut(put(&format!("k{i}"), "v")))).collect()
}

#[test]
fn txn_operations() {
    let txn = |success, failure| pb::TxnRequest { success, failure, ..Default::default() };
    assert_eq!(check::txn(&txn(puts(TXN_OPS_MAX), puts(TXN_OPS_MAX)), TXN_OPS_MAX), Ok(()));
    assert_eq!(check::txn(&txn(vec![], puts(TXN_OPS_MAX + 1)), TXN_OPS_MAX), Err(ApiError::TooManyOps));
    // Nested ones have what the outer ones leave.
    let nested = |count| txn(vec![op(Request::RequestTxn(txn(puts(count), vec![])))], vec![]);
    assert_eq!(check::txn(&nested(TXN_OPS_MAX - 1), TXN_OPS_MAX), Ok(()));
    assert_eq!(check::txn(&nested(TXN_OPS_MAX), TXN_OPS_MAX), Err(ApiError::TooManyOps));
    let empty = pb::RequestOp { request: None };
    assert_eq!(check::txn(&txn(vec![empty.clone()], vec![]), TXN_OPS_MAX), Err(ApiError::KeyNotFound));
    // No caller checks this, yet it is refused, and nothing is changed.
    let store = Store::new();
    let mut ops = puts(1);
    ops.push(empty);
    assert_eq!(store.apply(Op::Txn(txn(ops, vec![]))), Err(ApiError::KeyNotFound));
    assert_eq!(store.mvcc.revision(), 1);
}

#[test]
fn unknown_enum_values_do_no_harm() {
    let request = pb::RangeRequest { key: bytes("a"), sort_order: 9, ..Default::default() };
    assert_eq!(check::range(&request), Err(ApiError::InvalidSortOption));
    let request = pb::RangeRequest { key: bytes("a"), sort_target: -1, ..Default::default() };
    assert_eq!(check::range(&request), Err(ApiError::InvalidSortOption));
    let store = Store::new();
    store.put("a", "1");
    assert_eq!(store.mvcc.range(&request).unwrap().count, 1);
    let compare = pb::Compare { key: bytes("a"), target: 77, result: 77, ..Default::default() };
    let txn = pb::TxnRequest { compare: vec![compare], ..Default::default() };
    assert!(matches!(store.apply(Op::Txn(txn)), Ok(Response::Txn(r)) if r.succeeded));
}

#[test]
fn lease_ttl() {
    let grant = |ttl| check::lease_grant(&pb::LeaseGrantRequest { id: 1, ttl });
    assert_eq!(grant(LEASE_TTL_S_MAX), Ok(()));
    assert_eq!(grant(LEASE_TTL_S_MAX + 1), Err(ApiError::LeaseTtlTooLarge));
}

#[test]
fn alarms_are_told_when_they_change() {
    let store = Store::new();
    let mut changes = store.mvcc.alarm_changes();
    let alarm = |action| Op::Alarm(pb::AlarmRequest { action, member_id: 7, alarm: pb::AlarmType::Corrupt as i32 });
    store.put("a", "1");
    assert!(!changes.has_changed().unwrap());
    store.apply(alarm(1)).unwrap();
    assert!(changes.has_changed().unwrap());
    assert_eq!(*changes.borrow_and_update(), store.mvcc.alarms());
    assert_eq!(store.mvcc.alarms().len(), 1);
    store.put("a", "2");
    assert!(!changes.has_changed().unwrap());
    store.apply(alarm(2)).unwrap();
    assert!(changes.borrow_and_update().is_empty());
}

#[test]
fn quota() {
    let options = MvccOptions { quota_bytes: 1000, ..Default::default() };
    let store = Store::with(MemEngine::volatile(), options);
    let op = |bytes| Op::Put(put("k", &"v".repeat(bytes)));
    let overhead = 256 + 1;
    assert_eq!(store.mvcc.check_quota(&op(1000 - overhead)), Ok(()));
    assert_eq!(store.mvcc.check_quota(&op(1000 - overhead + 1)), Err(ApiError::NoSpace));
    assert_eq!(store.mvcc.check_quota(&Op::DeleteRange(delete("k", ""))), Ok(()));
    let unlimited = MvccOptions { quota_bytes: 0, ..Default::default() };
    let store = Store::with(MemEngine::volatile(), unlimited);
    assert_eq!(store.mvcc.check_quota(&op(1 << 20)), Ok(()));
}

#[test]
fn many_versions_of_one_key() {
    let store = Store::new();
    let last = 100;
    for revision in 2..=last {
        assert_eq!(store.put("k", &revision.to_string()), revision);
    }
    let get = |store: &Store, revision| {
        let request = pb::RangeRequest { key: bytes("k"), revision, ..Default::default() };
        store.mvcc.range(&request).map(|response| text(&response.kvs[0].value))
    };
    (2..=last).for_each(|revision| assert_eq!(get(&store, revision), Ok(revision.to_string())));
    store.compact(last - 40).unwrap();
    store.sweep(3);
    let reopened = store.reopen();
    for store in [&store, &reopened] {
        assert_eq!(get(store, last - 41), Err(ApiError::Compacted));
        (last - 40..=last).for_each(|revision| assert_eq!(get(store, revision), Ok(revision.to_string())));
    }
}

#[test]
fn the_room_for_a_commands_reads_is_asked_for_before_it_is_proposed() {
    let store = Store::new();
    let value = "v".repeat(10_000);
    for i in 0..100 {
        store.put(&format!("k{i:02}"), &value);
    }
    store.delete("k50", "l");
    let room = |op: &Op| {
        let mut asked = 0;
        let mut admit = |bytes: usize| {
            asked += bytes;
            Ok(())
        };
        store.mvcc.admit_reads(&Reads::of(op), &mut admit).unwrap();
        asked / 10_000
    };
    let txn = |request| Op::Txn(pb::TxnRequest { failure: vec![op(request)], ..Default::default() });
    let get = |request| txn(Request::RequestRange(request));
    assert_eq!(room(&get(range("k", "l"))), 50, "whichever branch is taken");
    assert_eq!(room(&get(pb::RangeRequest { revision: 101, ..range("k", "l") })), 101, "deleted later");
    assert_eq!(room(&get(pb::RangeRequest { limit: 7, ..range("k", "l") })), 7);
    assert_eq!(room(&get(pb::RangeRequest { keys_only: true, ..range("k", "l") })), 0);
    assert_eq!(room(&get(pb::RangeRequest { revision: 1_000, ..range("k", "l") })), 0, "refused when it is applied");
    assert_eq!(room(&txn(Request::RequestPut(pb::PutRequest { prev_kv: true, ..put("k01", "") }))), 1);
    let delete = pb::DeleteRangeRequest { prev_kv: true, ..delete("k", "k20") };
    assert_eq!(room(&Op::DeleteRange(delete)), 20);
    let full = store.mvcc.admit_reads(&Reads::of(&get(range("k", "l"))), &mut |_| Err(ApiError::TooManyRequests));
    assert_eq!(full, Err(ApiError::TooManyRequests));
}

#[test]
fn watch_batch_bytes() {
    let store = Store::new();
    let value = "v".repeat(WATCH_BATCH_BYTES_MAX / 4);
    let spec = WatchSpec { key: bytes("k"), ..Default::default() };
    let mut live = store.mvcc.watch(spec.clone());
    (0..10).for_each(|_| {
        store.put("k", &value);
    });
    let reopened = store.reopen();
    let mut late = reopened.mvcc.watch(WatchSpec { start_revision: 2, ..spec.clone() });
    // The values before count too, wherever they are read from.
    let with_prev = WatchSpec { prev_kv: true, start_revision: 2, ..spec };
    let mut live_with_prev = store.mvcc.watch(with_prev.clone());
    let mut late_with_prev = reopened.mvcc.watch(with_prev);
    let watchers = [(&mut live, 4), (&mut late, 4), (&mut live_with_prev, 3), (&mut late_with_prev, 3)];
    for (watcher, events_max) in watchers {
        let mut sizes = Vec::new();
        while let Some(batch) = watcher.next().now_or_never() {
            let Ok(Some(WatchBatch::Events { events, .. })) = batch else { panic!("{batch:?}") };
            sizes.push(events.len());
        }
        assert_eq!(sizes.iter().sum::<usize>(), 10);
        assert!(sizes.iter().all(|events| *events <= events_max), "{sizes:?}");
    }
}
