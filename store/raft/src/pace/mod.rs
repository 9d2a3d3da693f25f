//! The time-outs in use. They follow what the members measure of their disks and links; the settings are lower bounds.
//!
//! ```text
//! leader -> follower: heartbeat; a quorum syncs in 300 ms, and the round trip to you is 2 ms
//! follower -> leader: held for 120 ms; my last sync took 290 ms, and my longest wait for you was 100 ms
//! ```
//!
//! Time-outs decide only when a member acts, never what is safe, so the members need not agree on them.

mod delays;
mod followers;
mod recent;
mod report;

use std::{
    collections::BTreeSet,
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use keelstone_env::Env;
use tokio::time::Instant;

pub(crate) use delays::{Delays, micros_in, micros_out};
use followers::Followers;
use recent::{Peak, Recent, replacing};
pub use report::{FollowerPace, Pace};

use crate::{
    Timing,
    constants::{DISTANT_ROUND_TRIP, GAP_MAX},
};

/// Collects one member's measurements and derives its time-outs. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Pacer {
    env: Env,
    configured: Timing,
    state: Arc<Mutex<State>>,
}

struct State {
    sync: Recent<Duration>,
    /// When the last sync ended, and how many were noted.
    syncs: (Option<Instant>, u64),
    gap: Peak,
    /// The cluster's delays as its last leader found them, which may be this member.
    cluster: Recent<Delays>,
    /// `None` unless this member leads.
    followers: Option<Followers>,
    /// When this member last did not lead, or was near its quorum.
    near: Instant,
    /// The elections in which this member has voted since it last knew a leader.
    elections: u32,
    /// Derived from the above, because each request needs it.
    timing: Timing,
}

impl State {
    /// The cluster's delays, or this member's own where they are longer.
    fn own_delays(&self, now: Instant) -> Delays {
        let cluster = self.cluster.get(now);
        Delays { sync: cluster.sync.max(self.sync.get(now)), gap: cluster.gap.max(self.gap.get(now)), ..cluster }
    }
}

impl Pacer {
    pub(crate) fn new(env: Env, configured: Timing) -> Self {
        let now = env.now();
        let state = State {
            sync: Recent::default(),
            syncs: (None, 0),
            gap: Peak::default(),
            cluster: Recent::default(),
            followers: None,
            near: now,
            elections: 0,
            timing: configured,
        };
        Self { env, configured, state: Arc::new(Mutex::new(state)) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a measurement and derives the time-outs again.
    fn note(&self, record: impl FnOnce(&mut State, Instant)) {
        let (mut state, now) = (self.state(), self.env.now());
        record(&mut state, now);
        let own = state.own_delays(now);
        // A follower's own disk delays its requests, but not its leader's heartbeats.
        let timing = Delays { sync: state.cluster.get(now).sync, ..own }.stretch(self.configured);
        state.timing = Timing {
            election_min: replacing(state.timing.election_min, timing.election_min),
            election_max: replacing(state.timing.election_max, timing.election_max),
            ..own.stretch(self.configured)
        };
    }

    /// Notes the last write of this member's log.
    pub(crate) fn note_sync(&self, write: Range<Instant>) {
        self.note(|state, _| {
            if state.syncs.0 < Some(write.end) {
                state.syncs = (Some(write.end), state.syncs.1 + 1);
                state.sync.set(write.end, write.end - write.start);
            }
        });
    }

    pub(crate) fn syncs(&self) -> u64 {
        self.state().syncs.1
    }

    /// Notes that a vote was saved: for a candidate, or for a leader.
    pub(crate) fn note_vote(&self, is_for_leader: bool) {
        let mut state = self.state();
        state.elections = if is_for_leader { 0 } else { state.elections.saturating_add(1) };
    }

    /// Notes the time between two signs of life of one leader.
    pub(crate) fn note_gap(&self, gap: Duration) {
        if (self.configured.heartbeat..GAP_MAX).contains(&gap) {
            self.note(|state, now| state.gap.note(now, gap));
        }
    }

    /// Notes the term in which the member `own` leads, if it does, and that term's voters.
    pub(crate) fn note_role(&self, own: u64, leads: Option<u64>, voters: &[BTreeSet<u64>]) {
        let mut state = self.state();
        if state.followers.as_ref().map(|followers| followers.term) != leads {
            state.near = self.env.now();
            state.followers = leads.map(|term| Followers::new(own, term, state.near));
        }
        if let Some(followers) = state.followers.as_mut().filter(|followers| followers.voters != voters) {
            followers.voters = voters.to_vec();
        }
    }

    /// Notes what a leader's heartbeat says.
    pub(crate) fn note_told(&self, delays: Delays) {
        self.note(|state, now| state.cluster.set(now, delays));
    }

    /// Notes that `follower` has answered this leader, and its delays if the answer has them.
    pub(crate) fn note_answer(&self, follower: u64, delays: Option<Delays>) {
        self.note(|state, now| {
            let Some(followers) = &mut state.followers else { return };
            followers.note_heard(follower, now);
            if let Some(delays) = delays {
                followers.note_delays(follower, delays);
            }
            let Some(quorum) = followers.quorum_delays(now, self.configured.election_timeout()) else { return };
            let (sync, gap) = (quorum.sync.max(state.sync.get(now)), quorum.gap.max(state.gap.get(now)));
            state.cluster.set(now, Delays { sync, gap, ..quorum });
            if quorum.round_trip < DISTANT_ROUND_TRIP {
                state.near = now;
            }
        });
    }

    /// Notes the election time-out that `follower` uses; zero from a release that does not tell it.
    pub(crate) fn note_timeout(&self, follower: u64, timeout: Duration) {
        self.state().followers.iter_mut().for_each(|followers| _ = followers.timeouts.insert(follower, timeout));
    }

    /// The longest election time-out of this member and, if it leads, of its voters.
    pub(crate) fn longest_timeout(&self) -> Duration {
        let state = self.state();
        state.followers.as_ref().map_or(Duration::ZERO, Followers::longest_timeout).max(state.timing.election_timeout())
    }

    /// What this leader tells `follower`.
    pub(crate) fn to_tell(&self, follower: u64) -> Delays {
        let cluster = self.cluster();
        Delays { round_trip: cluster.round_trip.max(self.of_follower(follower).round_trip), ..cluster }
    }

    /// The election time-out that the link to `member` needs, whatever the settings and the disks are.
    pub(crate) fn link_timeout(&self, member: u64) -> Duration {
        Delays { sync: Duration::ZERO, ..self.to_tell(member) }.stretch(Timing::default()).election_timeout()
    }

    /// What this follower tells its leader: nothing that it was told, or no delay would ever be forgotten.
    pub(crate) fn to_answer(&self) -> Delays {
        let (state, now) = (self.state(), self.env.now());
        Delays { sync: state.sync.get(now), gap: state.gap.get(now), round_trip: Duration::ZERO }
    }

    pub(crate) fn cluster(&self) -> Delays {
        self.state().cluster.get(self.env.now())
    }

    /// Zero unless this member leads and has measured that follower.
    pub(crate) fn of_follower(&self, id: u64) -> Delays {
        self.state().followers.as_ref().and_then(|followers| followers.delays_of(id)).unwrap_or_default()
    }

    pub(crate) fn timing(&self) -> Timing {
        self.state().timing
    }

    /// The time-outs without what the settings add to the defaults.
    pub(crate) fn shortest_timing(&self) -> Timing {
        if self.configured.election_max <= Timing::default().election_max {
            return self.timing();
        }
        self.state().own_delays(self.env.now()).stretch(Timing::default())
    }

    /// How long the election in which this member has last voted is given.
    pub(crate) fn election_round(&self) -> Duration {
        let state = self.state();
        state.own_delays(self.env.now()).election_round(state.elections.saturating_sub(1))
    }

    /// How long the answers of a quorum are overdue, if this member leads.
    pub(crate) fn quorum_overdue(&self) -> Duration {
        let (state, now) = (self.state(), self.env.now());
        let heard = state.followers.as_ref().map_or(now, |followers| followers.quorum_heard(now));
        now.saturating_duration_since(heard + state.cluster.get(now).round_trip)
    }

    /// The size of the largest set of voters, if this member leads.
    pub(crate) fn voters_led(&self) -> usize {
        self.state().followers.iter().flat_map(|followers| &followers.voters).map(BTreeSet::len).max().unwrap_or(0)
    }

    /// How long this leader has been far from its quorum.
    pub(crate) fn distant_for(&self) -> Duration {
        let (state, now) = (self.state(), self.env.now());
        if state.followers.is_some() && state.cluster.get(now).round_trip >= DISTANT_ROUND_TRIP {
            return now - state.near;
        }
        Duration::ZERO
    }
}
