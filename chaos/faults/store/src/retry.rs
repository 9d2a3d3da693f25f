//! Retries while no fault lasts. One call may fail because the machine is overloaded; only a long row of
//! failures is a violation.

use std::time::Duration;

use keelstone_chaos_bed::{Failure, Outcome};
use tokio::time::Instant;

use crate::constants::HEAL_TIME_MAX;

/// The pause before a retry.
pub const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The retries of one call, until [`HEAL_TIME_MAX`] is over.
pub struct Retry {
    begun: Instant,
}

impl Retry {
    pub fn begin() -> Self {
        Self { begun: Instant::now() }
    }

    /// Waits for the next try, after one that failed as `complaint` says.
    ///
    /// # Errors
    /// [`Failure::Broken`] with the complaint, when the time is over.
    pub async fn again(&self, complaint: &str) -> Outcome<()> {
        if self.begun.elapsed() >= HEAL_TIME_MAX {
            return Err(Failure::broken(format!("VIOLATED: for {HEAL_TIME_MAX:?} without a fault, {complaint}")));
        }
        tokio::time::sleep(RETRY_PAUSE).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failures_are_a_violation_only_when_the_time_is_over() {
        let retry = Retry::begin();
        assert!(retry.again("no answer").await.is_ok());
        tokio::time::sleep(HEAL_TIME_MAX).await;
        assert!(matches!(retry.again("no answer").await, Err(Failure::Broken(text)) if text.contains("no answer")));
    }
}
