//! A terminating pod's grace period. Pure.

use std::time::Duration;

use tokio::time::Instant;

/// The deadline by which all of a pod must have terminated, hooks and sidecars included. It counts by the
/// monotonic clock from when the agent sees the termination begin, whatever time it is elsewhere, and only
/// comes nearer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ending {
    pub until: Instant,
}

impl Ending {
    /// The deadline from `now` on, for a grace period of `grace_s`; `None` while the pod is not terminating.
    pub fn next(before: Option<Self>, grace_s: Option<u64>, now: Instant) -> Option<Self> {
        let until = now + Duration::from_secs(grace_s?);
        Some(Self { until: before.map_or(until, |before| before.until.min(until)) })
    }

    /// Whether the pod's deadline is earlier than before.
    pub fn is_nearer(now: Option<Self>, before: Option<Self>) -> bool {
        match (now, before) {
            (Some(now), Some(before)) => now.until < before.until,
            (now, before) => now.is_some() && before.is_none(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_to_end_only_shrinks() {
        let start = Instant::now();
        let at = |s: u64| start + Duration::from_secs(s);
        // (seconds since the pod was seen to end, the grace period as it is then, when it is over, whether that is sooner)
        let cases = [
            (0, 30, 30, true),
            (5, 30, 30, false),
            (10, 60, 30, false),
            (12, 5, 17, true),
            (13, 30, 17, false),
            (20, 1, 17, false),
        ];
        let mut ending = None;
        for (now, grace_s, until, nearer) in cases {
            let next = Ending::next(ending, Some(grace_s), at(now));
            assert_eq!(next.unwrap().until, at(until), "after {now} s");
            assert_eq!(Ending::is_nearer(next, ending), nearer, "after {now} s");
            ending = next;
        }
        assert_eq!(Ending::next(None, None, start), None);
        assert!(!Ending::is_nearer(None, ending));
    }
}
