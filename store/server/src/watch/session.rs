use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use futures::{Stream, StreamExt};
use keelstone_env::fault::{self, Point};
use keelstone_etcd_api::{
    ApiError,
    pb::{self, watch_create_request::FilterType, watch_request::RequestUnion},
};
use keelstone_mvcc::{Hold, WatchSpec};
use tokio::sync::{mpsc, oneshot};

use super::{
    access::{WatchAccess, reason},
    queue::{Queue, Queued, Room},
    task::{Control, Report, WatchTask},
    tasks::{Counted, Tasks},
};
use crate::{
    auth::Credentials,
    constants::{WATCH_RESPONSES_QUEUED_MAX, WATCHES_PER_STREAM_MAX},
    member::Member,
    members::quorum::leader_lost,
};

/// The id in a response about a watch that was refused, or about all watches of a stream.
const NO_WATCH_ID: i64 = -1;

/// Serves one watch stream: answers to `requests`, until the reader drops them. The stream ends with an error
/// at shutdown, when this member's state was found to be damaged and, with `require_leader`, when the cluster has no
/// leader for a while.
pub(crate) fn start<R>(
    member: Arc<Member>,
    tasks: Tasks,
    requests: R,
    credentials: Credentials,
    require_leader: bool,
) -> impl Stream<Item = Result<pb::WatchResponse, ApiError>> + Send + 'static
where
    R: Stream<Item = pb::WatchRequest> + Send + Unpin + 'static,
{
    let (out, mut responses) = Queue::new(&member.watched_ahead);
    let (end, mut ended) = oneshot::channel();
    let (reports, received) = mpsc::channel(WATCH_RESPONSES_QUEUED_MAX);
    let session = Session {
        credentials,
        tasks: tasks.clone(),
        member,
        out,
        reports,
        watches: BTreeMap::new(),
        next_id: 0,
        round: None,
    };
    tasks.spawn(session.run(requests, received, require_leader, end));
    async_stream::stream! {
        while let Some(Queued { response, room }) = responses.recv().await {
            yield Ok(response);
            drop(room);
        }
        // The session has ended and what it said before has been read.
        if let Ok(error) = ended.try_recv() {
            yield Err(error);
        }
    }
}

/// The state of one stream.
struct Session {
    credentials: Credentials,
    tasks: Tasks,
    member: Arc<Member>,
    out: Queue,
    reports: mpsc::Sender<Report>,
    watches: BTreeMap<i64, Control>,
    next_id: i64,
    /// The progress request being answered.
    round: Option<ProgressRound>,
}

/// A progress request waits for every watch of the stream.
struct ProgressRound {
    waiting: BTreeSet<i64>,
    /// Stops the watches at the revision of the response. A round without it only waits until a slow watch has caught
    /// up, and is followed by another round.
    hold: Option<Hold>,
    /// As in etcd, there is no response while a watch's start is in the future.
    all_started: bool,
}

impl Session {
    async fn run<R>(
        mut self,
        requests: R,
        received: mpsc::Receiver<Report>,
        require_leader: bool,
        end: oneshot::Sender<ApiError>,
    ) where
        R: Stream<Item = pb::WatchRequest> + Send + Unpin,
    {
        let _counted = Counted::new(&self.member, |metrics| &metrics.watch_streams);
        let (member, out) = (Arc::clone(&self.member), self.out.clone());
        let error = tokio::select! {
            biased;
            () = member.stopping.cancelled() => Some(ApiError::Stopped),
            () = member.damaged() => Some(ApiError::Corrupt),
            () = leader_lost(&member), if require_leader => Some(ApiError::NoLeader),
            () = out.closed() => None,
            () = self.serve(requests, received) => None,
        };
        self.watches.values().for_each(|control| control.cancel.cancel());
        if let Some(error) = error {
            // A reader that is gone does not care. The queue closes when the last watch has gone.
            let _ = end.send(error);
        }
    }

    async fn serve<R>(&mut self, mut requests: R, mut received: mpsc::Receiver<Report>)
    where
        R: Stream<Item = pb::WatchRequest> + Send + Unpin,
    {
        let mut more_requests = true;
        let mut auth_changes = self.member.mvcc.auth_changes();
        loop {
            // A progress response applies to every watch that the client knows, so none may be created during a hold.
            let may_read = more_requests && self.round.as_ref().is_none_or(|round| round.hold.is_none());
            tokio::select! {
                biased;
                Some(report) = received.recv() => self.take(report).await,
                Ok(()) = auth_changes.changed() => {
                    self.watches.values().for_each(|control| control.auth_changed.notify_one());
                }
                request = requests.next(), if may_read => match request.map(|request| request.request_union) {
                    // A client may close its side and go on reading.
                    None => more_requests = false,
                    Some(None) => {}
                    Some(Some(RequestUnion::CreateRequest(create))) => self.create(create).await,
                    Some(Some(RequestUnion::CancelRequest(cancel))) => self.cancel(cancel.watch_id).await,
                    Some(Some(RequestUnion::ProgressRequest(_))) => self.ask_progress(),
                },
            }
        }
    }

    async fn create(&mut self, request: pb::WatchCreateRequest) {
        fault::pause(Point::WatchCreate).await;
        let revision = self.member.mvcc.revision();
        let key = if request.key.is_empty() { Bytes::from_static(&[0]) } else { request.key.clone() };
        let to_the_end = request.range_end == Bytes::from_static(&[0]);
        let refusal = if !request.range_end.is_empty() && !to_the_end && key >= request.range_end {
            Some("mvcc: watcher range is empty".to_owned())
        } else if request.start_revision < 0 {
            Some(ApiError::Compacted.text().to_owned())
        } else if request.watch_id != 0 && self.watches.contains_key(&request.watch_id) {
            Some("mvcc: duplicate watch ID provided on the WatchStream".to_owned())
        } else if self.watches.len() >= WATCHES_PER_STREAM_MAX {
            Some(ApiError::TooManyRequests.text().to_owned())
        } else {
            None
        };
        let caller = self.member.caller(&self.credentials);
        let access =
            caller.and_then(|caller| WatchAccess::new(&self.member, caller, key.clone(), request.range_end.clone()));
        let (access, refusal) = match (access, refusal) {
            (Err(error), _) => (None, Some(reason(error))),
            (Ok(access), refusal) => (Some(access), refusal),
        };
        if let Some(cancel_reason) = refusal {
            let refused = self.response(revision, NO_WATCH_ID);
            self.send(pb::WatchResponse { created: true, canceled: true, cancel_reason, ..refused }).await;
            return;
        }
        let Some(access) = access else { return };
        let id = if request.watch_id == 0 { self.free_id() } else { request.watch_id };
        // Said before the watch can say anything.
        self.send(pb::WatchResponse { created: true, ..self.response(revision, id) }).await;
        self.begin(id, key, revision, access, &request);
    }

    fn begin(&mut self, id: i64, key: Bytes, revision: i64, access: WatchAccess, request: &pb::WatchCreateRequest) {
        let start_revision = if request.start_revision == 0 { revision + 1 } else { request.start_revision };
        let filters = |kind: FilterType| request.filters.contains(&i32::from(kind));
        let watcher = self.member.mvcc.watch(WatchSpec {
            key,
            range_end: request.range_end.clone(),
            start_revision,
            prev_kv: request.prev_kv,
            no_put: filters(FilterType::Noput),
            no_delete: filters(FilterType::Nodelete),
        });
        let control = Control::new(watcher.id());
        self.watches.insert(id, control.clone());
        let task = WatchTask {
            member: Arc::clone(&self.member),
            id,
            watcher,
            access,
            fragment: request.fragment,
            control,
            start_revision: request.start_revision,
            out: self.out.clone(),
            reports: self.reports.clone(),
        };
        let interval = request.progress_notify.then_some(self.member.limits.watch_progress_interval);
        self.tasks.spawn(task.run(interval));
    }

    /// The lowest id from the last one on that no client has taken.
    fn free_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        let id = self.next_id;
        self.next_id += 1;
        id
    }

    async fn cancel(&mut self, id: i64) {
        let Some(control) = self.watches.remove(&id) else { return };
        control.cancel.cancel();
        let response = self.response(self.member.mvcc.revision(), id);
        self.send(pb::WatchResponse { canceled: true, ..response }).await;
        self.leave_round(id).await;
    }

    async fn take(&mut self, report: Report) {
        match report {
            Report::Ended { id } => {
                self.watches.remove(&id);
                self.leave_round(id).await;
            }
            Report::Progress { id, has_started } => {
                if let Some(round) = &mut self.round {
                    round.all_started &= has_started;
                }
                self.leave_round(id).await;
            }
        }
    }

    /// Starts a round for one response to the whole stream. Requests that arrive while a slow watch is catching up share
    /// one response.
    fn ask_progress(&mut self) {
        if self.round.is_some() || self.watches.is_empty() {
            return;
        }
        let hold = self.member.mvcc.hold(self.watches.values().map(|control| control.watcher));
        self.round = Some(ProgressRound { waiting: self.watches.keys().copied().collect(), hold, all_started: true });
        self.watches.values().for_each(|control| control.progress.notify_one());
    }

    async fn leave_round(&mut self, id: i64) {
        let Some(round) = &mut self.round else { return };
        round.waiting.remove(&id);
        let Some(round) = self.round.take_if(|round| round.waiting.is_empty()) else { return };
        match round.hold {
            None => self.ask_progress(),
            Some(hold) if round.all_started && !self.watches.is_empty() => {
                self.send(self.response(hold.revision(), NO_WATCH_ID)).await;
            }
            Some(_) => {}
        }
    }

    fn response(&self, revision: i64, watch_id: i64) -> pb::WatchResponse {
        pb::WatchResponse { header: Some(self.member.header(revision)), watch_id, ..Default::default() }
    }

    async fn send(&self, response: pb::WatchResponse) {
        // A reader that is gone ends the session elsewhere.
        self.out.send(response, Room::default()).await;
    }
}
