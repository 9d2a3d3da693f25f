//! Every read of every workload is kept, and compared with the log at the end. (2)

use std::sync::{Arc, Mutex};

use keelstone_checkers::{
    Event, Violation,
    reads::{self, Look},
};
use keelstone_etcd_api::{mvccpb, pb};
use keelstone_store_client::{EtcdKv, GrpcKv, KvError};
use keelstone_workloads::looks::{found, of_range};

use super::calls;

/// The reads of all clients.
#[derive(Clone, Default)]
pub struct Looks(Arc<Mutex<Vec<Look>>>);

impl Looks {
    /// Reads a range.
    pub async fn range(&self, kv: &GrpcKv, request: pb::RangeRequest) -> Result<pb::RangeResponse, KvError> {
        let answer = kv.range(request.clone()).await?;
        self.note(of_range("a client", &request, &answer));
        Ok(answer)
    }

    /// Reads several keys at one revision, in the order of `keys`.
    pub async fn keys(&self, kv: &GrpcKv, keys: &[String]) -> Result<(Vec<Option<mvccpb::KeyValue>>, i64), KvError> {
        let (kvs, revision) = calls::read_all(kv, keys).await?;
        for (key, kv) in keys.iter().zip(&kvs) {
            let found = found(kv.as_slice());
            self.note(Look { who: "a transaction".into(), first: key.clone(), end: None, revision, found });
        }
        Ok((kvs, revision))
    }

    /// # Errors
    /// The first read that shows another state than `log`, which has all changes of all keys.
    pub fn check(&self, log: &[Event]) -> Result<(), Violation> {
        reads::check(self.0.lock().expect("no panic while locked").iter(), log)
    }

    fn note(&self, look: Look) {
        self.0.lock().expect("no panic while locked").push(look);
    }
}
