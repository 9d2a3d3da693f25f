//! The store's own election service. Candidates campaign, proclaim a few values as long as they lead, and
//! resign or let their lease end; observers listen to the current leader.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use keelstone_checkers::{
    Ending, Event, Violation,
    election::{self, Observed, Proclamation, Term},
    lease::Step,
};
use keelstone_env::Random;
use keelstone_etcd_api::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest, election_client::ElectionClient,
};
use keelstone_store_client::GrpcKv;
use keelstone_workloads::requests::{revision, text};
use keelstone_world::SeededRandom;
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep, timeout, timeout_at},
};

use super::{
    Clients, Workload,
    leases::{grant, keep_alive},
};
use crate::clock::moment_us;

const CANDIDATES: u32 = 3;
const OBSERVERS: u32 = 2;
const NAME: &str = "election";
const KEYS: &str = "election/";
const THINK_MS_MAX: u64 = 300;
/// So long a candidate stands in the queue.
const WAIT_MAX: Duration = Duration::from_secs(3);
const CALL_TIME_MAX: Duration = Duration::from_secs(1);
/// Words of one leader at most, beside that of its campaign.
const WORDS_MAX: u64 = 5;
/// An observer leaves its stream after up to this, and opens another, perhaps at another member.
const OBSERVE_MS_MAX: u64 = 5_000;

#[derive(Clone, Default)]
pub struct Elections {
    observations: Arc<Mutex<Observations>>,
}

#[derive(Default)]
struct Observations {
    terms: Vec<Term>,
    observed: Vec<Observed>,
}

impl Workload for Elections {
    fn name(&self) -> &'static str {
        "elections"
    }

    fn start(&self, clients: &Clients) -> Vec<JoinHandle<()>> {
        let candidate = |client: u32| {
            let random = clients.random(&format!("candidate {client}"));
            tokio::spawn(run(client, clients.kv(u64::from(client)), random, self.clone(), clients.clone()))
        };
        let observer = |client: u32| {
            let random = clients.random(&format!("observer {client}"));
            tokio::spawn(observe(client, random, self.clone(), clients.clone()))
        };
        (0..CANDIDATES).map(candidate).chain((0..OBSERVERS).map(observer)).collect()
    }

    fn check(&self) -> Result<(), Violation> {
        Ok(())
    }

    fn check_log(&self, log: &[Event]) -> Result<(), Violation> {
        self.with_observations(|observations| election::check(KEYS, &observations.terms, &observations.observed, log))
    }
}

impl Elections {
    fn with_observations<T>(&self, work: impl FnOnce(&mut Observations) -> T) -> T {
        work(&mut self.observations.lock().expect("no panic while locked"))
    }
}

fn some_member<'a>(clients: &'a Clients, random: &SeededRandom) -> &'a str {
    &clients.names[random.below(clients.names.len() as u64) as usize]
}

async fn run(client: u32, kv: GrpcKv, random: SeededRandom, elections: Elections, clients: Clients) {
    while clients.effort.goes_on() {
        clients.think(&random, THINK_MS_MAX).await;
        let Some(lease) = grant(client, &kv, &clients).await else { continue };
        let Some(Step::Alive { start_us }) = lease.steps.first() else { continue };
        // Without luck the lease is left to end, and the place in the queue with it.
        let Some(leader) = campaign(&clients, some_member(&clients, &random), client, lease.id).await else { continue };
        let (from_us, until_us) = (moment_us(), start_us + lease.ttl_us);
        let mut term = Term { client, created: leader.rev, from_us, until_us, said: Vec::new() };
        lead(&kv, &random, &clients, leader, lease.ttl_us, &mut term).await;
        elections.with_observations(|observations| observations.terms.push(term));
    }
}

/// Waits until it leads, at this member.
async fn campaign(clients: &Clients, member: &str, client: u32, lease: i64) -> Option<LeaderKey> {
    let channel = clients.channel(member);
    let request = CampaignRequest { name: NAME.into(), lease, value: format!("{client} {lease}").into() };
    let campaign = async {
        let request = clients.signed(&channel, request).await;
        ElectionClient::new(channel.clone()).campaign(request).await
    };
    let answer = timeout(WAIT_MAX, campaign).await.ok().and_then(Result::ok);
    let leader = answer.and_then(|answer| answer.into_inner().leader);
    let ending = leader.as_ref().map_or(Ending::Unknown, |_| Ending::Ok);
    clients.effort.count_ending(&ending, &format!("{client} campaigns at {member}: {leader:?}"));
    leader
}

/// Says something now and then while the lease lives, and mostly resigns.
async fn lead(kv: &GrpcKv, random: &SeededRandom, clients: &Clients, leader: LeaderKey, ttl_us: u64, term: &mut Term) {
    for word in 0..1 + random.below(WORDS_MAX) {
        if !clients.effort.goes_on() {
            return;
        }
        match say(clients, some_member(clients, random), &leader, word).await {
            Some(revision) => term.said.push(revision),
            None => clients.shared.hash("a word was lost"),
        }
        sleep(Duration::from_micros(random.below(ttl_us / 2))).await;
        match keep_alive(kv, leader.lease).await {
            Some(Step::Alive { start_us }) => term.until_us = term.until_us.max(start_us + ttl_us),
            Some(_) => return,
            None => {}
        }
    }
    if random.chance(80) {
        // From here on nobody may count on it.
        term.until_us = term.until_us.min(moment_us());
        let channel = clients.channel(some_member(clients, random));
        let resign = async {
            let request = clients.signed(&channel, ResignRequest { leader: Some(leader) }).await;
            ElectionClient::new(channel.clone()).resign(request).await
        };
        let ending = match timeout(CALL_TIME_MAX, resign).await {
            Ok(Ok(_)) => Ending::Ok,
            _ => Ending::Unknown,
        };
        clients.effort.count_ending(&ending, &format!("{} resigns: {ending:?}", term.client));
    }
}

/// The revision at which the store took it; `None` if it did not, or nobody knows.
async fn say(clients: &Clients, member: &str, leader: &LeaderKey, word: u64) -> Option<i64> {
    let channel = clients.channel(member);
    let request = ProclaimRequest { leader: Some(leader.clone()), value: format!("{} {word}", leader.rev).into() };
    let said = async {
        let request = clients.signed(&channel, request).await;
        ElectionClient::new(channel.clone()).proclaim(request).await
    };
    let answer = timeout(CALL_TIME_MAX, said).await.ok().and_then(Result::ok);
    let revision = answer.map(|answer| revision(&answer.into_inner().header));
    let ending = revision.map_or(Ending::Unknown, |_| Ending::Ok);
    clients.effort.count_ending(&ending, &format!("{} says {word}: {revision:?}", leader.rev));
    revision
}

async fn observe(client: u32, random: SeededRandom, elections: Elections, clients: Clients) {
    while clients.effort.goes_on() {
        clients.think(&random, THINK_MS_MAX).await;
        let member = some_member(&clients, &random);
        let end = Instant::now() + Duration::from_millis(random.below(OBSERVE_MS_MAX));
        let mut observed = Observed { who: format!("{client} at {member}"), words: Vec::new() };
        let listening = listen(&clients, member, &mut observed.words);
        // Both ends are as good: the stream's own and that of the observer's time.
        let _ = timeout_at(end, listening).await;
        clients.shared.hash(&format!("{observed:?}"));
        if !observed.words.is_empty() {
            clients.shared.saw("election_observed");
        }
        elections.with_observations(|observations| observations.observed.push(observed));
    }
}

/// Takes down what the leaders say, until the stream ends.
async fn listen(clients: &Clients, member: &str, words: &mut Vec<Proclamation>) -> Option<()> {
    let channel = clients.channel(member);
    let request = clients.signed(&channel, LeaderRequest { name: NAME.into() }).await;
    let mut stream = ElectionClient::new(channel).observe(request).await.ok()?.into_inner();
    loop {
        let kv = stream.message().await.ok()??.kv?;
        words.push(Proclamation { key: text(&kv.key), value: text(&kv.value), revision: kv.mod_revision });
    }
}
