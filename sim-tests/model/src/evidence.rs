//! Elections on evidence: the two followers of member 1 replace it without a timeout if both find its port closed.
//!
//! [`crate::store`] shows that any election is safe. This model is about when one happens: not while a follower reaches the
//! leader, and at once when the leader has crashed.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_raft::model::{
    Entry, Testimony, Vote, Voters,
    decisions::{best_candidate, is_quorum},
};

use crate::{Allowed, Rule, Rules, Spec, needs};

pub const DEPOSED: &str = "evidence deposes a leader that a follower reaches";
pub const WAITED: &str = "the followers of a crashed leader wait for a timeout although their logs were at rest";
pub const NO_LEADER: &str = "no member leads";

const OLD_LEADER: Vote = Vote { term: 1, node: 1 };
const FOLLOWERS: [u64; 2] = [2, 3];

#[derive(Clone, Debug, Default)]
pub struct Evidence {
    rules: Rules,
    pub(crate) voters: Voters,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    has_crashed: bool,
    followers: BTreeMap<u64, Follower>,
    /// All answers that were ever given. Any of them may arrive late.
    given: BTreeSet<(u64, Testimony)>,
    /// The members that have decided to stand, and the leader that they replace.
    decided: BTreeMap<u64, Vote>,
    new_leader: Option<Vote>,
    /// The old leader's lease has run out.
    has_expired: bool,
    /// A follower's answer has changed after the first was given, so the two may draw different conclusions.
    is_blurred: bool,
    broken: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Follower {
    vote: Vote,
    log: Entry,
    may_stand: bool,
    is_refused: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// The old leader's process ends.
    Crash,
    /// A firewall refuses this follower's connections to the old leader, which goes on leading.
    Block(u64),
    /// The old leader's last entry arrives.
    Receive(u64),
    /// This follower may not stand any more: its disk is full, or it is about to stop.
    Withdraw(u64),
    Testify(u64, Testimony),
    /// Decides to replace this leader, on these answers.
    Decide(u64, Vote, BTreeMap<u64, Testimony>),
    /// Acts on its decision.
    Stand(u64),
    /// Stands because its election timer has fired.
    TimeOut(u64),
    /// Votes for the other follower, which thereby leads.
    Grant(u64),
}

impl Evidence {
    pub fn new(rules: Rules) -> Self {
        Self { rules, voters: vec![[1, 2, 3].into()] }
    }

    pub fn start(&self) -> State {
        let follower = Follower { vote: OLD_LEADER, log: Entry::default(), may_stand: true, is_refused: false };
        State { followers: FOLLOWERS.map(|id| (id, follower)).into(), ..State::default() }
    }
}

impl State {
    /// A follower, and the other one.
    fn pair(&self, id: u64) -> (Follower, Follower) {
        (self.followers[&id], self.followers[&(FOLLOWERS[0] + FOLLOWERS[1] - id)])
    }

    fn change(&mut self, id: u64, change: impl FnOnce(&mut Follower)) {
        self.followers.entry(id).and_modify(change);
    }

    fn would_win(&self, id: u64) -> bool {
        let (own, other) = self.pair(id);
        own.may_stand && own.log >= other.log
    }
}

impl Spec for Evidence {
    type State = State;
    type Step = Step;

    fn allows(&self, state: &State, step: &Step) -> Allowed {
        match step {
            Step::Decide(id, leader, witnesses) => {
                needs("the candidate is a witness that may stand", witnesses.get(id).is_some_and(|own| own.may_stand))?;
                for (witness, said) in witnesses {
                    needs("each witness has given this answer", state.given.contains(&(*witness, *said)))?;
                    let agrees = said.is_refused && said.about == leader.node && said.follows == Some(*leader);
                    needs("each witness follows this leader and finds its port closed", agrees)?;
                }
                self.rules.demand(Rule::WitnessQuorum, is_quorum(&self.voters, |id| witnesses.contains_key(id)))?;
                self.rules.demand(Rule::BestCandidate, best_candidate(witnesses) == Some(*id))
            }
            Step::Stand(id) => self.rules.demand(Rule::UnchangedVote, state.decided[id] == state.followers[id].vote),
            Step::TimeOut(id) => {
                needs("there is an election timer", self.rules.has(Rule::TimerTakesOver))?;
                needs("the other follower has granted a pre-vote", state.would_win(*id))
            }
            Step::Grant(id) => {
                let (own, candidate) = state.pair(*id);
                needs("Raft allows the vote", candidate.vote.term > own.vote.term && candidate.log >= own.log)?;
                needs("the lease is no obstacle", state.has_expired || self.rules.has(Rule::VoteDuringLease))
            }
            Step::Crash | Step::Block(_) | Step::Receive(_) | Step::Withdraw(_) | Step::Testify(..) => Ok(()),
        }
    }

    fn apply(&self, state: &mut State, step: &Step) {
        state.is_blurred |= matches!(step, Step::Receive(_) | Step::Withdraw(_)) && !state.given.is_empty();
        match *step {
            Step::Crash => {
                state.has_crashed = true;
                state.followers.values_mut().for_each(|follower| follower.is_refused = true);
            }
            Step::Block(id) => state.change(id, |follower| follower.is_refused = true),
            Step::Receive(id) => state.change(id, |follower| follower.log.index += 1),
            Step::Withdraw(id) => state.change(id, |follower| follower.may_stand = false),
            Step::Testify(id, testimony) => drop(state.given.insert((id, testimony))),
            Step::Decide(id, leader, _) => drop(state.decided.insert(id, leader)),
            Step::Stand(id) => {
                let vote = Vote { term: state.followers[&id].vote.term + 1, node: id };
                let is_reached = state.followers.values().any(|follower| !follower.is_refused);
                if is_reached || state.new_leader.is_some_and(|leader| leader.term < vote.term) {
                    state.broken = Some(DEPOSED);
                }
                state.decided.remove(&id);
                state.change(id, |follower| follower.vote = vote);
            }
            Step::TimeOut(id) => {
                if !state.is_blurred {
                    state.broken = Some(WAITED);
                }
                let (own, other) = state.pair(id);
                state.has_expired = true;
                state.change(id, |it| it.vote = Vote { term: own.vote.term.max(other.vote.term) + 1, node: id });
            }
            Step::Grant(id) => {
                let vote = state.pair(id).1.vote;
                state.new_leader = Some(vote);
                state.change(id, |follower| follower.vote = vote);
            }
        }
    }

    fn broken(&self, state: &State) -> Option<&'static str> {
        state.broken
    }

    fn unsettled(&self, state: &State) -> Option<&'static str> {
        let old_one_leads = !state.has_crashed && state.followers.values().all(|follower| follower.vote == OLD_LEADER);
        let can_elect = FOLLOWERS.iter().any(|id| state.would_win(*id));
        (state.new_leader.is_none() && !old_one_leads && can_elect).then_some(NO_LEADER)
    }

    fn work(&self, state: &State) -> Vec<Step> {
        let mut steps: Vec<Step> = state.decided.keys().copied().map(Step::Stand).collect();
        for (&id, follower) in &state.followers {
            steps.push(Step::Grant(id));
            if follower.vote != OLD_LEADER {
                continue;
            }
            let Follower { log, may_stand, is_refused, .. } = *follower;
            let (about, follows) = (OLD_LEADER.node, Some(OLD_LEADER));
            steps.push(Step::Testify(id, Testimony { about, is_refused, follows, log, may_stand }));
            for own in state.given.iter().filter(|(witness, _)| *witness == id) {
                steps.extend(state.given.iter().map(|other| Step::Decide(id, OLD_LEADER, [*other, *own].into())));
            }
        }
        steps
    }

    fn timeouts(&self, _: &State) -> Vec<Step> {
        FOLLOWERS.map(Step::TimeOut).into()
    }

    fn faults(&self, state: &State) -> Vec<Step> {
        let mut steps = vec![Step::Crash];
        for (&id, follower) in state.followers.iter().filter(|(_, follower)| follower.vote == OLD_LEADER) {
            steps.extend([Step::Block(id), Step::Withdraw(id)]);
            steps.extend((follower.log.index == 0).then_some(Step::Receive(id)));
        }
        steps
    }
}
