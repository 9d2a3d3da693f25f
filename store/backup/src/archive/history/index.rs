//! Where one file of a backup has each version of each key.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use bytes::Bytes;
use keelstone_env::{DiskFile, OpenMode};
use keelstone_etcd_api::mvccpb::KeyValue;

use crate::{
    archive::{timeline::Point, Folder, Full, SegmentHeader, SegmentName, SegmentReader},
    etcd::EtcdFile,
    BackupError,
};

/// What a key costs in memory in addition to its bytes: its share of a tree node, and two allocations.
const KEY_OVERHEAD_BYTES: usize = 96;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Creation,
    Update,
    Deletion,
}

#[derive(Clone, Copy)]
pub(super) struct Version {
    pub revision: i64,
    pub kind: Kind,
    offset: u64,
    length: u32,
    /// The file's own checksums cover whole frames, and were compared only when the index was built.
    crc: u32,
}

/// A version together with its file, which stays readable when the backup renames or deletes it.
#[derive(Clone)]
pub(super) struct Found(Arc<dyn DiskFile>, Version);

impl Found {
    pub fn bytes(&self) -> usize {
        self.1.length as usize
    }

    /// `None` for a deletion.
    pub fn read(&self, key: &[u8]) -> Result<Option<KeyValue>, BackupError> {
        let Self(file, version) = self;
        if version.kind == Kind::Deletion {
            return Ok(None);
        }
        let mut value = vec![0; self.bytes()];
        file.read_exact_at(&mut value, version.offset)?;
        if crc32c::crc32c(&value) != version.crc {
            return Err(BackupError::damaged(format!("the value of revision {} has changed", version.revision)));
        }
        let key = Bytes::copy_from_slice(key);
        Ok(Some(KeyValue { key, value: value.into(), mod_revision: version.revision, ..KeyValue::default() }))
    }
}

pub(super) struct Index {
    file: Arc<dyn DiskFile>,
    /// The versions of each key, oldest first.
    pub keys: BTreeMap<Box<[u8]>, Vec<Version>>,
    /// The file has every change up to this revision.
    pub through: i64,
    pub points: Vec<Point>,
    /// The approximate size in memory.
    pub bytes: usize,
    /// For a segment: its header, and the position of its next frame.
    rest: Option<(SegmentHeader, (u64, u32))>,
    /// The segment was closed, so it cannot grow.
    is_complete: bool,
}

impl Index {
    fn new(file: Arc<dyn DiskFile>, through: i64) -> Self {
        Self { file, keys: BTreeMap::new(), through, points: Vec::new(), bytes: 0, rest: None, is_complete: false }
    }

    pub fn of_full(folder: &Folder, full: &Full) -> Result<Self, BackupError> {
        let file = open(folder, &full.path)?;
        let (snapshot, mut index) = (EtcdFile::from_file(file.clone(), false)?, Self::new(file, full.revision));
        let mut rows = snapshot.rows();
        while let Some(row) = rows.next()? {
            index.add(&row.kv, rows.offset_of(&row.kv.value));
        }
        Ok(index)
    }

    /// Reads a segment as far as it is intact. `known` is an earlier index of the segment with this name.
    pub fn of_segment(folder: &Folder, name: &SegmentName, known: Option<Self>) -> Result<Self, BackupError> {
        let known = match known {
            Some(known) if known.is_complete && !name.is_open => return Ok(known),
            known => known,
        };
        // It may have been closed since the directory was listed.
        let closed = |error| open(folder, &folder.closed_segment(name.first_revision)).map_err(|_| error);
        let file = open(folder, &name.path).or_else(closed)?;
        let empty = Self::new(file.clone(), name.first_revision - 1);
        let mut reader = match SegmentReader::from_file(file, name.is_open) {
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
            index.through = frame.through;
            index.points.extend(Point::of(&frame));
            index.bytes += size_of::<Point>();
        }
        (index.rest, index.is_complete) = (Some((reader.header(), reader.position())), !name.is_open);
        Ok(index)
    }

    fn add(&mut self, kv: &KeyValue, offset: u64) {
        let kind = match kv.version {
            0 => Kind::Deletion,
            1 => Kind::Creation,
            _ => Kind::Update,
        };
        // Frames and pages are far smaller than 4 GiB.
        let (length, crc) = (kv.value.len() as u32, crc32c::crc32c(&kv.value));
        let version = Version { revision: kv.mod_revision, kind, offset, length, crc };
        self.bytes += size_of::<Version>();
        if let Some(versions) = self.keys.get_mut(&*kv.key) {
            return versions.push(version);
        }
        self.bytes += kv.key.len() + KEY_OVERHEAD_BYTES;
        self.keys.insert((*kv.key).into(), vec![version]);
    }

    pub fn found(&self, version: Version) -> Found {
        Found(self.file.clone(), version)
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

fn open(folder: &Folder, path: &Path) -> Result<Arc<dyn DiskFile>, BackupError> {
    Ok(folder.disk().open(path, OpenMode::Read).map_err(BackupError::at(path))?.into())
}
