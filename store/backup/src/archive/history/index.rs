//! Where one file of a backup has each version of each key.

use std::{
    collections::BTreeMap,
    io,
    ops::{Bound, ControlFlow},
    path::Path,
    sync::Arc,
};

use bytes::Bytes;
use keelstone_env::OpenMode;
use keelstone_etcd_api::mvccpb::KeyValue;

use super::{
    table::{Identity, Table},
    version::{Found, Source, Version},
};
use crate::{
    BackupError,
    archive::{Folder, Full, SegmentHeader, SegmentName, SegmentReader, timeline::Point},
    etcd::EtcdFile,
};

/// What a key costs in memory in addition to its bytes: its share of a tree node, and two allocations.
const KEY_OVERHEAD_BYTES: usize = 128;

pub(super) struct Index {
    pub source: Arc<Source>,
    /// If there is a table, `keys` is empty.
    table: Option<Table>,
    /// The versions of each key, oldest first.
    keys: BTreeMap<Bytes, Vec<Version>>,
    /// The file has every change up to this revision.
    pub through: i64,
    pub points: Vec<Point>,
    /// The approximate size in memory.
    pub bytes: usize,
    /// For a segment: its header, and the position of its next frame.
    rest: Option<(SegmentHeader, (u64, u32))>,
    /// The segment's last frame was read.
    is_sealed: bool,
    /// The file cannot grow.
    is_complete: bool,
}

impl Index {
    fn new(source: Arc<Source>, through: i64) -> Self {
        let (table, keys, points) = (None, BTreeMap::new(), Vec::new());
        Self { source, table, keys, through, points, bytes: 0, rest: None, is_sealed: false, is_complete: false }
    }

    pub fn of_full(folder: &Folder, full: &Full) -> Result<Self, BackupError> {
        let source = Source::open(folder, &full.path)?;
        if let Some(stored) = Self::load(folder, &full.path, &source) {
            return Ok(stored);
        }
        let (snapshot, mut index) =
            (EtcdFile::from_file(source.file.clone(), false)?, Self::new(source, full.revision));
        let mut rows = snapshot.rows();
        while let Some(row) = rows.next()? {
            index.add(&row.kv, rows.offset_of(&row.kv.value));
        }
        Ok(index.stored(folder, &full.path))
    }

    /// Reads a segment as far as it is intact. `known` is an earlier index of the segment with this name.
    pub fn of_segment(folder: &Folder, name: &SegmentName, known: Option<Self>) -> Result<Self, BackupError> {
        let known = match known {
            Some(known) if known.is_complete && !name.is_open => return Ok(known),
            known => known,
        };
        // It may have been closed since the directory was listed.
        let closed = |error| Source::open(folder, &folder.closed_segment(name.first_revision)).map_err(|_| error);
        let source = Source::open(folder, &name.path).or_else(closed)?;
        if let Some(stored) = Self::load(folder, &name.path, &source) {
            return Ok(stored);
        }
        let empty = Self::new(source.clone(), name.first_revision - 1);
        let mut reader = match SegmentReader::from_file(source.file.clone(), name.is_open) {
            Err(BackupError::Damaged(_)) => return Ok(empty),
            opened => opened?,
        };
        // An operator may have replaced a damaged segment, and then the backup has started another with the same name.
        let mut index = known.filter(|known| known.rest.is_some_and(|rest| rest.0 == reader.header())).unwrap_or(empty);
        index.rest.into_iter().for_each(|(_, position)| reader.skip_to(position));
        loop {
            let frame = match reader.next() {
                Ok(Some(frame)) => frame,
                Ok(None) | Err(BackupError::Damaged(_)) => break,
                Err(error) => return Err(error),
            };
            for kv in frame.changes.iter().filter_map(|change| change.kv.as_ref()) {
                index.add(kv, reader.offset_of(&kv.value));
            }
            (index.through, index.is_sealed) = (frame.through, frame.sealed);
            index.points.extend(Point::of(&frame));
            index.bytes += size_of::<Point>();
        }
        (index.rest, index.is_complete) = (Some((reader.header(), reader.position())), !name.is_open);
        // The index of a damaged segment is not stored, because an operator may put the intact file back.
        Ok(if index.is_complete && index.is_sealed { index.stored(folder, &name.path) } else { index })
    }

    fn load(folder: &Folder, path: &Path, source: &Arc<Source>) -> Option<Self> {
        let file = folder.disk().open(&folder.index_of(path), OpenMode::Read).ok()?;
        let (table, through, points) = Table::open(file, Identity::of(&*source.file).ok()?)?;
        let bytes = table.bytes() + size_of_val(&*points);
        Some(Self { table: Some(table), points, bytes, is_complete: true, ..Self::new(source.clone(), through) })
    }

    /// Moves the index from memory to the disk. If that fails, it stays in memory.
    fn stored(self, folder: &Folder, path: &Path) -> Self {
        let store = || -> io::Result<()> {
            let table = Table::encode(Identity::of(&*self.source.file)?, self.through, &self.points, &self.keys);
            folder.disk().create_dir_all(&folder.indexes())?;
            folder.disk().write_atomically(&folder.index_of(path), &table)
        };
        if let Err(error) = store() {
            tracing::warn!(file = %path.display(), %error, "cannot store the index of a backup file: the history is slower");
        }
        Self::load(folder, path, &self.source).unwrap_or(self)
    }

    pub fn is_stored(&self) -> bool {
        self.table.is_some()
    }

    fn add(&mut self, kv: &KeyValue, offset: u64) {
        let version = Version::of(kv, offset);
        self.bytes += size_of::<Version>();
        if let Some(versions) = self.keys.get_mut(&kv.key) {
            return versions.push(version);
        }
        self.bytes += kv.key.len() + KEY_OVERHEAD_BYTES;
        // A slice would keep the whole frame in memory.
        self.keys.insert(Bytes::copy_from_slice(&kv.key), vec![version]);
    }

    /// Passes the keys from `start` on to `each`, with their versions, until it breaks.
    pub fn scan(
        &self,
        start: &[u8],
        mut each: impl FnMut(&Bytes, &[Version]) -> ControlFlow<()>,
    ) -> Result<(), BackupError> {
        let Some(table) = &self.table else {
            let mut keys = self.keys.range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
            keys.find(|(key, versions)| each(key, versions).is_break());
            return Ok(());
        };
        table.scan(start, each).ok_or_else(|| self.source.suspect("the index"))
    }

    pub fn found(&self, version: Version) -> Found {
        Found(self.source.clone(), version)
    }

    /// The last of a key's `versions` that is not later than `revision`.
    pub fn at(&self, versions: &[Version], revision: i64) -> Option<Found> {
        let count = versions.partition_point(|version| version.revision <= revision);
        Some(self.found(versions[count.checked_sub(1)?]))
    }

    /// When the backup received a revision of this segment, in milliseconds since 1970.
    pub fn time_of(&self, revision: i64) -> u64 {
        let first = self.points.partition_point(|point| point.revision < revision);
        self.points.get(first).or(self.points.last()).map_or(0, |point| point.unix_ms)
    }
}
