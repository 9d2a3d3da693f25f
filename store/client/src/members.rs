use std::{
    collections::BTreeSet,
    io,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::future::join_all;
use keelstone_env::{ChannelOptions, Env, channel};
use keelstone_etcd_api::pb::{self, maintenance_client::MaintenanceClient};
use tokio::{sync::watch, time::timeout};
use tonic::{Request, transport::Channel};

use crate::{
    constants::*,
    login::{Login, wants_new_token},
};

/// The members that a call goes to first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Prefer {
    /// For requests that must pass through the log: it saves a second hop.
    Leader,
    /// In turns, so that reads burden all members alike.
    Any,
    /// Always the same member while it answers: reads there may be stale, but never go back.
    First,
}

/// One member, and what is known about it.
pub(crate) struct Member {
    pub address: String,
    pub channel: Channel,
    /// True while it does not answer.
    down: watch::Sender<bool>,
}

/// All members, and which of them leads.
pub(crate) struct Members {
    list: Vec<Member>,
    /// The login with which the members are called, if the store has users.
    pub login: Option<Login>,
    /// Index of the leader; beyond the list while unknown.
    leader: AtomicUsize,
    /// Index of the member that takes the leader's calls while the leader is unknown.
    stand_in: AtomicUsize,
    turn: AtomicUsize,
}

impl Member {
    pub fn set_down(&self, down: bool) {
        self.down.send_if_modified(|known| std::mem::replace(known, down) != down);
    }

    pub fn is_down(&self) -> bool {
        *self.down.borrow()
    }

    /// Tells changes of [`Member::is_down`].
    pub fn down_watch(&self) -> watch::Receiver<bool> {
        self.down.subscribe()
    }

    /// Asks the member for what it knows by itself; `None` if it does not answer in time.
    pub async fn probe(&self, login: Option<&Login>) -> Option<pb::StatusResponse> {
        let mut request = Request::new(pb::StatusRequest {});
        let time_max = Duration::from_millis(PROBE_MS_MAX);
        request.set_timeout(time_max);
        if let Some(token) = login.and_then(Login::token) {
            request.metadata_mut().insert("token", token);
        }
        let mut client = MaintenanceClient::new(self.channel.clone());
        match timeout(time_max, client.status(request)).await.ok()? {
            Ok(answer) => Some(answer.into_inner()),
            // A member that refuses the token is alive. The next call gets a new token.
            Err(status) if wants_new_token(&status) => Some(pb::StatusResponse::default()),
            Err(_) => None,
        }
    }
}

impl Members {
    pub fn new(env: &Env, addresses: &[String], options: &ChannelOptions, login: Option<Login>) -> io::Result<Self> {
        let member = |address: &String| {
            let channel = channel(env, address, options.clone())?;
            Ok(Member { address: address.clone(), channel, down: watch::Sender::new(false) })
        };
        let list = addresses.iter().map(member).collect::<io::Result<_>>()?;
        Ok(Self {
            list,
            login,
            leader: AtomicUsize::new(usize::MAX),
            stand_in: AtomicUsize::new(0),
            turn: AtomicUsize::new(0),
        })
    }

    pub fn len(&self) -> usize {
        self.list.len()
    }

    pub fn get(&self, index: usize) -> &Member {
        &self.list[index % self.list.len()]
    }

    /// The member for the next attempt: one that answers before one that does not, none twice while another is left.
    pub fn choose(&self, prefer: Prefer, tried: &BTreeSet<usize>) -> usize {
        let count = self.list.len();
        let first = match prefer {
            Prefer::First => 0,
            Prefer::Any => self.turn.fetch_add(1, Relaxed) % count,
            Prefer::Leader => {
                Some(self.leader.load(Relaxed)).filter(|index| *index < count).unwrap_or(self.stand_in.load(Relaxed))
            }
        };
        let in_turn = || (0..count).map(|step| (first + step) % count).filter(|index| !tried.contains(index));
        let answering = in_turn().find(|index| !self.list[*index].is_down());
        answering.or_else(|| in_turn().next()).unwrap_or(first)
    }

    /// Notes that a write to this member had no outcome. Without a good token no probe finds the leader, and a member that
    /// is cut off from its peers gives no token, so the next write must try another member.
    pub fn doubt(&self, index: usize) {
        self.stand_in.store((index + 1) % self.list.len(), Relaxed);
    }

    /// Probes all members at intervals, until `members` is dropped.
    pub async fn watch_over(members: Weak<Self>) {
        loop {
            let Some(all) = members.upgrade() else { return };
            all.probe_all().await;
            drop(all);
            tokio::time::sleep(Duration::from_millis(PROBE_INTERVAL_MS)).await;
        }
    }

    async fn probe_all(self: &Arc<Self>) {
        let answers = join_all(self.list.iter().map(|member| member.probe(self.login.as_ref()))).await;
        for (member, answer) in self.list.iter().zip(&answers) {
            let silent = answer.is_none();
            // One timeout may be caused by load; two in a row mark the member down.
            let again = silent && !member.is_down() && member.probe(self.login.as_ref()).await.is_none();
            member.set_down(silent && (again || member.is_down()));
        }
        self.leader.store(leader_among(&answers).unwrap_or(usize::MAX), Relaxed);
    }
}

/// The index of the leader's own answer. The newest term counts: a deposed leader with a full disk cannot record that
/// term, and goes on saying that it leads.
fn leader_among(answers: &[Option<pb::StatusResponse>]) -> Option<usize> {
    let newest = answers.iter().flatten().filter(|status| status.leader != 0).max_by_key(|status| status.raft_term)?;
    let leads = |status: &pb::StatusResponse| status.header.as_ref().is_some_and(|h| h.member_id == newest.leader);
    answers.iter().position(|answer| answer.as_ref().is_some_and(leads))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three() -> Members {
        let addresses = ["h:1", "h:2", "h:3"].map(str::to_owned);
        Members::new(&Env::os(), &addresses, &ChannelOptions::default(), None).unwrap()
    }

    #[test]
    fn the_leader_of_the_newest_term_is_believed() {
        let says = |member_id, leader, raft_term| {
            let header = Some(pb::ResponseHeader { member_id, ..Default::default() });
            Some(pb::StatusResponse { header, leader, raft_term, ..Default::default() })
        };
        assert_eq!(leader_among(&[says(1, 1, 4), says(2, 3, 5), says(3, 3, 5)]), Some(2));
        assert_eq!(leader_among(&[says(1, 1, 4), says(2, 3, 5), None]), None);
    }

    #[tokio::test]
    async fn writes_go_to_the_leader_and_reads_to_all_in_turn() {
        let members = three();
        let none = BTreeSet::new();
        assert_eq!(members.choose(Prefer::Leader, &none), 0);
        members.leader.store(2, Relaxed);
        assert_eq!(members.choose(Prefer::Leader, &none), 2);
        assert_eq!(members.choose(Prefer::Leader, &BTreeSet::from([2])), 0);
        let turns: BTreeSet<usize> = (0..3).map(|_| members.choose(Prefer::Any, &none)).collect();
        assert_eq!(turns.len(), 3);
        assert_eq!([(); 3].map(|()| members.choose(Prefer::First, &none)), [0, 0, 0]);
    }

    #[tokio::test]
    async fn while_the_leader_is_unknown_a_write_without_an_outcome_moves_the_next_one_on() {
        let members = three();
        members.doubt(0);
        assert_eq!(members.choose(Prefer::Leader, &BTreeSet::new()), 1);
        members.leader.store(0, Relaxed);
        assert_eq!(members.choose(Prefer::Leader, &BTreeSet::new()), 0);
    }

    #[tokio::test]
    async fn a_silent_member_is_the_last_choice() {
        let members = three();
        members.get(0).set_down(true);
        assert_eq!(members.choose(Prefer::First, &BTreeSet::new()), 1);
        assert_eq!(members.choose(Prefer::First, &BTreeSet::from([1, 2])), 0);
        // Everybody was tried: it begins again.
        assert_eq!(members.choose(Prefer::First, &BTreeSet::from([0, 1, 2])), 0);
    }
}
