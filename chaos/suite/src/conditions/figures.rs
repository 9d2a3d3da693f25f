//! The result of one row on one store.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::failure::Outcome;

const FILE: &str = "figures.json";
/// The store has stalled if no write that was sent in this last part of the load succeeded.
const TAIL_US: u64 = 5_000_000;

/// A write of the load, with times of the history's clock.
#[derive(Clone, Copy, Debug)]
pub struct Write {
    pub sent_us: u64,
    pub acknowledged_us: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Figures {
    pub sent: usize,
    pub acknowledged: usize,
    /// The longest time without an acknowledged write.
    pub pause_s: f64,
    pub has_stalled: bool,
    pub elections: usize,
    /// How often a member ended without being asked to.
    pub exits: usize,
    /// `None` if no follower was behind, or if it did not catch up.
    pub catch_up_s: Option<f64>,
    /// For each round, the time from the signal to the next acknowledged write.
    pub failovers_ms: Vec<u64>,
    pub verdict: Verdict,
}

/// What the checkers say about the history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Verdict {
    Held,
    Violated,
    /// The members did not all serve again once the conditions were over.
    NoRecovery,
    #[default]
    Unchecked,
}

impl Figures {
    /// The figures that follow from the writes alone.
    pub fn of(writes: &[Write]) -> Self {
        let sent = || writes.iter().map(|write| write.sent_us);
        let (first_us, last_us) = (sent().min().unwrap_or(0), sent().max().unwrap_or(0));
        let acknowledged = || writes.iter().filter_map(|write| write.acknowledged_us);
        // After the last write was sent, silence is no pause.
        let mut marks: Vec<u64> = acknowledged().filter(|at_us| *at_us < last_us).chain([first_us, last_us]).collect();
        marks.sort_unstable();
        let mut tail = writes.iter().filter(|write| write.sent_us + TAIL_US >= last_us);
        Self {
            sent: writes.len(),
            acknowledged: acknowledged().count(),
            pause_s: marks.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(0) as f64 / 1e6,
            has_stalled: tail.all(|write| write.acknowledged_us.is_none()),
            ..Self::default()
        }
    }

    pub fn percent(&self) -> f64 {
        100.0 * self.acknowledged as f64 / self.sent.max(1) as f64
    }

    pub fn save(&self, directory: &Path) -> Outcome<()> {
        Ok(std::fs::write(directory.join(FILE), serde_json::to_string(self).unwrap_or_default() + "\n")?)
    }

    /// `None` if the run ended before it had figures.
    pub fn load(directory: &Path) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(directory.join(FILE)).ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A write each second from 0 to 20; `took_s` is `None` for those that fail.
    fn figures(took_s: impl Fn(u64) -> Option<u64>) -> (usize, f64, bool) {
        let write = |s| Write { sent_us: s * 1_000_000, acknowledged_us: took_s(s).map(|took| (s + took) * 1_000_000) };
        let figures = Figures::of(&(0..=20).map(write).collect::<Vec<_>>());
        (figures.acknowledged, figures.pause_s, figures.has_stalled)
    }

    #[test]
    fn a_pause_counts_at_the_start_in_the_middle_and_at_the_end_of_the_load() {
        assert_eq!(figures(|_| Some(3)), (21, 3.0, false));
        assert_eq!(figures(|s| (!(5..9).contains(&s)).then_some(0)), (17, 5.0, false));
        assert_eq!(figures(|s| (s < 8).then_some(0)), (8, 13.0, true));
        assert_eq!(figures(|_| None), (0, 20.0, true));
    }

    #[test]
    fn a_late_answer_to_the_last_write_is_a_success_and_no_pause() {
        assert_eq!(figures(|s| Some(if s == 20 { 30 } else { 0 })), (21, 1.0, false));
    }
}
