//! A member's continuous backup of itself (`--backup-dir`).

use std::sync::{Arc, PoisonError};

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use keelstone_backup::{
    BackupError,
    archive::{Folder, MvccSource, Progress, Recorder, RecorderOptions, Source, SourceError, WatchPart},
    etcd::About,
};
use keelstone_mvcc::{AuthContent, AuthStatus};
use keelstone_raft::RaftNode;
use tokio::sync::watch;

use crate::{
    constants::{BACKUP_CONFIRM_TIME_MAX, BACKUP_RETRY_PAUSE, CLUSTER_VERSION_OF_SNAPSHOTS},
    member::Member,
};

/// Backs this member's state up until it stops. A folder that cannot be written is tried again: a backup must
/// not end because a disk was full for a while. It rests while the state is damaged, and goes on with a full backup of
/// the repaired one.
pub(crate) async fn keep(member: Arc<Member>, options: RecorderOptions) {
    tokio::select! {
        biased;
        () = member.stopping.cancelled() => return,
        () = set_aside_old_backup(&member, &options) => {}
    }
    let mut was_damaged = false;
    loop {
        let ended = match member.state() {
            Ok(_) => run(&member, &options, was_damaged).await,
            Err(_) => Ok(()),
        };
        match ended {
            Ok(()) => was_damaged = true,
            Err(error) => {
                tracing::error!(%error, dir = %options.dir.display(), "the backup failed; it will be tried again");
                let failed =
                    Progress { error: Some(error.to_string()), ..member.backup_progress().unwrap_or_default() };
                *member.backup.lock().unwrap_or_else(PoisonError::into_inner) = Some(watch::channel(failed).1);
            }
        }
        tokio::select! {
            biased;
            () = member.stopping.cancelled() => return,
            () = tokio::time::sleep(BACKUP_RETRY_PAUSE) => {}
        }
    }
}

/// After a restore or a recovery the folder holds the backup of the old cluster. It stays in its place until the new one has
/// a leader: the other members may still have to be restored from it.
async fn set_aside_old_backup(member: &Member, options: &RecorderOptions) {
    let (folder, cluster_id) = (Folder::new(&member.env, &options.dir), member.cluster_id);
    // Any other member has been given the wrong folder. An error means that Raft has stopped.
    if !member.raft.is_successor() || member.status_watch().wait_for(|status| status.leader.is_some()).await.is_err() {
        return;
    }
    match member.env.offload(move || folder.set_aside_other_cluster(cluster_id)).await {
        Ok(None) => {}
        Ok(Some(aside)) => tracing::warn!(to = %aside.display(), "the backup of an earlier cluster was moved aside"),
        Err(error) => tracing::error!(%error, "the backup of an earlier cluster could not be moved aside"),
    }
}

/// Runs until the member stops or its state is found to be damaged; `was_damaged` says that it has been.
async fn run(member: &Arc<Member>, options: &RecorderOptions, was_damaged: bool) -> Result<(), BackupError> {
    let status = member.status();
    let about = About {
        cluster_version: CLUSTER_VERSION_OF_SNAPSHOTS.to_owned(),
        // Each full backup says its own.
        applied_index: 0,
        term: status.term,
        members: member.members(&status),
    };
    let env = member.env.clone();
    let state = MvccSource::new(env.clone(), Arc::clone(&member.mvcc), member.cluster_id, about);
    let source = Arc::new(MemberSource { state, raft: member.raft.clone() });
    let options = options.clone();
    let recorder = env.clone().offload(move || Recorder::new(env, source, options)).await?;
    let recorder = recorder.with_flush_requests(Arc::clone(&member.backup_flush_requests));
    *member.backup.lock().unwrap_or_else(PoisonError::into_inner) = Some(recorder.progress());
    let mut stop = Box::pin(async {
        tokio::select! {
            biased;
            () = member.stopping.cancelled() => {}
            () = member.damaged() => {}
        }
    });
    if was_damaged {
        tokio::select! {
            biased;
            () = &mut stop => return Ok(()),
            full = recorder.full_once() => full?,
        };
    }
    recorder.run(stop).await
}

/// The member's state, and what Raft knows about it.
struct MemberSource {
    state: MvccSource,
    raft: RaftNode,
}

#[async_trait]
impl Source for MemberSource {
    async fn status(&self) -> Result<(u64, i64), SourceError> {
        self.state.status().await
    }

    async fn snapshot(&self) -> Result<BoxStream<'static, Result<Bytes, SourceError>>, SourceError> {
        self.state.snapshot().await
    }

    async fn watch(&self, start: i64) -> Result<BoxStream<'static, Result<WatchPart, SourceError>>, SourceError> {
        self.state.watch(start).await
    }

    async fn leases(&self) -> Result<Vec<i64>, SourceError> {
        self.state.leases().await
    }

    async fn lease_ttl_s(&self, id: i64) -> Result<Option<i64>, SourceError> {
        self.state.lease_ttl_s(id).await
    }

    async fn auth(&self, known: Option<AuthStatus>) -> Result<Option<AuthContent>, SourceError> {
        self.state.auth(known).await
    }

    async fn is_current(&self) -> bool {
        matches!(tokio::time::timeout(BACKUP_CONFIRM_TIME_MAX, self.raft.read_index()).await, Ok(Ok(())))
    }

    fn predecessors(&self) -> Vec<u64> {
        self.raft.predecessors()
    }
}

impl Member {
    /// How far this member's backup is; `None` if it has none.
    pub fn backup_progress(&self) -> Option<Progress> {
        let backup = self.backup.lock().unwrap_or_else(PoisonError::into_inner);
        backup.as_ref().map(|progress| progress.borrow().clone())
    }
}
