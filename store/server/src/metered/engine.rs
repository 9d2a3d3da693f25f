use std::sync::{Arc, atomic::Ordering::Relaxed};

use bytes::Bytes;
use keelstone_engine::{Batch, Column, Engine, EngineError, Page, RangeRequest, Snapshot};
use tokio::time::Instant;

use super::Meters;
use crate::constants::SLOW_APPLY;

/// An engine that measures its writes and flushes.
pub(crate) struct MeteredEngine {
    pub engine: Arc<dyn Engine>,
    pub meters: Arc<Meters>,
}

impl Engine for MeteredEngine {
    fn write(&self, batch: Batch) -> Result<(), EngineError> {
        let started = Instant::now();
        let result = self.engine.write(batch);
        let took = started.elapsed();
        self.meters.engine_write.observe(took);
        if took > SLOW_APPLY {
            self.meters.slow_applies.fetch_add(1, Relaxed);
        }
        result
    }

    fn waits_for_space(&self) -> bool {
        self.engine.waits_for_space()
    }

    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.engine.get(column, key)
    }

    fn range(&self, request: &RangeRequest) -> Result<Page, EngineError> {
        self.engine.range(request)
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, EngineError> {
        self.engine.snapshot()
    }

    fn flush(&self) -> Result<(), EngineError> {
        let started = Instant::now();
        let result = self.engine.flush();
        self.meters.engine_flush.observe(started.elapsed());
        result
    }

    fn durable_meta(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.engine.durable_meta(key)
    }

    fn reclaim(&self) -> Result<(), EngineError> {
        self.engine.reclaim()
    }

    fn size_bytes(&self) -> Result<(u64, u64), EngineError> {
        self.engine.size_bytes()
    }
}
