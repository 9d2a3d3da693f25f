//! Clients that read, write and compare-and-set ConfigMaps, and record every call.

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use keelstone_checkers::{Call, History, Operation, Outcome};
use keelstone_consistency::config_maps::{compare_and_set, outcome, read_path};
use tokio::task::JoinHandle;

use crate::http_client::{Connection, Endpoint, Sent};

const CLIENTS: u32 = 4;
const KEYS: u64 = 6;
/// The pause after each call.
const PAUSE: Duration = Duration::from_millis(40);
/// A call that takes longer has an unknown outcome.
const CALL_MAX: Duration = Duration::from_secs(5);

pub struct Registers {
    clients: Vec<JoinHandle<()>>,
    stop: Arc<AtomicBool>,
    operations: Arc<Mutex<Vec<Operation>>>,
}

/// One client: its connection, what it knows of each register, and its record.
struct Client {
    number: u32,
    connection: Connection,
    collection: String,
    clock: Arc<Instant>,
    operations: Arc<Mutex<Vec<Operation>>>,
}

impl Registers {
    /// Starts the clients. `clock`'s start is time zero of the history.
    pub fn start(endpoint: &Endpoint, namespace: &str, clock: &Arc<Instant>) -> Self {
        let operations = Arc::new(Mutex::new(Vec::new()));
        let stop = Arc::new(AtomicBool::new(false));
        let clients = (0..CLIENTS).map(|number| {
            let client = Client {
                number,
                connection: Connection::new(endpoint),
                collection: format!("/api/v1/namespaces/{namespace}/configmaps"),
                clock: clock.clone(),
                operations: operations.clone(),
            };
            tokio::spawn(client.run(stop.clone()))
        });
        Self { clients: clients.collect(), stop, operations }
    }

    /// Lets every client end its call, and returns the history.
    pub async fn stop(self) -> History {
        self.stop.store(true, Ordering::Relaxed);
        for client in self.clients {
            let _ = client.await;
        }
        let mut operations = std::mem::take(&mut *self.operations.lock().unwrap_or_else(PoisonError::into_inner));
        operations.sort_by_key(|o| (o.start_us, o.end_us));
        History { operations }
    }
}

impl Client {
    async fn run(mut self, stop: Arc<AtomicBool>) {
        for turn in 0_u64.. {
            if stop.load(Ordering::Relaxed) {
                return;
            }
            // Clients walk over the registers at different strides, so that they meet.
            let key = format!("r{}", (turn / 2 + u64::from(self.number) * 2) % KEYS);
            let mod_revision = self.read(&key).await;
            if let (Some(expected), true) = (mod_revision, turn % 2 == 0) {
                let value = format!("{}-{turn}", self.number);
                self.compare_and_set(&key, expected, value).await;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn now_us(&self) -> u64 {
        u64::try_from(self.clock.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    fn record(&self, start_us: u64, call: Call, sent: Sent) -> Outcome {
        let outcome = outcome(&call, sent);
        let operation =
            Operation { client: self.number, start_us, end_us: self.now_us(), call, outcome: outcome.clone() };
        self.operations.lock().unwrap_or_else(PoisonError::into_inner).push(operation);
        outcome
    }

    /// A consistent read. Returns the object's revision, 0 if there is none.
    async fn read(&mut self, key: &str) -> Option<i64> {
        let start_us = self.now_us();
        let sent = self.connection.get(&read_path(&self.collection, key, false), CALL_MAX).await;
        match self.record(start_us, Call::Read { key: key.to_owned() }, sent) {
            Outcome::Read { mod_revision, .. } => Some(mod_revision),
            _ => None,
        }
    }

    async fn compare_and_set(&mut self, key: &str, expected: i64, value: String) {
        let (method, path, object) = compare_and_set(&self.collection, key, expected, &value);
        let start_us = self.now_us();
        let sent = self.connection.send(method, &path, Some(&object), CALL_MAX).await;
        self.record(start_us, Call::CompareAndSet { key: key.to_owned(), expected, value }, sent);
    }
}
