//! An S3 bucket in memory that all machines share.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use keelstone_env::WallClock;
use keelstone_offsite::{Bucket, Object, OffsiteError};
use keelstone_world::SimClock;

/// The path of the masters' `--backup-url`.
pub const PREFIX: &str = "cluster/";
const LATENCY: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// No request arrives.
    Down,
    /// Requests are carried out, and their answers are lost.
    Unanswered,
}

pub struct SimBucket {
    clock: SimClock,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Each with the time of its upload.
    objects: BTreeMap<String, (Bytes, u64)>,
    outage: Option<Outage>,
}

impl SimBucket {
    pub fn new(clock: SimClock) -> Self {
        Self { clock, state: Mutex::default() }
    }

    pub fn set_outage(&self, outage: Option<Outage>) {
        self.state().outage = outage;
    }

    /// All objects below `prefix`, whatever the outage.
    pub fn objects(&self, prefix: &str) -> Vec<Object> {
        let object = |(key, (content, unix_ms)): (&String, &(Bytes, u64))| Object {
            key: key.clone(),
            bytes: content.len() as u64,
            modified_unix_ms: *unix_ms,
        };
        self.state().objects.iter().filter(|(key, _)| key.starts_with(prefix)).map(object).collect()
    }

    async fn request<T>(&self, work: impl FnOnce() -> T + Send) -> Result<T, OffsiteError> {
        tokio::time::sleep(LATENCY).await;
        let outage = self.state().outage;
        let done = (outage != Some(Outage::Down)).then(work);
        done.filter(|_| outage.is_none()).ok_or_else(|| OffsiteError::Request("the bucket does not answer".into()))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic under this lock")
    }
}

#[async_trait]
impl Bucket for SimBucket {
    fn name(&self) -> &str {
        "backups"
    }

    async fn put(&self, key: &str, content: Bytes) -> Result<(), OffsiteError> {
        let unix_ms = || self.clock.since_unix_epoch().as_millis() as u64;
        self.request(|| drop(self.state().objects.insert(key.to_owned(), (content, unix_ms())))).await
    }

    async fn get(&self, key: &str, _bytes_max: usize) -> Result<Bytes, OffsiteError> {
        let found = self.request(|| self.state().objects.get(key).map(|(content, _)| content.clone())).await?;
        found.ok_or_else(|| OffsiteError::Missing(key.to_owned()))
    }

    async fn list(&self, prefix: &str) -> Result<Vec<Object>, OffsiteError> {
        self.request(|| self.objects(prefix)).await
    }

    async fn delete(&self, key: &str) -> Result<(), OffsiteError> {
        self.request(|| drop(self.state().objects.remove(key))).await
    }
}
