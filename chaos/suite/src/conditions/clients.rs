//! The load. Calls are sent at a fixed rate, whatever became of earlier ones, so an outage costs writes in proportion to
//! its length. They are recorded as calls of the workload `register`, whose checkers then judge them.

use std::{
    fs::File,
    io::Read,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use keelstone_chaos_store::{Cluster, EtcdClient, Line, Recorder, Reply};
use keelstone_checkers::{Call, Event, Operation, Outcome as CallOutcome};
use keelstone_etcd_api::{mvccpb, pb};
use keelstone_workloads::{
    registers,
    requests::{get, text},
};
use tokio::{
    sync::RwLock,
    time::{Instant, interval, sleep_until},
};

use super::{figures::Write, members::NAMES};
use crate::failure::Outcome;

pub const WORKLOAD: &str = "register";
/// The size of an ordinary value.
pub const VALUE_BYTES: usize = 200;
/// A value starts with its number, and goes on with random bytes, which cannot be compressed.
const NUMBER_BYTES: usize = 8;
/// The shortest interval between the writes that measure a fail-over.
const PROBE_INTERVAL_MIN: Duration = Duration::from_millis(4);
/// Later the interval is this part of the time that has passed.
const PROBE_RESOLUTION: u32 = 25;

pub struct Clients {
    pub recorder: Recorder,
    /// One for each member, shared by all calls to it.
    connections: Vec<Mutex<EtcdClient>>,
    random: File,
    next_number: AtomicU64,
    /// The number of the newest acknowledged write of an ordinary value. Reads ask for its key.
    newest: AtomicU64,
    /// Every call in progress holds it for reading.
    in_progress: RwLock<()>,
}

fn key(number: u64) -> String {
    format!("{WORKLOAD}/{number:06}")
}

/// A value as the history keeps it. The hashes of the members' states cover the random bytes.
fn abridged(value: &[u8]) -> String {
    format!("{} of {} bytes", text(&value[..value.len().min(NUMBER_BYTES)]), value.len())
}

/// A change of the store as the history keeps it.
pub fn event(event: &mvccpb::Event) -> Event {
    let kv = event.kv.clone().unwrap_or_default();
    let is_put = event.r#type == i32::from(mvccpb::event::EventType::Put);
    Event { revision: kv.mod_revision, key: text(&kv.key), value: is_put.then(|| abridged(&kv.value)) }
}

impl Clients {
    /// A call that is not answered within `patience` has failed.
    pub fn new(cluster: &Cluster, recorder: Recorder, patience: Duration) -> Outcome<Self> {
        let mut connections = Vec::new();
        for (name, number) in NAMES.into_iter().zip(0..) {
            let mut client = cluster.client(name, number)?;
            client.call_time_max = patience;
            connections.push(Mutex::new(client));
        }
        Ok(Self {
            recorder,
            connections,
            random: File::open("/dev/urandom")?,
            next_number: AtomicU64::new(1),
            newest: AtomicU64::new(0),
            in_progress: RwLock::new(()),
        })
    }

    /// Sends a write and a read to each of `members` every `period`, until `is_over`, and waits for the writes.
    pub async fn load(
        self: &Arc<Self>,
        members: &[usize],
        period: Duration,
        bytes: usize,
        is_over: impl Fn() -> bool,
    ) -> Vec<Write> {
        let (mut ticks, mut writes) = (interval(period.div_f64(members.len() as f64)), Vec::new());
        for &member in members.iter().cycle() {
            ticks.tick().await;
            if is_over() {
                break;
            }
            writes.push(tokio::spawn(self.clone().write(member, bytes)));
            tokio::spawn(self.clone().read(member));
        }
        join_all(writes).await.into_iter().flatten().collect()
    }

    /// The time until one of `members` acknowledges a write. New writes are sent while earlier ones hang.
    pub async fn time_to_write(self: &Arc<Self>, members: &[usize]) -> Duration {
        let (begun, mut writes, mut turn) = (Instant::now(), FuturesUnordered::new(), 0);
        let mut next = begun;
        loop {
            tokio::select! {
                () = sleep_until(next) => {
                    writes.push(tokio::spawn(self.clone().write(members[turn % members.len()], VALUE_BYTES)));
                    turn += 1;
                    next = Instant::now() + PROBE_INTERVAL_MIN.max(begun.elapsed() / PROBE_RESOLUTION);
                }
                Some(ended) = writes.next() => {
                    if matches!(ended, Ok(Write { acknowledged_us: Some(_), .. })) {
                        return begun.elapsed();
                    }
                }
            }
        }
    }

    /// Waits until all calls have ended and are in the history.
    pub async fn settle(&self) {
        drop(self.in_progress.write().await);
    }

    /// Writes a new key.
    pub async fn write(self: Arc<Self>, member: usize, bytes: usize) -> Write {
        let _in_progress = self.in_progress.read().await;
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let mut value = vec![0; bytes];
        (&self.random).read_exact(&mut value).expect("reads of /dev/urandom do not fail");
        value[..NUMBER_BYTES].copy_from_slice(format!("{number:0NUMBER_BYTES$}").as_bytes());
        let call = Call::Write { key: key(number), value: abridged(&value) };
        let request = pb::PutRequest { key: key(number).into(), value: value.into(), ..Default::default() };
        let (mut client, sent_us) = (self.connection(member).clone(), self.recorder.now_us());
        let reply = client.put(request).await.map(|answer| registers::written(&answer.header));
        let acknowledged_us = reply.error().is_none().then(|| self.recorder.now_us());
        if acknowledged_us.is_some() && bytes == VALUE_BYTES {
            self.newest.fetch_max(number, Ordering::Relaxed);
        }
        self.end(member, client, sent_us, call, reply);
        Write { sent_us, acknowledged_us }
    }

    async fn read(self: Arc<Self>, member: usize) {
        let _in_progress = self.in_progress.read().await;
        let key = key(self.newest.load(Ordering::Relaxed));
        let (mut client, sent_us) = (self.connection(member).clone(), self.recorder.now_us());
        let reply = client.range(get(&key)).await.map(|mut answer| {
            answer.kvs.iter_mut().for_each(|kv| kv.value = abridged(&kv.value).into());
            registers::read(&answer)
        });
        self.end(member, client, sent_us, Call::Read { key }, reply);
    }

    fn connection(&self, member: usize) -> MutexGuard<'_, EtcdClient> {
        self.connections[member].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a call. Later calls use its connection, or dial again if it gave that up.
    fn end(&self, member: usize, client: EtcdClient, start_us: u64, call: Call, reply: Reply<CallOutcome>) {
        *self.connection(member) = client;
        let (class, writes, end_us) = (reply.class(), !call.is_read(), self.recorder.now_us());
        let outcome = match reply {
            Reply::Ok(outcome) => outcome,
            Reply::Failed(error) => CallOutcome::Failed { error },
            Reply::Unknown(error) => CallOutcome::Unknown { error },
        };
        let client = member as u32;
        self.recorder.add(Line {
            source: WORKLOAD.into(),
            client,
            host: NAMES[member].into(),
            start_us,
            end_us,
            kind: if writes { "write" } else { "read" }.into(),
            class,
            writes,
            what: serde_json::to_value(Operation { client, start_us, end_us, call, outcome }).unwrap_or_default(),
        });
    }
}
