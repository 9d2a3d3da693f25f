//! Members lost and found: nothing acknowledged is lost, nothing hangs.

use std::{
    sync::{Arc, Mutex, mpsc},
    time::Duration,
};

use futures::StreamExt;
use keelstone_env::{ChannelOptions, Env, channel};
use keelstone_etcd_api::{
    ApiError,
    pb::{self, kv_client::KvClient, maintenance_client::MaintenanceClient},
};
use keelstone_store_client::{EtcdKv, GrpcKv, GrpcKvOptions, KvError};
use keelstone_store_server::constants::{REQUEST_GRACE, REQUEST_MS_MAX};

use crate::{
    auth::refused,
    common::{Cluster, dial, get, put},
    requests::all,
};

fn client(cluster: &Cluster) -> GrpcKv {
    GrpcKv::new(&Env::os(), GrpcKvOptions::new(cluster.endpoints())).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_leaves_and_comes_back() {
    let mut cluster = Cluster::start(3).await;
    let kv = client(&cluster);
    for i in 0..20 {
        kv.put(put(&format!("k{i}"), "before")).await.unwrap();
    }
    let leader = cluster.leader().await;
    let mut watch = kv.watch(pb::WatchCreateRequest { key: "k0".into(), ..Default::default() }).await.unwrap();
    assert!(watch.next().await.unwrap().unwrap().created);

    cluster.stop(leader).await;
    cluster.wait_for_leader().await;
    assert_ne!(cluster.leader().await, leader);
    kv.put(put("k0", "meanwhile")).await.unwrap();
    let answer = kv.range(pb::RangeRequest { range_end: "l".into(), count_only: true, ..get("k") }).await.unwrap();
    assert_eq!(answer.count, 20);

    cluster.restart(leader).await;
    cluster.wait_for_leader().await;
    let returned = cluster.members[leader].as_ref().unwrap().kv();
    let answer = returned.range(get("k0")).await.unwrap();
    assert_eq!(answer.kvs[0].value, "meanwhile");
    cluster.stop_all().await;
}

/// A client repeats a range that a member refused, but not a stream that it has begun to read.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_range_that_is_being_streamed_ends_whole_when_its_member_is_stopped() {
    const KEYS: usize = 24;
    let mut cluster = Cluster::start(3).await;
    let kv = client(&cluster);
    for i in 0..KEYS {
        kv.put(put(&format!("k{i:02}"), &"v".repeat(128 << 10))).await.unwrap();
    }
    let member = cluster.leader().await;
    // Too narrow for the rest to be on its way before it is read.
    let options = ChannelOptions { stream_window_bytes: 64 << 10, ..ChannelOptions::default() };
    let narrow = channel(&Env::os(), &cluster.endpoints()[member], options).unwrap();
    let (mut reader, mut other) =
        (KvClient::new(narrow), KvClient::new(dial(cluster.members[member].as_ref().unwrap())));
    let mut stream = reader.range_stream(all()).await.unwrap().into_inner();
    let mut keys = stream.message().await.unwrap().unwrap().range_response.unwrap().kvs.len();
    let read = async {
        // The rest is read once the member has begun to stop.
        while other.range(get("k00")).await.is_ok() {}
        while let Some(chunk) = stream.message().await.unwrap() {
            keys += chunk.range_response.unwrap().kvs.len();
        }
        keys
    };
    let ((), keys) = tokio::join!(cluster.stop(member), read);
    assert_eq!(keys, KEYS);
    cluster.stop_all().await;
}

/// As in etcd, where the member that took a write answers once it has applied it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_is_seen_at_once_by_the_member_that_took_it() {
    let cluster = Cluster::start(3).await;
    for i in 0..60 {
        let kv = cluster.members[i % 3].as_ref().unwrap().kv();
        let written = kv.put(put("a", &i.to_string())).await.unwrap().header.unwrap().revision;
        let read = kv.range(pb::RangeRequest { serializable: true, ..get("a") }).await.unwrap();
        assert!(read.header.unwrap().revision >= written, "member {} lags behind its own answers", i % 3);
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_quorum_every_call_ends_in_time_and_says_why() {
    let mut cluster = Cluster::start(3).await;
    let kv = client(&cluster);
    kv.put(put("a", "1")).await.unwrap();
    let leader = cluster.leader().await;
    let local = cluster.members[leader].as_ref().unwrap().kv();
    let mut watch = local.watch(pb::WatchCreateRequest { key: "b".into(), ..Default::default() }).await.unwrap();
    assert!(watch.next().await.unwrap().unwrap().created);
    let channel = dial(cluster.members[leader].as_ref().unwrap());
    let target_id = cluster.members[(leader + 1) % 3].as_ref().unwrap().member_id();
    for follower in (0..3).filter(|index| *index != leader) {
        cluster.stop(follower).await;
    }

    let started = tokio::time::Instant::now();
    let (mut reader, mut writer) = (KvClient::new(channel.clone()), KvClient::new(channel.clone()));
    let (read, write, lease) = tokio::join!(
        reader.range(get("a")),
        writer.put(put("a", "2")),
        local.lease_grant(pb::LeaseGrantRequest { ttl: 60, id: 0 })
    );
    assert!(started.elapsed() < Duration::from_millis(REQUEST_MS_MAX) + REQUEST_GRACE + Duration::from_secs(1));
    assert!(lease.is_err(), "{lease:?}");
    assert_eq!(refused(write), ApiError::TimeoutConnectionLost, "it may be done");
    // The latter if its last round of asking outlasts its time.
    let read = refused(read);
    assert!(matches!(read, ApiError::NoLeader | ApiError::Timeout), "{read:?}");
    // The followers left in good order, so that this member knows what is in its log; others may answer from it.
    let stale = local.range(pb::RangeRequest { serializable: true, ..get("a") }).await.unwrap();
    assert_eq!(stale.kvs[0].value, "1");
    // A watch that needs a leader does not stay silent.
    let ended = tokio::time::timeout(Duration::from_secs(10), watch.next()).await.expect("an end in time");
    assert!(matches!(ended, Some(Err(KvError::Api(ApiError::NoLeader)))), "{ended:?}");
    assert!(local.status().await.unwrap().errors.contains(&ApiError::NoLeader.text().to_owned()));
    let late = local.put(put("a", "3")).await;
    assert!(matches!(&late, Err(KvError::Api(ApiError::NoLeader | ApiError::Timeout)) | Err(KvError::Unknown(_))));
    let moved = MaintenanceClient::new(channel).move_leader(pb::MoveLeaderRequest { target_id }).await;
    assert_eq!(refused(moved), ApiError::TimeoutLeaderTransfer);

    for follower in (0..3).filter(|index| *index != leader) {
        cluster.restart(follower).await;
    }
    cluster.wait_for_leader().await;
    kv.put(put("a", "4")).await.unwrap();
    assert_eq!(kv.range(get("a")).await.unwrap().kvs[0].value, "4");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[allow(clippy::disallowed_methods)] // it is to block
async fn a_member_that_cannot_apply_refuses_what_must_not_be_stale() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let behind = cluster.members[(leader + 1) % 3].as_ref().unwrap();
    // The member that applies there reports the lease, and is held up by that.
    let (release, released) = mpsc::channel::<()>();
    let released = Mutex::new(released);
    behind.mvcc().observe_leases(Arc::new(move |_| {
        // An error once `release` is gone: nobody is held up any more.
        let _ = tokio::task::block_in_place(|| released.lock().unwrap().recv());
    }));
    let grant = pb::LeaseGrantRequest { ttl: 600, id: 0 };
    cluster.members[leader].as_ref().unwrap().kv().lease_grant(grant).await.unwrap();

    let mut kv = KvClient::new(dial(behind));
    assert_eq!(refused(kv.range(get("a")).await), ApiError::TimeoutWaitAppliedIndex);
    kv.range(pb::RangeRequest { serializable: true, ..get("a") }).await.unwrap();
    drop(release);
    kv.range(get("a")).await.unwrap();
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everything_survives_a_restart_of_all_members() {
    let mut cluster = Cluster::start(1).await;
    let kv = cluster.members[0].as_ref().unwrap().kv();
    let lease = kv.lease_grant(pb::LeaseGrantRequest { ttl: 600, id: 0 }).await.unwrap().id;
    kv.put(pb::PutRequest { lease, ..put("leased", "x") }).await.unwrap();
    let last = kv.put(put("a", "1")).await.unwrap().header.unwrap();
    drop(kv);
    cluster.stop(0).await;
    cluster.restart(0).await;
    cluster.wait_for_leader().await;
    let kv = cluster.members[0].as_ref().unwrap().kv();
    let found = kv.range(get("a")).await.unwrap();
    assert_eq!(found.kvs[0].mod_revision, last.revision);
    let header = found.header.unwrap();
    assert_eq!((header.cluster_id, header.member_id), (last.cluster_id, last.member_id));
    assert_eq!(kv.lease_keep_alive_once(lease).await.unwrap().ttl, 600);
    cluster.stop_all().await;
}
