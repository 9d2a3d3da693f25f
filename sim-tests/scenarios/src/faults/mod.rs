//! The fault injector.
//!
//! # The fault model
//!
//! A run's faults are a schedule, drawn from the seed before the run begins (or read from a case file): the time,
//! duration, kind and victims of each. Four lanes run beside each other, each with one fault at a time; a seed switches
//! off a random part of the kinds, and sometimes whole lanes (swarm testing).
//!
//! - network ([`network`]): `partition`, `isolate_leader` (the leader of that moment), `one_way`, `hold`, `reorder`, `slow_link`, `reset`. Links are chosen by
//!   shape: one host, halves, ring, bridge, minority. Messages of a cut link are lost for good: TCP is not
//!   repeated, its connections hang until somebody's patience ends. Not modelled: altered messages (TLS and
//!   checksums), duplicated segments (TCP removes them; calls are duplicated by clients that try again).
//! - process ([`process`]): `kill`, `power_loss`, `power_cut` (at a sync or rename), `freeze`, `move_leader`, and in some
//!   seeds `gone`: one master ends for good. Every other process comes back. A process that ends by itself is started
//!   again by its supervisor; that is a violation unless its disk had been made to fail.
//! - disk ([`disk`]): `slow_disk`, `full_disk`, `io_errors`, and for good: `bit_flip`, `misdirect`. Lasting damage
//!   falls on one host of a run, and not if another is gone: what the others synced stays, so a quorum is
//!   recoverable. A host that refuses its damaged disk stays away; one that serves must be right. The end of a
//!   file that grows is spared until something is synced behind it: a log whose last record is altered or missing
//!   looks like one whose last write was cut short, and was acknowledged or not. Nobody can tell; together with one
//!   other host that lags, an acknowledged write would be gone, so this is beyond what a quorum of three survives.
//! - time ([`clock`]): `clock_jump`, `clock_drift` (wall clocks), `fast_timers` (monotonic time up to 2 % fast).
//!   Wall clocks differ from the beginning. Timers never run slow and processes never stop between two awaits:
//!   `freeze` holds a host's messages and disk, but its timers go on.
//!
//! - membership ([`membership`], in some seeds): `replace_member`, `lose_disk`, `release`.
//! - the acts of an operator ([`acts`], in the scenario `operator` alone, which carries them out).
//! - the steps of a life cycle (in the scenarios `lifecycle` and `years` alone, which carry them out).
//!
//! In some seeds the disks and links of all members are slow besides ([`hardware`]).
//!
//! When the load has ended and all is healed, a quorum alone is left whole for a while in many seeds, and has to serve
//! ([`quorum`]).
//!
//! Before that, the store is left alone with one fault between its leader and a follower, which must not cost the leader its
//! term: `one_way`, `reset`, or `refuse` (a port refuses one member only).
//!
//! Planted, never drawn: `lying_sync` (disks answer syncs without doing anything, then the power goes).
//! Not modelled: the loss of pods' volumes (they lie on a real file system, in a folder of the run).

mod acts;
mod clock;
mod disk;
mod hardware;
mod kind;
mod membership;
mod network;
mod process;
mod quorum;
mod schedule;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

pub use acts::draw as draw_with_acts;
pub use disk::is_named as names_disk;
pub use hardware::{set as set_hardware, start_spell};
pub use kind::{Act, Clock, Disk, Fault, Kind, Network, Process, Step};
pub use quorum::Others;
pub use schedule::{Hosts, draw, lanes};

use keelstone_world::{Host, SeededRandom};
use turmoil::Sim;

use crate::{constants::*, member::Members};

/// How a fault is taken back.
type Undo = Box<dyn FnOnce(&mut Nemesis, &mut Sim<'_>)>;

/// The effect of a fault that was due.
enum Effect {
    /// There was nothing to strike, or it strikes later: the code that notices it counts it then.
    Nothing,
    /// Nobody has to take it back.
    Once,
    Until(Undo),
}

impl Effect {
    /// It lasts until `undo` is called.
    fn until(undo: impl FnOnce(&mut Nemesis, &mut Sim<'_>) + 'static) -> Self {
        Self::Until(Box::new(undo))
    }

    fn once_if(struck: bool) -> Self {
        if struck { Self::Once } else { Self::Nothing }
    }
}

/// Puts faults into a running simulation.
pub struct Nemesis {
    random: SeededRandom,
    hosts: BTreeMap<String, Host>,
    members: Members,
    /// Not begun, in the order of their times.
    waiting: std::vec::IntoIter<Fault>,
    active: Vec<(Duration, Undo)>,
    /// Processes that are down, and until when; `None`: until their fault ends.
    down: BTreeMap<String, Option<Duration>>,
    /// Hosts whose disk was made to fail, and when that last was.
    disk_faulted: BTreeMap<String, Duration>,
    /// Faults of disks that have met no call yet, by host, with the number of that disk's earlier strikes.
    armed: BTreeMap<(String, kind::Disk), u64>,
    damaged: BTreeSet<String>,
    /// Hosts that never start again.
    gone: BTreeSet<String>,
    fired: BTreeMap<&'static str, u64>,
    crashes: Vec<(Duration, String)>,
    on_power_loss: Box<dyn Fn(&str)>,
    operator: membership::Operator,
    /// Faults that come due are left out.
    is_paused: bool,
}

impl Nemesis {
    pub fn new(seed: u64, hosts: BTreeMap<String, Host>, members: Members, mut faults: Vec<Fault>) -> Self {
        faults.sort_by_key(|fault| fault.at_ms);
        membership::begin(&members, &faults);
        Self {
            random: SeededRandom::derive(seed, "nemesis"),
            hosts,
            members,
            waiting: faults.into_iter(),
            active: Vec::new(),
            down: BTreeMap::new(),
            disk_faulted: BTreeMap::new(),
            armed: BTreeMap::new(),
            damaged: BTreeSet::new(),
            gone: BTreeSet::new(),
            fired: BTreeMap::new(),
            crashes: Vec::new(),
            on_power_loss: Box::new(|_| ()),
            operator: membership::Operator::default(),
            is_paused: false,
        }
    }

    /// Sets further work to be done when a host loses its power.
    pub fn on_power_loss(mut self, work: impl Fn(&str) + 'static) -> Self {
        self.on_power_loss = Box::new(work);
        self
    }

    /// When which host's process ended.
    pub fn crashes(&self) -> &[(Duration, String)] {
        &self.crashes
    }

    /// How often each kind fired.
    pub fn fired(&self) -> &BTreeMap<&'static str, u64> {
        &self.fired
    }

    /// The kinds of faults of disks that were armed and met no call.
    pub fn idle(&self) -> BTreeSet<&'static str> {
        self.armed.keys().map(|(_, kind)| Kind::Disk(*kind).name()).collect()
    }

    /// Begins and ends faults that are due.
    pub fn step(&mut self, sim: &mut Sim<'_>, now: Duration) {
        disk::count_struck(self);
        let mut i = 0;
        while i < self.active.len() {
            if self.active[i].0 <= now {
                let (_, undo) = self.active.remove(i);
                undo(self, sim);
            } else {
                i += 1;
            }
        }
        while self.waiting.as_slice().first().is_some_and(|fault| fault.at_ms <= now.as_millis() as u64) {
            if let Some(fault) = self.waiting.next().filter(|_| !self.is_paused) {
                self.begin(sim, now, &fault);
            }
        }
        self.watch_power(sim, now);
        self.start_due(sim, now);
        self.operate(sim, now);
    }

    /// Mends the remaining faults of the membership, also once all other faults are over.
    pub fn operate(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let mut operator = std::mem::take(&mut self.operator);
        operator.step(self, sim, now);
        self.operator = operator;
    }

    /// Whether a member is being replaced.
    pub fn is_operating(&self) -> bool {
        self.operator.is_busy()
    }

    /// Leaves no more than a quorum of the members whole, until all is healed again.
    pub fn leave_quorum(&mut self, sim: &mut Sim<'_>, others: Others) {
        quorum::leave(self, sim, others);
    }

    /// Takes back all faults; lasting damage stays.
    pub fn heal(&mut self, sim: &mut Sim<'_>) {
        for (_, undo) in std::mem::take(&mut self.active) {
            undo(self, sim);
        }
        self.waiting = Vec::new().into_iter();
        for host in self.hosts.values() {
            host.disk.set_faults(keelstone_world::DiskFaults::default());
        }
        let down: Vec<String> = self.down.keys().cloned().collect();
        down.into_iter().for_each(|host| self.start(sim, &host));
        self.operator.hurry();
        membership::upgrade_all(self, sim);
    }

    /// Takes back all faults and begins no others, or lets the schedule go on.
    pub fn pause(&mut self, sim: &mut Sim<'_>, is_paused: bool) {
        self.is_paused = is_paused;
        if is_paused {
            let waiting = std::mem::take(&mut self.waiting);
            self.heal(sim);
            self.waiting = waiting;
        }
    }

    /// A process ends and is started again at `until`, unless a fault keeps it down already.
    pub fn restart(&mut self, sim: &mut Sim<'_>, host: &str, until: Duration) {
        if !self.down.contains_key(host) {
            self.outage(sim, host, until);
        }
    }

    /// A process has ended by itself: it is started again a little later. False if its disk gave it no reason.
    pub fn exited(&mut self, sim: &mut Sim<'_>, host: &str, now: Duration, error: &str) -> bool {
        let power_gone = self.host(host).is_some_and(|host| host.disk.power_is_gone());
        let excused = power_gone
            || self.operator.excuses(host)
            || self.members.is_old(host)
            || self.damaged.contains(host)
            || self
                .disk_faulted
                .get(host)
                .is_some_and(|at| *at + EXCUSED_AFTER_DISK_FAULT > now && disk::is_named(error));
        if power_gone {
            self.count(Kind::Process(Process::PowerCut));
        }
        let pause = if self.damaged.contains(host) { DAMAGED_RESTART_PAUSE } else { RESTART_PAUSE };
        self.stop(sim, host, Some(now + pause), false);
        excused
    }

    /// A process ends, and is started again at `until`.
    pub fn outage(&mut self, sim: &mut Sim<'_>, host: &str, until: Duration) {
        self.stop(sim, host, Some(until), false);
    }

    /// A process ends for good.
    fn lose(&mut self, sim: &mut Sim<'_>, host: &str) {
        self.stop(sim, host, None, false);
        self.gone.insert(host.to_owned());
    }

    /// Hosts that never start again.
    pub fn gone(&self) -> &BTreeSet<String> {
        &self.gone
    }

    /// The host's disk holds something wrong for good: it may refuse to serve.
    pub fn is_damaged(&self, host: &str) -> bool {
        self.damaged.contains(host)
    }

    /// Begins a fault, which ends after its time or with [`Nemesis::heal`].
    pub fn begin(&mut self, sim: &mut Sim<'_>, now: Duration, fault: &Fault) {
        let effect = match fault.kind {
            Kind::Network(kind) => network::inject(self, sim, kind, fault),
            Kind::Process(kind) => process::inject(self, sim, kind, fault),
            Kind::Disk(kind) => disk::inject(self, now, kind, fault),
            Kind::Clock(kind) => clock::inject(self, now, kind, fault),
            Kind::Membership(kind) => membership::inject(self, sim, now, kind, fault),
            Kind::Act(_) | Kind::Step(_) => Effect::Nothing,
        };
        tracing::info!(at = ?now, %fault, "fault begins");
        match effect {
            Effect::Nothing => return,
            Effect::Once => {}
            Effect::Until(undo) => self.active.push((now + Duration::from_millis(fault.for_ms), undo)),
        }
        self.count(fault.kind);
    }

    /// A fault has struck.
    pub fn count(&mut self, kind: Kind) {
        *self.fired.entry(kind.name()).or_default() += 1;
    }

    fn host(&self, name: &str) -> Option<&Host> {
        self.hosts.get(name)
    }

    /// The one host that a fault falls on, if it is there.
    fn first_host(&self, fault: &Fault) -> Option<(String, Host)> {
        let name = fault.hosts.first()?;
        Some((name.clone(), self.host(name)?.clone()))
    }

    /// Ends a host's process, which stays down until `until` or, without it, until somebody starts it.
    fn stop(&mut self, sim: &mut Sim<'_>, host: &str, until: Option<Duration>, power_lost: bool) {
        if !self.hosts.contains_key(host) {
            return;
        }
        if !self.down.contains_key(host) {
            sim.crash(host);
            self.hosts[host].disk.process_ended();
            self.members.note_end(host);
            self.crashes.push((sim.elapsed(), host.to_owned()));
        }
        self.down.insert(host.to_owned(), until);
        if power_lost {
            self.hosts[host].disk.crash();
            (self.on_power_loss)(host);
        }
    }

    fn start(&mut self, sim: &mut Sim<'_>, host: &str) {
        if !self.gone.contains(host) && self.down.remove(host).is_some() {
            self.hosts[host].disk.power_on();
            self.set_refusing(host, false);
            sim.bounce(host);
        }
    }

    /// The machine of a killed process refuses connections; one without power leaves them unanswered.
    fn set_refusing(&self, host: &str, refuses: bool) {
        self.hosts.values().for_each(|other| other.connections.set_refused(host, refuses));
    }

    /// Processes that were to be down for a time are started again.
    pub fn start_due(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let due: Vec<String> =
            self.down.iter().filter(|(_, until)| until.is_some_and(|at| at <= now)).map(|(h, _)| h.clone()).collect();
        due.into_iter().for_each(|host| self.start(sim, &host));
    }

    /// A disk whose power was cut takes its host down.
    fn watch_power(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let gone: Vec<String> = self
            .hosts
            .iter()
            .filter(|(name, host)| host.disk.power_is_gone() && !self.down.contains_key(*name))
            .map(|(name, _)| name.clone())
            .collect();
        for host in gone {
            self.count(Kind::Process(Process::PowerCut));
            self.stop(sim, &host, Some(now + RESTART_PAUSE), false);
            (self.on_power_loss)(&host);
        }
    }
}
