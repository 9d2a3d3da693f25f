//! A user of the store is served while it may do what it asks for, and only then, although root changes that all the time.
//! Between a change's begin and its end both answers are right.

use std::collections::BTreeMap;

use crate::{Event, Violation};

const INVARIANT: &str = "users do what they may";

/// A change of what the user may do with a key; before the first it may do nothing. Changes of one key come one after the other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub key: String,
    pub allows: bool,
    pub start_us: u64,
    /// [`u64::MAX`] if nobody knows whether, or when, it was carried out.
    pub end_us: u64,
    /// It came behind this revision.
    pub after: i64,
    /// All behind this revision came later; [`i64::MAX`] if nobody knows.
    pub upto: i64,
}

/// A call of the user that was carried out, or refused because the user may not do this.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt {
    pub key: String,
    /// The value that it wanted to write, which nobody else writes; `None` for a read.
    pub value: Option<String>,
    pub start_us: u64,
    pub end_us: u64,
    pub was_allowed: bool,
}

/// `log` has all changes of all keys. In the keys that `changes` name nobody writes but the user.
///
/// # Errors
/// The first call that was answered, or took effect, as it must not.
pub fn check(changes: &[Change], attempts: &[Attempt], log: &[Event]) -> Result<(), Violation> {
    let fail = |story: String| Err(Violation::new(INVARIANT, story));
    let mut of_key: BTreeMap<&str, Vec<&Change>> = BTreeMap::new();
    for change in changes {
        of_key.entry(&change.key).or_default().push(change);
    }
    let none = Vec::new();
    let mut refused = BTreeMap::new();
    for attempt in attempts {
        let changes = of_key.get(&*attempt.key).unwrap_or(&none);
        let right = possible(changes, attempt.start_us, attempt.end_us, |change| (change.start_us, change.end_us));
        if !right[usize::from(attempt.was_allowed)] {
            return fail(format!("{attempt:?}, with these changes: {changes:?}"));
        }
        if let Some(value) = attempt.value.as_ref().filter(|_| !attempt.was_allowed) {
            refused.insert(value, attempt);
        }
    }
    for event in log {
        let (Some(changes), Some(value)) = (of_key.get(&*event.key), &event.value) else { continue };
        if let Some(attempt) = refused.get(value) {
            return fail(format!("{attempt:?}, but the log has it: {event:?}"));
        }
        let at = event.revision;
        let [_, may_be_allowed] = possible(changes, at, at, |change| (change.after.saturating_add(1), change.upto));
        if !may_be_allowed {
            return fail(format!("{event:?} took effect, with these changes: {changes:?}"));
        }
    }
    Ok(())
}

/// Whether a call may be refused, and whether it may be allowed, somewhere from `first` to `last` on a line where `span`
/// says from where to where each change may have come.
fn possible<T: Ord>(changes: &[&Change], first: T, last: T, span: impl Fn(&Change) -> (T, T)) -> [bool; 2] {
    let mut possible = [true, false];
    for change in changes {
        let (from, to) = span(change);
        if from > last {
            break;
        }
        if to < first {
            possible = [false; 2];
        }
        possible[usize::from(change.allows)] = true;
    }
    possible
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Allowed between 10 and 20 µs and behind revision 5 to 7, and no longer from 30 to 40 µs, behind 9.
    fn changes() -> Vec<Change> {
        let change = |allows, (start_us, end_us), (after, upto)| Change {
            key: "k".into(),
            allows,
            start_us,
            end_us,
            after,
            upto,
        };
        vec![change(true, (10, 20), (5, 7)), change(false, (30, 40), (9, i64::MAX))]
    }

    fn holds(start_us: u64, end_us: u64, was_allowed: bool) -> bool {
        let attempt = Attempt { key: "k".into(), value: Some("v".into()), start_us, end_us, was_allowed };
        check(&changes(), &[attempt], &[]).is_ok()
    }

    #[test]
    fn an_answer_is_that_of_some_moment_of_its_call() {
        assert!(holds(1, 9, false) && !holds(1, 9, true));
        assert!(holds(1, 10, true) && holds(15, 25, false) && holds(15, 25, true));
        assert!(holds(21, 29, true) && !holds(21, 29, false));
        assert!(holds(25, 45, true) && holds(25, 45, false));
        assert!(holds(41, 42, false) && !holds(41, 42, true));
        // From before the first change to after the last.
        assert!(holds(1, 50, true) && holds(1, 50, false));
    }

    #[test]
    fn what_takes_effect_is_allowed_at_its_revision() {
        let verdict = |revision| {
            let written = Event { revision, key: "k".into(), value: Some("v".into()) };
            check(&changes(), &[], &[written]).is_ok()
        };
        assert!(!verdict(5) && verdict(6) && verdict(8) && verdict(10));
        let mut certain = changes();
        certain[1].upto = 11;
        let late = Event { revision: 12, key: "k".into(), value: Some("v".into()) };
        assert!(check(&certain, &[], std::slice::from_ref(&late)).is_err());
        let others = Event { key: "other".into(), ..late };
        assert!(check(&certain, &[], &[others]).is_ok());
    }

    #[test]
    fn what_was_refused_took_no_effect() {
        let attempt =
            Attempt { key: "k".into(), value: Some("v".into()), start_us: 15, end_us: 16, was_allowed: false };
        let written = Event { revision: 7, key: "k".into(), value: Some("v".into()) };
        assert!(check(&changes(), std::slice::from_ref(&attempt), &[]).is_ok());
        assert!(check(&changes(), &[attempt], &[written]).is_err());
    }
}
