use std::{collections::VecDeque, sync::Arc};

use crate::{constants::CHANGES_MAX, pod_info::PodInfo};

/// A change of a snapshot, which cached rankings must catch up with.
#[derive(Clone, Debug)]
pub enum Change {
    /// A pod came to its node (1) or went (-1).
    Pod(Arc<PodInfo>, i64),
    /// The node's resources, or the pods nominated for it, have changed; its labels and taints are the same.
    Node(Arc<str>),
    /// As `Node`, but the taints have changed too: every new node loses one, and every unreachable node gets one.
    Taints(Arc<str>),
}

/// The newest changes of a snapshot.
#[derive(Clone, Debug, Default)]
pub struct Journal {
    /// Counts the changes that invalidate all rankings: nodes that come and go, their labels, namespaces.
    shapes: u64,
    /// How many changes were forgotten.
    forgotten: u64,
    changes: VecDeque<Change>,
}

/// A reader's position in a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    shapes: u64,
    changes: u64,
}

impl Journal {
    pub fn position(&self) -> Position {
        Position { shapes: self.shapes, changes: self.forgotten + self.changes.len() as u64 }
    }

    /// The changes since `position`; `None` if they are not all known.
    pub fn since(&self, position: Position) -> Option<impl Iterator<Item = &Change>> {
        let from = position.changes.checked_sub(self.forgotten).filter(|_| position.shapes == self.shapes)?;
        Some(self.changes.range(usize::try_from(from).ok()?..))
    }

    pub fn note(&mut self, change: Change) {
        if self.changes.len() == CHANGES_MAX {
            self.changes.pop_front();
            self.forgotten += 1;
        }
        self.changes.push_back(change);
    }

    pub fn note_shape(&mut self) {
        self.shapes += 1;
        self.forgotten += self.changes.len() as u64;
        self.changes.clear();
    }
}

/// The journal is a cache, and must not make two equal snapshots differ.
impl PartialEq for Journal {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_that_are_too_far_behind_begin_anew() {
        let mut journal = Journal::default();
        let start = journal.position();
        for _ in 0..CHANGES_MAX {
            journal.note(Change::Node("a".into()));
        }
        assert_eq!(journal.since(start).unwrap().count(), CHANGES_MAX);
        let later = journal.position();
        journal.note(Change::Node("b".into()));
        assert!(journal.since(start).is_none());
        assert_eq!(journal.since(later).unwrap().count(), 1);
        journal.note_shape();
        assert!(journal.since(later).is_none());
        assert_eq!(journal.since(journal.position()).unwrap().count(), 0);
    }
}
