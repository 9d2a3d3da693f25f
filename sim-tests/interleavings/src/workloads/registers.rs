//! Registers: read, write, compare-and-set, delete. (1) durability, (2) linearizability, (3) revisions.

use std::sync::{Arc, Mutex};

use keelstone_checkers::{
    Call, Ending, Event, History, Operation, Outcome, Violation, durability, linearizability, reads,
};
use keelstone_env::Random;
use keelstone_mvcc::Op;
use keelstone_workloads::{
    RegisterClient,
    registers::{Request, read, request},
};
use keelstone_world::SeededRandom;
use tokio::task::JoinHandle;

use super::{Load, Workload, think, write};
use crate::cluster::{CallError, Client, moment_us};

const CLIENTS: u32 = 4;
const KEYS: u64 = 4;
const THINK_MS_MAX: u64 = 60;

#[derive(Default)]
pub struct Registers {
    history: Arc<Mutex<History>>,
}

impl Workload for Registers {
    fn start(&self, load: &Load) -> Vec<JoinHandle<()>> {
        let start = |id| {
            let random = load.random(&format!("register {id}"));
            tokio::spawn(run(id, load.client(u64::from(id)), random, self.history.clone(), load.clone()))
        };
        (0..CLIENTS).map(start).collect()
    }

    fn check(&self, log: &[Event]) -> Result<(), Violation> {
        let history = self.history.lock().expect("no panic while locked").clone();
        linearizability::check(&history)?;
        let registers: Vec<Event> = log.iter().filter(|event| event.key.starts_with("register/")).cloned().collect();
        durability::check(&history, &registers)?;
        reads::check_history(&history, &registers)
    }
}

async fn run(id: u32, client: Client, random: SeededRandom, history: Arc<Mutex<History>>, load: Load) {
    let mut registers = RegisterClient::new(id, (0..KEYS).map(|key| format!("register/{key}/value")));
    while load.goes_on() {
        think(&random, THINK_MS_MAX).await;
        let call = registers.next_call(|bound| random.below(bound));
        let start_us = moment_us();
        let outcome = carry_out(&client, &call).await.unwrap_or_else(judge);
        let end_us = moment_us();
        registers.learn(&call, &outcome);
        let ending = outcome.ending();
        let operation = Operation { client: id, start_us, end_us, call, outcome };
        load.ended(&ending, &format!("{operation:?}"));
        history.lock().expect("no panic while locked").operations.push(operation);
        // A client that was not served asks another member.
        if ending != Ending::Ok {
            client.go_on();
        }
    }
}

fn judge(error: CallError) -> Outcome {
    match error.unknown {
        true => Outcome::Unknown { error: error.text },
        false => Outcome::Failed { error: error.text },
    }
}

async fn carry_out(client: &Client, call: &Call) -> Result<Outcome, CallError> {
    let op = match request(call) {
        Request::Range(range) => return Ok(read(&client.range(range).await?)),
        Request::Put(put) => Op::Put(put),
        Request::Delete(delete) => Op::DeleteRange(delete),
        Request::Txn(txn) => Op::Txn(txn),
    };
    let (revision, done) = write(client, op).await?;
    Ok(if done { Outcome::Written { revision } } else { Outcome::Refused { revision } })
}
