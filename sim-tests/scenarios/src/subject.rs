//! What a seed runs. [`Scenario`] and [`Plant`] are exhaustive, so the life cycle and newer bugs are named here.

use clap::ValueEnum;
use keelstone_env::bug::{LifecycleBug, TimingBug};

use crate::{Options, Plan, Plant, Scenario};

/// A scenario, and the defect that is planted in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    Scenario(Scenario, Option<Plant>),
    /// An operator takes whole machines through a few steps of their life cycle.
    Lifecycle(Option<LifecycleBug>),
    /// The same for three years.
    Years(Option<LifecycleBug>),
    /// A scenario whose store has a time-out that does not suit slow hardware.
    Timing(Scenario, TimingBug),
}

impl Subject {
    /// Reads the names of the command line and of case files.
    ///
    /// # Errors
    /// If there is no such scenario, or it has no such defect.
    pub fn parse(scenario: &str, plant: Option<&str>) -> Result<Self, String> {
        let bug = |name: &str| {
            let ids = || LifecycleBug::ALL.iter().map(|bug| bug.id()).collect::<Vec<_>>().join(", ");
            LifecycleBug::ALL.iter().copied().find(|bug| bug.id() == name).ok_or_else(|| format!("there are {}", ids()))
        };
        let unknown =
            |why: String| format!("the scenario {scenario} has no defect {}: {why}", plant.unwrap_or_default());
        Ok(match scenario {
            "lifecycle" => Self::Lifecycle(plant.map(bug).transpose().map_err(unknown)?),
            "years" => Self::Years(plant.map(bug).transpose().map_err(unknown)?),
            _ => {
                let scenario =
                    Scenario::from_str(scenario, false).map_err(|_| format!("there is no scenario {scenario:?}"))?;
                let timing_ids = || TimingBug::ALL.iter().map(|bug| format!(", {}", bug.id())).collect::<String>();
                let other = |name| Plant::parse(name).map_err(|why| unknown(why + &timing_ids()));
                match TimingBug::ALL.iter().find(|bug| Some(bug.id()) == plant) {
                    Some(bug) => Self::Timing(scenario, *bug),
                    None => Self::Scenario(scenario, plant.map(other).transpose()?),
                }
            }
        })
    }

    /// The name of the scenario that this seed runs.
    pub fn scenario(self, seed: u64) -> &'static str {
        match self {
            Self::Scenario(scenario, _) | Self::Timing(scenario, _) => scenario.of(seed).name(),
            Self::Lifecycle(_) => "lifecycle",
            Self::Years(_) => "years",
        }
    }

    /// The name of the planted defect.
    pub fn plant(self) -> Option<&'static str> {
        match self {
            Self::Scenario(_, plant) => plant.map(Plant::name),
            Self::Lifecycle(bug) | Self::Years(bug) => bug.map(LifecycleBug::id),
            Self::Timing(_, bug) => Some(bug.id()),
        }
    }

    pub fn plan(self, seed: u64) -> Plan {
        self.plan_with(seed, Plan::draw)
    }

    pub(crate) fn plan_with(self, seed: u64, draw: fn(&Options) -> Plan) -> Plan {
        match self {
            Self::Scenario(scenario, plant) => draw(&Options { plant, ..Options::new(seed, scenario) }),
            Self::Timing(scenario, bug) => {
                let mut plan = draw(&Options::new(seed, scenario));
                plan.knobs.timing_bug = Some(bug);
                plan
            }
            Self::Lifecycle(bug) => crate::lifecycle::plan(seed, false, bug),
            Self::Years(bug) => crate::lifecycle::plan(seed, true, bug),
        }
    }

    /// The simulator's arguments for one seed.
    pub(crate) fn arguments(self, seed: u64) -> String {
        let plant = self.plant().map(|name| format!(" --plant {name}")).unwrap_or_default();
        format!("--seed {seed} --scenario {}{plant}", self.scenario(seed))
    }

    /// The one command that runs a seed again.
    pub fn replay(self, seed: u64) -> String {
        format!("cargo run -p keelstone-sim -- {}", self.arguments(seed))
    }
}
