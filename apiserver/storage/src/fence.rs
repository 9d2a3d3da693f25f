//! Fenced writes: the transaction that writes an object also compares the revision of its writer's Lease, so that the
//! store itself orders each write before the end of its term, or refuses it.

use std::{
    future::Future,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
};

use keelstone_env::{
    bug::{self, Bug},
    fault::{self, Point, Sight},
};
use keelstone_etcd_api::pb;
use keelstone_machinery::{
    fence::{FENCE_ANNOTATION, FencingToken},
    meta,
    status::ApiResult,
};
use serde_json::Value;

use crate::{Freshness, Storage, StorageConfig, access::has_revision, error::StoreError};

tokio::task_local! {
    static FENCE: Option<Arc<Fence>>;
}

/// The Lease and the token that a request's writes depend on.
pub struct Fence {
    leases: Arc<dyn Storage>,
    /// `namespace/name`
    lease: String,
    token: FencingToken,
}

impl Fence {
    pub fn new(leases: Arc<dyn Storage>, namespace: &str, name: &str, token: FencingToken) -> Self {
        Self { leases, lease: format!("{namespace}/{name}"), token }
    }

    /// Runs a request. Every write that its task makes, to whichever resource, is fenced.
    pub fn scope<F: Future>(fence: Option<Self>, request: F) -> impl Future<Output = F::Output> {
        FENCE.scope(fence.map(Arc::new), request)
    }

    pub(crate) fn current() -> Option<Arc<Self>> {
        FENCE.try_with(Clone::clone).ok().flatten()
    }

    /// Checks the token now, for a write that another server stores.
    ///
    /// # Errors
    /// 409 with the reason `Fenced`; 503 without a quorum.
    pub async fn check(&self) -> ApiResult<()> {
        Ok(self.revision(Freshness::Latest).await.map(drop)?)
    }

    /// The comparison that holds only while the Lease has the token. Each renewal changes the Lease's revision, so the
    /// comparison may fail within a term: the retry asks with [`Freshness::Latest`].
    pub(crate) async fn compare(&self, freshness: Freshness) -> Result<Option<pb::Compare>, StoreError> {
        let revision = match self.revision(freshness).await {
            // The cache may not have the token yet.
            Err(StoreError::Fenced(_)) if freshness == Freshness::Any => self.revision(Freshness::Latest).await,
            revision => revision,
        };
        let revision = revision.inspect_err(|error| {
            if matches!(error, StoreError::Fenced(_)) {
                fault::sight(Sight::WriteFenced);
            }
        })?;
        fault::pause(Point::FenceChecked).await;
        let key = StorageConfig::new(self.leases.group_resource().clone()).root() + &self.lease;
        Ok((!bug::planted(Bug::UnfencedWrite)).then(|| has_revision(key.into(), revision)))
    }

    async fn revision(&self, freshness: Freshness) -> Result<i64, StoreError> {
        match self.leases.get(&self.lease, freshness).await {
            Ok(lease) if self.is_held_by(lease.kept_value()) => Ok(lease.revision()),
            Err(error) if !error.is_not_found() => Err(StoreError::Unavailable(error.message)),
            _ => Err(StoreError::Fenced(self.lease.clone())),
        }
    }

    fn is_held_by(&self, lease: &Value) -> bool {
        let spec = &lease["spec"];
        let (holder, epoch) = (spec["holderIdentity"].as_str(), spec["leaseTransitions"].as_u64());
        let token = meta::annotation(lease, FENCE_ANNOTATION).and_then(FencingToken::parse);
        self.token.is_of(holder.unwrap_or_default(), epoch.unwrap_or(0))
            && (token.as_ref() == Some(&self.token) || bug::planted(Bug::StaleBarrier))
    }

    /// Lets the simulation find a put in the store's log, also one that nobody waits for any more.
    pub(crate) fn trace_put(&self, value: &[u8]) {
        let hash = || BuildHasherDefault::<DefaultHasher>::default().hash_one(String::from_utf8_lossy(value));
        tracing::trace!(lease = %self.lease, token = %self.token, hash = hash(), "a fenced put is sent");
    }

    pub(crate) fn trace_delete(&self, revision: i64) {
        tracing::trace!(lease = %self.lease, token = %self.token, revision, "a fenced deletion is committed");
    }
}
