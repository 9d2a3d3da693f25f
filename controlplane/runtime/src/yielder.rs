//! All controllers share one task, so a long loop that never waits would hold up the others.

use crate::constants::UNYIELDING_STEPS_MAX;

/// Counts the steps of a loop, and yields to other work after every [`UNYIELDING_STEPS_MAX`] of them.
#[derive(Default)]
pub struct Yielder {
    steps: usize,
}

impl Yielder {
    pub async fn step(&mut self) {
        self.steps = (self.steps + 1) % UNYIELDING_STEPS_MAX;
        if self.steps == 0 {
            tokio::task::yield_now().await;
        }
    }
}
