//! A leader that has lost its quorum sends no heartbeats for a while, so that a member that still hears it can vote for
//! another member: of five members, three that reach each other may need that vote.
//!
//! openraft has this rule as `quorum_loss_probe_interval`, but reads that setting once at the start. Here the rule
//! follows the number of voters, which changes while the member runs.

use std::time::Duration;

use keelstone_env::bug::{self, Bug};

use crate::{Timing, pace::Pacer};

/// Up to this number of voters, a leader and one member that hears it are a quorum. Silence would then only replace
/// the leader whenever all members are slow for a moment.
const VOTERS_MAX_HEARD: usize = 3;

impl Pacer {
    /// Whether this leader must not send a heartbeat now.
    pub(crate) fn is_silent(&self) -> bool {
        self.voters_led() > VOTERS_MAX_HEARD
            && !bug::planted(Bug::DeafMajority)
            && is_silent(&self.timing(), self.longest_timeout(), self.quorum_overdue())
    }
}

/// After its lease has ended, the leader is silent for the `longest` election time-out of any voter, in which the others
/// can elect. For as long it then sends heartbeats, by which it finds its quorum again or learns of its successor. Then
/// it begins anew.
fn is_silent(timing: &Timing, longest: Duration, unheard: Duration) -> bool {
    let Some(late) = unheard.checked_sub(timing.election_max) else { return false };
    late.as_nanos().checked_div(longest.as_nanos()).is_some_and(|period| period & 1 == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_begins_after_the_lease_and_takes_turns_with_heartbeats() {
        let timing = Timing::new(Duration::from_millis(600), Duration::from_millis(100));
        let expected = [(0, false), (299, false), (300, true), (899, true), (900, false), (1499, false), (1500, true)];
        for (unheard_ms, silent) in expected {
            let unheard = Duration::from_millis(unheard_ms);
            assert_eq!(is_silent(&timing, timing.election_timeout(), unheard), silent, "after {unheard_ms} ms");
        }
    }
}
