use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use keelstone_env::Env;
use keelstone_env::fault::{self, Point};
use keelstone_etcd_api::ApiError;
use keelstone_mvcc::{Caller, Command, LeaseInfo, Mvcc, Op, Response};
use keelstone_wal::{Wal, WalOptions};
use openraft::{ChangeMembers, Config, SnapshotPolicy};
use prost::Message;
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::JoinHandle,
    time::Instant,
};

use crate::{
    MemberChange, MemberChanged, MemberInfo, RaftConfig, RaftError, RaftStatus,
    constants::{APPEND_ENTRIES_MAX, APPLY_BATCH_MAX, PROPOSALS_QUEUED_MAX},
    core::{Core, Leader, last_log_id},
    failover::{candidacy::Candidacy, election, timer},
    leader::{follow, heartbeat, lease_clocks::LeaseClocks, lease_expiry, reads::Reads, request_time::RequestTime},
    log::{
        gate::Gate,
        log_store::{LogStore, saved_vote},
        maintenance,
        proposer::{Pending, Proposer},
    },
    members::{
        autopilot, data_dir::lock_data_dir, features, membership::MemberProgress, ownership, presence, start_checks,
        succession,
    },
    model::{
        self,
        trace::{Event, Process},
    },
    peer,
    state::{
        refill,
        repair::{self, StateKeeper},
        snapshot, state_check,
        state_machine::{Progress, StateMachine, applied_in},
        transfer::{Receiving, Transfers},
    },
    transport::{
        network::Network,
        peers::Peers,
        service::{self, PeerService},
    },
    types::Raft,
};

/// The pause before a call about a lease is retried with the same leader.
const LEASE_RETRY_PAUSE: Duration = Duration::from_millis(10);

/// One member of the cluster. Cheap to clone.
#[derive(Clone)]
pub struct RaftNode {
    inner: Arc<Inner>,
}

struct Inner {
    core: Arc<Core>,
    proposals: mpsc::Sender<Pending>,
    reads: Reads,
    receiving: Receiving,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl RaftNode {
    /// Opens the log, applies what is known to be committed, and takes part in the cluster. If `mvcc` lacks what the log
    /// was purged of, as a new one does, another member's state is taken first, however long that takes. The peer service
    /// must be served for the others to answer. Nothing is served to clients before this returns, so that no
    /// read sees a state older than one that was read before a restart.
    ///
    /// # Errors
    /// If the log or the state cannot be read, do not belong together, or the configuration is invalid.
    pub async fn start(env: Env, config: RaftConfig, mvcc: Arc<Mvcc>) -> Result<Self, RaftError> {
        Self::start_with(env, config, mvcc, None).await
    }

    /// As [`RaftNode::start`]; `keeper` saves a state that differs from the other members' before it is replaced.
    ///
    /// # Errors
    /// As [`RaftNode::start`].
    pub async fn start_with(
        env: Env,
        config: RaftConfig,
        mvcc: Arc<Mvcc>,
        keeper: Option<StateKeeper>,
    ) -> Result<Self, RaftError> {
        let options = openraft_config(&config)?;
        let data_lock = lock_data_dir(&env, &config.data_dir).await?;
        let mut wal_options = WalOptions::new(config.wal_dir());
        wal_options.segment_bytes_max = config.limits.segment_bytes_max;
        let wal = Wal::open(env.clone(), wal_options).await?;
        let owner = {
            let (disk, config, wal, mvcc) = (env.clone(), config.clone(), wal.clone(), Arc::clone(&mvcc));
            env.offload(move || ownership::take(&disk, &config, &wal, &mvcc)).await?
        };
        let incoming = config.incoming_dir();
        let leftovers = env.clone();
        env.offload(move || snapshot::remove_leftovers(&leftovers, &incoming)).await?;

        let peers = Peers::new(&env, &config)?;
        let is_renewed = refill::run(&env, &config, (&wal, &peers), &mvcc).await?;
        let progress = Arc::new(Progress::new(&mvcc, config.limits.flush_bytes, is_renewed));
        let log = LogStore::new(wal.clone());
        let mut machine = StateMachine::new(env.clone(), Arc::clone(&mvcc), wal.clone(), Arc::clone(&progress));
        replay(&log, &mut machine).await?;
        ownership::check_name(&config, &owner, &applied_in(mvcc.applied())?.1)?;
        let clocks = Arc::new(LeaseClocks::new(env.clone()));
        let observer = Arc::clone(&clocks);
        mvcc.observe_leases(Arc::new(move |event| observer.observe(event)));

        let transfers = Transfers::new(env.clone());
        let status = watch::Sender::new(RaftStatus { id: config.id, ..RaftStatus::default() });
        let network = Network {
            env: env.clone(),
            id: config.id,
            mvcc: Arc::clone(&mvcc),
            peers: peers.clone(),
            transfers: transfers.clone(),
            status: status.subscribe(),
        };
        let (vote, last) = (saved_vote(&wal)?, last_log_id(&wal, &mvcc)?);
        let trace = Process::begin(|| Event::Started {
            cluster: config.cluster_id,
            member: config.id,
            vote: vote.as_ref().map(model::Vote::of).unwrap_or_default(),
            log: model::Entry::of(last),
            is_restored: owner.old_members().is_some(),
        });
        let raft = Raft::new(config.id, Arc::new(options), network, log.traced(trace), machine).await;
        let raft = raft.map_err(|error| match error {
            openraft::errors::RaftError::Fatal(fatal) => fatal.into(),
            openraft::errors::RaftError::APIError(error) => settings_refused(&error),
        })?;
        // The metrics show an empty membership until Raft's task has begun, which its first answer proves.
        raft.with_raft_state(|_| ()).await?;
        let is_checked = !owner.catching_up && owner.old_members().is_none();
        let core = Arc::new(Core {
            instance: env.random().next_u64().max(1),
            trace,
            env,
            config,
            raft,
            mvcc,
            wal,
            peers,
            transfers,
            gate: Gate::default(),
            progress,
            clocks,
            status,
            takes_part: AtomicBool::new(false),
            candidacy: watch::Sender::new(Candidacy::Unchecked),
            rival_asked: watch::Sender::new(None),
            forwarded: watch::Sender::new(()),
            vote_floor: Mutex::new(None),
            foreign_caller: AtomicU64::new(0),
            owner: Mutex::new(owner),
            writing_owner: tokio::sync::Mutex::new(()),
            keeper,
            first_witness: AtomicU64::new(0),
            changing: tokio::sync::Mutex::new(()),
            reporter: Default::default(),
            damages: AtomicU64::new(0),
            data_lock: Mutex::new(Some(data_lock)),
        });
        // All others wait for `start_checks`.
        let config = &core.config;
        if !config.bootstrap || !core.is_fresh() {
            if is_checked {
                core.take_part()?;
            }
        } else if config.members.len() == 1 && config.witnesses.is_empty() && config.founding_delay.is_zero() {
            core.initialize().await?;
        }
        Ok(Self::spawn(core))
    }

    fn spawn(core: Arc<Core>) -> Self {
        let env = core.env.clone();
        core.progress.is_repairing.store(true, Ordering::Relaxed);
        let (proposals, queue) = mpsc::channel(PROPOSALS_QUEUED_MAX);
        let proposer = Proposer::new(Arc::clone(&core), proposals.downgrade());
        let (reads, reading) = Reads::start(Arc::clone(&core));
        let tasks = vec![
            reading,
            env.spawn(follow::run(Arc::clone(&core))),
            env.spawn(heartbeat::run(Arc::clone(&core))),
            env.spawn(election::run(Arc::clone(&core))),
            env.spawn(timer::run(Arc::clone(&core))),
            env.spawn(proposer.run(queue)),
            env.spawn(lease_expiry::run(Arc::clone(&core))),
            env.spawn(maintenance::run(Arc::clone(&core))),
            env.spawn(start_checks::run(Arc::clone(&core))),
            env.spawn(presence::run(Arc::clone(&core))),
            env.spawn(succession::run(Arc::clone(&core))),
            env.spawn(autopilot::run(Arc::clone(&core))),
            env.spawn(state_check::run(Arc::clone(&core))),
            env.spawn(repair::run(Arc::clone(&core))),
        ];
        let receiving = Receiving::default();
        Self { inner: Arc::new(Inner { core, proposals, reads, receiving, tasks: Mutex::new(tasks) }) }
    }

    /// The service that the other members call.
    pub fn peer_service(&self) -> PeerService {
        service::service(self.clone())
    }

    /// Replicates a command and applies it; `op` must have passed `keelstone_mvcc::check`. Any member accepts
    /// it: a follower forwards it to the leader. It is batched with others, and never retried once a leader
    /// may have it.
    pub async fn propose(&self, op: Op) -> Result<Response, RaftError> {
        self.propose_for(op, None).await
    }

    /// As [`RaftNode::propose`], on behalf of a client, whose permissions are checked when it is applied.
    pub async fn propose_for(&self, op: Op, caller: Option<Caller>) -> Result<Response, RaftError> {
        let core = self.core();
        let level = features::of_command(&op);
        if core.status.borrow().feature_level < level {
            core.require_level(level).await?;
        }
        // A leader hands over as soon as it can; alone, it has to say so.
        if core.has_no_space() && core.status.borrow().is_leader() {
            return Err(RaftError::Api(ApiError::NoSpace));
        }
        let command = Command { proposer_term: core.term(), op: Some(op), caller }.encode_to_vec().into();
        let (reply, result) = oneshot::channel();
        let pending = Pending { command, deadline: core.deadline(), reply };
        self.inner.proposals.try_send(pending).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => RaftError::Api(ApiError::TooManyRequests),
            mpsc::error::TrySendError::Closed(_) => RaftError::Stopped,
        })?;
        result.await.map_err(|_| RaftError::Unknown("the member stopped".into()))?
    }

    /// Returns once everything that was committed before the call is applied here: a read of the local state
    /// is linearizable then. All calls that wait share one round with the leader and its quorum.
    pub async fn read_index(&self) -> Result<(), RaftError> {
        let deadline = self.core().deadline();
        let end = self.inner.reads.index(false, deadline).await?;
        self.core().wait_applied(end, deadline).await
    }

    pub fn status(&self) -> RaftStatus {
        self.core().status.borrow().clone()
    }

    /// Whether a restore or a recovery has made this member's cluster.
    pub fn is_successor(&self) -> bool {
        !self.predecessors().is_empty()
    }

    /// The clusters that this one has replaced, oldest first.
    pub fn predecessors(&self) -> Vec<u64> {
        self.core().owner().predecessors
    }

    /// Whether this member leads and has no recent answer of `id`, or no such member.
    pub fn misses(&self, id: u64) -> bool {
        use openraft::async_runtime::WatchReceiver;
        let metrics = self.core().raft.metrics();
        let answers = MemberProgress::of(self.core(), &metrics.borrow_watched()).answers(id);
        self.core().status.borrow().is_leader() && !answers
    }

    /// Every entry before this index was durable on this member, in its log or in the state that replaced it, also
    /// if the log has failed since.
    pub fn durable_end(&self) -> u64 {
        self.core().wal.durable_end()
    }

    /// Wakes when the leader, the term, the membership or the failure changes; the indexes are always new, but
    /// wake nobody.
    pub fn status_watch(&self) -> watch::Receiver<RaftStatus> {
        self.core().status.subscribe()
    }

    /// Renews a lease; returns its granted TTL in seconds, 0 if there is no such lease. Acknowledged only by
    /// a leader that a quorum confirmed after the call.
    pub async fn lease_keep_alive(&self, id: i64) -> Result<i64, RaftError> {
        Ok(self.lease(id, true).await?.map_or(0, |(_, granted_s)| granted_s))
    }

    /// The remaining and the granted TTL of a lease in seconds; `None` if there is no such lease.
    pub async fn lease_time_to_live(&self, id: i64) -> Result<Option<(i64, i64)>, RaftError> {
        self.lease(id, false).await
    }

    /// All leases as of now; if this member leads, the leases that end first come first.
    pub fn leases(&self) -> Vec<LeaseInfo> {
        let mut leases = self.core().mvcc.leases();
        self.core().clocks.sort(&mut leases);
        leases
    }

    async fn lease(&self, id: i64, renew: bool) -> Result<Option<(i64, i64)>, RaftError> {
        let core = self.core();
        let deadline = core.deadline();
        loop {
            let moved = core.leader_moves();
            match core.leader(deadline).await? {
                Leader::Here => match self.lease_here(id, renew, deadline).await {
                    Ok(lease) => {
                        return Ok(lease.map(|(remaining, granted_s)| (service::seconds(remaining), granted_s)));
                    }
                    Err(RaftError::NoLeader) if core.env.now() < deadline => {}
                    Err(error) => return Err(error),
                },
                Leader::At(leader, mut client) => {
                    let limit = (core.env.now() + core.timing().election_timeout()).min(deadline);
                    let call = client.lease(peer::LeaseRequest { id, renew });
                    if let Some(Ok(response)) = core.while_leads(leader, limit, call).await {
                        let lease = response.into_inner();
                        return Ok(lease.found.then_some((lease.remaining_s, lease.granted_s)));
                    }
                }
            }
            // Renewing twice is as good as once, so this is safe to repeat.
            let _ = tokio::time::timeout(LEASE_RETRY_PAUSE, moved).await;
            if core.env.now() >= deadline {
                return Err(RaftError::NoLeader);
            }
        }
    }

    /// The leader's side of [`RaftNode::lease_keep_alive`]: remaining and granted time.
    pub(crate) async fn lease_here(
        &self,
        id: i64,
        renew: bool,
        deadline: Instant,
    ) -> Result<Option<(Duration, i64)>, RaftError> {
        let core = self.core();
        let mut sent = RequestTime::now(&core.env);
        let end = self.inner.reads.index(true, deadline).await?;
        core.wait_applied(end, deadline).await?;
        fault::pause(Point::LeaseRenew).await;
        // The promised time to live counts from now. After a long wait, or if this process or its machine did not run,
        // another leader may have begun to count before.
        while sent.is_older_than(&core.env, core.confirmed_max()) {
            sent = RequestTime::now(&core.env);
            self.inner.reads.index(true, deadline).await?;
        }
        let Some(lease) = core.mvcc.lease(id) else { return Ok(None) };
        if renew && !core.clocks.renew(lease) {
            // Being revoked, or this member leads no more; in the latter case the next leader decides.
            return if core.status.borrow().is_leader() { Ok(None) } else { Err(RaftError::NoLeader) };
        }
        let remaining = core.clocks.remaining(lease).ok_or(RaftError::NoLeader)?;
        Ok(Some((remaining, lease.ttl_s)))
    }

    /// Asks `to` to take over; only the leader can. Returns once another member leads.
    pub async fn transfer_leader(&self, to: u64) -> Result<(), RaftError> {
        let core = self.core();
        if !core.status.borrow().is_leader() {
            return Err(RaftError::Api(ApiError::NotLeader));
        }
        if !core.status.borrow().voters.contains(&to) {
            return Err(RaftError::Api(ApiError::BadLeaderTransferee));
        }
        if to == core.config.id {
            return Ok(());
        }
        core.raft.trigger().transfer_leader(to).await?;
        let mut status = core.status.subscribe();
        let id = core.config.id;
        let moved = async { status.wait_for(|status| status.leader.is_some_and(|leader| leader != id)).await.is_ok() };
        match tokio::time::timeout(core.timing().request_max, moved).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(RaftError::Stopped),
            Err(_) => Err(RaftError::Api(ApiError::TimeoutLeaderFail)),
        }
    }

    /// Adds a member that does not vote; returns once the log knows it. Only the leader can.
    pub async fn add_learner(&self, id: u64, member: MemberInfo) -> Result<(), RaftError> {
        if self.core().members().contains_key(&id) {
            return Err(RaftError::Api(ApiError::MemberExists));
        }
        self.change_at_once(ChangeMembers::AddNodes(BTreeMap::from([(id, member)]))).await
    }

    /// Replaces the set of voters; members that are left out are removed. Only the leader can.
    pub async fn change_voters(&self, voters: impl IntoIterator<Item = u64>) -> Result<(), RaftError> {
        self.change_at_once(ChangeMembers::ReplaceAllVoters(voters.into_iter().collect())).await
    }

    /// Without the rules of [`RaftNode::change_members`].
    async fn change_at_once(&self, changes: ChangeMembers<u64, MemberInfo>) -> Result<(), RaftError> {
        let core = self.core();
        let _turn = core.changing.lock().await;
        match core.commit_membership(changes, core.deadline()).await {
            Ok(Some(_)) => Ok(()),
            Ok(None) => Err(RaftError::Api(ApiError::NotEnoughStarted)),
            Err(RaftError::NoLeader) => Err(RaftError::Api(ApiError::NotLeader)),
            Err(error) => Err(error),
        }
    }

    /// Changes the membership by etcd's rules; any member takes it. Returns once it is committed and can be
    /// seen here.
    ///
    /// # Errors
    /// etcd's, if the change is not allowed; nothing was changed then.
    pub async fn change_members(&self, change: MemberChange) -> Result<MemberChanged, RaftError> {
        self.core().change_members(change).await
    }

    /// Does [`RaftNode::prepare_shutdown`], makes everything durable, and ends all tasks.
    pub async fn shutdown(&self) {
        let core = self.core();
        self.prepare_shutdown().await;
        for task in self.inner.tasks.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
            task.abort();
        }
        core.progress.is_repairing.store(false, Ordering::Relaxed);
        if let Err(error) = core.raft.shutdown().await {
            tracing::warn!(%error, "the log's task did not exit cleanly");
        }
        let mvcc = Arc::clone(&core.mvcc);
        if let Err(error) = core.env.offload(move || mvcc.flush()).await {
            tracing::error!(%error, "the last flush failed; the log has what is missing");
        }
        if let Err(error) = core.wal.sync().await {
            tracing::error!(%error, "the log's last sync failed");
        }
        core.data_lock.lock().unwrap_or_else(PoisonError::into_inner).take();
    }

    pub(crate) fn core(&self) -> &Arc<Core> {
        &self.inner.core
    }

    pub(crate) fn reads(&self) -> &Reads {
        &self.inner.reads
    }

    pub(crate) fn receiving(&self) -> &Receiving {
        &self.inner.receiving
    }
}

/// Applies what the log knows to be committed, before anything is served.
async fn replay(log: &LogStore, machine: &mut StateMachine) -> io::Result<()> {
    let Some(committed) = log.committed()? else { return Ok(()) };
    let mut next = machine.applied()?.map_or(0, |applied| applied.index() + 1);
    let first = log.purged()?.map_or(0, |purged| purged.index() + 1);
    if next < first {
        let message = format!("entries {next} to {} are neither applied nor in the log", first - 1);
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    if next <= committed.index() {
        tracing::info!(from = next, through = committed.index(), "this member applies the committed part of its log");
    }
    while next <= committed.index() {
        let end = (committed.index() + 1).min(next + APPLY_BATCH_MAX as u64);
        let entries = log.entries(next, end, Some(crate::constants::APPLY_BATCH_BYTES_MAX as u64)).await?;
        let Some(last) = entries.last() else {
            let message = format!("entry {next} is committed but missing");
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        };
        next = last.log_id.index() + 1;
        machine.replay(entries).await?;
    }
    Ok(())
}

fn openraft_config(config: &RaftConfig) -> Result<Config, RaftError> {
    // openraft reads its time-outs once, so they are set out of reach, and those of `pace` take their place.
    const HOUR_MS: u64 = 3_600_000;
    config.timing.validate()?;
    Config {
        cluster_name: format!("{:x}", config.cluster_id),
        heartbeat_interval: HOUR_MS,
        election_timeout_min: 2 * HOUR_MS,
        election_timeout_max: 3 * HOUR_MS,
        enable_tick: false,
        enable_heartbeat: false,
        enable_elect: false,
        max_payload_entries: APPEND_ENTRIES_MAX,
        snapshot_policy: SnapshotPolicy::Never,
        // The log is purged when the state is durable, not when a snapshot was taken.
        max_in_snapshot_log_to_keep: u64::MAX,
        // A leader sends entries before its own log has them on disk. After a crash it would take up its old term
        // again and give other entries the ids of the entries that it lost and the others have committed.
        enable_leader_restore: Some(false),
        // A disk may lose what it has called durable. The leader must then stop counting on the follower for those
        // entries and send them again; else the follower gets nothing until another member leads.
        allow_log_reversion: Some(true),
        ..Config::default()
    }
    .validate()
    .map_err(|error| settings_refused(&error))
}

fn settings_refused(error: &openraft::ConfigError) -> RaftError {
    RaftError::Fatal(format!("openraft refuses its settings: {error}"))
}
