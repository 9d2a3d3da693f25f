//! From the delays of disks and links to time-outs. Pure.

use std::time::Duration;

use keelstone_env::Backoff;

use crate::{
    Timing,
    constants::{ELECTION_ROUND_MAX, ELECTION_TIMEOUT_MAX},
    peer,
};

/// What an election takes on healthy hardware, at most.
const ROUND_MIN: Duration = Duration::from_millis(50);

/// How slow the hardware is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Delays {
    /// One synced write of the log.
    pub sync: Duration,
    pub round_trip: Duration,
    /// The longest recent silence of a leader that was still alive.
    pub gap: Duration,
}

impl Delays {
    /// `configured`, or longer time-outs if these delays need them.
    pub(super) fn stretch(&self, configured: Timing) -> Timing {
        // A write may wait for the syncs of two batches before it, and a follower's read takes up to three round trips.
        let needed = (3 * self.sync + 4 * self.round_trip).max(self.gap * 3 / 2).min(ELECTION_TIMEOUT_MAX);
        // A longer election time-out in the settings says nothing about how long a write takes.
        let covered = configured.election_timeout().min(Timing::default().election_timeout());
        Timing {
            heartbeat: configured.heartbeat,
            election_min: configured.election_min.max(needed / 3),
            election_max: configured.election_max.max(needed / 2),
            request_max: configured.request_max + 2 * needed.saturating_sub(covered),
        }
    }

    /// How long an election is given after `failed` ones in a row. The candidate and the voter each sync the vote, and the
    /// winner syncs it again. Doubling covers members that are slower than this one knows.
    pub(super) fn election_round(&self, failed: u32) -> Duration {
        let first = ROUND_MIN + 4 * (self.sync + self.round_trip);
        Backoff::new(first.min(ELECTION_ROUND_MAX), ELECTION_ROUND_MAX).nth(failed)
    }
}

pub(crate) fn micros_out(duration: Duration) -> u32 {
    u32::try_from(duration.as_micros()).unwrap_or(u32::MAX)
}

/// Longer delays would change no time-out, and are not taken from the wire.
pub(crate) fn micros_in(micros: u32) -> Duration {
    Duration::from_micros(micros.into()).min(ELECTION_ROUND_MAX)
}

impl From<Delays> for peer::Delays {
    fn from(Delays { sync, round_trip, gap }: Delays) -> Self {
        Self { sync_us: micros_out(sync), round_trip_us: micros_out(round_trip), gap_us: micros_out(gap) }
    }
}

impl From<peer::Delays> for Delays {
    fn from(peer::Delays { sync_us, round_trip_us, gap_us }: peer::Delays) -> Self {
        Self { sync: micros_in(sync_us), round_trip: micros_in(round_trip_us), gap: micros_in(gap_us) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn time_outs_are_as_documented() {
        for (sync, round_trip, gap, election, request) in [
            (10, 1, 100, 600, 5_000),
            (200, 0, 400, 600, 5_000),
            (300, 0, 0, 900, 5_600),
            (0, 600, 0, 2_400, 8_600),
            (0, 0, 1_000, 1_500, 6_800),
            (2_000, 0, 0, 6_000, 15_800),
            (30_000, 0, 0, 10_000, 23_800),
        ] {
            let timing = Delays { sync: ms(sync), round_trip: ms(round_trip), gap: ms(gap) }.stretch(Timing::default());
            assert_eq!((timing.election_timeout(), timing.request_max), (ms(election), ms(request)));
        }
    }

    proptest! {
        #[test]
        fn the_settings_are_lower_bounds_and_no_message_passes_the_upper_ones(
            wire in prop_oneof![any::<(u32, u32, u32)>(), (0..3_000_000u32, 0..700_000u32, 0..2_000_000u32)],
            election_ms in 100..60_000u64,
            failed in prop_oneof![0..12u32, Just(u32::MAX - 1)],
        ) {
            let delays = Delays::from(peer::Delays { sync_us: wire.0, round_trip_us: wire.1, gap_us: wire.2 });
            let configured = Timing::new(ms(election_ms), ms(10));
            let timing = delays.stretch(configured);
            let allowed = configured.election_timeout()..=configured.election_timeout().max(ELECTION_TIMEOUT_MAX);
            prop_assert!(allowed.contains(&timing.election_timeout()));
            prop_assert!(timing.election_min < timing.election_max && timing.request_max >= configured.request_max);
            prop_assert!(timing.request_max >= delays.stretch(Timing::default()).request_max);
            let doubled = (2 * delays.election_round(failed)).min(ELECTION_ROUND_MAX);
            prop_assert_eq!(delays.election_round(failed + 1), doubled);
        }
    }
}
