use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use keelstone_env::{ClientTls, TlsFiles};

use crate::RaftError;

/// A member as the membership entry of the log describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberInfo {
    pub name: String,
    /// The address at which the other members reach this one: `host:port`.
    pub peer_address: String,
    /// The URLs in the answer of `MemberList`.
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    /// The highest feature level of the member, as it said itself; 0 before its first start.
    pub level: u32,
    /// A learner that becomes a voter as soon as it has caught up.
    pub wants_vote: bool,
}

impl MemberInfo {
    /// Whether the member has ever taken part.
    pub(crate) fn has_started(&self) -> bool {
        self.level > 0 || !self.name.is_empty()
    }
}

/// How one member takes part in its cluster.
#[derive(Clone, Debug)]
pub struct RaftConfig {
    /// This member's id; never 0.
    pub id: u64,
    /// Calls from a member of another cluster are refused.
    pub cluster_id: u64,
    /// The log lies in `<data_dir>/wal`, snapshots being received in `<data_dir>/incoming`.
    pub data_dir: PathBuf,
    /// The first members, the same on each of them. Once the cluster exists, the log knows better.
    pub members: BTreeMap<u64, MemberInfo>,
    /// Form the cluster from `members` if this member's log is empty. False for one that joins later.
    pub bootstrap: bool,
    /// Peer addresses of other hosts that may belong to this member's cluster, whatever `members` says. No cluster is
    /// founded, and no restored one started, beside a cluster that answers there.
    pub witnesses: Vec<String>,
    /// A file outside `data_dir` that records this host's membership, so that the loss of `data_dir` does not pass for a
    /// first start.
    pub member_record: Option<PathBuf>,
    /// How long the only founder of a cluster first listens for the members of a cluster that it has forgotten.
    pub founding_delay: Duration,
    /// The name that this member gives itself once it takes part.
    pub name: String,
    pub client_urls: Vec<String>,
    /// The highest feature level that this member can do; [`crate::constants::FEATURE_LEVEL`] but in tests.
    pub level: u32,
    /// Learners that have caught up become voters by themselves.
    pub promote_learners: bool,
    pub timing: Timing,
    pub limits: Limits,
    /// TLS towards the other members; plaintext without.
    pub peer_tls: Option<ClientTls>,
    /// Where `peer_tls` comes from, if from files: they are read again when they change.
    pub peer_tls_files: Option<TlsFiles>,
}

/// Election timing on healthy hardware. On slow disks and links a member uses longer times: see [`crate::Pace`].
///
/// Nobody votes against a leader for `election_max` after its last heartbeat (the leader lease); a follower then waits a
/// random time between `election_min` and `election_max` longer. So [`Timing::election_timeout`] is the longest silence;
/// then votes are exchanged twice (pre-vote and vote). Nobody waits for a leader whose port a quorum finds closed.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    pub heartbeat: Duration,
    pub election_min: Duration,
    pub election_max: Duration,
    /// The time-out of a proposal or a linearizable read.
    pub request_max: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(200),
            election_max: Duration::from_millis(300),
            request_max: Duration::from_secs(5),
        }
    }
}

impl Timing {
    /// Splits what etcd calls the election time-out: one half is the leader's lease, the other bounds the
    /// random wait, which is a third of it at least. `heartbeat` must be shorter than a quarter of it.
    pub fn new(election_timeout: Duration, heartbeat: Duration) -> Self {
        Self { heartbeat, election_min: election_timeout / 3, election_max: election_timeout / 2, ..Self::default() }
    }

    /// The longest silence of a leader before a follower stands for election.
    pub fn election_timeout(&self) -> Duration {
        2 * self.election_max
    }

    pub(crate) fn validate(&self) -> Result<(), RaftError> {
        if self.heartbeat.is_zero() || self.heartbeat >= self.election_min || self.election_min >= self.election_max {
            return Err(RaftError::Fatal(format!(
                "invalid timings: the heartbeat interval must be above zero and below a third of the election \
                 timeout, but they are {self:?}"
            )));
        }
        Ok(())
    }

    /// The silence after which a member counts as gone: well above the election time-out, which a live member may exceed.
    pub(crate) fn gone_after(&self) -> Duration {
        (self.election_timeout() * 5 / 3).max(crate::constants::GONE_AFTER_MIN)
    }

    /// The last part of that silence, in which the member is probed.
    pub(crate) fn probe_time(&self) -> Duration {
        self.gone_after() / 2
    }
}

/// Bounds that tests set lower than [`Limits::default`].
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Applied bytes after which the state machine is flushed.
    pub flush_bytes: u64,
    /// Time after which the state machine is flushed if anything was applied.
    pub flush_interval: Duration,
    /// Entries kept for lagging followers when the log is purged.
    pub kept_entries: u64,
    pub segment_bytes_max: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            flush_bytes: crate::constants::FLUSH_BYTES,
            flush_interval: crate::constants::FLUSH_INTERVAL,
            kept_entries: crate::constants::KEPT_ENTRIES,
            segment_bytes_max: keelstone_wal::SEGMENT_BYTES_MAX,
        }
    }
}

impl RaftConfig {
    /// The usual settings of a member that forms a cluster with `members`.
    pub fn new(id: u64, cluster_id: u64, data_dir: impl Into<PathBuf>, members: BTreeMap<u64, MemberInfo>) -> Self {
        Self {
            id,
            cluster_id,
            data_dir: data_dir.into(),
            name: members.get(&id).map(|member| member.name.clone()).unwrap_or_default(),
            client_urls: Vec::new(),
            level: crate::constants::FEATURE_LEVEL,
            promote_learners: false,
            members,
            bootstrap: true,
            witnesses: Vec::new(),
            member_record: None,
            founding_delay: Duration::ZERO,
            timing: Timing::default(),
            limits: Limits::default(),
            peer_tls: None,
            peer_tls_files: None,
        }
    }

    pub(crate) fn wal_dir(&self) -> PathBuf {
        self.data_dir.join("wal")
    }

    /// Where snapshots lie while they are received.
    pub(crate) fn incoming_dir(&self) -> PathBuf {
        self.data_dir.join("incoming")
    }
}
