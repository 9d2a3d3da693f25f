//! A member's measurements and time-outs: for its own tasks, for metrics and for `keelstone status`.

use std::{collections::BTreeMap, time::Duration};

use openraft::async_runtime::WatchReceiver;

use crate::{RaftNode, Timing, core::Core};

/// How fast a member finds its disk and its links, and the time-outs that follow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pace {
    /// The last sync of this member's log, or the one in progress if that is longer. Zero after 30 s without a write.
    pub sync: Duration,
    /// As `sync`, without the one in progress.
    pub last_sync: Duration,
    /// Grows when `last_sync` is of another sync.
    pub syncs: u64,
    /// From the leader to a quorum, or to this member if that is longer.
    pub round_trip: Duration,
    /// As [`RaftNode::election_timeout`].
    pub election_timeout: Duration,
    /// As [`RaftNode::request_timeout`].
    pub request_timeout: Duration,
    /// By member id; empty unless this member leads.
    pub followers: BTreeMap<u64, FollowerPace>,
}

/// A follower as of its last answer to a heartbeat. The times are zero before its first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FollowerPace {
    pub sync: Duration,
    pub round_trip: Duration,
    /// The committed entries that the follower has not acknowledged.
    pub lag_entries: u64,
}

impl Core {
    /// The time-outs in use now.
    pub(crate) fn timing(&self) -> Timing {
        self.peers.pacer.timing()
    }

    pub(crate) fn note_sync(&self) {
        if let Some(write) = self.wal.last_write() {
            self.peers.pacer.note_sync(write);
        }
    }

    /// How long the write of the log that is in progress has taken.
    pub(crate) fn syncing_for(&self) -> Duration {
        self.wal.health().busy_since.map_or(Duration::ZERO, |since| self.env.now().saturating_duration_since(since))
    }

    /// False if this member leads and its lease has expired.
    pub(crate) fn hears_quorum(&self) -> bool {
        self.peers.pacer.quorum_overdue() < self.timing().election_max
    }

    /// How long a leader may acknowledge renewals of leases after it asked for a confirmation.
    pub(crate) fn confirmed_max(&self) -> Duration {
        let timing = self.timing();
        timing.election_max.saturating_sub(timing.heartbeat) + self.peers.pacer.cluster().round_trip
    }
}

impl RaftNode {
    /// What this member has measured, and the time-outs that it uses now.
    pub fn pace(&self) -> Pace {
        let core = self.core();
        let (pacer, timing, metrics) = (&core.peers.pacer, core.timing(), core.raft.metrics());
        let metrics = metrics.borrow_watched();
        let committed = metrics.local_committed.map_or(0, |last| last.index());
        let followers = metrics.replication.iter().flatten().filter(|(id, _)| **id != core.config.id);
        let followers = followers.map(|(id, matched)| {
            let (delays, matched) = (pacer.of_follower(*id), matched.as_ref().map_or(0, |last| last.index()));
            let lag_entries = committed.saturating_sub(matched);
            (*id, FollowerPace { sync: delays.sync, round_trip: delays.round_trip, lag_entries })
        });
        let last_sync = pacer.to_answer().sync;
        Pace {
            sync: last_sync.max(core.syncing_for()),
            last_sync,
            syncs: pacer.syncs(),
            round_trip: pacer.cluster().round_trip,
            election_timeout: timing.election_timeout(),
            request_timeout: timing.request_max,
            followers: followers.collect(),
        }
    }

    /// The election time-out in use now; the setting is its lower bound.
    pub fn election_timeout(&self) -> Duration {
        self.core().timing().election_timeout()
    }

    /// Whether this member has heard its leader within the election time-out in use, or as the leader a quorum. Sends nothing.
    pub fn hears_leader(&self) -> bool {
        self.core().has_leader()
    }

    /// The time-out of a proposal or a linearizable read that begins now.
    pub fn request_timeout(&self) -> Duration {
        self.core().timing().request_max
    }

    /// Always false: a leader takes writes at any distance from its quorum.
    #[deprecated(since = "0.3.0", note = "use `pace`")]
    pub fn is_too_distant(&self) -> bool {
        false
    }
}
