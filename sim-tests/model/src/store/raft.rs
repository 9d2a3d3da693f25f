//! As much of Raft as the other rules rest on, in openraft's form.
//!
//! A log is named by its last entry: it is the log with which that entry's leader was elected, and then that leader's entries.
//! A leader copies from its own term like any follower, so it may send an entry that a crash then takes from it.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_raft::model::decisions::is_quorum;

use super::{Entry, State, Store, TWO_LEADERS, Vote, spend, starts};
use crate::{Allowed, Rule, needs};

/// No member has this id. A vote for it closes a term to all candidates.
pub const NOBODY: u64 = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Term {
    pub leader: u64,
    /// The leader's log when it was elected.
    pub base: Entry,
    /// The last entry that it has written, to memory.
    pub end: Entry,
    /// The last of its own entries that it has committed.
    pub committed: Option<Entry>,
}

/// In memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Role {
    #[default]
    Follower,
    /// With the members that have granted its vote.
    Candidate(BTreeSet<u64>),
    /// With the index that each member has acknowledged, if that is not committed yet.
    Leader(BTreeMap<u64, u64>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Votes for itself in this term.
    Stand(u64),
    /// Takes over a vote that it has heard of, without granting it.
    Adopt(Vote),
    /// Grants the vote of a candidate with this log.
    Grant(Vote, Entry),
    /// Becomes the leader, and writes the first entry of its term.
    Win,
    /// Writes entries up to this one.
    Write(Entry),
    /// Has its leader's log on disk up to this entry, from appends or from a snapshot, and acknowledges that.
    Sync(Entry),
    /// Removes the entries after this one.
    Truncate(Entry),
    Commit(Entry),
}

pub(super) fn allows(store: &Store, state: &State, id: u64, step: &Step) -> Allowed {
    let (member, rules) = (&state.members[&id], store.rules);
    let is_closing = matches!(step, Step::Adopt(Vote { node: NOBODY, .. }));
    rules.demand(Rule::SilentUntilChecked, member.takes_part || is_closing)?;
    match *step {
        Step::Stand(term) => {
            needs("terms grow", term > member.vote.term)?;
            rules.demand(Rule::StandsAfterCatchUp, member.floor.is_none())
        }
        Step::Adopt(vote) => needs("a vote gives way only to a later term or a leader", state.may_adopt(id, vote)),
        Step::Grant(vote, log) => {
            needs("a member has one vote in a term", vote == member.vote || vote.term > member.vote.term)?;
            needs("the candidate's log is up to date", log >= state.last(id))?;
            rules.demand(Rule::VoteFloor, Some(log) >= member.floor)
        }
        Step::Win => {
            let has_quorum = |grants: &BTreeSet<u64>| is_quorum(&store.voters, |voter| grants.contains(voter));
            needs("a quorum has granted the vote", matches!(&member.role, Role::Candidate(by) if has_quorum(by)))
        }
        Step::Write(entry) => {
            let extends = |term: &Term| entry.term == term.end.term && entry > term.end;
            needs("a leader appends in its own term", state.led_by(id).is_some_and(extends))
        }
        Step::Sync(entry) => {
            let is_sent = state.followed_by(id).is_some_and(|term| state.contains(term.end, entry));
            needs("the entry comes from the member's leader", is_sent)?;
            needs("the entry is new", !state.contains(member.log, entry))
        }
        Step::Truncate(entry) => {
            needs("entries are removed", entry != member.log && state.contains(member.log, entry))?;
            let conflicts = |entry| state.followed_by(id).is_some_and(|term| !state.contains(term.end, entry));
            // Before it installs a snapshot, openraft removes more than the conflicting entries.
            let is_outdated = conflicts(member.log) && !state.contains(member.log, state.committed());
            let first = state.entry_at(member.log, entry.index + 1);
            needs("the entries conflict with the leader's", conflicts(first) || is_outdated)
        }
        Step::Commit(entry) => {
            let (Role::Leader(acks), true) = (&member.role, entry.term == member.vote.term) else {
                return needs("a leader commits entries of its own term", false);
            };
            let has_it = |voter: &u64| acks.get(voter).is_some_and(|index| *index >= entry.index);
            needs("a quorum has acknowledged the entry", is_quorum(&store.voters, has_it))
        }
    }
}

pub(super) fn apply(state: &mut State, id: u64, step: &Step) {
    let (own, log) = (state.members[&id].vote, state.members[&id].log);
    match *step {
        Step::Stand(term) => {
            spend(&mut state.left.elections);
            state.save_vote(id, Vote { term, node: id });
            state.member_mut(id).role = Role::Candidate([id].into());
        }
        Step::Adopt(vote) => state.save_vote(id, vote),
        Step::Grant(vote, _) => {
            state.save_vote(id, vote);
            if let Some(Role::Candidate(grants)) = state.role_under(vote) {
                grants.insert(id);
            }
        }
        Step::Win => {
            let end = Entry { term: own.term, index: log.index + 1 };
            if state.terms.insert(own.term, Term { leader: id, base: log, end, committed: None }).is_some() {
                state.broken = Some(TWO_LEADERS);
            }
            state.member_mut(id).role = Role::Leader(BTreeMap::new());
        }
        Step::Write(entry) => {
            spend(&mut state.left.writes);
            state.terms.entry(own.term).and_modify(|term| term.end = entry);
        }
        Step::Sync(entry) => {
            state.member_mut(id).log = entry;
            state.acknowledge(id);
            state.member_mut(id).end_catch_up();
        }
        Step::Truncate(entry) => state.member_mut(id).log = entry,
        Step::Commit(entry) => {
            state.terms.entry(own.term).and_modify(|term| term.committed = Some(entry));
            if let Some(Role::Leader(acks)) = state.role_under(own) {
                acks.retain(|_, index| *index > entry.index);
            }
        }
    }
}

pub(super) fn work(state: &State, id: u64) -> Vec<Step> {
    let (member, mut steps) = (&state.members[&id], vec![Step::Win]);
    steps.extend(starts::closing(member).map(Step::Adopt));
    for (_, other) in state.others(id) {
        steps.push(Step::Adopt(other.vote));
        if matches!(&other.role, Role::Candidate(grants) if !grants.contains(&id)) {
            steps.push(Step::Grant(other.vote, other.log));
        }
    }
    // Entries that are in flight still arrive after their leader has gone.
    if let Some(term) = state.followed_by(id).filter(|term| term.end != member.log) {
        steps.extend(state.entries(term.end).map(Step::Sync));
        steps.extend(state.entries(member.log).map(Step::Truncate));
    }
    if let Some(term) = state.led_by(id) {
        steps.extend(state.entries(term.end).filter(|entry| Some(*entry) > term.committed).map(Step::Commit));
    }
    steps
}

/// A member stands after a pre-vote: another member has said that it would vote for it.
pub(super) fn timeouts(state: &State, id: u64) -> Vec<Step> {
    let (term, log) = (state.members[&id].vote.term + 1, state.members[&id].log);
    let mut voters = state.others(id).filter(|(_, other)| other.takes_part);
    Vec::from_iter(voters.any(|(_, other)| Some(log) >= other.floor.max(Some(other.log))).then_some(Step::Stand(term)))
}

pub(super) fn faults(state: &State, id: u64) -> Vec<Step> {
    match state.led_by(id) {
        Some(Term { end, .. }) if state.left.writes > 0 => vec![Step::Write(Entry { index: end.index + 1, ..*end })],
        None if state.left.elections > 0 => vec![Step::Stand(state.members[&id].vote.term + 1)],
        _ => Vec::new(),
    }
}

impl State {
    fn entry_at(&self, mut log: Entry, index: u64) -> Entry {
        while let Some(term) = self.terms.get(&log.term).filter(|term| index <= term.base.index) {
            log = term.base;
        }
        Entry { term: log.term, index }
    }

    pub(super) fn entries(&self, log: Entry) -> impl Iterator<Item = Entry> + '_ {
        (0..=log.index).map(move |index| self.entry_at(log, index))
    }

    pub(crate) fn contains(&self, log: Entry, entry: Entry) -> bool {
        let term = self.entry_at(log, entry.index).term;
        // A restored or recovered cluster begins with entries whose leaders are unknown. They form a single log.
        entry.index <= log.index && (term == entry.term || entry.term < term && !self.terms.contains_key(&term))
    }

    /// The last entry that any leader has committed.
    pub(super) fn committed(&self) -> Entry {
        self.terms.values().rev().find_map(|term| term.committed).unwrap_or_default()
    }

    /// Whether `log` has an entry that was committed in its own term, and so may have been applied.
    pub(super) fn has_committed(&self, log: Entry) -> bool {
        let first = |term: &Term| Entry { index: term.base.index + 1, ..term.end };
        self.terms.values().any(|term| term.committed.is_some() && self.contains(log, first(term)))
    }

    pub(crate) fn led_by(&self, id: u64) -> Option<&Term> {
        let leader = self.members.get(&id).filter(|member| matches!(member.role, Role::Leader(_)))?;
        self.terms.get(&leader.vote.term)
    }

    /// The term from whose log a member copies.
    fn followed_by(&self, id: u64) -> Option<&Term> {
        match self.members[&id].vote {
            Vote { node, .. } if node == id => self.led_by(id),
            Vote { term, node } => self.terms.get(&term).filter(|term| term.leader == node),
        }
    }

    /// The end of a member's log, with what only a leader's memory has.
    pub(super) fn last(&self, id: u64) -> Entry {
        self.led_by(id).map_or(self.members[&id].log, |term| term.end)
    }

    pub(super) fn may_adopt(&self, id: u64, vote: Vote) -> bool {
        let (own, leader) = (self.members[&id].vote, self.terms.get(&vote.term).map(|term| term.leader));
        vote.term > own.term || vote.term == own.term && vote != own && leader == Some(vote.node)
    }

    /// Votes and entries share one file, so a vote makes all earlier entries durable.
    fn save_vote(&mut self, id: u64, vote: Vote) {
        let log = self.last(id);
        let member = self.member_mut(id);
        if vote != member.vote {
            (member.vote, member.log, member.role) = (vote, log, Role::Follower);
        }
    }

    /// The role of the member that `vote` names, unless that member has moved on.
    fn role_under(&mut self, vote: Vote) -> Option<&mut Role> {
        self.members.get_mut(&vote.node).filter(|member| member.vote == vote).map(|member| &mut member.role)
    }

    /// Tells a member's leader what the member has on disk.
    pub(super) fn acknowledge(&mut self, id: u64) {
        let (vote, log) = (self.members[&id].vote, self.members[&id].log);
        let is_news =
            log.term == vote.term && self.terms.get(&vote.term).is_some_and(|term| Some(log) > term.committed);
        if let (Some(Role::Leader(acks)), true) = (self.role_under(vote), is_news) {
            acks.entry(id).and_modify(|index| *index = log.index.max(*index)).or_insert(log.index);
        }
    }
}
