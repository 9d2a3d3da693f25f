//! ReadIndex (Raft dissertation, section 6.4): a linearizable read needs the confirmation that this member
//! still leads, and the index below which all acknowledged writes lie.
//!
//! A leader is confirmed by members that, after the read was asked for, followed it and had voted for nobody newer. A
//! follower that asks for its own readers is such a member itself, so that of three members two need one message:
//!
//! ```text
//! reader -> follower: read      follower -> leader: read index, I follow you in term 7
//!                               leader + follower are a quorum: my commit index is 41
//! ```
//!
//! Why that is enough: a newer leader has the votes of a quorum, which shares a member with this one. That member said
//! that it follows term 7, so it gave its newer vote, and the newer leader committed its first entry, after the read
//! was asked for. What counts is the vote in the log, which is there before anybody is told of it.

use std::{collections::BTreeSet, sync::atomic::Ordering};

use futures::{Future, StreamExt, future, stream::FuturesUnordered};
use keelstone_env::{
    bug::{self, Bug},
    fault::{self, Point},
};

use crate::{
    RaftError,
    constants::WITNESS_HEDGE_DELAY,
    core::Core,
    log::log_store::saved_vote,
    members::rules,
    model::{self, trace::Event},
    peer,
    transport::convert,
    types::{LogId, RaftState, Vote},
};

/// A member, and the vote that its log had at some moment.
#[derive(Clone, Debug)]
pub(crate) struct Witness {
    pub member: u64,
    pub vote: Vote,
}

/// The result of checking a member's leadership against the votes of its witnesses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderCheck {
    /// The member led when the first witness answered: a read that began earlier must see all entries before
    /// this index.
    LedUpTo(u64),
    /// The member may lead, but no quorum confirms it, or no entry of its own term is committed yet.
    Unknown,
    /// The member does not lead.
    NotLeading,
}

impl Core {
    /// This member's vote, by which it witnesses; none if it must not take part, or never voted.
    pub(crate) fn own_vote(&self) -> Option<peer::Vote> {
        let takes_part = self.takes_part.load(Ordering::Acquire);
        let vote = saved_vote(&self.wal).ok().flatten().filter(|_| takes_part)?;
        Some(convert::vote_out(&vote))
    }

    /// [`Core::own_vote`], as it is sent to confirm a leader.
    pub(crate) fn witness(&self) -> Option<peer::Vote> {
        self.own_vote().inspect(|vote| self.trace.did(|| Event::Witnessed(model::Vote::of_peer(*vote))))
    }

    /// Checks this member's leadership against the votes of `witnesses` and its own.
    pub(crate) async fn check_leadership(&self, witnesses: Vec<Witness>) -> Result<LeaderCheck, RaftError> {
        let (own, trace) = (self.config.id, self.trace);
        let check = self.raft.with_raft_state(move |state: &RaftState| {
            let voters = state.membership_state.effective().membership().get_joint_config();
            let committed = state.cluster_committed();
            let check = check_quorum(own, state.vote_ref(), committed, voters, &witnesses);
            if matches!(check, LeaderCheck::LedUpTo(_)) {
                let committed = model::Entry::of(committed.copied());
                trace.did(|| Event::Confirmed { committed, voters: voters.clone() });
            }
            check
        });
        let check = check.await?;
        fault::pause(Point::ReadConfirmed).await;
        Ok(match check {
            // tikv 6340 put back: reads see what is applied here, whichever leader committed it.
            LeaderCheck::LedUpTo(_) if bug::planted(Bug::ReadBeforeOwnCommit) => {
                LeaderCheck::LedUpTo(*self.progress.applied.borrow())
            }
            check => check,
        })
    }

    /// Asks the other voters for their votes until they are a quorum with this member.
    pub(crate) async fn confirm_leadership(&self) -> Result<LeaderCheck, RaftError> {
        let needed = self.status.borrow().voters.len() / 2;
        let mut witnesses = Vec::new();
        let mut answers = self.ask_witnesses(needed).filter_map(future::ready);
        loop {
            // Fewer witnesses cannot be a quorum.
            if witnesses.len() >= needed {
                let check = self.check_leadership(witnesses.clone()).await?;
                if check != LeaderCheck::Unknown {
                    return Ok(check);
                }
            }
            let Some(witness) = answers.next().await else { return Ok(LeaderCheck::Unknown) };
            if witnesses.is_empty() {
                self.first_witness.store(witness.member, Ordering::Relaxed);
            }
            witnesses.push(witness);
        }
    }

    /// Asks `needed` voters at once, beginning with last time's fastest, and the others after [`WITNESS_HEDGE_DELAY`].
    fn ask_witnesses(&self, needed: usize) -> FuturesUnordered<impl Future<Output = Option<Witness>> + '_> {
        let mut others: Vec<_> = {
            let status = self.status.borrow();
            let others = status.voters.iter().filter(|id| **id != self.config.id);
            others.filter_map(|id| Some((*id, status.members.get(id)?.peer_address.clone()))).collect()
        };
        let first = self.first_witness.load(Ordering::Relaxed);
        others.sort_by_key(|(id, _)| *id != first);
        let asked = others.into_iter().enumerate().map(|(rank, (member, address))| async move {
            if rank >= needed {
                tokio::time::sleep(WITNESS_HEDGE_DELAY).await;
            }
            let mut client = self.peers.client(member, &address).ok()?;
            let limit = self.timing().election_max;
            let asked = tokio::time::timeout(limit, client.current_vote(peer::CurrentVoteRequest {}));
            let vote = convert::vote_in(asked.await.ok()?.ok()?.into_inner().vote).ok()?;
            Some(Witness { member, vote })
        });
        asked.collect()
    }
}

pub(crate) fn check_quorum(
    own: u64,
    vote: &Vote,
    committed: Option<&LogId>,
    configs: &[BTreeSet<u64>],
    witnesses: &[Witness],
) -> LeaderCheck {
    if !vote.is_committed() || vote.leader_id().voted_for != own {
        return LeaderCheck::NotLeading;
    }
    let follow = witnesses.iter().filter(|witness| witness.vote.leader_id() == vote.leader_id());
    let agreed: BTreeSet<u64> = follow.map(|witness| witness.member).chain([own]).collect();
    let is_quorum = rules::is_quorum(configs, |id| agreed.contains(id));
    match committed {
        Some(last) if is_quorum && (is_own(last, vote) || bug::planted(Bug::ReadBeforeOwnCommit)) => {
            LeaderCheck::LedUpTo(last.index() + 1)
        }
        _ => LeaderCheck::Unknown,
    }
}

fn is_own(entry: &LogId, vote: &Vote) -> bool {
    entry.committed_leader_id().term == vote.leader_id().term
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    const LEADER: u64 = 1;

    fn follows(member: u64, term: u64, leader: u64) -> Witness {
        Witness { member, vote: Vote::new(term, leader) }
    }

    fn judged(committed: Option<LogId>, configs: &[&[u64]], witnesses: &[Witness]) -> LeaderCheck {
        let configs: Vec<BTreeSet<u64>> = configs.iter().map(|voters| voters.iter().copied().collect()).collect();
        check_quorum(LEADER, &Vote::new_committed(7, LEADER), committed.as_ref(), &configs, witnesses)
    }

    #[test]
    fn it_takes_a_quorum_of_every_set_of_voters() {
        let last = Some(log_id(7, 40));
        let [two, three, four] = [2, 3, 4].map(|member| follows(member, 7, LEADER));
        for (configs, witnesses, led) in [
            (&[&[1][..]][..], vec![], true),
            (&[&[1, 2, 3]], vec![], false),
            (&[&[1, 2, 3]], vec![two.clone()], true),
            (&[&[1, 2, 3]], vec![two.clone(), two.clone()], true),
            (&[&[1, 2, 3]], vec![four.clone()], false),
            (&[&[1, 2, 3, 4, 5]], vec![two.clone(), two.clone()], false),
            (&[&[1, 2, 3, 4, 5]], vec![two.clone(), four.clone()], true),
            (&[&[1, 2, 3], &[1, 4, 5]], vec![two.clone(), three], false),
            (&[&[1, 2, 3], &[1, 4, 5]], vec![two.clone(), four.clone()], true),
            // A leader that is no voter any longer.
            (&[&[2, 4, 5]], vec![two.clone()], false),
            (&[&[2, 4, 5]], vec![two, four], true),
        ] {
            let expected = if led { LeaderCheck::LedUpTo(41) } else { LeaderCheck::Unknown };
            assert_eq!(judged(last, configs, &witnesses), expected, "{configs:?} {witnesses:?}");
        }
    }

    #[test]
    fn a_vote_for_anybody_else_counts_for_nothing() {
        let last = Some(log_id(7, 40));
        for witness in [follows(2, 8, 2), follows(2, 8, LEADER), follows(2, 7, 3), follows(2, 6, LEADER)] {
            assert_eq!(judged(last, &[&[1, 2, 3]], &[witness]), LeaderCheck::Unknown);
        }
    }

    #[test]
    fn a_leader_must_have_committed_in_its_own_term() {
        let witnesses = [follows(2, 7, LEADER)];
        for last in [None, Some(log_id(6, 40))] {
            assert_eq!(judged(last, &[&[1, 2, 3]], &witnesses), LeaderCheck::Unknown);
        }
    }

    #[test]
    fn a_candidate_and_a_follower_do_not_lead() {
        let configs = [BTreeSet::from([1])];
        for vote in [Vote::new(7, LEADER), Vote::new_committed(7, 2)] {
            assert_eq!(check_quorum(LEADER, &vote, Some(&log_id(7, 40)), &configs, &[]), LeaderCheck::NotLeading);
        }
    }
}
