//! Waits for the end of another member: as the leader, and as a follower whose call that member has not answered.

use tokio::time::{sleep, sleep_until, timeout_at};

use crate::{RaftNode, core::Core, peer::probe_response::Finding};

impl RaftNode {
    /// Resolves when this member leads and `member` is gone: it has left the cluster, or a quorum of the voters finds that
    /// its peer port refuses or that it has been silent for a second (longer with a longer election time-out). On a
    /// follower it waits for that member's election. Cancel-safe, and sends nothing while `member` is heard.
    ///
    /// A member that is gone may be cut off or frozen, and so still run: use this to decide when to act, not what is safe.
    pub async fn wait_gone(&self, member: u64) {
        let core = self.core();
        let mut status = core.status.subscribe();
        let mut connection_ended = core.peers.contacts.connection_ended.subscribe();
        // A member is no witness of its own end.
        if member == core.config.id {
            return std::future::pending().await;
        }
        loop {
            let is_member = status.wait_for(|status| status.is_leader()).await.map(|s| s.members.contains_key(&member));
            let Ok(is_member) = is_member else { return std::future::pending().await };
            connection_ended.mark_unchanged();
            let is_gone = !is_member
                || core.gather_witnesses(member, |answer| answer.finding() != Finding::Alive).await.is_some();
            if is_gone && core.status.borrow().is_leader() {
                return;
            }
            tokio::select! {
                biased;
                _ = status.changed() => {}
                _ = connection_ended.changed() => {}
                () = core.wait_suspected(member) => {}
            }
        }
    }
}

impl Core {
    /// Resolves when `member` has been silent for so long that an unanswered probe completes the evidence.
    async fn wait_suspected(&self, member: u64) {
        let timing = self.timing();
        // Paces the probes of a member that only this one cannot reach.
        sleep(timing.heartbeat).await;
        loop {
            let suspected_at = self.silent_since(member) + (timing.gone_after() - timing.probe_time());
            if suspected_at <= self.env.now() {
                return;
            }
            sleep_until(suspected_at).await;
        }
    }

    /// Resolves when a call to `leader` is not worth waiting for: another member leads, and `leader` has been silent for an
    /// election time-out. A leader that has handed over still answers, and knows the outcomes of what it had taken.
    pub(crate) async fn wait_superseded(&self, leader: u64) {
        let timing = self.timing();
        let mut status = self.status.subscribe();
        drop(status.wait_for(|status| status.leader.is_some_and(|new| new != leader)).await);
        let silent_at = || self.peers.contacts.last_heard(leader) + timing.election_timeout();
        loop {
            let limit = silent_at().max(self.env.now() + timing.heartbeat);
            // A member that leads no more says nothing unless it is asked.
            if let Some(client) = self.client_of(leader) {
                let _ = timeout_at(limit, self.call_until_decided(leader, client)).await;
            }
            sleep_until(limit).await;
            if silent_at() <= self.env.now() {
                return;
            }
        }
    }
}
