use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use keelstone_checkers::Violation;

use crate::constants::{FAULT_KINDS_MIN, OPERATIONS_MIN};

/// The figures of one run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    pub operations: usize,
    pub known: usize,
    pub failed: usize,
    pub unknown: usize,
    /// The operations on single keys.
    pub history: keelstone_checkers::History,
    /// How often each kind of fault fired.
    pub faults: BTreeMap<&'static str, u64>,
    /// The kinds of faults of disks that were armed and met no call.
    pub idle_faults: BTreeSet<&'static str>,
    /// How often something worth knowing happened: a change of leader, a watch resumed.
    pub seen: BTreeMap<&'static str, u64>,
    /// How often each fault point of the product was reached.
    pub points: BTreeMap<&'static str, u64>,
    /// Rare things that the product's fault points tell.
    pub sights: BTreeMap<&'static str, u64>,
    pub simulated_s: f64,
    pub events: u64,
    pub hash: u64,
}

impl Report {
    /// # Errors
    /// If the run did too little to say anything.
    #[deprecated(since = "0.3.0", note = "each run checks the effort that its plan demands")]
    pub fn check_effort(&self) -> Result<(), Violation> {
        self.check_effort_of(OPERATIONS_MIN, false)
    }

    /// Slow hardware counts as a kind of fault.
    pub(crate) fn check_effort_of(&self, operations_min: usize, is_slow: bool) -> Result<(), Violation> {
        if self.known < operations_min {
            let story = format!("{} operations were carried out, at least {operations_min} are wanted", self.known);
            return Err(Violation::new("effort", story));
        }
        // Chance decides whether a call meets an armed fault, and chance must not fail a run.
        let kinds: BTreeSet<_> = self.faults.keys().chain(&self.idle_faults).collect();
        if kinds.len() + usize::from(is_slow) < FAULT_KINDS_MIN {
            let story = format!("fault kinds that fired: {:?}, at least {FAULT_KINDS_MIN} are wanted", self.faults);
            return Err(Violation::new("effort", story));
        }
        Ok(())
    }
}

impl Report {
    /// Fault points, sights and kinds of faults with their counts, a line each.
    pub fn counts(&self) -> String {
        let list = |counts: &BTreeMap<&'static str, u64>| {
            let parts: Vec<String> = counts.iter().map(|(name, count)| format!("{name}={count}")).collect();
            parts.join(";")
        };
        format!("points: {}\nsights: {}\nfaults: {}", list(&self.points), list(&self.sights), list(&self.faults))
    }
}

fn counts(f: &mut fmt::Formatter<'_>, counts: &BTreeMap<&'static str, u64>) -> fmt::Result {
    counts.iter().try_for_each(|(name, count)| write!(f, " {name}={count}"))
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { operations, known, failed, unknown, .. } = self;
        write!(f, "operations={operations} known={known} failed={failed} unknown={unknown} | faults")?;
        counts(f, &self.faults)?;
        write!(f, " | seen")?;
        counts(f, &self.seen)?;
        write!(f, " | simulated_s={:.1} events={} hash={:016x}", self.simulated_s, self.events, self.hash)
    }
}
