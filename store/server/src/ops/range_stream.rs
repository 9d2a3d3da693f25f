use std::sync::Arc;

use futures::Stream;
use keelstone_env::fault::{self, Point};
use keelstone_etcd_api::{ApiError, pb};
use keelstone_mvcc::{RangeChunks, check};
use keelstone_raft::RaftError;
use prost::Message;

use crate::{
    auth::Credentials,
    constants::{STREAM_CHUNK_BYTES_MIN, STREAM_ROOM_PAUSE},
    listeners::admission::Admitted,
    member::Member,
};

/// Why a range is not streamed.
#[derive(Debug, thiserror::Error)]
pub enum StreamRefused {
    /// In etcd's words.
    #[error("RangeStream does not support {0}")]
    Unimplemented(&'static str),
    #[error(transparent)]
    Raft(#[from] RaftError),
}

impl From<ApiError> for StreamRefused {
    fn from(error: ApiError) -> Self {
        Self::Raft(error.into())
    }
}

/// A range that is being streamed.
struct Reading {
    member: Arc<Member>,
    chunks: RangeChunks,
    /// Room for the chunk that is on its way.
    permit: Admitted,
    chunk_bytes: usize,
}

impl Member {
    /// A range in chunks of up to about a request's largest size, from one moment; linearizable unless `serializable`.
    /// The last chunk has header, count and `more`.
    ///
    /// # Errors
    /// `Unimplemented` for an order other than the keys' and for filters by revision.
    pub async fn range_stream(
        self: Arc<Self>,
        request: pb::RangeRequest,
        credentials: &Credentials,
    ) -> Result<impl Stream<Item = Result<pb::RangeResponse, ApiError>> + Send + use<>, StreamRefused> {
        check::range(&request)?;
        if !RangeChunks::is_in_key_order(&request) {
            return Err(StreamRefused::Unimplemented("custom sort orders"));
        }
        if !RangeChunks::is_supported(&request) {
            return Err(StreamRefused::Unimplemented("revision filters"));
        }
        let permit = self.admit(request.encoded_len())?;
        if !request.serializable {
            self.read_index().await?;
        }
        fault::pause(Point::RangeRead).await;
        let (mvcc, caller) = (Arc::clone(self.state()?), self.caller(credentials)?);
        let chunks = self.env.offload(move || mvcc.range_chunks_for(request, caller.as_ref())).await?;
        let chunk_bytes = STREAM_CHUNK_BYTES_MIN.min(self.limits.request_bytes_max);
        let reading = Reading { member: self, chunks, permit, chunk_bytes };
        Ok(futures::stream::try_unfold(reading, Reading::next))
    }
}

impl Reading {
    async fn next(mut self) -> Result<Option<(pb::RangeResponse, Self)>, ApiError> {
        self.member.state()?;
        self.take_room().await?;
        let (mut chunks, bytes_max) = (self.chunks, self.chunk_bytes);
        let (chunk, chunks) = self.member.env.offload(move || (chunks.next_chunk(bytes_max), chunks)).await;
        self.chunks = chunks;
        let Some(mut chunk) = chunk? else { return Ok(None) };
        if chunk.header.is_some() {
            self.member.fill_header(&mut chunk.header);
        }
        // A single key may be larger than was asked for. It is in memory now: the next reader waits for its room.
        let _ = self.permit.hold(chunk.encoded_len());
        self.chunk_bytes = (2 * bytes_max).min(self.member.limits.request_bytes_max);
        Ok(Some((chunk, self)))
    }

    /// Waits for room for the next chunk: others give theirs back as they are read.
    async fn take_room(&mut self) -> Result<(), ApiError> {
        let began = self.member.env.now();
        while let Err(error) = self.permit.hold(self.chunk_bytes) {
            // A waiting stream holds no room; a hold of zero bytes cannot really be refused.
            let _ = self.permit.hold(0);
            if began.elapsed() > self.member.limits.request_time_max {
                return Err(error);
            }
            tokio::time::sleep(STREAM_ROOM_PAUSE).await;
        }
        Ok(())
    }
}
