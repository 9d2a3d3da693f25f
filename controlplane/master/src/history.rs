//! This master's backup, as the API server's source of the past.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use keelstone_apiserver::{Archive, KeyFilter, PastState, StoredChanges};
use keelstone_backup::{
    BackupError,
    archive::{History, KeyChange},
};
use keelstone_env::Env;
use keelstone_etcd_api::mvccpb::KeyValue;
use keelstone_history::Moment;
use keelstone_machinery::status::{ApiResult, ApiStatus};
use tokio::time::sleep;

/// How long a read waits for the backup to receive the newest writes. Then it does without them.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(3);
const CATCH_UP_PAUSE: Duration = Duration::from_millis(20);
/// How often the backup's new changes are indexed. A request indexes those that have come since.
const INDEX_INTERVAL: Duration = Duration::from_secs(10);

/// Serves the past from a backup directory.
#[derive(Clone)]
pub struct BackupArchive {
    env: Env,
    /// One read at a time, so the history takes at most one CPU.
    history: Arc<Mutex<History>>,
    flush: Arc<dyn Fn() + Send + Sync>,
}

impl BackupArchive {
    /// `flush` asks the backup to write its waiting changes now.
    pub fn new(env: &Env, history: History, flush: impl Fn() + Send + Sync + 'static) -> Self {
        Self { env: env.clone(), history: Arc::new(Mutex::new(history)), flush: Arc::new(flush) }
    }

    /// Never returns.
    pub async fn keep_indexed(self) {
        loop {
            sleep(INDEX_INTERVAL).await;
            // A request that needs a file which cannot be read reports that.
            while self.read(History::prepare).await.unwrap_or(false) {}
        }
    }

    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&mut History) -> Result<T, BackupError> + Send + 'static,
    ) -> ApiResult<T> {
        let history = self.history.clone();
        let work = move || read(&mut history.lock().unwrap_or_else(PoisonError::into_inner));
        self.env.offload_background(work).await.map_err(|error| match error {
            BackupError::Refused(why) => ApiStatus::expired(format!(
                "not in this master's history: {}",
                why.replace("--to-revision", "its revision")
            )),
            other => ApiStatus::service_unavailable(format!("this master's backup cannot be read: {other}")),
        })
    }
}

fn moment(moment: keelstone_backup::archive::Moment) -> Moment {
    Moment::new(moment.revision, moment.unix_ms)
}

#[async_trait]
impl Archive for BackupArchive {
    async fn reach(&self, wanted: i64) -> ApiResult<(Moment, i64)> {
        let mut reach = self.read(History::reach).await;
        let deadline = self.env.now() + CATCH_UP_TIME_MAX;
        // A new cluster has no backup for a moment.
        while !reach.as_ref().is_ok_and(|(_, newest)| *newest >= wanted) && self.env.now() < deadline {
            (self.flush)();
            sleep(CATCH_UP_PAUSE).await;
            reach = self.read(History::reach).await;
        }
        reach.map(|(oldest, newest)| (moment(oldest), newest))
    }

    async fn revision_at(&self, unix_ms: u64) -> ApiResult<i64> {
        self.read(move |history| history.revision_at(unix_ms)).await
    }

    async fn moment(&self, revision: i64) -> ApiResult<Moment> {
        Ok(Moment::new(revision, self.read(move |history| history.time_of(revision)).await?))
    }

    fn state_at(&self, revision: i64) -> Arc<dyn PastState> {
        Arc::new(StateAt(self.clone(), revision))
    }

    async fn changes(
        &self,
        below: i64,
        prefix: String,
        is_wanted: KeyFilter,
        changes_max: usize,
    ) -> ApiResult<StoredChanges> {
        let page =
            self.read(move |history| history.changes(below, prefix.as_bytes(), &*is_wanted, changes_max)).await?;
        let item = |KeyChange { key, at, before, after, .. }| {
            (moment(at), key, [before, after].map(|kv| kv.map(|kv| kv.value)))
        };
        let mut stored = StoredChanges::default();
        stored.items = page.changes.into_iter().map(item).collect();
        (stored.gap, stored.next) = (page.gap.map(|gap| gap.into_inner()), page.oldest.map(moment));
        Ok(stored)
    }
}

struct StateAt(BackupArchive, i64);

#[async_trait]
impl PastState for StateAt {
    fn revision(&self) -> i64 {
        self.1
    }

    async fn range(&self, start: Bytes, end: Bytes, keys_max: usize) -> ApiResult<(Vec<KeyValue>, Option<Bytes>)> {
        let Self(archive, revision) = self;
        let revision = *revision;
        archive.read(move |history| history.range(revision, (&start, &end), keys_max)).await
    }
}
