//! After the load: no more than a quorum of the members is left whole. These reach each other; the others end, are cut off,
//! reach some of them, one way or both, or have slow or full disks. A store that needs more than a quorum stands still then
//! for as long as that lasts.

use std::{ops::Range, time::Duration};

use keelstone_env::Random;
use keelstone_world::OFFLOAD_DELAY_US_MAX;
use turmoil::Sim;

use super::{Nemesis, Undo};
use crate::constants::SIMULATED_TIME_MAX;

/// The chance, in percent, that the leader is put among the members that are not left whole.
const LEADER_OUTSIDE_PERCENT: u64 = 70;
/// The delay of each work of a slow disk, in microseconds. A leader with such a disk goes on leading, and commits.
const SLOW_DELAY_US: Range<u64> = 100_000..500_000;
/// The same of a stalled disk. A leader hands over when one write of its log takes more than a second.
const STALLED_DELAY_US: Range<u64> = 1_500_000..3_000_000;

/// The fates that are drawn for the members outside of the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Others {
    /// They end, or lose links.
    Away,
    /// They run on with a bad disk, or with all links cut in one direction.
    Ailing,
}

/// The fate of a member outside of the quorum.
enum Outside {
    Ended,
    CutOff,
    /// It reaches one member alone.
    ReachesOne,
    /// Each of its links is whole, cut, or lets messages through one way.
    Patchy,
    /// Its messages arrive, and it gets none.
    Deaf,
    /// It gets messages, and its own are lost.
    Mute,
    /// Each work of its disk takes a time in this range of microseconds.
    Slow(Range<u64>),
    /// Its disk takes no byte more.
    Full,
}

/// Everything else is healed. Lasts until [`Nemesis::heal`].
pub fn leave(nemesis: &mut Nemesis, sim: &mut Sim<'_>, fates: Others) {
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
        match draw(nemesis, fates) {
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
            Outside::Deaf => others.iter().for_each(|other| cut_one_way(nemesis, sim, other, &name)),
            Outside::Mute => others.iter().for_each(|other| cut_one_way(nemesis, sim, &name, other)),
            Outside::Slow(delay_us) => slow_down(nemesis, &name, delay_us),
            Outside::Full => fill_up(nemesis, &name),
        }
    }
}

fn draw(nemesis: &Nemesis, fates: Others) -> Outside {
    match fates {
        Others::Away => match nemesis.random.below(5) {
            0 => Outside::Ended,
            1 => Outside::CutOff,
            2 | 3 => Outside::ReachesOne,
            _ => Outside::Patchy,
        },
        Others::Ailing => match nemesis.random.below(7) {
            0 => Outside::Deaf,
            1 => Outside::Mute,
            2 | 3 => Outside::Slow(SLOW_DELAY_US),
            4 => Outside::Slow(STALLED_DELAY_US),
            _ => Outside::Full,
        },
    }
}

fn slow_down(nemesis: &mut Nemesis, name: &str, delay_us: Range<u64>) {
    tracing::info!(host = name, ?delay_us, "a disk is slow");
    let host = nemesis.hosts[name].clone();
    host.set_offload_delay_us_min(delay_us.start);
    host.set_offload_delay_us_max(delay_us.end);
    let undo: Undo = Box::new(move |_, _| {
        host.set_offload_delay_us_min(0);
        host.set_offload_delay_us_max(OFFLOAD_DELAY_US_MAX);
    });
    nemesis.active.push((Duration::MAX, undo));
}

/// [`Nemesis::heal`] gives the space back. Until then the process may end for lack of it.
fn fill_up(nemesis: &mut Nemesis, name: &str) {
    tracing::info!(host = name, "a disk is full");
    nemesis.hosts[name].disk.fill_up(0);
    let name = name.to_owned();
    nemesis.disk_faulted.insert(name.clone(), SIMULATED_TIME_MAX);
    let undo: Undo = Box::new(move |nemesis, sim| {
        nemesis.disk_faulted.insert(name, sim.elapsed());
    });
    nemesis.active.push((Duration::MAX, undo));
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
