//! The first step of a planned stop: the member gives up its leadership, and goes on serving as a follower.

use std::future::ready;

use futures::{StreamExt, stream::FuturesUnordered};
use openraft::async_runtime::WatchReceiver;
use tokio::time::timeout;

use crate::{
    RaftNode,
    constants::{ELECTION_TIMEOUT_MAX, FORWARDED_DRAIN_TIME_MAX, HAND_OVER_TIME_MAX, LATE_ANSWER_TIME_MAX},
    core::Core,
    peer,
};

impl RaftNode {
    /// Hands leadership over if this member has it, and waits until the writes that others have forwarded to it are
    /// answered. From now on the member does not stand for election and no stopping leader chooses it, but it votes and
    /// serves until [`RaftNode::shutdown`]. A leader without a successor goes on leading. May be called again.
    pub async fn prepare_shutdown(&self) {
        let core = self.core();
        core.withdraw_candidacy();
        let election_time = 2 * core.peers.pacer.election_round();
        let handed_over = timeout(HAND_OVER_TIME_MAX.max(election_time).min(ELECTION_TIMEOUT_MAX), self.hand_over());
        if core.status.borrow().is_leader() && handed_over.await.is_err() {
            tracing::info!("the leadership transfer timed out: the other members will elect a leader");
        }
        // To a leader new batches keep coming.
        if !core.status.borrow().is_leader() {
            // Later answers are lost, and their outcomes unknown.
            let _ = timeout(FORWARDED_DRAIN_TIME_MAX, core.forwarded.closed()).await;
        }
    }

    async fn hand_over(&self) {
        let Some(successor) = choose_successor(self.core()).await else { return };
        let to = format!("{successor:x}");
        match self.transfer_leader(successor).await {
            Ok(()) => tracing::info!(to, "this member transferred its leadership"),
            Err(error) => tracing::info!(to, %error, "this member could not transfer its leadership"),
        }
    }
}

/// The voter with most of the log among those that are willing now. They are asked, because a transfer cannot be taken
/// back: nobody would lead until the next election if the successor had just died.
async fn choose_successor(core: &Core) -> Option<u64> {
    let voters = core.status.borrow().voters.clone();
    let asked = voters.into_iter().filter(|id| *id != core.config.id).map(|id| async move {
        let found = core.client_of(id)?.describe(peer::DescribeRequest::default()).await.ok()?.into_inner();
        (found.member_id == id && !found.declines_leadership && !found.catching_up).then_some(id)
    });
    let mut answers = asked.collect::<FuturesUnordered<_>>().filter_map(ready);
    let mut willing = vec![answers.next().await?];
    let late = async {
        while let Some(id) = answers.next().await {
            willing.push(id);
        }
    };
    let _ = timeout(LATE_ANSWER_TIME_MAX, late).await;
    let matched = core.raft.metrics().borrow_watched().replication.clone()?;
    willing.into_iter().max_by_key(|id| matched.get(id).copied())
}
