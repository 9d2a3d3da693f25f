//! Turns the events of the store's members into steps of the models of the store, of evidence and of restores.

use std::collections::BTreeMap;

use keelstone_checkers::Violation;
use keelstone_raft::model::trace::{Event, Process};

use super::Replay;
use crate::{
    evidence::{self, Evidence},
    restores::{self, Restores},
    store::{
        Entry, Report, Step, Store, Vote, Voters,
        raft::{self, Role},
        reads, starts,
    },
};

/// How much of a trace was validated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Coverage {
    pub steps: u64,
    /// The clusters whose run has left the model's assumptions. Their traces were validated up to that point.
    pub cut_short: u64,
}

/// Validates the trace of one run. With `disks_may_lie`, the run had faults that lose data without a sign.
///
/// The model calls the product's decision functions, so no bug may be planted on this thread.
///
/// # Errors
/// The first step that the model does not allow, or that breaks an invariant.
pub fn check_members(trace: &[(Process, Event)], disks_may_lie: bool) -> Result<Coverage, Violation> {
    let mut restores = Replay::<Restores>::default();
    let mut clusters: BTreeMap<u64, Cluster> = BTreeMap::new();
    let mut runs: BTreeMap<Process, Run> = BTreeMap::new();
    for (process, event) in in_order(trace) {
        match *event {
            Event::Restored { known, unix_ms, start } => {
                restores.take(restores::Step::Choose { known, unix_ms, start })?
            }
            Event::Met { ref own, ref other, stops } => {
                restores.take(restores::Step::Meet { own: own.clone(), other: other.clone(), stops })?;
            }
            Event::Started { cluster, member, vote, log, is_restored } => {
                let (number, disk, may_forget) = (runs.len() as u64, Some((vote, log)), disks_may_lie || is_restored);
                runs.insert(*process, Run { number, cluster, member, disk, may_forget, ..Run::default() });
            }
            _ => {
                let Some(run) = runs.get_mut(process) else { continue };
                let cluster = clusters.entry(run.cluster).or_default();
                if !cluster.is_cut_short {
                    cluster.follow(run, event)?;
                }
            }
        }
    }
    Ok(Coverage {
        steps: restores.steps + clusters.values().map(|of| of.store.steps + of.evidence.steps).sum::<u64>(),
        cut_short: clusters.values().filter(|cluster| cluster.is_cut_short).count() as u64,
    })
}

/// A grant is reported with its answer, and by then the member may have saved a later vote. This puts it before that vote.
fn in_order(trace: &[(Process, Event)]) -> Vec<&(Process, Event)> {
    let mut ordered: Vec<&(Process, Event)> = Vec::with_capacity(trace.len());
    for next in trace {
        let mut place = ordered.len();
        if let (process, Event::Granted { vote: granted, .. }) = next {
            let votes = ordered.iter().enumerate().rev().filter_map(|(at, earlier)| match earlier {
                (by, Event::Voted { vote, has_won }) if by == process => Some((at, (vote.term, *has_won))),
                _ => None,
            });
            place = votes.take_while(|(_, vote)| *vote > (granted.term, false)).last().map_or(place, |(at, _)| at);
        }
        ordered.insert(place, next);
    }
    ordered
}

/// One process of a member.
#[derive(Default)]
struct Run {
    number: u64,
    cluster: u64,
    member: u64,
    /// What it has found at its start, until it first acts. A second process of a member is usually refused before that.
    disk: Option<(Vote, Entry)>,
    /// It cannot know if it has lost data.
    may_forget: bool,
    /// Its last two memberships, the newer one first. The model has no changes of the membership, and a commit is reported
    /// after the fact: its quorum may be one of either.
    voters: [Voters; 2],
    /// Its last two rounds of questions, until it acts on them.
    rounds: Vec<(Voters, BTreeMap<u64, Report>)>,
}

#[derive(Default)]
struct Cluster {
    store: Replay<Store>,
    evidence: Replay<Evidence>,
    /// The process that acts as each member.
    acting: BTreeMap<u64, u64>,
    is_cut_short: bool,
}

impl Cluster {
    fn follow(&mut self, run: &mut Run, event: &Event) -> Result<(), Violation> {
        let reader = run.number;
        match *event {
            Event::Voters(ref voters) if *voters != run.voters[0] => {
                run.voters = [voters.clone(), std::mem::take(&mut run.voters[0])];
                Ok(())
            }
            Event::Voters(_) => Ok(()),
            Event::Asked { ref voters, ref reports } => {
                run.rounds.drain(..run.rounds.len().saturating_sub(1));
                run.rounds.push((voters.clone(), reports.clone()));
                Ok(())
            }
            Event::Testified(testimony) => self.evidence.take(evidence::Step::Testify(run.member, testimony)),
            Event::Deposes { leader, ref witnesses } => {
                self.evidence.spec.voters.clone_from(&run.voters[0]);
                self.evidence.take(evidence::Step::Decide(run.member, leader, witnesses.clone()))
            }
            Event::ReadBegan => self.store.take(Step::Read(reads::Step::Begin { reader })),
            // That is openraft's own ReadIndex, which is not modelled. Any waiting read may be answered by it.
            Event::ConfirmedByHeartbeat => {
                self.store.state.reads.clear();
                Ok(())
            }
            Event::ReadEnded(_) if !self.store.state.reads.contains_key(&reader) => Ok(()),
            Event::ReadEnded(index) => self.store.take(Step::Read(reads::Step::End { reader, index })),
            // While it starts, openraft may write again what the disk has.
            Event::Voted { vote, .. } if run.disk.is_some_and(|disk| disk.0 == vote) => Ok(()),
            Event::Synced(entry) if run.disk.is_some_and(|disk| disk.1 >= entry) => Ok(()),
            _ => {
                self.boot(run)?;
                // Two processes act as one member.
                self.is_cut_short |= self.acting.get(&run.member) != Some(&run.number);
                if self.is_cut_short {
                    return Ok(());
                }
                self.act(run, event)
            }
        }
    }

    fn boot(&mut self, run: &mut Run) -> Result<(), Violation> {
        let Some((vote, log)) = run.disk.take() else { return Ok(()) };
        let is_voter = self.store.spec.voters.iter().any(|voters| voters.contains(&run.member));
        let member = self.store.state.members.entry(run.member).or_default();
        if !is_voter {
            // No quorum has counted on a learner.
            *member = Default::default();
        }
        self.acting.insert(run.member, run.number);
        let boot = Step::Start(run.member, starts::Step::Boot(vote, log));
        // Its only guards are the assumptions.
        self.is_cut_short = !self.store.allows(&boot);
        if self.is_cut_short {
            return Ok(());
        }
        self.store.take(boot)
    }

    /// Events that change nothing in the model are passed over.
    fn act(&mut self, run: &mut Run, event: &Event) -> Result<(), Violation> {
        let (id, state) = (run.member, &self.store.state);
        let member = &state.members[&id];
        let rounds = if matches!(event, Event::Resumes(_)) { std::mem::take(&mut run.rounds) } else { Vec::new() };
        let raft = |step| Step::Raft(id, step);
        let step = match *event {
            // A founder's first vote only lets it write the first entry.
            Event::Voted { vote: Vote { term: 0, .. }, .. } => return Ok(()),
            Event::Voted { vote, has_won: true } if vote.node == id => {
                if vote == member.vote && matches!(member.role, Role::Leader(_)) {
                    return Ok(());
                }
                return self.with_quorum(&run.voters, raft(raft::Step::Win));
            }
            Event::Voted { vote, .. } if vote == member.vote => return Ok(()),
            Event::Voted { vote, .. } if vote.node == id => raft(raft::Step::Stand(vote.term)),
            Event::Voted { vote, .. } => raft(raft::Step::Adopt(vote)),
            Event::Granted { vote, log } => raft(raft::Step::Grant(vote, log)),
            Event::Appended(entry) if state.led_by(id).is_some_and(|term| entry > term.end) => {
                raft(raft::Step::Write(entry))
            }
            Event::Synced(entry) if !state.contains(member.log, entry) => raft(raft::Step::Sync(entry)),
            Event::Truncates(entry) if entry.index < member.log.index => raft(raft::Step::Truncate(entry)),
            Event::Committed(entry) => return self.commit(run, entry),
            Event::Witnessed(vote) => Step::Read(reads::Step::Witness { member: id, vote }),
            Event::Confirmed { committed, ref voters } => {
                self.commit(run, committed)?;
                self.store.spec.voters.clone_from(voters);
                Step::Read(reads::Step::Confirm { leader: id })
            }
            Event::TakesPart if member.takes_part => return Ok(()),
            Event::TakesPart if member.has_forgotten && run.may_forget => return self.cut_short(),
            Event::TakesPart => Step::Start(id, starts::Step::Trust),
            Event::Founds { founders, ref reports } => {
                let has_forgotten = member.has_forgotten;
                self.hear(id, reports)?;
                self.store.take(Step::Start(id, starts::Step::Found(founders)))?;
                // It has lost its disk while another founder was new.
                return if has_forgotten { self.cut_short() } else { Ok(()) };
            }
            Event::Resumes(floor) if !member.takes_part || member.floor.is_some() => {
                for (voters, reports) in &rounds {
                    self.hear(id, reports)?;
                    self.store.spec.voters.clone_from(voters);
                    self.store.take(Step::Start(id, starts::Step::Conclude))?;
                }
                Step::Start(id, starts::Step::Resume(floor))
            }
            _ => return Ok(()),
        };
        self.store.take(step)
    }

    fn cut_short(&mut self) -> Result<(), Violation> {
        self.is_cut_short = true;
        Ok(())
    }

    fn hear(&mut self, id: u64, reports: &BTreeMap<u64, Report>) -> Result<(), Violation> {
        reports
            .iter()
            .try_for_each(|(from, report)| self.store.take(Step::Start(id, starts::Step::Hear(*from, *report))))
    }

    fn commit(&mut self, run: &Run, entry: Entry) -> Result<(), Violation> {
        match self.store.state.led_by(run.member) {
            Some(term) if entry.term == term.end.term && Some(entry) > term.committed => {
                self.with_quorum(&run.voters, Step::Raft(run.member, raft::Step::Commit(entry)))
            }
            _ => Ok(()),
        }
    }

    fn with_quorum(&mut self, [newer, older]: &[Voters; 2], step: Step) -> Result<(), Violation> {
        self.store.spec.voters.clone_from(newer);
        if !self.store.allows(&step) && !older.is_empty() {
            self.store.spec.voters.clone_from(older);
        }
        self.store.take(step)
    }
}
