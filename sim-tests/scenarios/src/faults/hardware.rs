//! Slow disks and links of all members. They are no fault of the schedule: healing leaves them as they are.

use std::time::Duration;

use tokio::time::sleep;
use turmoil::Sim;

use super::{Hosts, Nemesis};
use crate::{
    constants::{LATENCY_MAX, LATENCY_MIN},
    hardware::Hardware,
    plan::Knobs,
    simulation::{Shared, Stage, Wish},
};

/// Gives the masters these disks, and masters and workers these links. The clients stay close to all.
pub fn set(nemesis: &Nemesis, sim: &mut Sim<'_>, hardware: Hardware, hosts: &Hosts) {
    tracing::info!(?hardware, "the hardware changes");
    hosts.masters.iter().for_each(|name| nemesis.hosts[name].set_sync_time(hardware.sync_time()));
    let (machines, link) = (|| hosts.masters.iter().chain(&hosts.workers), hardware.link());
    for (a, b) in machines().flat_map(|a| machines().map(move |b| (a, b))).filter(|(a, b)| a != b) {
        nemesis.hosts[a].connections.set_link_speed(b, link);
        sim.set_link_latency(a.as_str(), b.as_str(), LATENCY_MIN + link.one_way * 9 / 10);
        sim.set_link_max_message_latency(a.as_str(), b.as_str(), LATENCY_MAX + link.one_way);
    }
}

/// Starts the slow spell of the load, if the plan has one. It ends by its plan, or lasts beyond the load.
pub fn start_spell(knobs: &Knobs, hosts: Hosts, shared: &Shared) {
    if !knobs.hardware.is_slow() {
        return;
    }
    let mut changes = vec![(knobs.slow_from_ms, knobs.hardware)];
    changes.extend((knobs.slow_for_ms > 0).then_some((knobs.slow_for_ms, Hardware::default())));
    let shared = shared.clone();
    tokio::spawn(async move {
        for (after_ms, hardware) in changes {
            sleep(Duration::from_millis(after_ms)).await;
            if shared.stage() == Stage::Load {
                shared.wish(Wish::Hardware(hardware, hosts.clone()));
            }
        }
    });
}
