//! The back-off for retries of a heartbeat. All nodes fail at the same moment when a master is overloaded or
//! away, and quick retries by thousands of them would keep it from recovering.

use std::time::Duration;

use keelstone_env::{Backoff, Env};

const PAUSE_MIN: Duration = Duration::from_millis(500);

/// Exponential back-off up to half of the heartbeat's period, with a jitter of up to 50%.
pub struct Retry(Backoff);

impl Retry {
    pub fn within(period: Duration) -> Self {
        Self(Backoff::new(PAUSE_MIN.min(period / 2), period / 2))
    }

    pub fn pause(&mut self, env: &Env) -> Duration {
        let pause = self.0.advance();
        pause + pause / 2000 * env.random().below(1000) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_fails_asks_about_as_seldom_as_one_that_does_not() {
        let (env, mut retry) = (Env::os(), Retry::within(Duration::from_secs(10)));
        for least_ms in [500, 1000, 2000, 4000, 5000, 5000] {
            let pause_ms = retry.pause(&env).as_millis();
            assert!((least_ms..least_ms * 3 / 2).contains(&pause_ms), "{pause_ms} ms in place of {least_ms}");
        }
        assert!(Retry::within(Duration::from_millis(200)).pause(&env) < Duration::from_millis(200));
    }
}
