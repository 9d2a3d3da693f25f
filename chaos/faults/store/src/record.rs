//! The operations of all clients and nemeses, in the order in which they ended.

use std::{
    fs::File,
    io::{self, BufWriter},
    path::Path,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Instant,
};

use keelstone_chaos_bed::{Failure, Outcome};
use keelstone_checkers::recording::{self, Data, Writer};
pub use keelstone_consistency::line::{Class, Line, MISS, NEMESIS, SUITE};

/// The same line with another form of what the source's checker reads.
fn converted<W, V: From<W>>(line: Line<W>) -> Line<V> {
    let Line { source, client, host, start_us, end_us, kind, class, writes, what } = line;
    Line { source, client, host, start_us, end_us, kind, class, writes, what: what.into() }
}

/// The history as it grows: in memory, and in a file.
#[derive(Debug)]
pub struct Recorder {
    clock: Instant,
    kept: Mutex<Kept>,
}

#[derive(Debug)]
struct Kept {
    lines: Vec<Line>,
    file: Writer<BufWriter<File>>,
    /// The first thing that went wrong with the file.
    error: Option<io::Error>,
}

impl Recorder {
    /// Time zero of the history is now.
    ///
    /// # Errors
    /// The file cannot be made.
    pub fn create(file: &Path) -> Outcome<Self> {
        let file = Writer::new(BufWriter::new(File::create(file)?))?;
        Ok(Self { clock: Instant::now(), kept: Mutex::new(Kept { lines: Vec::new(), file, error: None }) })
    }

    pub fn now_us(&self) -> u64 {
        u64::try_from(self.clock.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps a line. That the file cannot be written is told by [`Recorder::lines`].
    pub fn add(&self, line: Line) {
        let mut kept = self.kept();
        if kept.error.is_none() {
            kept.error = kept.file.add(&converted::<_, Data>(line.clone())).err();
        }
        kept.lines.push(line);
    }

    /// Prints a remark and keeps it.
    pub(crate) fn note(&self, text: &str) {
        println!("       {text}");
        let now_us = self.now_us();
        self.add(Line {
            source: SUITE.into(),
            client: 0,
            host: String::new(),
            start_us: now_us,
            end_us: now_us,
            kind: "note".into(),
            class: Class::Info,
            writes: false,
            what: text.into(),
        });
    }

    /// All lines up to now.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn lines(&self) -> Outcome<Vec<Line>> {
        let mut kept = self.kept();
        if let Some(error) = kept.error.take() {
            return Err(error.into());
        }
        kept.file.flush()?;
        Ok(kept.lines.clone())
    }

    /// The number of a workload's acknowledged operations up to now.
    pub(crate) fn acknowledged(&self, workload: &str) -> usize {
        self.kept().lines.iter().filter(|line| line.source == workload && line.class == Class::Ok).count()
    }

    /// Acknowledged, failed, unknown operations up to now, for the progress on the terminal.
    pub fn counts(&self) -> [usize; 3] {
        let kept = self.kept();
        let of = |class| kept.lines.iter().filter(|l| l.class == class).count();
        [of(Class::Ok), of(Class::Failed), of(Class::Unknown)]
    }
}

/// Reads a kept history: a recording, or the lines of JSON that earlier versions wrote.
///
/// # Errors
/// The file cannot be read, or a line of it says nothing.
pub fn read(file: &Path) -> Outcome<Vec<Line>> {
    let bytes = std::fs::read(file)?;
    let lines: Result<Vec<Line>, String> = if recording::is_recording(&bytes) {
        let lines = recording::read::<Line<Data>>(&bytes).map_err(|e| e.to_string());
        lines.map(|lines| lines.into_iter().map(converted).collect())
    } else {
        serde_json::Deserializer::from_slice(&bytes).into_iter().collect::<Result<_, _>>().map_err(|e| e.to_string())
    };
    lines.map_err(|e| Failure::impossible(format!("{}: {e}", file.display())))
}

/// For tests: what was acknowledged, or a fault.
#[cfg(test)]
pub(crate) fn line(source: &str, kind: &str, start_us: u64, end_us: u64) -> Line {
    Line {
        source: source.into(),
        client: 0,
        host: String::new(),
        start_us,
        end_us,
        kind: kind.into(),
        class: if source == NEMESIS { Class::Info } else { Class::Ok },
        writes: source != NEMESIS,
        what: serde_json::json!({"told": "m1"}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_reads_back_in_its_form_and_in_the_older_one() {
        let folder = tempfile::tempdir().unwrap();
        let lines = vec![line("register", "read", 3, 9), line(NEMESIS, "kill", 4, 7)];
        let (new, old) = (folder.path().join("new"), folder.path().join("old"));
        let recorder = Recorder::create(&new).unwrap();
        lines.iter().cloned().for_each(|line| recorder.add(line));
        assert_eq!(recorder.lines().unwrap(), lines);
        assert_eq!(read(&new).unwrap(), lines);
        let text: String = lines.iter().map(|line| format!("{}\n", serde_json::to_string(line).unwrap())).collect();
        std::fs::write(&old, text).unwrap();
        assert_eq!(read(&old).unwrap(), lines);
        std::fs::write(&old, "{\"source\": 1}").unwrap();
        assert!(read(&old).is_err());
    }
}
