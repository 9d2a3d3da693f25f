use std::{
    future::Future,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use keelstone_env::Env;
use keelstone_etcd_api::{ApiError, pb};
use keelstone_mvcc::{Caller, Mvcc, Op, Response, is_quarantined};
use keelstone_raft::{RaftError, RaftNode, RaftStatus};
use tokio::sync::{Mutex, watch};
use tokio_util::sync::CancellationToken;

use crate::{
    auth::{Authenticator, Credentials},
    constants::{APPLY_LAG_ENTRIES_MAX, REQUEST_GRACE},
    coordination::Waiting,
    listeners::{
        admission::{Admission, Admitted},
        method::{Method, Need},
    },
    members::reconfig_check::ReconfigCheck,
    metered::Meters,
    metrics::Metrics,
    ops::told_hashes::ToldHashes,
    upkeep::space::OwnAlarm,
};

/// The part of a configuration that the services need.
#[derive(Clone, Debug)]
pub(crate) struct ServiceLimits {
    pub request_time_max: Duration,
    pub election_max: Duration,
    pub lease_ttl_s_min: i64,
    pub txn_ops_max: usize,
    pub request_bytes_max: usize,
    pub quota_bytes: u64,
    pub history_retention: Option<Duration>,
    pub watch_progress_interval: Duration,
    pub strict_reconfig_check: bool,
}

/// One running member, as its services see it: the state machine, the log and the bounds. The operations
/// themselves are in [`crate::ops`].
pub(crate) struct Member {
    pub env: Env,
    pub mvcc: Arc<Mvcc>,
    pub raft: RaftNode,
    pub cluster_id: u64,
    pub member_id: u64,
    pub limits: ServiceLimits,
    pub metrics: Metrics,
    pub admission: Admission,
    pub auth: Authenticator,
    /// Bounds the calls that wait for a lock or a leadership.
    pub waiting: Waiting,
    /// Cancelled at shutdown: streams end with a retryable error.
    pub stopping: CancellationToken,
    /// Cancelled when the other members are to be served no longer.
    pub peers_stopping: CancellationToken,
    /// The memory budget for the events that all watch streams read ahead of their clients.
    pub watched_ahead: Arc<tokio::sync::Semaphore>,
    /// A permit for each snapshot that is being sent to a client.
    pub snapshots: Arc<tokio::sync::Semaphore>,
    /// How far the backup is, if one is kept.
    pub backup: std::sync::Mutex<Option<watch::Receiver<keelstone_backup::archive::Progress>>>,
    pub backup_flush_requests: Arc<tokio::sync::Notify>,
    /// Held by the task that compacts physically.
    pub compaction: Mutex<()>,
    /// Held while disk space is reclaimed.
    pub reclaiming: Arc<Mutex<()>>,
    /// Held from a measurement of the space until the alarm follows it.
    pub own_alarm: Mutex<OwnAlarm>,
    pub told_hashes: ToldHashes,
    /// `None` while the check is off.
    pub reconfig_check: Option<ReconfigCheck>,
    status: watch::Receiver<RaftStatus>,
    alarms: watch::Receiver<Vec<pb::AlarmMember>>,
    /// False once no quorum has answered for a while; see [`crate::quorum`].
    pub quorum: watch::Sender<bool>,
}

impl Member {
    pub fn new(
        env: Env,
        mvcc: Arc<Mvcc>,
        raft: RaftNode,
        (cluster_id, member_id): (u64, u64),
        limits: ServiceLimits,
        (meters, auth): (Arc<Meters>, Authenticator),
    ) -> Self {
        let (status, alarms) = (raft.status_watch(), mvcc.alarm_changes());
        let reconfig_check = limits.strict_reconfig_check.then(|| ReconfigCheck::new(env.now()));
        Self {
            env,
            mvcc,
            raft,
            cluster_id,
            member_id,
            limits,
            metrics: Metrics::new(meters),
            admission: Admission::default(),
            auth,
            waiting: Waiting::default(),
            stopping: CancellationToken::new(),
            peers_stopping: CancellationToken::new(),
            watched_ahead: Arc::new(tokio::sync::Semaphore::new(crate::constants::WATCHED_AHEAD_BYTES_MAX)),
            snapshots: Arc::new(tokio::sync::Semaphore::new(crate::constants::SNAPSHOTS_MAX)),
            backup: std::sync::Mutex::default(),
            backup_flush_requests: Arc::default(),
            compaction: Mutex::default(),
            reclaiming: Arc::default(),
            own_alarm: Mutex::default(),
            told_hashes: ToldHashes::default(),
            reconfig_check,
            status,
            alarms,
            quorum: watch::Sender::new(true),
        }
    }

    /// The header of a response at `revision`.
    pub fn header(&self, revision: i64) -> pb::ResponseHeader {
        pb::ResponseHeader {
            cluster_id: self.cluster_id,
            member_id: self.member_id,
            revision,
            raft_term: self.status.borrow().term,
        }
    }

    /// A header for a response that carries only a revision so far, or nothing.
    pub fn fill_header(&self, header: &mut Option<pb::ResponseHeader>) {
        let revision = header.as_ref().map_or_else(|| self.mvcc.revision(), |header| header.revision);
        *header = Some(self.header(revision));
    }

    /// The cluster's status as this member last knew it. A leader that has lost its quorum does not count as a leader:
    /// Raft keeps it in office until it hears of another, but its clients must not wait for that.
    pub fn status(&self) -> RaftStatus {
        let mut status = self.status.borrow().clone();
        status.leader = status.leader.filter(|_| *self.quorum.borrow());
        status
    }

    pub fn status_watch(&self) -> watch::Receiver<RaftStatus> {
        self.status.clone()
    }

    /// # Errors
    /// `no leader` if none is known; `server stopped` at shutdown.
    pub fn require_leader(&self) -> Result<(), ApiError> {
        if self.stopping.is_cancelled() {
            return Err(ApiError::Stopped);
        }
        let led = *self.quorum.borrow() && self.status.borrow().leader.is_some();
        led.then_some(()).ok_or(ApiError::NoLeader)
    }

    /// The state, for all that clients and backups are given of it.
    ///
    /// # Errors
    /// `corrupt cluster` while this member's state is damaged: nothing of it is served until it is repaired.
    pub fn state(&self) -> Result<&Arc<Mvcc>, ApiError> {
        if is_quarantined(&self.alarms.borrow(), self.member_id) {
            return Err(ApiError::Corrupt);
        }
        Ok(&self.mvcc)
    }

    /// Resolves once [`Member::state`] is refused: long-running calls must end then.
    pub async fn damaged(&self) {
        // The state machine, which says it, lives as long as this.
        let _ = self.alarms.clone().wait_for(|alarms| is_quarantined(alarms, self.member_id)).await;
    }

    /// Whether this member serves `method` at all: a learner answers for itself and from what it has, a member
    /// whose state is in doubt only about its condition.
    ///
    /// # Errors
    /// etcd's, if not.
    pub fn serves(&self, method: Method) -> Result<(), ApiError> {
        let of_itself = [Method::Status, Method::Alarm, Method::MemberList, Method::Hash, Method::HashKv];
        if !of_itself.contains(&method) {
            self.state()?;
        }
        // Whether a range is serializable shows further in: a linearizable one is refused there.
        if self.status.borrow().is_learner && !matches!(method, Method::Status | Method::Range | Method::Snapshot) {
            return Err(ApiError::NotSupportedForLearner);
        }
        Ok(())
    }

    /// Takes a permit for a request of `bytes` bytes, or sheds the request.
    pub fn admit(&self, bytes: usize) -> Result<Admitted, ApiError> {
        if self.stopping.is_cancelled() {
            return Err(ApiError::Stopped);
        }
        self.admission.admit(bytes)
    }

    /// Authenticates a call; `None` for the store itself. While auth is off the credentials are ignored: the
    /// state machine refuses a caller without a name, should auth be on by then.
    ///
    /// # Errors
    /// `invalid auth token`.
    pub fn caller(&self, credentials: &Credentials) -> Result<Option<Caller>, ApiError> {
        if credentials.is_internal() {
            return Ok(None);
        }
        if !self.mvcc.auth_enabled() {
            return Ok(Some(Caller::default()));
        }
        self.auth.caller(&self.env, &self.mvcc.auth(), credentials).map(Some)
    }

    /// Authorizes the method as such; permissions on keys are checked later.
    pub fn allow(&self, method: Method, credentials: &Credentials) -> Result<(), ApiError> {
        let need = method.need();
        if need == Need::Nothing || !self.mvcc.auth_enabled() {
            return Ok(());
        }
        let caller = self.caller(credentials)?;
        match need {
            Need::Root => self.mvcc.auth().check_root(caller.as_ref()),
            Need::Authenticated => self.mvcc.auth().check_known(caller.as_ref()),
            Need::Nothing => Ok(()),
        }
    }

    /// Replicates a command of the store itself and waits until it is applied.
    pub async fn propose(&self, op: Op) -> Result<Response, RaftError> {
        self.propose_for(op, &Credentials::INTERNAL).await
    }

    /// Replicates a command and waits until it is applied, which is when its client's permissions are checked.
    pub async fn propose_for(&self, op: Op, credentials: &Credentials) -> Result<Response, RaftError> {
        if !matches!(op, Op::Alarm(_)) {
            self.state()?;
        }
        {
            let status = self.status.borrow();
            if status.is_learner {
                return Err(ApiError::NotSupportedForLearner.into());
            }
            if status.committed > status.applied.saturating_add(APPLY_LAG_ENTRIES_MAX) {
                return Err(ApiError::TooManyRequests.into());
            }
        }
        self.mvcc.check_quota(&op)?;
        let caller = self.caller(credentials)?;
        self.metrics.proposals_pending.fetch_add(1, Relaxed);
        let late = || RaftError::Unknown("the request timed out".into());
        let begun = self.env.now();
        let result = self.within(self.raft.propose_for(op, caller), late).await;
        self.metrics.proposals_us.fetch_add((self.env.now() - begun).as_micros() as u64, Relaxed);
        self.metrics.proposals_ended.fetch_add(1, Relaxed);
        self.metrics.proposals_pending.fetch_sub(1, Relaxed);
        if matches!(&result, Err(error) if !matches!(error, RaftError::Api(_))) {
            self.metrics.proposals_failed.fetch_add(1, Relaxed);
        }
        result
    }

    /// Waits until everything that was committed before this call can be read here.
    pub async fn read_index(&self) -> Result<(), RaftError> {
        if self.status.borrow().is_learner {
            return Err(ApiError::NotSupportedForLearner.into());
        }
        let result = self.within(self.raft.read_index(), || RaftError::Timeout).await;
        if result.is_err() {
            self.metrics.read_indexes_failed.fetch_add(1, Relaxed);
        }
        result
    }

    /// Applies the request time-out, so that no request hangs whatever it waits for.
    pub async fn within<T>(
        &self,
        work: impl Future<Output = Result<T, RaftError>>,
        late: impl FnOnce() -> RaftError,
    ) -> Result<T, RaftError> {
        match tokio::time::timeout(self.raft.request_timeout() + REQUEST_GRACE, work).await {
            Ok(result) => result,
            Err(_) => Err(late()),
        }
    }
}
