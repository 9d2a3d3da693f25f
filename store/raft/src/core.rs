//! The state that the tasks of one member share.

use std::{
    collections::BTreeMap,
    future::Future,
    io,
    sync::{
        Arc, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use futures::{Stream, StreamExt};
use keelstone_env::{
    DiskLock, Env,
    bug::{self, Bug},
};
use keelstone_mvcc::Mvcc;
use keelstone_wal::Wal;
use openraft::{async_runtime::WatchReceiver, errors::ClientWriteError, raft::WriteOption, raft::WriteResult};
use tokio::{
    sync::{Mutex, watch},
    time::Instant,
};

use crate::{
    MemberInfo, RaftConfig, RaftError, RaftStatus,
    failover::candidacy::Candidacy,
    leader::lease_clocks::LeaseClocks,
    log::{
        gate::Gate,
        log_store::{LogStore, saved_vote},
        outcome::Outcome,
    },
    members::data_dir::DataOwner,
    model::trace::{Event, Process},
    state::{
        repair::StateKeeper,
        state_machine::{Progress, applied_in},
        transfer::Transfers,
    },
    transport::{client::Client, convert, peers::Peers},
    types::{Fatal, LogId, Proposal, Raft, StoredMembership, TypeConfig, log_id},
};

pub(crate) struct Core {
    pub env: Env,
    pub config: RaftConfig,
    pub raft: Raft,
    pub mvcc: Arc<Mvcc>,
    pub wal: Wal,
    pub peers: Peers,
    pub transfers: Transfers,
    pub gate: Gate,
    pub progress: Arc<Progress>,
    pub clocks: Arc<LeaseClocks>,
    pub status: watch::Sender<RaftStatus>,
    /// False while this member must not vote or take entries: before its start is checked, and once it has stopped.
    pub takes_part: AtomicBool,
    pub candidacy: watch::Sender<Candidacy>,
    /// When this member last granted a pre-vote to one that is the better candidate.
    pub rival_asked: watch::Sender<Option<Instant>>,
    /// Has a receiver for each batch that another member has forwarded and that is not answered yet.
    pub forwarded: watch::Sender<()>,
    /// While this member catches up, it votes only for candidates whose log reaches this entry.
    pub vote_floor: std::sync::Mutex<Option<LogId>>,
    /// The other cluster whose member has called this one last; 0 if none has.
    pub foreign_caller: AtomicU64,
    /// Random for each start.
    pub instance: u64,
    /// Records what this member does, if the simulation asks for that.
    pub trace: Process,
    /// The content of the file `member`.
    pub owner: std::sync::Mutex<DataOwner>,
    /// Held while that file is written.
    pub writing_owner: Mutex<()>,
    pub keeper: Option<StateKeeper>,
    /// The member that was the first to confirm this one's leadership last time.
    pub first_witness: AtomicU64,
    /// Held by the task that changes the membership.
    pub changing: Mutex<()>,
    pub reporter: std::sync::OnceLock<crate::members::reports::Reporter>,
    /// How often this member has found its state damaged since its start.
    pub damages: AtomicU64,
    /// The data folder is this process's alone; empty after the shutdown.
    pub data_lock: std::sync::Mutex<Option<DiskLock>>,
}

/// The address of the leader.
#[allow(
    clippy::large_enum_variant,
    reason = "matched at once and never stored; a box would cost each batch an allocation"
)]
pub(crate) enum Leader {
    Here,
    At(u64, Client),
}

impl Core {
    /// Waits until a leader is known.
    ///
    /// # Errors
    /// `NoLeader` once `deadline` has passed; `Stopped` if this member had to stop.
    pub(crate) async fn leader(&self, deadline: Instant) -> Result<Leader, RaftError> {
        let mut status = self.status.subscribe();
        let known = status.wait_for(|status| status.leader.is_some() || status.failed.is_some());
        let Ok(known) = tokio::time::timeout_at(deadline, known).await else { return Err(RaftError::NoLeader) };
        let known = known.map_err(|_| RaftError::Stopped)?;
        if known.failed.is_some() {
            return Err(RaftError::Stopped);
        }
        if known.is_leader() {
            return Ok(Leader::Here);
        }
        let member = known.leader.and_then(|id| Some((id, known.members.get(&id)?)));
        let leader =
            member.and_then(|(id, member)| Some(Leader::At(id, self.peers.client(id, &member.peer_address).ok()?)));
        leader.ok_or(RaftError::NoLeader)
    }

    /// The client for a member of the present membership.
    pub(crate) fn client_of(&self, member: u64) -> Option<Client> {
        self.peers.client(member, &self.status.borrow().members.get(&member)?.peer_address).ok()
    }

    /// Puts commands into this member's log if it leads, by themselves; their outcomes come in order.
    pub(crate) async fn write_here(&self, commands: Vec<Bytes>) -> impl Stream<Item = Outcome> + Send + use<> {
        let count = commands.len();
        let refused = || futures::stream::iter((0..count).map(|_| Outcome::NotLeader)).boxed();
        // Without a quorum the outcomes would be unknown. A refused command can go to the next leader.
        if !self.hears_quorum() && !bug::planted(Bug::CommitWithoutQuorum) {
            return refused();
        }
        match self.raft.client_write_many(commands.into_iter().map(Proposal), WriteOption::default()).await {
            // Fused: a caller that waits for one answer too many, because the member stopped, gets None again.
            Ok(results) => results.map(outcome).fuse().boxed(),
            // The log's task is gone: it never saw the commands.
            Err(_) => refused(),
        }
    }

    /// The last membership in the log, committed or not.
    pub(crate) fn logged_membership(&self) -> StoredMembership {
        (*self.raft.metrics().borrow_watched().membership_config).clone()
    }

    /// Resolves when the leader changes, or the node is gone.
    pub(crate) fn leader_moves(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        let mut status = self.status.subscribe();
        let leader = status.borrow().leader;
        async move { drop(status.wait_for(|status| status.leader != leader).await) }
    }

    /// Waits while this member does not lead, so that a leader's periodic task wakes no follower. True if it had to wait.
    pub(crate) async fn wait_until_leading(&self) -> bool {
        let follows = !self.status.borrow().is_leader();
        if follows {
            drop(self.status.subscribe().wait_for(RaftStatus::is_leader).await);
        }
        follows
    }

    /// Resolves when this member no longer takes `leader` for the leader; at once if that is so already.
    pub(crate) async fn leader_is_not(&self, leader: u64) {
        drop(self.status.subscribe().wait_for(|status| status.leader != Some(leader)).await);
    }

    /// Awaits a call to `leader` that is safe to repeat; `None` at `limit`, or as soon as that member leads no more.
    pub(crate) async fn while_leads<T>(&self, leader: u64, limit: Instant, call: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            answer = tokio::time::timeout_at(limit, call) => answer.ok(),
            () = self.leader_is_not(leader) => None,
        }
    }

    /// Stops this member for good, and records why.
    pub(crate) fn fail(&self, why: &str) {
        tracing::error!(member = format!("{:x}", self.config.id), why, "this member stops");
        self.status.send_modify(|status| {
            status.leader = None;
            status.failed.get_or_insert_with(|| why.to_owned());
        });
        self.takes_part.store(false, Ordering::Release);
        self.withdraw_candidacy();
    }

    /// Votes and takes entries from now on.
    ///
    /// # Errors
    /// `Stopped` if this member has stopped meanwhile.
    pub(crate) fn take_part(&self) -> Result<(), RaftError> {
        // The borrow keeps `fail` from coming in between.
        let status = self.status.borrow();
        self.takes_part.store(status.failed.is_none(), Ordering::Release);
        status.failed.is_none().then(|| self.trace.did(|| Event::TakesPart)).ok_or(RaftError::Stopped)
    }

    pub(crate) fn foreign_caller(&self) -> Option<u64> {
        Some(self.foreign_caller.load(Ordering::Relaxed)).filter(|id| *id != 0)
    }

    pub(crate) fn owner(&self) -> DataOwner {
        self.owner.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Changes the file `member`, durably. After an error the change counts until this process ends.
    pub(crate) async fn update_owner(&self, change: impl FnOnce(&mut DataOwner)) -> Result<(), RaftError> {
        let _turn = self.writing_owner.lock().await;
        let mut owner = self.owner();
        change(&mut owner);
        if owner != self.owner() {
            let (env, dir, new) = (self.env.clone(), self.config.data_dir.clone(), owner.clone());
            let written = self.env.offload(move || new.write(&env, &dir)).await;
            *self.owner.lock().unwrap_or_else(PoisonError::into_inner) = owner;
            written?;
        }
        Ok(())
    }

    /// The term of the vote in the log.
    pub(crate) fn saved_term(&self) -> io::Result<u64> {
        Ok(saved_vote(&self.wal)?.map_or(0, |vote| convert::vote_out(&vote).term))
    }

    /// The last entry that the log or the state has.
    pub(crate) fn last_log_id(&self) -> io::Result<Option<LogId>> {
        last_log_id(&self.wal, &self.mvcc)
    }

    /// Takes part from now on, and forms the cluster of the first members. All of them do so, with the same
    /// membership, which gives the same first entry everywhere.
    pub(crate) async fn initialize(&self) -> Result<(), RaftError> {
        self.take_part()?;
        if self.raft.is_initialized().await? {
            return Ok(());
        }
        match self.raft.initialize(self.config.members.clone()).await {
            Ok(()) => Ok(()),
            // Another member was faster.
            Err(openraft::errors::RaftError::APIError(openraft::errors::InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(RaftError::Fatal(format!("forming the cluster failed: {error}"))),
        }
    }

    /// Nothing was ever in this member's log.
    pub(crate) fn is_fresh(&self) -> bool {
        let log = self.wal.state();
        log.last.is_none() && log.purged.is_none() && self.mvcc.applied().log_id.is_empty()
    }

    /// Whether a write of the log or of the state waits for space on its disk.
    pub(crate) fn has_no_space(&self) -> bool {
        self.wal.health().full || self.mvcc.waits_for_space()
    }

    pub(crate) fn term(&self) -> u64 {
        self.status.borrow().term
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.env.now() + self.timing().request_max
    }

    /// Waits until everything before `end` is applied here.
    pub(crate) async fn wait_applied(&self, end: u64, deadline: Instant) -> Result<(), RaftError> {
        // Mostly so: neither a timer nor a waiter is needed.
        if *self.progress.applied.borrow() >= end {
            return Ok(());
        }
        let mut applied = self.progress.applied.subscribe();
        let reached = tokio::time::timeout_at(deadline, applied.wait_for(|applied| *applied >= end)).await;
        match reached {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(RaftError::Stopped),
            Err(_) => Err(RaftError::Api(keelstone_etcd_api::ApiError::TimeoutWaitAppliedIndex)),
        }
    }

    pub(crate) fn members(&self) -> BTreeMap<u64, MemberInfo> {
        self.status.borrow().members.clone()
    }
}

/// As [`Core::last_log_id`].
pub(crate) fn last_log_id(wal: &Wal, mvcc: &Mvcc) -> io::Result<Option<LogId>> {
    let last = wal.state().last.map(|(index, term)| log_id(term, index));
    Ok(last.max(LogStore::new(wal.clone()).purged()?).max(applied_in(mvcc.applied())?.0))
}

fn outcome(result: Result<WriteResult<TypeConfig>, Fatal>) -> Outcome {
    match result {
        Ok(Ok(response)) => Outcome::Answered(response.response.0),
        // Refused before it was appended.
        Ok(Err(ClientWriteError::ForwardToLeader(_))) => Outcome::NotLeader,
        // Appended, then cut from this log: another member may still have it and commit it.
        Ok(Err(error)) => Outcome::Unknown(error.to_string()),
        Err(fatal) => Outcome::Unknown(format!("the member stopped: {fatal}")),
    }
}

impl From<io::Error> for RaftError {
    fn from(error: io::Error) -> Self {
        Self::Fatal(error.to_string())
    }
}

impl From<keelstone_wal::WalError> for RaftError {
    fn from(error: keelstone_wal::WalError) -> Self {
        Self::Fatal(error.to_string())
    }
}

impl From<Fatal> for RaftError {
    fn from(fatal: Fatal) -> Self {
        match fatal {
            Fatal::Stopped => Self::Stopped,
            other => Self::Fatal(other.to_string()),
        }
    }
}
