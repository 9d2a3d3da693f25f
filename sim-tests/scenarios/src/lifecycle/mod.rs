//! A cluster's life cycle: an [`operator`] runs the real commands in a [`shell`] on whole [`machine`]s, step by step and
//! under faults, while a [`user`] writes. After each of the [`steps`] a [`checkpoint`] demands that all has ended well.

mod bucket;
mod checkpoint;
mod history;
mod machine;
mod master;
mod operator;
mod schedule;
mod shell;
mod steps;
mod stolen;
mod user;
mod worker;

use std::{
    cell::RefCell,
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use keelstone_checkers::Violation;
use keelstone_env::Env;
use keelstone_world::{Host, Lan};

pub use self::schedule::plan;
use self::{bucket::SimBucket, machine::Machine, operator::Operator, shell::Terminal};
use crate::{
    Plan, Report,
    faults::Nemesis,
    member::Members,
    simulation::{self, Shared},
};

/// The invariants that only an operator can try, and that therefore have no checker of their own.
pub const DECRYPTION: &str = "every object can be decrypted (23)";
pub const RENEWAL: &str = "certificates are renewed (28)";
pub const SETTINGS: &str = "machines run with the last accepted settings (30)";
pub const ROLLBACK: &str = "an upgrade can be rolled back until it is finalized (31)";
const HISTORY: &str = "the history shows what the store had (32)";
const COMMANDS: &str = "a repeated command succeeds";

const MASTERS: [&str; 4] = ["m1", "m2", "m3", "m4"];
const WORKERS: [&str; 2] = ["w1", "w2"];
/// The machine on which copies of other machines' disks are tried.
const SPARE: &str = "spare";
/// The operator's own computer.
const CLIENT: &str = "client";
/// The simulation's host for the process of a command, whichever machine it runs on.
const SHELL: &str = "shell";
const VIRTUAL_IP: IpAddr = address(10);

/// Longer than in the other scenarios: a life cycle has minutes in which little happens.
const TICK: Duration = Duration::from_millis(10);
const TIME_MAX: Duration = Duration::from_secs(3_600);

const fn address(number: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(10, 0, 0, number))
}

/// Simulated time, which no clock's fault and no skipped month changes.
fn now() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}

/// What all machines share.
pub struct Site {
    plan: Arc<Plan>,
    shared: Shared,
    members: Members,
    lan: Lan,
    bucket: Arc<SimBucket>,
    /// Its clock is right, and the bucket's too.
    client: Host,
}

impl Site {
    /// The world of the operator's own computer.
    fn env(&self) -> Env {
        self.client.env_on(&self.lan, &self.client)
    }
}

pub fn run(plan: &Arc<Plan>, shared: &Shared, report: &mut Report) -> Result<(), Violation> {
    let names = || MASTERS.into_iter().chain(WORKERS).chain([SPARE]);
    let mut hosts = simulation::hosts(plan.seed, names().chain([SHELL]).map(str::to_owned));
    let client = Host::new(plan.seed, CLIENT, 0);
    hosts.insert(CLIENT.to_owned(), client.clone());
    let site = Arc::new(Site {
        plan: Arc::clone(plan),
        shared: shared.clone(),
        members: Members::default(),
        lan: Lan::default(),
        bucket: Arc::new(SimBucket::new(client.clock.clone())),
        client,
    });
    site.lan.attach(CLIENT, address(2));
    // In every other life cycle, the first worker is behind NAT. The operator's computer is on its side.
    if plan.seed.is_multiple_of(2) {
        site.lan.hide(WORKERS[0], CLIENT);
    }
    let mut sim = simulation::build_with(plan.seed, TICK, TIME_MAX);
    let mut machines = BTreeMap::new();
    for (name, number) in names().zip(11..) {
        let machine = Machine::new(&site, hosts[name].clone(), address(number));
        machines.insert(name, machine.clone());
        sim.host(name, move || machine.clone().init());
    }
    let terminal = Rc::new(Terminal::new(hosts[SHELL].clone()));
    let own = Rc::clone(&terminal);
    sim.host(SHELL, move || own.process());
    let ledger = Rc::new(RefCell::default());
    sim.client(CLIENT, Operator::new(&site, machines.clone(), terminal, &ledger).run());
    let mut nemesis = Nemesis::new(plan.seed, hosts, site.members.clone(), Vec::new())
        .on_power_loss(move |host| machines.get(host).into_iter().for_each(Machine::lose_power));
    let mut drive = || loop {
        let ended = sim.step().map_err(|error| Violation::new("a host ended", error.to_string()));
        shared.violation().map_or(Ok(()), Err)?;
        if ended? {
            return Ok(());
        }
        let now = sim.elapsed();
        simulation::grant_wishes(&mut sim, &mut nemesis, shared, now);
        nemesis.step(&mut sim, now);
        site.members.compare_states(now)?;
    };
    let driven = drive();
    report.faults.clone_from(nemesis.fired());
    report.simulated_s = sim.elapsed().as_secs_f64();
    [report.known, report.failed, report.unknown] = ledger.borrow().counts;
    report.operations = report.known + report.failed + report.unknown;
    driven
}
