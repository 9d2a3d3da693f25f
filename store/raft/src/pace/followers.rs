//! What a leader knows of its followers from the answers to its heartbeats. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tokio::time::Instant;

use super::Delays;

#[derive(Clone, Copy, Debug)]
struct Follower {
    /// `round_trip` is the shorter of the last two, because a single one may include a stall or a reconnection.
    delays: Delays,
    last_round_trip: Duration,
}

/// The followers of one term.
#[derive(Clone, Debug)]
pub(super) struct Followers {
    pub term: u64,
    /// One set of voters, or two while the membership changes.
    pub voters: Vec<BTreeSet<u64>>,
    /// The election time-out that each follower has told last.
    pub timeouts: BTreeMap<u64, Duration>,
    leader: u64,
    elected: Instant,
    heard: BTreeMap<u64, Instant>,
    measured: BTreeMap<u64, Follower>,
}

impl Followers {
    pub fn new(leader: u64, term: u64, now: Instant) -> Self {
        let (timeouts, heard, measured) = Default::default();
        Self { term, voters: Vec::new(), timeouts, leader, elected: now, heard, measured }
    }

    pub fn note_heard(&mut self, id: u64, now: Instant) {
        self.heard.insert(id, now);
    }

    pub fn note_delays(&mut self, id: u64, delays: Delays) {
        let before = self.measured.get(&id).map_or(Duration::MAX, |follower| follower.last_round_trip);
        let round_trip = delays.round_trip.min(before);
        self.measured
            .insert(id, Follower { delays: Delays { round_trip, ..delays }, last_round_trip: delays.round_trip });
    }

    pub fn delays_of(&self, id: u64) -> Option<Delays> {
        self.measured.get(&id).map(|follower| follower.delays)
    }

    pub fn longest_timeout(&self) -> Duration {
        self.voters.iter().flatten().filter_map(|id| self.timeouts.get(id)).copied().max().unwrap_or_default()
    }

    /// The other voters of each set, and how many of them a quorum needs.
    fn quorums(&self) -> impl Iterator<Item = (impl Iterator<Item = &u64>, usize)> {
        self.voters.iter().map(|voters| {
            let needed = voters.len() / 2 + usize::from(!voters.contains(&self.leader));
            (voters.iter().filter(|id| **id != self.leader), needed)
        })
    }

    /// When a quorum was last heard. A follower that was never heard counts from the election.
    pub fn quorum_heard(&self, now: Instant) -> Instant {
        let of_each = self.quorums().filter_map(|(others, needed)| {
            let mut heard: Vec<_> = others.map(|id| self.heard.get(id).copied().unwrap_or(self.elected)).collect();
            heard.sort_unstable_by(|one, other| other.cmp(one));
            heard.get(needed.checked_sub(1)?).copied()
        });
        of_each.min().unwrap_or(now)
    }

    /// The delays of the slowest follower in the fastest quorum, with the longest gap that any voter has seen. Followers that
    /// are overdue by `silence_max` do not count; `None` if no follower does.
    pub fn quorum_delays(&self, now: Instant, silence_max: Duration) -> Option<Delays> {
        let of_live = |id: &u64| {
            let (heard, delays) = (self.heard.get(id)?, self.delays_of(*id)?);
            (now < *heard + silence_max + 2 * delays.round_trip).then_some(delays)
        };
        let commit_time = |delays: &Delays| delays.sync + delays.round_trip;
        let of_each = self.quorums().filter_map(|(others, needed)| {
            let mut live: Vec<_> = others.filter_map(of_live).collect();
            let gap = live.iter().map(|delays| delays.gap).max()?;
            live.sort_unstable_by_key(commit_time);
            Some(Delays { gap, ..live.into_iter().take(needed).next_back()? })
        });
        of_each.max_by_key(commit_time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENCE_MAX: Duration = Duration::from_millis(600);

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Member 1 leads `size` voters; the members 2, 3, ... were heard at `start` with these round trips.
    fn followers(size: u64, round_trips_ms: &[u64]) -> (Followers, Instant) {
        let start = keelstone_env::Env::os().now();
        let mut followers = Followers { voters: vec![(1..=size).collect()], ..Followers::new(1, 7, start) };
        for (id, round_trip_ms) in (2..).zip(round_trips_ms) {
            followers.note_heard(id, start);
            followers.note_delays(id, Delays { round_trip: ms(*round_trip_ms), ..Delays::default() });
        }
        (followers, start)
    }

    fn round_trip(followers: &Followers, now: Instant) -> Option<Duration> {
        followers.quorum_delays(now, SILENCE_MAX).map(|delays| delays.round_trip)
    }

    #[test]
    fn a_slow_follower_counts_only_while_the_quorum_needs_it() {
        let (mut three, start) = followers(3, &[1, 500]);
        assert_eq!(round_trip(&three, start), Some(ms(1)));
        three.note_heard(3, start + ms(700));
        assert_eq!(round_trip(&three, start + ms(700)), Some(ms(500)), "the near one has died");
        assert_eq!(round_trip(&three, start + ms(5_000)), None);
        let (five, start) = followers(5, &[900, 3, 1, 500]);
        assert_eq!(round_trip(&five, start), Some(ms(3)));
        let (with_learner, start) = followers(1, &[500]);
        assert_eq!(round_trip(&with_learner, start), None);
    }

    #[test]
    fn one_late_answer_is_no_slow_link() {
        let (mut two, start) = followers(2, &[1]);
        for expected_ms in [1, 9_000] {
            two.note_delays(2, Delays { round_trip: ms(9_000), ..Delays::default() });
            assert_eq!(round_trip(&two, start), Some(ms(expected_ms)));
        }
    }

    #[test]
    fn a_quorum_is_heard_when_each_set_of_voters_has_one() {
        let (mut five, start) = followers(5, &[]);
        let [first, second, now] = [100, 200, 300].map(|after| start + ms(after));
        five.note_heard(2, first);
        assert_eq!(five.quorum_heard(now), start);
        five.note_heard(3, second);
        assert_eq!(five.quorum_heard(now), first);
        five.voters.push([3, 4].into());
        assert_eq!(five.quorum_heard(now), start, "the leader does not vote in the second set");
        assert_eq!(followers(1, &[]).0.quorum_heard(now), now);
    }
}
