use std::sync::Arc;

use keelstone_etcd_api::pb;
use keelstone_mvcc::constants::WATCH_BATCH_BYTES_MAX;
use prost::Message;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::constants::{WATCH_QUEUED_BYTES_MAX, WATCH_RESPONSES_QUEUED_MAX};

/// The way into a stream's queue of responses, which is bounded in number and in bytes of events. The watches of the
/// stream share it. A stream always has room for one response; what it reads ahead of its client also needs room that
/// all streams share, so that stalled streams cannot fill the memory together and hold up no other stream.
#[derive(Clone)]
pub(super) struct Queue {
    responses: mpsc::Sender<Queued>,
    room: Arc<Semaphore>,
    /// A place for one response.
    next: Arc<Semaphore>,
    /// Bytes, of all streams.
    ahead: Arc<Semaphore>,
}

/// A response in the queue.
pub(super) struct Queued {
    pub response: pb::WatchResponse,
    /// Given back when the next response is asked for.
    pub room: Room,
}

/// Room for events that are being read, or are in the queue. What is no event needs none.
#[derive(Default)]
pub(super) struct Room {
    of_stream: Option<OwnedSemaphorePermit>,
    /// The place of the next response, or room that all share.
    next_or_ahead: Option<OwnedSemaphorePermit>,
}

impl Queue {
    /// `ahead` has the bytes that all streams share.
    pub fn new(ahead: &Arc<Semaphore>) -> (Self, mpsc::Receiver<Queued>) {
        let (responses, received) = mpsc::channel(WATCH_RESPONSES_QUEUED_MAX);
        let (room, next) = (Arc::new(Semaphore::new(WATCH_QUEUED_BYTES_MAX)), Arc::new(Semaphore::new(1)));
        (Self { responses, room, next, ahead: Arc::clone(ahead) }, received)
    }

    /// Waits for room for a batch of events, which is taken before they are read: what waits for a client that does
    /// not read lies in the store.
    pub async fn room(&self) -> Room {
        let batch = u32::try_from(WATCH_BATCH_BYTES_MAX).unwrap_or(u32::MAX);
        // An error would say that a semaphore was closed, which nobody does.
        let of_stream = Arc::clone(&self.room).acquire_many_owned(batch).await.ok();
        let next_or_ahead = tokio::select! {
            biased;
            next = Arc::clone(&self.next).acquire_owned() => next.ok(),
            ahead = Arc::clone(&self.ahead).acquire_many_owned(batch) => ahead.ok(),
        };
        Room { of_stream, next_or_ahead }
    }

    /// Waits for a place. False if the reader is gone.
    pub async fn send(&self, response: pb::WatchResponse, room: Room) -> bool {
        self.responses.send(Queued { response, room }).await.is_ok()
    }

    /// Resolves once the reader is gone.
    pub async fn closed(&self) {
        self.responses.closed().await;
    }
}

impl Room {
    /// Gives back what `response` does not need. The events of one revision stay together, so that it may need more
    /// than there is: waiting for that could be for ever.
    pub fn cut(self, response: &pb::WatchResponse) -> Self {
        let bytes = response.encoded_len();
        let cut = |room: Option<OwnedSemaphorePermit>| room.and_then(|mut all| all.split(bytes.min(all.num_permits())));
        Self { of_stream: cut(self.of_stream), next_or_ahead: cut(self.next_or_ahead) }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use keelstone_etcd_api::mvccpb;

    use super::*;
    use crate::constants::WATCHED_AHEAD_BYTES_MAX;

    fn response(bytes: usize) -> pb::WatchResponse {
        let kv = mvccpb::KeyValue { value: vec![0; bytes].into(), ..Default::default() };
        let event = mvccpb::Event { kv: Some(kv), ..Default::default() };
        pb::WatchResponse { events: vec![event], ..Default::default() }
    }

    /// Puts responses of `bytes` bytes each into a queue that nobody reads; returns how many there was room for.
    fn fill(queue: &Queue, bytes: usize) -> usize {
        let add = || {
            let (room, response) = (queue.room().now_or_never()?, response(bytes));
            let room = room.cut(&response);
            queue.send(response, room).now_or_never().filter(|sent| *sent)
        };
        std::iter::from_fn(add).take(10 * WATCH_RESPONSES_QUEUED_MAX).count()
    }

    #[test]
    fn a_queue_is_bounded_in_number_and_in_bytes() {
        let (queue, mut received) = Queue::new(&Arc::new(Semaphore::new(WATCHED_AHEAD_BYTES_MAX)));
        assert_eq!(fill(&queue, 10), WATCH_RESPONSES_QUEUED_MAX);
        while received.try_recv().is_ok() {}
        // The last batch is let in while there is room for a whole one.
        let quarter = WATCH_BATCH_BYTES_MAX / 4;
        let (few, all) = (WATCH_QUEUED_BYTES_MAX - WATCH_BATCH_BYTES_MAX, WATCH_QUEUED_BYTES_MAX);
        let queued = fill(&queue, quarter) * quarter;
        assert!((few..=all).contains(&queued), "{queued}");
        assert!(queue.room().now_or_never().is_none());
        while received.try_recv().is_ok() {}
        assert_eq!(fill(&queue, 3 * WATCH_BATCH_BYTES_MAX), 2, "larger than a batch: each counts as one");
    }

    #[test]
    fn streams_that_stall_together_leave_the_others_their_next_response() {
        let batch = WATCH_BATCH_BYTES_MAX;
        let ahead = Arc::new(Semaphore::new(batch));
        let (stalled, mut unread) = Queue::new(&ahead);
        assert_eq!(fill(&stalled, batch), 2, "its next one, and one ahead");
        assert_eq!(ahead.available_permits(), 0);
        let (other, mut received) = Queue::new(&ahead);
        for _ in 0..100 {
            assert_eq!(fill(&other, 10), 1, "one at a time");
            assert!(received.try_recv().is_ok());
        }
        while unread.try_recv().is_ok() {}
        assert_eq!(ahead.available_permits(), batch);
        assert_eq!(fill(&other, batch), 2, "the other one reads ahead now");
    }
}
