//! The time in which a run was able to work. A timeout must not count the time in which the machine held the run up, and
//! an operator that is computing or waiting for a CPU is not idle.

use std::time::Duration;

use keelstone_env::Env;
use tokio::time::Instant;

use crate::constants::{BUSY_SLOWDOWN, TICK_MAX};

pub struct Clock {
    env: Env,
    ticked: Instant,
    /// Up to the last tick.
    counted: Duration,
    longest_gap: Duration,
    is_operator_busy: bool,
}

impl Clock {
    pub fn new(env: &Env) -> Self {
        Self {
            env: env.clone(),
            ticked: env.now(),
            counted: Duration::ZERO,
            longest_gap: Duration::ZERO,
            is_operator_busy: false,
        }
    }

    /// Called more often than [`TICK_MAX`], whenever the process runs.
    pub fn tick(&mut self, is_operator_busy: bool) {
        (self.counted, self.longest_gap, self.ticked) = (self.now(), self.longest_stall(), self.env.now());
        self.is_operator_busy = is_operator_busy;
    }

    /// Since the start. It is right after a stall too, before the next tick.
    pub fn now(&self) -> Duration {
        let slowdown = if self.is_operator_busy { BUSY_SLOWDOWN } else { 1 };
        self.counted + (self.env.now() - self.ticked).min(TICK_MAX) / slowdown
    }

    pub fn longest_stall(&self) -> Duration {
        self.longest_gap.max(self.env.now() - self.ticked)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stall_counts_as_one_tick_and_is_remembered() {
        let (mut clock, stall) = (Clock::new(&Env::os()), Duration::from_secs(12));
        tokio::time::advance(TICK_MAX).await;
        clock.tick(false);
        tokio::time::advance(stall).await;
        assert_eq!((clock.now(), clock.longest_stall()), (2 * TICK_MAX, stall));
        clock.tick(false);
        tokio::time::advance(TICK_MAX / 2).await;
        assert_eq!((clock.now(), clock.longest_stall()), (2 * TICK_MAX + TICK_MAX / 2, stall));
    }

    #[tokio::test(start_paused = true)]
    async fn time_is_slow_while_the_operator_is_busy() {
        let mut clock = Clock::new(&Env::os());
        for is_busy in [true, false] {
            clock.tick(is_busy);
            tokio::time::advance(TICK_MAX).await;
        }
        assert_eq!(clock.now(), TICK_MAX / BUSY_SLOWDOWN + TICK_MAX);
    }
}
