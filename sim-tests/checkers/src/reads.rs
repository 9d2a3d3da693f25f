//! (2) Every read shows the log as it was at the revision at which it was made: newest states, the states of a member
//! that lags, and older ones alike. Two writes that overlap may come in either order in real time; in the log they have
//! one.

use std::{collections::BTreeMap, iter::Peekable, slice::Iter};

use crate::{Call, Event, History, Outcome, Violation};

const INVARIANT: &str = "reads of the log (2)";

/// A read of one key or of a range, and what it found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Look {
    pub who: String,
    pub first: String,
    /// The first key behind the range; `None`: only `first` was read.
    pub end: Option<String>,
    /// The state of this revision was shown.
    pub revision: i64,
    /// In the order of their keys.
    pub found: Vec<Found>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    pub key: String,
    pub value: String,
    pub mod_revision: i64,
}

/// Compares reads with `log`, all changes of their keys in the order of revisions, from the first on.
///
/// # Errors
/// The first read, by its revision, that shows another state than the log had.
pub fn check<'a>(looks: impl IntoIterator<Item = &'a Look>, log: &[Event]) -> Result<(), Violation> {
    let mut looks: Vec<&Look> = looks.into_iter().collect();
    looks.sort_by_key(|look| look.revision);
    let mut replay = Replay::of(log);
    for look in looks {
        let state = replay.at(look.revision);
        let right: Vec<Found> = match &look.end {
            Some(end) if *end <= look.first => Vec::new(),
            Some(end) => state.range(&*look.first..&**end).map(|(_, event)| found(event)).collect(),
            None => state.get(&*look.first).map(|event| found(event)).into_iter().collect(),
        };
        if right != look.found {
            return Err(Violation::new(INVARIANT, format!("{look:?}, but at that revision the log has {right:?}")));
        }
    }
    Ok(())
}

/// The same for a history of single keys. What was deleted is gone, and what was refused had changed.
///
/// # Errors
/// The first operation whose answer is not that of the log.
pub fn check_history(history: &History, log: &[Event]) -> Result<(), Violation> {
    let told = history.operations.iter().filter_map(|operation| match &operation.outcome {
        Outcome::Read { revision, .. } | Outcome::Refused { revision } | Outcome::Written { revision } => {
            (*revision > 0).then_some((*revision, operation))
        }
        Outcome::Failed { .. } | Outcome::Unknown { .. } => None,
    });
    let mut told: Vec<_> = told.collect();
    told.sort_by_key(|(revision, _)| *revision);
    let mut replay = Replay::of(log);
    for (revision, operation) in told {
        let now = replay.at(revision).get(operation.call.key()).copied();
        let at = now.map_or(0, |event| event.revision);
        let is_right = match (&operation.call, &operation.outcome) {
            (Call::Read { .. }, Outcome::Read { value, mod_revision, .. }) => {
                (now.and_then(|event| event.value.as_ref()), at) == (value.as_ref(), *mod_revision)
            }
            (Call::CompareAndSet { expected, .. }, Outcome::Refused { .. }) => at != *expected,
            (Call::Delete { .. }, Outcome::Written { .. }) => now.is_none(),
            _ => true,
        };
        if !is_right {
            return Err(Violation::new(INVARIANT, format!("{operation:?}, but at that revision the log has {now:?}")));
        }
    }
    Ok(())
}

fn found(event: &Event) -> Found {
    let value = event.value.clone().unwrap_or_default();
    Found { key: event.key.clone(), value, mod_revision: event.revision }
}

/// The state that a log makes, revision by revision.
struct Replay<'a> {
    log: Peekable<Iter<'a, Event>>,
    /// The last change of each key that exists.
    state: BTreeMap<&'a str, &'a Event>,
}

impl<'a> Replay<'a> {
    fn of(log: &'a [Event]) -> Self {
        Self { log: log.iter().peekable(), state: BTreeMap::new() }
    }

    /// The state at `revision`, which is not before the one that was asked for last.
    fn at(&mut self, revision: i64) -> &BTreeMap<&'a str, &'a Event> {
        while let Some(event) = self.log.next_if(|event| event.revision <= revision) {
            match event.value {
                Some(_) => self.state.insert(&event.key, event),
                None => self.state.remove(&*event.key),
            };
        }
        &self.state
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Operation, linearizability};

    fn event(revision: i64, key: &str, value: Option<&str>) -> Event {
        Event { revision, key: key.into(), value: value.map(str::to_owned) }
    }

    fn log() -> Vec<Event> {
        vec![event(2, "a", Some("x")), event(3, "a", Some("y")), event(4, "b", Some("z")), event(5, "a", None)]
    }

    fn look(end: Option<&str>, revision: i64, found: &[(&str, &str, i64)]) -> Look {
        let found = found.iter().map(|&(key, value, mod_revision)| Found {
            key: key.into(),
            value: value.into(),
            mod_revision,
        });
        Look { who: "w".into(), first: "a".into(), end: end.map(str::to_owned), revision, found: found.collect() }
    }

    #[test]
    fn a_read_is_the_state_at_its_revision() {
        let right = [
            look(None, 1, &[]),
            look(None, 4, &[("a", "y", 3)]),
            look(Some("c"), 4, &[("a", "y", 3), ("b", "z", 4)]),
            look(Some("b"), 4, &[("a", "y", 3)]),
            look(Some("a"), 4, &[]),
            look(Some("c"), 9, &[("b", "z", 4)]),
        ];
        assert_eq!(check(&right, &log()), Ok(()));
        for wrong in [
            // From the past, from the future, torn.
            look(None, 4, &[("a", "x", 2)]),
            look(None, 2, &[("a", "y", 3)]),
            look(Some("c"), 4, &[("b", "z", 4)]),
            look(Some("c"), 4, &[("a", "x", 2), ("b", "z", 4)]),
        ] {
            assert!(check([&wrong], &log()).is_err(), "{wrong:?}");
        }
    }

    fn operation(start_us: u64, end_us: u64, call: Call, outcome: Outcome) -> Operation {
        Operation { client: 0, start_us, end_us, call, outcome }
    }

    fn read(value: Option<&str>, mod_revision: i64, revision: i64) -> Operation {
        let outcome = Outcome::Read { value: value.map(str::to_owned), mod_revision, revision };
        operation(10, 11, Call::Read { key: "a".into() }, outcome)
    }

    fn verdict(operation: Operation) -> bool {
        check_history(&History { operations: vec![operation] }, &log()).is_ok()
    }

    #[test]
    fn a_history_agrees_with_the_log() {
        assert!(verdict(read(Some("y"), 3, 4)) && verdict(read(None, 0, 5)) && verdict(read(None, 0, 1)));
        assert!(!verdict(read(Some("x"), 2, 4)) && !verdict(read(Some("y"), 3, 5)) && !verdict(read(None, 0, 4)));
        let delete = |revision| operation(0, 1, Call::Delete { key: "a".into() }, Outcome::Written { revision });
        assert!(verdict(delete(5)) && !verdict(delete(4)));
        let refused = |expected| {
            let call = Call::CompareAndSet { key: "a".into(), expected, value: "n".into() };
            verdict(operation(0, 1, call, Outcome::Refused { revision: 4 }))
        };
        assert!(refused(2) && refused(0) && !refused(3));
    }

    /// Two writes at one time, of which every reader sees the earlier one for good: real time does not tell.
    #[test]
    fn writes_that_overlap_have_the_order_of_the_log() {
        let write = |value: &str, revision| {
            let call = Call::Write { key: "a".into(), value: value.into() };
            operation(0, 9, call, Outcome::Written { revision })
        };
        let history = History { operations: vec![write("x", 2), write("y", 3), read(Some("x"), 2, 3)] };
        assert!(check_history(&history, &log()).is_err());
        assert!(linearizability::check(&history).is_err());
    }
}
