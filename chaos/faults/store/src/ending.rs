//! The data that is read from every member at the end: the log of all changes, and the hash of its state.

use keelstone_chaos_bed::{Failure, Outcome};
use keelstone_checkers::Event;
use keelstone_etcd_api::{mvccpb, pb};
use keelstone_workloads::requests::{put, revision};
use serde::Serialize;
use serde_json::json;

use crate::{
    cluster::Cluster,
    constants::HEAL_TIME_MAX,
    etcd_client::{EtcdClient, Reply},
    record::{Class, Line, Recorder},
    retry::Retry,
};

/// The source of these lines.
pub const STORE: &str = "store";
/// The last key that is written: every log ends with it.
pub const LAST: &str = "zz-last";

/// Turns a change into the form in which the history keeps it.
type Convert = fn(&mvccpb::Event) -> Event;

/// Records the log and the hash of each member.
///
/// # Errors
/// A member that does not tell, although all faults are over: it has broken its promise. [`Failure::Impossible`] only if what
/// it should tell is compacted.
pub async fn record(cluster: &Cluster, recorder: &Recorder, convert: Convert) -> Outcome<()> {
    let names = cluster.names();
    let last = marker(cluster, &names).await?;
    let mut from = Start::Beginning;
    for name in &names {
        let start_us = recorder.now_us();
        let events = log(cluster, name, last, &mut from, convert).await?;
        add(recorder, name, "log", start_us, &events);
        let start_us = recorder.now_us();
        let hash = hash(cluster, name, last).await?;
        add(recorder, name, "hash", start_us, &json!({"revision": last, "hash": hash}));
    }
    Ok(())
}

fn add(recorder: &Recorder, host: &str, kind: &str, start_us: u64, what: &impl Serialize) {
    recorder.add(Line {
        source: STORE.into(),
        client: 0,
        host: host.to_owned(),
        start_us,
        end_us: recorder.now_us(),
        kind: kind.into(),
        class: Class::Info,
        writes: false,
        what: serde_json::to_value(what).unwrap_or_default(),
    });
}

/// A client for questions whose answers are long: an overloaded machine takes its time for them.
fn patient(cluster: &Cluster, name: &str) -> Outcome<EtcdClient> {
    let mut client = cluster.observer_of(name)?;
    client.call_time_max = HEAL_TIME_MAX;
    Ok(client)
}

async fn marker(cluster: &Cluster, names: &[String]) -> Outcome<i64> {
    let (retry, mut tries) = (Retry::begin(), 0_usize);
    loop {
        let reply = cluster.observer_of(&names[tries % names.len()])?.put(put(LAST, tries.to_string())).await;
        match reply {
            Reply::Ok(answer) => return Ok(revision(&answer.header)),
            Reply::Failed(error) | Reply::Unknown(error) => {
                retry.again(&format!("no member takes a write: {error}")).await?;
            }
        }
        tries += 1;
    }
}

/// Where the logs begin, the same for all members.
enum Start {
    /// With the first revision.
    Beginning,
    /// Older ones are compacted: with the state at this one.
    Compacted(i64),
}

/// Every change to `last`, by a watch; what was compacted away is replaced by the state that was left.
async fn log(cluster: &Cluster, name: &str, last: i64, from: &mut Start, convert: Convert) -> Outcome<Vec<Event>> {
    if matches!(from, Start::Beginning) {
        match changes(cluster, name, 1, last, convert).await? {
            Read::All(events) => return Ok(events),
            Read::Compacted(revision) => *from = Start::Compacted(revision),
        }
    }
    let Start::Compacted(at) = *from else { return Ok(Vec::new()) };
    let request =
        pb::RangeRequest { key: vec![0].into(), range_end: vec![0].into(), revision: at, ..Default::default() };
    let retry = Retry::begin();
    let state = loop {
        let reply = patient(cluster, name)?.range(request.clone()).await;
        match reply {
            Reply::Ok(state) => break state,
            Reply::Failed(error) | Reply::Unknown(error) => {
                retry.again(&format!("{name} does not tell its state at {at}: {error}")).await?;
            }
        }
    };
    let there = state.kvs.into_iter().map(|kv| convert(&mvccpb::Event { kv: Some(kv), ..Default::default() }));
    let mut events: Vec<Event> = there.collect();
    events.sort();
    match changes(cluster, name, at + 1, last, convert).await? {
        Read::All(rest) => events.extend(rest),
        Read::Compacted(_) => return Err(Failure::impossible(format!("the log of {name} is compacted meanwhile"))),
    }
    Ok(events)
}

enum Read {
    All(Vec<Event>),
    Compacted(i64),
}

async fn changes(cluster: &Cluster, name: &str, from: i64, last: i64, convert: Convert) -> Outcome<Read> {
    let retry = Retry::begin();
    loop {
        match watched(patient(cluster, name)?, from, last, convert).await {
            Ok(read) => return Ok(read),
            Err(said) => retry.again(&format!("{name} does not tell its log: {said}")).await?,
        }
    }
}

/// One watch. A stream that stays open and silent uses up all patience.
async fn watched(mut client: EtcdClient, from: i64, last: i64, convert: Convert) -> Result<Read, String> {
    let create = pb::WatchCreateRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        start_revision: from,
        ..Default::default()
    };
    let mut stream = client.watch(create).await?;
    let mut events: Vec<Event> = Vec::new();
    while events.last().is_none_or(|e| e.revision < last) {
        let answer = tokio::time::timeout(HEAL_TIME_MAX, stream.message()).await;
        let answer = answer.map_err(|_| "no answer".to_owned())?.map_err(|e| e.to_string())?;
        let answer = answer.ok_or_else(|| "the watch ended".to_owned())?;
        if answer.canceled && answer.compact_revision > 0 {
            return Ok(Read::Compacted(answer.compact_revision));
        }
        if answer.canceled {
            return Err(format!("the watch ended: {}", answer.cancel_reason));
        }
        events.extend(answer.events.iter().map(convert));
    }
    // A lease may have ended since.
    events.retain(|e| e.revision <= last);
    Ok(Read::All(events))
}

async fn hash(cluster: &Cluster, name: &str, at: i64) -> Outcome<u32> {
    let retry = Retry::begin();
    loop {
        let reply = patient(cluster, name)?.hash_kv(at).await;
        match reply {
            Reply::Ok(answer) => return Ok(answer.hash),
            Reply::Failed(error) | Reply::Unknown(error) => {
                retry.again(&format!("{name} does not tell the hash of its state: {error}")).await?;
            }
        }
    }
}
