//! The copy that a member keeps of a state that differs from the majority's, before a repair replaces it. If the majority
//! has lost acknowledged writes, this is their only copy.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use keelstone_backup::{
    BackupError,
    archive::MvccSource,
    etcd::{About, save},
};
use keelstone_env::Env;
use keelstone_mvcc::Mvcc;
use keelstone_raft::StateKeeper;

use crate::constants::CLUSTER_VERSION_OF_SNAPSHOTS;

/// Saves the state of `mvcc` as a snapshot file in `data_dir`, each time that it is called.
pub(crate) fn keeper(env: &Env, mvcc: &Arc<Mvcc>, data_dir: &Path) -> StateKeeper {
    let (env, mvcc, data_dir) = (env.clone(), Arc::clone(mvcc), data_dir.to_owned());
    Arc::new(move || Box::pin(keep(env.clone(), Arc::clone(&mvcc), data_dir.clone())))
}

async fn keep(env: Env, mvcc: Arc<Mvcc>, data_dir: PathBuf) -> Result<(), String> {
    let path = data_dir.join(format!("replaced-{}-{:016x}.db", mvcc.revision(), mvcc.state_hash().1));
    if env.disk().exists(&path) {
        return Ok(());
    }
    let about = About { cluster_version: CLUSTER_VERSION_OF_SNAPSHOTS.to_owned(), ..About::default() };
    let file = path.display();
    match save(&env, &MvccSource::new(env.clone(), mvcc, 0, about), &path).await {
        Ok(_) => tracing::warn!(
            %file,
            "this member's state differs from the others' and is kept as a snapshot; remove the file once you know that \
             the cluster lacks no write"
        ),
        Err(error @ (BackupError::File { .. } | BackupError::Io(_))) => {
            return Err(format!("the old state has to be saved first: {error}"));
        }
        Err(error) => tracing::error!(%error, "this member's state cannot be read, so no copy of it is kept"),
    }
    Ok(())
}
