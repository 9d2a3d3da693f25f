//! After the load: no more than a quorum of the members is left whole. These reach each other; the others end, are cut off,
//! or reach some of them, one way or both. A store that needs more than a quorum stands still then for as long as that lasts.

use std::time::Duration;

use keelstone_env::Random;
use turmoil::Sim;

use super::Nemesis;

/// The chance, in percent, that the leader is put among the members that are not left whole.
const LEADER_OUTSIDE_PERCENT: u64 = 70;

/// The fate of a member outside of the quorum.
enum Outside {
    Ended,
    CutOff,
    /// It reaches one member alone.
    ReachesOne,
    /// Each of its links is whole, cut, or lets messages through one way.
    Patchy,
}

/// Everything else is healed. Lasts until [`Nemesis::heal`].
pub fn leave(nemesis: &mut Nemesis, sim: &mut Sim<'_>) {
    let all: Vec<String> = nemesis.members.all().into_keys().collect();
    let lost = |name: &String| nemesis.gone.contains(name) || nemesis.damaged.contains(name);
    let (lost, mut whole): (Vec<String>, Vec<String>) = all.iter().cloned().partition(lost);
    let quorum = all.len() / 2 + 1;
    for i in (1..whole.len()).rev() {
        whole.swap(i, nemesis.random.below(i as u64 + 1) as usize);
    }
    if let Some(leader) = nemesis.members.leader().filter(|_| nemesis.random.chance(LEADER_OUTSIDE_PERCENT)) {
        whole.sort_by_key(|name| *name == leader);
    }
    let outside = whole.split_off(quorum.min(whole.len()));
    tracing::info!(?whole, ?outside, ?lost, "a quorum is left");
    for name in outside {
        let others: Vec<&String> = all.iter().filter(|other| **other != name).collect();
        match draw(nemesis) {
            Outside::Ended => nemesis.stop(sim, &name, None, false),
            Outside::CutOff => others.iter().for_each(|other| cut(nemesis, sim, &name, other)),
            Outside::ReachesOne => {
                let reached = nemesis.random.below(whole.len() as u64) as usize;
                others.iter().filter(|other| ***other != whole[reached]).for_each(|o| cut(nemesis, sim, &name, o));
            }
            Outside::Patchy => others.iter().for_each(|other| match nemesis.random.below(4) {
                0 => cut(nemesis, sim, &name, other),
                1 => cut_one_way(nemesis, sim, &name, other),
                2 => cut_one_way(nemesis, sim, other, &name),
                _ => {}
            }),
        }
    }
}

fn draw(nemesis: &Nemesis) -> Outside {
    match nemesis.random.below(5) {
        0 => Outside::Ended,
        1 => Outside::CutOff,
        2 | 3 => Outside::ReachesOne,
        _ => Outside::Patchy,
    }
}

fn cut(nemesis: &mut Nemesis, sim: &mut Sim<'_>, a: &str, b: &str) {
    sim.partition(a, b);
    until_healed(nemesis, a, b);
}

/// The messages that `from` sends do not reach `to`.
fn cut_one_way(nemesis: &mut Nemesis, sim: &mut Sim<'_>, from: &str, to: &str) {
    sim.partition_oneway(from, to);
    until_healed(nemesis, from, to);
}

fn until_healed(nemesis: &mut Nemesis, a: &str, b: &str) {
    let (a, b) = (a.to_owned(), b.to_owned());
    nemesis.active.push((Duration::MAX, Box::new(move |_, sim| sim.repair(a, b))));
}
