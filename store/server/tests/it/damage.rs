//! A member whose state is damaged serves nothing of it, in whatever way it is asked, until it is repaired.

use std::time::Duration;

use futures::StreamExt;
use keelstone_env::{ChannelOptions, Env, channel};
use keelstone_etcd_api::{
    ApiError,
    healthpb::{HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient},
    pb::{self, kv_client::KvClient, maintenance_client::MaintenanceClient},
};
use keelstone_mvcc::{Command, Entry, Op, Payload};
use keelstone_store_client::{EtcdKv, KvError, WatchStream};
use keelstone_store_server::RunningStore;
use tonic::{Code, transport::Channel};

use crate::common::{Cluster, get, put};

/// Time in which a difference must be found, and repaired.
const REPAIR_S_MAX: u64 = 30;

fn member(cluster: &Cluster, index: usize) -> &RunningStore {
    cluster.members[index].as_ref().unwrap()
}

async fn watch(kv: &dyn EtcdKv, key: &str) -> WatchStream {
    let request = pb::WatchCreateRequest { key: key.to_owned().into(), ..Default::default() };
    kv.watch(request).await.unwrap()
}

/// Reads a watch to its end, and says how it ended.
async fn end_of(mut watch: WatchStream) -> Option<KvError> {
    let end = async {
        loop {
            match watch.next().await {
                Some(Ok(_)) => {}
                Some(Err(error)) => return Some(error),
                None => return None,
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(REPAIR_S_MAX), end).await.expect("an end in time")
}

fn is_corrupt<T>(result: &Result<T, KvError>) -> bool {
    matches!(result, Err(KvError::Api(ApiError::Corrupt)))
}

/// Turns the alarm CORRUPT of the only member on or off.
async fn alarm(member: &RunningStore, action: pb::alarm_request::AlarmAction) {
    let (member_id, alarm) = (member.member_id(), pb::AlarmType::Corrupt.into());
    let request = pb::AlarmRequest { action: action.into(), member_id, alarm };
    member.raft().propose(Op::Alarm(request)).await.unwrap();
}

async fn health(channel: &Channel) -> ServingStatus {
    let answer = HealthClient::new(channel.clone()).check(HealthCheckRequest::default()).await;
    answer.unwrap().into_inner().status()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_way_in_is_closed() {
    let cluster = Cluster::start(1).await;
    let member = member(&cluster, 0);
    let kv = member.kv();
    let channel = channel(&Env::os(), member.client_address(), ChannelOptions::default()).unwrap();
    kv.put(put("a", "1")).await.unwrap();
    let running = watch(&*kv, "a").await;
    assert_eq!(health(&channel).await, ServingStatus::Serving);

    // Nobody is there to repair it.
    alarm(member, pb::alarm_request::AlarmAction::Activate).await;
    assert!(matches!(end_of(running).await, Some(KvError::Api(ApiError::Corrupt))));
    assert!(matches!(end_of(watch(&*kv, "a").await).await, Some(KvError::Api(ApiError::Corrupt))));
    for serializable in [false, true] {
        let range = pb::RangeRequest { serializable, ..get("a") };
        assert!(is_corrupt(&kv.range(range.clone()).await));
        assert!(is_corrupt(&kv.range(pb::RangeRequest { range_end: "b".into(), ..range.clone() }).await));
        let op = pb::RequestOp { request: Some(pb::request_op::Request::RequestRange(range)) };
        assert!(is_corrupt(&kv.txn(pb::TxnRequest { success: vec![op], ..Default::default() }).await));
    }
    assert!(is_corrupt(&kv.put(put("a", "2")).await));
    assert_eq!(health(&channel).await, ServingStatus::NotServing);
    let stream = KvClient::new(channel.clone()).range_stream(get("a")).await.map(drop);
    let snapshot = MaintenanceClient::new(channel.clone()).snapshot(pb::SnapshotRequest {}).await.map(drop);
    for refused in [stream, snapshot] {
        assert_eq!(refused.unwrap_err().code(), Code::DataLoss);
    }
    assert!(kv.status().await.unwrap().errors.iter().any(|error| error.contains("CORRUPT")));

    alarm(member, pb::alarm_request::AlarmAction::Deactivate).await;
    assert_eq!(kv.range(get("a")).await.unwrap().kvs[0].value, "1");
    assert_eq!(health(&channel).await, ServingStatus::Serving);
    cluster.stop_all().await;
}

/// Makes a member take something for the next entry that the log does not have there.
fn plant(member: &RunningStore, key: &str) {
    let applied = member.mvcc().applied();
    let command = Command { caller: None, proposer_term: 1, op: Some(Op::Put(put(key, "wrong"))) };
    let entry = Entry { index: applied.index + 1, term: 1, log_id: applied.log_id, payload: Payload::Command(command) };
    member.mvcc().apply(vec![entry]).unwrap()[0].as_ref().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_planted_difference_ends_watches_and_is_repaired() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (leader, damaged) = (member(&cluster, leader), member(&cluster, (leader + 1) % 3));
    leader.kv().put(put("a", "right")).await.unwrap();
    let same = || cluster.running().all(|member| member.mvcc().applied() == leader.mvcc().applied());
    let rests = async {
        while !same() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(REPAIR_S_MAX), rests).await.unwrap();

    let running = watch(&*damaged.kv(), "a").await;
    plant(damaged, "a");
    leader.kv().put(put("b", "1")).await.unwrap();
    assert!(matches!(end_of(running).await, Some(KvError::Api(ApiError::Corrupt))));
    let kv = damaged.kv();
    let repaired = async {
        loop {
            match kv.range(get("a")).await {
                Ok(found) => return found,
                Err(error) => assert!(is_corrupt(&Err::<(), _>(error))),
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let found = tokio::time::timeout(Duration::from_secs(REPAIR_S_MAX), repaired).await.unwrap();
    assert_eq!(found.kvs[0].value, "right");

    // The majority may be the one that has lost a write.
    let (disk, index) = (Env::os(), cluster.running().position(|member| member.member_id() == damaged.member_id()));
    let files = disk.disk().list(&cluster.config(index.unwrap()).data_dir).unwrap();
    let kept = files.iter().find(|file| file.to_string_lossy().contains("/replaced-")).expect("the old state is kept");
    keelstone_backup::etcd::EtcdFile::open(&**disk.disk(), kept, false).unwrap();
    assert!(disk.disk().read(kept).unwrap().windows(5).any(|bytes| bytes == b"wrong"));
    cluster.stop_all().await;
}
