//! (23) A restore to a moment has the writes that were acknowledged before it, but for the backup's lag, and no later one.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::Violation;

pub const INVARIANT: &str = "a restore has its moment (23)";

/// The objects that exist, each with the number of the write that has made it so.
pub type State = BTreeMap<String, u64>;

/// A write of the one writer, who sends the next when this one has ended. Refused writes are left out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    pub key: String,
    /// A number that no other write has; `None` deletes the object.
    pub value: Option<u64>,
    pub sent: Duration,
    /// `None`: the outcome is unknown, and the write may take effect at any later time.
    pub acknowledged: Option<Duration>,
}

/// What is known of a moment, whose edge the lag and the masters' clocks blur.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// All writes that were acknowledged by then are in it.
    pub complete_until: Duration,
    /// No write that was sent later is in it.
    pub nothing_after: Duration,
}

/// Checks that `found` is what `writes` have made of `base` at `moment`.
///
/// # Errors
/// The first object that differs.
pub fn check(base: &State, writes: &[Write], moment: Moment, found: &State) -> Result<(), Violation> {
    // A state that has a write also has all that were acknowledged before it.
    let present = writes.iter().filter(|write| write.value.is_some() && found.get(&write.key) == write.value.as_ref());
    let sent_in_time = present.map(|write| write.sent).filter(|sent| *sent <= moment.nothing_after);
    let complete_until = sent_in_time.fold(moment.complete_until, Duration::max);
    let is_certain = |write: &&Write| write.acknowledged.is_some_and(|at| at <= complete_until);
    let keys: BTreeSet<&String> = base.keys().chain(found.keys()).chain(writes.iter().map(|w| &w.key)).collect();
    for key in keys {
        let of_key = || writes.iter().filter(|write| write.key == *key);
        let certain = of_key().rfind(is_certain).map_or(base.get(key).copied(), |write| write.value);
        let mut possible = of_key().filter(|write| !is_certain(write) && write.sent <= moment.nothing_after);
        let found = found.get(key).copied();
        if found != certain && !possible.any(|write| write.value == found) {
            let writes: Vec<_> = of_key().map(|write| (write.value, write.sent, write.acknowledged)).collect();
            let story = format!(
                "{key} is {found:?}, but was {certain:?} at {complete_until:?}, and nothing after {:?} counts; its writes \
                 (value, sent, acknowledged): {writes:?}",
                moment.nothing_after
            );
            return Err(Violation::new(INVARIANT, story));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_prefix_that_ends_within_the_moment_is_accepted() {
        let second = Duration::from_secs;
        let write = |key: &str, value, sent, is_known: bool| Write {
            key: key.to_owned(),
            value,
            sent: second(sent),
            acknowledged: is_known.then(|| second(sent + 1)),
        };
        let writes = [
            write("c", Some(9), 0, false),
            write("a", Some(1), 2, true),
            write("b", None, 4, true),
            write("a", Some(2), 6, true),
            write("b", Some(3), 8, true),
            write("a", Some(4), 10, true),
        ];
        let (base, moment) =
            (State::from([("b".to_owned(), 0)]), Moment { complete_until: second(5), nothing_after: second(9) });
        for (found, holds) in [
            (&[("a", 1)][..], true),
            (&[("a", 2), ("c", 9)], true),
            (&[("a", 2), ("b", 3)], true),
            (&[], false),
            (&[("a", 1), ("b", 0)], false),
            (&[("a", 1), ("b", 3)], false),
            (&[("a", 4), ("b", 3)], false),
            (&[("a", 1), ("d", 1)], false),
        ] {
            let found = found.iter().map(|(key, value)| ((*key).to_owned(), *value)).collect();
            assert_eq!(check(&base, &writes, moment, &found).is_ok(), holds, "{found:?}");
        }
    }
}
