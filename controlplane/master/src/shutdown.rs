//! The order in which a master stops.

use std::time::Duration;

use crate::Master;

/// The time that all parts together have to end gracefully.
const STOP_WAIT: Duration = Duration::from_secs(5);

impl Master {
    /// Stops so that no request fails and nobody waits for a time-out: hands over the store's leadership, gives the
    /// Leases back, lets clients go over to other masters, ends watches, and flushes the state.
    pub async fn shutdown(self) {
        // First, so that the Leases go to the candidates beside the store's next leader.
        self.store.raft().prepare_shutdown().await;
        self.stop.cancel();
        let ended = async {
            for part in self.parts {
                // A part that panicked has nothing left to stop.
                let _ = part.await;
            }
        };
        if tokio::time::timeout(STOP_WAIT, ended).await.is_err() {
            tracing::info!("timed out waiting for a leader-elected component to stop");
        }
        // The clients of a single master have nowhere to go.
        if self.store.raft().status().voters.len() > 1 {
            self.api.drain().await;
        }
        self.api.shutdown().await;
        self.store.shutdown().await;
    }
}
