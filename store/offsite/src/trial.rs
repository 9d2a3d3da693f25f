//! The trial restore: a copy is downloaded, restored into a scratch folder, and compared with the store.

use std::{
    future::Future,
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use bytes::Bytes;
use keelstone_backup::{
    BackupError, Contents,
    archive::{self, Folder, Target},
    etcd::{Epoch, ImportPlace},
};
use keelstone_engine::Engine;
use keelstone_etcd_api::{mvccpb::KeyValue, pb};
use keelstone_mvcc::{Applied, Mvcc, MvccOptions};
use keelstone_store_client::EtcdKv;
use ring::digest::{Context, SHA256};

use crate::{
    OffsiteError, Remote, RemoteBackup,
    constants::{DIGEST_CHUNK_BYTES, DIGEST_PAGE_KEYS, TRIAL_SPACE_FACTOR},
    manifest::Manifest,
    scan::KEYS,
};

/// The place of a trial restore.
#[derive(Clone)]
pub struct Scratch {
    /// Removed before and after the trial.
    pub dir: PathBuf,
    /// Makes an empty engine in a folder. Blocks.
    pub engine: fn(&Path) -> Result<Arc<dyn Engine>, String>,
    /// The free space at a path that need not exist, if it is known.
    pub free_bytes: fn(&Path) -> Option<u64>,
}

/// What a real restore needs beyond equal bytes, such as the keys that decrypt them.
#[async_trait]
pub trait TrialCheck: Send + Sync + 'static {
    /// `keys_dir` has the files of the copy's `keys/`, and is missing if there are none.
    ///
    /// # Errors
    /// Says what a real restore would lack.
    async fn check(&self, contents: &Contents, keys_dir: &Path) -> Result<(), String>;
}

/// All keys of one revision, with their values, revisions, versions and leases, as a hash.
#[derive(Clone)]
pub struct Digest {
    pub keys: u64,
    hash: Context,
}

impl Digest {
    fn new() -> Self {
        Self { keys: 0, hash: Context::new(&SHA256) }
    }

    fn add(&mut self, kv: &KeyValue) {
        self.keys += 1;
        for number in [kv.create_revision, kv.mod_revision, kv.version, kv.lease] {
            self.hash.update(&number.to_be_bytes());
        }
        for bytes in [&kv.key, &kv.value] {
            self.hash.update(&bytes.len().to_be_bytes());
            self.hash.update(bytes);
        }
    }

    /// Of a state in this process. Blocks.
    pub(crate) fn of_state(mvcc: &Mvcc, revision: i64) -> Result<Self, OffsiteError> {
        let mut digest = Self::new();
        let mut chunks = mvcc.range_chunks(all_keys(revision)).map_err(unread)?;
        while let Some(chunk) = chunks.next_chunk(DIGEST_CHUNK_BYTES).map_err(unread)? {
            chunk.kvs.iter().for_each(|kv| digest.add(kv));
        }
        Ok(digest)
    }

    /// Of a running store.
    pub async fn of_store(store: &dyn EtcdKv, revision: i64) -> Result<Self, OffsiteError> {
        let (mut digest, mut request) =
            (Self::new(), pb::RangeRequest { limit: DIGEST_PAGE_KEYS, ..all_keys(revision) });
        loop {
            let page = store.range(request.clone()).await.map_err(unread)?;
            page.kvs.iter().for_each(|kv| digest.add(kv));
            match page.kvs.last().filter(|_| page.more) {
                Some(last) => request.key = [&last.key[..], b"\0"].concat().into(),
                None => return Ok(digest),
            }
        }
    }
}

fn all_keys(revision: i64) -> pb::RangeRequest {
    let zero = Bytes::from_static(b"\0");
    pb::RangeRequest { key: zero.clone(), range_end: zero, revision, ..Default::default() }
}

fn unread(error: impl std::fmt::Display) -> OffsiteError {
    OffsiteError::refused(format!("the keys at the backup's revision cannot be read for the comparison: {error}"))
}

impl Remote {
    /// Restores the newest revision of a copy, and returns how many keys it has. `expected` is the store's digest at
    /// that revision, if there is a store; it is read meanwhile, before the store compacts the revision.
    pub async fn try_restore(
        &self,
        backup: &RemoteBackup,
        scratch: &Scratch,
        expected: impl Future<Output = Result<Option<Digest>, OffsiteError>>,
    ) -> Result<u64, OffsiteError> {
        self.remove(&scratch.dir).await?;
        let (restored, expected) = tokio::join!(self.restore(backup, scratch), expected);
        self.remove(&scratch.dir).await?;
        let restored = restored?;
        let Some(expected) = expected? else { return Ok(restored.keys) };
        if restored.hash.finish().as_ref() == expected.hash.finish().as_ref() {
            return Ok(restored.keys);
        }
        let (url, revision, found, expected) = (self.url_of(backup), backup.latest().0, restored.keys, expected.keys);
        Err(OffsiteError::refused(format!(
            "{url} restores {found} keys at revision {revision} that differ from the store's {expected}: check the \
             backup directory and the member with `keelstone store verify`"
        )))
    }

    async fn restore(&self, backup: &RemoteBackup, scratch: &Scratch) -> Result<Digest, OffsiteError> {
        let target = Target::Revision(backup.latest().0);
        let files = |manifest: &Manifest| {
            Some(Vec::from_iter(manifest.reach(target)?.files.into_iter().chain(manifest.keys().cloned())))
        };
        let bytes: u64 = files(&backup.manifest).iter().flatten().map(|name| backup.manifest.files[name].bytes()).sum();
        let needed = bytes * TRIAL_SPACE_FACTOR;
        if let Some(free) = (scratch.free_bytes)(&scratch.dir).filter(|free| *free < needed) {
            let (dir, needed, free) = (scratch.dir.display(), needed.div_ceil(1 << 20), free >> 20);
            return Err(OffsiteError::refused(format!("a trial restore needs {needed} MiB in {dir}; {free} are free")));
        }
        let (folder, scratch) = (Folder::new(&self.env, scratch.dir.join("backup")), scratch.clone());
        self.fetch(backup, files, folder.dir(), &|_| {}).await?;
        let keys_dir = folder.dir().join(KEYS);
        let restore = move || {
            let plan = archive::plan(&folder, target)?;
            let engine = (scratch.engine)(&scratch.dir.join("engine")).map_err(OffsiteError::Refused)?;
            let mvcc = Mvcc::open(engine, MvccOptions::default()).map_err(BackupError::from)?;
            let applied = Applied { index: 1, log_id: Bytes::from_static(b"trial"), membership: Bytes::new() };
            let revision = archive::restore(&folder, &plan, &mvcc, ImportPlace { applied, epoch: Epoch::default() })?;
            Digest::of_state(&mvcc, revision).map(|digest| (digest, mvcc))
        };
        let (digest, mvcc) = self.env.offload(restore).await?;
        let contents = Contents::new(&self.env, Arc::new(mvcc));
        let checked = match &self.trial_check {
            Some(check) => check.check(&contents, &keys_dir).await,
            None => Ok(()),
        };
        // Closing an engine blocks.
        self.env.offload(move || drop(contents)).await;
        let unusable = |why| OffsiteError::refused(format!("{} would be unusable: {why}", self.url_of(backup)));
        checked.map(|()| digest).map_err(unusable)
    }
}
