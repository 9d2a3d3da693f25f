//! Keeps one copy in the bucket as its folder is, round by round.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use keelstone_backup::{
    BackupError,
    archive::{Folder, Target},
    throttle,
};
use tokio::time::Instant;

use crate::{
    KeyError, OffsiteError, Remote,
    constants::{AUDIT_INTERVAL, TURN},
    key::SEAL_BYTES,
    manifest::Manifest,
    remote::{MANIFEST, dir_of},
    scan::{Scanner, Upload},
};

/// The writer of a copy. A round may fail or be dropped anywhere; the next one goes on from there.
pub(crate) struct Uploader {
    remote: Remote,
    folder: Folder,
    dir: String,
    keep: usize,
    /// The files whose pieces are all in the bucket.
    manifest: Manifest,
    /// The manifest that the bucket is known to have.
    published: Option<Manifest>,
    uploads: BTreeMap<String, Upload>,
    next_audit: Instant,
    /// Objects that nothing needed at the last audit.
    unneeded: BTreeSet<String>,
    /// Objects that nothing needed at the last two.
    garbage: BTreeSet<String>,
    /// The newest revision that the bucket restores.
    pub revision: i64,
    pub uploaded_bytes: u64,
}

/// How a round ended.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Round {
    /// The folder has no backup of this cluster yet.
    Waiting,
    /// More is to be uploaded at once.
    Behind,
    /// The bucket has all that the folder had when the round began.
    Complete,
}

impl Uploader {
    /// Goes on with the copy in `dir`, or begins it.
    pub async fn open(
        remote: &Remote,
        folder: Folder,
        dir: &str,
        cluster_id: u64,
        keep: usize,
    ) -> Result<Self, OffsiteError> {
        let published = match remote.manifest(dir).await {
            Ok(manifest) => Some(manifest),
            // Some servers make a bucket at its first object, and the others say what is wrong then.
            Err(OffsiteError::Missing(_) | OffsiteError::NoBucket(_)) => None,
            // The place depends on the key, so a wrong key is damage too.
            Err(error @ OffsiteError::Sealed { cause: KeyError::Damaged | KeyError::WrongKey, .. }) => {
                tracing::warn!(%error, "the backup in the bucket is damaged and is uploaded again");
                None
            }
            Err(error) => return Err(error),
        };
        Ok(Self {
            manifest: published.clone().unwrap_or_else(|| Manifest::new(cluster_id, remote.env.unix_time_ms())),
            revision: published.as_ref().map_or(0, latest),
            published,
            remote: remote.clone(),
            folder,
            dir: dir.to_owned(),
            keep,
            uploads: BTreeMap::new(),
            next_audit: remote.env.now(),
            unneeded: BTreeSet::new(),
            garbage: BTreeSet::new(),
            uploaded_bytes: 0,
        })
    }

    pub async fn round(&mut self) -> Result<Round, OffsiteError> {
        let was_busy = self.uploads.values().any(|upload| upload.file.content.kind() != "full");
        let scanner = Scanner {
            env: self.remote.env.clone(),
            folder: self.folder.clone(),
            cluster_id: self.manifest.cluster_id,
            known: self.manifest.files.clone(),
            busy: self.uploads.keys().cloned().collect(),
        };
        let Some(scan) = self.remote.env.offload(move || scanner.scan()).await? else { return Ok(Round::Waiting) };
        if !scan.predecessors.is_empty() {
            self.manifest.predecessors = scan.predecessors;
        }
        self.uploads.retain(|name, _| scan.names.contains(name));
        self.uploads.extend(scan.uploads.into_iter().map(|upload| (upload.file.content.name(), upload)));
        for kind in ["key", "log", "full"] {
            self.upload(kind).await?;
        }
        self.manifest.prune(self.keep, |name| scan.names.contains(name));
        if self.manifest.fulls().next().is_some() {
            self.publish().await?;
            self.audit().await?;
            self.delete_garbage().await?;
        }
        match scan.fault {
            Some(fault) => Err(fault.into()),
            // A file that was on its way may have grown since.
            None if was_busy || !self.uploads.is_empty() => Ok(Round::Behind),
            None if self.manifest.fulls().next().is_none() => Ok(Round::Waiting),
            None if self.published.as_ref() == Some(&self.manifest) => Ok(Round::Complete),
            None => Ok(Round::Behind),
        }
    }

    /// Has the file with this lost or damaged object uploaded again.
    pub fn replace(&mut self, object: &str) {
        if let Some(name) = self.manifest.forget(object) {
            tracing::warn!(object, "an object of the backup is lost or damaged; its file is uploaded again");
            self.uploads.remove(&name);
        } else if object.ends_with(MANIFEST) {
            self.published = None;
        }
    }

    /// Uploads files of one kind for a turn, the newest first: they are what a restore needs.
    async fn upload(&mut self, kind: &str) -> Result<(), OffsiteError> {
        let end = self.remote.env.now() + TURN;
        while let Some(upload) = self.uploads.values_mut().rfind(|upload| upload.file.content.kind() == kind) {
            let Some((name, range)) = upload.file.pieces().nth(upload.done) else {
                let (name, file) = (upload.file.content.name(), upload.file.clone());
                self.uploads.remove(&name);
                self.manifest.files.insert(name, file);
                continue;
            };
            if self.remote.env.now() > end {
                break;
            }
            let (source, begun, bytes) = (Arc::clone(&upload.source), self.remote.env.now(), range.end - range.start);
            let read = move || {
                let mut plain = vec![0; usize::try_from(bytes).unwrap_or(0)];
                source.read_exact_at(&mut plain, range.start).map(|()| plain)
            };
            let plain = match self.remote.env.offload(read).await {
                Ok(plain) => plain,
                Err(cause) => {
                    let name = upload.file.content.name();
                    self.uploads.remove(&name);
                    return Err(BackupError::at(self.folder.dir().join(name))(cause).into());
                }
            };
            // An earlier process may have left an object of this name.
            self.garbage.remove(&name);
            self.uploaded_bytes += self.remote.write(&self.dir, &name, plain).await?;
            upload.done += 1;
            if kind == "full" {
                throttle(begun, bytes).await;
            }
        }
        Ok(())
    }

    async fn publish(&mut self) -> Result<(), OffsiteError> {
        if self.published.as_ref() != Some(&self.manifest) {
            // A write without an answer may have arrived.
            self.published = None;
            let text = serde_json::to_vec(&self.manifest).map_err(OffsiteError::refused)?;
            self.uploaded_bytes += self.remote.write(&self.dir, MANIFEST, text).await?;
            (self.published, self.revision) = (Some(self.manifest.clone()), latest(&self.manifest));
        }
        Ok(())
    }

    /// Compares the bucket's objects with the manifest that was just published.
    async fn audit(&mut self) -> Result<(), OffsiteError> {
        if self.remote.env.now() < self.next_audit {
            return Ok(());
        }
        let prefix = format!("{}/", self.dir);
        let objects = match self.remote.bucket.list(&prefix).await {
            Err(OffsiteError::NoBucket(_)) => Vec::new(),
            listed => listed?,
        };
        self.next_audit = self.remote.env.now() + AUDIT_INTERVAL;
        let ours = objects.iter().filter(|object| dir_of(&object.key) == Some(&self.dir));
        let mut listed: BTreeMap<_, _> =
            ours.map(|object| (object.key[prefix.len()..].to_owned(), object.bytes)).collect();
        let mut lost = Vec::from_iter(listed.remove(MANIFEST).is_none().then(|| MANIFEST.to_owned()));
        for (name, range) in self.manifest.files.values().flat_map(|file| file.pieces()) {
            if listed.remove(&name) != Some(range.end - range.start + SEAL_BYTES as u64) {
                lost.push(name);
            }
        }
        for (name, _) in self.uploads.values().flat_map(|upload| upload.file.pieces()) {
            listed.remove(&name);
        }
        let unneeded: BTreeSet<String> = listed.into_keys().collect();
        self.garbage = &unneeded & &self.unneeded;
        self.unneeded = unneeded;
        lost.iter().for_each(|name| self.replace(&format!("{prefix}{name}")));
        self.revision = latest(&self.manifest);
        Ok(())
    }

    async fn delete_garbage(&mut self) -> Result<(), OffsiteError> {
        let end = self.remote.env.now() + TURN;
        while self.remote.env.now() <= end {
            let Some(name) = self.garbage.pop_first() else { break };
            self.remote.bucket.delete(&format!("{}/{name}", self.dir)).await?;
        }
        Ok(())
    }
}

fn latest(manifest: &Manifest) -> i64 {
    manifest.reach(Target::Latest).map_or(0, |reach| reach.revision)
}
