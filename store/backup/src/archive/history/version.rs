//! Where a file of a backup has one version of a key.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use keelstone_env::{DiskFile, OpenMode};
use keelstone_etcd_api::mvccpb::KeyValue;
use prost::{Enumeration, Message};

use crate::{BackupError, archive::Folder};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(super) enum Kind {
    Update = 0,
    Creation = 1,
    Deletion = 2,
}

#[derive(Clone, Copy, Message)]
pub(super) struct Version {
    #[prost(int64, tag = "1")]
    pub revision: i64,
    #[prost(enumeration = "Kind", tag = "2")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    offset: u64,
    #[prost(uint32, tag = "4")]
    length: u32,
    /// The file's own checksums cover whole frames, and were compared only when the index was built.
    #[prost(fixed32, tag = "5")]
    crc: u32,
}

impl Version {
    /// `offset` is where the file has the value.
    pub fn of(kv: &KeyValue, offset: u64) -> Self {
        let kind = match kv.version {
            0 => Kind::Deletion,
            1 => Kind::Creation,
            _ => Kind::Update,
        };
        // Frames and pages are far smaller than 4 GiB.
        let (length, crc) = (kv.value.len() as u32, crc32c::crc32c(&kv.value));
        Self { revision: kv.mod_revision, kind: kind.into(), offset, length, crc }
    }

    pub fn is(&self, kind: Kind) -> bool {
        self.kind() == kind
    }
}

/// An open file, which stays readable when the backup renames or deletes it.
pub(super) struct Source {
    pub file: Arc<dyn DiskFile>,
    folder: Folder,
    path: PathBuf,
    /// The file or its index has changed since the index was built.
    is_suspect: AtomicBool,
}

impl Source {
    pub fn open(folder: &Folder, path: &Path) -> Result<Arc<Self>, BackupError> {
        let file = folder.disk().open(path, OpenMode::Read).map_err(BackupError::at(path))?.into();
        Ok(Arc::new(Self { file, folder: folder.clone(), path: path.to_owned(), is_suspect: AtomicBool::new(false) }))
    }

    pub fn is_suspect(&self) -> bool {
        self.is_suspect.load(Relaxed)
    }

    /// The error for a checksum that does not match. The next call builds the index again.
    pub fn suspect(&self, what: &str) -> BackupError {
        self.is_suspect.store(true, Relaxed);
        drop(self.folder.remove(&self.folder.index_of(&self.path)));
        BackupError::damaged(format!("{what} of {} has changed or cannot be read", self.path.display()))
    }
}

/// A version together with its file.
#[derive(Clone)]
pub(super) struct Found(pub Arc<Source>, pub Version);

impl Found {
    pub fn bytes(&self) -> usize {
        self.1.length as usize
    }

    /// `None` for a deletion.
    pub fn read(&self, key: &[u8]) -> Result<Option<KeyValue>, BackupError> {
        let Self(source, version) = self;
        if version.is(Kind::Deletion) {
            return Ok(None);
        }
        let mut value = vec![0; self.bytes()];
        if source.file.read_exact_at(&mut value, version.offset).is_err() || crc32c::crc32c(&value) != version.crc {
            return Err(source.suspect(&format!("revision {}", version.revision)));
        }
        let key = Bytes::copy_from_slice(key);
        Ok(Some(KeyValue { key, value: value.into(), mod_revision: version.revision, ..KeyValue::default() }))
    }
}
