//! The results of a run's checks.

use serde::{Deserialize, Serialize};

/// One check: what was asked, and what came out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    pub name: String,
    /// `None`: it held.
    pub violation: Option<String>,
    /// Operations by outcome: acknowledged, failed, unknown.
    pub counts: [usize; 3],
}

/// The verdict of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    pub checks: Vec<Check>,
    /// The reasons why the run is inconclusive.
    pub inconclusive: Vec<String>,
}

impl Verdict {
    pub fn violated(&self) -> bool {
        self.checks.iter().any(|c| c.violation.is_some())
    }

    /// 0 held, 1 violated, 2 inconclusive.
    pub fn exit_code(&self) -> u8 {
        match (self.violated(), self.inconclusive.is_empty()) {
            (true, _) => 1,
            (false, true) => 0,
            (false, false) => 2,
        }
    }

    /// In one word.
    pub fn word(&self) -> &'static str {
        match self.exit_code() {
            0 => "held",
            1 => "violated",
            _ => "inconclusive",
        }
    }
}
