//! The members' own decision functions, with the model's types. Nothing is decided in this file.

use std::collections::{BTreeMap, BTreeSet};

use super::{Entry, Lineage, Report, Testimony, Vote};
use crate::{
    failover::election,
    leader::leadership::{self, LeaderCheck, Witness},
    log::seed,
    members::{catch_up, formation, rules, succession},
    peer,
    transport::convert,
    types,
};

pub fn is_quorum(voters: &[BTreeSet<u64>], agrees: impl Fn(&u64) -> bool) -> bool {
    rules::is_quorum(voters, agrees)
}

/// The witness that stands for election in place of a leader that is gone.
pub fn best_candidate(witnesses: &BTreeMap<u64, Testimony>) -> Option<u64> {
    let answer = |testimony: &Testimony| peer::ProbeResponse {
        last_log_id: Some(convert::log_id_out(&testimony.log.log_id())),
        may_stand: testimony.may_stand,
        ..Default::default()
    };
    election::best_candidate(&witnesses.iter().map(|(id, testimony)| (*id, answer(testimony))).collect())
}

/// The index below which a read must see all entries, if `witnesses` confirm the leader with `vote`.
pub fn read_index(
    vote: Vote,
    committed: Entry,
    voters: &[BTreeSet<u64>],
    witnesses: impl Iterator<Item = (u64, Vote)>,
) -> Option<u64> {
    let witness = |(member, vote): (u64, Vote)| Witness { member, vote: types::Vote::new(vote.term, vote.node) };
    let (own, witnesses) = (types::Vote::new_committed(vote.term, vote.node), Vec::from_iter(witnesses.map(witness)));
    match leadership::check_quorum(vote.node, &own, Some(&committed.log_id()), voters, &witnesses) {
        LeaderCheck::LedUpTo(index) => Some(index),
        LeaderCheck::Unknown | LeaderCheck::NotLeading => None,
    }
}

/// The term and the entry that `member` must reach; `None` if too few have answered.
pub fn catch_up_target(member: u64, voters: &[BTreeSet<u64>], reports: &BTreeMap<u64, Report>) -> Option<(u64, Entry)> {
    let report = |report: &Report| catch_up::Report {
        position: catch_up::Position { term: report.term, last_log_id: Some(report.log.log_id()) },
        is_reliable: report.is_reliable,
    };
    let target = catch_up::target(member, voters, &reports.iter().map(|(id, told)| (*id, report(told))).collect())?;
    Some((target.term, Entry::of(target.last_log_id)))
}

/// Whether enough of the other `founders` have answered, if none of them objects.
pub fn has_enough_founders(founders: usize, reports: &BTreeMap<u64, Report>) -> bool {
    let answer = |is_new| formation::Answer { is_new, lists_this_member: true, ..Default::default() };
    let answers = reports.iter().map(|(id, report)| (*id, answer(report.is_new))).collect();
    formation::judge(0, founders, &answers) == formation::Verdict::TakePart
}

/// Whether a member of `old` stops when it meets one of `new`.
pub fn replaces(new: &Lineage, old: &Lineage) -> bool {
    let wire =
        |of: &Lineage| peer::Lineage { cluster_id: of.cluster, predecessors: of.predecessors.clone(), epoch: of.epoch };
    succession::replaces(&wire(new), &wire(old))
}

/// The term of a restored member that wants its cluster to start above `revision`.
pub fn seed_term(revision: i64) -> u64 {
    seed::term_above(revision)
}
