//! Reads past states and changes from a backup directory, without restoring it and while it is being written.
//!
//! Each complete file has an index in the directory `index`. That is a cache: a missing or damaged index is built again.

mod changes;
mod files;
mod index;
mod table;
mod version;

use std::{collections::BTreeMap, ops::ControlFlow};

use bytes::Bytes;
use keelstone_etcd_api::mvccpb::KeyValue;

pub use self::changes::{ChangePage, KeyChange};
use self::{
    files::{Files, Listing},
    index::Index,
    version::Found,
};
use super::{Folder, SegmentName, SegmentReader, format_time, plan::timeline, timeline::Point};
use crate::{
    BackupError,
    constants::{HISTORY_INDEX_BYTES_MAX, HISTORY_PAGE_BYTES_MAX},
};

/// A revision, and when the backup received it, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Moment {
    pub revision: i64,
    pub unix_ms: u64,
}

/// All calls block. [`BackupError::Refused`] means that the backup does not cover what was asked for.
pub struct History {
    files: Files,
}

impl History {
    /// `cluster_id` is that of the cluster whose history is wanted.
    pub fn new(folder: Folder, cluster_id: u64) -> Self {
        Self { files: Files::new(folder, cluster_id, HISTORY_INDEX_BYTES_MAX) }
    }

    /// With another limit than [`HISTORY_INDEX_BYTES_MAX`].
    #[must_use]
    pub fn with_index_bytes_max(mut self, bytes_max: usize) -> Self {
        self.files.bytes_max = bytes_max;
        self
    }

    /// The approximate memory of the indexes.
    pub fn index_bytes(&self) -> usize {
        self.files.bytes()
    }

    /// Indexes one file, so that no later call must wait for that. Returns true if more may be left.
    ///
    /// # Errors
    /// If there is no backup yet, or that file cannot be read. The next call continues with the next file.
    pub fn prepare(&mut self) -> Result<bool, BackupError> {
        self.files.prepare()
    }

    /// The oldest state, and the newest revision.
    ///
    /// # Errors
    /// If there is no backup yet, or it cannot be read.
    pub fn reach(&mut self) -> Result<(Moment, i64), BackupError> {
        let listing = self.files.list()?;
        let logged = listing.segments.last().map(|last| self.files.segment(last).map(|index| index.through));
        let newest = listing.fulls.last().map(|full| full.revision).max(logged.transpose()?).unwrap_or_default();
        Ok((Moment { revision: listing.start().revision, unix_ms: listing.start().unix_ms }, newest))
    }

    /// The revision that a restore to this time would have.
    ///
    /// # Errors
    /// As a restore to that time.
    pub fn revision_at(&mut self, unix_ms: u64) -> Result<i64, BackupError> {
        let listing = self.files.list()?;
        let begun_later = |segment: &SegmentName| {
            let reader = SegmentReader::open(self.files.folder.disk(), &segment.path, segment.is_open);
            reader.is_ok_and(|reader| reader.header().unix_ms > unix_ms)
        };
        // Only the segments around that time are read: the one that was open, and its neighbors.
        let next = listing.segments.iter().position(begun_later).unwrap_or(listing.segments.len());
        let mut points: Vec<Point> = Vec::new();
        for segment in listing.segments.iter().take(next + 1).skip(next.saturating_sub(2)) {
            points.extend(&self.files.segment(segment)?.points);
        }
        points.retain(|point| point.revision >= listing.start().revision);
        let fulls = listing.fulls.iter().map(|full| (full.revision, full.unix_ms));
        timeline(fulls, points).revision_at(unix_ms).map_err(BackupError::Refused)
    }

    /// When the backup received a revision.
    ///
    /// # Errors
    /// If the backup does not have that revision.
    pub fn time_of(&mut self, revision: i64) -> Result<u64, BackupError> {
        let listing = self.files.list()?;
        let logged = match listing.segment_of(revision).filter(|_| revision > listing.start().revision) {
            Some(segment) => Some(self.files.segment(segment)?).filter(|index| index.through >= revision),
            None => None,
        };
        let of_full = || Some(listing.fulls.iter().find(|full| full.revision == revision)?.unix_ms);
        logged.map(|index| index.time_of(revision)).or_else(of_full).ok_or_else(|| uncovered(&listing, revision))
    }

    /// A page of the keys from `start` to before `end` at a revision, and the start of the next page. A page has at most
    /// `keys_max` keys, ends at [`HISTORY_PAGE_BYTES_MAX`], and may be empty. Of each key it has the value and `mod_revision`.
    ///
    /// # Errors
    /// If the backup does not have that revision, or cannot be read.
    pub fn range(
        &mut self,
        revision: i64,
        (start, end): (&[u8], &[u8]),
        keys_max: usize,
    ) -> Result<(Vec<KeyValue>, Option<Bytes>), BackupError> {
        let (listing, keys_max) = (self.files.list()?, keys_max.max(1));
        let is_one_key = end.strip_suffix(b"\0") == Some(start);
        // Deleted keys are among them, because they hide the versions in older files.
        let mut newest: BTreeMap<Bytes, Found> = BTreeMap::new();
        self.visit(&listing, revision, |index| {
            index.scan(start, |key, versions| {
                let last = newest.last_key_value().filter(|_| newest.len() == keys_max);
                if *key >= end || last.is_some_and(|(last, _)| key >= last) {
                    return ControlFlow::Break(());
                }
                if let Some(found) = index.at(versions, revision) {
                    newest.entry(key.clone()).or_insert(found);
                }
                if newest.len() > keys_max {
                    newest.pop_last();
                }
                ControlFlow::Continue(())
            })?;
            Ok(!is_one_key || newest.is_empty())
        })?;
        let (mut page, mut bytes) = (Vec::new(), 0);
        for ((key, found), count) in newest.iter().zip(1..) {
            page.extend(found.read(key)?);
            bytes += found.bytes();
            if !is_one_key && (count == keys_max || bytes >= HISTORY_PAGE_BYTES_MAX) {
                return Ok((page, Some([key, &b"\0"[..]].concat().into())));
            }
        }
        Ok((page, None))
    }

    /// Passes the files that make up the state at a revision to `each`, newest first, for as long as it returns true.
    fn visit(
        &mut self,
        listing: &Listing,
        revision: i64,
        mut each: impl FnMut(&Index) -> Result<bool, BackupError>,
    ) -> Result<(), BackupError> {
        let mut needed = revision;
        for full in listing.fulls.iter().rev().filter(|full| full.revision <= revision) {
            while needed > full.revision {
                let segment = listing.segment_of(needed).ok_or_else(|| uncovered(listing, revision))?;
                let index = self.files.segment(segment)?;
                if index.through < needed {
                    return Err(uncovered(listing, revision));
                }
                if !each(index)? {
                    return Ok(());
                }
                needed = segment.first_revision - 1;
            }
            match self.files.full(full) {
                Ok(index) => return each(index).map(drop),
                // The full backup before it and more of the log have the same state.
                Err(BackupError::Damaged(what)) => {
                    tracing::warn!(file = %full.path.display(), what, "a full backup is damaged");
                }
                Err(error) => return Err(error),
            }
        }
        Err(uncovered(listing, revision))
    }
}

fn uncovered(listing: &Listing, revision: i64) -> BackupError {
    let start = listing.start();
    BackupError::refused(match revision < start.revision {
        true => format!("the backup starts at {}, revision {}", format_time(start.unix_ms), start.revision),
        false => format!("the backup has a gap or a damaged file at or before revision {revision}"),
    })
}
