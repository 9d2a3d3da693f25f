//! Measures the writes and syncs of the log.

use std::{io, sync::atomic::Ordering::Relaxed};

use keelstone_env::{DiskFile, FileHooks};
use tokio::time::Instant;

use super::Meters;

impl FileHooks for Meters {
    fn before_write(&self, bytes: usize) {
        self.log_written_bytes.fetch_add(bytes as u64, Relaxed);
    }

    fn sync(&self, file: &mut dyn DiskFile) -> io::Result<()> {
        let started = Instant::now();
        let result = file.sync();
        let took = started.elapsed();
        self.log_sync.observe(took);
        self.log_sync_us.fetch_add(took.as_micros() as u64, Relaxed);
        result
    }
}
