//! Draws slow hardware and time-outs that differ, for some seeds of the scenarios `store` and `stack`.

use keelstone_env::Random;
use keelstone_world::SeededRandom;

use super::Plan;
use crate::{
    Scenario,
    constants::*,
    faults::{Clock, Kind},
    hardware::Hardware,
    member::TIMINGS_MS,
    stack,
};

/// Seeds with these remainders are slow, so that even a short batch has its share in each scenario.
const SLOW_MODULUS: u64 = 9;
const SLOW_REMAINDERS: [u64; 2] = [2, 8];
const DIFFERENT_TIMEOUTS_PERCENT: u64 = 20;
/// A slow seed has each of slow disks, long round trips and thin links with this chance, and at least one.
const PART_PERCENT: u64 = 55;
/// A log that starts a segment, or is purged, with every write would multiply its syncs.
const SEGMENT_BYTES_MIN: u64 = 8 << 20;
const FLUSH_BYTES_MIN: u64 = 1 << 20;
const FLUSH_MS_MIN: u64 = 10_000;
/// The load lasts longer by so many times the hardware's delay.
const LOAD_DELAYS: u64 = 8;

pub fn draw(plan: &mut Plan) {
    if plan.scenario == Scenario::Operator {
        return;
    }
    let random = SeededRandom::derive(plan.seed, "slow");
    let is_slow = SLOW_REMAINDERS.contains(&(plan.seed % SLOW_MODULUS));
    if random.chance(DIFFERENT_TIMEOUTS_PERCENT) {
        plan.knobs.timeouts = 1 + random.below(TIMINGS_MS.len() as u64);
        // The bounds of these checks are promises for the default time-outs.
        plan.knobs.master_loss = 0;
        plan.knobs.node_loss *= u64::from(is_slow);
    }
    if is_slow {
        slow_down(plan, &random);
    }
}

fn hardware(random: &SeededRandom) -> Hardware {
    let one_of = |values: &[u64]| values[random.below(values.len() as u64) as usize];
    let mut hardware = Hardware::default();
    while !hardware.is_slow() {
        if random.chance(PART_PERCENT) {
            (hardware.sync_ms, hardware.stall_ms) = (one_of(&[20, 300, 600, 1_200, 2_000]), one_of(&[0, 0, 1_500]));
        }
        if random.chance(PART_PERCENT) {
            hardware.round_trip_ms = one_of(&[100, 250, 400, 600]);
        }
        if random.chance(PART_PERCENT) {
            hardware.link_kbit_s = one_of(&[1_000, 4_000, 10_000]);
        }
    }
    hardware
}

fn slow_down(plan: &mut Plan, random: &SeededRandom) {
    let one_of = |values: &[u64]| values[random.below(values.len() as u64) as usize];
    let (knobs, hardware) = (&mut plan.knobs, hardware(random));
    let delay_ms = hardware.delay().as_millis() as u64;
    plan.operations_min = OPERATIONS_SLOW_MIN;
    plan.load_ms_min += LOAD_DELAYS * delay_ms;
    knobs.hardware = hardware;
    knobs.slow_from_ms = one_of(&[0, 1, 1]) * random.below(plan.load_ms_min / 2);
    knobs.slow_for_ms = one_of(&[0, 1]) * random.below(plan.load_ms_min / 2);
    knobs.think_factor = one_of(&[1, 10]);
    knobs.backlog_kib = if hardware.link_kbit_s > 0 { one_of(&[2, 4, 4, 20]) << 10 } else { 256 };
    // The backlog goes through a snapshot, or through the log.
    knobs.kept_entries = one_of(&[1, 10_000]);
    knobs.cut_after = one_of(&[0, 1]);
    knobs.segment_bytes = SEGMENT_BYTES_MIN;
    (knobs.flush_bytes, knobs.flush_ms) = (FLUSH_BYTES_MIN, knobs.flush_ms.max(FLUSH_MS_MIN));
    // The memory engine syncs within a write, which RocksDB never does. The backlog needs the space.
    (knobs.self_flush_one_in, knobs.quota_kib) = (0, 0);
    // Its watchers never stop, and would read the backlog again and again: most of the run's cost.
    plan.workloads.retain(|name| name != "watches");
    if plan.scenario == Scenario::Stack {
        // The promise is for Kubernetes' periods. Fewer workloads make up for the longer run.
        (knobs.usual_periods, knobs.restore) = (1, 0);
        plan.workloads.retain(|name| stack::SLOW_WORKLOADS.contains(&name.as_str()));
    }
    // The checks need all members, and fast timers would gain too much in steps that long.
    plan.faults.retain(|fault| !fault.kind.lasts() && fault.kind != Kind::Clock(Clock::FastTimers));
    // Faults come less often, so that elections end between some of them.
    plan.faults.iter_mut().for_each(|fault| fault.at_ms += fault.at_ms * delay_ms / 2_000);
    plan.faults.retain(|fault| u128::from(fault.at_ms) < FAULTS_TIME_MAX.as_millis());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, plan::Knobs};

    #[test]
    fn sixty_mixed_seeds_have_each_kind_of_slow_hardware_in_both_scenarios() {
        let plans: Vec<Plan> = (1..=60).map(|seed| Plan::draw(&Options::new(seed, Scenario::Mixed))).collect();
        let kinds: [fn(&Knobs) -> u64; 4] =
            [|k| k.hardware.sync_ms, |k| k.hardware.round_trip_ms, |k| k.hardware.link_kbit_s, |k| k.timeouts];
        for scenario in [Scenario::Store, Scenario::Stack] {
            for (i, kind) in kinds.iter().enumerate() {
                assert!(
                    plans.iter().any(|plan| plan.scenario == scenario && kind(&plan.knobs) > 0),
                    "{scenario:?} {i}"
                );
            }
        }
    }
}
