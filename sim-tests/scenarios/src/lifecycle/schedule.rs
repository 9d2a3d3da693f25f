//! Draws the steps of a life cycle, and the faults that strike during them.
//!
//! The times of such a plan count only while steps run under faults: a step owns the faults that begin within its own
//! time, and meets them from the moment at which it calls for them.

use keelstone_env::{bug::LifecycleBug, Random};
use keelstone_world::SeededRandom;

use super::{CLIENT, MASTERS, SHELL, WORKERS};
use crate::{
    constants::FAULTS_TIME_MAX,
    faults::{self, Fault, Kind, Step},
    plan::{Knobs, Lifecycle},
    Plan, Scenario,
};

/// Steps after the founding.
const STEPS: usize = 3;
/// How long the faults of one step last at most.
const FAULTS_MS: u64 = 10_000;
/// The amount of a step is the seed of its victim and its variant.
const VARIANTS: u64 = 1_000_000;
/// These are drawn twice as often: they show what earlier steps have left in the backups.
const FREQUENT: [Step; 3] = [Step::RestoreDirectory, Step::RestoreBucket, Step::RotateKey];
/// The steps of [`Step::Months`] that make three years.
const MONTHS_STEPS: usize = 24;
/// What the first year has besides, so that its traces have two years to go away.
const FIRST_YEAR: [Step; 5] = [Step::Leave, Step::RotateCertificates, Step::RotateKey, Step::RestoreBucket, Step::Join];
/// Flushing a whole cluster's state after every few writes would take most of a run's time.
const FLUSH_BYTES_MIN: u64 = 256 << 10;
const FLUSH_MS_MIN: u64 = 4_000;

pub fn plan(seed: u64, years: bool, bug: Option<LifecycleBug>) -> Plan {
    let mut knobs = Knobs::draw(&SeededRandom::derive(seed, "knobs"));
    (knobs.flush_bytes, knobs.flush_ms) = (knobs.flush_bytes.max(FLUSH_BYTES_MIN), knobs.flush_ms.max(FLUSH_MS_MIN));
    knobs.lifecycle = Some(Lifecycle { years, bug });
    let random = SeededRandom::derive(seed, "steps");
    let mut steps = vec![Step::Found];
    if years {
        steps.extend(FIRST_YEAR.into_iter().flat_map(|step| [Step::Months, step]));
        steps.extend([Step::Months; MONTHS_STEPS - FIRST_YEAR.len()]);
    } else {
        let all = Kind::ALL.iter().filter_map(|kind| if let Kind::Step(step) = kind { Some(*step) } else { None });
        let all: Vec<Step> = all.filter(|step| *step != Step::Found).chain(FREQUENT).collect();
        steps.extend((0..STEPS).map(|_| all[random.below(all.len() as u64) as usize]));
    }
    let (mut faults, mut at_ms) = (Vec::new(), 0);
    for step in steps {
        let for_ms = if step == Step::Months { 0 } else { FAULTS_MS };
        let amount = random.below(VARIANTS) as i64;
        faults.push(Fault { at_ms, for_ms, kind: Kind::Step(step), hosts: Vec::new(), links: Vec::new(), amount });
        at_ms += for_ms;
    }
    debug_assert!(u128::from(at_ms) <= FAULTS_TIME_MAX.as_millis());
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    let masters = names(&MASTERS[..knobs.masters.clamp(2, 3) as usize]);
    let hosts = faults::Hosts { masters, workers: names(&WORKERS), clients: names(&[CLIENT, SHELL]) };
    faults.extend(faults::lanes(seed, &hosts).into_iter().filter(|fault| !fault.kind.lasts() && fault.at_ms < at_ms));
    faults.sort_by_key(|fault| fault.at_ms);
    Plan {
        seed,
        scenario: Scenario::Operator,
        plant: None,
        operations_min: 0,
        load_ms_min: 0,
        workloads: vec!["objects".to_owned()],
        knobs,
        faults,
        is_case: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fifty_seeds_have_every_step() {
        let drawn: Vec<Kind> =
            (1..=50).flat_map(|seed| plan(seed, false, None).faults).map(|fault| fault.kind).collect();
        for step in Kind::ALL.iter().filter(|kind| matches!(kind, Kind::Step(_))) {
            assert!(drawn.contains(step), "{step:?}");
        }
    }
}
