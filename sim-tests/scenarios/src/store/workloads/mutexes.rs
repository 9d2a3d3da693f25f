//! The store's own lock service. A client that is told that it holds the lock writes to a resource that is fenced by
//! its token. (6)

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use keelstone_checkers::{
    Ending, Violation,
    lease::Step,
    lock::{self, Session},
};
use keelstone_env::Random;
use keelstone_etcd_api::v3lockpb::{LockRequest, lock_client::LockClient};
use keelstone_store_client::GrpcKv;
use keelstone_workloads::requests::{get, revision, text};
use keelstone_world::SeededRandom;
use tokio::{task::JoinHandle, time::timeout};

use super::{
    Clients, Workload,
    leases::grant,
    locks::{Claim, hold},
};
use crate::clock::moment_us;

const CLIENTS: u32 = 3;
const NAME: &str = "mutex";
const THINK_MS_MAX: u64 = 300;
/// So long a client stands in the queue.
const WAIT_MAX: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct Mutexes {
    sessions: Arc<Mutex<Vec<Session>>>,
}

impl Workload for Mutexes {
    fn name(&self) -> &'static str {
        "mutexes"
    }

    fn start(&self, clients: &Clients) -> Vec<JoinHandle<()>> {
        let start = |client| {
            let random = clients.random(&format!("mutex {client}"));
            tokio::spawn(run(client, clients.kv(u64::from(client)), random, self.sessions.clone(), clients.clone()))
        };
        (0..CLIENTS).map(start).collect()
    }

    fn check(&self) -> Result<(), Violation> {
        lock::check(&self.sessions.lock().expect("no panic while locked"))
    }
}

async fn run(client: u32, kv: GrpcKv, random: SeededRandom, all: Arc<Mutex<Vec<Session>>>, clients: Clients) {
    while clients.effort.goes_on() {
        clients.think(&random, THINK_MS_MAX).await;
        let Some(lease) = grant(client, &kv, &clients).await else { continue };
        let Some(Step::Alive { start_us }) = lease.steps.first() else { continue };
        // Without luck the lease is left to end, and the place in the queue with it.
        let member = &clients.names[random.below(clients.names.len() as u64) as usize];
        let Some((key, token)) = take(&clients, member, lease.id).await else { continue };
        let from_us = moment_us();
        let Some(created) = created(&clients, &kv, &key).await else { continue };
        let until_us = start_us + lease.ttl_us;
        let mut session = Session { client, lock: NAME.into(), token, from_us, until_us, writes: Vec::new() };
        let claim = Claim { key: &key, created, lease: lease.id, ttl_us: lease.ttl_us };
        hold(&kv, &random, &clients, &claim, &mut session).await;
        all.lock().expect("no panic while locked").push(session);
    }
}

/// Waits for the lock at this member. Returns the key that holds it, and the revision at which it did: the earlier
/// holders have made all the writes that they could by then.
async fn take(clients: &Clients, member: &str, lease: i64) -> Option<(String, i64)> {
    let channel = clients.channel(member);
    let lock = async {
        let request = clients.signed(&channel, LockRequest { name: NAME.into(), lease }).await;
        LockClient::new(channel.clone()).lock(request).await
    };
    let answer = timeout(WAIT_MAX, lock).await;
    let answer = answer.ok().and_then(Result::ok).map(|answer| answer.into_inner());
    let taken = answer.map(|answer| (text(&answer.key), revision(&answer.header)));
    let ending = taken.as_ref().map_or(Ending::Unknown, |_| Ending::Ok);
    clients.effort.count_ending(&ending, &format!("mutex of {lease:x}: {taken:?}"));
    taken
}

/// The revision at which the key was made: the place in the queue. `None` if it is gone, or nothing is known.
async fn created(clients: &Clients, kv: &GrpcKv, key: &str) -> Option<i64> {
    let answer = clients.looks.range(kv, get(key)).await.ok()?;
    answer.kvs.first().map(|kv| kv.create_revision)
}
