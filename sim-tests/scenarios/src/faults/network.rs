//! Faults of links.

use std::time::Duration;

use keelstone_env::Random;
use turmoil::Sim;

use super::{Effect, Fault, Nemesis, kind::Network};
use crate::constants::*;

pub fn inject(nemesis: &mut Nemesis, sim: &mut Sim<'_>, kind: Network, fault: &Fault) -> Effect {
    let known = |name: &String| nemesis.hosts.contains_key(name);
    let mut links: Vec<_> = fault.links.iter().filter(|(a, b)| known(a) && known(b)).cloned().collect();
    if kind == Network::IsolateLeader {
        links = leader_links(nemesis, fault.amount % 2 == 0);
    }
    if links.is_empty() {
        return Effect::Nothing;
    }
    match kind {
        Network::OneWay => links.iter().for_each(|(a, b)| sim.partition_oneway(a.as_str(), b.as_str())),
        Network::Hold | Network::Reorder => links.iter().for_each(|(a, b)| sim.hold(a.as_str(), b.as_str())),
        Network::SlowLink => {
            let latency = Duration::from_millis(fault.amount.unsigned_abs().max(1));
            links.iter().for_each(|(a, b)| set_latency_max(nemesis, sim, a, b, latency));
        }
        Network::Reset => {
            links.iter().for_each(|(a, b)| reset(nemesis, a, b));
            return Effect::Once;
        }
        Network::Refuse => {
            for (a, b) in &links {
                nemesis.hosts[a].connections.set_refused(b, true);
                reset(nemesis, a, b);
            }
        }
        Network::Partition | Network::IsolateLeader => {
            links.iter().for_each(|(a, b)| sim.partition(a.as_str(), b.as_str()));
        }
    }
    Effect::until(move |nemesis, sim| {
        for (a, b) in links {
            match kind {
                Network::Hold => sim.release(a, b),
                Network::Reorder => release_shuffled(nemesis, sim, &a, &b),
                Network::SlowLink => set_latency_max(nemesis, sim, &a, &b, LATENCY_MAX),
                Network::Partition | Network::IsolateLeader | Network::OneWay => sim.repair(a, b),
                Network::Refuse => nemesis.hosts[&a].connections.set_refused(&b, false),
                Network::Reset => {}
            }
        }
    })
}

/// On top of the hardware's delay.
fn set_latency_max(nemesis: &Nemesis, sim: &Sim<'_>, a: &str, b: &str, latency: Duration) {
    sim.set_link_max_message_latency(a, b, nemesis.hosts[a].connections.link_speed(b).one_way + latency);
}

fn reset(nemesis: &Nemesis, a: &str, b: &str) {
    nemesis.hosts[a].connections.reset(b);
    nemesis.hosts[b].connections.reset(a);
}

/// From the current leader to the other members, or to everybody.
fn leader_links(nemesis: &Nemesis, from_all: bool) -> Vec<(String, String)> {
    let Some(leader) = nemesis.members.leader() else { return Vec::new() };
    let members = nemesis.members.all();
    let others = nemesis.hosts.keys().filter(|name| **name != leader && (from_all || members.contains_key(*name)));
    others.map(|other| (leader.clone(), other.clone())).collect()
}

/// The held messages arrive in a seeded order: calls and answers of different connections overtake each other.
fn release_shuffled(nemesis: &Nemesis, sim: &mut Sim<'_>, a: &str, b: &str) {
    let ends = [sim.lookup(a), sim.lookup(b)];
    sim.links(|links| {
        for link in links {
            let (from, to) = link.pair();
            if !(ends.contains(&from) && ends.contains(&to)) {
                continue;
            }
            let mut held: Vec<_> = link.collect();
            while !held.is_empty() {
                held.swap_remove(nemesis.random.below(held.len() as u64) as usize).deliver();
            }
        }
    });
    sim.release(a, b);
}
