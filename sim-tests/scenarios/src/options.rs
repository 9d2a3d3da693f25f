#![allow(deprecated, reason = "two released variants of `Plant` forward to bugs")]

use std::path::PathBuf;

use keelstone_env::bug::Bug;

/// The system that runs on the simulated hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Scenario {
    /// Three members of the store and clients.
    Store,
    /// Whole masters, workers and a user of the API.
    Stack,
    /// Members of the store, and an operator who makes mistakes, changes the members, recovers and restores.
    Operator,
    /// Stack for every fifth seed, operator for seeds that end in 3, else store.
    Mixed,
}

impl Scenario {
    /// The scenario that this seed runs.
    pub fn of(self, seed: u64) -> Self {
        match self {
            Self::Mixed if seed.is_multiple_of(5) => Self::Stack,
            Self::Mixed if seed % 10 == 3 => Self::Operator,
            Self::Mixed => Self::Store,
            other => other,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Store => "store",
            Self::Stack => "stack",
            Self::Operator => "operator",
            Self::Mixed => "mixed",
        }
    }
}

/// A defect put in on purpose, which the checks must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plant {
    /// The masters' disks answer syncs without doing anything for a while; then the power goes everywhere.
    LostWrite,
    /// A watch leaves out an answer.
    SkippedWatch,
    /// The runtimes of the nodes report containers under ids that they never started.
    InventedContainer,
    /// The product runs with this bug.
    Known(Bug),
    #[deprecated(since = "0.2.0", note = "use `Plant::Known`")]
    Overlooked(keelstone_mvcc::Defect),
    #[deprecated(since = "0.2.0", note = "use `Plant::Known`")]
    OfControllers(keelstone_runtime::Defect),
}

impl Plant {
    /// The planted defects that the general workloads and faults have to find.
    pub fn hunted() -> impl Iterator<Item = Self> {
        Bug::ALL.iter().copied().map(Self::Known).chain([Self::InventedContainer])
    }

    /// The bug in the product; `None` for a defect of the simulated world.
    pub(crate) fn bug(self) -> Option<Bug> {
        match self {
            Self::LostWrite | Self::SkippedWatch | Self::InventedContainer => None,
            Self::Known(bug) => Some(bug),
            Self::Overlooked(defect) => Some(defect.into()),
            Self::OfControllers(defect) => Some(defect.into()),
        }
    }

    /// Whether it is a defect of the scheduler, a controller or a node.
    pub(crate) fn is_of_controllers(self) -> bool {
        self == Self::InventedContainer || self.bug().is_some_and(|bug| Bug::OF_CONTROLLERS.contains(&bug))
    }

    /// # Errors
    /// If there is no such defect.
    pub fn parse(name: &str) -> Result<Self, String> {
        let all: Vec<Self> = [Self::LostWrite, Self::SkippedWatch].into_iter().chain(Self::hunted()).collect();
        let found = all.iter().find(|plant| plant.name() == name).copied();
        found
            .ok_or_else(|| format!("there are {}", all.iter().map(|plant| plant.name()).collect::<Vec<_>>().join(", ")))
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::LostWrite => "lost-write",
            Self::SkippedWatch => "skipped-watch",
            Self::InventedContainer => "invented-container",
            Self::Known(bug) => bug.id(),
            Self::Overlooked(defect) => defect.id(),
            Self::OfControllers(defect) => defect.id(),
        }
    }
}

/// The options of one run.
#[derive(Clone, Debug)]
pub struct Options {
    pub seed: u64,
    pub scenario: Scenario,
    pub plant: Option<Plant>,
    /// Every hashed event goes there as a line of text.
    pub dump: Option<PathBuf>,
    /// The file for the run's trace, for people: `*.html` or JSON lines.
    pub trace: Option<PathBuf>,
    /// The folder for the exported history.
    pub history: Option<PathBuf>,
    /// The plan is read from this file; its seed and scenario count.
    pub case: Option<PathBuf>,
}

impl Options {
    /// A seed of a scenario, and nothing special.
    pub fn new(seed: u64, scenario: Scenario) -> Self {
        Self { seed, scenario, plant: None, dump: None, trace: None, history: None, case: None }
    }

    /// The one command that runs this again.
    pub fn replay(&self) -> String {
        if let Some(case) = &self.case {
            return format!("cargo run -p keelstone-sim -- --case {}", case.display());
        }
        crate::Subject::Scenario(self.scenario, self.plant).replay(self.seed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_replay_command_names_what_ran() {
        let options = Options { plant: Some(Plant::LostWrite), ..Options::new(10, Scenario::Mixed) };
        assert_eq!(options.replay(), "cargo run -p keelstone-sim -- --seed 10 --scenario stack --plant lost-write");
        assert_eq!(Scenario::Mixed.of(11), Scenario::Store);
    }
}
