//! The steps of all members on one thread, in their order, for the simulation to compare with the model. A build without
//! debug assertions records nothing.

use std::{cell::RefCell, collections::BTreeMap};

use super::{Entry, Lineage, Report, Testimony, Vote, Voters};

/// Later events are dropped. The beginning of a trace is a trace too.
pub const EVENTS_MAX: usize = 1_000_000;

/// What a process has done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The first event of a member's process, with what its disk holds.
    Started { cluster: u64, member: u64, vote: Vote, log: Entry, is_restored: bool },
    /// It votes and takes entries from now on.
    TakesPart,
    /// Its log has this membership.
    Voters(Voters),
    /// The vote is durable. With `has_won`, a quorum is known to have granted it.
    Voted { vote: Vote, has_won: bool },
    /// It has granted the request of a candidate with this log.
    Granted { vote: Vote, log: Entry },
    /// Its log ends with this entry, which may not be durable yet.
    Appended(Entry),
    /// Its log, or the snapshot that replaces it, is durable up to this entry.
    Synced(Entry),
    /// It is about to remove all entries after this one.
    Truncates(Entry),
    /// It leads, and counts this entry as committed.
    Committed(Entry),
    /// A round begins for its waiting readers.
    ReadBegan,
    /// It has told its vote, to confirm a leader.
    Witnessed(Vote),
    /// It leads, and a quorum has confirmed that.
    Confirmed { committed: Entry, voters: Voters },
    /// It leads, and openraft has confirmed that by its own means.
    ConfirmedByHeartbeat,
    /// Its readers wait for all entries before this index.
    ReadEnded(u64),
    /// It has probed another member.
    Testified(Testimony),
    /// It has decided to stand for election in place of this leader.
    Deposes { leader: Vote, witnesses: BTreeMap<u64, Testimony> },
    /// It founds the cluster, after these answers of the other founders.
    Founds { founders: usize, reports: BTreeMap<u64, Report> },
    /// It catches up, and has had enough answers to one round of questions.
    Asked { voters: Voters, reports: BTreeMap<u64, Report> },
    /// It catches up, and votes for candidates whose log reaches this entry.
    Resumes(Entry),
    /// It has met a member of another cluster.
    Met { own: Lineage, other: Lineage, stops: bool },
    /// A restore has chosen the revision `start`, from the highest revision that it knows and from its clock.
    Restored { known: i64, unix_ms: u64, start: i64 },
}

/// Names one process in the trace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process(usize);

thread_local! {
    static EVENTS: RefCell<Option<Vec<(Process, Event)>>> = const { RefCell::new(None) };
}

/// Runs `run`, and returns the events of this thread meanwhile.
pub fn record<T>(run: impl FnOnce() -> T) -> (T, Vec<(Process, Event)>) {
    EVENTS.set(Some(Vec::new()));
    let result = run();
    (result, EVENTS.take().unwrap_or_default())
}

impl Process {
    /// Records the first event of a new process, and names the process by its position.
    pub fn begin(event: impl FnOnce() -> Event) -> Self {
        let process = Self(EVENTS.with_borrow(|events| events.as_ref().map_or(0, Vec::len)));
        process.did(event);
        process
    }

    /// `event` is called only while a trace is recorded.
    #[inline(always)]
    pub fn did(self, event: impl FnOnce() -> Event) {
        if cfg!(debug_assertions) {
            // A thread that is ending has no thread-local values any more.
            let _ = EVENTS.try_with(|events| {
                if let Some(events) = events.borrow_mut().as_mut().filter(|events| events.len() < EVENTS_MAX) {
                    events.push((self, event()));
                }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_recorded_only_on_request_and_up_to_the_limit() {
        Process::default().did(|| unreachable!("nobody records"));
        let ((first, second), events) = record(|| {
            let processes = (Process::begin(|| Event::TakesPart), Process::begin(|| Event::TakesPart));
            (0..EVENTS_MAX).for_each(|_| processes.0.did(|| Event::ReadBegan));
            processes
        });
        assert_ne!(first, second);
        assert_eq!((events.len(), events[1].0, events[2].0), (EVENTS_MAX, second, first));
    }
}
