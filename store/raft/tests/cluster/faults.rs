//! Faults in and under one member: pauses at fault points, a slow or full disk, rows that cannot be read, members that
//! cannot be reached.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    future::Future,
    io,
    path::{Path, PathBuf},
    pin::Pin,
    rc::Rc,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll, ready},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use keelstone_engine::{Batch, Column, Direction, Engine, EngineError, Page, RangeRequest, Snapshot};
use keelstone_env::{
    BoxedIo, DiskFile, FileHooks, Listener, Net,
    fault::{self, FaultPoints, Point, Sight},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::Sleep,
};

#[derive(Clone, Default)]
pub struct Faults(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    pauses: BTreeMap<Point, Duration>,
    reached: BTreeSet<Point>,
    sync_delay: Duration,
    synced_folders: Vec<PathBuf>,
    damaged: BTreeSet<Bytes>,
    state_is_full: bool,
    unreachable_ports: BTreeMap<u16, io::ErrorKind>,
    is_frozen: bool,
    round_trip: Duration,
}

impl Faults {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// For all that runs on this thread from now on.
    pub fn install(&self) {
        std::mem::forget(fault::install(Rc::new(self.clone())));
    }

    pub fn pause_at(&self, point: Point, pause: Duration) {
        let mut state = self.state();
        state.pauses.insert(point, pause);
        state.reached.remove(&point);
    }

    /// Whether a pause has begun since it was asked for.
    pub fn has_paused_at(&self, point: Point) -> bool {
        self.state().reached.contains(&point)
    }

    /// Makes each sync of a file take longer.
    pub fn slow_disk(&self, sync_delay: Duration) {
        self.state().sync_delay = sync_delay;
    }

    /// Delays all answers to this member's calls.
    pub fn slow_links(&self, round_trip: Duration) {
        self.state().round_trip = round_trip;
    }

    /// The folders that were synced, in order.
    pub fn synced_folders(&self) -> Vec<PathBuf> {
        self.state().synced_folders.clone()
    }

    /// The state's disk has no space, until it has some again; the log's does.
    pub fn fill_state(&self, full: bool) {
        self.state().state_is_full = full;
    }

    /// Nothing that this member says arrives at these ports any more.
    pub fn cut_off(&self, ports: impl IntoIterator<Item = u16>) {
        self.state().unreachable_ports.extend(ports.into_iter().map(|port| (port, io::ErrorKind::ConnectionReset)));
    }

    /// For this member alone, nothing listens at `port` any more.
    pub fn refuse(&self, port: u16) {
        self.state().unreachable_ports.insert(port, io::ErrorKind::ConnectionRefused);
    }

    fn reaches(&self, port: u16) -> io::Result<()> {
        self.state().unreachable_ports.get(&port).map_or(Ok(()), |error| Err((*error).into()))
    }

    /// Blocks the calling thread until [`Self::thaw`].
    #[allow(clippy::disallowed_methods, reason = "a frozen process runs none of its tasks")]
    pub fn freeze_thread(&self) {
        self.state().is_frozen = true;
        while self.is_frozen() {
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    pub fn is_frozen(&self) -> bool {
        self.state().is_frozen
    }

    pub fn thaw(&self) {
        self.state().is_frozen = false;
    }

    /// From now on the row of `engine` that has `value` in it is damaged.
    pub fn damage(&self, engine: &dyn Engine, value: &str) {
        let (column, direction) = (Column::Revisions, Direction::Ascending);
        let request = RangeRequest { column, start: Bytes::new(), end: None, direction, limit: usize::MAX };
        let page = engine.range(&request).unwrap();
        let has_value = |row: &Bytes| row.windows(value.len()).any(|part| part == value.as_bytes());
        let (key, _) = page.pairs.into_iter().find(|(_, row)| has_value(row)).expect("there is such a row");
        self.state().damaged.insert(key);
    }

    fn check<'a>(&self, column: Column, mut keys: impl Iterator<Item = &'a [u8]>) -> Result<(), EngineError> {
        let state = self.state();
        match column == Column::Revisions && keys.any(|key| state.damaged.contains(key)) {
            true => Err(EngineError::Corrupt("the checksum of a block is wrong".into())),
            false => Ok(()),
        }
    }

    fn check_page(&self, column: Column, page: Page) -> Result<Page, EngineError> {
        self.check(column, page.pairs.iter().map(|(key, _)| &key[..]))?;
        Ok(page)
    }
}

impl FaultPoints for Faults {
    fn pause(&self, point: Point) -> Duration {
        let mut state = self.state();
        let Some(pause) = state.pauses.get(&point).copied() else { return Duration::ZERO };
        state.reached.insert(point);
        pause
    }

    fn rare(&self, _: Point) -> bool {
        false
    }

    fn sight(&self, _: Sight) {}
}

/// A disk that may be slow.
impl FileHooks for Faults {
    fn before_sync_dir(&self, dir: &Path) {
        self.state().synced_folders.push(dir.to_owned());
    }

    #[allow(clippy::disallowed_methods, reason = "a disk blocks who writes to it")]
    fn sync(&self, file: &mut dyn DiskFile) -> io::Result<()> {
        let delay = self.state().sync_delay;
        std::thread::sleep(delay);
        file.sync()
    }
}

/// An engine that may have damaged rows.
pub struct FaultyEngine {
    pub engine: Arc<dyn Engine>,
    pub faults: Faults,
}

impl Engine for FaultyEngine {
    #[allow(clippy::disallowed_methods, reason = "a full disk blocks who writes to it")]
    fn write(&self, batch: Batch) -> Result<(), EngineError> {
        while self.waits_for_space() {
            tokio::task::block_in_place(|| std::thread::sleep(Duration::from_millis(10)));
        }
        self.engine.write(batch)
    }

    fn waits_for_space(&self) -> bool {
        self.faults.state().state_is_full
    }

    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.faults.check(column, [key].into_iter())?;
        self.engine.get(column, key)
    }

    fn range(&self, request: &RangeRequest) -> Result<Page, EngineError> {
        self.faults.check_page(request.column, self.engine.range(request)?)
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, EngineError> {
        Ok(Arc::new(FaultySnapshot { snapshot: self.engine.snapshot()?, faults: self.faults.clone() }))
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.engine.flush()
    }

    fn durable_meta(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.engine.durable_meta(key)
    }

    fn reclaim(&self) -> Result<(), EngineError> {
        self.engine.reclaim()
    }

    fn size_bytes(&self) -> Result<(u64, u64), EngineError> {
        self.engine.size_bytes()
    }
}

/// A network whose links may be cut in one direction.
pub struct FaultyNet {
    pub net: Arc<dyn Net>,
    pub faults: Faults,
}

#[async_trait]
impl Net for FaultyNet {
    async fn connect(&self, host: &str, port: u16) -> io::Result<BoxedIo> {
        self.faults.reaches(port)?;
        let io = self.net.connect(host, port).await?;
        Ok(Box::new(FaultyIo { io, port, faults: self.faults.clone(), delayed: VecDeque::new() }))
    }

    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.net.bind(address).await
    }
}

struct FaultyIo {
    io: BoxedIo,
    port: u16,
    faults: Faults,
    delayed: VecDeque<(Pin<Box<Sleep>>, Bytes)>,
}

impl AsyncRead for FaultyIo {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.faults.reaches(self.port)?;
        let round_trip = self.faults.state().round_trip;
        if round_trip.is_zero() {
            return Pin::new(&mut self.io).poll_read(cx, buffer);
        }
        let mut space = [0; 4_096];
        let mut read = ReadBuf::new(&mut space);
        while Pin::new(&mut self.io).poll_read(cx, &mut read)?.is_ready() {
            if read.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            self.delayed.push_back((Box::pin(tokio::time::sleep(round_trip)), read.filled().to_vec().into()));
            read.clear();
        }
        let Some((due, bytes)) = self.delayed.front_mut() else { return Poll::Pending };
        ready!(due.as_mut().poll(cx));
        buffer.put_slice(&bytes.split_to(bytes.len().min(buffer.remaining())));
        self.delayed.retain(|(_, bytes)| !bytes.is_empty());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for FaultyIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.faults.reaches(self.port)?;
        Pin::new(&mut self.io).poll_write(cx, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

struct FaultySnapshot {
    snapshot: Arc<dyn Snapshot>,
    faults: Faults,
}

impl Snapshot for FaultySnapshot {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.faults.check(column, [key].into_iter())?;
        self.snapshot.get(column, key)
    }

    fn range(&self, request: &RangeRequest) -> Result<Page, EngineError> {
        self.faults.check_page(request.column, self.snapshot.range(request)?)
    }
}
