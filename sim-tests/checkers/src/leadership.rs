//! (12) One acting leader: the times at which two holders of one lease acted do not overlap, a term that has ended is over, and
//! a write under a lease is sent by the lease's holder, as the store's log says.

use std::time::Duration;

use crate::{
    Violation,
    objects::{Change, text},
};

const INVARIANT: &str = "one acting leader (12)";

/// A holder acted from `start_us` to `end_us`, by one clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acting {
    pub lease: String,
    pub holder: String,
    pub start_us: u64,
    pub end_us: u64,
}

/// # Errors
/// Two different holders that acted at one time.
pub fn check(acting: &[Acting]) -> Result<(), Violation> {
    let mut sorted: Vec<&Acting> = acting.iter().collect();
    sorted.sort_by_key(|a| (a.lease.clone(), a.start_us, a.end_us));
    for (i, a) in sorted.iter().enumerate() {
        let later = sorted[i + 1..].iter().take_while(|b| b.lease == a.lease && b.start_us < a.end_us);
        if let Some(b) = later.into_iter().find(|b| b.holder != a.holder) {
            return Err(Violation::new(INVARIANT, format!("{a:?} and {b:?} acted at one time")));
        }
    }
    Ok(())
}

/// For histories in which each term is one `Acting` with a name of its own: nobody takes an ended term up again, because
/// what was sent in it may still be on its way.
///
/// # Errors
/// A term that began twice, and what [`check`] finds.
pub fn check_terms(terms: &[Acting]) -> Result<(), Violation> {
    for (i, a) in terms.iter().enumerate() {
        if let Some(b) = terms[i + 1..].iter().find(|b| (&b.lease, &b.holder) == (&a.lease, &a.holder)) {
            return Err(Violation::new(INVARIANT, format!("{a:?} and {b:?} are one term")));
        }
    }
    check(terms)
}

/// A term of a lease: its holder, and how often the lease had changed hands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Term {
    pub lease: String,
    pub holder: String,
    pub epoch: i64,
}

/// Compares the times at which writes were sent under a term with the log's changes of the leases; `time_of` tells when a
/// revision was applied first, at most `late` after it was so.
///
/// # Errors
/// The first write that was sent when the lease was another's.
pub fn check_writes<'a>(
    writes: impl IntoIterator<Item = &'a (Duration, Term)>,
    changes: &[Change],
    time_of: impl Fn(i64) -> Duration,
    late: Duration,
) -> Result<(), Violation> {
    let terms: Vec<(Duration, Term)> =
        changes.iter().filter_map(|change| Some((time_of(change.revision), term(change)?))).collect();
    // The log may end before the run.
    let end = changes.last().map_or(Duration::ZERO, |change| time_of(change.revision));
    for (sent, by) in writes.into_iter().filter(|(sent, _)| *sent < end) {
        let mut known = terms.iter().filter(|(_, term)| term.lease == by.lease);
        let begun = known.clone().take_while(|(from, _)| *from <= *sent).last();
        let begins = known.any(|(from, term)| term == by && *from > *sent && *from <= *sent + late);
        if begun.is_none_or(|(_, term)| term != by) && !begins {
            return Err(Violation::new(
                INVARIANT,
                format!("at {sent:?} {by:?} sent a write, but the log has {begun:?}"),
            ));
        }
    }
    Ok(())
}

fn term(change: &Change) -> Option<Term> {
    let lease = change.name.strip_prefix("kube-system/").filter(|_| change.resource == "leases")?.to_owned();
    let spec = &change.object.as_ref()?["spec"];
    let epoch = spec["leaseTransitions"].as_i64().unwrap_or(0);
    Some(Term { lease, holder: text(&spec["holderIdentity"]).to_owned(), epoch })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::objects::tests::set;

    #[test]
    fn a_write_belongs_to_the_term_in_which_it_is_sent() {
        let held = |revision, holder: &str, epoch: i64| {
            let spec = json!({"spec": {"holderIdentity": holder, "leaseTransitions": epoch}});
            Change { name: "kube-system/l".into(), ..set(revision, "leases", "l", spec) }
        };
        let log = [held(10, "a", 0), held(20, "a", 0), held(30, "b", 1), held(40, "", 1), held(50, "b", 2)];
        let verdict = |at_ms, holder: &str, epoch| {
            let term = Term { lease: "l".into(), holder: holder.into(), epoch };
            let time_of = |revision: i64| Duration::from_millis(revision.unsigned_abs());
            let late = Duration::from_millis(2);
            check_writes(&[(Duration::from_millis(at_ms), term)], &log, time_of, late).is_ok()
        };
        assert!(verdict(12, "a", 0) && verdict(29, "a", 0) && verdict(35, "b", 1));
        assert!(verdict(28, "b", 1), "it is told a little late");
        assert!(!verdict(31, "a", 0) && !verdict(25, "b", 1), "after its term, and before it");
        assert!(!verdict(41, "b", 1), "the lease was given back");
        assert!(verdict(55, "a", 0), "nothing is known of what comes after the log");
    }

    fn acting(holder: &str, start_us: u64, end_us: u64) -> Acting {
        Acting { lease: "l".into(), holder: holder.into(), start_us, end_us }
    }

    #[test]
    fn accepts_a_handover_and_rejects_an_overlap() {
        assert!(check(&[acting("a", 0, 5), acting("b", 5, 9), acting("a", 9, 12)]).is_ok());
        assert!(check(&[acting("a", 0, 5), acting("a", 3, 9)]).is_ok());
        assert!(check(&[acting("a", 0, 5), acting("b", 4, 9)]).is_err());
        assert!(check(&[acting("a", 0, 50), acting("a", 2, 3), acting("b", 40, 41)]).is_err());
    }

    #[test]
    fn rejects_a_term_that_is_taken_up_again() {
        assert!(check_terms(&[acting("a/1", 0, 5), acting("a/2", 7, 9)]).is_ok());
        assert!(check_terms(&[acting("a/1", 0, 5), acting("a/1", 7, 9)]).is_err());
        assert!(check_terms(&[acting("a/1", 0, 5), acting("a/2", 4, 9)]).is_err());
    }
}
