//! What a backup folder has that its copy lacks. All calls block.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::ErrorKind,
    path::Path,
    sync::Arc,
};

use keelstone_backup::{
    BackupError,
    archive::{Folder, Frame, Full, Lineage, SegmentName, SegmentReader, read_progress},
};
use keelstone_env::{DiskFile, Env, OpenMode};
use ring::digest::{SHA256, digest};

use crate::{
    constants::PIECE_BYTES_MAX,
    manifest::{Content, File, Log, cut, log_name},
};

/// The folder, inside a backup folder, of small files that a restore needs beside the store.
pub(crate) const KEYS: &str = "keys";

/// A file on its way into the bucket.
pub(crate) struct Upload {
    /// What the manifest will say.
    pub file: File,
    /// How many of its pieces are there.
    pub done: usize,
    /// Open, so that a rename does not matter.
    pub source: Arc<dyn DiskFile>,
}

#[derive(Default)]
pub(crate) struct Scan {
    /// The names of all files of the folder.
    pub names: BTreeSet<String>,
    pub uploads: Vec<Upload>,
    /// The clusters that the folder's cluster has replaced.
    pub predecessors: Vec<u64>,
    /// A file that cannot be read. It does not keep the others from the bucket.
    pub fault: Option<BackupError>,
}

pub(crate) struct Scanner {
    pub env: Env,
    pub folder: Folder,
    pub cluster_id: u64,
    /// The files of the copy.
    pub known: BTreeMap<String, File>,
    /// The names of those that are on their way.
    pub busy: BTreeSet<String>,
}

type Wanted = Result<Option<Upload>, BackupError>;

impl Scanner {
    /// `None` while the folder is empty, or still has the backup of the cluster before a restore.
    pub fn scan(&self) -> Result<Option<Scan>, BackupError> {
        if read_progress(&self.folder)?.is_none_or(|progress| progress.cluster_id != self.cluster_id) {
            return Ok(None);
        }
        let mut scan = Scan { predecessors: Lineage::predecessors(&self.folder), ..Scan::default() };
        let mut note = |name: String, wanted: &dyn Fn(Option<&File>) -> Wanted| {
            match if self.busy.contains(&name) { Ok(None) } else { wanted(self.known.get(&name)) } {
                Ok(upload) => scan.uploads.extend(upload),
                // It was closed or removed since the listing.
                Err(BackupError::File { cause, .. }) if cause.kind() == ErrorKind::NotFound => {}
                Err(error) => scan.fault = Some(BackupError::refused(format!("{name} is not uploaded: {error}"))),
            }
            scan.names.insert(name);
        };
        for full in self.folder.fulls()? {
            let name = Content::Full { revision: full.revision, unix_ms: full.unix_ms }.name();
            note(name, &|known| if known.is_some() { Ok(None) } else { self.full(&full) });
        }
        for segment in self.folder.segments()? {
            note(log_name(segment.first_revision), &|known| self.segment(&segment, known));
        }
        let (disk, keys) = (self.folder.disk(), self.folder.dir().join(KEYS));
        for path in if disk.exists(&keys) { disk.list(&keys).map_err(BackupError::at(&keys))? } else { Vec::new() } {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if !name.starts_with('.') && !name.ends_with(".tmp") {
                note(Content::Key { name: name.to_string(), sha256: [0; 32] }.name(), &|known| {
                    self.key(&path, &name, known)
                });
            }
        }
        Ok(Some(scan))
    }

    fn open(&self, path: &Path) -> Result<Arc<dyn DiskFile>, BackupError> {
        Ok(self.folder.disk().open(path, OpenMode::Read).map_err(BackupError::at(path))?.into())
    }

    /// The upload of the first `bytes` of a file; `begun` is a beginning of them that the copy has.
    fn upload(&self, source: Arc<dyn DiskFile>, bytes: u64, content: Content, begun: Option<&File>) -> Upload {
        let (ends, done) = cut(begun.map_or(&[], |file| file.ends.as_slice()), bytes);
        let upload = begun.map_or_else(|| self.env.random().next_u64(), |file| file.upload);
        Upload { file: File { upload, ends, content }, done, source }
    }

    fn full(&self, full: &Full) -> Wanted {
        let source = self.open(&full.path)?;
        let (bytes, content) = (source.len()?, Content::Full { revision: full.revision, unix_ms: full.unix_ms });
        Ok(Some(self.upload(source, bytes, content, None)))
    }

    fn key(&self, path: &Path, name: &str, known: Option<&File>) -> Wanted {
        let source = self.open(path)?;
        let bytes = source.len()?;
        if bytes > PIECE_BYTES_MAX {
            return Err(BackupError::refused(format!("a file in {KEYS} may have {PIECE_BYTES_MAX} bytes")));
        }
        let mut plain = vec![0; usize::try_from(bytes).unwrap_or(0)];
        source.read_exact_at(&mut plain, 0)?;
        let hash = digest(&SHA256, &plain);
        let content = Content::Key { name: name.to_owned(), sha256: std::array::from_fn(|at| hash.as_ref()[at]) };
        Ok(known.is_none_or(|file| file.content != content).then(|| self.upload(source, bytes, content, None)))
    }

    /// Only whole frames are uploaded: a torn one is cut and written anew. So are only those up to the last that says
    /// something, because an idle store's log grows too.
    fn segment(&self, name: &SegmentName, known: Option<&File>) -> Wanted {
        let source = self.open(&name.path)?;
        let known = known.and_then(|file| if let Content::Log(log) = file.content { Some((file, log)) } else { None });
        let length = source.len()?;
        if known.is_some_and(|(file, log)| log.sealed && file.bytes() == length) {
            return Ok(None);
        }
        let open = || SegmentReader::from_file(Arc::clone(&source), name.is_open);
        let mut reader = match open() {
            // Its header is being written.
            Err(_) if name.is_open && length == 0 => return Ok(None),
            reader => reader?,
        };
        // A power cut may have taken frames that were uploaded before they were synced, and others are there now.
        let begun = known.filter(|(file, log)| {
            reader.skip_to(log.last_frame);
            next(&mut reader).is_ok_and(|frame| frame.is_some_and(|(_, found)| found == *log))
                && reader.position().0 == file.bytes()
        });
        if begun.is_none() {
            reader = open()?;
        }
        let (mut through, mut last) = (begun.map_or(name.first_revision - 1, |(_, log)| log.through), None);
        while let Some((frame, log)) = next(&mut reader)? {
            if frame != (Frame { through, unix_ms: frame.unix_ms, ..Frame::default() }) {
                (through, last) = (log.through, Some((log, reader.position().0)));
            }
        }
        let last = last.filter(|(log, _)| known.is_none_or(|(_, uploaded)| log.through >= uploaded.through));
        Ok(last.map(|(log, bytes)| self.upload(source, bytes, Content::Log(log), begun.map(|(file, _)| file))))
    }
}

/// The next frame, and the segment as it is up to there.
fn next(reader: &mut SegmentReader) -> Result<Option<(Frame, Log)>, BackupError> {
    let (header, last_frame) = (reader.header(), reader.position());
    Ok(reader.next()?.map(|frame| {
        let Frame { through, unix_ms, sealed, .. } = frame;
        let (first_revision, begun_unix_ms) = (header.first_revision, header.unix_ms);
        (frame, Log { first_revision, begun_unix_ms, last_frame, through, unix_ms, sealed })
    }))
}
