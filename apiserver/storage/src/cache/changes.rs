use std::collections::VecDeque;

use crate::change::Change;

/// The newest changes of one resource, in revision order. Watchers remember the sequence number of the next one that
/// they look at, so that what a slow one has not read is kept here and nowhere else.
#[derive(Default)]
pub struct Changes {
    kept: VecDeque<Change>,
    /// The sequence number of the first one that is kept.
    first: u64,
    /// Changes up to this revision may be gone.
    base: i64,
    bytes: usize,
}

impl Changes {
    pub fn base(&self) -> i64 {
        self.base
    }

    /// Memory that these changes keep.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The sequence number that the next change will have.
    pub fn next(&self) -> u64 {
        self.first + self.kept.len() as u64
    }

    /// The sequence number of the first change after `revision`; `None` if such changes may be gone.
    pub fn after(&self, revision: i64) -> Option<u64> {
        (revision >= self.base).then(|| self.first + self.kept.partition_point(|c| c.revision() <= revision) as u64)
    }

    /// All changes from `sequence` on; `None` if some of them are gone.
    pub fn from(&self, sequence: u64) -> Option<impl Iterator<Item = &Change>> {
        let skip = usize::try_from(sequence.checked_sub(self.first)?).ok()?;
        Some(self.kept.range(skip.min(self.kept.len())..))
    }

    pub fn push(&mut self, change: Change) {
        debug_assert!(
            self.kept.back().is_none_or(|last| last.revision() <= change.revision()),
            "changes are kept in the order of their revisions"
        );
        self.bytes += change.bytes();
        self.kept.push_back(change);
    }

    /// False if there is none.
    pub fn drop_oldest(&mut self) -> bool {
        let Some(oldest) = self.kept.pop_front() else { return false };
        self.bytes -= oldest.bytes();
        self.base = self.base.max(oldest.revision());
        self.first += 1;
        true
    }

    /// Begins anew after `revision`. Ends every watcher, also watchers that had read everything: what they would have
    /// to be told is no longer known.
    pub fn forget(&mut self, revision: i64) {
        *self = Self { first: self.next() + 1, base: revision, ..Self::default() };
    }
}
