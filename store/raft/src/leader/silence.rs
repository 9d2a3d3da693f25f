//! A leader that has lost its quorum sends no heartbeats for a while, so that a member that still hears it can vote for
//! another member: of five members, three that reach each other may need that vote.
//!
//! openraft has this rule as `quorum_loss_probe_interval`, but reads that setting once at the start. Here the rule
//! follows the number of voters, which changes while the member runs.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use keelstone_env::{
    bug::{self, Bug},
    Env,
};
use openraft::{RaftMetrics, ServerState};
use tokio::time::Instant;

use crate::{types::TypeConfig, Timing};

/// Up to this number of voters, a leader and one member that hears it are a quorum. Silence would then only replace
/// the leader whenever all members are slow for a moment.
const VOTERS_MAX_HEARD: usize = 3;

/// Heartbeat suppression: says when this leader must hold its heartbeats back. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Silence {
    env: Env,
    timing: Timing,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// When a quorum last heard this member; `None` unless it leads.
    heard: Option<Instant>,
    has_many_voters: bool,
    /// All answers come too late. The rule then holds for any number of voters, or they would follow for ever.
    is_too_distant: bool,
}

impl Silence {
    pub(crate) fn new(env: Env, timing: Timing) -> Self {
        Self { env, timing, state: Arc::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the role, the voters and the last answer of a quorum from openraft's metrics.
    pub(crate) fn note(&self, metrics: &RaftMetrics<TypeConfig>) {
        let mut state = self.state();
        state.heard = (metrics.state == ServerState::Leader).then(|| {
            let now = self.env.now();
            let age = metrics.last_quorum_acked.as_ref().map(|at| openraft::Instant::elapsed(&**at));
            // A leader that no quorum has answered yet counts from its election.
            age.and_then(|age| now.checked_sub(age)).or(state.heard).unwrap_or(now)
        });
        state.has_many_voters = state.heard.is_some()
            && metrics.membership_config.voter_ids().count() > VOTERS_MAX_HEARD
            && !bug::planted(Bug::DeafMajority);
    }

    pub(crate) fn is_too_distant(&self) -> bool {
        self.state().is_too_distant
    }

    pub(crate) fn set_too_distant(&self, is_too_distant: bool) {
        self.state().is_too_distant = is_too_distant;
    }

    /// The time since a quorum last heard this leader.
    pub(crate) fn unheard(&self) -> Duration {
        self.state().heard.map_or(Duration::ZERO, |heard| self.env.now().saturating_duration_since(heard))
    }

    /// Whether a heartbeat must not be sent now.
    pub(crate) fn lasts(&self) -> bool {
        let (unheard, state) = (self.unheard(), self.state());
        (state.has_many_voters || state.is_too_distant) && is_silent(&self.timing, unheard)
    }
}

/// After its lease has ended, the leader is silent for one election time-out, in which the others can elect. For the
/// next one it sends heartbeats, by which it finds its quorum again or learns of its successor. Then it begins anew.
fn is_silent(timing: &Timing, unheard: Duration) -> bool {
    let Some(late) = unheard.checked_sub(timing.election_max) else { return false };
    late.as_nanos().checked_div(timing.election_timeout().as_nanos()).is_some_and(|period| period & 1 == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_begins_after_the_lease_and_takes_turns_with_heartbeats() {
        let timing = Timing::new(Duration::from_millis(600), Duration::from_millis(100));
        let expected = [(0, false), (299, false), (300, true), (899, true), (900, false), (1499, false), (1500, true)];
        for (unheard_ms, silent) in expected {
            assert_eq!(is_silent(&timing, Duration::from_millis(unheard_ms)), silent, "after {unheard_ms} ms");
        }
    }
}
