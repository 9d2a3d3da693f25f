//! The files of a backup, and a cache of their indexes.

use std::collections::BTreeMap;

use super::index::Index;
use crate::{
    archive::{read_progress, Folder, Full, SegmentName},
    BackupError,
};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Name {
    Full(i64),
    Segment(i64),
}

/// The files at one moment, oldest first.
pub(super) struct Listing {
    pub fulls: Vec<Full>,
    pub segments: Vec<SegmentName>,
}

impl Listing {
    /// The oldest full backup, where the history starts.
    pub fn start(&self) -> &Full {
        &self.fulls[0]
    }

    /// The segment that has this revision, if any has.
    pub fn segment_of(&self, revision: i64) -> Option<&SegmentName> {
        self.segments.iter().rev().find(|segment| segment.first_revision <= revision)
    }
}

pub(super) struct Files {
    pub folder: Folder,
    cluster_id: u64,
    /// Each with the number of its last use.
    indexes: BTreeMap<Name, (u64, Index)>,
    uses: u64,
    pub bytes_max: usize,
}

impl Files {
    pub fn new(folder: Folder, cluster_id: u64, bytes_max: usize) -> Self {
        Self { folder, cluster_id, indexes: BTreeMap::new(), uses: 0, bytes_max }
    }

    /// Also drops the indexes of files that are gone, so that their disk space is freed.
    pub fn list(&mut self) -> Result<Listing, BackupError> {
        // After a restore, the directory has the old cluster's backup until the new cluster has a leader.
        let is_own = read_progress(&self.folder)?.is_none_or(|said| [0, self.cluster_id].contains(&said.cluster_id));
        let listing = Listing { fulls: self.folder.fulls()?, segments: self.folder.segments()? };
        if !is_own || listing.fulls.is_empty() {
            return Err(BackupError::refused("there is no full backup of this cluster yet"));
        }
        self.indexes.retain(|name, _| match *name {
            Name::Full(revision) => listing.fulls.iter().any(|full| full.revision == revision),
            Name::Segment(first) => listing.segments.binary_search_by_key(&first, |one| one.first_revision).is_ok(),
        });
        Ok(listing)
    }

    pub fn full(&mut self, full: &Full) -> Result<&Index, BackupError> {
        let name = Name::Full(full.revision);
        let index = match self.indexes.remove(&name) {
            Some((_, known)) => known,
            None => Index::of_full(&self.folder, full)?,
        };
        Ok(self.keep(name, index))
    }

    pub fn segment(&mut self, segment: &SegmentName) -> Result<&Index, BackupError> {
        let name = Name::Segment(segment.first_revision);
        let known = self.indexes.remove(&name).map(|(_, index)| index);
        let index = Index::of_segment(&self.folder, segment, known)?;
        Ok(self.keep(name, index))
    }

    fn keep(&mut self, name: Name, index: Index) -> &Index {
        while self.bytes() + index.bytes > self.bytes_max {
            let Some((&unused, _)) = self.indexes.iter().min_by_key(|(_, (used, _))| *used) else { break };
            self.indexes.remove(&unused);
        }
        self.uses += 1;
        &self.indexes.entry(name).or_insert((self.uses, index)).1
    }

    pub fn bytes(&self) -> usize {
        self.indexes.values().map(|(_, index)| index.bytes).sum()
    }

    pub fn clear(&mut self) {
        self.indexes.clear();
    }
}
