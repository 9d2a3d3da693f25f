use std::collections::VecDeque;

use crate::change::Change;

/// The event history of one resource, in revision order. Each watcher only keeps the sequence number of its
/// next change, so that what a slow one has not read is kept here and nowhere else.
#[derive(Default)]
pub struct Changes {
    kept: VecDeque<Change>,
    /// The sequence number of the oldest change that is kept.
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

    /// Drops the oldest change; false if there is none.
    pub fn drop_oldest(&mut self) -> bool {
        let Some(oldest) = self.kept.pop_front() else { return false };
        self.bytes -= oldest.bytes();
        self.base = self.base.max(oldest.revision());
        self.first += 1;
        true
    }

    /// Clears the history, which restarts after `revision`. Ends every watcher, also those that had read
    /// everything: the changes that they would need are no longer known.
    pub fn forget(&mut self, revision: i64) {
        *self = Self { first: self.next() + 1, base: revision, ..Self::default() };
    }
}
