//! The manifest of a copy, format version 1: its files, their pieces, and the moments that they restore. Pure.

use std::{collections::BTreeMap, ops::Range};

use keelstone_backup::{archive::Target, constants::LAG_MAX};
use serde::{Deserialize, Serialize};

use crate::constants::PIECE_BYTES_MAX;

pub(crate) const VERSION: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub version: u32,
    pub cluster_id: u64,
    /// When this copy was begun.
    pub created_unix_ms: u64,
    /// The clusters that this one has replaced, oldest first. Older releases do not write it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub predecessors: Vec<u64>,
    /// By [`Content::name`], so those of one kind are in order, oldest first.
    pub files: BTreeMap<String, File>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct File {
    /// Random. A file that grows keeps it; one whose bytes changed gets another.
    pub upload: u64,
    /// Where each piece ends, in bytes.
    pub ends: Vec<u64>,
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Content {
    Full { revision: i64, unix_ms: u64 },
    Log(Log),
    Key { name: String, sha256: [u8; 32] },
}

/// A log segment, up to the end of one of its frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Log {
    pub first_revision: i64,
    pub begun_unix_ms: u64,
    /// Offset and number of that frame; the fields below are what it says.
    pub last_frame: (u64, u32),
    pub through: i64,
    pub unix_ms: u64,
    pub sealed: bool,
}

/// How far a copy gets towards a target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reach {
    /// For a time, the end of the segment that holds it.
    pub revision: i64,
    pub unix_ms: u64,
    /// The names of the full backup and the segments that it takes.
    pub files: Vec<String>,
}

impl Content {
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Full { .. } => "full",
            Self::Log(_) => "log",
            Self::Key { .. } => "key",
        }
    }

    pub fn name(&self) -> String {
        match self {
            Self::Full { revision, unix_ms } => format!("full-{revision:016x}-{unix_ms:016x}"),
            Self::Log(log) => log_name(log.first_revision),
            Self::Key { name, .. } => format!("key-{name}"),
        }
    }
}

pub(crate) fn log_name(first_revision: i64) -> String {
    format!("log-{first_revision:016x}")
}

impl File {
    pub fn bytes(&self) -> u64 {
        self.ends.last().copied().unwrap_or(0)
    }

    /// The object's name and the bytes of each piece.
    pub fn pieces(&self) -> impl Iterator<Item = (String, Range<u64>)> + '_ {
        let starts = std::iter::once(&0).chain(&self.ends);
        let name = |start, end| format!("{}-{:016x}-{start}-{end}", self.content.kind(), self.upload);
        starts.zip(&self.ends).map(move |(&start, &end)| (name(start, end), start..end))
    }
}

/// The ends of the pieces of a file that has grown to `bytes`, and how many of the old pieces stay.
///
/// Objects cannot be appended to. New bytes take the small pieces before them along, so that a log which grows every
/// few seconds has a few dozen pieces instead of thousands.
pub(crate) fn cut(old: &[u64], bytes: u64) -> (Vec<u64>, usize) {
    let mut ends = old.to_vec();
    while let Some((&end, earlier)) = ends.split_last() {
        let start = earlier.last().copied().unwrap_or(0);
        if end - start >= 2 * (bytes - end) || bytes - start > PIECE_BYTES_MAX {
            break;
        }
        ends.pop();
    }
    let (kept, mut end) = (ends.len(), ends.last().copied().unwrap_or(0));
    while end < bytes {
        end = bytes.min(end + PIECE_BYTES_MAX);
        ends.push(end);
    }
    (ends, kept)
}

impl Manifest {
    pub fn new(cluster_id: u64, created_unix_ms: u64) -> Self {
        Self { version: VERSION, cluster_id, created_unix_ms, predecessors: Vec::new(), files: BTreeMap::new() }
    }

    /// Name, revision and time of the full backups, oldest first.
    pub fn fulls(&self) -> impl DoubleEndedIterator<Item = (&String, i64, u64)> {
        self.files.iter().filter_map(|(name, file)| match file.content {
            Content::Full { revision, unix_ms } => Some((name, revision, unix_ms)),
            _ => None,
        })
    }

    fn logs(&self) -> impl Iterator<Item = (&String, &Log)> {
        self.files.iter().filter_map(|(name, file)| match &file.content {
            Content::Log(log) => Some((name, log)),
            _ => None,
        })
    }

    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.files.iter().filter(|(_, file)| matches!(file.content, Content::Key { .. })).map(|(name, _)| name)
    }

    /// The segments that can tell the revision at a time.
    pub fn logs_at(&self, unix_ms: u64) -> impl Iterator<Item = &String> {
        let end = |log: &Log| log.unix_ms.saturating_add(LAG_MAX.as_secs() * 1000);
        self.logs().filter(move |(_, log)| (log.begun_unix_ms..=end(log)).contains(&unix_ms)).map(|(name, _)| name)
    }

    /// Revision and time of the full backups, without those of a revision that the log had before.
    pub fn telling_fulls(&self) -> impl Iterator<Item = (i64, u64)> + '_ {
        let fulls = self.fulls().map(|(_, revision, unix_ms)| (revision, unix_ms));
        fulls.filter(|full| !self.logs().any(|(_, log)| log.through == full.0 && log.unix_ms <= full.1))
    }

    /// The files from which a restore to `target` is planned; `None` if they do not cover it.
    pub fn reach(&self, target: Target) -> Option<Reach> {
        let is_by_target = |revision: i64, unix_ms: u64| match target {
            Target::Latest => true,
            Target::Revision(wanted) => revision <= wanted,
            Target::Time(wanted) => unix_ms <= wanted,
        };
        let (name, revision, unix_ms) =
            self.fulls().rfind(|(_, revision, unix_ms)| is_by_target(*revision, *unix_ms))?;
        // A member without a quorum takes full backups of one revision day after day, and gets no further by that.
        let earlier = self.fulls().filter(|full| full.1 == revision).map(|full| full.2);
        let logged = self.logs().filter(|(_, log)| log.through == revision).map(|(_, log)| log.unix_ms);
        let unix_ms = earlier.chain(logged).fold(unix_ms, u64::min);
        let mut reach = Reach { revision, unix_ms, files: vec![name.clone()] };
        for (name, log) in self.logs() {
            let follows = log.first_revision <= reach.revision + 1 && log.through > reach.revision;
            if follows && is_by_target(reach.revision + 1, log.begun_unix_ms) {
                (reach.revision, reach.unix_ms) = (log.through, log.unix_ms);
                reach.files.push(name.clone());
            }
        }
        match target {
            Target::Revision(wanted) if reach.revision < wanted => None,
            Target::Time(wanted) => Some(Reach { unix_ms: reach.unix_ms.min(wanted), ..reach }),
            _ => Some(reach),
        }
    }

    /// Forgets what the folder no longer has, except what the newest `keep` full backups of this copy need: a folder
    /// that was emptied or put back to an older state takes no history with it.
    pub fn prune(&mut self, keep: usize, is_in_folder: impl Fn(&str) -> bool) {
        let oldest = self.fulls().rev().take(keep.max(1)).last().map(|(name, revision, _)| (name.clone(), revision));
        let Some((oldest, oldest_revision)) = oldest else { return };
        let has_keys = self.keys().any(|name| is_in_folder(name));
        self.files.retain(|name, file| {
            is_in_folder(name)
                || match &file.content {
                    Content::Full { .. } => *name >= oldest,
                    Content::Log(log) => log.through > oldest_revision,
                    Content::Key { .. } => !has_keys,
                }
        });
    }

    /// Forgets the file that has a piece with this key, and returns its name.
    pub fn forget(&mut self, object: &str) -> Option<String> {
        let object = object.rsplit('/').next()?;
        let (name, _) = self.files.iter().find(|(_, file)| file.pieces().any(|(piece, _)| piece == object))?;
        let name = name.clone();
        self.files.remove(&name);
        Some(name)
    }
}
