//! Containers' logs in CRI's format, one line each: `<RFC 3339 time> <stdout|stderr> <F|P> <text>`; `P` says
//! that the text goes on in the next line.

mod folders;
mod node;
mod read;
mod rotate;
mod serve;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
pub(crate) use folders::Folders;
use futures::Stream;
use k8s_openapi::{api::core::v1::Pod, jiff::Timestamp};
use keelstone_env::Env;
pub(crate) use node::node_logs;
use read::Reader;
pub(crate) use rotate::rotate_forever;
pub use rotate::{Rotation, forget_runs, newest_run};
pub(crate) use serve::container_logs;

use crate::agent::Shared;

const FOLLOW_EVERY: Duration = Duration::from_millis(250);

/// The part of a log that is wanted (API: PodLogOptions).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogWish {
    pub follow: bool,
    pub timestamps: bool,
    /// `None`: all lines.
    pub tail_lines: Option<usize>,
    pub limit_bytes: Option<u64>,
    /// RFC 3339; older lines are left out.
    pub since: Option<String>,
}

/// A line of a log file taken apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Line<'a> {
    pub time: &'a str,
    pub partial: bool,
    pub text: &'a [u8],
}

/// `None` if the line is not of CRI's format.
pub fn parse(line: &[u8]) -> Option<Line<'_>> {
    let mut parts = line.splitn(4, |b| *b == b' ');
    let time = std::str::from_utf8(parts.next()?).ok()?;
    parts.next()?;
    let partial = parts.next()?.starts_with(b"P");
    Some(Line { time, partial, text: parts.next().unwrap_or_default() })
}

/// Lines as they are shown.
#[derive(Default)]
struct Show {
    timestamps: bool,
    since: Option<Timestamp>,
    /// The last part that was shown ended within a line.
    within_line: bool,
}

impl Show {
    fn of(wish: &LogWish) -> Self {
        let since = wish.since.as_ref().and_then(|since| since.parse().ok());
        Self { timestamps: wish.timestamps, since, within_line: false }
    }

    fn add(&mut self, line: &[u8], out: &mut Vec<u8>) {
        let Some(line) = parse(line) else { return };
        // Runtimes write the time with the offset of their machine: it is compared as a moment, not as text.
        let moment = || line.time.parse::<Timestamp>().ok();
        if self.since.is_some_and(|since| moment().is_some_and(|at| at < since)) {
            return;
        }
        if self.timestamps && !self.within_line {
            let time = moment().map_or_else(|| line.time.to_owned(), |at| format!("{at:.9}"));
            out.extend_from_slice(time.as_bytes());
            out.push(b' ');
        }
        out.extend_from_slice(line.text);
        if !line.partial {
            out.push(b'\n');
        }
        self.within_line = line.partial;
    }
}

/// The log of one container run. With `follow` it goes on until `ended` says that the container has ended
/// and everything was read.
///
/// # Errors
/// If the file cannot be opened.
pub fn stream<F: Fn() -> bool + Send + 'static>(
    env: Env,
    path: &Path,
    wish: LogWish,
    ended: F,
) -> std::io::Result<impl Stream<Item = std::io::Result<Bytes>> + Send + use<F>> {
    let mut reader = Reader::open(path, wish.tail_lines, wish.follow)?;
    let mut show = Show::of(&wish);
    let mut left = wish.limit_bytes.unwrap_or(u64::MAX);
    Ok(async_stream::stream! {
        loop {
            // Asked before reading: what was written before the end is then surely read.
            let over = !wish.follow || ended();
            let (back, piece) = env.offload(move || { let piece = reader.more(); (reader, piece) }).await;
            reader = back;
            match piece {
                Err(error) => { yield Err(error); return; }
                Ok(None) if over => return,
                Ok(None) => tokio::time::sleep(FOLLOW_EVERY).await,
                Ok(Some(lines)) => {
                    let mut text = Vec::with_capacity(lines.len());
                    lines.split(|b| *b == b'\n').for_each(|line| show.add(line, &mut text));
                    text.truncate(usize::try_from(left).unwrap_or(usize::MAX));
                    left = left.saturating_sub(text.len() as u64);
                    if !text.is_empty() { yield Ok(Bytes::from(text)); }
                    if left == 0 { return; }
                }
            }
        }
    })
}

/// Shows log collectors the log of a container that has started.
pub(crate) async fn link(shared: &Shared, pod: &Arc<Pod>, container: &str, id: &str, log: PathBuf) {
    if shared.logs.has_links() {
        let (folders, pod, container, id) = (shared.logs.clone(), pod.clone(), container.to_owned(), id.to_owned());
        shared.env.offload(move || folders.link(&pod, &container, &id, &log)).await;
    }
}

/// The last words of a log: at most so many lines and bytes.
///
/// # Errors
/// If the file cannot be read.
pub fn last_words(path: &Path, lines_max: usize, bytes_max: usize) -> std::io::Result<Vec<u8>> {
    let mut reader = Reader::open(path, Some(lines_max), false)?;
    let (mut show, mut text) = (Show::default(), Vec::new());
    while let Some(lines) = reader.more()? {
        lines.split(|b| *b == b'\n').for_each(|line| show.add(line, &mut text));
        let excess = text.len().saturating_sub(bytes_max);
        text.drain(..excess);
    }
    Ok(text)
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "tests write logs as a runtime does")]
mod tests {
    use futures::StreamExt;

    use super::*;

    fn log(name: &str, lines: &[&str]) -> PathBuf {
        let path = std::env::temp_dir().join(format!("keelstone-log-{name}-{}", std::process::id()));
        write(&path, lines);
        path
    }

    fn write(path: &Path, lines: &[&str]) {
        std::fs::write(path, lines.iter().map(|l| format!("{l}\n")).collect::<String>()).unwrap();
    }

    async fn read(path: &Path, wish: LogWish) -> String {
        let parts: Vec<_> = stream(Env::os(), path, wish, || true).unwrap().collect().await;
        parts.into_iter().map(|p| String::from_utf8(p.unwrap().to_vec()).unwrap()).collect()
    }

    const LINES: [&str; 4] = [
        "2026-01-01T00:00:01Z stdout F one",
        "2026-01-01T02:00:02.5+02:00 stderr P two-",
        "2026-01-01T02:00:03+02:00 stderr F three",
        "2026-01-01T00:00:04Z stdout F ",
    ];

    #[tokio::test]
    async fn shows_whole_parts_and_what_is_asked_for() {
        let path = log("wishes", &LINES);
        let wish = LogWish::default;
        assert_eq!(read(&path, wish()).await, "one\ntwo-three\n\n");
        assert_eq!(read(&path, LogWish { tail_lines: Some(2), ..wish() }).await, "three\n\n");
        assert_eq!(read(&path, LogWish { tail_lines: Some(99), ..wish() }).await, "one\ntwo-three\n\n");
        assert_eq!(read(&path, LogWish { tail_lines: Some(0), ..wish() }).await, "");
        assert_eq!(read(&path, LogWish { limit_bytes: Some(5), ..wish() }).await, "one\nt");
        let since = Some("2026-01-01T00:00:02Z".to_owned());
        assert_eq!(
            read(&path, LogWish { since, timestamps: true, ..wish() }).await,
            "2026-01-01T00:00:02.500000000Z two-three\n2026-01-01T00:00:04.000000000Z \n"
        );
        assert_eq!(last_words(&path, 3, 100).unwrap(), b"two-three\n\n");
        assert_eq!(last_words(&path, 3, 4).unwrap(), b"ee\n\n");
        std::fs::remove_file(path).unwrap();
    }

    #[tokio::test]
    async fn a_tail_has_no_line_that_comes_while_it_is_read() {
        let path = log("tail", &LINES[..1]);
        let lines = stream(Env::os(), &path, LogWish { tail_lines: Some(1), ..LogWish::default() }, || false).unwrap();
        write(&path, &LINES);
        assert_eq!(lines.map(Result::unwrap).collect::<Vec<_>>().await, ["one\n"]);
        std::fs::remove_file(path).unwrap();
    }

    #[tokio::test]
    async fn following_ends_after_the_container_and_misses_nothing() {
        let path = log("follow", &LINES[..1]);
        let ended = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
        let flag = ended.clone();
        let wish = LogWish { follow: true, ..LogWish::default() };
        let mut lines =
            Box::pin(stream(Env::os(), &path, wish, move || flag.load(std::sync::atomic::Ordering::SeqCst)).unwrap());
        assert_eq!(lines.next().await.unwrap().unwrap(), "one\n");
        // The log is rotated: what still came into the old file is read before the new one.
        let old = path.with_extension("old");
        std::fs::rename(&path, &old).unwrap();
        write(&old, &[LINES[0], "2026-01-01T00:00:05Z stdout F last of the old"]);
        write(&path, &["2026-01-01T00:00:06Z stdout F first of the new"]);
        assert_eq!(lines.next().await.unwrap().unwrap(), "last of the old\n");
        assert_eq!(lines.next().await.unwrap().unwrap(), "first of the new\n");
        write(&path, &["2026-01-01T00:00:06Z stdout F first of the new", "2026-01-01T00:00:09Z stdout F last"]);
        ended.store(true, std::sync::atomic::Ordering::SeqCst);
        assert_eq!(lines.next().await.unwrap().unwrap(), "last\n");
        assert!(lines.next().await.is_none());
        std::fs::remove_file(path).unwrap();
        std::fs::remove_file(old).unwrap();
    }
}
