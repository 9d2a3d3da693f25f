//! Tells a slow disk, a slow link and a lagging follower from a short stall, by samples that are some seconds apart. Pure.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use tokio::time::Instant;

/// A disk or link is slow once [`SAMPLES_TO_DECIDE`] of these latest samples are, and until as many in a row are not.
const SAMPLES_MAX: usize = 5;
const SAMPLES_TO_DECIDE: usize = 3;
/// A follower lags if it takes this long to receive what was committed. A write on the slowest hardware takes half of it.
const LAG_TIME_MAX: Duration = Duration::from_secs(15);

/// What has been slow for some time, as one member finds it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Slowness {
    /// The typical time of a sync of this member's log, if that is slow.
    pub sync: Option<Duration>,
    /// The typical round trip of each slow link, by the id of the other member.
    pub round_trips: BTreeMap<u64, Duration>,
    /// The entries that each lagging follower lacks; empty unless this member leads.
    pub lags: BTreeMap<u64, u64>,
}

/// The measurements of one round.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sample {
    /// `None` if there was no new sync.
    pub sync: Option<Duration>,
    /// For each other member; `None` if it did not answer.
    pub round_trips: BTreeMap<u64, Option<Duration>>,
    pub committed: u64,
    /// The entries that each follower lacks, if this member leads.
    pub lags: BTreeMap<u64, u64>,
}

pub(crate) struct Judge {
    threshold: Duration,
    syncs: Series,
    links: BTreeMap<u64, Series>,
    followers: BTreeMap<u64, Progress>,
}

#[derive(Default)]
struct Series {
    latest: VecDeque<Duration>,
    /// The median of the slow samples, while they count.
    typical: Option<Duration>,
}

/// A follower on its way to the index that was committed at `since`.
struct Progress {
    goal: u64,
    since: Instant,
    is_lagging: bool,
}

impl Judge {
    /// A sync or round trip of `threshold` or more is slow.
    pub fn new(threshold: Duration) -> Self {
        Self { threshold, syncs: Series::default(), links: BTreeMap::new(), followers: BTreeMap::new() }
    }

    pub fn next(&mut self, mut sample: Sample, now: Instant) -> Slowness {
        self.syncs.add(sample.sync, self.threshold);
        self.links.retain(|id, _| sample.round_trips.contains_key(id));
        for (id, took) in &sample.round_trips {
            self.links.entry(*id).or_default().add(*took, self.threshold);
        }
        // A follower that does not answer is down, not behind.
        sample.lags.retain(|id, lag| *lag > 0 && sample.round_trips.get(id).is_some_and(Option::is_some));
        self.followers.retain(|id, _| sample.lags.contains_key(id));
        let committed = sample.committed;
        sample.lags.retain(|id, lag| {
            let fresh = Progress { goal: committed, since: now, is_lagging: false };
            self.followers.entry(*id).or_insert(fresh).is_lagging(committed, *lag, now)
        });
        let round_trips = self.links.iter().filter_map(|(id, link)| Some((*id, link.typical?))).collect();
        Slowness { sync: self.syncs.typical, round_trips, lags: sample.lags }
    }
}

impl Series {
    fn add(&mut self, sample: Option<Duration>, threshold: Duration) {
        let Some(sample) = sample else { return };
        self.latest.truncate(SAMPLES_MAX - 1);
        self.latest.push_front(sample);
        let mut slow: Vec<Duration> = self.latest.iter().copied().filter(|took| *took >= threshold).collect();
        slow.sort_unstable();
        if slow.len() >= SAMPLES_TO_DECIDE {
            self.typical = Some(slow[slow.len() / 2]);
        } else if self.latest.iter().take(SAMPLES_TO_DECIDE).all(|took| *took < threshold) {
            self.typical = None;
        }
    }
}

impl Progress {
    fn is_lagging(&mut self, committed: u64, lag: u64, now: Instant) -> bool {
        let is_late = now >= self.since + LAG_TIME_MAX;
        if committed.saturating_sub(lag) >= self.goal {
            *self = Self { goal: committed, since: now, is_lagging: is_late && self.is_lagging };
        } else {
            self.is_lagging |= is_late;
        }
        self.is_lagging
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::constants::PEER_PROBE_INTERVAL;

    const THRESHOLD_MS: u64 = 200;

    fn judged(samples: impl IntoIterator<Item = Sample>) -> Vec<Slowness> {
        let (mut judge, start) = (Judge::new(Duration::from_millis(THRESHOLD_MS)), keelstone_env::Env::os().now());
        samples
            .into_iter()
            .zip(0..)
            .map(|(sample, round)| judge.next(sample, start + round * PEER_PROBE_INTERVAL))
            .collect()
    }

    /// The rounds in which follower 2 lags, if 100 entries are committed in each and it lacks these.
    fn lagging(lags: &[u64], answers: bool) -> Vec<usize> {
        let sample = |(lag, round): (&u64, u64)| Sample {
            round_trips: [(2, answers.then_some(Duration::ZERO))].into(),
            committed: 10_000 + 100 * round,
            lags: [(2, *lag)].into(),
            sync: None,
        };
        let all = judged(lags.iter().zip(0..).map(sample));
        (0..all.len()).filter(|round| !all[*round].lags.is_empty()).collect()
    }

    #[test]
    fn a_follower_lags_by_time_and_not_by_its_entries_in_flight() {
        assert!(lagging(&[200; 12], true).is_empty());
        assert_eq!(lagging(&[450; 12], true), Vec::from_iter(3..12));
        assert_eq!(lagging(&[900, 800, 700, 600, 500, 0, 40], true), [3, 4]);
        assert!(lagging(&[900; 12], false).is_empty());
    }

    proptest! {
        #[test]
        fn three_slow_samples_begin_a_finding_and_only_three_fast_ones_end_it(
            samples in vec(prop::option::weighted(0.9, prop_oneof![0..THRESHOLD_MS, Just(THRESHOLD_MS), THRESHOLD_MS..3_000]), 1..40),
        ) {
            let samples: Vec<_> = samples.into_iter().map(|ms| ms.map(Duration::from_millis)).collect();
            let all = judged(samples.iter().map(|took| Sample { sync: *took, round_trips: [(2, *took)].into(), ..Sample::default() }));
            let mut expected = false;
            for (round, found) in all.iter().enumerate() {
                let latest = samples[..=round].iter().rev().flatten();
                let slow = |count| latest.clone().take(count).filter(|took| took.as_millis() >= THRESHOLD_MS.into()).count();
                expected = slow(5) >= 3 || (expected && slow(3) > 0);
                prop_assert_eq!(found.sync.is_some(), expected);
                prop_assert_eq!(found.round_trips.get(&2).copied(), found.sync);
                prop_assert!(found.sync.is_none_or(|typical| typical.as_millis() >= THRESHOLD_MS.into()));
            }
        }
    }
}
