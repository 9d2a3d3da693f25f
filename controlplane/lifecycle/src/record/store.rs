//! The record in the store, and a master's copy of it. Both are sealed with the recovery key, so that no snapshot shows
//! the CAs' keys.

use std::sync::Arc;

use futures::StreamExt;
use keelstone_env::Env;
use keelstone_etcd_api::pb::{self, compare, request_op};
use keelstone_offsite::Key;
use keelstone_store_client::{EtcdKv, KvError};
use tokio::sync::Mutex;

use super::Record;
use crate::{Error, layout::RECOVERY_KEY, pki::Pki};

/// Outside the API server's keys: no permission of Kubernetes reads it.
pub(crate) const STORE_KEY: &str = "/keelstone/record";
/// The file of the record's copy.
pub const RECORD: &str = "record";
/// How often an update starts anew because somebody else has written.
const CONFLICTS_MAX: u32 = 100;

/// The recovery key.
#[derive(Clone)]
pub struct Seal {
    pub(crate) text: String,
    key: Arc<Key>,
}

impl Seal {
    pub fn new(text: String) -> Result<Self, Error> {
        let key = Key::parse(&text).map_err(|error| Error::Refused(format!("the recovery key: {error}")))?;
        Ok(Self { text, key: Arc::new(key) })
    }

    pub fn of(pki: &Pki) -> Result<Self, Error> {
        Self::new(pki.read(RECOVERY_KEY)?)
    }

    pub fn key(&self) -> &Key {
        &self.key
    }

    fn close(&self, env: &Env, record: &Record) -> Vec<u8> {
        self.key.seal(env, RECORD, &record.to_json())
    }

    pub(crate) fn open(&self, sealed: &[u8]) -> Result<Record, Error> {
        let json = self.key.open(RECORD, sealed);
        Record::parse(&json.map_err(|error| Error::Refused(format!("the cluster's record: {error}")))?)
    }

    /// The copy of the record in a directory.
    pub fn read(&self, dir: &Pki) -> Result<Record, Error> {
        self.open(&dir.read_bytes(RECORD)?)
    }

    /// Keeps a copy of the record in a directory, unless it has this one.
    pub(crate) fn write(&self, dir: &Pki, record: &Record) -> Result<(), Error> {
        if self.read(dir).is_ok_and(|known| known == *record) {
            return Ok(());
        }
        Ok(Pki::create(dir.env(), dir.dir())?.write(RECORD, &self.close(dir.env(), record))?)
    }
}

pub(crate) struct RecordStore {
    env: Env,
    kv: Arc<dyn EtcdKv>,
    seal: Seal,
    /// Stands in for the store's record if that is missing or older: in a new cluster, and in a restored one.
    copy: Record,
    /// One update at a time: more would only conflict, and callers without credentials could keep all threads busy.
    turn: Mutex<()>,
}

fn unavailable(error: KvError) -> Error {
    Error::Unavailable(format!("the store does not answer ({error}): is a majority of the masters running?"))
}

impl RecordStore {
    pub fn new(env: &Env, kv: Arc<dyn EtcdKv>, seal: Seal, copy: Record) -> Self {
        Self { env: env.clone(), kv, seal, copy, turn: Mutex::new(()) }
    }

    pub fn seal(&self) -> &Seal {
        &self.seal
    }

    /// The record as a quorum confirms it.
    pub async fn read(&self) -> Result<Record, Error> {
        Ok(self.update(|_| Ok(())).await?.record)
    }

    /// Changes the record by a compare-and-set, and writes nothing if nothing changes. `change` may run several times.
    pub async fn update<T>(
        &self,
        mut change: impl FnMut(&mut Record) -> Result<T, Error>,
    ) -> Result<Updated<T>, Error> {
        let _turn = self.turn.lock().await;
        for _ in 0..CONFLICTS_MAX {
            let range = pb::RangeRequest { key: STORE_KEY.into(), ..pb::RangeRequest::default() };
            let found = self.kv.range(range).await.map_err(unavailable)?;
            let stored = found.kvs.first().map(|found| self.seal.open(&found.value)).transpose()?;
            let stored = stored.filter(|stored| stored.serial >= self.copy.serial);
            let mut record = stored.clone().unwrap_or_else(|| self.copy.clone());
            let result = change(&mut record)?;
            if stored.as_ref() == Some(&record) {
                return Ok(Updated { record, result, revision: found.header.map_or(0, |header| header.revision) });
            }
            record.serial += 1;
            let written = self.kv.txn(self.put(&record, found.kvs.first().map_or(0, |found| found.mod_revision))).await;
            match written {
                Ok(done) if done.succeeded => {
                    return Ok(Updated { record, result, revision: done.header.map_or(0, |header| header.revision) });
                }
                Err(error) if !error.outcome_unknown() => return Err(unavailable(error)),
                _ => {}
            }
        }
        Err(Error::Unavailable("too many machines are updating the cluster's record concurrently: try again".into()))
    }

    fn put(&self, record: &Record, mod_revision: i64) -> pb::TxnRequest {
        let unchanged = pb::Compare {
            result: compare::CompareResult::Equal.into(),
            target: compare::CompareTarget::Mod.into(),
            key: STORE_KEY.into(),
            target_union: Some(compare::TargetUnion::ModRevision(mod_revision)),
            ..pb::Compare::default()
        };
        let put = pb::PutRequest {
            key: STORE_KEY.into(),
            value: self.seal.close(&self.env, record).into(),
            ..Default::default()
        };
        let success = vec![pb::RequestOp { request: Some(request_op::Request::RequestPut(put)) }];
        pb::TxnRequest { compare: vec![unchanged], success, failure: Vec::new() }
    }

    /// Returns when the record may have changed since `revision`.
    pub async fn changed(&self, revision: i64) {
        let request =
            pb::WatchCreateRequest { key: STORE_KEY.into(), start_revision: revision + 1, ..Default::default() };
        let mut watch = keelstone_store_client::resume(Arc::clone(&self.kv), request);
        while watch.next().await.is_some_and(|answer| answer.is_ok_and(|answer| answer.events.is_empty())) {}
    }
}

pub(crate) struct Updated<T> {
    pub record: Record,
    pub result: T,
    /// The revision of the store at which `record` held.
    pub revision: i64,
}
