//! The cost of large answers, slow readers and many leases.

use std::time::Duration;

use futures::StreamExt;
use keelstone_env::{ChannelOptions, Env, channel};
use keelstone_etcd_api::{
    ApiError,
    pb::{self, kv_client::KvClient, lease_client::LeaseClient, request_op::Request},
};
use keelstone_store_client::KvError;
use keelstone_store_server::constants::{WATCH_QUEUED_BYTES_MAX, WRITE_READS_BYTES_MAX};
use tokio::time::Instant;

use crate::{
    common::{Cluster, get, put},
    http_and_tls::fetch,
    requests::{all, delete},
};

const MIB: usize = 1 << 20;

fn txn(requests: Vec<Request>) -> pb::TxnRequest {
    let op = |request| pb::RequestOp { request: Some(request) };
    pb::TxnRequest { success: requests.into_iter().map(op).collect(), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_write_reads_is_bounded_before_it_enters_the_log() {
    let cluster = Cluster::start(1).await;
    let member = cluster.members[0].as_ref().unwrap();
    let kv = member.kv();
    let value = "v".repeat(MIB);
    let count = WRITE_READS_BYTES_MAX / MIB;
    for i in 0..count {
        kv.put(put(&format!("k{i}"), &value)).await.unwrap();
    }
    let applied = member.mvcc().applied();
    let too_large = |error| matches!(error, KvError::Api(ApiError::RequestTooLarge));
    let write = txn(vec![Request::RequestPut(put("a", "1")), Request::RequestRange(all())]);
    assert!(too_large(kv.txn(write).await.unwrap_err()));
    assert!(too_large(kv.delete_range(delete("k", "l")).await.unwrap_err()));
    // A txn that only reads has no such bound, and needs no entry.
    let answer = kv.txn(txn(vec![Request::RequestRange(all())])).await.unwrap();
    assert!(answer.succeeded && answer.header.is_some_and(|header| header.raft_term > 0));
    assert_eq!(member.mvcc().applied(), applied);
    let within = txn(vec![Request::RequestPut(put("a", "1")), Request::RequestRange(get("k1"))]);
    assert!(kv.txn(within).await.unwrap().succeeded);
    assert_eq!(
        kv.delete_range(pb::DeleteRangeRequest { prev_kv: false, ..delete("k", "l") }).await.unwrap().deleted,
        64
    );
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_that_nobody_reads_hold_few_bytes_each_and_miss_nothing() {
    const STREAMS: usize = 4;
    const WRITES: usize = 24;
    let cluster = Cluster::start(1).await;
    let member = cluster.members[0].as_ref().unwrap();
    let kv = member.kv();
    let mut watches = Vec::new();
    for _ in 0..STREAMS {
        let request = pb::WatchCreateRequest { key: "k".into(), prev_kv: true, ..Default::default() };
        watches.push(kv.watch(request).await.unwrap());
    }
    for watch in &mut watches {
        assert!(watch.next().await.unwrap().unwrap().created);
    }
    for i in 0..WRITES {
        kv.put(put("k", &format!("{i:02}{}", "v".repeat(MIB)))).await.unwrap();
    }
    let queued = || async {
        let metrics = fetch(member.client_address(), "/metrics").await.1;
        let line = metrics.lines().find_map(|line| line.strip_prefix("etcd_debugging_mvcc_events_total "));
        line.unwrap().parse::<usize>().unwrap()
    };
    // They come to rest with full queues.
    let mut before = 0;
    loop {
        tokio::time::sleep(Duration::from_millis(300)).await;
        let now = queued().await;
        if now == before && now >= STREAMS {
            break;
        }
        before = now;
    }
    assert!(before <= STREAMS * WATCH_QUEUED_BYTES_MAX / MIB, "{before} events are queued");
    for mut watch in watches {
        let mut seen = 0;
        while seen < WRITES {
            let response = tokio::time::timeout(Duration::from_secs(20), watch.next()).await.unwrap().unwrap().unwrap();
            for event in response.events {
                assert!(event.kv.unwrap().value.starts_with(format!("{seen:02}").as_bytes()));
                assert_eq!(event.prev_kv.is_some(), seen > 0);
                seen += 1;
            }
        }
    }
    cluster.stop_all().await;
}

/// As when several kube-apiservers start at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hundreds_of_ranges_are_streamed_at_a_time() {
    const STREAMS: usize = 200;
    let cluster = Cluster::start(1).await;
    let kv = cluster.members[0].as_ref().unwrap().kv();
    for i in 0..16 {
        kv.put(put(&format!("k{i}"), &"v".repeat(MIB / 16))).await.unwrap();
    }
    // Too narrow for any of them to end before it is read.
    let options = ChannelOptions { stream_window_bytes: 1_024, ..ChannelOptions::default() };
    let channel = channel(&Env::os(), &cluster.endpoints()[0], options).unwrap();
    let client = || KvClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
    let mut open = Vec::new();
    for _ in 0..STREAMS {
        open.push(client().range_stream(all()).await.unwrap().into_inner());
    }
    for mut stream in open.into_iter().step_by(100) {
        let mut keys = 0;
        while let Some(chunk) = stream.message().await.unwrap() {
            keys += chunk.range_response.unwrap().kvs.len();
        }
        assert_eq!(keys, 16);
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_leases_are_renewed_on_one_stream_side_by_side() {
    const LEASES: u32 = 1_000;
    const ALONE: u32 = 50;
    let cluster = Cluster::start(3).await;
    let follower = (cluster.leader().await + 1) % 3;
    let kv = cluster.members[follower].as_ref().unwrap().kv();
    let grants = (1..=LEASES).map(|id| kv.lease_grant(pb::LeaseGrantRequest { ttl: 600, id: id.into() }));
    let granted: Vec<_> = futures::stream::iter(grants).buffer_unordered(100).collect().await;
    assert!(granted.iter().all(Result::is_ok));
    let channel = channel(&Env::os(), &cluster.endpoints()[follower], ChannelOptions::default()).unwrap();

    let started = Instant::now();
    for id in 1..=ALONE {
        kv.lease_keep_alive_once(id.into()).await.unwrap();
    }
    let one = started.elapsed() / ALONE;
    let started = Instant::now();
    let requests = futures::stream::iter((1..=LEASES).map(|id| pb::LeaseKeepAliveRequest { id: id.into() }));
    let mut answers = LeaseClient::new(channel).lease_keep_alive(requests).await.unwrap().into_inner();
    for id in 1..=LEASES {
        let answer = answers.message().await.unwrap().unwrap();
        assert_eq!((answer.id, answer.ttl), (id.into(), 600), "in the order of the requests");
    }
    assert!(answers.message().await.unwrap().is_none());
    let all = started.elapsed();
    assert!(all < one * LEASES / 2, "{LEASES} took {all:?}, one alone {one:?}");
    cluster.stop_all().await;
}
