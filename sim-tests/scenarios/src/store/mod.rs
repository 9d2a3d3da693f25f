//! Three or five members of the store and clients with several workloads ([`workloads`]). Checked besides what the
//! workloads check: every read is that of the log (2), equal state (4), commit on quorum (1), one leader a term, that all
//! members agree once the faults are over, and that a quorum serves whatever becomes of the others ([`quorum`]), also when
//! the quota was reached ([`space`]), that one bad link costs no leader ([`one_link`]), that slow hardware stops nothing
//! ([`slow`]), and that leases do not depend on time-outs ([`cut_off_leader`]).

mod cut_off_leader;
mod one_link;
mod quorum;
mod serve;
mod settle;
mod slow;
mod space;
mod workloads;

use std::{rc::Rc, sync::Arc, time::Duration};

use keelstone_checkers::Violation;
use keelstone_env::Random;
use keelstone_store_client::{EtcdKv, GrpcKv};
use keelstone_workloads::requests::{delete, put};

use crate::{
    Report,
    effort::Effort,
    faults::{self, Nemesis},
    hardware::Hardware,
    log::Log,
    member::Members,
    plan::{Knobs, Plan},
    simulation::{self, Shared, Stage, Wish},
};
pub use one_link::INVARIANT as ONE_LINK;
use workloads::{Clients, FIRST_KEY, Looks};

const CLIENT: &str = "client";
const MEMBERS_MAX: u64 = 7;
/// A key that comes and goes.
const SCRATCH: &str = "scratch";

fn names(knobs: &Knobs) -> Vec<String> {
    (1..=knobs.members.clamp(1, MEMBERS_MAX)).map(|i| format!("m{i}")).collect()
}

/// The hosts that faults may strike.
pub fn fault_hosts(knobs: &Knobs) -> faults::Hosts {
    faults::Hosts { masters: names(knobs), workers: vec![], clients: vec![CLIENT.to_owned()] }
}

/// The names of all workloads that have something to do with these settings.
pub fn workloads(knobs: &Knobs) -> Vec<&'static str> {
    workloads::all().iter().filter(|workload| workload.suits(knobs)).map(|workload| workload.name()).collect()
}

pub fn run(plan: &Arc<Plan>, shared: &Shared, report: &mut Report) -> Result<(), Violation> {
    let names = names(&plan.knobs);
    let hosts = simulation::hosts(plan.seed, names.iter().cloned().chain([CLIENT.to_owned()]));
    let mut sim = simulation::build(plan);
    let members = Members::default();
    for name in &names {
        let (host, plan) = (hosts[name].clone(), Arc::clone(plan));
        let (names, members, shared) = (names.clone(), members.clone(), shared.clone());
        sim.host(name.as_str(), move || {
            serve::serve(host.clone(), names.clone(), Arc::clone(&plan), members.clone(), shared.clone())
        });
    }
    let workloads: Vec<_> =
        workloads::all().into_iter().filter(|w| plan.workloads.iter().any(|name| name == w.name())).collect();
    let clients = Clients {
        plan: Arc::clone(plan),
        env: hosts[CLIENT].env(),
        names,
        shared: shared.clone(),
        effort: Effort::new(shared, plan, 1),
        looks: Looks::default(),
    };
    let log = Log::new(FIRST_KEY, FIRST_KEY);
    let workloads = Rc::new(workloads);
    let scenario = Scenario {
        clients: clients.clone(),
        members: members.clone(),
        log: log.clone(),
        workloads: Rc::clone(&workloads),
    };
    sim.client(CLIENT, scenario.run());
    let mut nemesis = Nemesis::new(plan.seed, hosts, members.clone(), plan.faults.clone());
    let driven = simulation::drive(&mut sim, &mut nemesis, shared, |now| members.observe(now));
    report.faults.clone_from(nemesis.fired());
    report.idle_faults = nemesis.idle();
    report.simulated_s = sim.elapsed().as_secs_f64();
    [report.known, report.failed, report.unknown] = clients.effort.counts();
    report.operations = report.known + report.failed + report.unknown;
    report.history.operations = workloads.iter().flat_map(|workload| workload.history().operations).collect();
    // A broken history says more than the end of a host that it led to.
    workloads.iter().try_for_each(|workload| workload.check())?;
    driven?;
    let log = log.events();
    clients.looks.check(&log)?;
    workloads.iter().try_for_each(|workload| workload.check_log(&log))
}

/// The scenario that runs on the client host.
struct Scenario {
    clients: Clients,
    members: Members,
    log: Log,
    workloads: Rc<Vec<Box<dyn workloads::Workload>>>,
}

impl Scenario {
    async fn run(self) -> turmoil::Result {
        if let Err(violation) = self.load_and_settle().await {
            self.clients.shared.violated(violation);
        }
        Ok(())
    }

    async fn load_and_settle(&self) -> Result<(), Violation> {
        let shared = &self.clients.shared;
        faults::start_spell(&self.clients.plan.knobs, fault_hosts(&self.clients.plan.knobs), shared);
        let tasks: Vec<_> = self.workloads.iter().flat_map(|workload| workload.start(&self.clients)).collect();
        let compactor = (self.clients.plan.knobs.compact_ms > 0).then(|| tokio::spawn(self.compact_now_and_then()));
        let ended = |error: tokio::task::JoinError| Violation::new("panic", error.to_string());
        for task in tasks {
            task.await.map_err(ended)?;
        }
        // Without clients that end by themselves there is a time.
        while self.clients.effort.goes_on() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        shared.set_stage(Stage::LoadEnded);
        if let Some(compactor) = compactor {
            compactor.await.map_err(ended)?;
        }
        settle::settle(self).await
    }

    /// Compacts at some revision since the last compaction, often the newest; sometimes that is the end of a key.
    fn compact_now_and_then(&self) -> impl std::future::Future<Output = ()> + use<> {
        let (log, kv, clients) = (self.log.clone(), self.kv(0), self.clients.clone());
        let pause = Duration::from_millis(clients.plan.knobs.compact_ms);
        let random = clients.random("compactor");
        async move {
            while clients.shared.stage() == Stage::Load {
                tokio::time::sleep(pause).await;
                let newest = clients.in_lull() || random.chance(50);
                if newest && (clients.in_lull() || random.chance(25)) {
                    // A key that comes and goes just before a compaction. If a write fails, a later round tries again.
                    let _ = kv.put(put(SCRATCH, "")).await;
                    let _ = kv.delete_range(delete(SCRATCH)).await;
                }
                let percent = if newest { 100 } else { random.below(100) };
                log.compact(&kv, &clients.shared, percent).await;
            }
        }
    }

    async fn set_hardware(&self, hardware: Hardware) {
        self.clients.shared.wish(Wish::Hardware(hardware, fault_hosts(&self.clients.plan.knobs)));
        tokio::time::sleep(2 * self.clients.plan.knobs.tick()).await;
    }

    fn kv(&self, first: u64) -> GrpcKv {
        self.clients.kv(first)
    }
}
