//! Clients that read what may be old: a member's own state, and the states before it. (2) A stale answer is right, a torn
//! answer is not.

use keelstone_checkers::{Event, Violation};
use keelstone_env::Random;
use keelstone_etcd_api::pb;
use keelstone_workloads::requests::{get, revision};
use keelstone_world::SeededRandom;
use tokio::task::JoinHandle;

use super::{Load, Workload, think};
use crate::cluster::Client;

const THINK_MS_MAX: u64 = 400;
/// A read goes back by fewer revisions than this; compactions leave few more.
const REVISIONS_BACK_MAX: u64 = 30;
const SERIALIZABLE_PERCENT: u64 = 70;
const OLDER_PERCENT: u64 = 50;
/// All keys of a run lie between these two.
const FIRST_KEY: &str = "\0";
const END_KEY: &str = "\u{10ffff}";

pub struct Past;

impl Workload for Past {
    /// Each host has one reader, which asks no other host.
    fn start(&self, load: &Load) -> Vec<JoinHandle<()>> {
        let start = |at: u64| tokio::spawn(run(load.client(at), load.random(&format!("past {at}")), load.clone()));
        (0..load.members.len() as u64).map(start).collect()
    }

    /// [`Load::looks`] has the reads and judges them.
    fn check(&self, _: &[Event]) -> Result<(), Violation> {
        Ok(())
    }
}

async fn run(client: Client, random: SeededRandom, load: Load) {
    let mut newest: i64 = 0;
    while load.goes_on() {
        think(&random, THINK_MS_MAX).await;
        let back = random.below(REVISIONS_BACK_MAX) as i64;
        let request = pb::RangeRequest {
            range_end: END_KEY.to_owned().into(),
            serializable: random.chance(SERIALIZABLE_PERCENT),
            revision: if random.chance(OLDER_PERCENT) && newest > back { newest - back } else { 0 },
            ..get(FIRST_KEY)
        };
        // These reads do not count as operations: a member answers them even while the cluster makes no progress.
        let answer = load.looks.range(&client, request).await;
        let seen = answer.map(|answer| (revision(&answer.header), answer.kvs.len()));
        load.hash.add(&format!("past of {}: {seen:?}", client.member().name));
        if let Ok((at, _)) = seen {
            newest = newest.max(at);
        }
    }
}
