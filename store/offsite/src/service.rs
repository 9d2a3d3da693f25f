//! A master's work on its off-site backup: uploads, trial restores, and the expiry of departed masters' copies.

use std::{
    future::Future,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use keelstone_backup::{
    BackupError,
    archive::{Folder, RecorderOptions},
};
use keelstone_env::Backoff;
use keelstone_metrics::Scrape;
use keelstone_mvcc::Mvcc;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::{
    Digest, OffsiteError, Remote, RemoteBackup, Scratch,
    constants::{COMPLAINT_INTERVAL, DEPARTED_KEPT_MIN, EXPIRY_INTERVAL, TRIAL_RETRY_PAUSE, TRIAL_RETRY_PAUSE_MIN},
    upload::{Round, Uploader},
};

/// The settings of a master's off-site backup.
pub struct OffsiteOptions {
    /// The master's name, by which people find its copy.
    pub name: String,
    pub cluster_id: u64,
    /// The folder that is copied, and its retention.
    pub backup: RecorderOptions,
    pub upload_interval: Duration,
    /// Time between trial restores; zero: none.
    pub trial_interval: Duration,
    pub scratch: Scratch,
}

/// How far the off-site backup is. Times are in milliseconds since 1970; 0 is never.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// The newest revision that the bucket restores.
    pub revision: i64,
    /// When the bucket last had all that the folder had.
    pub complete_unix_ms: u64,
    pub uploaded_bytes: u64,
    /// Why the last upload failed.
    pub error: Option<String>,
    /// When a trial restore last succeeded.
    pub trial_unix_ms: u64,
    /// Why the last trial restore failed.
    pub trial_error: Option<String>,
}

/// The file `offsite.json` of a backup folder.
#[derive(Clone, Serialize, Deserialize)]
struct Record {
    /// Random, so that a new master with an old name and an empty folder gets a copy of its own.
    id: u64,
    /// The URL of the copy that last passed a trial restore, and when it did.
    trial: Option<(String, u64)>,
}

/// A master's off-site backup.
pub struct Offsite {
    remote: Remote,
    /// The state that trial restores are compared with.
    mvcc: Arc<Mvcc>,
    options: OffsiteOptions,
    masters: Box<dyn Fn() -> Vec<String> + Send + Sync>,
    status: Mutex<Status>,
    /// An object that a trial restore found lost or damaged, until the uploads take note.
    lost: Mutex<Option<String>>,
}

impl Offsite {
    pub fn new(remote: Remote, mvcc: Arc<Mvcc>, options: OffsiteOptions) -> Self {
        Self { remote, mvcc, options, masters: Box::new(Vec::new), status: Mutex::default(), lost: Mutex::default() }
    }

    /// The same backup, which never deletes the copies of the masters that `names` returns at that time.
    #[must_use]
    pub fn with_masters(self, names: impl Fn() -> Vec<String> + Send + Sync + 'static) -> Self {
        Self { masters: Box::new(names), ..self }
    }

    pub fn status(&self) -> Status {
        lock(&self.status).clone()
    }

    /// The status in Prometheus' text form.
    pub fn metrics(&self) -> String {
        let (mut scrape, status) = (Scrape::default(), self.status());
        scrape.gauge("keelstone_backup_s3_revision", "The newest revision in the bucket.").value(status.revision);
        let help = "When the bucket was last up to date with the backup directory.";
        scrape.gauge("keelstone_backup_s3_complete_unix_seconds", help).value(status.complete_unix_ms / 1000);
        scrape.gauge("keelstone_backup_s3_failing", "Whether the last upload failed.").value(status.error.is_some());
        scrape.counter("keelstone_backup_s3_uploaded_bytes_total", "Bytes uploaded.").value(status.uploaded_bytes);
        let help = "When a trial restore from the bucket last succeeded.";
        scrape.gauge("keelstone_backup_trial_success_unix_seconds", help).value(status.trial_unix_ms / 1000);
        let help = "Whether the last trial restore failed.";
        scrape.gauge("keelstone_backup_trial_failing", help).value(status.trial_error.is_some());
        scrape.finish()
    }

    /// Runs through all failures until `stop` resolves, and then uploads once more.
    pub async fn run(&self, stop: impl Future<Output = ()>) {
        let mut uploader = None;
        let work = async {
            let mut complained = None;
            let record = loop {
                match self.record().await {
                    Ok(record) => break record,
                    Err(error) => self.note(Some(&error), &mut complained),
                }
                sleep(self.options.upload_interval).await;
            };
            let dir = self.remote.dir_for(self.options.cluster_id, &self.options.name, record.id);
            let url = self.remote.url(&dir);
            tracing::info!(url, "the backup is copied to the bucket");
            lock(&self.status).trial_unix_ms = record.trial.filter(|(tried, _)| *tried == url).map_or(0, |(_, at)| at);
            tokio::join!(self.upload(&dir, &mut uploader), self.try_regularly(&dir, record.id), self.expire(&dir));
        };
        tokio::select! {
            biased;
            () = stop => {}
            () = work => {}
        }
        let Some(uploader) = &mut uploader else { return };
        // The first round may only finish what the stop interrupted.
        for _ in 0..2 {
            if let Err(error) = uploader.round().await {
                return tracing::warn!(%error, "the last changes before the stop did not reach the bucket");
            }
        }
    }

    async fn upload(&self, dir: &str, uploader: &mut Option<Uploader>) {
        let mut complained = None;
        loop {
            let begun_unix_ms = self.remote.env.unix_time_ms();
            let round = self.round(dir, uploader).await;
            self.note(round.as_ref().err(), &mut complained);
            if let Some(uploader) = uploader {
                let mut status = lock(&self.status);
                (status.revision, status.uploaded_bytes) = (uploader.revision, uploader.uploaded_bytes);
                if matches!(round, Ok(Round::Complete)) {
                    status.complete_unix_ms = begun_unix_ms;
                }
            }
            if !matches!(round, Ok(Round::Behind)) {
                sleep(self.options.upload_interval).await;
            }
        }
    }

    async fn round(&self, dir: &str, uploader: &mut Option<Uploader>) -> Result<Round, OffsiteError> {
        let uploader = match uploader {
            Some(uploader) => uploader,
            None => {
                let OffsiteOptions { cluster_id, backup, .. } = &self.options;
                let folder = Folder::new(&self.remote.env, &backup.dir);
                uploader.insert(Uploader::open(&self.remote, folder, dir, *cluster_id, backup.keep).await?)
            }
        };
        let lost = lock(&self.lost).take();
        if let Some(object) = lost {
            uploader.replace(&object);
        }
        uploader.round().await
    }

    /// Puts the outcome of an upload into the status and the log.
    fn note(&self, error: Option<&OffsiteError>, complained: &mut Option<Instant>) {
        let now = self.remote.env.now();
        match error {
            Some(error) if complained.is_none_or(|at| now >= at + COMPLAINT_INTERVAL) => {
                tracing::warn!(%error, "the upload of the backup failed; it will be tried again");
                *complained = Some(now);
            }
            None if complained.take().is_some() => tracing::info!("the upload of the backup works again"),
            _ => {}
        }
        lock(&self.status).error = error.map(ToString::to_string);
    }

    async fn try_regularly(&self, dir: &str, id: u64) {
        let interval = self.options.trial_interval;
        // A process that ended during a trial has left it.
        if let Err(error) = self.remote.remove(&self.options.scratch.dir).await {
            tracing::warn!(%error, "an earlier trial restore cannot be removed");
        }
        if interval.is_zero() {
            return;
        }
        let last_unix_ms = self.status().trial_unix_ms;
        let age = Duration::from_millis(self.remote.env.unix_time_ms().saturating_sub(last_unix_ms));
        let mut pause = if last_unix_ms == 0 { Duration::ZERO } else { interval.saturating_sub(age) };
        let mut backoff = Backoff::new(TRIAL_RETRY_PAUSE_MIN, TRIAL_RETRY_PAUSE);
        loop {
            sleep(pause).await;
            self.until_complete().await;
            let tried = self.try_once(dir, id).await;
            lock(&self.status).trial_error = tried.as_ref().err().map(ToString::to_string);
            pause = match tried {
                Ok(()) => {
                    backoff.reset();
                    interval
                }
                Err(error) => {
                    tracing::error!(%error, "the trial restore from the bucket failed; it will be tried again");
                    *lock(&self.lost) = error.lost_object().map(str::to_owned);
                    backoff.advance().min(interval)
                }
            };
        }
    }

    /// Waits until the bucket is up to date, so that the store still has its revision.
    async fn until_complete(&self) {
        let before = self.status().complete_unix_ms;
        while self.status().complete_unix_ms == before {
            sleep(self.options.upload_interval).await;
        }
    }

    async fn try_once(&self, dir: &str, id: u64) -> Result<(), OffsiteError> {
        let begun = self.remote.env.now();
        let backup =
            RemoteBackup { dir: dir.to_owned(), manifest: self.remote.manifest(dir).await?, modified_unix_ms: 0 };
        let (mvcc, (revision, _)) = (Arc::clone(&self.mvcc), backup.latest());
        let expected = self.remote.env.offload(move || Digest::of_state(&mvcc, revision).map(Some));
        let keys = self.remote.try_restore(&backup, &self.options.scratch, expected).await?;
        let took = self.remote.env.now() - begun;
        tracing::info!(revision, keys, ?took, "the trial restore from the bucket equals the store");
        let unix_ms = self.remote.env.unix_time_ms();
        self.write_record(&Record { id, trial: Some((self.remote.url(dir), unix_ms)) }).await?;
        lock(&self.status).trial_unix_ms = unix_ms;
        Ok(())
    }

    /// Others' copies go only while this master's own is known to be good.
    async fn expire(&self, dir: &str) {
        let RecorderOptions { keep, full_interval, .. } = self.options.backup;
        let retention = full_interval.saturating_mul(keep.try_into().unwrap_or(u32::MAX)).max(DEPARTED_KEPT_MIN);
        loop {
            sleep(EXPIRY_INTERVAL).await;
            self.until_complete().await;
            let status = self.status();
            if status.trial_error.is_none() && (status.trial_unix_ms > 0 || self.options.trial_interval.is_zero()) {
                let since =
                    self.remote.env.unix_time_ms().saturating_sub(retention.as_millis().try_into().unwrap_or(u64::MAX));
                let stem = |name: &String| self.remote.stem_for(self.options.cluster_id, name);
                let stems = Vec::from_iter((self.masters)().iter().map(stem));
                if let Err(error) = self.remote.expire(dir, &stems, since).await {
                    tracing::warn!(%error, "expired backups could not be deleted from the bucket");
                }
            }
        }
    }

    fn record_path(&self) -> PathBuf {
        self.options.backup.dir.join("offsite.json")
    }

    /// The folder's record; a new one if it has none.
    async fn record(&self) -> Result<Record, OffsiteError> {
        let (disk, path) = (self.remote.env.disk().clone(), self.record_path());
        let read = move || if disk.exists(&path) { disk.read(&path) } else { Ok(Vec::new()) };
        let text = self.remote.env.offload(read).await.map_err(BackupError::at(self.record_path()))?;
        if let Ok(record) = serde_json::from_slice(&text) {
            return Ok(record);
        }
        let record = Record { id: self.remote.env.random().next_u64(), trial: None };
        self.write_record(&record).await.map(|()| record)
    }

    async fn write_record(&self, record: &Record) -> Result<(), OffsiteError> {
        let (disk, dir, path) = (self.remote.env.disk().clone(), self.options.backup.dir.clone(), self.record_path());
        let text = serde_json::to_vec(record).map_err(OffsiteError::refused)?;
        let write = move || disk.create_dir_durably(&dir).and_then(|()| disk.write_atomically(&path, &text));
        Ok(self.remote.env.offload(write).await.map_err(BackupError::at(self.record_path()))?)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
