//! The WAL's one writer task, which does the group commit.

use std::{io, sync::Arc};

use bytes::Bytes;
use keelstone_env::fault::{self, Point, Sight};
use tokio::sync::mpsc;

use crate::{
    WalError, codec, constants,
    memory::Location,
    segment::{self, Marks, OpenSegment},
    wal::{Done, Flushed, Operation, Queued, Shared},
};

/// Operations taken from the queue for one batch.
const BATCH_OPS_MAX: usize = constants::QUEUE_OPS_MAX;

pub(crate) struct Writer {
    shared: Arc<Shared>,
    /// Absent only while the blocking pool has it, and after a failure.
    current: Option<OpenSegment>,
    /// Sequence and highest entry index of older segments, oldest first.
    closed: Vec<(u64, u64)>,
    /// As of the last operation written; memory may be ahead.
    marks: Marks,
    /// Segments may be left whose entries are all purged.
    has_more_purged: bool,
    /// All removals of segments are durable. Creating a segment syncs the directory, so most removals need no sync of
    /// their own, for which writes would wait.
    are_removals_synced: bool,
    /// The buffer in which batches are encoded, reused for each.
    buffer: Vec<u8>,
}

/// The callers that wait for a batch, in order.
enum Waiter {
    Append { located: Vec<(u64, u64, Location)>, flushed: Flushed },
    Done(Done),
}

/// A batch, encoded.
struct Batch {
    frames: Vec<u8>,
    frames_count: u64,
    index_max: u64,
    purge: bool,
    waiters: Vec<Waiter>,
}

impl Writer {
    pub(crate) fn new(shared: Arc<Shared>, current: OpenSegment, closed: Vec<(u64, u64)>, marks: Marks) -> Self {
        let (current, buffer) = (Some(current), Vec::new());
        Self { shared, current, closed, marks, has_more_purged: true, are_removals_synced: false, buffer }
    }

    /// Starts the writer: on a thread of its own if there are threads, because handing each batch to another
    /// thread and back would cost more than writing it.
    pub(crate) fn start(self, queue: mpsc::Receiver<Queued>) {
        let env = self.shared.env.clone();
        match env.has_threads() {
            #[cfg(not(madsim))]
            true => {
                let pool = env.clone();
                let work = move || tokio::runtime::Handle::current().block_on(self.run(queue));
                env.spawn(async move { pool.offload(work).await });
            }
            _ => drop(env.spawn(self.run(queue))),
        }
    }

    /// Runs blocking work: inline if the writer has its own thread, else on the blocking pool.
    async fn blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        match self.shared.env.has_threads() {
            true => work(),
            false => self.shared.env.offload(work).await,
        }
    }

    /// Runs until all handles are gone or the disk fails.
    async fn run(mut self, mut queue: mpsc::Receiver<Queued>) {
        let mut operations = Vec::new();
        while queue.recv_many(&mut operations, BATCH_OPS_MAX).await > 0 {
            fault::pause(Point::WalBatch).await;
            let Some(current) = self.current.take() else { break };
            let batch = self.encode(&current, operations.drain(..));
            let (waiters, result) = self.commit(current, batch, &queue).await;
            let failed = result.is_err();
            self.answer(waiters, result.map_err(WalError::from));
            if failed {
                break;
            }
        }
        // Calls that were queued after a failure get its error; no caller waits for ever.
        queue.close();
        while let Ok(Queued { operation, .. }) = queue.try_recv() {
            let error = self.shared.durable.borrow().as_ref().err().cloned().unwrap_or(WalError::Closed);
            refuse(operation, &error);
        }
    }

    fn encode(&mut self, current: &OpenSegment, operations: impl Iterator<Item = Queued>) -> Batch {
        let mut frames = FrameWriter::new(current, std::mem::take(&mut self.buffer));
        let mut batch = Batch { frames: Vec::new(), frames_count: 0, index_max: 0, purge: false, waiters: Vec::new() };
        for Queued { committed, operation } in operations {
            if let Some(mark) = committed.filter(|mark| self.marks.committed.as_ref() != Some(mark)) {
                codec::put_committed(frames.payload(), &mark);
                self.marks.committed = Some(mark);
            }
            match operation {
                Operation::Append { entries, flushed, .. } => {
                    let mut located = Vec::with_capacity(entries.len());
                    for (serial, entry) in entries {
                        let location = frames.entry(&entry);
                        batch.index_max = batch.index_max.max(entry.index);
                        located.push((entry.index, serial, location));
                    }
                    batch.waiters.push(Waiter::Append { located, flushed });
                }
                Operation::Vote { vote, done } => {
                    codec::put_vote(frames.payload(), &vote);
                    self.marks.vote = Some(vote);
                    batch.waiters.push(Waiter::Done(done));
                }
                Operation::Truncate { from, done } => {
                    codec::put_truncate(frames.payload(), from);
                    batch.waiters.push(Waiter::Done(done));
                }
                Operation::Purge { through, mark, done } => {
                    codec::put_purge(frames.payload(), through, &mark);
                    self.note_purge(through, mark);
                    batch.purge = true;
                    batch.waiters.push(Waiter::Done(done));
                }
                Operation::Sync { done } => batch.waiters.push(Waiter::Done(done)),
            }
        }
        (batch.frames, batch.frames_count) = frames.finish();
        batch
    }

    fn note_purge(&mut self, through: u64, mark: Bytes) {
        if self.marks.purged.as_ref().is_none_or(|(purged, _)| *purged < through) {
            self.marks.purged = Some((through, mark));
        }
    }

    /// Writes a batch on the blocking pool, and closes the segment if it is full.
    async fn commit(
        &mut self,
        mut current: OpenSegment,
        batch: Batch,
        queue: &mpsc::Receiver<Queued>,
    ) -> (Vec<Waiter>, io::Result<()>) {
        let Batch { mut frames, frames_count, index_max, purge, waiters } = batch;
        self.shared.health.begin_write(self.shared.env.now());
        let result = loop {
            let (shared, marks) = (Arc::clone(&self.shared), self.marks.clone());
            let work = move || {
                let result = current.write(&frames, shared.options.reserve_bytes()).and_then(|()| {
                    current.frames += frames_count;
                    current.index_max = current.index_max.max(index_max);
                    roll(&shared, &mut current, &marks)
                });
                (current, frames, result)
            };
            let (written, tried, result) = self.blocking(work).await;
            (current, frames) = (written, tried);
            let full = matches!(&result, Err(error) if is_full(error));
            if self.shared.health.full(full) {
                match full {
                    true => tracing::error!("the disk of the log is full: writes wait until it has space"),
                    false => tracing::info!("the disk of the log has space again"),
                }
            }
            // The written part of a batch that failed is not counted: it is written again, to the same location.
            if !full || queue.is_closed() {
                break result;
            }
            tokio::time::sleep(constants::FULL_DISK_RETRY_PAUSE).await;
        };
        self.shared.health.end_write(self.shared.env.now());
        self.current = Some(current);
        frames.clear();
        frames.shrink_to(constants::BUFFER_KEPT_BYTES_MAX);
        self.buffer = frames;
        fault::pause(Point::WalWritten).await;
        match result {
            Ok(closed) => {
                debug_assert!(
                    closed.is_none_or(|next| self.closed.last().is_none_or(|last| last.0 < next.0)),
                    "segments are closed in their order"
                );
                self.closed.extend(closed);
                self.are_removals_synced |= closed.is_some();
                if purge || closed.is_some() || std::mem::take(&mut self.has_more_purged) {
                    self.remove_purged().await;
                }
                (waiters, Ok(()))
            }
            Err(error) => (waiters, Err(error)),
        }
    }

    /// Removes the oldest segments as far as all their entries are purged. A failure does no harm: the next
    /// purge retries.
    async fn remove_purged(&mut self) {
        let Some((through, _)) = self.marks.purged else { return };
        let purged = self.closed.iter().take_while(|(_, index_max)| *index_max <= through).count();
        if purged == 0 {
            return;
        }
        let count = purged.min(constants::SEGMENTS_REMOVED_MAX);
        self.has_more_purged = purged > count;
        fault::pause(Point::WalRemove).await;
        let sequences: Vec<u64> = self.closed.iter().take(count).map(|(sequence, _)| *sequence).collect();
        let (shared, is_synced) = (Arc::clone(&self.shared), std::mem::take(&mut self.are_removals_synced));
        let remove = move || segment::remove(&**shared.env.disk(), &shared.options.dir, &sequences, is_synced);
        match self.blocking(remove).await {
            Ok(()) => {
                fault::sight(Sight::SegmentRemoved);
                self.closed.drain(..count);
            }
            Err(error) => {
                tracing::warn!(%error, "purged log segments could not be removed");
                // Segments that are removed already must not be tried again.
                let (disk, dir) = (self.shared.env.disk(), &self.shared.options.dir);
                self.closed.retain(|(sequence, _)| disk.exists(&segment::path(dir, *sequence)));
            }
        }
    }

    /// Tells all waiters of a batch, in order.
    fn answer(&mut self, waiters: Vec<Waiter>, result: Result<(), WalError>) {
        if let Err(error) = &result {
            tracing::error!(%error, "writing the log failed");
            self.shared.publish(Err(error.clone()));
        }
        for waiter in waiters {
            match waiter {
                Waiter::Append { located, flushed } => {
                    if result.is_ok() {
                        self.note_placed(located);
                    }
                    flushed(result.clone());
                }
                Waiter::Done(done) => drop(done.send(result.clone())),
            }
        }
    }

    fn note_placed(&self, located: Vec<(u64, u64, Location)>) {
        let mut memory = self.shared.memory();
        for (index, serial, location) in located {
            // An entry that was truncated meanwhile is not durable in any useful sense.
            if memory.located(index, serial, location, self.shared.options.cache_bytes_max) {
                memory.durable = memory.durable.max(index + 1);
            }
        }
        let durable = memory.durable;
        self.shared.publish(Ok(durable));
    }
}

/// Rotates the segment if it is full; returns the closed one's sequence and highest index. On a full disk the
/// old segment stays in use. The batch is durable already, so a failure is never reported as "no space",
/// after which it would be written again.
fn roll(shared: &Shared, current: &mut OpenSegment, marks: &Marks) -> io::Result<Option<(u64, u64)>> {
    if current.length < shared.options.segment_bytes_max {
        return Ok(None);
    }
    current.close()?;
    let next = match OpenSegment::create(&shared.env, &shared.options.dir, current.sequence + 1, marks) {
        // Once the new segment has its name, recovery takes the old one for closed.
        Err(error) if is_full(&error) && !has_name(shared, current.sequence + 1) => return Ok(None),
        next => next.map_err(|error| io::Error::other(format!("the next segment: {error}")))?,
    };
    let closed = (current.sequence, current.index_max);
    *current = next;
    Ok(Some(closed))
}

fn has_name(shared: &Shared, sequence: u64) -> bool {
    shared.env.disk().exists(&segment::path(&shared.options.dir, sequence))
}

/// Whether the error is ENOSPC: the one write failure that loses nothing durable and may pass.
fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

fn refuse(operation: Operation, error: &WalError) {
    match operation {
        Operation::Append { flushed, .. } => flushed(Err(error.clone())),
        Operation::Vote { done, .. }
        | Operation::Truncate { done, .. }
        | Operation::Purge { done, .. }
        | Operation::Sync { done } => drop(done.send(Err(error.clone()))),
    }
}

/// Cuts records into frames.
struct FrameWriter {
    out: Vec<u8>,
    /// Where the frame that is being filled begins in `out`.
    open: Option<usize>,
    segment_length: u64,
    sequence: u64,
    salt: u64,
    synced: u64,
    first_number: u64,
    count: u64,
}

impl FrameWriter {
    /// Writes into `out`, which is empty.
    fn new(current: &OpenSegment, out: Vec<u8>) -> Self {
        debug_assert!(out.is_empty(), "a batch begins with an empty buffer");
        Self {
            out,
            open: None,
            segment_length: current.length,
            sequence: current.sequence,
            salt: current.salt,
            synced: current.synced,
            first_number: current.frames,
            count: 0,
        }
    }

    /// Where the next record goes.
    fn payload(&mut self) -> &mut Vec<u8> {
        match self.open {
            Some(at) if self.out.len() - at > constants::FRAME_BYTES_MAX => {
                self.close();
                self.open = Some(codec::begin_frame(&mut self.out));
            }
            Some(_) => {}
            None => self.open = Some(codec::begin_frame(&mut self.out)),
        }
        &mut self.out
    }

    fn entry(&mut self, entry: &crate::LogEntry) -> Location {
        let (at, crc) = codec::put_entry(self.payload(), entry);
        Location {
            sequence: self.sequence,
            offset: self.segment_length + at as u64,
            length: u32::try_from(entry.body.len()).expect("bounded by ENTRY_BYTES_MAX"),
            crc,
        }
    }

    fn close(&mut self) {
        if let Some(at) = self.open.take() {
            codec::end_frame(&mut self.out, at, self.salt, self.first_number + self.count, self.synced);
            self.count += 1;
        }
    }

    fn finish(mut self) -> (Vec<u8>, u64) {
        self.close();
        (self.out, self.count)
    }
}
