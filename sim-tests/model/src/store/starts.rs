//! Checked starts (docs/decisions/0022-a-start-is-checked.md).
//!
//! A member that starts takes part in one of three ways: its disk is its own and complete, it founds the cluster, or it
//! catches up. The product also refuses a member without data if the others know that it has run. The model lets that member
//! catch up, as the product does if they do not know.

use std::collections::BTreeMap;

use keelstone_raft::model::decisions::{catch_up_target, has_enough_founders};

use super::{
    Entry, Member, Report, State, Store, Vote,
    raft::{NOBODY, Role},
    spend,
};
use crate::{Allowed, Rule, needs};

/// What a member has heard from the others since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Inquiry {
    /// The highest term and the highest entry in any answer.
    term: u64,
    floor: Entry,
    /// The rest of the answers of the present round.
    reports: BTreeMap<u64, Report>,
    /// The complete rounds.
    rounds: u8,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// A new process finds this vote and this log on its disk.
    Boot(Vote, Entry),
    /// Takes part without asking.
    Trust,
    /// Gets the answer of another member.
    Hear(u64, Report),
    /// Takes part as one of so many founders.
    Found(usize),
    /// Ends a round of questions.
    Conclude,
    /// Takes part, and catches up to this entry.
    Resume(Entry),
}

pub(super) fn allows(store: &Store, state: &State, id: u64, step: &Step) -> Allowed {
    let (member, rules) = (&state.members[&id], store.rules);
    let Inquiry { term, ref reports, rounds, .. } = member.inquiry;
    match *step {
        Step::Boot(vote, log) if forgets(state, id, vote, log) => {
            let has_three = store.voters.iter().all(|voters| voters.len() >= 3);
            rules
                .demand(Rule::AssumeOneForgets, has_three && state.others(id).all(|(_, other)| !other.has_forgotten))?;
            let is_wiped = log == Entry::default();
            rules.demand(Rule::AssumeNoneIsNew, !is_wiped || state.others(id).all(|(id, _)| !report(state, id).is_new))
        }
        Step::Boot(..) | Step::Hear(..) => Ok(()),
        Step::Trust => rules.demand(Rule::CopyIsChecked, !member.has_forgotten),
        Step::Found(founders) => {
            needs("a founder has no log", member.log == Entry::default() && rounds == 0)?;
            rules.demand(Rule::FoundersAreAsked, has_enough_founders(founders, reports))?;
            rules.demand(Rule::LateFounderCatchesUp, reports.values().all(|report| report.is_new))
        }
        Step::Conclude => {
            needs(
                "a round has an answer, unless the member is alone",
                !reports.is_empty() || store.voters == [[id].into()],
            )?;
            rules.demand(Rule::AllAreAsked, catch_up_target(id, &store.voters, reports).is_some())
        }
        Step::Resume(floor) => {
            needs("the floor covers all answers", rounds > 0 && floor >= member.inquiry.floor)?;
            rules.demand(Rule::AsksTwice, rounds >= 2)?;
            rules.demand(Rule::TermIsClosed, member.takes_part || member.vote.term >= term)
        }
    }
}

pub(super) fn apply(state: &mut State, id: u64, step: &Step) {
    if let Step::Boot(vote, log) = *step {
        let forgets = forgets(state, id, vote, log);
        spend(match forgets {
            false => &mut state.left.crashes,
            true if log == Entry::default() => &mut state.left.wipes,
            true => &mut state.left.copies,
        });
        let member = state.member_mut(id);
        *member = Member { vote, log, has_forgotten: member.has_forgotten || forgets, ..Member::default() };
        // A crash may have come between a sync and its acknowledgement.
        return state.acknowledge(id);
    }
    let member = state.members.entry(id).or_default();
    match *step {
        Step::Boot(..) => {}
        Step::Trust | Step::Found(_) => (member.takes_part, member.inquiry) = (true, Inquiry::default()),
        Step::Hear(from, report) => {
            if member.takes_part && member.inquiry == Inquiry::default() {
                spend(&mut state.left.refreshes);
            }
            let Inquiry { term, floor, reports, .. } = &mut member.inquiry;
            (*term, *floor) = (report.term.max(*term), report.log.max(*floor));
            reports.insert(from, Report { term: 0, log: Entry::default(), ..report });
        }
        Step::Conclude => {
            member.inquiry.reports.clear();
            member.inquiry.rounds += 1;
        }
        Step::Resume(floor) => {
            // The product uses the latest floor. The lowest one allows all that it allows.
            member.floor = Some(member.floor.map_or(floor, |earlier| earlier.min(floor)));
            (member.takes_part, member.inquiry) = (true, Inquiry::default());
            member.end_catch_up();
        }
    }
}

impl Member {
    pub(super) fn end_catch_up(&mut self) {
        if self.floor.take_if(|floor| self.log >= *floor).is_some() {
            (self.has_forgotten, self.inquiry) = (false, Inquiry::default());
        }
    }
}

fn forgets(state: &State, id: u64, vote: Vote, log: Entry) -> bool {
    let member = &state.members[&id];
    log < member.log || vote != member.vote && !state.may_adopt(id, vote)
}

/// What member `id` answers now.
fn report(state: &State, id: u64) -> Report {
    let member = &state.members[&id];
    Report {
        term: member.vote.term,
        log: state.last(id),
        is_reliable: !member.has_forgotten && member.floor.is_none(),
        is_new: !state.has_committed(member.log),
    }
}

fn questions(state: &State, id: u64) -> Vec<Step> {
    let unheard = state.others(id).filter(|(other, _)| !state.members[&id].inquiry.reports.contains_key(other));
    unheard.map(|(other, _)| Step::Hear(other, report(state, other))).collect()
}

pub(super) fn work(state: &State, id: u64) -> Vec<Step> {
    let (member, mut steps) = (&state.members[&id], Vec::new());
    let (inquiry, is_empty) = (&member.inquiry, member.vote == Vote::default());
    if !member.takes_part && inquiry.rounds == 0 {
        steps.push(if is_empty { Step::Found(state.members.len()) } else { Step::Trust });
    }
    if *inquiry != Inquiry::default() || !member.takes_part && (is_empty || member.has_forgotten) {
        steps.push(Step::Resume(inquiry.floor));
        if inquiry.rounds < 2 {
            steps.push(Step::Conclude);
            steps.extend(questions(state, id));
        }
    }
    steps
}

/// The vote with which a member closes the term that it has heard of.
pub(super) fn closing(member: &Member) -> Option<Vote> {
    let is_due = !member.takes_part && member.inquiry.rounds == 2;
    is_due.then_some(Vote { term: member.inquiry.term, node: NOBODY })
}

pub(super) fn faults(state: &State, id: u64) -> Vec<Step> {
    let (member, left, mut steps) = (&state.members[&id], state.left, Vec::new());
    // Any other member has nothing in memory to lose.
    if left.crashes > 0 && (member.role != Role::Follower || member.floor.is_some() || closing(member).is_some()) {
        steps.push(Step::Boot(member.vote, member.log));
    }
    let mut disks = Vec::new();
    if left.copies > 0 {
        for log in state.entries(member.log).skip(1) {
            let then = Vote { term: log.term, node: state.terms[&log.term].leader };
            disks.extend([(then, log), (member.vote, log)]);
        }
    }
    if left.wipes > 0 {
        disks.push(Default::default());
    }
    steps.extend(disks.into_iter().filter(|disk| forgets(state, id, disk.0, disk.1)).map(|(v, l)| Step::Boot(v, l)));
    if left.refreshes > 0 && member.floor.is_some() && member.inquiry == Inquiry::default() {
        steps.extend(questions(state, id));
    }
    steps
}
