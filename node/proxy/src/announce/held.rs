use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use keelstone_env::Backoff;
use tokio::time::Instant;

use crate::constants::{ADDRESS_RENEW_S, ANNOUNCE_FIRST_MS};

/// The addresses that this node has taken.
#[derive(Default)]
pub struct Held(BTreeMap<IpAddr, Due>);

struct Due {
    renew: Instant,
    /// Neighbours are told again after a pause that doubles: they may have missed it, or heard another node last.
    announce: Instant,
    backoff: Backoff,
}

/// The actions to take now.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// Addresses to take, or to keep for longer.
    pub take: Vec<IpAddr>,
    /// Addresses to give up.
    pub leave: Vec<IpAddr>,
    /// Addresses of which neighbours are to be told that they are here.
    pub announce: Vec<IpAddr>,
}

impl Step {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Held {
    pub fn step(&mut self, wanted: &BTreeSet<IpAddr>, now: Instant) -> Step {
        let mut step =
            Step { leave: self.0.keys().filter(|held| !wanted.contains(held)).copied().collect(), ..Step::default() };
        self.0.retain(|held, _| wanted.contains(held));
        for address in wanted {
            let backoff = Backoff::from_millis(ANNOUNCE_FIRST_MS, ADDRESS_RENEW_S * 1_000);
            let first = Due { renew: now, announce: now, backoff };
            let due = self.0.entry(*address).or_insert(first);
            if due.renew <= now {
                step.take.push(*address);
                due.renew = now + Duration::from_secs(ADDRESS_RENEW_S);
            }
            if due.announce <= now {
                step.announce.push(*address);
                due.announce = now + due.backoff.advance();
            }
        }
        step
    }

    /// When something is to be done again.
    pub fn next(&self) -> Option<Instant> {
        self.0.values().map(|due| due.renew.min(due.announce)).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_renewed_and_announced_less_and_less_often() {
        let (mut held, begun) = (Held::default(), Instant::now());
        let address: IpAddr = "192.0.2.1".parse().unwrap();
        let wanted = BTreeSet::from([address]);
        let (mut now, mut announced, mut renewed) = (begun, Vec::new(), Vec::new());
        while now < begun + Duration::from_secs(100) {
            let step = held.step(&wanted, now);
            let at = (now - begun).as_millis();
            announced.extend(step.announce.iter().map(|_| at));
            renewed.extend(step.take.iter().map(|_| at));
            now = held.next().unwrap();
        }
        assert_eq!(announced, [0, 500, 1_500, 3_500, 7_500, 15_500, 31_500, 61_500, 91_500]);
        assert_eq!(renewed, [0, 30_000, 60_000, 90_000]);
        assert_eq!(held.step(&BTreeSet::new(), now), Step { leave: vec![address], ..Step::default() });
        assert!(held.next().is_none() && held.step(&BTreeSet::new(), now).is_empty());
    }
}
