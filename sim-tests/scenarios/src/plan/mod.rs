//! The plan of a run, as data: drawn from a seed, or read from a case file, which shrinking writes and which is
//! then run as a regression test.
//!
//! A case file is lines of `name value`; `#` begins a comment. `seed` and `scenario` come first and decide
//! whatever no other line says, except that the hardware is healthy and the time-outs are the defaults. If there is a
//! `fault` line, the faults are exactly those:
//!
//! ```text
//! seed 7
//! scenario store
//! operations 120
//! load_ms 9000
//! workloads registers lease
//! knob kept_entries 1
//! fault 1500 +900 partition m1-m2 m1-m3
//! ```

mod knobs;
mod needs;
mod timing;

use std::{fmt, io};

pub use knobs::{Knobs, Lifecycle};

use keelstone_world::SeededRandom;

use crate::{
    Options, Plant, Scenario, Subject,
    constants::*,
    faults::{self, Clock, Fault, Kind, Process},
    operator, stack, store,
};

/// How often clients compact what members want to keep.
const RETAINED_COMPACT_MS: u64 = 250;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub seed: u64,
    /// Never [`Scenario::Mixed`]. A plan of the life cycle has [`Scenario::Operator`]: see [`Plan::subject`].
    pub scenario: Scenario,
    pub plant: Option<Plant>,
    /// Client operations that the run does at least.
    pub operations_min: usize,
    /// The load goes on for so long at least.
    pub load_ms_min: u64,
    /// Names of the workloads that run.
    pub workloads: Vec<String>,
    pub knobs: Knobs,
    pub faults: Vec<Fault>,
    /// Read from a file: it may be as short as it likes.
    pub is_case: bool,
}

impl Plan {
    /// The plan in the options' case file, or else the plan drawn from their seed.
    ///
    /// # Errors
    /// If the case file cannot be read.
    pub fn of(options: &Options) -> io::Result<Self> {
        match &options.case {
            None => Ok(Self::draw(options)),
            #[allow(clippy::disallowed_methods, reason = "the case lies outside of the simulated world")]
            Some(path) => Self::parse(&std::fs::read_to_string(path)?).map_err(io::Error::other),
        }
    }

    /// Draws the plan of a seed.
    pub fn draw(options: &Options) -> Self {
        let mut plan = Self::draw_healthy(options);
        // These defects are looked for on healthy hardware, where a run has more operations.
        if options.plant.is_none() {
            timing::draw(&mut plan);
        }
        plan
    }

    /// The same without slow hardware and without time-outs that differ.
    pub(crate) fn draw_healthy(options: &Options) -> Self {
        let scenario = options.scenario.of(options.seed);
        let mut knobs = Knobs::draw(&SeededRandom::derive(options.seed, "knobs"));
        if let Some(plant) = options.plant {
            needs::set_knobs(plant, &mut knobs);
        }
        let hosts = match scenario {
            Scenario::Store => store::fault_hosts(&knobs),
            Scenario::Operator => operator::fault_hosts(),
            Scenario::Stack | Scenario::Mixed => stack::fault_hosts(),
        };
        let mut faults = match scenario {
            Scenario::Operator => faults::draw_with_acts(options.seed, &hosts),
            _ => faults::draw(options.seed, &hosts),
        };
        if scenario == Scenario::Store && knobs.retention_ms > 0 {
            knobs.compact_ms = RETAINED_COMPACT_MS;
            leave_wall_clocks(&mut faults);
        }
        if options.plant == Some(Plant::LostWrite) {
            plant_lost_write(&mut faults, &hosts);
        }
        if let Some(plant) = options.plant {
            needs::cut_faults(plant, &mut faults);
        }
        let all = match scenario {
            Scenario::Store => store::workloads(&knobs),
            Scenario::Operator => vec![operator::WORKLOAD],
            Scenario::Stack | Scenario::Mixed => stack::workloads(),
        };
        let random = SeededRandom::derive(options.seed, "workloads");
        let needed = |name: &str| options.plant.and_then(needs::workload) == Some(name);
        let is_cut = options.plant.is_some_and(needs::is_cut);
        let percent = |name: &str| match name {
            stack::ALWAYS_WORKLOAD if is_cut => 100,
            _ if is_cut => 0,
            _ if stack::RARE_WORKLOADS.contains(&name) => 33,
            _ => 65,
        };
        // The first workload always runs: it says the most.
        let drawn = all.iter().enumerate().filter(|(i, name)| *i == 0 || random.chance(percent(name)) || needed(name));
        Self {
            seed: options.seed,
            scenario,
            plant: options.plant,
            operations_min: OPERATIONS_MIN,
            load_ms_min: SAFETY_TIME_MIN.as_millis() as u64,
            workloads: drawn.map(|(_, name)| (*name).to_owned()).collect(),
            knobs,
            faults,
            is_case: false,
        }
    }

    /// Reads a case file.
    ///
    /// # Errors
    /// The first line that cannot be read.
    pub fn parse(text: &str) -> Result<Self, String> {
        let lines = || text.lines().map(|line| line.split('#').next().unwrap_or("").trim()).filter(|l| !l.is_empty());
        let value_of = |name: &str| {
            let found = lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            found.ok_or_else(|| format!("the line `{name} ...` is missing"))
        };
        let seed = value_of("seed")?.parse().map_err(|_| "the seed is not a number".to_owned())?;
        let mut plan = match value_of("scenario")? {
            "mixed" => return Err("a case names one scenario".to_owned()),
            scenario => Subject::parse(scenario, value_of("plant").ok())?.plan_with(seed, Self::draw_healthy),
        };
        plan.is_case = true;
        if lines().any(|line| line.starts_with("fault ") || line == "faults none") {
            plan.faults.clear();
        }
        for line in lines() {
            plan.take(line).ok_or_else(|| format!("the line {line:?} cannot be read"))?;
        }
        Ok(plan)
    }

    /// The scenario and its planted defect.
    pub fn subject(&self) -> Subject {
        match self.knobs.lifecycle {
            None => match self.knobs.timing_bug {
                None => Subject::Scenario(self.scenario, self.plant),
                Some(bug) => Subject::Timing(self.scenario, bug),
            },
            Some(Lifecycle { years: false, bug }) => Subject::Lifecycle(bug),
            Some(Lifecycle { years: true, bug }) => Subject::Years(bug),
        }
    }

    fn take(&mut self, line: &str) -> Option<()> {
        let (name, value) = line.split_once(' ')?;
        match name {
            "seed" | "scenario" | "plant" | "faults" => {}
            "operations" => self.operations_min = value.parse().ok()?,
            "load_ms" => self.load_ms_min = value.parse().ok()?,
            "workloads" => self.workloads = value.split_whitespace().map(str::to_owned).collect(),
            "knob" => {
                let (name, number) = value.split_once(' ')?;
                return self.knobs.set(name, number.parse().ok()?).then_some(());
            }
            "fault" => self.faults.push(value.parse().ok()?),
            _ => return None,
        }
        Some(())
    }
}

/// History is kept by the times of wall clocks, which nobody sets or bends then: timers are fast instead.
fn leave_wall_clocks(faults: &mut [Fault]) {
    for fault in faults.iter_mut().filter(|fault| matches!(fault.kind, Kind::Clock(Clock::Jump | Clock::Drift))) {
        (fault.kind, fault.amount) = (Kind::Clock(Clock::FastTimers), FAST_TIMERS_MS_MAX as i64);
        fault.for_ms = fault.for_ms.max(FAULT_MS_MIN);
    }
}

/// The disks lie for a while and nothing else happens, then the power goes everywhere.
fn plant_lost_write(faults: &mut Vec<Fault>, hosts: &faults::Hosts) {
    let (from, to) = (LYING_BEGINS_MS, LYING_BEGINS_MS + LYING_MS);
    faults.retain(|fault| fault.at_ms + fault.for_ms < from || fault.at_ms > to + 1_000);
    let (kind, links, masters) = (Kind::Process(Process::LyingSync), Vec::new(), hosts.masters.clone());
    faults.push(Fault { at_ms: from, for_ms: LYING_MS, kind, hosts: masters, links, amount: 0 });
    faults.sort_by_key(|fault| fault.at_ms);
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}\nscenario {}", self.seed, self.subject().scenario(self.seed))?;
        if let Some(plant) = self.subject().plant() {
            writeln!(f, "plant {plant}")?;
        }
        writeln!(f, "operations {}\nload_ms {}", self.operations_min, self.load_ms_min)?;
        writeln!(f, "workloads {}", self.workloads.join(" "))?;
        self.knobs.list().iter().try_for_each(|(name, value)| writeln!(f, "knob {name} {value}"))?;
        if self.faults.is_empty() {
            writeln!(f, "faults none")?;
        }
        self.faults.iter().try_for_each(|fault| writeln!(f, "fault {fault}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_reads_back_as_it_was_written() {
        for seed in 1..12 {
            for plant in [None, Some(Plant::LostWrite)] {
                let options = Options { plant, ..Options::new(seed, Scenario::Mixed) };
                let plan = Plan { is_case: true, ..Plan::draw(&options) };
                assert_eq!(Plan::parse(&plan.to_string()).unwrap(), plan);
            }
            for (scenario, plant) in
                [("lifecycle", Some("fixed-epoch")), ("years", None), ("store", Some("blind-hand-over"))]
            {
                let plan = Plan { is_case: true, ..Subject::parse(scenario, plant).unwrap().plan(seed) };
                assert_eq!(Plan::parse(&plan.to_string()).unwrap(), plan);
            }
        }
    }

    #[test]
    fn what_a_case_does_not_say_its_seed_decides() {
        let drawn = Plan::parse("seed 3\nscenario store").unwrap();
        let text = "# a case\nseed 3\nscenario store # three members\nknob kept_entries 1\nfaults none";
        let case = Plan::parse(text).unwrap();
        assert_eq!((case.knobs.kept_entries, case.faults.len()), (1, 0));
        assert!(!drawn.faults.is_empty());
        assert_eq!(case.workloads, drawn.workloads);
    }

    #[test]
    fn a_case_is_slow_only_if_it_says_so() {
        let is_slow = |plan: Plan| plan.knobs.hardware.is_slow();
        let seed = (1..).find(|seed| is_slow(Plan::draw(&Options::new(*seed, Scenario::Store)))).unwrap();
        let case = format!("seed {seed}\nscenario store");
        assert!(!is_slow(Plan::parse(&case).unwrap()));
        assert!(is_slow(Plan::parse(&format!("{case}\nknob sync_ms 300")).unwrap()));
    }

    #[test]
    fn a_defect_of_controllers_runs_with_few_workloads() {
        let plan = Plan::parse("seed 6\nscenario stack\nplant hasty-daemon").unwrap();
        assert_eq!(plan.workloads, ["configs", "web", "sets"]);
        assert_eq!((plan.knobs.stale_caches, plan.knobs.restore), (1, 0));
    }

    #[test]
    fn wrong_lines_are_named() {
        for wrong in [
            "scenario store",
            "seed 1",
            "seed 1\nscenario x",
            "seed 1\nscenario store\nknob a 1",
            "seed 1\nscenario store\nfault x",
        ] {
            assert!(Plan::parse(wrong).is_err(), "{wrong}");
        }
    }
}
