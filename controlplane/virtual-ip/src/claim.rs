//! Pure: when a master takes, announces and gives up the virtual IP.

use std::time::Duration;

use tokio::time::Instant;

/// The kernel keeps the address for so long after a renewal, and so long answers for a master that is dead or frozen.
pub const LIFETIME_S: u32 = 4;
const RENEWAL: Duration = Duration::from_secs(1);
/// A new holder announces at this interval for as long as the last one's kernel may answer too: neighbours believe
/// whichever answer comes first, but every announcement.
pub const BURST_INTERVAL: Duration = Duration::from_millis(200);
const BURST: Duration = Duration::from_secs(LIFETIME_S as u64 + 1);
/// A ready master waits so long for a new leader's first announcement. One that has just been restarted may not be ready.
const NEW_LEADER_TIMEOUT: Duration = Duration::from_millis(350);
/// Masters wait up to so much longer, at random, so that the first to end a silence is heard by the others.
pub const JITTER_MAX: Duration = Duration::from_secs(1);

/// How well a master can serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fitness {
    /// It has no quorum and no carrier.
    Unplugged,
    /// It answers at most from memory.
    Alive,
    /// Its API server is ready, and it hears the store's leader.
    Ready,
    /// It is ready and the store's leader.
    Leader,
}

impl Fitness {
    /// The interval of a holder's announcements. A holder that is not ready outlasts a ready master's time-out.
    fn interval(self) -> Duration {
        Duration::from_secs(if matches!(self, Self::Ready | Self::Leader) { 1 } else { 5 })
    }

    /// The silence after which a master takes the address.
    fn timeout(self) -> Duration {
        self.interval() + Duration::from_secs(2)
    }
}

/// The actions to take now.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// Take the address, or keep it for longer.
    pub hold: bool,
    pub announce: bool,
    pub release: bool,
}

/// One master's claim to the address.
pub struct Claim {
    /// When another master last announced the address, or this one could not have heard it.
    heard: Instant,
    has_heard: bool,
    /// When the store got a leader that has not been heard yet.
    elected: Option<Instant>,
    holding: Option<Holding>,
}

struct Holding {
    renew: Instant,
    announced: Option<Instant>,
    /// As it was at the last announcement: a master that has just found its quorum again first listens for the leader.
    interval: Duration,
    burst_end: Instant,
}

impl Claim {
    pub fn new(now: Instant) -> Self {
        Self { heard: now, has_heard: false, elected: None, holding: None }
    }

    pub fn is_held(&self) -> bool {
        self.holding.is_some()
    }

    /// Whether another master holds the address, so that only the leader has anything to decide.
    pub fn is_settled(&self, now: Instant) -> bool {
        self.has_heard && self.elected.is_none() && !self.is_held() && now < self.heard + Fitness::Ready.timeout()
    }

    /// The store has a new leader, which should announce the address at once.
    pub fn expect_leader(&mut self, now: Instant) {
        self.elected = Some(now);
    }

    /// `has_rival`: another machine has announced the address since the last step. `jitter` is below [`JITTER_MAX`].
    pub fn step(&mut self, now: Instant, fitness: Fitness, has_rival: bool, jitter: Duration) -> Step {
        let is_leader = fitness == Fitness::Leader;
        if !is_leader && (has_rival || fitness == Fitness::Unplugged) {
            (self.heard, self.has_heard, self.elected) = (now, has_rival, None);
            return Step { release: self.holding.take().is_some(), ..Step::default() };
        }
        let is_leader_late = self.elected.is_some_and(|elected| now >= elected + NEW_LEADER_TIMEOUT + jitter / 4);
        let is_due = now >= self.heard + fitness.timeout() + jitter || (fitness == Fitness::Ready && is_leader_late);
        if !(is_leader || is_due || self.is_held()) {
            return Step::default();
        }
        let new = Holding { renew: now, announced: None, interval: fitness.interval(), burst_end: now + BURST };
        let holding = self.holding.get_or_insert(new);
        if has_rival {
            holding.burst_end = now + BURST;
        }
        let interval = match (now < holding.burst_end, is_leader) {
            (true, _) => BURST_INTERVAL,
            (false, true) => fitness.interval(),
            (false, false) => holding.interval,
        };
        let announce = holding.announced.is_none_or(|last| now >= last + interval);
        if announce {
            (holding.announced, holding.interval) = (Some(now), fitness.interval());
        }
        let hold = now >= holding.renew;
        if hold {
            holding.renew = now + RENEWAL;
        }
        Step { hold, announce, release: false }
    }
}

#[cfg(test)]
mod tests {
    use super::{Fitness::*, *};

    /// Three masters that hear each other's announcements.
    struct Network {
        now: Instant,
        claims: [Claim; 3],
        unread: [bool; 3],
        announcements: usize,
    }

    impl Network {
        fn new() -> Self {
            let now = Instant::now();
            Self { now, claims: [(); 3].map(|()| Claim::new(now)), unread: [false; 3], announcements: 0 }
        }

        /// Runs for some rounds; a master without a fitness is frozen. Returns the holders that run, after each change.
        fn run(&mut self, rounds: u32, masters: [Option<Fitness>; 3]) -> Vec<(u32, Vec<usize>)> {
            let mut changes: Vec<(u32, Vec<usize>)> = Vec::new();
            for round in 0..rounds {
                self.now += BURST_INTERVAL;
                for (at, fitness) in masters.iter().enumerate().filter_map(|(at, fitness)| Some((at, (*fitness)?))) {
                    let has_rival = std::mem::take(&mut self.unread[at]);
                    if self.claims[at].step(self.now, fitness, has_rival, Duration::ZERO).announce {
                        self.announcements += 1;
                        (0..3).filter(|other| *other != at).for_each(|other| self.unread[other] = true);
                    }
                }
                let holders = (0..3).filter(|at| masters[*at].is_some() && self.claims[*at].is_held()).collect();
                if changes.last().is_none_or(|(_, last)| *last != holders) {
                    changes.push((round, holders));
                }
            }
            changes
        }
    }

    #[test]
    fn the_leader_takes_the_address_at_once_and_a_thawed_holder_gives_way_in_silence() {
        let mut network = Network::new();
        assert_eq!(network.run(100, [Some(Leader), Some(Ready), Some(Ready)]), [(0, vec![0])]);
        assert_eq!(network.announcements, 25 + 15, "a burst, then one a second");
        assert_eq!(network.run(100, [None, Some(Ready), Some(Leader)]), [(0, vec![2])]);
        assert_eq!(network.run(100, [Some(Alive), Some(Ready), Some(Leader)]), [(0, vec![2])]);
        assert_eq!(network.announcements, 2 * (25 + 15) + 20);
    }

    #[test]
    fn without_a_quorum_the_holder_stays_and_a_dead_one_gets_one_successor() {
        let mut network = Network::new();
        network.run(25, [Some(Leader), Some(Ready), Some(Ready)]);
        assert_eq!(network.run(6, [Some(Leader), Some(Ready), Some(Ready)]), [(0, vec![0])]);
        assert_eq!(network.run(500, [Some(Alive); 3]), [(0, vec![0])]);
        let changes = network.run(500, [None, Some(Alive), Some(Alive)]);
        assert!(matches!(&changes[..], [_, (..=35, holders)] if *holders == [1]), "{changes:?}");
    }

    #[test]
    fn a_ready_master_stands_in_for_a_leader_that_is_not() {
        let mut network = Network::new();
        network.run(100, [Some(Leader), Some(Ready), Some(Ready)]);
        let changes = network.run(500, [Some(Alive), Some(Alive), Some(Ready)]);
        assert!(matches!(changes.last(), Some((..=25, holders)) if *holders == [2]), "{changes:?}");
    }

    #[test]
    fn a_new_leader_that_is_not_ready_is_not_waited_for() {
        for (new_leader, expected) in [(Alive, vec![(0, vec![]), (1, vec![1])]), (Leader, vec![(0, vec![2])])] {
            let mut network = Network::new();
            network.run(100, [Some(Leader), Some(Ready), Some(Ready)]);
            network.claims.iter_mut().for_each(|claim| claim.expect_leader(network.now));
            assert_eq!(network.run(100, [None, Some(Ready), Some(new_leader)]), expected);
        }
    }

    #[test]
    fn a_master_without_a_carrier_holds_nothing_and_listens_when_it_is_back() {
        let mut network = Network::new();
        network.run(1, [Some(Leader), None, None]);
        assert_eq!(network.run(100, [Some(Unplugged), None, None]), [(0, vec![])]);
        assert_eq!(network.run(100, [Some(Ready), None, None]), [(0, vec![]), (14, vec![0])]);
    }

    #[test]
    fn the_leader_answers_a_rival_but_not_each_packet() {
        let (now, zero) = (Instant::now(), Duration::ZERO);
        let mut claim = Claim::new(now);
        assert_eq!(claim.step(now, Leader, false, zero), Step { hold: true, announce: true, release: false });
        let later = now + 2 * BURST;
        claim.step(later, Leader, false, zero);
        assert_eq!(claim.step(later + BURST_INTERVAL / 2, Leader, true, zero), Step::default());
        assert!(claim.step(later + BURST_INTERVAL, Leader, false, zero).announce);
    }
}
