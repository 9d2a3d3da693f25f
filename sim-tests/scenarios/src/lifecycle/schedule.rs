//! Draws the steps of a life cycle, and the faults that strike during them.
//!
//! The times of such a plan count only while steps run under faults: a step owns the faults that begin within its own
//! time, and meets them from the moment at which it calls for them.

use keelstone_env::{Random, bug::LifecycleBug};
use keelstone_world::SeededRandom;

use super::{CLIENT, MASTERS, SHELL, WORKERS};
use crate::{
    Plan, Scenario,
    constants::FAULTS_TIME_MAX,
    faults::{self, Fault, Kind, Step},
    plan::{Knobs, Lifecycle},
};

/// Steps after the founding.
const STEPS: usize = 3;
/// How long the faults of one step last at most.
const FAULTS_MS: u64 = 10_000;
/// The amount of a step is the seed of its victim and its variant.
const VARIANTS: u64 = 1_000_000;
/// These are drawn twice as often: they show what earlier steps have left in the backups and in the masters' files.
const FREQUENT: [Step; 4] = [Step::RestoreDirectory, Step::RestoreBucket, Step::RotateKey, Step::ChangeSettings];
/// These have their places, and are not drawn.
const PLACED: [Step; 3] = [Step::Found, Step::Upgrade, Step::Finalize];
/// One of so many clusters is founded by the previous release. Their seeds are odd, because that has no tunnels for NAT.
const UPGRADED_ONE_IN: u64 = 6;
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
    knobs.masters = match bug {
        // A single master has nobody to disagree with.
        Some(LifecycleBug::OutdatedFile | LifecycleBug::MiscountedMaster) => 3,
        // So that masters join after the first worker.
        Some(LifecycleBug::FixedTunnels) => 1,
        _ => knobs.masters,
    };
    let random = SeededRandom::derive(seed, "steps");
    let mut steps = vec![Step::Found];
    if years {
        steps.extend(FIRST_YEAR.into_iter().flat_map(|step| [Step::Months, step]));
        steps.extend([Step::Months; MONTHS_STEPS - FIRST_YEAR.len()]);
    } else {
        let all = Kind::ALL.iter().filter_map(|kind| if let Kind::Step(step) = kind { Some(*step) } else { None });
        let all: Vec<Step> = all.filter(|step| !PLACED.contains(step)).chain(FREQUENT).collect();
        let draw = || all[random.below(all.len() as u64) as usize];
        match seed % UPGRADED_ONE_IN {
            1 => steps.extend([Step::Upgrade, draw(), Step::Finalize]),
            _ => steps.extend((0..STEPS).map(|_| draw())),
        }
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
