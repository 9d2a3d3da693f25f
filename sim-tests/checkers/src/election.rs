//! An election of the store has one leader at a time: the candidate whose key is the oldest. Observers get
//! the leaders' proclamations, in order.

use crate::{Event, Violation};

const INVARIANT: &str = "one elected leader";

/// A time in which a candidate was told that it leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Term {
    pub client: u32,
    /// The revision at which its key was made.
    pub created: i64,
    /// It was told that it leads.
    pub from_us: u64,
    /// Up to then its lease cannot have ended, nor had it begun to resign.
    pub until_us: u64,
    /// The revisions of its successful calls of etcd's Proclaim.
    pub said: Vec<i64>,
}

/// The proclamations that one stream delivered to an observer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    pub who: String,
    pub words: Vec<Proclamation>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proclamation {
    pub key: String,
    pub value: String,
    /// The revision at which the leader with this key last proclaimed it.
    pub revision: i64,
}

#[deprecated(since = "0.2.0", note = "use `Proclamation`")]
pub type Word = Proclamation;

/// A key in the queue of an election.
#[derive(Debug)]
struct Candidate<'a> {
    key: &'a str,
    created: i64,
    /// [`i64::MAX`] if it is still there.
    deleted: i64,
    /// The values that it proclaimed, by revision.
    words: Vec<(i64, &'a str)>,
}

/// `log` has all changes; the election's keys begin with `prefix`.
///
/// # Errors
/// Two leaders at one time, by the answers that they got or by the log, or an observer that was told something else.
pub fn check(prefix: &str, terms: &[Term], observed: &[Observed], log: &[Event]) -> Result<(), Violation> {
    let candidates = candidates(prefix, log);
    check_terms(terms, &candidates)?;
    observed.iter().try_for_each(|observed| check_observed(observed, &candidates))
}

fn fail(story: String) -> Result<(), Violation> {
    Err(Violation::new(INVARIANT, story))
}

fn candidates<'a>(prefix: &str, log: &'a [Event]) -> Vec<Candidate<'a>> {
    let mut candidates: Vec<Candidate> = Vec::new();
    for event in log.iter().filter(|event| event.key.starts_with(prefix)) {
        let here = candidates.iter_mut().find(|known| known.key == event.key && known.deleted == i64::MAX);
        match (here, event.value.as_deref()) {
            (Some(candidate), Some(value)) => candidate.words.push((event.revision, value)),
            (Some(candidate), None) => candidate.deleted = event.revision,
            (None, Some(value)) => candidates.push(Candidate {
                key: &event.key,
                created: event.revision,
                deleted: i64::MAX,
                words: vec![(event.revision, value)],
            }),
            (None, None) => {}
        }
    }
    candidates
}

/// They are in the order of their creation.
fn leader_at<'a, 'b>(candidates: &'a [Candidate<'b>], revision: i64) -> Option<&'a Candidate<'b>> {
    candidates.iter().find(|candidate| candidate.created <= revision && revision < candidate.deleted)
}

fn check_terms(terms: &[Term], candidates: &[Candidate<'_>]) -> Result<(), Violation> {
    let mut terms: Vec<&Term> = terms.iter().collect();
    terms.sort_by_key(|term| term.created);
    let mut last: Option<&Term> = None;
    for term in terms {
        if let Some(last) = last.filter(|last| term.from_us < last.until_us) {
            return fail(format!("two leaders at one time: {last:?}, {term:?}"));
        }
        for revision in &term.said {
            let leader = leader_at(candidates, *revision);
            if leader.is_none_or(|leader| leader.created != term.created) {
                return fail(format!("{term:?}, but at revision {revision} the leader is {leader:?}"));
            }
        }
        last = last.filter(|last| last.until_us > term.until_us).or(Some(term));
    }
    Ok(())
}

fn check_observed(observed: &Observed, candidates: &[Candidate<'_>]) -> Result<(), Violation> {
    let Observed { who, words } = observed;
    let locate = |proclamation: &Proclamation| {
        let by = candidates.iter().position(|c| {
            c.key == proclamation.key && c.words.contains(&(proclamation.revision, &*proclamation.value))
        })?;
        let at = candidates[by].words.iter().position(|(revision, _)| *revision == proclamation.revision)?;
        Some((by, at))
    };
    let mut last: Option<(usize, usize)> = None;
    for proclamation in words {
        let Some((by, at)) = locate(proclamation) else {
            return fail(format!("{who} was told {proclamation:?}, which nobody said"));
        };
        let leader = &candidates[by];
        if candidates[..by].iter().any(|before| before.deleted >= leader.deleted) {
            return fail(format!("{who} was told {proclamation:?} of a candidate that never led"));
        }
        let is_next = match last {
            None => true,
            Some((last_by, last_at)) if last_by == by => at == last_at + 1,
            // The last leader's last proclamation was delivered.
            Some((last_by, last_at)) => last_by < by && last_at + 1 == candidates[last_by].words.len(),
        };
        if !is_next {
            return fail(format!(
                "{who} was told {proclamation:?}, out of order or after something left out: {words:?}"
            ));
        }
        last = Some((by, at));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(revision: i64, key: &str, value: Option<&str>) -> Event {
        Event { revision, key: key.into(), value: value.map(str::to_owned) }
    }

    /// `a` leads from 2 on and `b` from 7 on, when `a` has resigned; `c` goes away while it waits.
    fn log() -> Vec<Event> {
        vec![
            event(2, "e/a", Some("a1")),
            event(3, "e/b", Some("b1")),
            event(4, "e/c", Some("c1")),
            event(5, "e/a", Some("a2")),
            event(6, "e/c", None),
            event(7, "e/a", None),
            event(8, "e/b", Some("b2")),
            event(9, "other", Some("x")),
        ]
    }

    fn term(created: i64, from_us: u64, until_us: u64, said: &[i64]) -> Term {
        Term { client: 0, created, from_us, until_us, said: said.to_vec() }
    }

    #[test]
    fn leaders_come_one_after_the_other() {
        let verdict = |terms: &[Term]| check("e/", terms, &[], &log()).is_ok();
        assert!(verdict(&[term(2, 10, 20, &[5]), term(3, 20, 30, &[8])]));
        assert!(!verdict(&[term(2, 10, 21, &[5]), term(3, 20, 30, &[8])]), "both at one time");
        assert!(!verdict(&[term(3, 10, 20, &[5])]), "the log has another leader");
        assert!(!verdict(&[term(2, 10, 20, &[7])]), "it had resigned");
        let told_too_late = term(3, 60, 20, &[]);
        assert!(!verdict(&[term(2, 10, 50, &[]), told_too_late, term(4, 40, 70, &[])]), "the first lasts longest");
    }

    #[test]
    fn observers_are_told_all_in_order() {
        let verdict = |told: &[(&str, &str, i64)]| {
            let words = told.iter().map(|&(key, value, revision)| Proclamation {
                key: key.into(),
                value: value.into(),
                revision,
            });
            check("e/", &[], &[Observed { who: "o".into(), words: words.collect() }], &log()).is_ok()
        };
        let (a1, a2, b1, b2) = (("e/a", "a1", 2), ("e/a", "a2", 5), ("e/b", "b1", 3), ("e/b", "b2", 8));
        assert!(verdict(&[a1, a2, b1, b2]) && verdict(&[a2, b2]) && verdict(&[b1]) && verdict(&[]));
        assert!(!verdict(&[a1, b1]), "a's last word is left out");
        assert!(!verdict(&[a2, a1]) && !verdict(&[b1, a2]) && !verdict(&[a1, a1]), "out of order");
        assert!(!verdict(&[("e/a", "b1", 2)]) && !verdict(&[("e/a", "a1", 3)]), "nobody said it");
        assert!(!verdict(&[("e/c", "c1", 4)]), "c never led");
    }
}
