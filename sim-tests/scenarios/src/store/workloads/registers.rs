//! Registers: read, write, compare-and-set, delete. (1) durability, (2) linearizability, (3) revisions.

use std::sync::{Arc, Mutex};

use keelstone_checkers::{Call, Event, History, Operation, Outcome, Violation, durability, linearizability, reads};
use keelstone_env::Random;
use keelstone_store_client::{EtcdKv, GrpcKv, KvError};
use keelstone_workloads::{
    RegisterClient,
    registers::{Request, compared, read, request, written},
};
use keelstone_world::SeededRandom;
use tokio::task::JoinHandle;

use super::{Clients, Looks, Workload, judge};
use crate::clock::moment_us;

const CLIENTS: u32 = 4;
const KEYS: u64 = 8;
const PREFIX: &str = "k";
const THINK_MS_MAX: u64 = 120;

#[derive(Default)]
pub struct Registers {
    history: Arc<Mutex<History>>,
}

impl Workload for Registers {
    fn name(&self) -> &'static str {
        "registers"
    }

    fn start(&self, clients: &Clients) -> Vec<JoinHandle<()>> {
        let start = |id| {
            let random = clients.random(&format!("client {id}"));
            let kv = clients.kv(random.below(clients.names.len() as u64));
            tokio::spawn(run(id, kv, random, self.history.clone(), clients.clone()))
        };
        (0..CLIENTS).map(start).collect()
    }

    fn history(&self) -> History {
        self.history.lock().expect("no panic while locked").clone()
    }

    fn check(&self) -> Result<(), Violation> {
        linearizability::check(&self.history())
    }

    fn check_log(&self, log: &[Event]) -> Result<(), Violation> {
        let history = self.history();
        durability::check(&history, log)?;
        reads::check_history(&history, log)
    }
}

/// One client: operations one after the other until the run has enough of them.
async fn run(id: u32, kv: GrpcKv, random: SeededRandom, history: Arc<Mutex<History>>, clients: Clients) {
    let mut registers = RegisterClient::new(id, (0..KEYS).map(|key| format!("{PREFIX}{key}")));
    while clients.effort.goes_on() {
        clients.think(&random, THINK_MS_MAX).await;
        let call = registers.next_call(|bound| random.below(bound));
        let start_us = moment_us();
        let outcome = carry_out(&kv, &clients.looks, &call).await.unwrap_or_else(|error| judge(&error));
        let end_us = moment_us();
        registers.learn(&call, &outcome);
        let operation = Operation { client: id, start_us, end_us, call, outcome };
        clients.effort.count(&operation.outcome, &format!("{operation:?}"));
        history.lock().expect("no panic while locked").operations.push(operation);
    }
}

async fn carry_out(kv: &GrpcKv, looks: &Looks, call: &Call) -> Result<Outcome, KvError> {
    Ok(match request(call) {
        Request::Range(range) => read(&looks.range(kv, range).await?),
        Request::Put(put) => written(&kv.put(put).await?.header),
        Request::Delete(delete) => written(&kv.delete_range(delete).await?.header),
        Request::Txn(txn) => compared(&kv.txn(txn).await?),
    })
}
