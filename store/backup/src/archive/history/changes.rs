//! The changes in a backup, newest first.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    ops::{ControlFlow, RangeInclusive},
};

use bytes::Bytes;
use keelstone_etcd_api::mvccpb::KeyValue;

use super::{
    History, Moment,
    files::Listing,
    index::Index,
    version::{Found, Kind},
};
use crate::{BackupError, constants::HISTORY_PAGE_BYTES_MAX};

/// One change of a key. A creation has no `before`, and a deletion has no `after`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct KeyChange {
    pub key: Bytes,
    pub at: Moment,
    pub before: Option<KeyValue>,
    pub after: Option<KeyValue>,
}

#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ChangePage {
    /// Newest first.
    pub changes: Vec<KeyChange>,
    /// Revisions of this page whose changes the backup lacks.
    pub gap: Option<RangeInclusive<i64>>,
    /// The oldest revision of this page. The next page is below it; `None` on the last page.
    pub oldest: Option<Moment>,
}

/// A change whose values are not read yet.
struct Located {
    key: Bytes,
    at: Moment,
    is_creation: bool,
    /// `None` if the segment has no earlier version of the key.
    before: Option<Found>,
    after: Found,
}

impl History {
    /// The newest changes below a revision, of the keys with `prefix` that `is_wanted` selects. A page reads one segment
    /// and may be empty. It ends after `changes_max` changes or at [`HISTORY_PAGE_BYTES_MAX`], but never within a
    /// revision.
    ///
    /// # Errors
    /// If the backup cannot be read.
    pub fn changes(
        &mut self,
        below: i64,
        prefix: &[u8],
        is_wanted: &dyn Fn(&[u8]) -> bool,
        changes_max: usize,
    ) -> Result<ChangePage, BackupError> {
        let listing = self.files.list()?;
        let (first, last) = (listing.start().revision + 1, below.saturating_sub(1));
        let Some(segment) = listing.segment_of(last).filter(|_| first <= last) else {
            return Ok(ChangePage { gap: (first <= last).then_some(first..=last), ..ChangePage::default() });
        };
        let index = self.files.segment(segment)?;
        let (from, is_gap) = (first.max(index.through + 1), index.through < last);
        if is_gap {
            let oldest = (from > first).then(|| Moment { revision: from, unix_ms: index.time_of(from) });
            return Ok(ChangePage { gap: Some(from..=last), oldest, changes: Vec::new() });
        }
        let (located, from) = locate(index, first.max(segment.first_revision)..=last, prefix, is_wanted, changes_max)?;
        let oldest = (from > first).then(|| Moment { revision: from, unix_ms: index.time_of(from) });
        match self.read_changes(&listing, located) {
            Ok(changes) => Ok(ChangePage { changes, gap: None, oldest }),
            // The state before these changes is in a damaged file.
            Err(BackupError::Refused(_)) => Ok(ChangePage { changes: Vec::new(), gap: Some(from..=last), oldest }),
            Err(error) => Err(error),
        }
    }

    fn read_changes(&mut self, listing: &Listing, located: Vec<Located>) -> Result<Vec<KeyChange>, BackupError> {
        let open = || located.iter().filter(|change| change.before.is_none() && !change.is_creation);
        let mut earlier: BTreeMap<Bytes, Option<Found>> = open().map(|change| (change.key.clone(), None)).collect();
        // These keys have not changed between the segment's start and their change, so one revision serves for all.
        if let Some(revision) = open().map(|change| change.at.revision - 1).min() {
            self.visit(listing, revision, |index| {
                for (key, found) in earlier.iter_mut().filter(|(_, found)| found.is_none()) {
                    index.scan(key, |next, versions| {
                        *found = index.at(versions, revision).filter(|_| next == key);
                        ControlFlow::Break(())
                    })?;
                }
                Ok(earlier.values().any(Option::is_none))
            })?;
        }
        let read = |Located { key, at, is_creation, before, after }| {
            let before = before.or_else(|| earlier.get(&key).cloned()?).filter(|_| !is_creation);
            let before = before.map(|found| found.read(&key)).transpose()?.flatten();
            Ok(KeyChange { at, before, after: after.read(&key)?, key })
        };
        located.into_iter().map(read).collect()
    }
}

/// One page of the changes of these revisions, and the oldest revision that it covers.
fn locate(
    index: &Index,
    revisions: RangeInclusive<i64>,
    prefix: &[u8],
    is_wanted: &dyn Fn(&[u8]) -> bool,
    changes_max: usize,
) -> Result<(Vec<Located>, i64), BackupError> {
    let mut all = Vec::new();
    index.scan(prefix, |key, versions| {
        if !key.starts_with(prefix) {
            return ControlFlow::Break(());
        }
        if is_wanted(key) {
            let within = (0..versions.len()).filter(|at| revisions.contains(&versions[*at].revision));
            all.extend(within.map(|at| (key.clone(), versions[..at].last().copied(), versions[at])));
        }
        ControlFlow::Continue(())
    })?;
    all.sort_by_key(|(.., version)| Reverse(version.revision));
    let (mut page, mut bytes) = (Vec::<Located>::new(), 0);
    for (key, older, version) in all {
        let is_full = page.len() >= changes_max || bytes >= HISTORY_PAGE_BYTES_MAX;
        if let Some(last) = page.last().map(|last| last.at.revision).filter(|last| is_full && *last > version.revision)
        {
            return Ok((page, last));
        }
        let (before, after) = (older.map(|before| index.found(before)), index.found(version));
        // The earlier version is not always known here, and usually has about the same size.
        bytes += after.bytes() + before.as_ref().unwrap_or(&after).bytes();
        let at = Moment { revision: version.revision, unix_ms: index.time_of(version.revision) };
        page.push(Located { key, at, is_creation: version.is(Kind::Creation), before, after });
    }
    Ok((page, *revisions.start()))
}
