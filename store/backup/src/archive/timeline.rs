//! Which revision a backup has for a time, and for which times it has none. Pure.
//!
//! While its member runs and has a leader, a backup writes a frame every few seconds. A longer pause is a gap: the cluster
//! may have acknowledged writes then, which the backup received later or never.

use keelstone_env::bug::LifecycleBug;

use super::{format_time, frame::Frame};
use crate::constants::{LAG_MAX, STRETCHES_LISTED_MAX};

const LAG_MS_MAX: u64 = LAG_MAX.as_secs() * 1000;

/// A revision that was the store's newest at a time.
#[derive(Clone, Copy, prost::Message)]
pub(super) struct Point {
    #[prost(int64, tag = "1")]
    pub revision: i64,
    #[prost(uint64, tag = "2")]
    pub unix_ms: u64,
    /// It only confirms that nothing has changed.
    #[prost(bool, tag = "3")]
    pub is_mark: bool,
}

impl Point {
    /// `None` for a frame that a member may also write while it is behind the cluster.
    pub fn of(frame: &Frame) -> Option<Self> {
        let (revision, unix_ms) = (frame.through, frame.unix_ms);
        let is_mark = *frame == Frame { through: revision, unix_ms, ..Frame::default() };
        (is_mark || !frame.changes.is_empty()).then_some(Self { revision, unix_ms, is_mark })
    }
}

/// The points of a backup in the order of their revisions, each with the last time for which it stands.
pub(super) struct Timeline(Vec<(Point, u64)>);

impl Timeline {
    pub fn new(mut points: Vec<Point>) -> Self {
        points.sort_by_key(|point| point.revision);
        let mut spans: Vec<(Point, u64)> = Vec::with_capacity(points.len());
        // The earliest time of the later points, so that a clock that was ahead for a while hides no gap.
        let mut later_unix_ms = u64::MAX;
        for point in points.into_iter().rev() {
            let is_confirmed = spans.last().is_some_and(|(next, _)| next.is_mark && next.revision == point.revision);
            let end = point.unix_ms.saturating_add(LAG_MS_MAX).max(if is_confirmed { later_unix_ms } else { 0 });
            spans.push((point, if LifecycleBug::LatestCopy.is_planted() { u64::MAX } else { end }));
            later_unix_ms = later_unix_ms.min(point.unix_ms);
        }
        spans.reverse();
        Self(spans)
    }

    /// When the newest revision was last known to be the newest.
    pub fn end_unix_ms(&self) -> Option<u64> {
        self.0.last().map(|(point, _)| point.unix_ms)
    }

    /// If the clock was set back a little and showed the time twice, the first counts: that loses no more than the lag, whereas
    /// the second may have the very write that is to be undone.
    ///
    /// # Errors
    /// Says why no revision stands for that time.
    pub fn revision_at(&self, unix_ms: u64) -> Result<i64, String> {
        let covers = |(point, end): &(Point, u64)| (point.unix_ms..=*end).contains(&unix_ms);
        let (Some(first), Some(last)) = (self.0.iter().position(covers), self.0.iter().rposition(covers)) else {
            return Err(self.gap_at(unix_ms));
        };
        let revision = self.0[last].0.revision;
        let between = &self.0[first..=last];
        let is_much_later = |(point, _): &(Point, u64)| point.unix_ms > unix_ms.saturating_add(LAG_MS_MAX);
        let until_passed = between.iter().take_while(|(point, _)| point.unix_ms <= unix_ms);
        let earlier = until_passed.last().map_or(revision, |(point, _)| point.revision);
        match earlier != revision && between.iter().any(is_much_later) {
            false => Ok(earlier),
            true => Err(format!(
                "the backup's clock was set back, and showed that time at revision {earlier} and at revision {revision}: \
                 choose one with --to-revision"
            )),
        }
    }

    fn gap_at(&self, unix_ms: u64) -> String {
        let times = || self.0.iter().map(|(point, _)| point.unix_ms);
        let (before, after) = (times().filter(|at| *at <= unix_ms).max(), times().filter(|at| *at > unix_ms).min());
        match (before.map(format_time), after.map(format_time)) {
            (Some(before), Some(after)) => format!(
                "the backup has a gap from {before} to {after}, when its master was down or had no quorum; another master's \
                 backup may have that time"
            ),
            (Some(before), None) => format!("the backup ends at {before}"),
            (None, Some(after)) => format!("the backup starts at {after}"),
            (None, None) => "the backup is empty".to_owned(),
        }
    }

    /// The stretches of time that can be restored, for people; of many, those around `unix_ms`.
    pub fn stretches(&self, unix_ms: u64) -> String {
        let mut spans = Vec::from_iter(self.0.iter().map(|(point, end)| (point.unix_ms, *end)));
        spans.sort_unstable();
        // The first and the last point of each, and its end.
        let mut all: Vec<(u64, u64, u64)> = Vec::new();
        for (start, end) in spans {
            match all.last_mut() {
                Some(last) if start <= last.2 => (last.1, last.2) = (start, end.max(last.2)),
                _ => all.push((start, start, end)),
            }
        }
        let skipped = all.partition_point(|stretch| stretch.0 <= unix_ms).saturating_sub(STRETCHES_LISTED_MAX / 2);
        let listed = all.iter().skip(skipped.min(all.len().saturating_sub(STRETCHES_LISTED_MAX)));
        let listed = listed.map(|&(first, last, _)| match (format_time(first), format_time(last)) {
            (first, last) if first == last => first,
            (first, last) => format!("{first} to {last}"),
        });
        let listed = Vec::from_iter(listed.take(STRETCHES_LISTED_MAX)).join(", ");
        match all.len() {
            0 => "none".to_owned(),
            1..=STRETCHES_LISTED_MAX => listed,
            count => format!("{listed}, and {} more", count - STRETCHES_LISTED_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of revisions and seconds; a repeated revision is a mark.
    fn timeline(points: &[(i64, u64)]) -> Timeline {
        let point = |(at, &(revision, unix_s)): (usize, &(i64, u64))| Point {
            revision,
            unix_ms: unix_s * 1000,
            is_mark: at > 0 && points[at - 1].0 == revision,
        };
        Timeline::new(points.iter().enumerate().map(point).collect())
    }

    #[test]
    fn a_point_stands_for_the_lag_or_until_it_is_confirmed() {
        let line = timeline(&[(2, 10), (3, 60), (3, 120)]);
        assert_eq!(line.revision_at(10_000 + LAG_MS_MAX), Ok(2));
        let gap = line.revision_at(10_001 + LAG_MS_MAX).unwrap_err();
        assert!(gap.contains("gap from 1970-01-01T00:00:10Z to 1970-01-01T00:01:00Z"), "{gap}");
        assert_eq!(line.revision_at(100_000), Ok(3));
        assert_eq!(line.revision_at(9_999).unwrap_err(), "the backup starts at 1970-01-01T00:00:10Z");
        assert_eq!(line.revision_at(u64::MAX).unwrap_err(), "the backup ends at 1970-01-01T00:02:00Z");
        assert_eq!(line.stretches(0), "1970-01-01T00:00:10Z, 1970-01-01T00:01:00Z to 1970-01-01T00:02:00Z");
    }

    #[test]
    fn a_clock_that_jumps_neither_hides_a_gap_nor_restores_later_writes() {
        let ahead = timeline(&[(2, 10), (2, 9_000), (3, 40), (4, 100)]);
        assert_eq!(ahead.revision_at(45_000), Ok(3));
        assert!(ahead.revision_at(70_000).unwrap_err().contains("gap"));
        let behind = timeline(&[(2, 100), (3, 105), (4, 200), (5, 1), (6, 101), (7, 210)]);
        assert!(behind.revision_at(102_000).unwrap_err().contains("at revision 2 and at revision 6"));
        assert_eq!(behind.revision_at(205_000), Ok(4));
        let small_step = timeline(&[(2, 100), (3, 102), (4, 101), (5, 103)]);
        assert_eq!([101_000, 102_000, 103_000].map(|at| small_step.revision_at(at)), [Ok(2), Ok(4), Ok(5)]);
    }

    #[test]
    fn of_many_stretches_those_around_the_time_are_listed() {
        let of = |count: u64| timeline(&Vec::from_iter((1..=count).map(|at| (at.cast_signed(), at * 60))));
        assert!(!of(STRETCHES_LISTED_MAX as u64).stretches(0).contains("more"));
        let listed = of(30).stretches(15 * 60_000 + 30_000);
        assert!(listed.starts_with("1970-01-01T00:12:00Z") && listed.ends_with("00:19:00Z, and 22 more"), "{listed}");
    }
}
