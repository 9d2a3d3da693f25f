//! Transfers between accounts, each a compare-and-set of two keys, and reads of all of them. (2)

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use keelstone_checkers::{
    Ending, Event, Violation,
    bank::{self, Call, Operation},
};
use keelstone_env::Random;
use keelstone_store_client::{EtcdKv, GrpcKv, KvError};
use keelstone_workloads::{
    bank::{ACCOUNTS, AMOUNT_MAX, PREFIX, account, accounts, balances, open, transfer},
    requests::{prefix, revision},
};
use keelstone_world::SeededRandom;
use tokio::task::JoinHandle;

use super::{Clients, Looks, Workload, calls::ending};
use crate::clock::moment_us;

const CLIENTS: u32 = 2;
const THINK_MS_MAX: u64 = 250;

#[derive(Default)]
pub struct Bank {
    operations: Arc<Mutex<Vec<Operation>>>,
}

impl Workload for Bank {
    fn name(&self) -> &'static str {
        "bank"
    }

    fn start(&self, clients: &Clients) -> Vec<JoinHandle<()>> {
        let start = |client| {
            let random = clients.random(&format!("bank {client}"));
            tokio::spawn(run(client, clients.kv(u64::from(client)), random, self.operations.clone(), clients.clone()))
        };
        (0..CLIENTS).map(start).collect()
    }

    fn check(&self) -> Result<(), Violation> {
        bank::check(&accounts(), &self.operations.lock().expect("no panic while locked"))
    }

    fn check_log(&self, log: &[Event]) -> Result<(), Violation> {
        let own: Vec<Event> = log.iter().filter(|event| event.key.starts_with(PREFIX)).cloned().collect();
        bank::check_log(&accounts(), &self.operations.lock().expect("no panic while locked"), &own)
    }
}

async fn run(client: u32, kv: GrpcKv, random: SeededRandom, all: Arc<Mutex<Vec<Operation>>>, clients: Clients) {
    open_all(&kv, &clients, &random).await;
    while clients.effort.goes_on() {
        clients.think(&random, THINK_MS_MAX).await;
        let start_us = moment_us();
        let (call, ended) = if random.chance(70) {
            let from = random.below(ACCOUNTS);
            let to = (from + 1 + random.below(ACCOUNTS - 1)) % ACCOUNTS;
            move_money(&kv, &clients.looks, account(from), account(to), 1 + random.below(AMOUNT_MAX as u64) as i64)
                .await
        } else {
            read(&kv, &clients.looks).await
        };
        let ending = ended.unwrap_or_else(|error| ending(&error));
        let operation = Operation { client, start_us, end_us: moment_us(), call, ending };
        clients.effort.count_ending(&operation.ending, &format!("{operation:?}"));
        all.lock().expect("no panic while locked").push(operation);
    }
}

/// One transaction makes all accounts; the first client sends it.
async fn open_all(kv: &GrpcKv, clients: &Clients, random: &SeededRandom) {
    while clients.effort.goes_on() {
        if kv.txn(open()).await.is_ok() {
            return;
        }
        clients.think(random, THINK_MS_MAX).await;
    }
}

async fn move_money(
    kv: &GrpcKv,
    looks: &Looks,
    from: String,
    to: String,
    amount: i64,
) -> (Call, Result<Ending, KvError>) {
    let keys = [from.clone(), to.clone()];
    let told = |revision| Call::Transfer { from: from.clone(), to: to.clone(), amount, revision };
    let Ok((found, _)) = looks.keys(kv, &keys).await else { return (told(0), Ok(Ending::Failed)) };
    let request = match &found[..] {
        [Some(from), Some(to)] => transfer(from, to, amount),
        _ => None,
    };
    let Some(request) = request else { return (told(0), Ok(Ending::Failed)) };
    match kv.txn(request).await {
        Ok(answer) if answer.succeeded => (told(revision(&answer.header)), Ok(Ending::Ok)),
        Ok(_) => (told(0), Ok(Ending::Failed)),
        Err(error) => (told(0), Err(error)),
    }
}

async fn read(kv: &GrpcKv, looks: &Looks) -> (Call, Result<Ending, KvError>) {
    match looks.range(kv, prefix(PREFIX)).await {
        Ok(answer) => {
            (Call::Read { balances: balances(&answer.kvs), revision: revision(&answer.header) }, Ok(Ending::Ok))
        }
        Err(_) => (Call::Read { balances: BTreeMap::new(), revision: 0 }, Ok(Ending::Failed)),
    }
}
