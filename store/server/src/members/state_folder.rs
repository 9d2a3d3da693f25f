use std::path::{Path, PathBuf};

use keelstone_engine::EngineError;
use keelstone_env::{
    Env,
    fault::{self, Sight},
};
use keelstone_mvcc::MvccError;
use keelstone_raft::{DamageNote, DataOwner, RaftError, lock_data_dir};

use crate::{StoreConfig, StoreError};

/// The directory of the log and the file `member`: a master has them in `store`; a member of the store alone, and a restore
/// without `--for-server`, in `data_dir` itself.
pub fn log_dir(env: &Env, data_dir: &Path) -> PathBuf {
    let of_master = data_dir.join("store");
    match env.disk().exists(&data_dir.join("wal")) && !env.disk().exists(&of_master.join("wal")) {
        true => data_dir.to_owned(),
        false => of_master,
    }
}

/// The folder of a member's database, and what becomes of it when it is damaged: it is set aside as `<name>.damaged` and
/// a new one begun, which takes another member's state when the member starts. A member that is alone keeps what it has.
///
/// The steps can be repeated: a power cut between any two leaves a note of the damage, or a database that lacks what the
/// log has no more.
pub struct StateFolder {
    env: Env,
    dir: PathBuf,
    /// Where the log lies.
    data_dir: PathBuf,
    first_members: usize,
}

impl StateFolder {
    /// `dir` is the database's folder of the member that `config` describes.
    pub fn new(env: Env, dir: impl Into<PathBuf>, config: &StoreConfig) -> Self {
        let (data_dir, first_members) = (config.data_dir.clone(), config.initial_cluster.len());
        Self { env, dir: dir.into(), data_dir, first_members }
    }

    /// Opens the database by `open`; a new one if it is damaged and there are other members.
    ///
    /// # Errors
    /// The error of `open`; `Raft` if the folder is in use or the disk fails.
    pub async fn open<E>(&self, open: impl Fn(&Path) -> Result<E, EngineError>) -> Result<E, StoreError> {
        let note = DamageNote::new(&self.env, &self.data_dir);
        let damage = match note.read().map_err(RaftError::from)? {
            Some(noted) => noted,
            None => match open(&self.dir) {
                Err(EngineError::Corrupt(found)) => found,
                opened => return Ok(opened.map_err(MvccError::from)?),
            },
        };
        if !self.has_others()? {
            tracing::error!(damage, "the database is damaged, and there is no other member to copy the state from");
            return Ok(open(&self.dir).map_err(MvccError::from)?);
        }
        tracing::error!(damage, "the database is damaged: moving it aside and creating a new one");
        fault::sight(Sight::DatabaseBegunAnew);
        note.write(&damage).map_err(RaftError::from)?;
        self.set_aside().await?;
        note.remove().map_err(RaftError::from)?;
        Ok(open(&self.dir).map_err(MvccError::from)?)
    }

    fn has_others(&self) -> Result<bool, StoreError> {
        let owner = DataOwner::read(&self.env, &self.data_dir)?;
        let others = owner.as_ref().and_then(DataOwner::others);
        Ok(owner.is_some() && others.map_or(self.first_members > 1, |others| !others.is_empty()))
    }

    fn aside(&self) -> PathBuf {
        self.dir.with_extension("damaged")
    }

    async fn set_aside(&self) -> Result<(), StoreError> {
        let _lock = lock_data_dir(&self.env, &self.data_dir).await?;
        let disk = self.env.disk();
        let moved = match (disk.exists(&self.dir), disk.exists(&self.aside())) {
            (false, _) => Ok(()),
            // The one in its place was never whole.
            (true, true) => disk.remove_dir_all(&self.dir),
            (true, false) => disk.rename(&self.dir, &self.aside()),
        };
        let synced = moved.and_then(|()| self.dir.parent().map_or(Ok(()), |parent| disk.sync_dir(parent)));
        Ok(synced.map_err(RaftError::from)?)
    }

    /// Removes a database that was set aside. For when the member has started: its new one is whole then.
    pub async fn discard_damaged(&self) {
        let (env, aside) = (self.env.clone(), self.aside());
        if !env.disk().exists(&aside) {
            return;
        }
        let dir = aside.display().to_string();
        match self.env.offload(move || env.disk().remove_dir_all(&aside)).await {
            Ok(()) => tracing::info!(dir, "the damaged database was removed"),
            Err(error) => tracing::warn!(%error, dir, "the damaged database could not be removed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use keelstone_raft::MemberInfo;

    use super::*;

    /// The folder of a member that has run beside others; its database is damaged.
    fn folder(dir: &Path, others: &[u64]) -> StateFolder {
        let (env, config) = (Env::os(), StoreConfig::new("a", Vec::new(), dir.join("store")));
        env.disk().create_dir_all(&config.data_dir).unwrap();
        env.disk().create_dir_all(&dir.join("engine")).unwrap();
        DataOwner::new(7, 1).write(&env, &config.data_dir).unwrap();
        let members = others.iter().map(|id| (*id, MemberInfo::default())).collect();
        DataOwner::note_members(&env, &config.data_dir, &members).unwrap();
        env.disk().write_atomically(&dir.join("engine").join("damaged"), b"first").unwrap();
        StateFolder::new(env, dir.join("engine"), &config)
    }

    fn open(dir: &Path) -> Result<(), EngineError> {
        match Env::os().disk().exists(&dir.join("damaged")) {
            true => Err(EngineError::Corrupt("a block".into())),
            false => Env::os().disk().create_dir_all(dir).map_err(EngineError::Io),
        }
    }

    #[tokio::test]
    async fn a_damaged_database_is_set_aside_until_the_new_one_is_whole() {
        let dir = tempfile::tempdir().unwrap();
        let (folder, disk) = (folder(dir.path(), &[1, 2]), Env::os());
        folder.open(open).await.unwrap();
        let aside = dir.path().join("engine.damaged").join("damaged");
        assert_eq!(disk.disk().read(&aside).unwrap(), b"first");
        // The new one is damaged before it is whole: the first one stays.
        DamageNote::new(&disk, &folder.data_dir).write("again").unwrap();
        disk.disk().write_atomically(&dir.path().join("engine").join("other"), b"second").unwrap();
        folder.open(open).await.unwrap();
        assert!(!disk.disk().exists(&dir.path().join("engine").join("other")));
        assert_eq!(disk.disk().read(&aside).unwrap(), b"first");
        assert_eq!(DamageNote::new(&disk, &folder.data_dir).read().unwrap(), None);
        folder.discard_damaged().await;
        assert!(!disk.disk().exists(&dir.path().join("engine.damaged")));
        folder.open(open).await.unwrap();
        assert!(!disk.disk().exists(&dir.path().join("engine.damaged")));
    }

    #[tokio::test]
    async fn a_member_that_is_alone_keeps_its_damaged_database() {
        let dir = tempfile::tempdir().unwrap();
        let folder = folder(dir.path(), &[1]);
        let refused = folder.open(open).await.unwrap_err();
        assert!(refused.to_string().contains("a block"), "{refused}");
        assert!(Env::os().disk().exists(&dir.path().join("engine").join("damaged")));
    }
}
