use std::io;

use keelstone_env::bug::LifecycleBug;

use super::{
    folder::{Folder, Full, SegmentName},
    format_time,
    log::is_headless,
    segment::SegmentReader,
    timeline::{Point, Timeline},
};
use crate::BackupError;

/// The moment that is to be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// As far as the backup goes.
    Latest,
    Revision(i64),
    /// The state that the backup had seen by this time, in milliseconds since 1970.
    Time(u64),
}

/// How a moment is restored: a full backup, then the changes after it, up to `revision`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub full: Full,
    /// In order; empty if the full backup is the moment.
    pub segments: Vec<SegmentName>,
    pub revision: i64,
}

/// The revisions that one segment covers, by its frames.
struct Covered {
    name: SegmentName,
    through: i64,
    /// Why it cannot be read beyond `through`.
    damage: Option<Damage>,
}

struct Damage {
    text: String,
    /// The operating system did not deliver the bytes, so they may be intact.
    is_read_error: bool,
}

/// What a backup directory can restore.
pub struct Survey {
    fulls: Vec<Full>,
    segments: Vec<Covered>,
    timeline: Timeline,
}

/// Finds out how to restore `target`; reads all segments once. Blocks.
///
/// # Errors
/// As [`Survey::plan`], and if the directory cannot be read.
pub fn plan(folder: &Folder, target: Target) -> Result<Plan, BackupError> {
    Survey::read(folder)?.plan(target)
}

impl Survey {
    /// Reads all segments once. Blocks.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub fn read(folder: &Folder) -> Result<Self, BackupError> {
        let (fulls, mut points) = (folder.fulls()?, Vec::new());
        let segments = Vec::from_iter(folder.segments()?.into_iter().map(|name| cover(folder, name, &mut points)));
        let ranges = Vec::from_iter(fulls.iter().map(|full| full.revision..=chain(full, &segments).1));
        points.retain(|point| ranges.iter().any(|range| range.contains(&point.revision)));
        let timeline = timeline(fulls.iter().map(|full| (full.revision, full.unix_ms)), points);
        Ok(Self { fulls, segments, timeline })
    }

    /// The revision at a time, for a backup of which only the segments around that time are in `folder`. `fulls` are the
    /// revisions and times of its full backups. Blocks.
    ///
    /// # Errors
    /// Says why the backup has no revision for that time.
    pub fn revision_at(
        folder: &Folder,
        fulls: impl Iterator<Item = (i64, u64)>,
        unix_ms: u64,
    ) -> Result<i64, BackupError> {
        let mut points = Vec::new();
        for name in folder.segments()? {
            if let Some(damage) = cover(folder, name, &mut points).damage {
                return Err(match damage.is_read_error {
                    true => io::Error::other(damage.text).into(),
                    false => BackupError::Damaged(damage.text),
                });
            }
        }
        timeline(fulls, points).revision_at(unix_ms).map_err(BackupError::Refused)
    }

    /// The time at which the backup ends, by its own clock, in milliseconds since 1970.
    pub fn end_unix_ms(&self) -> Option<u64> {
        self.timeline.end_unix_ms()
    }

    /// The times that can be restored, for people; of many, those around `unix_ms`.
    pub fn times(&self, unix_ms: u64) -> String {
        format!("times that can be restored: {}", self.timeline.stretches(unix_ms))
    }

    /// # Errors
    /// If the moment is not covered, or needs a damaged part of the log; the text says what can be restored.
    pub fn plan(&self, target: Target) -> Result<Plan, BackupError> {
        // Whoever settles for an earlier moment loses writes, so a read that may succeed next time is named first.
        let read_error = self.segments.iter().flat_map(|segment| &segment.damage).find(|damage| damage.is_read_error);
        self.plan_from_readable(target).map_err(|refusal| match read_error {
            None => refusal,
            Some(Damage { text, .. }) => BackupError::refused(format!(
                "{text}. The backup may be intact: check the disk and the file's permissions, and repeat the command. \
                 If the file stays unreadable: {refusal}"
            )),
        })
    }

    fn plan_from_readable(&self, target: Target) -> Result<Plan, BackupError> {
        let newest = self.fulls.last().map(|full| chain(full, &self.segments).1);
        let revision = match target {
            Target::Time(unix_ms) if !LifecycleBug::LateRestore.is_planted() => {
                let refused =
                    |why| self.refusal(format!("{} cannot be restored: {why}", format_time(unix_ms)), unix_ms);
                self.timeline.revision_at(unix_ms).map_err(refused)?
            }
            Target::Revision(revision) => revision,
            _ => newest.ok_or_else(|| BackupError::refused("no full backup exists"))?,
        };
        // What a segment has lost may be what was asked for, unless that was a revision.
        let hides_target = |(through, next): (i64, i64)| match target {
            Target::Latest => next > revision.saturating_add(1),
            Target::Time(_) => through == revision && next > revision.saturating_add(1),
            Target::Revision(_) => false,
        };
        if let Some((damage, _)) = self.damages().find(|(_, lost)| hides_target(*lost)) {
            let times = self.times(u64::MAX);
            return Err(BackupError::damaged(format!("{damage}; --to-revision {revision} does not need it; {times}")));
        }
        // The newest full backup that reaches the moment wins.
        self.fulls.iter().rev().find_map(|full| self.plan_from(full, revision)).ok_or_else(|| {
            let range = |full: &Full| format!("{} to {}", full.revision, chain(full, &self.segments).1);
            let ranges = Vec::from_iter(self.fulls.iter().map(range));
            let ranges = if ranges.is_empty() { "none".to_owned() } else { ranges.join(", ") };
            self.refusal(
                format!("revision {revision} is not covered; revisions that can be restored: {ranges}"),
                u64::MAX,
            )
        })
    }

    fn plan_from(&self, full: &Full, revision: i64) -> Option<Plan> {
        let (segments, through) = chain(full, &self.segments);
        let needed = segments.into_iter().filter(|name| name.first_revision <= revision);
        let plan = || Plan { full: full.clone(), segments: needed.cloned().collect(), revision };
        (full.revision..=through).contains(&revision).then(plan)
    }

    /// Each damage, with the last revision before it and the first one of the next segment.
    fn damages(&self) -> impl Iterator<Item = (&String, (i64, i64))> {
        let nexts = self.segments.iter().skip(1).map(|next| next.name.first_revision).chain([i64::MAX]);
        self.segments
            .iter()
            .zip(nexts)
            .filter_map(|(own, next)| Some((&own.damage.as_ref()?.text, (own.through, next))))
    }

    fn refusal(&self, why: String, around_unix_ms: u64) -> BackupError {
        let damage = self.damages().last().map(|(damage, _)| format!("; damaged: {damage}")).unwrap_or_default();
        BackupError::refused(format!("{why}; {}{damage}", self.times(around_unix_ms)))
    }
}

/// Reads a segment as far as it is intact, and adds its frames to `points`.
fn cover(folder: &Folder, name: SegmentName, points: &mut Vec<Point>) -> Covered {
    let mut through = name.first_revision.saturating_sub(1);
    let mut read = || {
        // A crash may leave it so, and nothing is lost with it.
        if name.is_open && is_headless(folder, &name.path)? {
            return Ok(());
        }
        let mut reader = SegmentReader::open(folder.disk(), &name.path, name.is_open)?;
        if reader.header().first_revision != name.first_revision {
            return Err(BackupError::damaged(format!("it starts with revision {}", reader.header().first_revision)));
        }
        while let Some(frame) = reader.next()? {
            through = frame.through;
            points.extend(Point::of(&frame));
        }
        Ok(())
    };
    let damage = read().err().map(|error| Damage {
        is_read_error: matches!(error, BackupError::Io(_) | BackupError::File { .. }),
        text: match error {
            BackupError::File { .. } => error.to_string(),
            _ => format!("{}: {error}", name.path.display()),
        },
    });
    Covered { name, through, damage }
}

pub(super) fn timeline(fulls: impl Iterator<Item = (i64, u64)>, frames: Vec<Point>) -> Timeline {
    // A member without a quorum takes full backups too, of a revision that its log had long before.
    let is_news = |(revision, unix_ms): &(i64, u64)| {
        !frames.iter().any(|frame| frame.revision == *revision && frame.unix_ms <= *unix_ms)
    };
    let fulls = fulls.filter(is_news).map(|(revision, unix_ms)| Point { revision, unix_ms, is_mark: false });
    let mut points = Vec::from_iter(fulls);
    points.extend(frames);
    Timeline::new(points)
}

/// The segments that follow `full` without a gap, and how far they reach.
fn chain<'a>(full: &Full, segments: &'a [Covered]) -> (Vec<&'a SegmentName>, i64) {
    let mut through = full.revision;
    let mut chain = Vec::new();
    for segment in segments {
        if segment.name.first_revision <= through.saturating_add(1) && segment.through > through {
            through = segment.through;
            chain.push(&segment.name);
        }
    }
    (chain, through)
}
