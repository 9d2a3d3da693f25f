//! The data of one first member of a new cluster, from a backup.

use std::{path::Path, sync::Arc};

use bytes::Bytes;
use keelstone_backup::{
    BackupError, Contents,
    archive::{self, Folder, Lineage, Plan, Survey, Target, format_time},
    constants::EPOCH_REVISIONS,
    etcd::{self, Epoch, EtcdFile, ImportPlace},
};
use keelstone_engine::Engine;
use keelstone_env::{
    Env,
    bug::{self, Bug, LifecycleBug},
};
use keelstone_mvcc::{Applied, Mvcc, MvccOptions};
use keelstone_raft::{
    DataOwner, RaftError,
    model::trace::{Event, Process},
    seed_log_above,
};

use crate::{
    StoreConfig, StoreError,
    constants::{CLOCK_BEHIND_MS_MAX, CLOCK_UNIX_MS_MIN, RESTORE_REVISIONS_MIN, START_REVISION_MAX},
    members::identity,
};

/// A restore that is planned. Nothing is changed before [`Restore::run`].
///
/// The new cluster starts at a revision above all that its predecessors can have reached: the time of the restore in
/// microseconds, which grows faster than any store writes. Known revisions keep that true under a wrong clock.
#[derive(Clone)]
pub struct Restore {
    source: Arc<Source>,
    revision: i64,
    /// When the restore was planned, by this machine's clock.
    unix_ms: u64,
    /// When the backup ends, by its own clock; 0 if it does not say.
    end_unix_ms: u64,
    replaced: Lineage,
    old_peers: Vec<String>,
    epoch: Option<Epoch>,
}

/// The result of [`Restore::run`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Restored {
    /// Of the member's data. A cluster of several first members goes on to [`Restore::start_revision`], or a little above it,
    /// with its first leader.
    pub revision: i64,
    pub cluster_id: u64,
}

enum Source {
    File(EtcdFile),
    Moment(Folder, Plan),
}

impl Source {
    fn fill(&self, mvcc: &Mvcc, place: ImportPlace) -> Result<i64, BackupError> {
        match self {
            Self::File(file) => etcd::import(file, mvcc, place),
            Self::Moment(folder, plan) => archive::restore(folder, plan, mvcc, place),
        }
    }
}

impl Restore {
    /// Plans the restore of a moment of the backup directory `dir`.
    ///
    /// # Errors
    /// If the backup does not have that moment; the text names the times that it has.
    pub async fn plan(env: &Env, dir: &Path, target: Target) -> Result<Self, StoreError> {
        let (folder, now) = (Folder::new(env, dir), env.unix_time_ms());
        env.offload(move || {
            let survey = Survey::read(&folder)?;
            let end_unix_ms = survey.end_unix_ms().unwrap_or(0);
            if let Target::Time(wanted) = target {
                // Times are printed rounded up to a second.
                if wanted > now.max(end_unix_ms).div_ceil(1000).saturating_mul(1000) {
                    let (wanted, now, times) = (format_time(wanted), format_time(now), survey.times(wanted));
                    return Err(BackupError::refused(format!("{wanted} is in the future: it is {now}; {times}")).into());
                }
            }
            let plan = survey.plan(target)?;
            let (revision, replaced) = (plan.revision, Lineage::read(&folder));
            Ok(Self::new(Source::Moment(folder, plan), revision, (now, end_unix_ms), replaced))
        })
        .await
    }

    /// Plans the restore of a snapshot file. Such a file does not say which cluster it is of.
    ///
    /// # Errors
    /// If the file is damaged, or has no checksum and `skip_hash_check` is false.
    pub async fn of_file(env: &Env, path: &Path, skip_hash_check: bool) -> Result<Self, StoreError> {
        let (disk, path, now) = (Arc::clone(env.disk()), path.to_owned(), env.unix_time_ms());
        env.offload(move || {
            let file = EtcdFile::open(&*disk, &path, skip_hash_check)?;
            let revision = file.head()?.revision;
            // The file stands in for its cluster, so that two restores of it have a common predecessor.
            let replaced = Lineage::new([u64::from_be_bytes(std::array::from_fn(|at| file.digest[at]))], revision);
            Ok(Self::new(Source::File(file), revision, (now, 0), replaced))
        })
        .await
    }

    fn new(source: Source, revision: i64, times: (u64, u64), replaced: Lineage) -> Self {
        let (source, (unix_ms, end_unix_ms)) = (Arc::new(source), times);
        Self { source, revision, unix_ms, end_unix_ms, replaced, old_peers: Vec::new(), epoch: None }
    }

    /// The revision of the moment that is restored.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The files of a backup directory that are read; `None` for a snapshot file.
    pub fn files(&self) -> Option<&Plan> {
        match &*self.source {
            Source::File(_) => None,
            Source::Moment(_, plan) => Some(plan),
        }
    }

    /// The revision at which the new cluster starts, unless [`Restore::with_epoch`] sets another.
    pub fn start_revision(&self) -> i64 {
        if LifecycleBug::FixedEpoch.is_planted() {
            return self.revision.saturating_add(EPOCH_REVISIONS);
        }
        Self::start_above(self.known_revision(), self.unix_ms)
    }

    fn known_revision(&self) -> i64 {
        self.replaced.revision.max(self.revision)
    }

    /// The rule of [`Restore::start_revision`], for `sim-tests/model`. It is no part of the crate's interface.
    #[doc(hidden)]
    pub fn start_above(known: i64, unix_ms: u64) -> i64 {
        let by_clock = i64::try_from(unix_ms.saturating_mul(1000)).unwrap_or(i64::MAX);
        // A start far ahead of the clock would be above that of a later restore which knows nothing of this one.
        if known < by_clock {
            by_clock.max(known.saturating_add(RESTORE_REVISIONS_MIN))
        } else {
            known.saturating_add(EPOCH_REVISIONS)
        }
    }

    /// # Errors
    /// If this machine's clock is certainly wrong, so that the start revision may be below that of an earlier restore.
    pub fn check_clock(&self) -> Result<(), StoreError> {
        let known_unix_ms = self.end_unix_ms.max(CLOCK_UNIX_MS_MIN);
        if self.unix_ms.saturating_add(CLOCK_BEHIND_MS_MAX) >= known_unix_ms {
            return Ok(());
        }
        Err(StoreError::Config(format!(
            "this machine's clock shows {}, but the backup is of {} or later: set the clock, because the restored \
             cluster's revisions depend on it",
            format_time(self.unix_ms),
            format_time(known_unix_ms)
        )))
    }

    /// Tells of a revision that a replaced cluster has had; the new one starts far above it.
    #[must_use]
    pub fn above(mut self, revision: i64) -> Self {
        self.replaced.add(Lineage::new([], revision));
        self
    }

    /// Names more clusters that the new one replaces. Those that the backup knows of need not be named.
    #[must_use]
    pub fn ending(mut self, cluster_ids: impl IntoIterator<Item = u64>) -> Self {
        self.replaced.add(Lineage::new(cluster_ids, 0));
        self
    }

    /// The peer addresses (`host:port`) of the old members. The new cluster does not start while one of them has a leader, and
    /// afterwards calls them and stops them for good.
    #[must_use]
    pub fn old_peers(mut self, addresses: impl IntoIterator<Item = String>) -> Self {
        self.old_peers.extend(addresses);
        self
    }

    /// Treats the revisions exactly as `epoch` says.
    #[must_use]
    pub fn with_epoch(self, epoch: Epoch) -> Self {
        Self { epoch: Some(epoch), ..self }
    }

    /// The keys and values of the moment, restored into the empty engine `scratch`.
    ///
    /// # Errors
    /// If the backup is damaged, or the engine fails.
    pub async fn contents(&self, env: &Env, scratch: Arc<dyn Engine>) -> Result<Contents, StoreError> {
        let source = Arc::clone(&self.source);
        let fill = move || {
            let mvcc = Mvcc::open(scratch, MvccOptions::default())?;
            let applied = Applied { index: 1, log_id: Bytes::from_static(b"scratch"), membership: Bytes::new() };
            source.fill(&mvcc, ImportPlace { applied, epoch: Epoch::default() }).map(|_| mvcc)
        };
        Ok(Contents::new(env, Arc::new(env.offload(fill).await?)))
    }

    /// As [`restore_member`], with this backup. Leaves a note in a backup directory that can be written, by which later
    /// restores from it know of this one.
    ///
    /// # Errors
    /// As [`restore_member`], and if the start revision is too high.
    pub async fn run(&self, env: &Env, config: &StoreConfig, engine: Arc<dyn Engine>) -> Result<Restored, StoreError> {
        let start = self.start_revision();
        if start > START_REVISION_MAX && self.epoch.is_none() {
            return Err(StoreError::Config(format!(
                "the cluster would start at revision {start}, too high for clients that read revisions as JSON \
                 numbers: check this machine's clock, which shows {}, and any revision that you gave",
                format_time(self.unix_ms)
            )));
        }
        Process::begin(|| Event::Restored { known: self.known_revision(), unix_ms: self.unix_ms, start });
        let raised = |bump_revisions| Epoch { bump_revisions, mark_compacted: true };
        let (epoch, agree_above) = match self.epoch {
            Some(epoch) => (epoch, 0),
            None if config.initial_cluster.len() == 1 || bug::planted(Bug::RestoreRewinds) => {
                (raised(start - self.revision), 0)
            }
            // Their data must be equal, and their clocks are not.
            None => (raised(EPOCH_REVISIONS), start),
        };
        let source = Arc::clone(&self.source);
        let fill = move |mvcc: &Mvcc, applied: Applied| source.fill(mvcc, ImportPlace { applied, epoch });
        let complete = |owner: DataOwner| owner.replacing(&self.replaced.clusters, start, &self.old_peers);
        let (revision, cluster_id) = create(env, config, engine, agree_above, fill, complete).await?;
        if let Source::Moment(folder, _) = &*self.source {
            let (folder, note) = (folder.clone(), Lineage::new([cluster_id], revision.max(start)));
            if let Err(error) = env.offload(move || note.note(&folder)).await {
                tracing::info!(
                    %error,
                    "failed to record this restore in the backup directory: later restores will not know of it"
                );
            }
        }
        Ok(Restored { revision, cluster_id })
    }
}

/// Makes the data of one first member of a NEW cluster: `fill` puts the state into the empty store, at the
/// place in the new log that it is given. Each first member is made in this way, from the same source and with
/// the same `initial_cluster` and `cluster_token`; started afterwards, with whatever flags, they form the cluster.
///
/// [`Restore`] also chooses the revisions, and ends the cluster that the backup is of.
///
/// # Errors
/// If the configuration is wrong, `config.data_dir` or `engine` already hold something, or `fill` fails; the
/// folder is then good for nothing.
pub async fn restore_member<T: Send + 'static>(
    env: &Env,
    config: &StoreConfig,
    engine: Arc<dyn Engine>,
    fill: impl FnOnce(&Mvcc, Applied) -> Result<T, BackupError> + Send + 'static,
) -> Result<T, StoreError> {
    Ok(create(env, config, engine, 0, fill, |owner| owner).await?.0)
}

/// Returns the result of `fill` and the new cluster's id. `complete` adds to the file `member`.
async fn create<T: Send + 'static>(
    env: &Env,
    config: &StoreConfig,
    engine: Arc<dyn Engine>,
    agree_above: i64,
    fill: impl FnOnce(&Mvcc, Applied) -> Result<T, BackupError> + Send + 'static,
    complete: impl FnOnce(DataOwner) -> DataOwner,
) -> Result<(T, u64), StoreError> {
    let identity = identity::derive(config)?;
    let mvcc = env.offload(move || Mvcc::open(engine, MvccOptions::default())).await?;
    if !mvcc.applied().log_id.is_empty() {
        return Err(StoreError::Config("the engine's directory already holds a store".into()));
    }
    let applied =
        seed_log_above(env, &config.data_dir, identity.member_id, identity.members.clone(), agree_above).await?;
    let filled = move || fill(&mvcc, applied).map(|filled| (filled, mvcc.revision(), mvcc.state_hash().1));
    let (filled, revision, hash) = env.offload(filled).await?;
    // Members that skip revisions with their first leader must not form a cluster with members that would not.
    let cluster_id = identity::restored_cluster_id(&identity, revision, if agree_above > 0 { !hash } else { hash });
    // Often the cluster that ends is the one that the same flags have founded.
    let old = DataOwner::new(identity.cluster_id, identity.member_id);
    let owner = complete(DataOwner::successor(cluster_id, &old, &identity.members));
    let (disk, dir) = (env.clone(), config.data_dir.clone());
    env.offload(move || owner.write(&disk, &dir)).await.map_err(RaftError::from)?;
    Ok((filled, cluster_id))
}
