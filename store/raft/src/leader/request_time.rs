//! The age of a request, measured so that a suspended machine cannot hide it.

use std::time::{Duration, SystemTime};

use keelstone_env::Env;
use tokio::time::Instant;

/// The time at which a request was sent, by both clocks: the monotonic one stands still while the machine is suspended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestTime {
    at: Instant,
    wall: SystemTime,
}

impl RequestTime {
    pub(crate) fn now(env: &Env) -> Self {
        Self { at: env.now(), wall: env.wall_now() }
    }

    /// Whether the request may be older than `limit`. A wall clock that jumped forward says so too, which
    /// only costs a retry.
    pub(crate) fn is_older_than(&self, env: &Env, limit: Duration) -> bool {
        let slept = env.wall_now().duration_since(self.wall).unwrap_or_default();
        (env.now() - self.at).max(slept) > limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_machine_that_slept_asked_long_ago() {
        let (env, limit) = (Env::os(), Duration::from_secs(5));
        let sent = RequestTime::now(&env);
        assert!(!sent.is_older_than(&env, limit));
        let before_the_sleep = RequestTime { wall: sent.wall - Duration::from_secs(60), ..sent };
        assert!(before_the_sleep.is_older_than(&env, limit));
        tokio::time::advance(Duration::from_secs(6)).await;
        assert!(sent.is_older_than(&env, limit));
    }
}
