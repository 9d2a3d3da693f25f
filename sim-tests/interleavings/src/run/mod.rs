mod gone;
mod settle;

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use keelstone_checkers::{Violation, commit_quorum, state_hash::StateHashes, terms::Terms};
use keelstone_env::{
    bug::{self, Bug},
    fault,
};
use keelstone_world::{EventHash, SeededRandom};
use madsim::{
    Config,
    runtime::{Handle, Runtime},
    time::TimeHandle,
};
use tokio::time::{Instant, sleep, timeout};
use tracing_subscriber::{
    Layer,
    filter::{LevelFilter, Targets},
    layer::SubscriberExt,
};

use crate::{
    constants::*,
    faults::{Faults, Kind},
    log::Log,
    member::{Knobs, Life, Member},
    membership::{self, Operator},
    points::Points,
    watched::Watched,
    workloads::{self, Load, Workload},
};

/// These keys are written once, before the load. If a member loses one of them, no later write changes its state hash.
const RESTING_KEYS: &[&str] = &["resting/1", "resting/2", "resting/3"];
/// So many watchers go from member to member.
const MOVING_WATCHERS: u64 = 3;

/// The summary of a run.
#[derive(Debug, Default)]
pub struct Report {
    pub members: u64,
    /// Operations by their end: ok, failed, unknown.
    pub operations: [usize; 3],
    pub faults: BTreeMap<Kind, u64>,
    pub sights: BTreeMap<&'static str, u64>,
    pub terms: usize,
    pub compared_hashes: u64,
    pub watch_events: usize,
    pub watches_compacted: u64,
    pub simulated: Duration,
    pub events: u64,
    pub hash: u64,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [ok, failed, unknown] = self.operations;
        write!(f, "members={} ok={ok} failed={failed} unknown={unknown} |", self.members)?;
        self.faults.iter().try_for_each(|(kind, count)| write!(f, " {kind:?}={count}"))?;
        write!(f, " |")?;
        self.sights.iter().try_for_each(|(sight, count)| write!(f, " {sight}: {count};"))?;
        let Self { terms, compared_hashes, watch_events, watches_compacted, simulated, events, hash, .. } = self;
        write!(
            f,
            " | terms={terms} hashes_compared={compared_hashes} watch_events={watch_events} \
             watches_compacted={watches_compacted} simulated_s={:.1} \
             events={events} hash={hash:016x}",
            simulated.as_secs_f64()
        )
    }
}

/// Runs one seed. Call it once in a process, on a thread of its own: madsim gives a thread's hash maps their seed.
///
/// # Panics
/// If the code under test panics, or does not end.
pub fn run(seed: u64, planted: Option<Bug>, hash: EventHash) -> (Report, Result<(), Violation>) {
    let mut config = Config::default();
    config.net.send_latency = LATENCY;
    let mut runtime = Runtime::with_seed_and_config(seed, config);
    runtime.set_time_limit(RUN_TIME_MAX);
    let _planted = planted.map(bug::plant);
    let points = Points::new(seed);
    let _points = fault::install(points.clone());
    let targets =
        Targets::new().with_target("keelstone", LevelFilter::TRACE).with_target("openraft", LevelFilter::INFO);
    let subscriber = tracing_subscriber::registry().with(hash.clone().with_filter(targets));
    let _tracing = tracing::subscriber::set_default(subscriber);
    let (mut report, ended) = runtime.block_on(World::new(seed, hash.clone()).run());
    report.sights = points.sights();
    (report.events, report.hash) = {
        let (hash, events) = hash.value();
        (events, hash)
    };
    (report, ended)
}

struct World {
    seed: u64,
    members: Vec<Arc<Member>>,
    faults: Faults,
    load: Load,
    log: Log,
    watched: Watched,
    workloads: Vec<Box<dyn Workload>>,
    looked: Looked,
}

/// The members' state as it is seen from outside.
#[derive(Default)]
struct Looked {
    terms: Terms,
    hashes: StateHashes,
}

impl World {
    fn new(seed: u64, hash: EventHash) -> Self {
        let knobs = Knobs::draw(&SeededRandom::derive(seed, "knobs"));
        let hosts = knobs.founders + u64::from(membership::is_drawn(seed));
        let members: Vec<Arc<Member>> = (1..=hosts).map(|host_number| Member::new(seed, host_number, knobs)).collect();
        let load = Load::new(seed, &members, knobs.founders, &hash);
        Self {
            seed,
            faults: Faults::new(Vec::new(), hash),
            members,
            load,
            log: Log::default(),
            watched: Watched::default(),
            workloads: workloads::all(),
            looked: Looked::default(),
        }
    }

    async fn run(mut self) -> (Report, Result<(), Violation>) {
        let ended = self.load_and_check().await;
        let (watch_events, watches_compacted) = self.watched.counts();
        let report = Report {
            members: self.load.founders,
            operations: self.load.counts(),
            faults: self.faults.struck(),
            terms: self.looked.terms.count(),
            compared_hashes: self.looked.hashes.compared(),
            watch_events,
            watches_compacted,
            simulated: TimeHandle::current().elapsed(),
            ..Report::default()
        };
        (report, ended)
    }

    async fn load_and_check(&mut self) -> Result<(), Violation> {
        let handle = Handle::current();
        let nodes = self.members.iter().map(|member| {
            let runs = Arc::clone(member);
            let node = handle.create_node().name(&member.name).ip(Member::ip(member.host_number));
            (Arc::clone(member), node.init(move || Arc::clone(&runs).run()).build().id())
        });
        self.faults = Faults::new(nodes.collect(), self.load.hash.clone());
        self.until_one_leads().await?;
        self.write(RESTING_KEYS).await?;
        let tasks: Vec<_> = self.workloads.iter().flat_map(|workload| workload.start(&self.load)).collect();
        for first in 0..MOVING_WATCHERS {
            let (name, random) =
                (format!("watcher {first}"), SeededRandom::derive(self.seed, &format!("watcher {first}")));
            let client = crate::cluster::Client::new(&self.members, first);
            tokio::spawn(self.watched.clone().follow(name, client, random, self.load.hash.clone()));
        }
        for member in &self.members {
            tokio::spawn(self.watched.clone().stay(Arc::clone(member), self.load.hash.clone()));
        }
        let random = SeededRandom::derive(self.seed, "compactions");
        let compactor = tokio::spawn(self.log.clone().compact(self.load.clone(), random));
        let faults = tokio::spawn(self.faults.clone().run(self.seed));
        let operator = match membership::is_drawn(self.seed) {
            true => Some(tokio::spawn(Operator::new(self.faults.clone(), self.load.clone()).run())),
            false => None,
        };
        let end = Instant::now() + LOAD_TIME;
        while Instant::now() < end {
            self.look()?;
            sleep(LOOK_INTERVAL).await;
        }
        self.load.end();
        for task in tasks.into_iter().chain([compactor, faults]) {
            task.await.map_err(|error| Violation::new("panic", error.to_string()))?;
        }
        if let Some(operator) = operator {
            let ended = timeout(LIVENESS_TIME_MAX, operator).await;
            let ended = ended.map_err(|_| Violation::new("liveness", "a change of the membership does not end"))?;
            ended.map_err(|error| Violation::new("panic", error.to_string()))?;
        }
        self.settle().await?;
        let log = self.log.events();
        self.workloads.iter().try_for_each(|workload| workload.check(&log))?;
        self.watched.check(&log)?;
        self.load.looks.check(&log)?;
        self.check_gone().await?;
        match self.load.counts()[0] {
            few if few < KNOWN_OPERATIONS_MIN => {
                Err(Violation::new("effort", format!("only {few} operations had a good end")))
            }
            _ => Ok(()),
        }
    }

    /// The last or present life of each member.
    fn lives(&self) -> Vec<(&str, Life)> {
        let members = self.members.iter().filter(|member| member.id().is_some());
        members.filter_map(|member| Some((member.name.as_str(), member.life()?))).collect()
    }

    /// Compares the members.
    fn look(&mut self) -> Result<(), Violation> {
        if let Some((member, why)) = self.members.iter().find_map(|m| Some((&m.name, m.ended()?))) {
            return Err(Violation::new("a process ended", format!("{member}: {why}")));
        }
        let lives: Vec<(String, Life)> = self.lives().into_iter().map(|(name, life)| (name.to_owned(), life)).collect();
        // A member that is about to be removed votes as long as it is there.
        let voters = self.members.iter().filter(|member| !member.has_lost_its_disk());
        let voters = voters.filter_map(|member| Some((member.name.as_str(), member.life()?.node)));
        let ends: BTreeMap<u64, (&str, u64)> =
            voters.map(|(name, node)| (node.status().id, (name, node.durable_end()))).collect();
        for (name, life) in &lives {
            let status = life.node.status();
            if let Some(leader) = status.leader {
                self.looked.terms.observe(name, status.term, leader)?;
            }
            let (index, hash) = life.mvcc.state_hash();
            self.looked.hashes.observe(name, index, hash)?;
            // Only while all voters are known here, and by a membership that is committed, can a quorum be counted.
            let known = status.voters.iter().map(|id| ends.get(id).copied());
            if status.committed > 0
                && status.membership_index <= status.committed
                && let Some(ends) = known.collect::<Option<Vec<_>>>()
            {
                commit_quorum::check(name, status.committed + 1, &ends)?;
            }
        }
        Ok(())
    }
}
