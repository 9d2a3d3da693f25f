//! The audit log's file. One task writes the lines of all requests, many at once; a file that is full makes room for a
//! new one.

use std::{
    io::{self, Write},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use flate2::{Compression, write::GzEncoder};
use keelstone_env::{Disk, DiskFile, Env, OpenMode};
use keelstone_machinery::meta;
use tokio::sync::{mpsc, oneshot};

use crate::constants::AUDIT_LINES_AT_ONCE_MAX;

const DAY: Duration = Duration::from_secs(86_400);
/// Length of `2026-01-02T03-04-05.000`.
const STAMP_BYTES: usize = 23;

/// Where lines go, and for how long they stay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Files {
    /// `-` is the standard output.
    pub path: PathBuf,
    /// A file of this size makes room for a new one; 0: never.
    pub bytes_max: u64,
    /// Old files that stay; 0: all.
    pub kept_max: usize,
    /// Days after which an old file goes; 0: never.
    pub days_max: u64,
    /// Old files are compressed.
    pub compress: bool,
}

pub(super) struct Entry {
    pub line: Vec<u8>,
    /// Told whether the line is written.
    pub done: Option<oneshot::Sender<bool>>,
}

/// The log's end for writers.
pub struct Log {
    lines: mpsc::Sender<Entry>,
    lost: Arc<AtomicU64>,
}

impl Log {
    /// Opens the file, so that a wrong path is told at the start.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn open(env: &Env, files: Files, waiting_max: usize) -> io::Result<Self> {
        let output = Output::open(env, files)?;
        let (lines, waiting) = mpsc::channel(waiting_max.max(1));
        let lost = Arc::new(AtomicU64::new(0));
        env.spawn(write(env.clone(), output, waiting, lost.clone()));
        Ok(Self::new(lines, lost))
    }

    /// `lost` counts the lines that were taken and not written.
    pub(super) fn new(lines: mpsc::Sender<Entry>, lost: Arc<AtomicU64>) -> Self {
        Self { lines, lost }
    }

    /// Waits until what was left is written.
    pub async fn finish(&self) {
        self.write(Vec::new()).await;
    }

    /// Writes a line; false if that failed.
    pub async fn write(&self, line: Vec<u8>) -> bool {
        let (done, written) = oneshot::channel();
        // The task that writes ends only with the process.
        self.lines.send(Entry { line, done: Some(done) }).await.is_ok() && written.await.unwrap_or(false)
    }

    /// Has a line written soon. It is lost if too many wait.
    pub fn leave(&self, line: Vec<u8>) {
        if self.lines.try_send(Entry { line, done: None }).is_err() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Lines that were not written.
    pub fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }
}

async fn write(env: Env, mut output: Output, mut waiting: mpsc::Receiver<Entry>, lost: Arc<AtomicU64>) {
    let mut entries = Vec::new();
    while waiting.recv_many(&mut entries, AUDIT_LINES_AT_ONCE_MAX).await > 0 {
        let text: Vec<u8> = entries.iter().flat_map(|entry| &entry.line).copied().collect();
        let now = env.wall_now();
        let outcome;
        (output, outcome) = env
            .offload(move || {
                let outcome = output.write(&text, now);
                (output, outcome)
            })
            .await;
        if let Err(error) = &outcome {
            lost.fetch_add(entries.len() as u64, Ordering::Relaxed);
            tracing::error!(%error, lines = entries.len(), "the audit log cannot be written");
        }
        for done in entries.drain(..).filter_map(|entry| entry.done) {
            // A request that has ended meanwhile does not listen any more.
            let _ = done.send(outcome.is_ok());
        }
    }
}

struct Output {
    disk: Arc<dyn Disk>,
    files: Files,
    /// `None` for the standard output, and after a failure.
    file: Option<Box<dyn DiskFile>>,
}

impl Output {
    fn open(env: &Env, files: Files) -> io::Result<Self> {
        let mut output = Self { disk: env.disk().clone(), files, file: None };
        if !output.is_standard() {
            let folder = output.files.path.parent().filter(|folder| !folder.as_os_str().is_empty());
            folder.map_or(Ok(()), |folder| output.disk.create_dir_all(folder))?;
            output.reopen()?;
        }
        Ok(output)
    }

    fn is_standard(&self) -> bool {
        self.files.path == Path::new("-")
    }

    fn reopen(&mut self) -> io::Result<&mut Box<dyn DiskFile>> {
        let mode = if self.disk.exists(&self.files.path) { OpenMode::Write } else { OpenMode::CreateNew };
        Ok(self.file.insert(self.disk.open(&self.files.path, mode)?))
    }

    fn write(&mut self, text: &[u8], now: SystemTime) -> io::Result<()> {
        if self.is_standard() {
            return io::stdout().write_all(text);
        }
        // Somebody may have moved or removed the file.
        if self.file.is_none() || !self.disk.exists(&self.files.path) {
            self.reopen()?;
        }
        let length = self.file.as_ref().map_or(Ok(0), |file| file.len())?;
        let is_full = self.files.bytes_max > 0 && length > 0 && length + text.len() as u64 > self.files.bytes_max;
        if is_full {
            self.turn_over(now)?;
        }
        let file = match &mut self.file {
            Some(file) => file,
            None => self.reopen()?,
        };
        let end = file.len()?;
        file.write_all_at(text, end)
    }

    /// Gives the full file a name with its time, and begins a new one.
    fn turn_over(&mut self, now: SystemTime) -> io::Result<()> {
        self.file = None;
        let mut old = self.files.path.with_file_name(self.name_of(&stamp(now)));
        // Two of one millisecond.
        let mut later = now;
        while self.disk.exists(&old) || self.disk.exists(&packed_name(&old)) {
            later += Duration::from_millis(1);
            old = self.files.path.with_file_name(self.name_of(&stamp(later)));
        }
        self.disk.rename(&self.files.path, &old)?;
        if self.files.compress {
            self.compress(&old)?;
        }
        self.tidy(now)
    }

    fn compress(&self, old: &Path) -> io::Result<()> {
        let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
        packed.write_all(&self.disk.read(old)?)?;
        self.disk.write_atomically(&packed_name(old), &packed.finish()?)?;
        self.disk.remove_file(old)
    }

    /// `audit-2026-01-02T03-04-05.000.log` for `audit.log`.
    fn name_of(&self, stamp: &str) -> String {
        let (begin, end) = self.parts();
        format!("{begin}-{stamp}{end}")
    }

    fn parts(&self) -> (String, String) {
        let part = |part: Option<&std::ffi::OsStr>| part.unwrap_or_default().to_string_lossy().into_owned();
        let end = part(self.files.path.extension());
        (part(self.files.path.file_stem()), if end.is_empty() { end } else { format!(".{end}") })
    }

    /// Removes old files that are too many or too old.
    fn tidy(&self, now: SystemTime) -> io::Result<()> {
        let (begin, end) = self.parts();
        let folder = self.files.path.parent().filter(|folder| !folder.as_os_str().is_empty());
        let stamp_of = |path: &PathBuf| {
            let name = path.file_name()?.to_str()?;
            let rest = name.strip_prefix(&begin)?.strip_prefix('-')?;
            let (stamp, rest) = rest.split_at_checked(STAMP_BYTES)?;
            rest.strip_suffix(".gz").unwrap_or(rest).eq(&end).then(|| stamp.to_owned())
        };
        let all = self.disk.list(folder.unwrap_or(Path::new(".")))?;
        let mut old: Vec<(String, PathBuf)> =
            all.into_iter().filter_map(|path| Some((stamp_of(&path)?, path))).collect();
        old.sort();
        let oldest = match self.files.days_max {
            0 => String::new(),
            days => now.checked_sub(DAY * u32::try_from(days).unwrap_or(u32::MAX)).map(stamp).unwrap_or_default(),
        };
        let too_many = if self.files.kept_max == 0 { 0 } else { old.len().saturating_sub(self.files.kept_max) };
        for (index, (stamp, path)) in old.iter().enumerate() {
            if index < too_many || *stamp < oldest {
                self.disk.remove_file(path)?;
            }
        }
        Ok(())
    }
}

fn packed_name(old: &Path) -> PathBuf {
    let mut name = old.as_os_str().to_owned();
    name.push(".gz");
    name.into()
}

/// A time as names of files have it; later ones sort behind.
fn stamp(time: SystemTime) -> String {
    let text = meta::now_micro_time(time);
    text.get(..STAMP_BYTES).unwrap_or(&text).replace(':', "-")
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use super::*;

    static FOLDERS: AtomicU32 = AtomicU32::new(0);

    struct Folder(PathBuf);

    impl Folder {
        fn new() -> Self {
            let name = format!("keelstone-audit-{}-{}", std::process::id(), FOLDERS.fetch_add(1, Ordering::Relaxed));
            Self(std::env::temp_dir().join(name))
        }

        fn names(&self) -> Vec<String> {
            let all = Env::os().disk().list(&self.0).unwrap();
            all.iter().map(|path| path.file_name().unwrap().to_string_lossy().into_owned()).collect()
        }
    }

    impl Drop for Folder {
        fn drop(&mut self) {
            let _ = Env::os().disk().remove_dir_all(&self.0);
        }
    }

    fn files(folder: &Folder) -> Files {
        Files { path: folder.0.join("deep/audit.log"), bytes_max: 10, kept_max: 0, days_max: 0, compress: false }
    }

    fn day(day: u32) -> SystemTime {
        SystemTime::UNIX_EPOCH + DAY * day
    }

    #[test]
    fn a_full_file_makes_room_and_the_old_ones_go() {
        let folder = Folder::new();
        let mut output = Output::open(&Env::os(), Files { kept_max: 2, ..files(&folder) }).unwrap();
        let folder = Folder(folder.0.join("deep"));
        output.write(b"12345", day(0)).unwrap();
        output.write(b"67890", day(0)).unwrap();
        assert_eq!(folder.names(), ["audit.log"]);
        for _ in 0..3 {
            output.write(b"1234567890+", day(1)).unwrap();
        }
        let old = ["audit-1970-01-02T00-00-00.001.log", "audit-1970-01-02T00-00-00.002.log", "audit.log"];
        assert_eq!(folder.names(), old);
        output.files = Files { days_max: 3, compress: true, ..output.files };
        output.write(b"1", day(4)).unwrap();
        assert_eq!(
            folder.names(),
            ["audit-1970-01-02T00-00-00.002.log", "audit-1970-01-05T00-00-00.000.log.gz", "audit.log"]
        );
        output.write(b"1234567890", day(9)).unwrap();
        assert_eq!(folder.names(), ["audit-1970-01-10T00-00-00.000.log.gz", "audit.log"]);
    }

    #[tokio::test]
    async fn lines_follow_those_that_are_there() {
        let folder = Folder::new();
        for text in ["one\n", "two\n"] {
            let log = Log::open(&Env::os(), Files { bytes_max: 0, ..files(&folder) }, 1).unwrap();
            log.leave(text.into());
            assert!(log.write(text.into()).await);
            assert_eq!(log.lost(), 0);
        }
        let written = Env::os().disk().read(&folder.0.join("deep/audit.log")).unwrap();
        assert_eq!(written, b"one\none\ntwo\ntwo\n");
    }

    #[test]
    fn a_path_that_cannot_be_written_is_told_at_the_start() {
        let folder = Folder::new();
        Env::os().disk().create_dir_all(&folder.0.join("deep/audit.log")).unwrap();
        assert!(Output::open(&Env::os(), files(&folder)).is_err());
    }
}
