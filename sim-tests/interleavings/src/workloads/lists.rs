//! Transactions that read and append to lists, each guarded by what it read. (2) strict serializability, by cycles.

use std::sync::{Arc, Mutex};

use keelstone_checkers::{
    Ending, Event, Violation,
    append_list::{self, Step, Txn},
};
use keelstone_env::Random;
use keelstone_mvcc::Op;
use keelstone_workloads::{
    ListClient,
    requests::{get, guarded, put, text},
};
use keelstone_world::SeededRandom;
use tokio::task::JoinHandle;

use super::{Load, Workload, think, write};
use crate::{
    cluster::{CallError, Client, moment_us},
    looks::Looks,
};

const CLIENTS: u32 = 3;
const KEYS: u64 = 2;
const THINK_MS_MAX: u64 = 150;

#[derive(Default)]
pub struct Lists {
    txns: Arc<Mutex<Vec<Txn>>>,
}

impl Workload for Lists {
    fn start(&self, load: &Load) -> Vec<JoinHandle<()>> {
        let start = |id| {
            let random = load.random(&format!("list {id}"));
            tokio::spawn(run(id, load.client(u64::from(id)), random, self.txns.clone(), load.clone()))
        };
        (0..CLIENTS).map(start).collect()
    }

    fn check(&self, _: &[Event]) -> Result<(), Violation> {
        append_list::check(&self.txns.lock().expect("no panic while locked"))
    }
}

async fn run(id: u32, client: Client, random: SeededRandom, txns: Arc<Mutex<Vec<Txn>>>, load: Load) {
    let mut lists = ListClient::new(id, (0..KEYS).map(|key| format!("list/{key}")), 70);
    while load.goes_on() {
        think(&random, THINK_MS_MAX).await;
        let keys = lists.next_keys(|bound| random.below(bound));
        if keys.is_empty() {
            continue;
        }
        let (start_us, mut steps) = (moment_us(), Vec::new());
        let ended = carry_out(&client, &load.looks, &mut lists, &keys, &mut steps).await;
        let ending = ended.unwrap_or_else(|error| error.ending());
        if ending != Ending::Ok {
            client.go_on();
        }
        let txn = Txn { client: id, start_us, end_us: moment_us(), steps, ending };
        load.ended(&txn.ending, &format!("{txn:?}"));
        txns.lock().expect("no panic while locked").extend(with_its_reads(txn));
    }
}

/// The checker ignores the reads of a transaction that did not end well, and a stale read makes the compare fail. So each of
/// these reads becomes a transaction of its own: no compare has confirmed that they were of one moment.
fn with_its_reads(txn: Txn) -> Vec<Txn> {
    let reads = txn.steps.iter().filter(|step| txn.ending != Ending::Ok && matches!(step, Step::Read { .. }));
    let alone = |read: &Step| Txn {
        steps: vec![read.clone()],
        ending: Ending::Ok,
        client: txn.client,
        start_us: txn.start_us,
        end_us: txn.end_us,
    };
    let mut all: Vec<Txn> = reads.map(alone).collect();
    all.push(txn);
    all
}

/// Reads the keys one after the other, then writes, or only looks, if nothing of them has changed since.
async fn carry_out(
    client: &Client,
    looks: &Looks,
    lists: &mut ListClient,
    keys: &[(String, bool)],
    steps: &mut Vec<Step>,
) -> Result<Ending, CallError> {
    let (mut guards, mut puts) = (Vec::new(), Vec::new());
    for (key, appends) in keys {
        // Nothing was written yet: a read that failed ends the transaction without effect.
        let Ok(read) = looks.range(client, get(key)).await else { return Ok(Ending::Failed) };
        let found = read.kvs.first();
        let value = found.map(|kv| text(&kv.value)).unwrap_or_default();
        guards.push((key.as_str(), found.map_or(0, |kv| kv.mod_revision)));
        if let Some(longer) = lists.take(key, &value, *appends, steps) {
            puts.push(put(key, longer));
        }
    }
    let (_, done) = write(client, Op::Txn(guarded(guards, puts))).await?;
    Ok(if done { Ending::Ok } else { Ending::Failed })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn txn(start_us: u64, list: &[u64], element: u64, ending: Ending) -> Txn {
        let steps =
            vec![Step::Read { key: "a".into(), list: list.to_vec() }, Step::Append { key: "a".into(), element }];
        Txn { client: 0, start_us, end_us: start_us + 1, steps, ending }
    }

    #[test]
    fn a_stale_read_is_found_although_its_compare_failed() {
        let verdict = |list: &[u64]| {
            let txns = [txn(0, &[], 1, Ending::Ok), txn(10, list, 2, Ending::Failed), txn(20, &[1], 3, Ending::Ok)];
            append_list::check(&txns.into_iter().flat_map(with_its_reads).collect::<Vec<_>>())
        };
        assert_eq!(verdict(&[1]), Ok(()));
        assert!(verdict(&[]).is_err());
    }
}
