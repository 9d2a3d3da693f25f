//! Polling for a condition that nothing signals, mostly in tests.

use std::{
    future::Future,
    time::{Duration, Instant},
};

/// Whether `holds` becomes true within `limit`. A call that is still running at the limit is cancelled.
#[must_use]
pub async fn eventually<F: Future<Output = bool>>(
    limit: Duration,
    interval: Duration,
    mut holds: impl FnMut() -> F,
) -> bool {
    let polling = async {
        while !holds().await {
            tokio::time::sleep(interval).await;
        }
    };
    tokio::time::timeout(limit, polling).await.is_ok()
}

/// As [`eventually`], for a thread without a runtime. It uses the real clock, so simulated code must not call it.
#[must_use]
pub fn eventually_blocking(limit: Duration, interval: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let begun = Instant::now();
    while !holds() {
        if begun.elapsed() >= limit {
            return false;
        }
        std::thread::sleep(interval);
    }
    true
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);
    const INTERVAL: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn polling_ends_when_the_condition_holds_or_at_the_limit() {
        let mut answers = [false, false, true, false, true].into_iter();
        assert!(eventually(MINUTE, INTERVAL, || ready(answers.next().unwrap())).await);
        assert!(eventually_blocking(MINUTE, INTERVAL, || answers.next().unwrap()));
        assert_eq!(answers.next(), None);
        assert!(!eventually(MINUTE, INTERVAL, pending::<bool>).await);
        assert!(!eventually_blocking(INTERVAL, INTERVAL, || false));
    }
}
