//! Snapshots on their way to followers, and what of the log those need afterwards.
//!
//! A follower that has installed a snapshot goes on from the log. With much data and many writes the log would be
//! purged beyond the snapshot before that, and the next snapshot would follow, without end:
//!
//! ```text
//! sent: the state at 100     written meanwhile: 101 .. 90000     kept in any case: 80001 .. 90000
//! ```
//!
//! So what comes after a snapshot stays until its receiver has that too, or a bound is reached.

use std::{
    collections::BTreeMap,
    future::Future,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use futures::{Stream, StreamExt};
use keelstone_env::{
    Env,
    fault::{self, Point},
};
use tokio::{sync::watch, time::Instant};
use tonic::{Response, Status};

use crate::{
    constants::{SNAPSHOT_CHUNK_TIME_MAX, SNAPSHOT_SETTLE_TIME},
    peer::{self, snapshot_request::Part},
    state::snapshot::SnapshotHandle,
    transport::{
        client::Client,
        convert,
        network::{Error, within},
    },
    types::{Snapshot, Vote},
};

/// The snapshots that this member sends.
#[derive(Clone)]
pub(crate) struct Transfers {
    env: Env,
    /// By receiver.
    sent: Arc<Mutex<BTreeMap<u64, Sent>>>,
}

#[derive(Clone, Copy)]
struct Sent {
    /// The last entry that the snapshot covers.
    index: u64,
    /// Absent while it is on its way.
    ended: Option<Instant>,
}

impl Transfers {
    pub(crate) fn new(env: Env) -> Self {
        Self { env, sent: Arc::default() }
    }

    fn sent(&self) -> MutexGuard<'_, BTreeMap<u64, Sent>> {
        self.sent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes a snapshot, which is on its way until the guard is dropped.
    pub(crate) fn begin(&self, receiver: u64, index: u64) -> Transfer {
        self.sent().insert(receiver, Sent { index, ended: None });
        Transfer { transfers: self.clone(), receiver }
    }

    /// The last entry of the snapshot that `receiver` is sent, or was sent a moment ago: it may have been too busy with
    /// it to be heard of, or to have been asked for more.
    pub(crate) fn index(&self, receiver: u64) -> Option<u64> {
        let mut sent = self.sent();
        sent.retain(|_, sent| sent.ended.is_none_or(|ended| ended.elapsed() < SNAPSHOT_SETTLE_TIME));
        sent.get(&receiver).map(|sent| sent.index)
    }
}

/// A snapshot on its way.
pub(crate) struct Transfer {
    transfers: Transfers,
    receiver: u64,
}

impl Drop for Transfer {
    fn drop(&mut self) {
        let now = self.transfers.env.now();
        if let Some(sent) = self.transfers.sent().get_mut(&self.receiver) {
            sent.ended = Some(now);
        }
    }
}

/// Lets a member receive and install one snapshot at a time.
#[derive(Default)]
pub(crate) struct Receiving {
    turn: tokio::sync::Mutex<()>,
    begun: watch::Sender<()>,
}

impl Receiving {
    /// Awaits `receive` in its turn, which lasts until the guard is dropped. `None` if another snapshot begins meanwhile: the
    /// sender of this one has then given up or was replaced, and a dead one's silence would hold the other up for long.
    pub(crate) async fn unless_superseded<T>(
        &self,
        receive: impl Future<Output = T>,
    ) -> Option<(T, tokio::sync::MutexGuard<'_, ()>)> {
        self.begun.send_replace(());
        let mut begun = self.begun.subscribe();
        let in_turn = async {
            let turn = self.turn.lock().await;
            (receive.await, turn)
        };
        tokio::select! {
            biased;
            _ = begun.changed() => None,
            received = in_turn => Some(received),
        }
    }
}

/// The last entry that may be purged. `wanted` is, unless the slowest of the followers that catch up through the log has
/// only come to `slowest`; nobody keeps what is not after `bound`.
pub(crate) fn purge_end(wanted: u64, slowest: Option<u64>, bound: u64) -> u64 {
    slowest.map_or(wanted, |slowest| wanted.min(slowest.max(bound)))
}

/// Sends a snapshot, however long that takes, as long as it moves on.
pub(crate) async fn send(
    mut client: Client,
    parts: impl Stream<Item = peer::SnapshotRequest> + Send + 'static,
) -> Result<peer::SnapshotResponse, Error> {
    let (sender, sent) = watch::channel(0);
    let mut sender = Some(sender);
    let parts = parts.inspect(move |message| match message.part {
        Some(Part::End(_)) => sender = None,
        _ => sender.iter().for_each(|sender| sender.send_modify(|parts| *parts += 1)),
    });
    while_moving(sent, client.snapshot(parts)).await
}

/// Waits for the answer to a call that sends `sent` parts; that ends with the last one.
async fn while_moving<T>(
    mut sent: watch::Receiver<u32>,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Error> {
    let mut call = pin!(call);
    loop {
        tokio::select! {
            biased;
            answer = within(SNAPSHOT_CHUNK_TIME_MAX, &mut call) => return answer,
            moved = sent.changed() => if moved.is_err() { break },
        }
    }
    // The receiver installs the snapshot now and is silent meanwhile. Another one could not be installed
    // before that is over either, so the long time-out costs nothing.
    let parts = *sent.borrow();
    within(SNAPSHOT_CHUNK_TIME_MAX * parts, call).await
}

/// The messages of one snapshot: head, chunks, end. It ends without the end message if the view cannot be
/// read, which the receiver takes as a failure.
pub(crate) fn snapshot_parts(
    env: Env,
    vote: Vote,
    snapshot: Snapshot,
) -> impl Stream<Item = peer::SnapshotRequest> + Send {
    async_stream::stream! {
        yield message(Part::Head(peer::SnapshotHead {
            vote: Some(convert::vote_out(&vote)),
            last_log_id: snapshot.meta.last_log_id.as_ref().map(convert::log_id_out),
            membership: Some(convert::stored_membership_out(&snapshot.meta.last_membership)),
        }));
        let SnapshotHandle::Pinned(mut pinned) = snapshot.snapshot else { return };
        let mut sent = 0;
        loop {
            fault::pause(Point::SnapshotChunk).await;
            let (view, chunk) = env.offload(move || { let chunk = pinned.next_chunk(); (pinned, chunk) }).await;
            pinned = view;
            match chunk {
                Ok(Some(chunk)) => yield message(Part::Chunk(chunk)),
                Ok(None) => break,
                Err(error) => {
                    tracing::error!(%error, "the state could not be read for a snapshot");
                    return;
                }
            }
            sent += 1;
        }
        yield message(Part::End(sent));
    }
}

fn message(part: Part) -> peer::SnapshotRequest {
    peer::SnapshotRequest { part: Some(part) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_kept_for_the_slowest_as_far_as_the_bound_goes() {
        assert_eq!(purge_end(900, None, 0), 900);
        assert_eq!(purge_end(900, Some(100), 0), 100);
        assert_eq!(purge_end(900, Some(950), 0), 900, "it needs less than is kept in any case");
        assert_eq!(purge_end(900, Some(100), 100), 100);
        assert_eq!(purge_end(900, Some(100), 101), 101, "then it gets another snapshot");
        assert_eq!(purge_end(900, Some(100), 1_000), 900);
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_is_known_for_a_moment_after_its_end() {
        let transfers = Transfers::new(Env::os());
        let transfer = transfers.begin(2, 100);
        tokio::time::advance(SNAPSHOT_SETTLE_TIME * 100).await;
        assert_eq!((transfers.index(2), transfers.index(3)), (Some(100), None));
        drop(transfer);
        assert_eq!(transfers.index(2), Some(100));
        tokio::time::advance(SNAPSHOT_SETTLE_TIME).await;
        assert_eq!(transfers.index(2), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_that_stands_still_gives_way_to_the_next() {
        let receiving = Receiving::default();
        let stalled = receiving.unless_superseded(std::future::pending::<()>());
        let (stalled, next) = tokio::join!(biased; stalled, receiving.unless_superseded(async { 2 }));
        assert!(stalled.is_none() && matches!(next, Some((2, _))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_may_last_as_long_as_it_moves_on() {
        const PARTS: u32 = 500;
        let began = Instant::now();
        let (sender, sent) = watch::channel(0);
        let stalls = async {
            for _ in 0..PARTS {
                tokio::time::sleep(SNAPSHOT_CHUNK_TIME_MAX / 2).await;
                sender.send_modify(|parts| *parts += 1);
            }
            std::future::pending::<Result<Response<()>, Status>>().await
        };
        assert!(while_moving(sent, stalls).await.is_err());
        let moved = SNAPSHOT_CHUNK_TIME_MAX / 2 * PARTS;
        assert!((moved..moved + SNAPSHOT_CHUNK_TIME_MAX * 2).contains(&began.elapsed()), "{:?}", began.elapsed());

        let (sender, sent) = watch::channel(PARTS);
        drop(sender);
        let installs = async {
            tokio::time::sleep(SNAPSHOT_CHUNK_TIME_MAX * (PARTS - 1)).await;
            Ok(Response::new(()))
        };
        assert!(while_moving(sent, installs).await.is_ok(), "much data takes its time");
    }
}
