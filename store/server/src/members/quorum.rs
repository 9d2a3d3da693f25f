//! Whether a quorum answers, as this member sees it, and how long it may take.

use std::{future::Future, pin::pin, sync::Arc, time::Duration};

use keelstone_raft::{RaftStatus, Timing};
use tokio::time::{Instant, timeout_at};

use crate::{
    constants::{LEADERLESS_ELECTIONS_MAX, QUORUM_RETRY_PAUSE, REQUEST_GRACE},
    member::Member,
};

/// Three times this is the longest wait of an API server, whose clients give up after 30 s.
const SLACK_MAX: Duration = Duration::from_secs(9);

impl Member {
    /// The election time-out in use, or the one that this member's own disk would need if that is longer: its requests wait
    /// for its own syncs too. Raft extends a request's time-out by twice the growth of this one.
    fn patience(&self) -> Duration {
        let growth = (self.raft.request_timeout() + REQUEST_GRACE).saturating_sub(self.limits.request_time_max) / 2;
        self.limits.election_max + growth
    }

    /// See [`keelstone_store_client::EtcdKv::slack`].
    pub fn slack(&self) -> Duration {
        self.patience().saturating_sub(Timing::default().election_timeout()).min(SLACK_MAX)
    }

    /// See [`crate::RunningStore::wait_until_ready`].
    pub async fn wait_until_ready(&self) {
        let is_settled = |status: &RaftStatus| {
            let own = status.members.get(&status.id);
            own.is_some_and(|own| own.level > 0 && !(own.wants_vote && status.is_learner))
        };
        let mut status = self.status_watch();
        loop {
            let has_settled = status.wait_for(is_settled).await.is_ok();
            if has_settled && self.raft.read_index().await.is_ok() && self.require_leader().is_ok() {
                return;
            }
            tokio::time::sleep(QUORUM_RETRY_PAUSE).await;
        }
    }

    /// When a silence that began at `since` means that the quorum is lost, as far as is known now.
    fn silence_end(&self, since: Instant) -> Instant {
        since + LEADERLESS_ELECTIONS_MAX * self.patience()
    }

    /// Waits for `work` until [`Member::silence_end`], which moves if the hardware turns out to be slow meanwhile.
    async fn within_elections<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let (mut work, since) = (pin!(work), self.env.now());
        while self.env.now() < self.silence_end(since) {
            if let Ok(done) = timeout_at(self.silence_end(since), &mut work).await {
                return Some(done);
            }
        }
        None
    }
}

/// Asks for a quorum's confirmation once in each election time-out, and says in [`Member::quorum`] when none
/// came for [`LEADERLESS_ELECTIONS_MAX`] of them. Runs until the member stops.
pub(crate) async fn probe(member: Arc<Member>) {
    let stopping = member.stopping.clone();
    tokio::select! {
        biased;
        () = stopping.cancelled() => {}
        () = probe_forever(&member) => {}
    }
}

async fn probe_forever(member: &Member) {
    let every = member.limits.election_max;
    let mut confirmed = member.env.now();
    loop {
        let started = member.env.now();
        let next = started + member.env.aligned(every, every);
        let answered = matches!(member.within_elections(member.raft.read_index()).await, Some(Ok(())));
        if answered {
            confirmed = started;
        }
        let present = answered || (*member.quorum.borrow() && member.env.now() < member.silence_end(confirmed));
        let changed = member.quorum.send_if_modified(|known| std::mem::replace(known, present) != present);
        if changed {
            tracing::info!(present, "quorum");
        }
        match answered {
            true => tokio::time::sleep_until(next).await,
            false => tokio::time::sleep(QUORUM_RETRY_PAUSE).await,
        }
    }
}

/// Resolves once the cluster was without a leader, or this member without a quorum, for
/// [`LEADERLESS_ELECTIONS_MAX`] election time-outs.
pub(crate) async fn leader_lost(member: &Member) {
    let mut quorum = member.quorum.subscribe();
    tokio::select! {
        biased;
        _ = quorum.wait_for(|present| !present) => {}
        () = leaderless(member) => {}
    }
}

async fn leaderless(member: &Member) {
    let mut status = member.status_watch();
    while status.wait_for(|status| status.leader.is_none()).await.is_ok() {
        let found = async { status.wait_for(|status| status.leader.is_some()).await.is_ok() };
        if member.within_elections(found).await != Some(true) {
            return;
        }
    }
}
