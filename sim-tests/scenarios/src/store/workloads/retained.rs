//! Readers of what was the newest state a short time ago, which the members keep by `--history-retention` although clients
//! compact all the time.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::StreamExt;
use keelstone_checkers::{
    Violation,
    retention::{self, Refusal},
};
use keelstone_env::Random;
use keelstone_etcd_api::{ApiError, pb};
use keelstone_store_client::{EtcdKv, GrpcKv, KvError};
use keelstone_workloads::requests::{get, revision};
use keelstone_world::SeededRandom;
use tokio::{task::JoinHandle, time::timeout};

use super::{Clients, FIRST_KEY, Workload, all_keys};
use crate::{clock::moment_us, constants::CLOCK_SKEW_MS_MAX, log::watch_request, plan::Knobs};

const READERS: u32 = 3;
const THINK_MS_MAX: u64 = 200;
/// A watch has said by then whether its revision is still there.
const WATCH_TIME_MAX: Duration = Duration::from_millis(300);

#[derive(Default)]
pub struct Retained {
    refusals: Arc<Mutex<Vec<Refusal>>>,
    /// The least time for which a revision has to be readable.
    kept_us: Mutex<u64>,
}

impl Workload for Retained {
    fn name(&self) -> &'static str {
        "retained"
    }

    fn suits(&self, knobs: &Knobs) -> bool {
        knobs.retention_ms > 0
    }

    fn start(&self, clients: &Clients) -> Vec<JoinHandle<()>> {
        *self.kept_us.lock().expect("no panic while locked") = kept_us(&clients.plan.knobs);
        let start = |reader: u32| {
            let random = clients.random(&format!("reader {reader}"));
            tokio::spawn(run(reader, clients.kv(u64::from(reader)), random, self.refusals.clone(), clients.clone()))
        };
        (0..READERS).map(start).collect()
    }

    fn check(&self) -> Result<(), Violation> {
        let kept_us = *self.kept_us.lock().expect("no panic while locked");
        retention::check(&self.refusals.lock().expect("no panic while locked"), kept_us)
    }
}

/// One wall clock says when a state was the newest, another one how long ago that is, and they differ.
fn kept_us(knobs: &Knobs) -> u64 {
    knobs.retention_ms.saturating_sub(2 * CLOCK_SKEW_MS_MAX) * 1_000
}

async fn run(reader: u32, kv: GrpcKv, random: SeededRandom, refusals: Arc<Mutex<Vec<Refusal>>>, clients: Clients) {
    let kept_us = kept_us(&clients.plan.knobs);
    // When each of these revisions was the newest.
    let mut known = VecDeque::new();
    while clients.effort.goes_on() {
        clients.think(&random, THINK_MS_MAX).await;
        let now_us = moment_us();
        if let Ok(answer) = clients.looks.range(&kv, get(FIRST_KEY)).await {
            known.push_back((now_us, revision(&answer.header)));
        }
        known.retain(|(newest_us, _)| newest_us + kept_us > now_us);
        if known.is_empty() {
            continue;
        }
        let (newest_us, revision) = known[random.below(known.len() as u64) as usize];
        let is_compacted = match random.chance(50) {
            true => is_unreadable(&kv, &clients, revision).await,
            false => is_unwatchable(&kv, revision).await,
        };
        clients.shared.hash(&format!("reader {reader} at {revision}: {is_compacted:?}"));
        match is_compacted {
            Some(true) => {
                let refusal = Refusal { who: format!("{reader}"), revision, newest_us, refused_us: moment_us() };
                refusals.lock().expect("no panic while locked").push(refusal);
            }
            Some(false) => clients.shared.saw("retained_read"),
            None => {}
        }
    }
}

/// Whether the state at `revision` is compacted; `None` if nobody knows.
async fn is_unreadable(kv: &GrpcKv, clients: &Clients, revision: i64) -> Option<bool> {
    match clients.looks.range(kv, pb::RangeRequest { revision, ..all_keys() }).await {
        Ok(_) => Some(false),
        Err(KvError::Api(ApiError::Compacted)) => Some(true),
        Err(_) => None,
    }
}

/// The same for a watch of what came behind `revision`.
async fn is_unwatchable(kv: &GrpcKv, revision: i64) -> Option<bool> {
    let mut answers = kv.watch(watch_request(FIRST_KEY, FIRST_KEY, revision + 1)).await.ok()?;
    let first = async {
        loop {
            let answer = answers.next().await?.ok()?;
            if answer.compact_revision > 0 || !answer.created {
                return Some(answer.compact_revision > 0);
            }
        }
    };
    timeout(WATCH_TIME_MAX, first).await.ok()?
}
