//! Draws the acts of the operator, which the scenario `operator` carries out beside the other lanes.

use keelstone_env::Random;
use keelstone_world::SeededRandom;

use super::{Fault, Hosts, Kind, kind::Act, schedule};
use crate::constants::{FAULT_MS_MAX, FAULT_MS_MIN, FAULTS_BEGIN_MS};

const ACTS: usize = 8;
/// Between the earliest times of two acts. Most acts take longer, and the next one follows at once.
const INTERVAL_MS: u64 = 4_000;
/// The amount of an act is the seed of its victim and its variant.
const VARIANTS: u64 = 1_000_000;
/// These have the most variants, so a seed may have them several times.
const FREQUENT: [Act; 3] = [Act::EmptyFolder, Act::EmptyFolder, Act::OldFolder];

/// Acts in a seeded order, and the faults of the other lanes but for those that last.
pub fn draw(seed: u64, hosts: &Hosts) -> Vec<Fault> {
    let random = SeededRandom::derive(seed, "acts");
    let all = Kind::ALL.iter().copied().filter(|kind| matches!(kind, Kind::Act(_)));
    let mut kinds: Vec<Kind> = all.chain(FREQUENT.map(Kind::Act)).collect();
    let mut faults = schedule::lanes(seed, hosts);
    faults.retain(|fault| !fault.kind.lasts());
    faults.extend((FAULTS_BEGIN_MS..).step_by(INTERVAL_MS as usize).take(ACTS).map(|at_ms| Fault {
        at_ms,
        for_ms: FAULT_MS_MIN + random.below(FAULT_MS_MAX - FAULT_MS_MIN),
        kind: kinds.swap_remove(random.below(kinds.len() as u64) as usize),
        hosts: Vec::new(),
        links: Vec::new(),
        amount: random.below(VARIANTS) as i64,
    }));
    faults.sort_by_key(|fault| fault.at_ms);
    faults
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, Plan, Scenario};

    #[test]
    fn sixty_mixed_seeds_have_every_act() {
        let plans = (1..=60).map(|seed| Plan::draw(&Options::new(seed, Scenario::Mixed)));
        let drawn: Vec<Kind> = plans.flat_map(|plan| plan.faults).map(|fault| fault.kind).collect();
        for act in Kind::ALL.iter().filter(|kind| matches!(kind, Kind::Act(_))) {
            assert!(drawn.contains(act), "{act:?}");
        }
    }
}
