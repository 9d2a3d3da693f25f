//! Lets the periodic writes of an idle cluster share one sync; pure.
//!
//! At rest a cluster writes little but renewals of Leases, and their writers wake at multiples of [`ROUND`] on the wall
//! clock. The writes still reach the leader milliseconds apart, so each would cost a sync on every member, which wears
//! out flash memory. An idle leader therefore holds what arrives around such a time until the [`WINDOW`] has passed. It
//! does so only while it sees several writes there: a busy store, a store without such writers and a new leader hold nothing.

use std::time::Duration;

use tokio::time::Instant;

const ROUND: Duration = Duration::from_secs(2);
/// The longest time for which a write is held.
const WINDOW: Duration = Duration::from_millis(50);
/// The part of the window that lies before the round begins, for writers whose clocks are ahead.
const EARLY: Duration = Duration::from_millis(10);
/// A leader is idle after this time without a write.
const IDLE_AFTER: Duration = Duration::from_millis(400);
/// Writes are held for this long after a window had several.
const REMEMBERED: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(crate) struct Gathering {
    term: u64,
    last_write: Option<Instant>,
    /// The last window that began while the leader was idle.
    window: Option<Window>,
    /// When such a window last had a second write.
    last_shared: Option<Instant>,
}

#[derive(Clone, Copy)]
struct Window {
    /// On the monotonic clock, so that a wall clock that jumps or stands still cannot extend it.
    end: Instant,
    holds: bool,
}

impl Gathering {
    /// Notes a write that arrives `now`, at `unix_ms` on the wall clock. Returns the time until which it is held.
    pub(crate) fn arrive(&mut self, term: u64, now: Instant, unix_ms: u64) -> Option<Instant> {
        if term != self.term {
            *self = Self { term, ..Self::default() };
        }
        let was_idle = self.last_write.replace(now).is_some_and(|last| now - last >= IDLE_AFTER);
        if let Some(window) = self.window.filter(|window| now < window.end) {
            self.last_shared = Some(now);
            return window.holds.then_some(window.end);
        }
        let passed_ms = (u128::from(unix_ms) + EARLY.as_millis()) % ROUND.as_millis();
        let left = WINDOW.checked_sub(Duration::from_millis(passed_ms as u64)).filter(|_| was_idle)?;
        let holds = self.last_shared.is_some_and(|shared| now - shared <= REMEMBERED);
        self.window = Some(Window { end: now + left, holds });
        holds.then_some(now + left)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A leader that has seen two writes in the window of the round at 2 s.
    const LEARNED: [u64; 3] = [1_000, 2_001, 2_003];

    /// For how many milliseconds each write is held. A write is a term, a monotonic time and a wall time.
    fn waits(writes: impl IntoIterator<Item = (u64, u64, u64)>) -> Vec<u128> {
        let (mut gathering, start) = (Gathering::default(), Instant::now());
        let wait = |(term, at_ms, unix_ms)| {
            let now = start + Duration::from_millis(at_ms);
            gathering.arrive(term, now, unix_ms).map_or(0, |until| (until - now).as_millis())
        };
        writes.into_iter().map(wait).collect()
    }

    /// The waits of writes that follow [`LEARNED`].
    fn later(term: u64, times_ms: &[u64]) -> Vec<u128> {
        let writes = LEARNED.iter().map(|ms| (1, *ms, *ms)).chain(times_ms.iter().map(|ms| (term, *ms, *ms)));
        waits(writes).split_off(LEARNED.len())
    }

    #[test]
    fn the_writes_of_a_round_leave_together() {
        assert_eq!(later(1, &[3_990, 4_002, 4_039, 4_040, 5_000]), [50, 38, 1, 0, 0]);
    }

    #[test]
    fn a_busy_store_holds_nothing() {
        assert_eq!(later(1, &[3_700, 4_001, 4_002]), [0; 3]);
    }

    #[test]
    fn a_new_leader_holds_nothing() {
        assert_eq!(later(2, &[3_000, 4_001, 4_002]), [0; 3]);
    }

    #[test]
    fn a_writer_that_stays_alone_is_not_held_any_more() {
        assert_eq!(later(1, &[22_001, 24_001, 26_001]), [39, 0, 0]);
    }

    proptest! {
        #[test]
        fn whatever_the_wall_clock_does_writes_wait_briefly_and_only_after_idleness(
            steps in prop::collection::vec((prop_oneof![0..30u64, 0..1_000u64], 1_950..2_100u64), 1..200),
        ) {
            let mut at_ms = 0;
            let writes = Vec::from_iter(steps.iter().map(|(gap_ms, unix_ms)| {
                at_ms += gap_ms;
                (1, at_ms, *unix_ms)
            }));
            let mut woken_ms = 0;
            for (((gap_ms, _), (_, at_ms, _)), wait_ms) in steps.iter().zip(&writes).zip(waits(writes.clone())) {
                if u128::from(*gap_ms) >= IDLE_AFTER.as_millis() {
                    woken_ms = *at_ms;
                }
                prop_assert!(wait_ms == 0 || u128::from(at_ms - woken_ms) + wait_ms <= WINDOW.as_millis());
            }
        }
    }
}
