use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use keelstone_env::{
    bug::{self, Bug},
    fault::{self, Point},
};
use keelstone_etcd_api::{ApiError, mvccpb, pb};
use keelstone_mvcc::{MvccError, WatchBatch, Watcher, WatcherId};
use tokio::{
    sync::{Notify, mpsc},
    time::{Instant, Interval, MissedTickBehavior, interval_at},
};
use tokio_util::sync::CancellationToken;

use super::{
    access::{WatchAccess, reason},
    fragment::split,
    queue::{Queue, Room},
    tasks::Counted,
};
use crate::{constants::WATCH_FRAGMENT_BYTES, member::Member};

/// A message from a watch to its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Report {
    /// Every event that the watch may read is in the stream's queue. `has_started` is false while this member has not
    /// reached the watch's start.
    Progress { id: i64, has_started: bool },
    /// The watch is over; its last response is in the queue.
    Ended { id: i64 },
}

/// How a session steers a watch.
#[derive(Clone)]
pub(super) struct Control {
    pub watcher: WatcherId,
    /// Asks for one [`Report::Progress`].
    pub progress: Arc<Notify>,
    pub cancel: CancellationToken,
    /// Says that users or roles have changed.
    pub auth_changed: Arc<Notify>,
}

impl Control {
    pub fn new(watcher: WatcherId) -> Self {
        Self { watcher, progress: Arc::default(), cancel: CancellationToken::new(), auth_changed: Arc::default() }
    }
}

/// One watch of a stream.
pub(super) struct WatchTask {
    pub member: Arc<Member>,
    pub id: i64,
    pub watcher: Watcher,
    pub start_revision: i64,
    pub access: WatchAccess,
    pub fragment: bool,
    pub control: Control,
    pub out: Queue,
    pub reports: mpsc::Sender<Report>,
}

impl WatchTask {
    /// Passes on what happens until the watch is cancelled or ends. With `progress_interval`, an idle watch
    /// says after each interval how far it is.
    pub async fn run(mut self, progress_interval: Option<Duration>) {
        let cancelled = self.control.cancel.clone();
        let _counted = Counted::new(&self.member, |metrics| &metrics.watchers);
        // Wherever it waits, be it for a client that does not read, a cancelled watch is gone at once.
        let ended = tokio::select! {
            biased;
            () = cancelled.cancelled() => false,
            () = self.pass_on(progress_interval) => true,
        };
        if ended {
            // A session that is gone does not care.
            let _ = self.reports.send(Report::Ended { id: self.id }).await;
        }
    }

    async fn pass_on(&mut self, progress_interval: Option<Duration>) {
        let mut ticks = progress_interval.map(ticks);
        let control = self.control.clone();
        let (mut session_asked, mut tick_asked, mut busy) = (false, false, false);
        let since = bug::planted(Bug::SilentWatch).then(|| self.member.status().term);
        loop {
            let batch = tokio::select! {
                biased;
                () = control.progress.notified() => {
                    session_asked = true;
                    self.watcher.request_progress();
                    continue;
                }
                () = control.auth_changed.notified() => {
                    if !self.still_allowed().await {
                        return;
                    }
                    continue;
                }
                () = next_tick(&mut ticks) => {
                    if !std::mem::take(&mut busy) {
                        tick_asked = true;
                        self.watcher.request_progress();
                    }
                    continue;
                }
                batch = self.next() => batch,
            };
            if since.is_some_and(|term| self.member.status().term > term) {
                std::future::pending::<()>().await;
            }
            match batch {
                Ok(Some((WatchBatch::Events { revision, events }, room))) => {
                    busy = true;
                    fault::pause(Point::WatchBatch).await;
                    if !self.still_allowed().await || !self.send_events(revision, events, room).await {
                        return;
                    }
                }
                Ok(Some((WatchBatch::Progress { revision }, _))) => {
                    fault::pause(Point::WatchProgress).await;
                    // A client resumes after the last revision that it was told. On a member that lags, an earlier one
                    // than the start would take it back, and it would get events twice.
                    let has_started = revision + 1 >= self.start_revision;
                    if std::mem::take(&mut tick_asked) && has_started && !self.send(self.response(revision)).await {
                        return;
                    }
                    if std::mem::take(&mut session_asked) {
                        let report = Report::Progress { id: self.id, has_started };
                        if self.reports.send(report).await.is_err() {
                            return;
                        }
                    }
                }
                Ok(Some((WatchBatch::Compacted { compact_revision }, _))) => {
                    let mut last = self.response(self.member.mvcc.revision());
                    (last.canceled, last.compact_revision) = (true, compact_revision);
                    last.cancel_reason = compacted_reason();
                    self.send(last).await;
                    return;
                }
                Ok(None) => return,
                Err(error) => {
                    tracing::error!(watch = self.id, %error, "canceling a watch: its changes cannot be read");
                    let mut last = self.response(self.member.mvcc.revision());
                    (last.canceled, last.cancel_reason) = (true, error.to_string());
                    self.send(last).await;
                    return;
                }
            }
        }
    }

    /// The next batch, with the room that it needs in the stream's queue. Cancel safe.
    async fn next(&mut self) -> Result<Option<(WatchBatch, Room)>, MvccError> {
        while self.watcher.ready().await {
            let room = self.out.room().await;
            if let Some(batch) = self.watcher.read().await? {
                return Ok(Some((batch, room)));
            }
        }
        Ok(None)
    }

    /// Ends the watch of a client that may no longer read what it watches.
    async fn still_allowed(&mut self) -> bool {
        let Err(error) = self.access.check() else { return true };
        let mut last = self.response(self.member.mvcc.revision());
        (last.canceled, last.cancel_reason) = (true, reason(error));
        self.send(last).await;
        false
    }

    async fn send_events(&self, revision: i64, events: Vec<mvccpb::Event>, room: Room) -> bool {
        let count = u64::try_from(events.len()).unwrap_or(u64::MAX);
        let whole = pb::WatchResponse { events, ..self.response(revision) };
        let mut room = room.cut(&whole);
        let parts = match self.fragment {
            true => split(whole, WATCH_FRAGMENT_BYTES),
            false if bug::planted(Bug::SplitRevision) => in_two(whole),
            false => vec![whole],
        };
        let mut parts = parts.into_iter().peekable();
        while let Some(part) = parts.next() {
            // The last part has the room of all.
            let room = if parts.peek().is_none() { std::mem::take(&mut room) } else { Room::default() };
            if !self.out.send(part, room).await {
                return false;
            }
        }
        self.member.metrics.watch_events_sent.fetch_add(count, Relaxed);
        true
    }

    fn response(&self, revision: i64) -> pb::WatchResponse {
        pb::WatchResponse { header: Some(self.member.header(revision)), watch_id: self.id, ..Default::default() }
    }

    async fn send(&self, response: pb::WatchResponse) -> bool {
        self.out.send(response, Room::default()).await
    }
}

/// The state machine's text, without the prefix of a failed call.
fn compacted_reason() -> String {
    ApiError::Compacted.text().trim_start_matches(keelstone_etcd_api::PREFIX).to_owned()
}

/// The last event in an answer of its own: what [`Bug::SplitRevision`] does.
fn in_two(mut whole: pb::WatchResponse) -> Vec<pb::WatchResponse> {
    let last = whole.events.split_off(whole.events.len().saturating_sub(1));
    let rest = pb::WatchResponse { events: last, ..whole.clone() };
    [whole, rest].into_iter().filter(|part| !part.events.is_empty()).collect()
}

fn ticks(every: Duration) -> Interval {
    let mut ticks = interval_at(Instant::now() + every, every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

async fn next_tick(ticks: &mut Option<Interval>) {
    match ticks {
        Some(ticks) => drop(ticks.tick().await),
        None => std::future::pending().await,
    }
}
