//! Three whole masters (store, API server, scheduler, controllers), three nodes on two hosts, and users with several
//! workloads ([`workloads`]). The history of ConfigMaps is checked for linearizability (2), durability (1, 8) and watches
//! (5, 9). Checked besides: equal state (4), one acting leader (12), replicas (14), no node overcommitted (15) and that
//! what ran is what was said to (20) by the store's own log, one pod of a name (13) by what the machines run, and that
//! after the faults every pod ends where it should.

mod cost;
mod machines;
mod master;
mod master_loss;
mod node_loss;
mod node_services;
mod node_traffic;
mod rest;
mod restore;
mod settle;
mod slow;
mod truth;
mod worker;
mod workloads;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use keelstone_checkers::{
    History, Violation, durability, eviction, fence, leadership, linearizability, objects, overcommit, ran, reads,
    replicas, routes, watch,
};
use keelstone_client::{Client, TcpOptions};
use keelstone_env::{Env, Random};
use keelstone_store_client::{GrpcKv, GrpcKvOptions};
use keelstone_world::{Host, SeededRandom};

use crate::{
    Plant, Report,
    constants::*,
    effort::Effort,
    faults::{self, Nemesis},
    leaders::Leaders,
    log::Log,
    member::Members,
    plan::Plan,
    simulation::{self, Shared, Stage},
};
use node_services::NodeServices;
use worker::Worker;
pub use workloads::{ALWAYS as ALWAYS_WORKLOAD, RARE as RARE_WORKLOADS, SLOW as SLOW_WORKLOADS, configs::judge};
use workloads::{configs, odd, sets};

const CLIENT: &str = "client";
const MASTERS: usize = 3;
const API_PORT: u16 = 6443;
const AGENT_PORT: u16 = 10_250;
const NODES_MAX: u64 = 100;
/// The load of this scenario goes on for so many times as long: all parts have to start first.
const LOAD_TIME_FACTOR: u32 = 2;
/// How often it is looked for two pods of one name.
const MACHINES_INTERVAL: Duration = Duration::from_millis(100);
/// The store is compacted no more often than this.
const COMPACT_PAUSE_MIN: Duration = Duration::from_secs(1);
/// A node that is silent for so long is not ready.
const NODE_GRACE: Duration = Duration::from_secs(5);
/// Pods stay on a node that is not ready for so long.
const POD_TOLERATION_S: i64 = 3;
/// The same by the fastest timer.
const POD_STAYS_MIN: Duration = Duration::from_millis(2_900);

/// The scenario that runs on the client host, and the records that it leaves for the checks.
#[derive(Clone)]
pub struct Scenario {
    plan: Arc<Plan>,
    env: Env,
    hosts: BTreeMap<String, Host>,
    members: Members,
    masters: Vec<String>,
    workers: Vec<Worker>,
    shared: Shared,
    effort: Effort,
    history: Arc<Mutex<History>>,
    followed: configs::Followed,
    log: Log,
    routes: Arc<Mutex<Vec<routes::Route>>>,
    /// Tokens whose accounts were deleted.
    revoked: Arc<Mutex<Vec<String>>>,
}

/// The hosts that faults may strike.
pub fn fault_hosts() -> faults::Hosts {
    faults::Hosts {
        masters: (1..=MASTERS).map(|i| format!("m{i}")).collect(),
        workers: ["w1", "w2"].map(str::to_owned).to_vec(),
        clients: vec![CLIENT.to_owned()],
    }
}

/// The names of all workloads.
pub fn workloads() -> Vec<&'static str> {
    workloads::all().iter().map(|workload| workload.name()).collect()
}

pub fn run(plan: &Arc<Plan>, shared: &Shared, leaders: &Leaders, report: &mut Report) -> Result<(), Violation> {
    let seed = plan.seed;
    let faults::Hosts { masters, workers: worker_hosts, .. } = fault_hosts();
    let hosts = simulation::hosts(seed, masters.iter().chain(&worker_hosts).cloned().chain([CLIENT.to_owned()]));
    let mut sim = simulation::build(plan);
    let members = Members::default();
    for name in &masters {
        let address = sim.lookup(name.as_str());
        let setup = master::MasterSetup {
            host: hosts[name].clone(),
            address,
            names: masters.clone(),
            knobs: plan.knobs.clone(),
        };
        let (members, shared) = (members.clone(), shared.clone());
        sim.host(name.as_str(), move || master::serve(setup.clone(), members.clone(), shared.clone()));
    }
    let workers: Vec<Worker> = (1..=plan.knobs.nodes.clamp(1, NODES_MAX) as u16)
        .map(|index| Worker { node: format!("node-{index}"), index, ..Worker::default() })
        .collect();
    let (first, second) = workers.split_at(workers.len().div_ceil(worker_hosts.len()));
    let placed: BTreeMap<_, _> = worker_hosts.into_iter().zip([first.to_vec(), second.to_vec()]).collect();
    let routes = Arc::default();
    for (name, workers) in &placed {
        let address = sim.lookup(name.as_str());
        let (host, workers) = (hosts[name].clone(), workers.clone());
        let (masters, usual_periods) = (masters.clone(), plan.knobs.usual_periods > 0);
        let services = plan.workloads.iter().any(|drawn| drawn == sets::NAME).then(|| NodeServices::new(name, &routes));
        let invents = plan.plant == Some(Plant::InventedContainer);
        let setup = worker::WorkerSetup { host, address, masters, workers, services, usual_periods, invents };
        let shared = shared.clone();
        sim.host(name.as_str(), move || worker::serve(setup.clone(), shared.clone()));
    }
    let scenario = Scenario {
        plan: Arc::clone(plan),
        env: hosts[CLIENT].env(),
        hosts: hosts.clone(),
        members: members.clone(),
        masters: masters.clone(),
        workers,
        shared: shared.clone(),
        effort: Effort::new(shared, plan, LOAD_TIME_FACTOR),
        history: Arc::default(),
        followed: configs::Followed::default(),
        log: Log::new("/registry/", "/registry0"),
        routes,
        revoked: Arc::default(),
    };
    sim.client(CLIENT, scenario.clone().run());
    let mut nemesis = Nemesis::new(seed, hosts, members.clone(), plan.faults.clone()).on_power_loss(move |host| {
        placed.get(host).into_iter().flatten().for_each(|worker| worker.machine.power_off());
    });
    let (mut machines_at, mut last_running) = (Duration::ZERO, BTreeMap::new());
    let driven = simulation::drive(&mut sim, &mut nemesis, shared, |now| {
        if now >= machines_at {
            machines_at = now + MACHINES_INTERVAL;
            let running = machines::running_at(&scenario.workers, now);
            machines::check_identities(&running, now)?;
            last_running.extend(running.into_iter().map(|one| (one.pod.uid, now)));
        }
        members.observe(now)
    });
    report.faults.clone_from(nemesis.fired());
    report.idle_faults = nemesis.idle();
    report.simulated_s = sim.elapsed().as_secs_f64();
    [report.known, report.failed, report.unknown] = scenario.effort.counts();
    report.operations = report.known + report.failed + report.unknown;
    report.history = scenario.history.lock().expect("the tasks have ended").clone();
    scenario.check(driven, leaders, &leaders.acting(nemesis.crashes(), sim.elapsed()), &last_running)
}

impl Scenario {
    /// Runs the checks that are possible once everything has ended.
    fn check(
        &self,
        driven: Result<(), Violation>,
        leaders: &Leaders,
        acting: &[leadership::Acting],
        last_running: &BTreeMap<String, Duration>,
    ) -> Result<(), Violation> {
        let history = self.history.lock().expect("the tasks have ended").clone();
        // A broken history says more than the end of a host that it led to.
        linearizability::check(&history)?;
        leadership::check_terms(acting)?;
        // So do these, and they hold of each beginning of the log.
        let log = self.log.events();
        let changes = objects::changes(&log);
        self.shared.set_lease_steps(crate::model::check_leases(leaders, &log, &changes));
        // A revision is seen at the end of the step in which it was applied; what waited for it may write in the same.
        let lag = 2 * self.plan.knobs.tick();
        leadership::check_writes(&leaders.writes(), &changes, |revision| self.members.time_of(revision), lag)?;
        let fenced = fence::check(&leaders.fenced_writes(), &log, &changes)?;
        (0..fenced).for_each(|_| self.shared.saw("fenced_writes"));
        // The specs and statuses of odd objects may be anything.
        let sound: Vec<_> = changes.iter().filter(|change| !odd::is_odd(change)).cloned().collect();
        replicas::check(&sound)?;
        overcommit::check(&sound)?;
        eviction::check(&sound, |revision| self.members.time_of(revision), POD_STAYS_MIN)?;
        ran::check(&sound, &self.started())?;
        let ended = ran::check_ends(&sound, |revision| self.members.time_of(revision) + lag, last_running)?;
        (0..ended).for_each(|_| self.shared.saw("pods_ended"));
        workloads::all().iter().try_for_each(|workload| workload.check(&changes))?;
        let routes = self.routes.lock().expect("the hosts have ended");
        routes::check(&routes, &sound, |revision| self.members.time_of(revision), node_services::STALE_MAX)?;
        driven?;
        acting.iter().for_each(|_| self.shared.saw("leaders_acted"));
        let configs = truth::configs(&log);
        durability::check(&history, &configs)?;
        reads::check_history(&history, &configs)?;
        self.followed.observed().iter().try_for_each(|observed| watch::check(observed, &configs))
    }

    async fn run(self) -> turmoil::Result {
        if let Err(violation) = self.load_and_settle().await {
            self.shared.violated(violation);
        }
        Ok(())
    }

    async fn load_and_settle(&self) -> Result<(), Violation> {
        faults::start_spell(&self.plan.knobs, fault_hosts(), &self.shared);
        settle::wait_until_served(self).await?;
        if self.runs(cost::NAME) {
            self.shared.set_stage(Stage::LoadEnded);
            cost::check(self).await?;
            return settle::read_log(self).await;
        }
        let skips = self.plan.plant == Some(Plant::SkippedWatch);
        tokio::spawn(configs::follow(self.user(2), self.followed.clone(), self.shared.clone(), skips));
        let compactor = (self.plan.knobs.compact_ms > 0).then(|| tokio::spawn(self.clone().compact_now_and_then()));
        let drawn = workloads::all().into_iter().filter(|workload| self.runs(workload.name()));
        let tasks: Vec<_> = drawn.flat_map(|workload| workload.start(self)).collect();
        for task in tasks {
            task.await.map_err(|error| Violation::new("panic", error.to_string()))?;
        }
        self.shared.set_stage(Stage::LoadEnded);
        if let Some(compactor) = compactor {
            compactor.await.map_err(|error| Violation::new("panic", error.to_string()))?;
        }
        let settled = settle::settle(self).await;
        if settled.is_err() {
            // The log may show the cause of the failure; the part that cannot be read is left out.
            let _ = self.log.read(&self.kv()).await;
        }
        settled
    }

    /// True if this workload was drawn.
    fn runs(&self, workload: &str) -> bool {
        workload == workloads::ALWAYS || self.plan.workloads.iter().any(|drawn| drawn == workload)
    }

    /// As the API servers do each few minutes.
    async fn compact_now_and_then(self) {
        let (kv, random) = (self.kv(), self.random("compactor"));
        let pause = Duration::from_millis(self.plan.knobs.compact_ms).max(COMPACT_PAUSE_MIN);
        while self.shared.stage() == Stage::Load {
            tokio::time::sleep(pause).await;
            self.log.compact(&kv, &self.shared, random.below(100)).await;
        }
    }

    /// Every container that ever ran, by its pod's uid.
    fn started(&self) -> BTreeMap<String, BTreeSet<String>> {
        let mut all = BTreeMap::new();
        self.workers.iter().for_each(|worker| all.extend(worker.started.all()));
        all
    }

    fn random(&self, name: &str) -> SeededRandom {
        SeededRandom::derive(self.plan.seed, name)
    }

    /// A cluster administrator's client of all masters, this one first.
    fn user(&self, first: usize) -> Client {
        self.client(master::api_addresses(&self.masters, &self.masters[first % MASTERS]))
    }

    /// The same of one master alone.
    fn user_at(&self, master: &str) -> Client {
        self.client(vec![format!("{master}:{API_PORT}")])
    }

    /// Some fault of this run moves a wall clock, by which a token may not be valid yet.
    fn clocks_differ(&self) -> bool {
        self.plan.faults.iter().any(|fault| fault.kind == faults::Kind::Clock(faults::Clock::Jump))
    }

    fn client(&self, addresses: Vec<String>) -> Client {
        let options = TcpOptions::new(addresses).tls(master::client_tls("admin", &["system:masters"]));
        Client::tcp(&self.env, options).expect("valid addresses").named("user")
    }

    /// A client of the store itself.
    fn kv(&self) -> GrpcKv {
        let endpoints = self.masters.iter().map(|name| format!("{name}:{STORE_CLIENT_PORT}")).collect();
        let tls = Some(master::client_tls("checker", &[]));
        GrpcKv::new(&self.env, GrpcKvOptions { tls, ..GrpcKvOptions::new(endpoints) }).expect("valid endpoints")
    }
}
