//! The files of a backup, and a cache of their indexes.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use super::index::Index;
use crate::{
    BackupError,
    archive::{Folder, Full, SegmentName, read_progress},
    constants::HISTORY_INDEXES_MAX,
};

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
    /// By the path that the file has once it is complete, each with the number of its last use.
    indexes: BTreeMap<PathBuf, (u64, Index)>,
    uses: u64,
    /// The files that [`Files::prepare`] has handled.
    prepared: BTreeSet<PathBuf>,
    pub bytes_max: usize,
}

impl Files {
    pub fn new(folder: Folder, cluster_id: u64, bytes_max: usize) -> Self {
        Self { folder, cluster_id, indexes: BTreeMap::new(), uses: 0, prepared: BTreeSet::new(), bytes_max }
    }

    /// Also drops the indexes that are suspect, and those of files that are gone, so that their disk space is freed.
    pub fn list(&mut self) -> Result<Listing, BackupError> {
        // After a restore, the directory has the old cluster's backup until the new cluster has a leader.
        let is_own = read_progress(&self.folder)?.is_none_or(|said| [0, self.cluster_id].contains(&said.cluster_id));
        let listing = Listing { fulls: self.folder.fulls()?, segments: self.folder.segments()? };
        if !is_own || listing.fulls.is_empty() {
            return Err(BackupError::refused("there is no full backup of this cluster yet"));
        }
        let paths = self.paths(&listing);
        self.indexes.retain(|path, (_, index)| paths.contains(path) && !index.source.is_suspect());
        self.prepared.retain(|path| paths.contains(path));
        Ok(listing)
    }

    fn paths(&self, listing: &Listing) -> BTreeSet<PathBuf> {
        let segments = listing.segments.iter().map(|segment| self.folder.closed_segment(segment.first_revision));
        segments.chain(listing.fulls.iter().map(|full| full.path.clone())).collect()
    }

    /// Indexes one more complete file and returns true. When none is left, it updates the index of the open segment, and
    /// removes the stored indexes of files that are gone.
    pub fn prepare(&mut self) -> Result<bool, BackupError> {
        let listing = self.list()?;
        // They are quickly opened again, and an idle master should not hold their memory.
        self.indexes.retain(|_, (_, index)| !index.is_stored());
        let mut closed = listing.segments.iter().rev().filter(|segment| !segment.is_open);
        if let Some(segment) = closed.find(|segment| self.prepared.insert(segment.path.clone())) {
            return self.segment(segment).map(|_| true);
        }
        if let Some(full) = listing.fulls.iter().rev().find(|full| self.prepared.insert(full.path.clone())) {
            return self.full(full).map(|_| true);
        }
        if let Some(open) = listing.segments.last() {
            self.segment(open)?;
        }
        let needed: BTreeSet<PathBuf> = self.paths(&listing).iter().map(|path| self.folder.index_of(path)).collect();
        let stored = self.folder.disk().list(&self.folder.indexes()).unwrap_or_default();
        stored.iter().filter(|path| !needed.contains(*path)).try_for_each(|path| self.folder.remove(path))?;
        Ok(false)
    }

    pub fn full(&mut self, full: &Full) -> Result<&Index, BackupError> {
        let index = match self.indexes.remove(&full.path) {
            Some((_, known)) => known,
            None => Index::of_full(&self.folder, full)?,
        };
        Ok(self.keep(full.path.clone(), index))
    }

    pub fn segment(&mut self, segment: &SegmentName) -> Result<&Index, BackupError> {
        let path = self.folder.closed_segment(segment.first_revision);
        let known = self.indexes.remove(&path).map(|(_, index)| index);
        let index = Index::of_segment(&self.folder, segment, known)?;
        Ok(self.keep(path, index))
    }

    fn keep(&mut self, path: PathBuf, index: Index) -> &Index {
        while self.indexes.len() >= HISTORY_INDEXES_MAX || self.bytes() + index.bytes > self.bytes_max {
            let unused = self.indexes.iter().min_by_key(|(_, (used, index))| (!index.is_stored(), *used));
            let Some(unused) = unused.map(|(path, _)| path.clone()) else { break };
            self.indexes.remove(&unused);
        }
        self.uses += 1;
        &self.indexes.entry(path).or_insert((self.uses, index)).1
    }

    pub fn bytes(&self) -> usize {
        self.indexes.values().map(|(_, index)| index.bytes).sum()
    }
}
