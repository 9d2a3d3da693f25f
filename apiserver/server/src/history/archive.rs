//! What the API server needs of a backup.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use keelstone_history::Moment;
use keelstone_machinery::status::ApiResult;
use keelstone_storage::PastState;

/// The store's past. A call fails with 410 if what it asks for is not there.
#[async_trait]
pub trait Archive: Send + Sync + 'static {
    /// The oldest state and the newest revision. Waits briefly for the revision `wanted`, if that is still missing.
    async fn reach(&self, wanted: i64) -> ApiResult<(Moment, i64)>;

    /// The newest revision at a time, in milliseconds since 1970.
    async fn revision_at(&self, unix_ms: u64) -> ApiResult<i64>;

    async fn moment(&self, revision: i64) -> ApiResult<Moment>;

    fn state_at(&self, revision: i64) -> Arc<dyn PastState>;

    /// A page with about `changes_max` of the newest changes below a revision, of the wanted keys with `prefix`.
    async fn changes(
        &self,
        below: i64,
        prefix: String,
        is_wanted: KeyFilter,
        changes_max: usize,
    ) -> ApiResult<StoredChanges>;
}

pub type KeyFilter = Arc<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// As [`keelstone_history::Changes`], with the keys and values of the store.
#[derive(Default)]
#[non_exhaustive]
pub struct StoredChanges {
    /// The key, and its values before and after the change.
    pub items: Vec<(Moment, Bytes, [Option<Bytes>; 2])>,
    pub gap: Option<(i64, i64)>,
    pub next: Option<Moment>,
}
