use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, SystemTime},
};

use keelstone_checkers::Violation;
use keelstone_world::{EPOCH_UNIX_S, EventHash, Host};
use turmoil::Sim;

use crate::{
    constants::*,
    faults::{self, Fault, Hosts, Kind, Nemesis, Others},
    hardware::Hardware,
    plan::Plan,
    trace::Trace,
};

/// Where a run stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// Load and faults.
    #[default]
    Load,
    /// The clients have ended; the faults are to be repaired.
    LoadEnded,
    /// All faults are repaired.
    Healed,
}

/// A scenario's request to the fault injector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wish {
    /// No more than a quorum of the members is to be left whole.
    LeaveQuorum(Others),
    /// This fault begins now, and lasts until all is healed.
    Strike(Fault),
    Heal,
    /// All faults are taken back and none begins; or the schedule goes on.
    Pause(bool),
    /// The host's processes end, and its software starts again.
    Restart {
        host: String,
        after: Duration,
    },
    /// The scenario itself has caused a fault.
    Count(Kind),
    /// These hosts have this hardware from now on.
    Hardware(Hardware, Hosts),
}

/// The state that the scenario's tasks share with the loop that drives the simulation.
#[derive(Clone, Default)]
pub struct Shared(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    stage: Stage,
    violation: Option<Violation>,
    seen: BTreeMap<&'static str, u64>,
    hash: EventHash,
    trace: Option<Trace>,
    /// Processes that ended by themselves, and why, until their supervisor takes note.
    exits: Vec<(String, String)>,
    /// Hosts that a scenario wants to be down, and for how long.
    outages: Vec<(String, Duration)>,
    wishes: Vec<Wish>,
    /// Hosts that stay away for good, or may, because their disk is damaged.
    away: BTreeSet<String>,
    hardware: Hardware,
    is_replacing: bool,
    lease_steps: Option<Result<u64, Violation>>,
}

impl Shared {
    pub fn new(hash: EventHash, trace: Option<Trace>) -> Self {
        Self(Arc::new(Mutex::new(State { hash, trace, ..State::default() })))
    }

    pub fn stage(&self) -> Stage {
        self.state().stage
    }

    pub fn set_stage(&self, stage: Stage) {
        self.state().stage = stage;
    }

    /// Keeps the first violation.
    pub fn violated(&self, violation: Violation) {
        self.state().violation.get_or_insert(violation);
    }

    pub fn violation(&self) -> Option<Violation> {
        self.state().violation.clone()
    }

    /// Keeps the model's verdict on the Leases, which counts after those of all other checkers.
    pub fn set_lease_steps(&self, steps: Result<u64, Violation>) {
        self.state().lease_steps = Some(steps);
    }

    pub fn take_lease_steps(&self) -> Result<u64, Violation> {
        self.state().lease_steps.take().unwrap_or(Ok(0))
    }

    /// Counts something worth knowing.
    pub fn saw(&self, what: &'static str) {
        *self.state().seen.entry(what).or_default() += 1;
    }

    pub fn seen(&self) -> BTreeMap<&'static str, u64> {
        self.state().seen.clone()
    }

    /// This host's process has ended by itself.
    pub fn exited(&self, host: &str, error: &str) {
        self.hash(&format!("{host} ended by itself: {error}"));
        self.state().exits.push((host.to_owned(), error.to_owned()));
    }

    pub fn take_exits(&self) -> Vec<(String, String)> {
        std::mem::take(&mut self.state().exits)
    }

    /// After the faults: this host's process ends, and is started again after a time.
    pub fn ask_outage(&self, host: &str, lasting: Duration) {
        self.state().outages.push((host.to_owned(), lasting));
    }

    /// Carried out before the next tick.
    pub fn wish(&self, wish: Wish) {
        self.state().wishes.push(wish);
    }

    /// True for a host that is gone or refuses its damaged disk.
    pub fn is_away(&self, host: &str) -> bool {
        self.state().away.contains(host)
    }

    /// The members' hardware at this moment.
    pub fn hardware(&self) -> Hardware {
        self.state().hardware
    }

    /// After the faults: true while a member is still being replaced.
    pub fn is_replacing(&self) -> bool {
        self.state().is_replacing
    }

    /// Adds a client's answer to the event hash.
    pub fn hash(&self, text: &str) {
        let state = self.state();
        state.hash.add(text);
        if let Some(trace) = &state.trace {
            trace.client(text);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic while the state is locked")
    }
}

/// turmoil as every scenario wants it.
pub fn build<'a>(plan: &Plan) -> Sim<'a> {
    let time_max = if plan.knobs.hardware.is_slow() { SIMULATED_TIME_SLOW_MAX } else { SIMULATED_TIME_MAX };
    build_with(plan.seed, plan.knobs.tick(), time_max)
}

/// The same with steps of another length, and another end.
pub fn build_with<'a>(seed: u64, tick: Duration, time_max: Duration) -> Sim<'a> {
    turmoil::Builder::new()
        .rng_seed(seed)
        .epoch(SystemTime::UNIX_EPOCH + Duration::from_secs(EPOCH_UNIX_S))
        .simulation_duration(time_max)
        .tick_duration(tick)
        .min_message_latency(LATENCY_MIN)
        .max_message_latency(LATENCY_MAX)
        .ephemeral_ports(10_000..=65_000)
        .tcp_capacity(TCP_CAPACITY)
        .enable_random_order()
        .build()
}

/// The hosts of a run by name, each with its own disk and clock.
pub fn hosts(seed: u64, names: impl IntoIterator<Item = String>) -> BTreeMap<String, Host> {
    names.into_iter().map(|name| (name.clone(), Host::new(seed, &name, CLOCK_SKEW_MS_MAX))).collect()
}

/// Drives the simulation until the scenario's client has ended or an invariant is broken. `observe` looks at
/// the hosts from outside between two ticks.
pub fn drive(
    sim: &mut Sim<'_>,
    nemesis: &mut Nemesis,
    shared: &Shared,
    mut observe: impl FnMut(Duration) -> Result<(), Violation>,
) -> Result<(), Violation> {
    loop {
        let ended = sim
            .step()
            .map_err(|error| shared.violation().unwrap_or_else(|| Violation::new("a host ended", error.to_string())))?;
        if let Some(violation) = shared.violation() {
            return Err(violation);
        }
        let now = sim.elapsed();
        supervise(sim, nemesis, shared, now)?;
        grant_wishes(sim, nemesis, shared, now);
        match shared.stage() {
            Stage::Load if now > shared.hardware().stretch(SAFETY_TIME_MAX) => {
                let invariant = shared.hardware().invariant("availability");
                return Err(Violation::new(invariant, format!("the load has not ended after {now:?}")));
            }
            Stage::Load => nemesis.step(sim, now),
            Stage::LoadEnded => {
                nemesis.heal(sim);
                shared.state().away.extend(nemesis.gone().iter().cloned());
                shared.set_stage(Stage::Healed);
            }
            Stage::Healed => {
                for (host, lasting) in std::mem::take(&mut shared.state().outages) {
                    nemesis.outage(sim, &host, now + lasting);
                }
                nemesis.start_due(sim, now);
                nemesis.operate(sim, now);
                shared.state().is_replacing = nemesis.is_operating();
            }
        }
        observe(now)?;
        if ended {
            return Ok(());
        }
    }
}

pub fn grant_wishes(sim: &mut Sim<'_>, nemesis: &mut Nemesis, shared: &Shared, now: Duration) {
    let wishes = std::mem::take(&mut shared.state().wishes);
    for wish in wishes {
        match wish {
            Wish::LeaveQuorum(others) => nemesis.leave_quorum(sim, others),
            Wish::Strike(fault) => nemesis.begin(sim, now, &fault),
            Wish::Heal => nemesis.heal(sim),
            Wish::Pause(is_paused) => nemesis.pause(sim, is_paused),
            Wish::Restart { host, after } => nemesis.restart(sim, &host, now + after),
            Wish::Count(kind) => nemesis.count(kind),
            Wish::Hardware(hardware, hosts) => {
                faults::set_hardware(nemesis, sim, hardware, &hosts);
                shared.state().hardware = hardware;
            }
        }
    }
}

/// Has processes that ended by themselves started again; ending needs a reason.
fn supervise(sim: &mut Sim<'_>, nemesis: &mut Nemesis, shared: &Shared, now: Duration) -> Result<(), Violation> {
    for (host, error) in shared.take_exits() {
        let excused = nemesis.exited(sim, &host, now, &error);
        if !excused {
            return Err(Violation::new("a process ended", format!("{host}: {error}")));
        }
        if nemesis.is_damaged(&host) {
            shared.state().away.insert(host);
        }
        shared.saw("process_exits");
    }
    Ok(())
}
