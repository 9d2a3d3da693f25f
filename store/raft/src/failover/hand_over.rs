//! A leader whose disk is full or slow, or that is far from its quorum, hands over to a member that does better.
//!
//! An election stops writes for several syncs and round trips. So it needs evidence of the successor, not only of the leader.

use std::time::Duration;

use keelstone_env::bug::TimingBug;
use openraft::async_runtime::WatchReceiver;
use tokio::time::timeout;

use crate::{
    constants::{
        BACKLOG_BYTES_MIN, DISTANT_ROUND_TRIP, DISTANT_TIME_MAX, FASTER_RATIO, FASTER_WRITE_RATIO, SLOW_WRITE_MAX,
    },
    core::Core,
    members::membership::{MemberProgress, has_answered},
    pace::micros_in,
    peer,
};

impl Core {
    /// Hands leadership over if that helps. Returns whether this leader should wait before it looks again.
    pub(crate) async fn hand_over_if_outdone(&self) -> bool {
        let (heir, cause) = if self.has_no_space() {
            (self.member_progress().heir(self.config.id), "this member's disk is full")
        } else if let Some(heir) = self.heir_with_faster_disk() {
            (Some(heir), "another member's disk is much faster")
        } else if self.peers.pacer.distant_for() > DISTANT_TIME_MAX {
            (self.nearer_heir().await, "another member is much nearer to a quorum")
        } else {
            return false;
        };
        if let Some(heir) = heir {
            let (sync, round_trip) = (self.syncing_for(), self.peers.pacer.cluster().round_trip);
            tracing::warn!(
                to = format!("{heir:x}"),
                ?sync,
                ?round_trip,
                "{cause}: this member is transferring leadership"
            );
            // Whether it worked shows in the next round.
            let _ = self.raft.trigger().transfer_leader(heir).await;
        }
        true
    }

    fn member_progress(&self) -> MemberProgress {
        MemberProgress::of(self, &self.raft.metrics().borrow_watched())
    }

    /// A member that has synced an entry that this one is still syncing, in a fraction of the time.
    fn heir_with_faster_disk(&self) -> Option<u64> {
        let waited = Some(self.syncing_for()).filter(|waited| *waited > SLOW_WRITE_MAX)?;
        let (heirs, metrics) = (self.member_progress().heirs(self.config.id), self.raft.metrics());
        let is_faster = |(id, matched): &(u64, u64)| {
            // A follower answers a heartbeat after its syncs, so only a recent answer has the time of the one in question.
            let is_measured = has_answered(self, &metrics.borrow_watched(), *id, waited / 2);
            *matched >= self.wal.durable_end()
                && is_measured
                && self.peers.pacer.of_follower(*id).sync * FASTER_WRITE_RATIO < waited
        };
        heirs.into_iter().find(|heir| is_faster(heir) || TimingBug::BlindHandOver.is_planted()).map(|(id, _)| id)
    }

    /// A member that would commit a write in a fraction of this one's time.
    async fn nearer_heir(&self) -> Option<u64> {
        let pacer = &self.peers.pacer;
        for (id, _) in self.member_progress().heirs(self.config.id) {
            let Some(round_trip) = self.quorum_round_trip_of(id).await else { continue };
            // Measured afterwards, or a network that has just recovered would count for the other member alone.
            let own = self.unloaded_round_trip().await?.min(pacer.cluster().round_trip);
            if own < DISTANT_ROUND_TRIP {
                return None;
            }
            if (round_trip + pacer.of_follower(id).sync) * FASTER_RATIO < own + pacer.cluster().sync {
                return Some(id);
            }
        }
        None
    }

    /// This leader's round trip to a quorum; `None` while it sends a backlog, which would delay any other leader as much.
    async fn unloaded_round_trip(&self) -> Option<Duration> {
        let (first, end) = (self.member_progress().least_matched()? + 1, self.wal.state().last?.0 + 1);
        let entries = self.wal.read(first, end, Some(BACKLOG_BYTES_MIN)).await.ok()?;
        let bytes: usize = entries.iter().map(|entry| entry.body.len()).sum();
        // Entries are missing if they exceed the limit, or were purged and go by snapshot.
        if first + (entries.len() as u64) < end || bytes as u64 > BACKLOG_BYTES_MIN {
            return None;
        }
        self.quorum_round_trip().await
    }

    /// `None` if that member declines leadership, reaches no quorum, or runs an older release.
    async fn quorum_round_trip_of(&self, id: u64) -> Option<Duration> {
        let mut client = self.client_of(id)?;
        let call = client.describe(peer::DescribeRequest { with_round_trip: true, ..Default::default() });
        let found = timeout(self.timing().election_timeout(), call).await.ok()?.ok()?.into_inner();
        found.quorum_round_trip_us.filter(|_| !found.declines_leadership).map(micros_in)
    }
}
