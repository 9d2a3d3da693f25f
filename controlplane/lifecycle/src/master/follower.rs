//! The task that follows the record.

use std::{sync::Arc, time::Duration};

use keelstone_env::Env;
use tokio::{sync::watch, time::sleep};

use super::MasterKeys;
use crate::{
    Error, FAILURES_PER_WARNING, FOLLOW_TIME, RETRY_PAUSE,
    pki::Pki,
    record::{Record, store::RecordStore},
};

/// How often the wall clock is read while nothing else happens. After a jump the master's certificates may be invalid.
const CLOCK_CHECK_PERIOD: Duration = Duration::from_secs(5);

pub(super) struct Follower {
    pub env: Env,
    pub keys: MasterKeys,
    pub store: Arc<RecordStore>,
    pub seen: watch::Sender<Record>,
    pub backup_keys: Option<Pki>,
    /// Until it is in the record.
    pub encryption: Option<String>,
    /// The last step of the keys that all parts of the master follow.
    pub step: u64,
}

impl Follower {
    pub async fn run(mut self) {
        // A new master's first trial restore may come before its first round has ended.
        self.back_up().await;
        let mut failures = 0;
        loop {
            let Err(error) = self.round().await else {
                failures = 0;
                continue;
            };
            failures += 1;
            if failures % FAILURES_PER_WARNING == 0 {
                tracing::warn!(%error, "this master cannot follow the cluster's record; it keeps trying");
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Writes the files, reports them, and waits for a reason to do so again.
    async fn round(&mut self) -> Result<(), Error> {
        let (keys, now) = (self.keys.clone(), self.env.unix_time_s());
        let certificates = self.env.offload(move || keys.write_files(now)).await?;
        let (machine, written) = (&self.keys.machine, self.keys.record.keys.step);
        let report = |record: &mut Record| {
            record.move_master(machine)?;
            record.report(&machine.name, self.step, certificates.iter().cloned());
            let is_outdated = self.encryption.as_ref().is_some_and(|file| !record.note_encryption(file));
            record.advance(self.env.random(), now).map(|()| is_outdated)
        };
        let updated = self.store.update(report).await?;
        self.encryption = None;
        if updated.result {
            tracing::warn!(
                "this master's EncryptionConfiguration is outdated: copy another master's, and restart this one"
            );
        }
        if updated.record != self.keys.record {
            self.seen.send_replace(updated.record.clone());
            self.keys.record = updated.record;
            return Ok(());
        }
        self.back_up().await;
        if self.step < written {
            sleep(FOLLOW_TIME).await;
            self.step = written;
            tracing::info!(step = written, "this master uses the cluster's current keys");
            return Ok(());
        }
        tokio::select! {
            biased;
            () = self.store.changed(updated.revision) => {}
            () = self.renewal_check_is_due(now) => {}
        }
        Ok(())
    }

    /// Returns when the wall clock is a renewal period after `checked`, or has been set back.
    async fn renewal_check_is_due(&self, checked: i64) {
        let period = self.keys.record.settings.renewal_period();
        while u64::try_from(self.env.unix_time_s() - checked).is_ok_and(|passed_s| passed_s < period.as_secs()) {
            sleep(period.min(CLOCK_CHECK_PERIOD)).await;
        }
    }

    /// A backup that fails must not keep the master's certificates from their renewal.
    async fn back_up(&self) {
        let Some(dir) = self.backup_keys.clone() else { return };
        let MasterKeys { seal, record, .. } = self.keys.clone();
        if let Err(error) = self.env.offload(move || seal.write(&dir, &record)).await {
            tracing::warn!(%error, "the backup lacks the cluster's current keys");
        }
    }
}
