//! Versions before the newest one of a key.
//!
//! A version that replaces another has a link to it. Links lie by revision, so that a write puts them where it put the one
//! before; rows by key would each go to a place of their own. That links need not be followed for ever, every
//! [`LINKS_MAX`]th version is also listed by its key, and so is each deletion, which no link leads to. With every
//! second version listed (v: versions of `a`, at these revisions; d: a deletion):
//!
//! ```text
//! revision   2     5     6     7     9     11
//!            v1 <- v2 <- v3 <- v4 <- d     v1     current: 11; listed: 5, 7, 9
//! at 10: 11 has no link; nothing is listed after 10; the last one listed up to there is a deletion: none
//! at 6:  11 has no link; 7 is the first one listed after 6; its link leads to 6
//! ```
//!
//! Format 2 had no links and listed every version that was replaced. What it wrote is read as it is: where a link is
//! missing, everything before was listed.

use bytes::Bytes;
use keelstone_engine::{Column, Direction};

use super::{Index, Version, rows};
use crate::{MvccError, constants::LINKS_MAX, record::Revision};

/// Whether a version that has a link to it is listed by its key too.
pub fn is_listed(version: &Version) -> bool {
    version.version % LINKS_MAX as i64 == 0
}

impl Index<'_> {
    /// The version that was current at the end of main revision `main`, unless the key did not exist then.
    pub fn at(&self, key: &[u8], main: i64) -> Result<Option<Version>, MvccError> {
        match self.live(key)? {
            Some(version) if version.at.main <= main => Ok(Some(version)),
            // Nothing that is older counts for the newest state.
            None if main >= self.revision => Ok(None),
            newest => self.replaced_at(key, newest, main),
        }
    }

    /// As [`Index::at`] for a key whose newest version is younger than `main`, or `None` as it is deleted.
    pub(super) fn replaced_at(
        &self,
        key: &[u8],
        newest: Option<Version>,
        main: i64,
    ) -> Result<Option<Version>, MvccError> {
        if let Some(found) = newest.map_or(Ok(None), |newest| self.follow_links(newest, main))? {
            return Ok(Some(found));
        }
        if let Some(later) = self.listed_after(key, main)?
            && let Some(found) = self.follow_links(later, main)?
        {
            return Ok(Some(found));
        }
        let found = self.listed_before(key, Revision { main: main.saturating_add(1), sub: 0 })?;
        Ok(found.filter(|version| !version.is_tombstone()))
    }

    /// The newest of the versions of `key` before the one at `at`; it may be a deletion.
    pub fn before(&self, key: &[u8], at: Revision) -> Result<Option<Version>, MvccError> {
        match self.linked(at)? {
            Some(version) => Ok(Some(version)),
            None => self.listed_before(key, at),
        }
    }

    /// The version that was replaced at `at`, if there is a link to it.
    pub fn linked(&self, at: Revision) -> Result<Option<Version>, MvccError> {
        let row = self.rows.get(Column::Index, &rows::link(self.generation, at))?;
        row.map(|row| Version::decode(&row)).transpose()
    }

    /// The newest of the listed versions of `key` before `at`.
    pub fn listed_before(&self, key: &[u8], at: Revision) -> Result<Option<Version>, MvccError> {
        self.listed(rows::history_before(self.generation, key, at), Direction::Descending)
    }

    /// The oldest of the listed versions of `key` after main revision `main`.
    fn listed_after(&self, key: &[u8], main: i64) -> Result<Option<Version>, MvccError> {
        self.listed(rows::history_after(self.generation, key, main), Direction::Ascending)
    }

    fn listed(&self, (start, end): (Bytes, Bytes), direction: Direction) -> Result<Option<Version>, MvccError> {
        let row = self.one_row(start, end, direction)?;
        row.map(|(_, value)| Version::decode(&value)).transpose()
    }

    /// Goes back from `version` to the newest one up to main revision `main`; `None` if a link is missing, or too many
    /// have to be followed.
    fn follow_links(&self, mut version: Version, main: i64) -> Result<Option<Version>, MvccError> {
        for _ in 0..LINKS_MAX {
            let Some(before) = self.linked(version.at)? else { return Ok(None) };
            if before.at.main <= main {
                return Ok(Some(before));
            }
            version = before;
        }
        Ok(None)
    }
}
