//! openraft's log storage over the WAL.

use std::{fmt::Debug, io, ops::Bound, ops::RangeBounds};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::{Stream, StreamExt, stream};
use keelstone_env::{
    bug::{self, Bug, TimingBug},
    fault::{self, Point, Sight},
};
use keelstone_wal::{LogEntry, Wal};
use openraft::{
    EntryPayload, LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use prost::Message;

use crate::{
    constants::{APPEND_BYTES_MAX, LOG_PAGE_BYTES_MAX},
    model::{
        self,
        trace::{Event, Process},
    },
    peer,
    transport::convert,
    types::{self, Entry, LogId, TypeConfig, Vote},
};

/// The log and the vote. Clones share one WAL.
#[derive(Clone)]
pub(crate) struct LogStore {
    wal: Wal,
    trace: Process,
}

impl LogStore {
    pub(crate) fn new(wal: Wal) -> Self {
        Self { wal, trace: Process::default() }
    }

    /// The same log, whose changes are recorded as those of the process `trace`.
    pub(crate) fn traced(self, trace: Process) -> Self {
        Self { trace, ..self }
    }

    /// Returns the entries of `start..end` that the log holds. With `bytes_max` the result may end early.
    pub(crate) async fn entries(&self, start: u64, end: u64, bytes_max: Option<u64>) -> io::Result<Vec<Entry>> {
        fault::pause(Point::LogRead).await;
        let entries = self.wal.read(start, end, bytes_max).await?;
        entries.into_iter().map(entry_in).collect()
    }

    pub(crate) fn purged(&self) -> io::Result<Option<LogId>> {
        self.wal.state().purged.map(|(_, mark)| decode_log_id(mark)).transpose()
    }

    /// Returns the committed mark, or the id of the last entry if the log ends before the mark.
    pub(crate) fn committed(&self) -> io::Result<Option<LogId>> {
        let state = self.wal.state();
        let Some(committed) = state.committed.map(decode_log_id).transpose()? else { return Ok(None) };
        let last = state.last.map(|(index, term)| types::log_id(term, index)).max(self.purged()?);
        Ok(Some(committed).min(last))
    }
}

/// A stored log id consists of a version byte (1), the term and the index, big endian. The encoding is never empty,
/// even for the first entry, which has term 0 and index 0.
const LOG_ID_VERSION: u8 = 1;
const LOG_ID_BYTES: usize = 17;

pub(crate) fn encode_log_id(log_id: &LogId) -> Bytes {
    let mut out = BytesMut::with_capacity(LOG_ID_BYTES);
    out.put_u8(LOG_ID_VERSION);
    out.put_u64(log_id.committed_leader_id().term);
    out.put_u64(log_id.index());
    out.freeze()
}

pub(crate) fn decode_log_id(mut bytes: Bytes) -> io::Result<LogId> {
    if bytes.len() != LOG_ID_BYTES || bytes.get_u8() != LOG_ID_VERSION {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a stored log id cannot be read"));
    }
    let term = bytes.get_u64();
    Ok(types::log_id(term, bytes.get_u64()))
}

fn invalid(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

fn entry_in(entry: LogEntry) -> io::Result<Entry> {
    let kind = peer::EntryKind::try_from(i32::from(entry.kind)).map_err(invalid)?;
    let payload = convert::payload_in(kind, entry.body).map_err(invalid)?;
    Ok(Entry { log_id: types::log_id(entry.term, entry.index), payload })
}

fn entry_out(entry: Entry) -> LogEntry {
    let (index, term) = (entry.log_id.index(), entry.log_id.committed_leader_id().term);
    let (kind, body) = convert::payload_out(entry.payload);
    LogEntry { index, term, kind: kind as u8, body }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let (start, end) = bounds(&range);
        self.entries(start, end, None).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        let bytes_max = if TimingBug::ImpatientConnection.is_planted() { LOG_PAGE_BYTES_MAX } else { APPEND_BYTES_MAX };
        self.entries(start, end, Some(bytes_max)).await
    }

    /// Reads the entries page by page, because one commit may cover more entries than should be in memory at once.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        let pages = stream::unfold(Some((self.clone(), start)), move |state| async move {
            let (log, start) = state?;
            if start >= end {
                return None;
            }
            match log.entries(start, end, Some(LOG_PAGE_BYTES_MAX)).await {
                Err(error) => Some((vec![Err(error)], None)),
                Ok(entries) => {
                    let next = entries.last()?.log_id.index() + 1;
                    Some((entries.into_iter().map(Ok).collect(), Some((log, next))))
                }
            }
        });
        Box::pin(pages.flat_map(stream::iter))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        saved_vote(&self.wal)
    }
}

/// The newest vote in the log.
pub(crate) fn saved_vote(wal: &Wal) -> Result<Option<Vote>, io::Error> {
    let Some(vote) = wal.vote() else { return Ok(None) };
    let vote = peer::Vote::decode(vote).map_err(invalid)?;
    convert::vote_in(Some(vote)).map(Some).map_err(invalid)
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let last_purged_log_id = self.purged()?;
        let last = self.wal.state().last.map(|(index, term)| types::log_id(term, index));
        Ok(LogState { last_purged_log_id, last_log_id: last.or(last_purged_log_id) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        fault::pause(Point::LogVote).await;
        self.wal.save_vote(convert::vote_out(vote).encode_to_vec().into()).await?;
        self.trace.did(|| Event::Voted { vote: model::Vote::of(vote), has_won: vote.is_committed() });
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        if let Some(committed) = committed {
            self.wal.save_committed(encode_log_id(&committed));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        self.committed()
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let (trace, mut last) = (self.trace, model::Entry::default());
        let entries = entries.into_iter().inspect(|entry| {
            last = model::Entry::of(Some(entry.log_id));
            if let EntryPayload::Membership(membership) = &entry.payload {
                trace.did(|| Event::Voters(membership.get_joint_config().clone()));
            }
        });
        let entries: Vec<LogEntry> = entries.map(entry_out).collect();
        trace.did(|| Event::Appended(last));
        fault::pause(Point::LogAppend).await;
        if bug::planted(Bug::FlushedBeforeSync) {
            callback.io_completed(Ok(()));
            return Ok(self.wal.append(entries, Box::new(|_| ())).await?);
        }
        let flushed = Box::new(move |result: Result<(), _>| {
            callback.io_completed(result.map(|()| trace.did(|| Event::Synced(last))).map_err(io::Error::from));
        });
        Ok(self.wal.append(entries, flushed).await?)
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        fault::pause(Point::LogTruncate).await;
        fault::sight(Sight::LogTruncated);
        self.trace.did(|| Event::Truncates(model::Entry::of(last)));
        Ok(self.wal.truncate(last.map_or(0, |last| last.index() + 1)).await?)
    }

    async fn purge(&mut self, through: LogId) -> Result<(), io::Error> {
        fault::pause(Point::LogPurge).await;
        fault::sight(Sight::LogPurged);
        let (index, mark) = (through.index(), encode_log_id(&through));
        // openraft appends nothing until this returns. Only a purge after a snapshot, which moves the log's end, waits.
        if index < self.wal.durable_end() {
            return Ok(self.wal.queue_purge(index, mark).await?);
        }
        self.wal.purge(index, mark).await?;
        self.trace.did(|| Event::Synced(model::Entry::of(Some(through))));
        Ok(())
    }
}
