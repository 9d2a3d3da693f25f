//! The operator, who knows only what the guides, the commands' errors and `keelstone status` say.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use keelstone_checkers::Violation;
use keelstone_client::{Client, TcpOptions};
use keelstone_env::{ClientTls, Random};
use keelstone_lifecycle::{Role, plan::API_PORT};
use keelstone_world::SeededRandom;
use tokio::{
    task::{JoinHandle, spawn_local},
    time::sleep,
};

use super::{
    COMMANDS, DECRYPTION, Site, TICK,
    bucket::Outage,
    history,
    machine::Machine,
    now,
    shell::{Command, Patience, Terminal},
    steps::Memory,
    user::{self, Era, Ledger},
};
use crate::{
    constants::{FAULT_PAUSE_MS_MAX, FAULTS_BEGIN_MS},
    faults::{Clock, Fault, Kind, Process, Step},
    simulation::{Stage, Wish},
};

pub type Checked<T = ()> = Result<T, Violation>;

/// Without faults, a command that takes longer counts as failed.
const PATIENCE: Patience = Patience { time: Duration::from_secs(90), wakes: u64::MAX };
/// Without faults, a command may fail so often: clients back off, and leaders have to be elected.
const FAILURES_MAX: u32 = 5;
const REPEAT_PAUSE: Duration = Duration::from_secs(2);
const INTERRUPTED_PERCENT: u64 = 35;
const OUTAGE_PERCENT: u64 = 30;
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The machines, and which of them the operator counts to the cluster.
#[derive(Clone)]
pub struct Fleet {
    pub site: Arc<Site>,
    pub machines: BTreeMap<&'static str, Machine>,
    members: Rc<RefCell<Vec<(Machine, Role)>>>,
    /// Whose kubeconfig is copied next.
    turn: Rc<Cell<usize>>,
}

impl Fleet {
    pub fn with(&self, role: Role) -> Vec<Machine> {
        self.members.borrow().iter().filter(|(_, own)| *own == role).map(|(machine, _)| machine.clone()).collect()
    }

    pub fn all(&self) -> Vec<(Machine, Role)> {
        self.members.borrow().clone()
    }

    pub fn role_of(&self, name: &str) -> Option<Role> {
        self.members.borrow().iter().find(|(machine, _)| machine.name() == name).map(|(_, role)| *role)
    }

    /// Counts the machine to the cluster in this role, or no longer.
    pub fn set(&self, machine: &Machine, role: Option<Role>) {
        let mut members = self.members.borrow_mut();
        members.retain(|(other, _)| other.name() != machine.name());
        members.extend(role.map(|role| (machine.clone(), role)));
    }

    /// The administrator's certificate, each time from another master.
    pub fn admin(&self) -> Result<ClientTls, String> {
        let (masters, turn) = (self.with(Role::Master), self.turn.replace(self.turn.get() + 1));
        let master = masters.get(turn % masters.len().max(1)).ok_or("there is no master")?;
        master.pki(Role::Master).client("admin", "ca").map_err(|error| error.to_string())
    }

    /// An administrator's client of all masters.
    pub fn client(&self) -> Result<Client, String> {
        let mut addresses: Vec<String> = self.with(Role::Master).iter().map(|master| master.at(API_PORT)).collect();
        let first = self.turn.get() % addresses.len().max(1);
        addresses.rotate_left(first);
        self.client_of(addresses)
    }

    pub fn client_of(&self, addresses: Vec<String>) -> Result<Client, String> {
        let client = Client::tcp(&self.site.env(), TcpOptions::new(addresses).tls(self.admin()?));
        client.map(|client| client.named("user")).map_err(|error| error.to_string())
    }
}

pub struct Operator {
    pub site: Arc<Site>,
    pub fleet: Fleet,
    pub ledger: Rc<RefCell<Ledger>>,
    pub memory: Memory,
    terminal: Rc<Terminal>,
    /// Decides the victims and variants of the present step.
    pub random: SeededRandom,
    /// The faults of the present step, with times from its start, and how long they may last.
    faults: (Vec<Fault>, Duration),
    /// The task that strikes with them.
    storm: Option<JoinHandle<()>>,
}

impl Operator {
    pub fn new(
        site: &Arc<Site>,
        machines: BTreeMap<&'static str, Machine>,
        terminal: Rc<Terminal>,
        ledger: &Rc<RefCell<Ledger>>,
    ) -> Self {
        Self {
            site: Arc::clone(site),
            fleet: Fleet { site: Arc::clone(site), machines, members: Rc::default(), turn: Rc::default() },
            ledger: Rc::clone(ledger),
            memory: Memory::default(),
            terminal,
            random: SeededRandom::new(0),
            faults: Default::default(),
            storm: None,
        }
    }

    /// The software of the operator's own computer.
    pub async fn run(mut self) -> turmoil::Result {
        self.ledger.borrow_mut().eras.push(Era::default());
        self.site.shared.set_stage(Stage::Healed);
        spawn_local(user::write(self.fleet.clone(), Rc::clone(&self.ledger)));
        spawn_local(history::take_samples(self.fleet.clone(), Rc::clone(&self.ledger)));
        if let Err(violation) = self.live().await {
            self.site.shared.violated(violation);
        }
        Ok(())
    }

    async fn live(&mut self) -> Checked {
        let all = self.site.plan.faults.clone();
        // A case may leave the founding out, which then has no faults.
        if !all.iter().any(|fault| fault.kind == Kind::Step(Step::Found)) {
            self.take(Step::Found, true).await?;
        }
        for (at, fault) in all.iter().enumerate() {
            let Kind::Step(step) = fault.kind else { continue };
            tracing::info!(%fault, "the step begins");
            let is_own = |other: &&Fault| (fault.at_ms..fault.at_ms + fault.for_ms).contains(&other.at_ms);
            let own = all.iter().filter(is_own).filter(|other| !matches!(other.kind, Kind::Step(_)));
            let own = own.map(|other| Fault { at_ms: other.at_ms - fault.at_ms, ..other.clone() });
            self.faults = (own.collect(), Duration::from_millis(fault.for_ms));
            self.random = SeededRandom::new(fault.amount.unsigned_abs());
            // A missing key shows as a command that fails, or as a master that is not ready.
            let named = |Violation { invariant, story }| match story.contains("decrypt") {
                true => Violation::new(DECRYPTION, format!("in `{fault}`: {story}")),
                false => Violation::new(invariant, format!("in `{fault}`: {story}")),
            };
            let is_restore = |later: &Fault| {
                matches!(later.kind, Kind::Step(Step::RestoreDirectory | Step::RestoreBucket | Step::RestoreAgain))
            };
            // The run can end with this step, and the model must know if a disk was rolled back in it.
            self.site.shared.wish(Wish::Count(fault.kind));
            self.take(step, all[at + 1..].iter().any(is_restore)).await.map_err(named)?;
        }
        self.check_growth()
    }

    pub fn pick<T: Clone>(&self, from: &[T]) -> T {
        from[self.random.below(from.len() as u64) as usize].clone()
    }

    /// Lets the step's faults begin, unless they have already, and waits until the first ones may have struck.
    pub async fn begin_faults(&mut self) {
        let (faults, lasting) = std::mem::take(&mut self.faults);
        if lasting.is_zero() {
            return;
        }
        let jumps = faults.iter().filter(|fault| fault.kind == Kind::Clock(Clock::Jump));
        self.memory.clocks_ahead +=
            jumps.map(|jump| Duration::from_millis(jump.amount.max(0).unsigned_abs())).sum::<Duration>();
        let outage = self.random.chance(OUTAGE_PERCENT).then(|| self.pick(&[Outage::Down, Outage::Unanswered]));
        self.site.bucket.set_outage(outage);
        let (fleet, begun) = (self.fleet.clone(), now());
        self.storm = Some(spawn_local(async move {
            for fault in faults {
                sleep((begun + Duration::from_millis(fault.at_ms)).saturating_sub(now())).await;
                fleet.site.shared.wish(Wish::Strike(fault));
            }
            sleep((begun + lasting).saturating_sub(now())).await;
            heal(&fleet);
        }));
        self.site.shared.set_stage(Stage::Load);
        sleep(Duration::from_millis(FAULTS_BEGIN_MS + self.random.below(FAULT_PAUSE_MS_MAX))).await;
    }

    /// Takes back all faults now.
    pub async fn end_faults(&mut self) {
        if let Some(storm) = self.storm.take().filter(|storm| !storm.is_finished()) {
            storm.abort();
            heal(&self.fleet);
            sleep(2 * TICK).await;
        }
    }

    fn has_faults(&self) -> bool {
        self.storm.as_ref().is_some_and(|storm| !storm.is_finished())
    }

    /// While faults last, some commands are interrupted: by Ctrl-C, or by a power cut at one of their syncs or renames.
    fn draw_patience(&self, machine: &Machine) -> Patience {
        if !self.has_faults() || !self.random.chance(INTERRUPTED_PERCENT) {
            return PATIENCE;
        }
        // Commands wait between a few times and a few hundred times.
        let up_to = |bits: u64| 1 + self.random.below(2 << self.random.below(bits));
        match self.random.below(3) {
            0 => Patience { wakes: up_to(8), ..PATIENCE },
            1 => Patience { time: Duration::from_millis(20 * up_to(8)), ..PATIENCE },
            _ => {
                let (kind, hosts) = (Kind::Process(Process::PowerCut), vec![machine.name().to_owned()]);
                let fault = Fault { at_ms: 0, for_ms: 0, kind, hosts, links: Vec::new(), amount: up_to(9) as i64 };
                self.site.shared.wish(Wish::Strike(fault));
                PATIENCE
            }
        }
    }

    /// Runs a command once. `None` if it was interrupted.
    pub async fn attempt<T: 'static>(
        &self,
        machine: &Machine,
        name: &str,
        command: impl Command<T>,
    ) -> Option<Result<T, String>> {
        while !machine.is_up() {
            sleep(LOOK_INTERVAL).await;
        }
        let patience = self.draw_patience(machine);
        tracing::info!(machine = machine.name(), ?patience, "$ {name}");
        let ended =
            self.terminal.run(machine, patience, command).await.map(|ended| ended.map_err(|error| error.to_string()));
        tracing::info!(machine = machine.name(), ended = ?ended.as_ref().map(|ended| ended.as_ref().map(drop)), "{name} has ended");
        self.site.shared.saw(if ended.is_some() { "commands" } else { "commands_interrupted" });
        ended
    }

    /// Repeats a command until it succeeds, or fails with an error that contains one of `advice`.
    pub async fn insist_unless<T: 'static>(
        &self,
        machine: &Machine,
        name: &str,
        advice: &[&str],
        command: impl Command<T>,
    ) -> Checked<Result<T, String>> {
        let mut failures = 0;
        loop {
            let is_calm = !self.has_faults();
            failures += u32::from(is_calm);
            let error = match self.attempt(machine, name, command.clone()).await {
                Some(Ok(done)) => return Ok(Ok(done)),
                Some(Err(error)) if advice.iter().any(|advice| error.contains(advice)) => return Ok(Err(error)),
                Some(Err(error)) => error,
                None if is_calm && machine.is_up() => {
                    failures += FAILURES_MAX;
                    format!("it does not end: {}", machine.state().last_line)
                }
                None => "it was interrupted".to_owned(),
            };
            if failures > FAILURES_MAX {
                let (on, log) = (machine.name(), &machine.state().last_exit);
                return Err(Violation::new(
                    COMMANDS,
                    format!("{name} on {on}: {error} (the service's last exit: {log})"),
                ));
            }
            sleep(REPEAT_PAUSE).await;
        }
    }

    /// Repeats a command until it succeeds.
    pub async fn insist<T: 'static>(&self, machine: &Machine, name: &str, command: impl Command<T>) -> Checked<T> {
        self.insist_unless(machine, name, &[], command).await?.map_err(|error| Violation::new(COMMANDS, error))
    }

    /// Looks until all is well, for at most `time_max` after the faults.
    pub async fn eventually<T>(&self, time_max: Duration, look: impl AsyncFn() -> Checked<T>) -> Checked<T> {
        let mut deadline = now() + time_max;
        loop {
            if self.has_faults() {
                deadline = now() + time_max;
            }
            match look().await {
                Err(violation) if now() < deadline => tracing::info!(%violation, "not yet"),
                ended => return ended,
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    /// Lets the user rest, and waits for the last write to end.
    pub async fn silence_user(&self) {
        self.ledger.borrow_mut().is_resting = true;
        while self.ledger.borrow().is_writing {
            sleep(TICK).await;
        }
    }
}

/// The clocks have NTP, which sets them when the faults end.
fn heal(fleet: &Fleet) {
    fleet.site.shared.wish(Wish::Heal);
    fleet.site.shared.set_stage(Stage::Healed);
    fleet.site.bucket.set_outage(None);
    fleet.machines.values().for_each(Machine::set_clock);
}
