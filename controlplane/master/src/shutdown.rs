//! The order in which a master stops.

use std::time::Duration;

use crate::Master;

/// The time that all parts together have to end gracefully.
const STOP_WAIT: Duration = Duration::from_secs(5);

impl Master {
    /// Gives leaderships away, ends streams with a retryable error, flushes the state.
    pub async fn shutdown(self) {
        self.stop.cancel();
        let ended = async {
            for part in self.parts {
                // A part that panicked has nothing left to stop.
                let _ = part.await;
            }
        };
        if tokio::time::timeout(STOP_WAIT, ended).await.is_err() {
            tracing::info!("a leading part did not end in time");
        }
        self.api.shutdown().await;
        self.store.shutdown().await;
    }
}
