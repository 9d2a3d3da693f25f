//! (2) Reads are kept, and compared with the log at the end.

use std::sync::{Arc, Mutex};

use keelstone_checkers::{
    Event, Violation,
    reads::{self, Look},
};
use keelstone_etcd_api::pb;
use keelstone_workloads::looks;

use crate::cluster::{CallError, Client};

/// The reads of all clients but the registers' clients, whose history has their reads.
#[derive(Clone, Default)]
pub struct Looks(Arc<Mutex<Vec<Look>>>);

impl Looks {
    /// Reads one key, or a range whose end is a key.
    pub async fn range(&self, client: &Client, request: pb::RangeRequest) -> Result<pb::RangeResponse, CallError> {
        let answer = client.range(request.clone()).await?;
        let look = looks::of_range(&client.member().name, &request, &answer);
        self.0.lock().expect("no panic while locked").push(look);
        Ok(answer)
    }

    /// # Errors
    /// The first read that shows another state than `log`, which has all changes of all keys.
    pub fn check(&self, log: &[Event]) -> Result<(), Violation> {
        reads::check(self.0.lock().expect("no panic while locked").iter(), log)
    }
}
