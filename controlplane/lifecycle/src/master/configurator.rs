//! The task that takes edits from a master's configuration file into the record, and decides when the master restarts.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use keelstone_env::{Disk, Env};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{MasterKeys, upgrade};
use crate::{
    Error, FOLLOW_TIME, Role,
    config::{ClusterConfig, FILE_BYTES_MAX, Section},
    pki::Pki,
    record::{
        Record,
        config::{Edits, Releases},
        store::RecordStore,
    },
};

/// The section as the record last took it from this master's file, among the master's keys.
const SUBMITTED: &str = "config.submitted.json";
/// How often the file is read.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// How often the other masters are asked for their releases during an upgrade.
const RELEASES_INTERVAL: Duration = Duration::from_secs(10);

/// What only the command line knows about the configuration. Both methods may block.
pub trait ConfigReader: Send + Sync + 'static {
    /// The section `cluster` of a file.
    fn parse(&self, file: &[u8]) -> Result<Section, String>;

    /// Whether this master could start, and workers could read their flags, with this configuration.
    fn check(&self, config: &ClusterConfig) -> Result<(), String>;
}

#[derive(Clone)]
#[non_exhaustive]
pub struct ConfigOptions {
    /// The master's configuration file, which may be missing.
    pub file: Option<PathBuf>,
    pub reader: Arc<dyn ConfigReader>,
    /// The cluster's flags with which the master has started.
    pub running: Section,
    /// How long after the last master's upgrade it is finalized automatically.
    pub rollback_window: Duration,
}

impl ConfigOptions {
    pub fn new(file: Option<PathBuf>, reader: Arc<dyn ConfigReader>, running: Section, window: Duration) -> Self {
        Self { file, reader, running, rollback_window: window }
    }
}

impl MasterKeys {
    /// The cluster's flags for a start of this master, whose own file has the section `file`. Edits that are not in the record
    /// yet count too: a master that a wrong value keeps from starting cannot learn the right one from the others.
    pub fn flags_at_start(&self, file: &Section, reader: &dyn ConfigReader) -> Section {
        let (mut edited, edits) = (self.record.clone(), self.record.edits(submitted(&self.pki).as_ref(), file));
        // The running master reports a refusal.
        let counts =
            !edits.is_empty() && edited.configure(&edits, None).is_ok() && reader.check(&edited.config()).is_ok();
        let record = if counts { &edited } else { &self.record };
        record.config().flags_of(Role::Master)
    }
}

fn submitted(pki: &Pki) -> Option<Section> {
    serde_json::from_str(&pki.read(SUBMITTED).ok()?).ok()
}

/// A missing file is an empty one.
fn content(disk: &dyn Disk, file: &Path) -> Result<Vec<u8>, String> {
    match disk.read_at_most(file, FILE_BYTES_MAX) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        read => read.map_err(|error| format!("{}: {error}", file.display())),
    }
}

pub struct Configurator {
    env: Env,
    keys: MasterKeys,
    store: Arc<RecordStore>,
    records: watch::Receiver<Record>,
    options: ConfigOptions,
    notices: watch::Sender<Vec<String>>,
    /// The file's last content, and what it says.
    parsed: Option<(Vec<u8>, Result<Section, String>)>,
    submitted: Option<Section>,
    releases: Option<(Instant, Releases)>,
}

impl Configurator {
    pub(super) fn new(
        keys: MasterKeys,
        store: Arc<RecordStore>,
        records: watch::Receiver<Record>,
        options: ConfigOptions,
    ) -> Self {
        let (env, submitted, notices) = (keys.pki.env().clone(), submitted(&keys.pki), watch::Sender::default());
        Self { env, keys, store, records, options, notices, parsed: None, submitted, releases: None }
    }

    /// The newest record that the master has seen.
    pub fn records(&self) -> watch::Receiver<Record> {
        self.records.clone()
    }

    /// The cluster's flags with which the master runs, for `keelstone status`. A key that only resets a flag has no words, so
    /// each key is named.
    pub fn running(&self) -> Vec<String> {
        self.options.running.iter().map(|(key, words)| format!("{key}: {}", words.join(" "))).collect()
    }

    /// What the administrator should know about the configuration and the upgrade, for `keelstone status`.
    pub fn notices(&self) -> watch::Receiver<Vec<String>> {
        self.notices.subscribe()
    }

    /// Returns when the master should exit, so that it is started again with other flags.
    pub async fn run(mut self) {
        loop {
            let mut notices = Vec::new();
            match self.round(&mut notices).await {
                Ok(true) => return tracing::info!("the cluster's settings have changed: this master restarts"),
                Ok(false) => self.show(notices),
                Err(error) => tracing::debug!(%error, "the cluster's settings were not checked"),
            }
            self.env.next_tick(LOOK_INTERVAL).await;
        }
    }

    /// Whether the master should restart now. An idle round does not ask the store.
    async fn round(&mut self, notices: &mut Vec<String>) -> Result<bool, Error> {
        let name = self.keys.machine.name.clone();
        if self.records.borrow().serial > self.keys.record.serial {
            self.keys.record = self.records.borrow().clone();
        }
        self.follow_upgrade().await?;
        match self.submit().await {
            Err(Error::Refused(why)) => notices.push(format!("the settings of {name} are not applied: {why}")),
            other => other?,
        }
        let releases = self.releases.as_ref().map(|(_, releases)| releases);
        notices.extend(releases.and_then(|all| upgrade::notice(&self.keys.record, all, self.options.rollback_window)));
        let (config, turn) = (self.keys.record.config(), self.keys.record.restarting().map(str::to_owned));
        if config.flags_of(Role::Master) == self.options.running {
            if turn.as_ref() == Some(&name) {
                // Clients must have found this master again before the next one leaves.
                self.store.read().await?;
                sleep(FOLLOW_TIME).await;
                self.update(|record| {
                    record.end_turn(&name);
                    Ok(())
                })
                .await?;
            }
            return Ok(false);
        }
        if let Some(other) = turn.filter(|other| *other != name) {
            notices.push(format!("{other} restarts with changed settings; the other masters wait until it is back"));
            return Ok(false);
        }
        if let Err(why) = self.check(config).await {
            notices.push(format!("{name} cannot restart with the cluster's settings: {why}"));
            return Ok(false);
        }
        let running = self.options.running.clone();
        let is_due = self
            .update(|record| Ok(record.config().flags_of(Role::Master) != running && record.take_turn(&name)))
            .await?;
        if is_due {
            // The start reads the copy, which the task that follows the record may not have written yet.
            let MasterKeys { seal, pki, .. } = &self.keys;
            if seal.read(pki)?.serial < self.keys.record.serial {
                return Ok(false);
            }
        }
        Ok(is_due)
    }

    async fn follow_upgrade(&mut self) -> Result<(), Error> {
        let is_fresh = self.releases.as_ref().is_some_and(|(at, _)| at.elapsed() < RELEASES_INTERVAL);
        if is_fresh || self.keys.record.config().is_finalized() {
            return Ok(());
        }
        let (releases, window) = (self.ask_releases().await, self.options.rollback_window);
        self.update(|record| {
            record.note_releases(&releases, window);
            Ok(())
        })
        .await
    }

    async fn ask_releases(&mut self) -> Releases {
        let releases = upgrade::ask(&self.env, &self.keys.record).await;
        self.releases = Some((self.env.now(), releases.clone()));
        releases
    }

    /// Takes the file's edits into the record, or refuses all of them.
    async fn submit(&mut self) -> Result<(), Error> {
        let file = self.read_file().await.map_err(Error::Refused)?;
        if self.submitted.as_ref() == Some(&file) {
            return Ok(());
        }
        let edits: Edits = self.keys.record.edits(self.submitted.as_ref(), &file);
        if !edits.is_empty() {
            // A master may have gone back since it was last asked.
            let is_open = !self.keys.record.config().is_finalized();
            let releases = if is_open { Some(self.ask_releases().await) } else { None };
            let mut trial = self.keys.record.clone();
            trial.configure(&edits, releases.as_ref())?;
            self.check(trial.config()).await.map_err(Error::Refused)?;
            self.update(|record| record.configure(&edits, releases.as_ref())).await?;
            tracing::info!(keys = ?edits.keys(), "the cluster has taken this master's changed settings");
        }
        self.keys.pki.write(SUBMITTED, &serde_json::to_string_pretty(&file).map_err(Error::of)?)?;
        self.submitted = Some(file);
        Ok(())
    }

    /// An editor may remove or empty the file for a moment, so a change counts only once it has been read twice.
    async fn read_file(&mut self) -> Result<Section, String> {
        loop {
            let (disk, file) = (Arc::clone(self.env.disk()), self.options.file.clone());
            let read = move || file.map_or(Ok(Vec::new()), |file| content(&*disk, &file));
            let (bytes, reader) = (self.env.offload_short(read).await?, Arc::clone(&self.options.reader));
            if let Some((_, parsed)) = self.parsed.as_ref().filter(|(known, _)| *known == bytes) {
                return parsed.clone();
            }
            let parse = move || {
                let parsed = reader.parse(&bytes);
                (bytes, parsed)
            };
            self.parsed = Some(self.env.offload(parse).await);
            sleep(LOOK_INTERVAL / 4).await;
        }
    }

    async fn check(&self, config: ClusterConfig) -> Result<(), String> {
        let reader = Arc::clone(&self.options.reader);
        self.env.offload(move || reader.check(&config)).await
    }

    async fn update<T>(&mut self, change: impl FnMut(&mut Record) -> Result<T, Error>) -> Result<T, Error> {
        let updated = self.store.update(change).await?;
        self.keys.record = updated.record;
        Ok(updated.result)
    }

    fn show(&self, notices: Vec<String>) {
        let shown = self.notices.send_replace(notices.clone());
        notices.iter().filter(|notice| !shown.contains(notice)).for_each(|notice| tracing::info!("{notice}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_may_be_missing_but_not_too_large() {
        let (env, dir) = (Env::os(), tempfile::tempdir().unwrap());
        let (disk, file) = (&**env.disk(), dir.path().join("config.yaml"));
        let length = || content(disk, &file).map(|bytes| bytes.len());
        assert_eq!(length(), Ok(0));
        disk.write_atomically(&file, &vec![b'#'; FILE_BYTES_MAX]).unwrap();
        assert_eq!(length(), Ok(FILE_BYTES_MAX));
        disk.write_atomically(&file, &vec![b'#'; FILE_BYTES_MAX + 1]).unwrap();
        assert!(length().unwrap_err().ends_with("config.yaml: it is larger than 1048576 bytes"));
    }
}
