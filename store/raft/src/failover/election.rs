//! The task that begins an election as soon as a quorum finds the leader's port closed, without waiting for a time-out.
//!
//! The candidate transfers the leadership to itself in the dead leader's name: only then does openraft vote during the
//! leader's lease. The other voters are told nothing, because a transfer to another member would turn their lease off for
//! the rest of the term. A silent leader is left to the timers, which are faster than the evidence of silence.
//!
//! Members may find different witnesses, so that two stand or none does. The [timer](super::timer) then takes over at once.

use std::{cmp::Reverse, sync::Arc, time::Duration};

use keelstone_env::fault::{self, Sight};
use openraft::raft::TransferLeaderRequest;

use super::probe::Witnesses;
use crate::{
    core::Core,
    model::{Testimony, Vote, trace::Event},
    peer::probe_response::Finding,
    transport::convert,
};

/// How often the witnesses are asked while nobody stands: their logs may still have grown between two answers.
const ROUNDS_MAX: usize = 3;
const ROUND_PAUSE: Duration = Duration::from_millis(30);

pub(crate) async fn run(core: Arc<Core>) {
    let mut connection_ended = core.peers.contacts.connection_ended.subscribe();
    while connection_ended.changed().await.is_ok() {
        tokio::select! {
            biased;
            () = core.leader_moves() => {}
            _ = stand_if_leader_is_gone(&core) => {}
        }
    }
}

/// `None` if this member does not stand.
async fn stand_if_leader_is_gone(core: &Core) -> Option<()> {
    let own = core.config.id;
    let vote = core.own_vote().filter(|vote| vote.committed && vote.node != own)?;
    for _ in 0..ROUNDS_MAX {
        if !core.may_stand() || !core.status.borrow().voters.contains(&own) {
            return None;
        }
        let witnesses = core
            .gather_witnesses(vote.node, |answer| answer.finding() == Finding::Refuses && answer.vote == Some(vote));
        let witnesses = witnesses.await?;
        if best_candidate(&witnesses) == Some(own) {
            core.trace.did(|| Event::Deposes {
                leader: Vote::of_peer(vote),
                witnesses: witnesses.iter().map(|(id, answer)| (*id, Testimony::of(vote.node, answer))).collect(),
            });
            tracing::info!(leader = format!("{:x}", vote.node), "the leader is gone: this member stands for election");
            fault::sight(Sight::ElectedOnEvidence);
            // openraft ignores the request if this member's vote has changed meanwhile.
            let transfer = TransferLeaderRequest::new(convert::vote_in(Some(vote)).ok()?, own, None);
            return core.raft.handle_transfer_leader(transfer).await.ok()?.ok();
        }
        tokio::time::sleep(ROUND_PAUSE).await;
    }
    core.peers.contacts.abandoned_term.send_replace(Some(vote.term));
    None
}

/// The witness that all others would vote for: the lowest id among those with the longest log that may stand.
pub(crate) fn best_candidate(witnesses: &Witnesses) -> Option<u64> {
    let (id, best) = witnesses
        .iter()
        .max_by_key(|(id, answer)| (answer.last_log_id.map(convert::log_id_in), answer.may_stand, Reverse(**id)))?;
    best.may_stand.then_some(*id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer;

    /// The best of the members 1, 2, ..., each given as its last entry's term and index, and whether it may stand.
    fn best(members: &[(u64, u64, bool)]) -> Option<u64> {
        let answers = members.iter().map(|&(term, index, may_stand)| peer::ProbeResponse {
            last_log_id: Some(peer::LogId { term, index }),
            may_stand,
            ..Default::default()
        });
        best_candidate(&(1..).zip(answers).collect())
    }

    #[test]
    fn the_longest_log_stands_and_then_the_lowest_id() {
        assert_eq!(best(&[(2, 7, true), (2, 8, true), (2, 8, true)]), Some(2));
        assert_eq!(best(&[(2, 9, true), (3, 8, true)]), Some(2));
        assert_eq!(best(&[(2, 8, false), (2, 8, true)]), Some(2));
        assert_eq!(best(&[(2, 9, false), (2, 8, true)]), None, "the first would refuse its vote");
    }
}
