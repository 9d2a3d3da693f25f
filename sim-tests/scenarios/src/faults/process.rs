//! Faults of processes: they end, or others take their role.

use keelstone_world::PowerCut;
use turmoil::Sim;

use super::{Effect, Fault, Nemesis, kind::Process};
use crate::member::Order;

pub fn inject(nemesis: &mut Nemesis, sim: &mut Sim<'_>, kind: Process, fault: &Fault) -> Effect {
    let hosts: Vec<String> = fault.hosts.iter().filter(|name| nemesis.hosts.contains_key(*name)).cloned().collect();
    if hosts.is_empty() && kind != Process::MoveLeader {
        return Effect::Nothing;
    }
    match kind {
        Process::Kill | Process::PowerLoss => {
            hosts.iter().for_each(|host| nemesis.stop(sim, host, None, kind == Process::PowerLoss));
            hosts.iter().for_each(|host| nemesis.set_refusing(host, kind == Process::Kill));
            Effect::until(move |nemesis, sim| hosts.iter().for_each(|host| nemesis.start(sim, host)))
        }
        Process::PowerCut => {
            // Odd amounts cut before a boundary's effect, even ones after it.
            let amount = fault.amount.unsigned_abs();
            let power_cut = Some(PowerCut { boundaries: amount / 2, before: amount % 2 == 1 });
            for host in hosts.iter().filter(|host| !nemesis.down.contains_key(*host)) {
                nemesis.hosts[host].disk.change_faults(|faults| faults.power_cut = power_cut);
            }
            Effect::Nothing
        }
        Process::Freeze => {
            let others: Vec<String> = nemesis.hosts.keys().filter(|name| !hosts.contains(name)).cloned().collect();
            for host in &hosts {
                nemesis.hosts[host].set_frozen(true);
                others.iter().for_each(|other| sim.hold(host.as_str(), other.as_str()));
            }
            Effect::until(move |nemesis, sim| {
                for host in &hosts {
                    nemesis.hosts[host].set_frozen(false);
                    others.iter().for_each(|other| sim.release(host.as_str(), other.as_str()));
                }
            })
        }
        Process::MoveLeader => {
            let turn = fault.amount.unsigned_abs() as usize;
            Effect::once_if(nemesis.members.order_leader(Order::HandOver { turn }))
        }
        Process::Gone => {
            hosts.iter().for_each(|host| nemesis.lose(sim, host));
            Effect::Once
        }
        Process::LyingSync => {
            set_lying(nemesis, &hosts, true);
            hosts.iter().for_each(|host| nemesis.members.note_damage(host));
            Effect::until(move |nemesis, sim| {
                let restart = Some(sim.elapsed() + crate::constants::RESTART_PAUSE);
                hosts.iter().for_each(|host| nemesis.stop(sim, host, restart, true));
                set_lying(nemesis, &hosts, false);
            })
        }
    }
}

fn set_lying(nemesis: &Nemesis, hosts: &[String], lying_sync: bool) {
    for host in hosts {
        nemesis.hosts[host].disk.change_faults(|faults| faults.lying_sync = lying_sync);
    }
}
