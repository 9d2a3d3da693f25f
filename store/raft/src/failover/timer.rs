//! The election timer. openraft's own has fixed time-outs and is off; this one follows the [pace](crate::pace).
//!
//! A member is loyal while it hears its leader, or while an election in which it has voted may still succeed. It then grants
//! no pre-vote. Afterwards it waits for a random time, asks for pre-votes, and stands for election once a quorum has granted one.
//!
//! The configured time-out protects a leader that may be alive. It does not delay an election after that leader is lost.

use std::{cmp::Reverse, collections::BTreeSet, sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use keelstone_env::{
    bug::{self, Bug},
    hedged,
};
use openraft::raft::{VoteRequest, VoteResponse};
use tokio::time::{sleep, timeout};

use super::candidacy::Candidacy;
use crate::{
    RaftError,
    constants::ELECTION_TIMEOUT_MAX,
    core::Core,
    members::rules::is_quorum,
    transport::convert,
    types::{RaftState, TypeConfig, Vote},
};

/// A member's part in elections at one moment.
struct Standing {
    vote: Vote,
    loyal_for: Duration,
    /// The sets of voters that must each have a quorum; `None` if this member cannot stand.
    voters: Option<Vec<BTreeSet<u64>>>,
}

pub(crate) async fn run(core: Arc<Core>) {
    // Ends with the member.
    let _ = stand_when_due(&core).await;
}

async fn stand_when_due(core: &Core) -> Result<(), RaftError> {
    let (mut candidacy, mut status) = (core.candidacy.subscribe(), core.status.subscribe());
    let mut abandoned_term = core.peers.contacts.abandoned_term.subscribe();
    let mut has_yielded = false;
    loop {
        candidacy.wait_for(|candidacy| *candidacy == Candidacy::Open).await.map_err(|_| RaftError::Stopped)?;
        status.wait_for(|status| !status.is_leader()).await.map_err(|_| RaftError::Stopped)?;
        // A follower at rest needs no call into openraft.
        let mut loyal_for = core.follows_for();
        if loyal_for.is_zero() {
            loyal_for = core.standing().await?.loyal_for;
        }
        if !loyal_for.is_zero() {
            has_yielded = false;
            tokio::select! {
                biased;
                () = sleep(loyal_for) => {}
                _ = status.changed() => {}
                _ = abandoned_term.changed() => {}
            }
            continue;
        }
        let began = core.env.now();
        if !core.canvass().await? {
            continue;
        }
        // On a long link the pre-votes of two members cross, and both would stand and split the vote. A member yields only
        // once, because its rival may be unable to reach a quorum.
        has_yielded = !has_yielded && *core.rival_asked.borrow() >= Some(began);
        if !has_yielded && *core.candidacy.borrow() == Candidacy::Open {
            core.raft.trigger().elect(false).await?;
        }
    }
}

impl Core {
    /// Whether the leader that this member has last heard is known to lead no longer.
    fn has_lost_leader(&self) -> bool {
        let contacts = &self.peers.contacts;
        let abandoned = *contacts.abandoned_term.borrow();
        contacts.last_followed_term().is_some_and(|term| term < self.term() || abandoned == Some(term))
    }

    /// How much longer this member counts on the leader that it has last heard.
    fn follows_for(&self) -> Duration {
        let heard = self.peers.contacts.last_followed().filter(|_| !self.has_lost_leader());
        let until = heard.map(|heard| heard + self.timing().election_max);
        until.map_or(Duration::ZERO, |until| until.saturating_duration_since(self.env.now()))
    }

    /// Whether this member hears a leader, or leads and hears its quorum. It then gives no candidate its vote.
    pub(crate) fn has_leader(&self) -> bool {
        let leads = self.status.borrow().is_leader();
        !self.follows_for().is_zero() || (leads && self.hears_quorum())
    }

    /// Waits while openraft saves a vote.
    async fn standing(&self) -> Result<Standing, RaftError> {
        let own = self.config.id;
        let read = self.raft.with_raft_state(move |state: &RaftState| {
            let (effective, committed) = (state.membership_state.effective(), state.membership_state.committed());
            // A member whose removal is not committed may be the only one that can commit it.
            let is_voter = effective.voter_ids().chain(committed.voter_ids()).any(|id| id == own);
            let voters = is_voter.then(|| effective.membership().get_joint_config().clone());
            let age = state.vote_last_modified().map_or(Duration::MAX, |at| openraft::Instant::elapsed(&at));
            (*state.vote_ref(), age, voters)
        });
        let (vote, age, voters) = read.await?;
        self.note_sync();
        let loyal_for = match (vote.is_committed(), vote.leader_id().voted_for == own) {
            (true, true) if self.hears_quorum() => self.config.timing.heartbeat,
            (true, _) => Duration::ZERO,
            (false, _) => self.peers.pacer.election_round().saturating_sub(age),
        };
        Ok(Standing { vote, loyal_for: loyal_for.max(self.follows_for()), voters })
    }

    /// Asks for pre-votes until a quorum grants one (true), or this member is loyal again.
    async fn canvass(&self) -> Result<bool, RaftError> {
        let pause = || {
            let timing = if self.has_lost_leader() { self.peers.pacer.shortest_timing() } else { self.timing() };
            let spread_us = u64::try_from((timing.election_max - timing.election_min).as_micros()).unwrap_or(u64::MAX);
            timing.election_min + Duration::from_micros(self.env.random().below(spread_us))
        };
        // A timer of its own: after a pause of this process, the heartbeats that wait in its sockets come first.
        if !self.logged_membership().voter_ids().eq([self.config.id]) {
            sleep(pause()).await;
        }
        hedged(pause, || async { timeout(ELECTION_TIMEOUT_MAX, self.pre_vote()).await.ok()?.transpose() }).await
    }

    /// One round of [`Core::canvass`]; `None` if no quorum has granted.
    async fn pre_vote(&self) -> Result<Option<bool>, RaftError> {
        let (own, before) = (self.config.id, self.standing().await?);
        if !before.loyal_for.is_zero() {
            return Ok(Some(false));
        }
        let Some(voters) = before.voters else { return Ok(None) };
        let request = VoteRequest::new(Vote::new(before.vote.leader_id().term + 1, own), self.last_log_id()?);
        let others: BTreeSet<u64> = voters.iter().flatten().copied().filter(|id| *id != own).collect();
        let mut answers: FuturesUnordered<_> = others.into_iter().map(|id| self.ask_pre_vote(id, &request)).collect();
        let mut granted = BTreeSet::from([own]);
        while !is_quorum(&voters, |id| granted.contains(id)) {
            match answers.next().await {
                None => return Ok(None),
                Some(Some((id, answer))) if answer.vote_granted => drop(granted.insert(id)),
                Some(Some((_, answer))) if answer.vote.leader_id().term > before.vote.leader_id().term => {
                    // The member with the longest log could otherwise ask for a term that the others have left, for ever.
                    let later = answer.vote.leader_id();
                    self.record_vote(later.term, later.voted_for).await?;
                    return Ok(Some(false));
                }
                Some(_) => {}
            }
        }
        let after = self.standing().await?;
        Ok(Some(after.vote == before.vote && after.loyal_for.is_zero()))
    }

    async fn ask_pre_vote(
        &self,
        id: u64,
        request: &VoteRequest<TypeConfig>,
    ) -> Option<(u64, VoteResponse<TypeConfig>)> {
        if bug::planted(Bug::VoteWithoutQuorum) {
            return Some((id, VoteResponse::new(request.vote, request.last_log_id, true)));
        }
        let answer = self.client_of(id)?.pre_vote(convert::vote_request_out(request)).await.ok()?;
        Some((id, convert::vote_response_in(answer.into_inner()).ok()?))
    }

    /// Moves to `term` with a vote for `candidate`, whatever lease this member's leader has. The candidate cannot count
    /// it: only the answer to its own request is a vote.
    pub(crate) async fn record_vote(&self, term: u64, candidate: u64) -> Result<VoteResponse<TypeConfig>, RaftError> {
        self.vote_despite_lease(VoteRequest::new(Vote::new(term, candidate), self.last_log_id()?)).await
    }

    /// openraft's lease never expires, and only a transfer in the name of the voter's own leader overrides it. If this member
    /// starts to follow another leader between the two calls, that leader's lease rejects the request.
    pub(crate) async fn vote_despite_lease(
        &self,
        mut request: VoteRequest<TypeConfig>,
    ) -> Result<VoteResponse<TypeConfig>, RaftError> {
        let own = self.raft.with_raft_state(|state: &RaftState| *state.vote_ref()).await?;
        request.leadership_transfer_from = Some(own);
        self.raft.vote(request).await.map_err(|_| RaftError::Stopped)
    }

    /// Says whether this member would vote for a candidate, and stores nothing.
    pub(crate) async fn answer_pre_vote(
        &self,
        request: &VoteRequest<TypeConfig>,
    ) -> Result<VoteResponse<TypeConfig>, RaftError> {
        let (standing, last_log_id) = (self.standing().await?, self.last_log_id()?);
        let granted =
            standing.loyal_for.is_zero() && request.last_log_id >= last_log_id && request.vote >= standing.vote;
        let rank = (request.last_log_id, Reverse(request.vote.leader_id().voted_for));
        if granted && rank > (last_log_id, Reverse(self.config.id)) {
            self.rival_asked.send_replace(Some(self.env.now()));
        }
        Ok(VoteResponse::new(standing.vote, last_log_id, granted))
    }
}
