//! The store's members: Raft ([`raft`]), reads confirmed by a follower ([`reads`]) and checked starts ([`starts`]).
//!
//! There are no messages. A step reads what a message would have carried and is taken at any later time or never, which
//! stands for delay, reordering and loss. There are no clocks either: any member may stand for election at any time, and no
//! lease protects a leader. So safety holds whatever evidence or timer causes an election.

pub mod raft;
pub mod reads;
pub mod starts;

use std::collections::BTreeMap;

pub use keelstone_raft::model::{Entry, Report, Vote, Voters};

use crate::{Allowed, Rules, Spec};
use raft::{Role, Term};

pub const TWO_LEADERS: &str = "a term has two leaders";
pub const LOST_ENTRY: &str = "a leader lacks an entry that was committed in an earlier term";
pub const STALE_READ: &str = "a read misses an entry that was committed before it began";

#[derive(Clone, Debug, Default)]
pub struct Store {
    pub(crate) rules: Rules,
    pub(crate) voters: Voters,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    pub(crate) members: BTreeMap<u64, Member>,
    /// The terms that have had a leader. They define all logs.
    terms: BTreeMap<u64, Term>,
    /// The reads that have begun and not ended, by reader.
    pub(crate) reads: BTreeMap<u64, reads::Read>,
    left: Bounds,
    /// An invariant that the last step has broken.
    broken: Option<&'static str>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Member {
    /// On disk.
    pub vote: Vote,
    /// The last entry on disk.
    pub log: Entry,
    pub role: Role,
    pub takes_part: bool,
    /// While the member catches up: the entry that it must reach.
    pub floor: Option<Entry>,
    inquiry: starts::Inquiry,
    /// It has lost a vote or an entry, and not caught up since. No member can read this.
    pub has_forgotten: bool,
}

/// How often each fault may happen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Bounds {
    /// Each also writes an entry, if it succeeds.
    pub elections: u8,
    pub writes: u8,
    pub reads: u8,
    pub crashes: u8,
    /// Starts on an older copy of the data directory.
    pub copies: u8,
    /// Starts on an empty disk.
    pub wipes: u8,
    /// Further inquiries of a member that already catches up.
    pub refreshes: u8,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// A member's step.
    Raft(u64, raft::Step),
    Start(u64, starts::Step),
    Read(reads::Step),
}

impl Store {
    /// With the members 1 to `size`.
    pub fn new(rules: Rules, size: u64) -> Self {
        Self { rules, voters: vec![(1..=size).collect()] }
    }

    /// All members have empty disks, and start as founders.
    pub fn empty(&self, left: Bounds) -> State {
        State { members: self.voters[0].iter().map(|id| (*id, Member::default())).collect(), left, ..State::default() }
    }

    /// Member 1 leads term 1, and all members have its first entry.
    pub fn running(&self, left: Bounds) -> State {
        let mut state = self.empty(left);
        for (id, member) in &mut state.members {
            let role = if *id == FIRST_VOTE.node { Role::Leader(BTreeMap::new()) } else { Role::Follower };
            *member = Member { vote: FIRST_VOTE, log: FIRST_ENTRY, role, takes_part: true, ..Member::default() };
        }
        let term = Term { leader: 1, base: Entry::default(), end: FIRST_ENTRY, committed: Some(FIRST_ENTRY) };
        state.terms.insert(1, term);
        state
    }
}

const FIRST_VOTE: Vote = Vote { term: 1, node: 1 };
const FIRST_ENTRY: Entry = Entry { term: 1, index: 1 };

impl State {
    fn member_mut(&mut self, id: u64) -> &mut Member {
        self.members.entry(id).or_default()
    }

    fn others(&self, id: u64) -> impl Iterator<Item = (u64, &Member)> {
        self.members.iter().filter(move |(other, _)| **other != id).map(|(other, member)| (*other, member))
    }

    /// The steps of one kind for each member.
    fn each<S>(&self, steps: impl Fn(u64) -> Vec<S>, kind: fn(u64, S) -> Step) -> Vec<Step> {
        self.members.keys().flat_map(|id| steps(*id).into_iter().map(move |step| kind(*id, step))).collect()
    }
}

fn spend(left: &mut u8) {
    *left = left.saturating_sub(1);
}

impl Spec for Store {
    type State = State;
    type Step = Step;

    fn allows(&self, state: &State, step: &Step) -> Allowed {
        match step {
            Step::Raft(id, step) => raft::allows(self, state, *id, step),
            Step::Start(id, step) => starts::allows(self, state, *id, step),
            Step::Read(step) => reads::allows(self, state, step),
        }
    }

    fn apply(&self, state: &mut State, step: &Step) {
        match step {
            Step::Raft(id, step) => raft::apply(state, *id, step),
            Step::Start(id, step) => starts::apply(state, *id, step),
            Step::Read(step) => reads::apply(self, state, step),
        }
    }

    fn broken(&self, state: &State) -> Option<&'static str> {
        let mut committed = Entry::default();
        for term in state.terms.values() {
            if !state.contains(term.base, committed) {
                return Some(LOST_ENTRY);
            }
            committed = term.committed.unwrap_or(committed);
        }
        state.broken
    }

    fn unsettled(&self, state: &State) -> Option<&'static str> {
        let Some(term) = state.members.keys().find_map(|id| state.led_by(*id)) else { return Some("no member leads") };
        if term.committed != Some(term.end) {
            return Some("an entry is not committed");
        }
        if state.members.values().any(|member| !member.takes_part || member.floor.is_some() || member.log != term.end) {
            return Some("a member has not caught up");
        }
        (!state.reads.is_empty()).then_some("a read is not answered")
    }

    fn work(&self, state: &State) -> Vec<Step> {
        let mut steps = state.each(|id| raft::work(state, id), Step::Raft);
        steps.extend(state.each(|id| starts::work(state, id), Step::Start));
        steps.extend(reads::work(state).into_iter().map(Step::Read));
        steps
    }

    fn timeouts(&self, state: &State) -> Vec<Step> {
        match state.members.keys().any(|id| state.led_by(*id).is_some()) {
            true => state.reads.keys().map(|reader| Step::Read(reads::Step::Begin { reader: *reader })).collect(),
            false => state.each(|id| raft::timeouts(state, id), Step::Raft),
        }
    }

    fn faults(&self, state: &State) -> Vec<Step> {
        let mut steps = state.each(|id| raft::faults(state, id), Step::Raft);
        steps.extend(state.each(|id| starts::faults(state, id), Step::Start));
        steps.extend((state.left.reads > 0).then_some(Step::Read(reads::Step::Begin { reader: 0 })));
        steps
    }
}
