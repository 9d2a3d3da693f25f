//! The leader's heartbeats. This task triggers them, and openraft sends one at a time to each follower.

use std::{sync::Arc, time::Duration};

use keelstone_env::{bug::TimingBug, hedged};
use openraft::raft::AppendEntriesRequest;

use crate::{
    Timing,
    constants::ELECTION_ROUND_MAX,
    core::Core,
    pace::{Delays, micros_in},
    peer,
    transport::{
        client::Client,
        convert,
        network::{Appended, Error, Link, unreachable},
    },
    types::TypeConfig,
};

pub(crate) async fn run(core: Arc<Core>) {
    let mut status = core.status.subscribe();
    while status.wait_for(|status| status.is_leader() && status.members.keys().any(|id| *id != status.id)).await.is_ok()
    {
        tokio::select! {
            biased;
            () = beat(&core) => return,
            _ = status.wait_for(|status| !status.is_leader()) => {}
        }
    }
}

async fn beat(core: &Core) {
    while core.raft.trigger().heartbeat().await.is_ok() {
        let sent = core.env.now();
        core.env.next_tick(core.config.timing.heartbeat).await;
        // If a pause of this process has cost it the leadership, no follower sees the gap end.
        core.peers.pacer.note_gap(core.env.now() - sent);
    }
}

impl Link {
    /// Sends a heartbeat, and repeats it at each interval until it is answered. The answer takes a round trip and waits for
    /// the follower's disk, and the follower must not take that time for its leader's silence.
    pub(crate) async fn heartbeat(&self, request: AppendEntriesRequest<TypeConfig>) -> Appended {
        let (term, message) = (request.vote.leader_id().term, convert::append_out(request));
        let mut is_repeated = false;
        let attempt = || {
            let (is_repeated, message) = (std::mem::replace(&mut is_repeated, true), message.clone());
            async move {
                if is_repeated && !self.leads_in(term) {
                    return Some(Err(unreachable("this member no longer leads")));
                }
                if self.peers.pacer.is_silent() {
                    return None;
                }
                tokio::select! {
                    biased;
                    answer = self.send_heartbeat(message) => Some(answer),
                    never = self.ask_vote(term), if is_repeated => never,
                }
            }
        };
        let answer = hedged(|| self.peers.pacer.timing().heartbeat, attempt).await?;
        convert::append_result_in(answer).map_err(unreachable)
    }

    fn leads_in(&self, term: u64) -> bool {
        let status = self.status.borrow();
        status.is_leader() && status.term == term
    }

    async fn send_heartbeat(&self, message: peer::AppendRequest) -> Result<peer::AppendResponse, Error> {
        let (pacer, sent) = (&self.peers.pacer, self.env.now());
        let message = peer::AppendRequest { delays: Some(pacer.to_tell(self.target).into()), ..message };
        let call = |mut client: Client, message| async move { client.heartbeat(message).await };
        let answer = self.call(self.answer_time_max(), message, call).await?;
        let round_trip = (self.env.now() - sent).saturating_sub(micros_in(answer.held_us));
        pacer.note_answer(self.target, Some(Delays { round_trip, ..answer.delays.unwrap_or_default().into() }));
        pacer.note_timeout(self.target, micros_in(answer.election_timeout_us));
        self.peers.contacts.note_answer(self.target);
        Ok(answer)
    }

    /// A follower whose disk holds a heartbeat up still answers from memory, and so shows that it follows. Never resolves.
    async fn ask_vote<T>(&self, term: u64) -> T {
        let call = |mut client: Client, message| async move { client.current_vote(message).await };
        let answer = self.call(self.answer_time_max(), peer::CurrentVoteRequest {}, call).await;
        if answer.is_ok_and(|answer| answer.vote.is_some_and(|vote| vote.term == term)) {
            self.peers.pacer.note_answer(self.target, None);
            self.peers.contacts.note_answer(self.target);
        }
        std::future::pending().await
    }

    /// The connection notices a silent member, so this bound is only a last resort.
    fn answer_time_max(&self) -> Duration {
        if TimingBug::FixedHeartbeatTime.is_planted() {
            return Timing::default().election_min;
        }
        ELECTION_ROUND_MAX
    }
}
