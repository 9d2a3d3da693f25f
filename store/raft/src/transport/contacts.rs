//! What a member knows of the others without asking: when it last heard each, and that a connection has ended.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use keelstone_env::Env;
use tokio::{sync::watch, time::Instant};

/// The signs of life and of death that the members' traffic gives. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Contacts {
    env: Env,
    heard: Arc<Mutex<LastHeard>>,
    /// Signals that a framed connection to or from some member has ended.
    pub connection_ended: watch::Sender<()>,
    /// The last term whose leader a quorum has found gone, without an election following.
    pub abandoned_term: watch::Sender<Option<u64>>,
}

struct LastHeard {
    members: BTreeMap<u64, Instant>,
    /// The term of the last leader, and when it was heard.
    leader: Option<(u64, Instant)>,
    /// Stands in for members that were never heard.
    start: Instant,
}

impl Contacts {
    pub(crate) fn new(env: Env) -> Self {
        let start = env.now();
        let heard = LastHeard { members: BTreeMap::new(), leader: None, start };
        let (connection_ended, abandoned_term) = (watch::Sender::new(()), watch::Sender::new(None));
        Self { env, heard: Arc::new(Mutex::new(heard)), connection_ended, abandoned_term }
    }

    fn heard(&self) -> MutexGuard<'_, LastHeard> {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that `member` has answered a call.
    pub(crate) fn note_answer(&self, member: u64) {
        self.heard().members.insert(member, self.env.now());
    }

    /// Notes that the leader of `term` has sent entries or a heartbeat. Returns the time since it last did.
    pub(crate) fn note_leader(&self, leader: u64, term: u64) -> Option<Duration> {
        let (mut heard, now) = (self.heard(), self.env.now());
        heard.members.insert(leader, now);
        heard.leader.replace((term, now)).filter(|(before, _)| *before == term).map(|(_, at)| now - at)
    }

    pub(crate) fn last_heard(&self, member: u64) -> Instant {
        let heard = self.heard();
        heard.members.get(&member).copied().unwrap_or(heard.start)
    }

    /// When this member last followed a leader.
    pub(crate) fn last_followed(&self) -> Option<Instant> {
        self.heard().leader.map(|(_, at)| at)
    }

    /// The term of that leader.
    pub(crate) fn last_followed_term(&self) -> Option<u64> {
        self.heard().leader.map(|(term, _)| term)
    }
}
