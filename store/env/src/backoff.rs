//! Exponential back-off.

use std::time::Duration;

/// Pauses that double up to a limit. Callers add their own jitter.
///
/// A retry loop takes the pauses in turn with [`Backoff::advance`]. Code that counts failures itself uses
/// [`Backoff::nth`].
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    doublings: u32,
}

impl Backoff {
    /// `longest` limits only the doubled pauses, not the first one.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, doublings: 0 }
    }

    pub const fn from_millis(first_ms: u64, longest_ms: u64) -> Self {
        Self::new(Duration::from_millis(first_ms), Duration::from_millis(longest_ms))
    }

    pub const fn from_secs(first_s: u64, longest_s: u64) -> Self {
        Self::new(Duration::from_secs(first_s), Duration::from_secs(longest_s))
    }

    /// The pause after this many doublings.
    pub fn nth(&self, doublings: u32) -> Duration {
        match doublings {
            0 => self.first,
            _ => self.first.saturating_mul(2_u32.saturating_pow(doublings)).min(self.longest),
        }
    }

    pub fn current(&self) -> Duration {
        self.nth(self.doublings)
    }

    /// Returns the current pause, and doubles it for the next call.
    pub fn advance(&mut self) -> Duration {
        let pause = self.current();
        self.doublings = self.doublings.saturating_add(1);
        pause
    }

    /// Goes back to the first pause.
    pub fn reset(&mut self) {
        self.doublings = 0;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_pause_is_twice_the_last_up_to_the_limit(first_ms in 1..100_000_u64, longest_ms in 0..10_000_000_u64) {
            let (mut backoff, mut expected_ms) = (Backoff::from_millis(first_ms, longest_ms), first_ms);
            for doublings in 0..100 {
                prop_assert_eq!(backoff.nth(doublings), Duration::from_millis(expected_ms));
                prop_assert_eq!(backoff.advance(), Duration::from_millis(expected_ms));
                expected_ms = (2 * expected_ms).min(longest_ms);
            }
            prop_assert_eq!(backoff.nth(u32::MAX), Duration::from_millis(longest_ms));
            backoff.reset();
            prop_assert_eq!(backoff.current(), Duration::from_millis(first_ms));
        }
    }
}
