//! (2) Reads are kept, and compared with the log at the end.

use std::sync::{Arc, Mutex};

use keelstone_checkers::{
    reads::{self, Found, Look},
    Event, Violation,
};
use keelstone_etcd_api::{mvccpb, pb};
use keelstone_workloads::requests::{revision, text};

use crate::cluster::{CallError, Client};

/// The reads of all clients but the registers' clients, whose history has their reads.
#[derive(Clone, Default)]
pub struct Looks(Arc<Mutex<Vec<Look>>>);

impl Looks {
    /// Reads one key, or a range whose end is a key.
    pub async fn range(&self, client: &Client, request: pb::RangeRequest) -> Result<pb::RangeResponse, CallError> {
        let answer = client.range(request.clone()).await?;
        let kind = if request.serializable { "serializable" } else { "linearizable" };
        let look = Look {
            who: format!("a {kind} range of {} at {}", client.member().name, request.revision),
            first: text(&request.key),
            end: (!request.range_end.is_empty()).then(|| text(&request.range_end)),
            revision: if request.revision > 0 { request.revision } else { revision(&answer.header) },
            found: answer.kvs.iter().map(found).collect(),
        };
        self.0.lock().expect("no panic while locked").push(look);
        Ok(answer)
    }

    /// # Errors
    /// The first read that shows another state than `log`, which has all changes of all keys.
    pub fn check(&self, log: &[Event]) -> Result<(), Violation> {
        reads::check(self.0.lock().expect("no panic while locked").iter(), log)
    }
}

fn found(kv: &mvccpb::KeyValue) -> Found {
    Found { key: text(&kv.key), value: text(&kv.value), mod_revision: kv.mod_revision }
}
