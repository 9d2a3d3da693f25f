//! Members of the store as every scenario configures and sees them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use keelstone_checkers::{Violation, commit_quorum, state_hash::StateHashes, terms::Terms};
use keelstone_engine::{Engine, MemEngine, MemOptions};
use keelstone_env::{ClientTls, Env, ServerTls};
use keelstone_mvcc::Mvcc;
use keelstone_raft::{MemberChange, RaftNode, RaftStatus, Timing, constants::FEATURE_LEVEL};
use keelstone_store_server::{InitialMember, PeerTls, RunningStore, StateFolder, StoreConfig, StoreError};
use keelstone_world::simulated_certificate;
use tokio::sync::{mpsc, watch};

use crate::{
    constants::{ORDERS_QUEUED_MAX, STATE_HASH_INTERVAL, STORE_CLIENT_PORT, STORE_PEER_PORT},
    plan::Knobs,
    simulation::Shared,
    store::ONE_LINK,
};

/// The folder of a member's database.
pub const STATE: &str = "/data/state";

/// Election time-outs and heartbeat intervals for members whose flags differ. The first is the default.
pub const TIMINGS_MS: [(u64, u64); 4] = [(600, 100), (1_000, 50), (2_000, 140), (4_000, 100)];

/// An order that the fault injector may give to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Hand leadership to another voter; `turn` says to which.
    HandOver { turn: usize },
    /// Hand leadership to the voter with this id.
    HandOverTo(u64),
    /// Change the membership.
    Change(MemberChange),
    /// Wait so long for the end of each other member: all of them run, so it is a violation if one is reported.
    ExpectNobodyGone(Duration),
}

/// The members' state as it is seen from outside.
#[derive(Clone, Default)]
pub struct Members(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    members: BTreeMap<String, Member>,
    /// By the id of the cluster.
    hashes: BTreeMap<u64, StateHashes>,
    /// When they are compared next.
    hashes_at: Duration,
    /// All disks were rolled back, and a member may have applied an entry that the others have lost.
    may_differ: bool,
    /// By the id of the cluster.
    terms: BTreeMap<u64, Terms>,
    /// When each newest revision was first applied by some member.
    revisions: Vec<(i64, Duration)>,
    /// Hosts whose disk has lost or altered what was synced.
    damaged: BTreeSet<String>,
    /// Members that were added to the running cluster.
    joining: BTreeSet<String>,
    /// The feature levels of the members that run as an older release.
    old: BTreeMap<String, u32>,
    /// Members whose process was ended from outside: what they said last is no longer so.
    ended: BTreeSet<String>,
}

#[derive(Clone)]
pub struct Member {
    pub mvcc: Arc<Mvcc>,
    pub kv: Arc<dyn keelstone_store_client::EtcdKv>,
    pub status: watch::Receiver<RaftStatus>,
    cluster_id: u64,
    raft: RaftNode,
    orders: mpsc::Sender<Order>,
}

impl Members {
    /// The members that have started; the last life of one that is down.
    pub fn all(&self) -> BTreeMap<String, Member> {
        self.state().members.clone()
    }

    /// Shows this member from now on, until it fails, which is the error.
    pub async fn follow(&self, name: &str, store: &RunningStore, shared: &Shared) -> turmoil::Result {
        let mut status = store.raft().status_watch();
        let (orders, mut received) = mpsc::channel(ORDERS_QUEUED_MAX);
        let (mvcc, raft) = (Arc::clone(store.mvcc()), store.raft().clone());
        let cluster_id = store.cluster_id();
        let member = Member { mvcc, kv: store.kv(), status: status.clone(), cluster_id, raft: raft.clone(), orders };
        self.state().begins(name, member);
        shared.saw("member_starts");
        let mut led = false;
        loop {
            let now = status.borrow_and_update().clone();
            if let Some(failed) = now.failed {
                return Err(failed.into());
            }
            if let Some(leader) = now.leader
                && let Err(violation) =
                    self.state().terms.entry(cluster_id).or_default().observe(name, now.term, leader)
            {
                shared.violated(violation);
            }
            let leads = now.leader == Some(now.id);
            if leads && !led {
                shared.saw("leaderships");
            }
            led = leads;
            tokio::select! {
                biased;
                changed = status.changed() => changed?,
                Some(order) = received.recv() => carry_out(&raft, order, shared).await,
            }
        }
    }

    /// Asks the member that calls itself leader; false if there is none, or it has enough to do.
    pub fn order_leader(&self, order: Order) -> bool {
        self.state().leader().is_some_and(|(_, leader)| leader.orders.try_send(order).is_ok())
    }

    /// When `revision` was first applied somewhere; the last time that is known if it never was.
    pub fn time_of(&self, revision: i64) -> Duration {
        let state = self.state();
        let at = state.revisions.partition_point(|(known, _)| *known < revision);
        state.revisions.get(at).or(state.revisions.last()).map_or(Duration::ZERO, |(_, time)| *time)
    }

    /// The member that calls itself leader in the newest term.
    pub fn leader(&self) -> Option<String> {
        self.state().leader().map(|(name, _)| name.clone())
    }

    /// The committed membership as the member that calls itself leader sees it; `None` while it changes.
    pub fn leaders_view(&self) -> Option<RaftStatus> {
        let status = self.state().leader()?.1.status.borrow().clone();
        (status.membership_index <= status.committed).then_some(status)
    }

    /// The longest election time-out that a running member uses now.
    pub fn election_timeout(&self) -> Duration {
        let state = self.state();
        let running = state.members.iter().filter(|(name, _)| !state.ended.contains(*name));
        running.map(|(_, member)| member.raft.election_timeout()).max().unwrap_or_default()
    }

    /// This host's process was ended.
    pub fn note_end(&self, host: &str) {
        self.state().ended.insert(host.to_owned());
    }

    /// From now on this host's member joins the running cluster, if its disk is empty.
    pub fn set_joins(&self, host: &str) {
        self.state().joining.insert(host.to_owned());
    }

    /// The hosts get other members, of a new cluster: what was seen of the old one says nothing of them.
    pub fn begin_anew(&self) {
        let mut state = self.state();
        state.hashes.clear();
        state.terms.clear();
        state.members.clear();
        state.joining.clear();
    }

    /// All members start from older disks. Their states are not compared until [`Self::are_equal_again`] succeeds.
    pub fn roll_back(&self) {
        self.begin_anew();
        self.state().may_differ = true;
    }

    /// # Errors
    /// Fewer than `count` members run, or they do not have the same state at this moment.
    pub fn are_equal_again(&self, count: usize) -> Result<(), Violation> {
        let mut state = self.state();
        let hashes: BTreeMap<_, _> = state.members.iter().map(|(name, one)| (name, one.mvcc.state_hash())).collect();
        if hashes.len() < count || hashes.values().min() != hashes.values().max() {
            let story = format!("after a rollback of {count} members, their indexes and hashes are {hashes:x?}");
            return Err(Violation::new("equal state (4)", story));
        }
        state.may_differ = false;
        Ok(())
    }

    /// Sets the feature level of a host's member from its next start on.
    pub fn set_level(&self, host: &str, level: u32) {
        match level < FEATURE_LEVEL {
            true => self.state().old.insert(host.to_owned(), level),
            false => self.state().old.remove(host),
        };
    }

    /// Hosts whose member runs as an older release.
    pub fn old(&self) -> Vec<String> {
        self.state().old.keys().cloned().collect()
    }

    /// Whether a host's member may be too old for its cluster.
    pub fn is_old(&self, host: &str) -> bool {
        self.state().old.contains_key(host)
    }

    /// How a member starts this time.
    pub fn configure(&self, config: &mut StoreConfig) {
        let state = self.state();
        config.bootstrap = !state.joining.contains(&config.name);
        config.feature_level = state.old.get(&config.name).copied().unwrap_or(FEATURE_LEVEL);
    }

    /// The highest term that a member of this cluster knows, and the highest index that one has applied.
    pub fn progress(&self, cluster_id: u64) -> (u64, u64) {
        let state = self.state();
        let members = state.members.values().filter(|member| member.cluster_id == cluster_id);
        members.fold((0, 0), |(term, index), member| {
            (term.max(member.status.borrow().term), index.max(member.mvcc.applied().index))
        })
    }

    /// Now and then compares the state hashes of members of one cluster that have applied the same index.
    pub fn compare_states(&self, now: Duration) -> Result<(), Violation> {
        let mut guard = self.state();
        let State { members, hashes, hashes_at, may_differ, .. } = &mut *guard;
        if now >= *hashes_at && !*may_differ {
            *hashes_at = now + STATE_HASH_INTERVAL;
            for (name, member) in members.iter() {
                let (index, hash) = member.mvcc.state_hash();
                hashes.entry(member.cluster_id).or_default().observe(name, index, hash)?;
            }
        }
        Ok(())
    }

    /// Compares the members' states, and what is committed with what a quorum has.
    pub fn observe(&self, now: Duration) -> Result<(), Violation> {
        self.compare_states(now)?;
        let mut guard = self.state();
        let State { members, revisions, damaged, .. } = &mut *guard;
        let newest = members.values().map(|member| member.mvcc.revision()).max().unwrap_or(0);
        if revisions.last().is_none_or(|(known, _)| *known < newest) {
            revisions.push((newest, now));
        }
        // A member that is down, or whose log has failed, has what its last life made durable. One whose disk is damaged may
        // have had everything.
        let end = |name: &String, member: &Member| match damaged.contains(name) {
            true => u64::MAX,
            false => member.raft.durable_end(),
        };
        let ends: Vec<(&str, u64)> = members.iter().map(|(name, member)| (name.as_str(), end(name, member))).collect();
        members.iter().try_for_each(|(name, member)| {
            let status = member.status.borrow();
            // Only while all voters are known here can a quorum be counted.
            if status.committed == 0 || status.voters.len() != ends.len() {
                return Ok(());
            }
            commit_quorum::check(name, status.committed + 1, &ends)
        })
    }

    /// From now on what was durable may be gone from this host's disk.
    pub fn note_damage(&self, host: &str) {
        self.state().damaged.insert(host.to_owned());
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic while locked")
    }
}

impl State {
    fn begins(&mut self, name: &str, member: Member) {
        self.ended.remove(name);
        self.members.insert(name.to_owned(), member);
    }

    /// The member that calls itself leader in the newest term. What a member said before it went down says nothing.
    fn leader(&self) -> Option<(&String, &Member)> {
        let running = self.members.iter().filter(|(name, _)| !self.ended.contains(*name));
        running
            .filter(|(_, member)| member.status.borrow().is_leader())
            .max_by_key(|(_, member)| member.status.borrow().term)
    }
}

async fn carry_out(raft: &RaftNode, order: Order, shared: &Shared) {
    let status = raft.status();
    let others: Vec<u64> = status.voters.iter().copied().filter(|id| *id != status.id).collect();
    let to = match order {
        Order::HandOver { turn } => others.get(turn % others.len().max(1)),
        Order::HandOverTo(id) => others.iter().find(|other| **other == id),
        Order::ExpectNobodyGone(lasting) => {
            for (id, member) in status.members {
                let (raft, shared) = (raft.clone(), shared.clone());
                tokio::spawn(async move {
                    if tokio::time::timeout(lasting, raft.wait_gone(id)).await.is_ok() {
                        let story = format!("the leader reports that {} is gone, which runs", member.name);
                        shared.violated(Violation::new(ONE_LINK, story));
                    }
                });
            }
            return;
        }
        Order::Change(change) => {
            // It waits for others; the member is to be seen meanwhile.
            let (raft, shared) = (raft.clone(), shared.clone());
            tokio::spawn(async move {
                match raft.change_members(change).await {
                    Ok(_) => shared.saw("members_changed"),
                    Err(error) => shared.hash(&format!("changing the members: {error}")),
                }
            });
            return;
        }
    };
    let Some(to) = to else { return };
    match raft.transfer_leader(*to).await {
        Ok(()) => shared.saw("leader_moved"),
        Err(error) => shared.hash(&format!("moving the leader: {error}")),
    }
}

/// Opens the state of the member that `config` describes; a new one if it is damaged, as the product does.
pub async fn open_state(
    env: &Env,
    config: &StoreConfig,
    knobs: &Knobs,
) -> Result<(StateFolder, Arc<dyn Engine>), StoreError> {
    let folder = StateFolder::new(env.clone(), STATE, config);
    let options = MemOptions { self_flush_one_in: knobs.self_flush_one_in };
    let engine = folder.open(|dir| MemEngine::open(env.clone(), dir, options)).await?;
    Ok((folder, Arc::new(engine)))
}

/// How the others reach a host's member.
pub fn peer_url(host: &str) -> String {
    format!("https://{host}:{STORE_PEER_PORT}")
}

/// The time-outs that a member is configured with. Hosts are told apart by the last character of their names.
pub fn timing(name: &str, knobs: &Knobs) -> Timing {
    if knobs.timeouts == 0 {
        return Timing::default();
    }
    let turn = knobs.timeouts as usize + usize::from(name.bytes().last().unwrap_or(0));
    let (election_ms, heartbeat_ms) = TIMINGS_MS[turn % TIMINGS_MS.len()];
    Timing::new(Duration::from_millis(election_ms), Duration::from_millis(heartbeat_ms))
}

/// A member's configuration: peers over TLS with certificates, clients in plaintext.
pub fn config(name: &str, names: &[String], knobs: &Knobs) -> StoreConfig {
    let initial = names.iter().map(|name| InitialMember { name: name.clone(), peer_url: peer_url(name) }).collect();
    let mut config = StoreConfig::new(name, initial, "/data/store");
    let certificate = simulated_certificate(name, &[]);
    config.listen_client = format!("{name}:{STORE_CLIENT_PORT}");
    config.peer_tls = Some(PeerTls {
        server: ServerTls {
            certificate: certificate.clone(),
            client_ca: Some("the peers' authority".into()),
            client_certificate_required: true,
            ..ServerTls::default()
        },
        client: ClientTls { identity: Some((certificate, String::new())), ..ClientTls::default() },
    });
    config.timing = timing(name, knobs);
    config.limits = knobs.limits();
    config.watch_window_events_max = knobs.watch_window_events as usize;
    config.watch_batch_events_max = knobs.watch_batch_events as usize;
    config
}
