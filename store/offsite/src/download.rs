//! From a bucket back into a backup folder.

use std::path::{Path, PathBuf};

use keelstone_backup::{
    archive::{Folder, Target},
    write_in_steps, BackupError,
};
use keelstone_env::OpenMode;

use crate::{
    choice::{choose, key_sources, NoChoice},
    constants::{DOWNLOAD_TRIES, SAME_MOMENT_MS},
    manifest::{Content, File, Manifest},
    scan::KEYS,
    OffsiteError, Remote, RemoteBackup,
};

/// Takes lines of progress, for people.
type Tell<'a> = &'a (dyn Fn(&str) + Sync);

impl Remote {
    /// Fills the new folder `into` with the newest keys and with what a restore to `target` needs, from the copy that gets
    /// closest to it. Goes around damaged files if that loses next to nothing. After an error `into` does not exist.
    pub async fn download(&self, target: Target, into: &Path, tell: Tell<'_>) -> Result<(), OffsiteError> {
        if self.env.disk().exists(into) {
            return Err(OffsiteError::refused(format!("{} is there already: remove it first", into.display())));
        }
        let found = self.find().await?;
        found.unreadable.iter().for_each(|error| tell(&format!("warning: a backup is passed over: {error}")));
        let (all, mut backups) = (found.backups.clone(), found.backups);
        let (mut best, wanted) = choose(&backups, target).map_err(|why| self.no_choice(&why, &backups))?;
        let cluster_id = backups[best].cluster_id();
        loop {
            tell(&format!("downloading from {}", self.describe(&backups[best])));
            let files = |manifest: &Manifest| Some(manifest.reach(target)?.files);
            let Err(error) = self.fetch(&backups[best], files, into, tell).await else { break };
            // Each pass forgets a file, so they come to an end.
            if error.lost_object().and_then(|object| backups[best].manifest.forget(object)).is_none() {
                return Err(error);
            }
            backups.retain(|backup| backup.cluster_id() == cluster_id);
            let next = choose(&backups, target).ok();
            let Some((next, _)) = next.filter(|(_, reach)| reach.unix_ms + SAME_MOMENT_MS >= wanted.unix_ms) else {
                let hint = "name another backup by its URL, or an earlier moment";
                return Err(OffsiteError::refused(format!("{error}; {hint}:{}", self.listing(&all))));
            };
            tell(&format!("warning: {error}"));
            best = next;
        }
        let keys = self.fetch_keys(&all, cluster_id, into, tell).await;
        if keys.is_err() {
            self.remove(into).await?;
        }
        keys
    }

    /// Adds the newest keys to `into`, also for an earlier moment: they are the ones that the workers have.
    async fn fetch_keys(
        &self,
        backups: &[RemoteBackup],
        cluster_id: u64,
        into: &Path,
        tell: Tell<'_>,
    ) -> Result<(), OffsiteError> {
        let (incoming, mut damage) = (into.join("incoming"), None);
        for backup in key_sources(backups, cluster_id) {
            match self.fetch(backup, |manifest| Some(manifest.keys().cloned().collect()), &incoming, &|_| {}).await {
                Ok(()) => {
                    tell(&format!("the keys are those of {}", self.describe(backup)));
                    let moved = self.env.disk().rename(&incoming.join(KEYS), &into.join(KEYS));
                    moved.map_err(BackupError::at(&incoming))?;
                    return self.remove(&incoming).await;
                }
                Err(error) if error.lost_object().is_some() => {
                    tell(&format!("warning: {error}"));
                    damage = Some(error);
                }
                Err(error) => return Err(error),
            }
        }
        damage.map_or(Ok(()), Err)
    }

    /// Fills the folder `into`, which is emptied first, with all files of a copy.
    pub async fn download_all(&self, backup: &RemoteBackup, into: &Path) -> Result<(), OffsiteError> {
        self.fetch(backup, |manifest| Some(manifest.files.keys().cloned().collect()), into, &|_| {}).await
    }

    /// Fills `into` with the files that `select` names. After an error `into` does not exist.
    pub(crate) async fn fetch(
        &self,
        backup: &RemoteBackup,
        select: impl Fn(&Manifest) -> Option<Vec<String>>,
        into: &Path,
        tell: Tell<'_>,
    ) -> Result<(), OffsiteError> {
        let (mut manifest, mut tries) = (backup.manifest.clone(), 1);
        self.remove(into).await?;
        loop {
            let expired = || OffsiteError::refused(format!("{} no longer holds that moment", self.url_of(backup)));
            let names = select(&manifest).ok_or_else(expired)?;
            let Err(error) = self.fetch_files(&backup.dir, &manifest, names, into, tell).await else { return Ok(()) };
            self.remove(into).await?;
            let (OffsiteError::Missing(object), true) = (&error, tries < DOWNLOAD_TRIES) else { return Err(error) };
            // Its master may still run, and have replaced the piece.
            manifest = self.manifest(&backup.dir).await?;
            if manifest.forget(object).is_some() {
                return Err(error);
            }
            tries += 1;
        }
    }

    async fn fetch_files(
        &self,
        dir: &str,
        manifest: &Manifest,
        names: Vec<String>,
        into: &Path,
        tell: Tell<'_>,
    ) -> Result<(), OffsiteError> {
        // The newest segment comes first and the full backups last: small pieces are soon replaced.
        let files: Vec<&File> =
            manifest.files.iter().rev().filter(|(name, _)| names.contains(name)).map(|f| f.1).collect();
        let (total, mut done) = (files.iter().map(|file| file.bytes()).sum::<u64>(), 0);
        for file in files {
            let (disk, path) = (self.env.disk().clone(), path_of(&Folder::new(&self.env, into), &file.content));
            let made = path.clone();
            let create = move || {
                disk.create_dir_all(made.parent().unwrap_or(&made))?;
                disk.open(&made, OpenMode::CreateNew)
            };
            let mut local = self.env.offload(create).await.map_err(BackupError::at(&path))?;
            for (name, range) in file.pieces() {
                let (start, bytes) = (range.start, range.end - range.start);
                let plain = self.read(dir, &name, usize::try_from(bytes).unwrap_or(0)).await?;
                let write =
                    move || write_in_steps(&mut *local, &plain, start).and_then(|()| local.sync()).map(|()| local);
                local = self.env.offload(write).await.map_err(BackupError::at(&path))?;
                let tenths_before = done * 10 / total;
                done += bytes;
                if done * 10 / total > tenths_before && (total >> 20 >= 10 || done == total) {
                    tell(&format!("downloaded {} of {} MiB", done.div_ceil(1 << 20), total.div_ceil(1 << 20)));
                }
            }
        }
        Ok(())
    }

    /// Removes a folder, if it is there.
    pub(crate) async fn remove(&self, dir: &Path) -> Result<(), OffsiteError> {
        let (disk, path) = (self.env.disk().clone(), dir.to_owned());
        let remove = move || if disk.exists(&path) { disk.remove_dir_all(&path) } else { Ok(()) };
        Ok(self.env.offload(remove).await.map_err(BackupError::at(dir))?)
    }

    /// The copy that reaches furthest, of the cluster `cluster_id` if one is given.
    pub async fn furthest(&self, cluster_id: Option<u64>) -> Result<RemoteBackup, OffsiteError> {
        let all = self.find().await?.backups;
        let mut backups = all.clone();
        backups.retain(|backup| cluster_id.is_none_or(|id| id == backup.cluster_id()));
        if let (Some(id), true) = (cluster_id, backups.is_empty()) {
            return Err(OffsiteError::refused(format!("no backup is of cluster {id:016x}:{}", self.listing(&all))));
        }
        let (best, _) = choose(&backups, Target::Latest).map_err(|why| self.no_choice(&why, &backups))?;
        Ok(backups.swap_remove(best))
    }

    fn no_choice(&self, why: &NoChoice, backups: &[RemoteBackup]) -> OffsiteError {
        let why = match why {
            NoChoice::NotCovered => "no backup holds that moment",
            NoChoice::Ambiguous => {
                "there are backups of several clusters, and none follows the others; name one by its URL"
            }
        };
        OffsiteError::refused(format!("{why}:{}", self.listing(backups)))
    }

    fn listing(&self, backups: &[RemoteBackup]) -> String {
        backups.iter().map(|backup| "\n  ".to_owned() + &self.describe(backup)).collect()
    }
}

fn path_of(folder: &Folder, content: &Content) -> PathBuf {
    match content {
        Content::Full { revision, unix_ms } => folder.full(*revision, *unix_ms),
        Content::Log(log) if log.sealed => folder.closed_segment(log.first_revision),
        Content::Log(log) => folder.open_segment(log.first_revision),
        Content::Key { name, .. } => folder.dir().join(KEYS).join(Path::new(name).file_name().unwrap_or_default()),
    }
}
