//! The periods of a lease at the store's present speed. They decide when a fenced lease moves, never what is safe.

use std::time::Duration;

use super::LeaderConfig;

/// Each renewal fails the fenced writes in flight. They learn of that after one write's time, and need a read to try again.
const PAUSE_SLACKS: u32 = 2;
/// From the start of one renewal to the end of the next.
const DEADLINE_SLACKS: u32 = 5;
/// With room for one renewal that fails.
const DURATION_SLACKS: u32 = 7;

#[derive(Clone, Copy, Debug)]
pub struct Periods {
    /// Between two renewals of a fenced term, at least.
    pub pause: Duration,
    pub renew_deadline: Duration,
    pub lease_s: u32,
}

impl Periods {
    pub fn new(config: &LeaderConfig, slack: Duration) -> Self {
        Self {
            pause: PAUSE_SLACKS * slack,
            renew_deadline: config.renew_deadline.max(DEADLINE_SLACKS * slack),
            lease_s: config.lease_s.max(lease_s_min(slack)),
        }
    }
}

/// No holder can be expected to renew more often, whatever duration it has written before the store became slow.
pub fn lease_s_min(slack: Duration) -> u32 {
    u32::try_from((DURATION_SLACKS * slack).as_millis().div_ceil(1_000)).unwrap_or(u32::MAX)
}
