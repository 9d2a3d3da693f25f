//! A store that takes its time for every write of some keys, and whose watches and reads can be held up.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{FutureExt, StreamExt};
use keelstone_etcd_api::pb;
use keelstone_storage::testing::MemoryKv;
use keelstone_store_client::{EtcdKv, KvError, WatchStream};
use tokio::{
    sync::{mpsc, watch},
    time::sleep,
};

const DELAYED_RESPONSES_MAX: usize = 1024;

pub struct SlowKv {
    kv: Arc<MemoryKv>,
    prefix: &'static str,
    write_time: Duration,
    watch_lag: watch::Sender<Duration>,
    is_held: watch::Sender<bool>,
    are_reads_held: watch::Sender<bool>,
}

impl SlowKv {
    pub fn new(kv: Arc<MemoryKv>, prefix: &'static str, write_time: Duration) -> Arc<Self> {
        Arc::new(Self {
            kv,
            prefix,
            write_time,
            watch_lag: watch::Sender::default(),
            is_held: watch::Sender::new(false),
            are_reads_held: watch::Sender::new(false),
        })
    }

    /// While they are held, reads of the slow keys wait.
    pub fn hold_reads(&self, are_held: bool) {
        self.are_reads_held.send_replace(are_held);
    }

    /// Watches deliver each later response after this time.
    pub fn delay_watches(&self, lag: Duration) {
        self.watch_lag.send_replace(lag);
    }

    /// While they are held, watches deliver nothing and lose nothing.
    pub fn hold_watches(&self, is_held: bool) {
        self.is_held.send_replace(is_held);
    }
}

#[async_trait]
impl EtcdKv for SlowKv {
    fn slack(&self) -> Duration {
        // Only a store that is slow for all keys knows it.
        if self.prefix.is_empty() { self.write_time } else { Duration::ZERO }
    }

    async fn txn(&self, request: pb::TxnRequest) -> Result<pb::TxnResponse, KvError> {
        if request.compare.iter().any(|compare| compare.key.starts_with(self.prefix.as_bytes())) {
            sleep(self.write_time).await;
        }
        self.kv.txn(request).await
    }

    async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse, KvError> {
        if request.key.starts_with(self.prefix.as_bytes()) {
            self.are_reads_held.subscribe().wait_for(|are_held| !are_held).await.unwrap();
        }
        self.kv.range(request).await
    }

    async fn put(&self, request: pb::PutRequest) -> Result<pb::PutResponse, KvError> {
        self.kv.put(request).await
    }

    async fn delete_range(&self, request: pb::DeleteRangeRequest) -> Result<pb::DeleteRangeResponse, KvError> {
        self.kv.delete_range(request).await
    }

    async fn compact(&self, request: pb::CompactionRequest) -> Result<pb::CompactionResponse, KvError> {
        self.kv.compact(request).await
    }

    async fn lease_grant(&self, request: pb::LeaseGrantRequest) -> Result<pb::LeaseGrantResponse, KvError> {
        self.kv.lease_grant(request).await
    }

    async fn lease_revoke(&self, request: pb::LeaseRevokeRequest) -> Result<pb::LeaseRevokeResponse, KvError> {
        self.kv.lease_revoke(request).await
    }

    async fn lease_keep_alive_once(&self, lease_id: i64) -> Result<pb::LeaseKeepAliveResponse, KvError> {
        self.kv.lease_keep_alive_once(lease_id).await
    }

    async fn status(&self) -> Result<pb::StatusResponse, KvError> {
        self.kv.status().await
    }

    async fn watch_with_progress(
        &self,
        request: pb::WatchCreateRequest,
        progress_requests: mpsc::Receiver<()>,
    ) -> Result<WatchStream, KvError> {
        let responses = self.kv.watch_with_progress(request, progress_requests).await?;
        let (is_held, lag) = (self.is_held.subscribe(), self.watch_lag.subscribe());
        let delayed = responses.map(move |response| sleep(*lag.borrow()).map(|()| response));
        Ok(Box::pin(delayed.buffered(DELAYED_RESPONSES_MAX).then(move |response| {
            let mut is_held = is_held.clone();
            async move {
                // An error means that the store is gone, and nobody holds the watch then.
                let _ = is_held.wait_for(|is_held| !*is_held).await;
                response
            }
        })))
    }
}
