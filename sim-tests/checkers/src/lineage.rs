//! (1) One cluster answers at a time, and has every acknowledged write. Only a recovery or a restore begins another cluster,
//! which lacks no more than docs/guides/members.md allows.

use crate::{
    Ending, Violation,
    set::{self, Call, Operation},
};

pub const INVARIANT: &str = "one cluster";

/// A cluster that the operator has founded, recovered or restored on purpose.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub id: u64,
    /// When its first member started.
    pub since_us: u64,
    pub inherits: Inherits,
}

/// The writes of its predecessor that a cluster must have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Inherits {
    #[default]
    All,
    /// Those of a snapshot at this revision.
    Revision(i64),
    /// Those of a log that ends with this entry.
    Log { term: u64, index: u64 },
}

/// Who has answered a call. The entry of a write has no higher term and no higher index than these.
#[derive(Clone, Copy, Debug, Default)]
pub struct Answer {
    pub cluster: u64,
    pub revision: i64,
    pub term: u64,
    pub index: u64,
}

/// The clusters in their order, and the additions to and reads of one set.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub clusters: Vec<Cluster>,
    /// `None`: the call ended in an error.
    pub calls: Vec<(Operation, Option<Answer>)>,
}

impl Inherits {
    fn covers(self, write: &Answer) -> bool {
        match self {
            Self::All => true,
            Self::Revision(revision) => write.revision <= revision,
            Self::Log { term, index } => write.term <= term && write.index <= index,
        }
    }
}

/// # Errors
/// An answer of a cluster that nobody wanted or that has a successor, or what [`set::check`] finds in one cluster.
pub fn check(history: &History) -> Result<(), Violation> {
    let mut calls = Vec::new();
    for (call, answer) in &history.calls {
        let answered = answer.map(|answer| generation(&history.clusters, call, &answer).map(|at| (at, answer)));
        calls.push((call, answered.transpose()?));
    }
    (0..history.clusters.len()).try_for_each(|generation| {
        let as_seen = |(call, answered): &(&Operation, Option<(usize, Answer)>)| match answered {
            Some((of, _)) if *of > generation => None,
            Some((of, answer)) if *of < generation => inherited(call, answer, &history.clusters[of + 1]),
            _ => Some((*call).clone()),
        };
        set::check(&calls.iter().filter_map(as_seen).collect::<Vec<_>>())
    })
}

/// The place among `clusters` of the one that has given `answer`.
fn generation(clusters: &[Cluster], call: &Operation, answer: &Answer) -> Result<usize, Violation> {
    let what = || format!("cluster {:x} answers client {} at {} us", answer.cluster, call.client, call.end_us);
    let Some(at) = clusters.iter().position(|cluster| cluster.id == answer.cluster) else {
        return Err(Violation::new(INVARIANT, format!("{}, and nobody has begun it on purpose", what())));
    };
    match clusters.get(at + 1).filter(|successor| successor.since_us < call.start_us) {
        Some(successor) => {
            Err(Violation::new(INVARIANT, format!("{}, beside its successor {:x}", what(), successor.id)))
        }
        None => Ok(at),
    }
}

/// A call to an earlier cluster, as it counts from that cluster's `successor` on.
fn inherited(call: &Operation, answer: &Answer, successor: &Cluster) -> Option<Operation> {
    let ending = if successor.inherits.covers(answer) { Ending::Ok } else { Ending::Unknown };
    matches!(call.call, Call::Add { .. }).then(|| Operation { ending, ..call.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(at_us: u64, call: Call, answer: Answer) -> (Operation, Option<Answer>) {
        (Operation { client: 0, start_us: at_us, end_us: at_us + 1, call, ending: Ending::Ok }, Some(answer))
    }

    /// Cluster 7 takes the elements 1 and 2, in the terms 1 and 2. Cluster 8 succeeds it at 10. Then `reader` shows `elements`.
    fn broken(inherits: Inherits, reader: u64, elements: &[u64]) -> Option<&'static str> {
        let add = |n: u64| {
            call(2 * n, Call::Add { element: n }, Answer { cluster: 7, revision: n as i64, term: n, index: n })
        };
        let read = Call::Read { elements: elements.to_vec(), revision: 9 };
        let history = History {
            clusters: vec![
                Cluster { id: 7, since_us: 0, inherits: Inherits::All },
                Cluster { id: 8, since_us: 10, inherits },
            ],
            calls: vec![add(1), add(2), call(20, read, Answer { cluster: reader, ..Answer::default() })],
        };
        check(&history).err().map(|violation| violation.invariant)
    }

    #[test]
    fn a_successor_may_lack_what_came_after_its_source_and_nothing_else() {
        let sources = [Inherits::Revision(1), Inherits::Log { term: 2, index: 1 }, Inherits::Log { term: 1, index: 5 }];
        for inherits in sources {
            assert_eq!((broken(inherits, 8, &[1]), broken(inherits, 8, &[1, 2])), (None, None));
            assert_eq!(broken(inherits, 8, &[2]), Some("set (1, 2)"));
        }
        assert_eq!(broken(Inherits::All, 8, &[1]), Some("set (1, 2)"));
    }

    #[test]
    fn neither_a_stranger_nor_a_predecessor_answers() {
        assert_eq!(broken(Inherits::All, 9, &[1, 2]), Some(INVARIANT));
        assert_eq!(broken(Inherits::All, 7, &[1, 2]), Some(INVARIANT));
    }
}
