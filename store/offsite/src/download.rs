//! From a bucket back into a backup folder.

use std::path::{Path, PathBuf};

use keelstone_backup::{
    BackupError,
    archive::{Folder, Survey, Target},
    write_in_steps,
};
use keelstone_env::{OpenMode, bug::LifecycleBug};

use crate::{
    OffsiteError, Remote, RemoteBackup,
    choice::{NoChoice, choose, key_sources, lineage},
    constants::{DOWNLOAD_TRIES, SAME_MOMENT_MS},
    manifest::{Content, File, Manifest, Reach},
    scan::KEYS,
};

/// Takes lines of progress, for people.
type Tell<'a> = &'a (dyn Fn(&str) + Sync);

/// The directory, in a download, with the keys of the other copies: one numbered directory each, the newest first.
const OTHER_KEYS: &str = "other-keys";

impl Remote {
    /// Fills the new folder `into` with the newest keys and with what a restore to `target` needs, from the copy that gets
    /// closest to it. Goes around damaged files if that loses next to nothing. After an error `into` does not exist.
    pub async fn download(&self, target: Target, into: &Path, tell: Tell<'_>) -> Result<(), OffsiteError> {
        if self.env.disk().exists(into) {
            return Err(OffsiteError::refused(format!("{} already exists: remove it first", into.display())));
        }
        let found = self.find().await?;
        found.unreadable.iter().for_each(|error| tell(&format!("warning: skipping a backup: {error}")));
        let (all, mut backups) = (found.backups.clone(), found.backups);
        let (newest, _) = choose(&backups, target).map_err(|why| self.no_choice(&why, &backups))?;
        let cluster_id = backups[newest].cluster_id();
        backups.retain(|backup| backup.cluster_id() == cluster_id);
        let (mut best, wanted) = self.best(&backups, target, into, tell).await?;
        loop {
            tell(&format!("downloading from {}", self.describe(&backups[best])));
            let files = |manifest: &Manifest| {
                let mut files = manifest.reach(target)?.files;
                if let Target::Time(unix_ms) = target {
                    files.extend(manifest.logs_at(unix_ms).cloned());
                }
                Some(files)
            };
            let Err(error) = self.fetch(&backups[best], files, into, tell).await else { break };
            // Each pass forgets a file, so they come to an end.
            if error.lost_object().and_then(|object| backups[best].manifest.forget(object)).is_none() {
                return Err(error);
            }
            let next = self.best(&backups, target, into, tell).await.ok();
            let Some((next, _)) = next.filter(|(_, reach)| reach.unix_ms + SAME_MOMENT_MS >= wanted.unix_ms) else {
                let hint = "name another backup by its URL, or an earlier moment";
                return Err(OffsiteError::refused(format!("{error}; {hint}:{}", self.listing(&all))));
            };
            tell(&format!("warning: {error}"));
            best = next;
        }
        let (folder, replaced) = (Folder::new(&self.env, into), lineage(&backups[best], &all));
        let completed = async {
            self.env.offload(move || replaced.note(&folder)).await?;
            self.fetch_keys(&all, cluster_id, into, tell).await
        };
        let completed = completed.await;
        if completed.is_err() {
            self.remove(into).await?;
        }
        completed
    }

    /// The best of one cluster's copies, by its position. For a time that is the one with the highest revision then, which
    /// only its log tells: that part is downloaded to `scratch`, and removed again.
    async fn best(
        &self,
        backups: &[RemoteBackup],
        target: Target,
        scratch: &Path,
        tell: Tell<'_>,
    ) -> Result<(usize, Reach), OffsiteError> {
        let unix_ms = match target {
            Target::Time(unix_ms) if !LifecycleBug::LatestCopy.is_planted() => unix_ms,
            _ => return choose(backups, target).map_err(|why| self.no_choice(&why, backups)),
        };
        let (mut found, mut refusals) = (Vec::new(), String::new());
        for (at, backup) in backups.iter().enumerate() {
            match self.reach_at(backup, unix_ms, scratch).await {
                Ok(reach) => found.push((at, reach)),
                // Another copy may hold less.
                Err(error) if error.says_nothing_of_the_copy() => return Err(error),
                Err(error) => {
                    if error.lost_object().is_some() {
                        tell(&format!("warning: {error}"));
                    }
                    refusals += &format!("\n  {}: {error}", self.describe(backup));
                }
            }
        }
        let best = found.into_iter().max_by_key(|(_, reach)| reach.revision);
        best.ok_or_else(|| OffsiteError::refused(format!("no backup holds that moment:{refusals}")))
    }

    /// The revision that a copy restores for a time.
    async fn reach_at(&self, backup: &RemoteBackup, unix_ms: u64, scratch: &Path) -> Result<Reach, OffsiteError> {
        self.fetch(backup, |manifest| Some(manifest.logs_at(unix_ms).cloned().collect()), scratch, &|_| {}).await?;
        let (folder, fulls) = (Folder::new(&self.env, scratch), Vec::from_iter(backup.manifest.telling_fulls()));
        let read = move || folder.create().and_then(|()| Survey::revision_at(&folder, fulls.into_iter(), unix_ms));
        let revision = self.env.offload(read).await;
        self.remove(scratch).await?;
        let revision = revision.map_err(|error| match (&error, backup.manifest.logs_at(unix_ms).count()) {
            // Without a segment the times in the error are those of full backups, and would mislead.
            (BackupError::Refused(_), 0) => OffsiteError::refused("it has nothing of that time"),
            _ => error.into(),
        })?;
        let reach = backup.manifest.reach(Target::Time(unix_ms)).filter(|reach| reach.revision >= revision);
        let reach = reach.ok_or_else(|| OffsiteError::refused("it lacks a part of the log before that time"))?;
        Ok(Reach { revision, unix_ms, ..reach })
    }

    /// Adds the newest keys to `into`, also for an earlier moment: they are the ones that the workers have. The keys of the
    /// other copies go to [`OTHER_KEYS`], because the master that wrote last may have had outdated ones.
    async fn fetch_keys(
        &self,
        backups: &[RemoteBackup],
        cluster_id: u64,
        into: &Path,
        tell: Tell<'_>,
    ) -> Result<(), OffsiteError> {
        let (incoming, disk) = (into.join("incoming"), self.env.disk());
        let (mut fetched, mut damage) = (0, None);
        for backup in key_sources(backups, cluster_id) {
            match self.fetch(backup, |manifest| Some(manifest.keys().cloned().collect()), &incoming, &|_| {}).await {
                Ok(()) => {
                    let place = match fetched {
                        0 => into.join(KEYS),
                        _ => into.join(OTHER_KEYS).join(format!("{fetched:03}")),
                    };
                    let made = disk.create_dir_all(place.parent().unwrap_or(into));
                    made.and_then(|()| disk.rename(&incoming.join(KEYS), &place)).map_err(BackupError::at(&place))?;
                    self.remove(&incoming).await?;
                    if fetched == 0 {
                        tell(&format!("using the keys from {}", self.describe(backup)));
                    }
                    fetched += 1;
                }
                Err(error) if error.lost_object().is_some() => {
                    tell(&format!("warning: {error}"));
                    damage = Some(error);
                }
                Err(error) => return Err(error),
            }
        }
        damage.filter(|_| fetched == 0).map_or(Ok(()), Err)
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
