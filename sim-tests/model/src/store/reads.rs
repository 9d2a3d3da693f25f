//! Reads confirmed by a follower (docs/decisions/0016-who-asks-confirms.md).
//!
//! A follower that sends its vote with its own request is the special case in which the reader is the witness.

use std::collections::BTreeSet;

use keelstone_raft::model::decisions::read_index;

use super::{Entry, STALE_READ, State, Store, Vote, spend};
use crate::{Allowed, Rule, needs};

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Read {
    /// The last committed index when the read began. No member can read this.
    must_see: u64,
    /// The votes that members have told since.
    witnesses: BTreeSet<(u64, Vote)>,
    /// The read indexes that leaders have confirmed with those votes.
    confirmed: BTreeSet<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Also the next round of a read that has had no answer.
    Begin {
        reader: u64,
    },
    Witness {
        member: u64,
        vote: Vote,
    },
    Confirm {
        leader: u64,
    },
    /// The reader waits for all entries before `index`, and reads.
    End {
        reader: u64,
        index: u64,
    },
}

pub(super) fn allows(store: &Store, state: &State, step: &Step) -> Allowed {
    match step {
        Step::Begin { .. } => Ok(()),
        Step::Witness { member, vote } => {
            let member = &state.members[member];
            store.rules.demand(Rule::SilentUntilChecked, member.takes_part)?;
            // It may tell a vote that is still on its way to the disk.
            needs("a witness has voted in no later term", vote.term >= member.vote.term)
        }
        Step::Confirm { leader } => needs("a leader confirms reads", state.led_by(*leader).is_some()),
        Step::End { reader, index } => needs(
            "a leader has confirmed this index with votes that were told after the read began",
            state.reads.get(reader).is_some_and(|read| read.confirmed.contains(index)),
        ),
    }
}

pub(super) fn apply(store: &Store, state: &mut State, step: &Step) {
    match *step {
        Step::Begin { reader } => {
            spend(&mut state.left.reads);
            let mut read = Read { must_see: state.committed().index, ..Read::default() };
            if !store.rules.has(Rule::FreshWitness) {
                // Whoever has an entry of a leader has followed it once.
                for (id, member) in &state.members {
                    let followed = state.terms.iter().filter(|(_, term)| state.contains(member.log, term.end));
                    read.witnesses.extend(followed.map(|(term, of)| (*id, Vote { term: *term, node: of.leader })));
                }
            }
            state.reads.insert(reader, read);
        }
        Step::Witness { member, vote } => {
            for read in state.reads.values_mut() {
                read.witnesses.insert((member, vote));
            }
        }
        Step::Confirm { leader } => {
            let vote = state.members[&leader].vote;
            // At worst, a new leader has not heard of any earlier commit.
            let committed = state.terms[&vote.term].committed.unwrap_or_default();
            for read in state.reads.values_mut() {
                read.confirmed.extend(confirm(store, vote, committed, &read.witnesses));
            }
        }
        Step::End { reader, index } => {
            if state.reads.remove(&reader).is_some_and(|read| index <= read.must_see) {
                state.broken = Some(STALE_READ);
            }
        }
    }
}

/// The product's decision. A rule is removed by giving it inputs that pass that rule.
fn confirm(store: &Store, vote: Vote, committed: Entry, witnesses: &BTreeSet<(u64, Vote)>) -> Option<u64> {
    let has = |rule| store.rules.has(rule);
    let voters = if has(Rule::ReadQuorum) { &store.voters[..] } else { &[] };
    let committed = if has(Rule::OwnCommit) { committed } else { Entry { term: vote.term, ..committed } };
    let witnesses = witnesses.iter().map(|(id, told)| (*id, if has(Rule::WitnessFollows) { *told } else { vote }));
    read_index(vote, committed, voters, witnesses)
}

/// Of three members one witness is enough, so a round with more adds no outcome.
pub(super) fn work(state: &State) -> Vec<Step> {
    let mut steps = Vec::new();
    for (&reader, read) in &state.reads {
        steps.extend(read.confirmed.iter().map(|&index| Step::End { reader, index }));
        for (&id, member) in state.members.iter().filter(|_| read.confirmed.is_empty()) {
            steps.push(Step::Confirm { leader: id });
            if read.witnesses.is_empty() && member.vote.node != id {
                steps.push(Step::Witness { member: id, vote: member.vote });
            }
        }
    }
    steps
}
