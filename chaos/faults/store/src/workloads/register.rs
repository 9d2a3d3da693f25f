//! Registers: reads, writes, deletions and compare-and-sets of single keys, and [reads that may be old](super::past).

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use async_trait::async_trait;
use keelstone_checkers::{Call, Event, History, Operation, Outcome, Violation, durability, linearizability, reads};
use keelstone_workloads::registers::{Request, compared, read, request, written};
use rand::Rng;

use super::{Actor, Workload, past, typed};
use crate::{etcd_client::Reply, record::Line};

/// Clients meet on so many keys at a time.
const SLOTS: u64 = 4;
/// Then a slot takes a new key: the search for an order is exponential in what is unknown of one key.
const TURNS_PER_KEY: u64 = 150;

#[derive(Debug, Default)]
pub struct Registers {
    turns: AtomicU64,
    /// The highest revision that a read has shown.
    newest: AtomicI64,
}

#[async_trait]
impl Workload for Registers {
    fn name(&self) -> &'static str {
        "register"
    }

    async fn turn(&self, actor: &mut Actor) {
        let turn = self.turns.fetch_add(1, Ordering::Relaxed);
        let keys = format!("register/{}/", turn / (TURNS_PER_KEY * SLOTS));
        let key = format!("{keys}{}", actor.rng.random_range(0..SLOTS));
        let value = format!("{:x}", actor.unique());
        match actor.rng.random_range(0..10) {
            0 => past::read(actor, &keys, self.newest.load(Ordering::Relaxed)).await,
            1..4 => drop(carry_out(actor, "read", Call::Read { key }).await),
            4..6 => drop(carry_out(actor, "write", Call::Write { key, value }).await),
            6 => drop(carry_out(actor, "delete", Call::Delete { key }).await),
            _ => {
                let found = carry_out(actor, "read", Call::Read { key: key.clone() }).await;
                if let Outcome::Read { mod_revision: expected, revision, .. } = found {
                    self.newest.fetch_max(revision, Ordering::Relaxed);
                    carry_out(actor, "cas", Call::CompareAndSet { key, expected, value }).await;
                }
            }
        }
    }

    fn check(&self, lines: &[&Line], log: &[Event]) -> Result<(), Violation> {
        let history = History { operations: typed(lines, &["read", "write", "cas", "delete"])? };
        let own: Vec<Event> = log.iter().filter(|e| e.key.starts_with("register/")).cloned().collect();
        durability::check(&history, &own)?;
        reads::check_history(&history, &own)?;
        past::check(lines, &own)?;
        linearizability::check(&history)
    }
}

/// Sends a call and records it.
async fn carry_out(actor: &mut Actor, kind: &str, call: Call) -> Outcome {
    let start_us = actor.now_us();
    let reply = match request(&call) {
        Request::Range(range) => actor.client.range(range).await.map(|answer| read(&answer)),
        Request::Put(put) => actor.client.put(put).await.map(|answer| written(&answer.header)),
        Request::Delete(delete) => actor.client.delete(delete).await.map(|answer| written(&answer.header)),
        Request::Txn(txn) => actor.client.txn(txn).await.map(|answer| compared(&answer)),
    };
    let class = reply.class();
    let outcome = match reply {
        Reply::Ok(outcome) => outcome,
        Reply::Failed(error) => Outcome::Failed { error },
        Reply::Unknown(error) => Outcome::Unknown { error },
    };
    let writes = !call.is_read() && !matches!(outcome, Outcome::Refused { .. });
    let operation = Operation { client: actor.number, start_us, end_us: actor.now_us(), call, outcome };
    actor.record(start_us, kind, class, writes, &operation);
    operation.outcome
}
