//! Measurements that are forgotten after [`PACE_MEMORY`], so that time-outs become short again.

use std::time::Duration;

use keelstone_env::bug::TimingBug;
use tokio::time::Instant;

use crate::constants::PACE_MEMORY;

/// The last value that was set.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Recent<T>(Option<(Instant, T)>);

impl<T: Copy + Default> Recent<T> {
    pub fn set(&mut self, now: Instant, value: T) {
        self.0 = Some((now, value));
    }

    /// The default once the value is forgotten.
    pub fn get(&self, now: Instant) -> T {
        self.0.filter(|(at, _)| now < *at + PACE_MEMORY).map(|(_, value)| value).unwrap_or_default()
    }
}

/// The largest sample. Each counts for at least half of [`PACE_MEMORY`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Peak {
    older: Recent<Duration>,
    newer: Recent<Duration>,
}

impl Peak {
    pub fn note(&mut self, now: Instant, sample: Duration) {
        match &mut self.newer.0 {
            Some((since, peak)) if now < *since + PACE_MEMORY / 2 => *peak = sample.max(*peak),
            _ => self.older = std::mem::replace(&mut self.newer, Recent(Some((now, sample)))),
        }
    }

    pub fn get(&self, now: Instant) -> Duration {
        self.older.get(now).max(self.newer.get(now))
    }
}

/// `new`, unless the simulation has planted time-outs that never shrink.
pub(super) fn replacing(old: Duration, new: Duration) -> Duration {
    if TimingBug::LastingTimeouts.is_planted() {
        return old.max(new);
    }
    new
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_peak_covers_the_newer_half_of_its_memory_and_nothing_older(
            samples in prop::collection::vec((0..20_000u64, 0..5_000u64), 1..40),
            later_ms in 0..40_000u64,
        ) {
            let (mut now, mut peak, mut noted) = (keelstone_env::Env::os().now(), Peak::default(), Vec::new());
            for (after_ms, sample_ms) in samples {
                now += Duration::from_millis(after_ms);
                peak.note(now, Duration::from_millis(sample_ms));
                noted.push((now, Duration::from_millis(sample_ms)));
            }
            now += Duration::from_millis(later_ms);
            let largest_within = |age| noted.iter().filter(|(at, _)| now < *at + age).map(|(_, sample)| *sample).max();
            let [least, most] = [PACE_MEMORY / 2, PACE_MEMORY].map(|age| largest_within(age).unwrap_or_default());
            prop_assert!((least..=most).contains(&peak.get(now)));
        }
    }
}
