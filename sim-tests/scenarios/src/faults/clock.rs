//! Faults of clocks.

use std::time::Duration;

use super::{Effect, Fault, Nemesis, kind::Clock};

pub fn inject(nemesis: &mut Nemesis, now: Duration, kind: Clock, fault: &Fault) -> Effect {
    let Some((name, host)) = nemesis.first_host(fault) else { return Effect::Nothing };
    match kind {
        // In milliseconds. Nobody sets the clock right again.
        Clock::Jump => {
            host.clock.jump(fault.amount * 1_000);
            Effect::Once
        }
        // In parts per million. What it gained stays.
        Clock::Drift => {
            host.clock.set_drift_ppm(now, fault.amount);
            Effect::until(move |nemesis, sim| nemesis.hosts[&name].clock.set_drift_ppm(sim.elapsed(), 0))
        }
        // In milliseconds gained in each 200 ms.
        Clock::FastTimers => {
            host.set_fast_timers_ms(fault.amount.unsigned_abs());
            Effect::until(move |nemesis, _| nemesis.hosts[&name].set_fast_timers_ms(0))
        }
    }
}
