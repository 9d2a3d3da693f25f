//! The service that the other members call.

use std::{
    path::PathBuf,
    sync::{PoisonError, atomic::Ordering},
    time::Duration,
};

use futures::{StreamExt, stream::BoxStream};
use keelstone_env::{
    Env,
    fault::{self, Point},
};
use keelstone_mvcc::Command;
use openraft::raft::{TransferLeaderError, TransferLeaderRequest, VoteRequest};
use prost::Message;
use tonic::{Request, Response, Status, Streaming};

use crate::{
    RaftError, RaftNode,
    constants::{MESSAGE_BYTES_MAX, SNAPSHOT_CHUNK_TIME_MAX},
    leader::leadership::{LeaderCheck, Witness},
    log::gate,
    members::{membership, start_checks::leave_reused_term, succession},
    model::{self, trace::Event},
    pace::micros_out,
    peer::{
        self,
        answer::Result as Outcome,
        call::Method,
        peer_server::{Peer, PeerServer},
        snapshot_request::Part,
    },
    state::{
        snapshot::{SnapshotHandle, Spool, Spooled},
        state_check,
        state_machine::applied_in,
        transfer::snapshot_parts,
    },
    transport::{
        convert::{self, Invalid},
        peers::{CLUSTER_HEADER, MEMBER_HEADER},
    },
    types::{Snapshot, SnapshotMeta, TypeConfig, Vote},
};

/// The service for the listener that members reach: add it to a tonic server.
pub type PeerService = PeerServer<PeerHandler>;

/// Answers the other members.
#[derive(Clone)]
pub struct PeerHandler {
    node: RaftNode,
}

pub(crate) fn service(node: RaftNode) -> PeerService {
    PeerServer::new(PeerHandler::new(node))
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

impl From<Invalid> for Status {
    fn from(error: Invalid) -> Self {
        Status::invalid_argument(error.to_string())
    }
}

fn unavailable(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

fn refuse(error: RaftError) -> Status {
    match error {
        RaftError::NoLeader => Status::failed_precondition("not the leader"),
        other => unavailable(other),
    }
}

impl PeerHandler {
    pub(crate) fn new(node: RaftNode) -> Self {
        Self { node }
    }

    /// Refuses what is meant for another cluster or another member.
    pub(crate) fn check_address(&self, cluster: Option<u64>, member: Option<u64>) -> Result<(), Status> {
        let config = &self.node.core().config;
        if cluster != Some(config.cluster_id) {
            self.node.core().foreign_caller.store(cluster.unwrap_or(0), Ordering::Relaxed);
            return Err(Status::failed_precondition("cluster ID mismatch"));
        }
        if member != Some(config.id) {
            return Err(Status::failed_precondition("member ID mismatch"));
        }
        Ok(())
    }

    /// [`Self::check_address`] for the headers of a gRPC call.
    fn check<T>(&self, request: Request<T>) -> Result<T, Status> {
        let header =
            |name| request.metadata().get(name).and_then(|value| value.to_str().ok()).and_then(|v| v.parse().ok());
        self.check_address(header(CLUSTER_HEADER), header(MEMBER_HEADER))?;
        Ok(request.into_inner())
    }

    /// Refuses a Raft message while this member must not vote or take entries.
    fn check_part(&self) -> Result<(), Status> {
        if !self.node.core().takes_part.load(Ordering::Acquire) {
            return Err(Status::unavailable("this member does not take part"));
        }
        Ok(())
    }

    fn taking_part<T>(&self, request: Request<T>) -> Result<T, Status> {
        let request = self.check(request)?;
        self.check_part().map(|()| request)
    }

    /// Reads a request for a vote, and refuses a candidate that lacks entries which this member may have acknowledged.
    fn candidate(&self, request: Request<peer::VoteRequest>) -> Result<VoteRequest<TypeConfig>, Status> {
        let request = convert::vote_request_in(self.taking_part(request)?)?;
        let core = self.node.core();
        let floor = *core.vote_floor.lock().unwrap_or_else(PoisonError::into_inner);
        if core.owner().catching_up && request.last_log_id < floor {
            return Err(Status::unavailable("another member has more of the log"));
        }
        Ok(request)
    }

    /// Answers a call that came over a framed connection.
    pub(crate) async fn answer(&self, method: Method) -> Result<Outcome, Status> {
        Ok(match method {
            Method::Append(request) => Outcome::Append(self.append_entries(request).await?),
            Method::Forward(request) => Outcome::Forward(self.write(request).await?),
            Method::ReadIndex(request) => Outcome::ReadIndex(self.confirm(request).await?),
            Method::CurrentVote(peer::CurrentVoteRequest {}) => Outcome::CurrentVote(self.own_vote()?),
            Method::Lease(request) => Outcome::Lease(self.keep_lease(request).await?),
        })
    }

    /// Notes a sign of life of the leader with `vote`, unless its term is over.
    pub(crate) fn note_leader(&self, vote: &peer::Vote) {
        let core = self.node.core();
        if vote.term < core.term() {
            return;
        }
        if let Some(gap) = core.peers.contacts.note_leader(vote.node, vote.term) {
            core.peers.pacer.note_gap(gap);
        }
    }

    async fn append_entries(&self, request: peer::AppendRequest) -> Result<peer::AppendResponse, Status> {
        self.check_part()?;
        let (core, told) = (self.node.core(), request.delays);
        let (request, arrived) = (convert::append_in(request)?, core.env.now());
        self.note_leader(&convert::vote_out(&request.vote));
        if let Some(delays) = told {
            core.peers.pacer.note_told(delays.into());
        }
        leave_reused_term(core, &request.vote).await;
        let response = core.raft.append_entries(request).await.map_err(unavailable)?;
        let mut response = convert::append_result_out(&response);
        if told.is_some() {
            core.note_sync();
            response.delays = Some(core.peers.pacer.to_answer().into());
            response.election_timeout_us = micros_out(core.timing().election_timeout());
            response.held_us = micros_out(core.env.now() - arrived);
        }
        Ok(response)
    }

    async fn write(&self, request: peer::ForwardRequest) -> Result<peer::ForwardResponse, Status> {
        // A command in the log must be readable on every member, or none of them could go on.
        if request.commands.iter().any(|command| Command::decode(command.clone()).is_err()) {
            return Err(Status::invalid_argument("a command cannot be read"));
        }
        let _unanswered = self.node.core().forwarded.subscribe();
        let outcomes = gate::write(self.node.core(), request.commands).await;
        let outcomes = outcomes.into_iter().map(crate::log::outcome::Outcome::into_wire).collect();
        let applied_end = *self.node.core().progress.applied.borrow();
        Ok(peer::ForwardResponse { outcomes, applied_end })
    }

    async fn confirm(&self, request: peer::ReadIndexRequest) -> Result<peer::ReadIndexResponse, Status> {
        let peer::ReadIndexRequest { member, vote } = request;
        let core = self.node.core();
        // With three members, the asking member's vote completes the quorum. With more, or if it follows another
        // leader, all waiting readers share a round.
        if let Ok(vote) = convert::vote_in(vote) {
            match core.check_leadership(vec![Witness { member, vote }]).await.map_err(refuse)? {
                LeaderCheck::LedUpTo(index) => return Ok(peer::ReadIndexResponse { index }),
                LeaderCheck::NotLeading => return Err(refuse(RaftError::NoLeader)),
                LeaderCheck::Unknown => {}
            }
        }
        let deadline = core.env.now() + core.timing().election_timeout();
        let index = self.node.reads().index(true, deadline).await.map_err(refuse)?;
        Ok(peer::ReadIndexResponse { index })
    }

    fn own_vote(&self) -> Result<peer::CurrentVoteResponse, Status> {
        self.check_part()?;
        let vote = self.node.core().witness().ok_or_else(|| unavailable("this member never voted"))?;
        Ok(peer::CurrentVoteResponse { vote: Some(vote) })
    }

    async fn keep_lease(&self, request: peer::LeaseRequest) -> Result<peer::LeaseResponse, Status> {
        let deadline = self.node.core().env.now() + self.node.core().timing().election_timeout();
        let lease = self.node.lease_here(request.id, request.renew, deadline).await.map_err(refuse)?;
        Ok(match lease {
            None => peer::LeaseResponse::default(),
            Some((remaining, granted_s)) => {
                peer::LeaseResponse { found: true, remaining_s: seconds(remaining), granted_s }
            }
        })
    }
}

/// Takes a whole snapshot into a file.
pub(crate) async fn receive(
    env: &Env,
    dir: PathBuf,
    parts: &mut Streaming<peer::SnapshotRequest>,
) -> Result<Spooled, Status> {
    let disk = env.clone();
    let mut spool = env.offload(move || Spool::create(&disk, &dir)).await.map_err(unavailable)?;
    loop {
        match next_part(parts).await? {
            Some(Part::Chunk(chunk)) => {
                fault::pause(Point::SnapshotReceive).await;
                let pushed = env.offload(move || {
                    let mut spool = spool;
                    spool.push(&chunk).map(|()| spool)
                });
                spool = pushed.await.map_err(unavailable)?;
            }
            Some(Part::End(chunks)) if chunks == spool.chunks() => return Ok(spool.finish()),
            Some(Part::Head(_)) => return Err(Status::invalid_argument("a second head")),
            Some(Part::End(_)) | None => return Err(Status::data_loss("the snapshot is incomplete")),
        }
    }
}

/// The head that every snapshot begins with.
pub(crate) async fn receive_head(
    parts: &mut Streaming<peer::SnapshotRequest>,
) -> Result<(peer::SnapshotHead, SnapshotMeta), Status> {
    let Some(Part::Head(head)) = next_part(parts).await? else {
        return Err(Status::invalid_argument("the head is missing"));
    };
    let last_membership = convert::stored_membership_in(head.membership.clone().unwrap_or_default())?;
    let last_log_id = head.last_log_id.map(convert::log_id_in);
    if last_log_id.is_none() {
        return Err(Status::invalid_argument("the snapshot is of an empty log"));
    }
    Ok((head, SnapshotMeta { last_log_id, last_membership }))
}

async fn next_part(parts: &mut Streaming<peer::SnapshotRequest>) -> Result<Option<Part>, Status> {
    let next = tokio::time::timeout(SNAPSHOT_CHUNK_TIME_MAX, parts.message()).await;
    let next = next.map_err(|_| Status::deadline_exceeded("the next chunk did not come in time"))?;
    Ok(next?.and_then(|request| request.part))
}

#[tonic::async_trait]
impl Peer for PeerHandler {
    async fn vote(&self, request: Request<peer::VoteRequest>) -> Result<Response<peer::VoteResponse>, Status> {
        let (core, is_transfer) = (self.node.core(), request.get_ref().leadership_transfer);
        let request = self.candidate(request)?;
        let (vote, log) = (model::Vote::of(&request.vote), model::Entry::of(request.last_log_id));
        let response = if is_transfer || !core.has_leader() {
            core.vote_despite_lease(request).await.map_err(unavailable)?
        } else {
            core.raft.vote(request).await.map_err(unavailable)?
        };
        if response.vote_granted {
            core.trace.did(|| Event::Granted { vote, log });
        }
        Ok(Response::new(convert::vote_response_out(&response)))
    }

    async fn pre_vote(&self, request: Request<peer::VoteRequest>) -> Result<Response<peer::VoteResponse>, Status> {
        let request = self.candidate(request)?;
        let response = self.node.core().answer_pre_vote(&request).await.map_err(unavailable)?;
        Ok(Response::new(convert::vote_response_out(&response)))
    }

    async fn append(&self, request: Request<peer::AppendRequest>) -> Result<Response<peer::AppendResponse>, Status> {
        self.append_entries(self.check(request)?).await.map(Response::new)
    }

    type AppendStreamStream = BoxStream<'static, Result<peer::AppendResponse, Status>>;

    async fn append_stream(
        &self,
        request: Request<Streaming<peer::AppendRequest>>,
    ) -> Result<Response<Self::AppendStreamStream>, Status> {
        // A message that cannot be read ends the stream, as a broken connection does.
        let requests = self.taking_part(request)?.map_while_valid();
        let handler = self.clone();
        let requests = requests.inspect(move |request| handler.note_leader(&convert::vote_out(&request.vote)));
        let answers = self.node.core().raft.stream_append(requests);
        let answers = answers.map(|answer| match answer {
            Ok(result) => Ok(convert::append_result_out(&result)),
            Err(fatal) => Err(unavailable(fatal)),
        });
        Ok(Response::new(answers.boxed()))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<peer::SnapshotRequest>>,
    ) -> Result<Response<peer::SnapshotResponse>, Status> {
        let mut parts = self.taking_part(request)?;
        let (head, meta) = receive_head(&mut parts).await?;
        let vote = convert::vote_in(head.vote)?;
        let spooled = receive(&self.node.core().env, self.node.core().config.incoming_dir(), &mut parts);
        let received = self.node.receiving().unless_superseded(spooled).await;
        let (spooled, _turn) = received.ok_or_else(|| Status::aborted("another snapshot has begun"))?;
        let snapshot = Snapshot { meta, snapshot: SnapshotHandle::Spooled(spooled?) };
        let response = self.node.core().raft.install_full_snapshot(vote, snapshot).await.map_err(unavailable)?;
        Ok(Response::new(peer::SnapshotResponse { vote: Some(convert::vote_out(&response.vote)) }))
    }

    async fn transfer_leader(
        &self,
        request: Request<peer::TransferRequest>,
    ) -> Result<Response<peer::TransferResponse>, Status> {
        let request = self.taking_part(request)?;
        let from = convert::vote_in(request.from_leader)?;
        let transfer = TransferLeaderRequest::new(from, request.to_node, request.last_log_id.map(convert::log_id_in));
        let response = self.node.core().raft.handle_transfer_leader(transfer).await.map_err(unavailable)?;
        Ok(Response::new(match response {
            Ok(()) => peer::TransferResponse { accepted: true, vote: None, flushed: None },
            Err(TransferLeaderError::VoteChanged { actual, .. }) => {
                peer::TransferResponse { accepted: false, vote: Some(convert::vote_out(&actual)), flushed: None }
            }
            Err(TransferLeaderError::LogNotFlushed { actual, .. }) => peer::TransferResponse {
                accepted: false,
                vote: None,
                flushed: actual.as_ref().map(convert::log_id_out),
            },
        }))
    }

    async fn forward(&self, request: Request<peer::ForwardRequest>) -> Result<Response<peer::ForwardResponse>, Status> {
        self.write(self.check(request)?).await.map(Response::new)
    }

    async fn read_index(
        &self,
        request: Request<peer::ReadIndexRequest>,
    ) -> Result<Response<peer::ReadIndexResponse>, Status> {
        self.confirm(self.check(request)?).await.map(Response::new)
    }

    async fn current_vote(
        &self,
        request: Request<peer::CurrentVoteRequest>,
    ) -> Result<Response<peer::CurrentVoteResponse>, Status> {
        self.check(request)?;
        self.own_vote().map(Response::new)
    }

    async fn describe(
        &self,
        request: Request<peer::DescribeRequest>,
    ) -> Result<Response<peer::DescribeResponse>, Status> {
        let (request, core) = (request.into_inner(), self.node.core());
        if let Some(caller) = &request.caller {
            // The answer says whether this member has stopped.
            let _ = succession::meet(core, caller).await;
        }
        if request.confirmed {
            self.node.read_index().await.map_err(unavailable)?;
        }
        let report = if request.with_report { core.report() } else { Vec::new() };
        let round_trip = if request.with_round_trip { core.quorum_round_trip().await } else { None };
        Ok(Response::new(peer::DescribeResponse {
            report: report.into(),
            quorum_round_trip_us: round_trip.map(micros_out),
            ..core.description().map_err(unavailable)?
        }))
    }

    async fn change_members(
        &self,
        request: Request<peer::ChangeMembersRequest>,
    ) -> Result<Response<peer::ChangeMembersResponse>, Status> {
        let change = membership::change_in(self.check(request)?);
        let change = change.ok_or_else(|| Status::invalid_argument("the change is missing"))?;
        let core = self.node.core();
        let changed = core.change_members_here(&change, core.deadline()).await;
        membership::changed_out(changed).map(Response::new)
    }

    async fn state_hashes(
        &self,
        request: Request<peer::StateHashesRequest>,
    ) -> Result<Response<peer::StateHashesResponse>, Status> {
        let indexes = self.check(request)?.indexes;
        Ok(Response::new(state_check::answer(self.node.core(), &indexes)))
    }

    type FetchStateStream = BoxStream<'static, Result<peer::SnapshotRequest, Status>>;

    async fn fetch_state(
        &self,
        request: Request<peer::FetchStateRequest>,
    ) -> Result<Response<Self::FetchStateStream>, Status> {
        let index = self.check(request)?.index;
        let core = self.node.core();
        if state_check::is_in_doubt(&core.mvcc, core.config.id) {
            return Err(Status::unavailable("this member's own state is in doubt"));
        }
        core.wait_applied(index + 1, core.deadline()).await.map_err(refuse)?;
        let pinned = core.mvcc.pin().map_err(unavailable)?;
        let (last_log_id, last_membership) = applied_in(pinned.applied()).map_err(unavailable)?;
        let meta = SnapshotMeta { last_log_id, last_membership };
        let snapshot = Snapshot { meta, snapshot: SnapshotHandle::Pinned(Box::new(pinned)) };
        // Nobody's vote: this state is not a leader's word but applied entries.
        let parts = snapshot_parts(core.env.clone(), Vote::new(0, core.config.id), snapshot);
        Ok(Response::new(parts.map(Ok).boxed()))
    }

    async fn probe(&self, request: Request<peer::ProbeRequest>) -> Result<Response<peer::ProbeResponse>, Status> {
        let member = self.taking_part(request)?.member;
        self.node.core().probe(member).await.map(Response::new).ok_or_else(|| Status::not_found("no such member"))
    }

    async fn lease(&self, request: Request<peer::LeaseRequest>) -> Result<Response<peer::LeaseResponse>, Status> {
        self.keep_lease(self.check(request)?).await.map(Response::new)
    }
}

/// Whole seconds.
pub(crate) fn seconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_secs()).unwrap_or(i64::MAX)
}

/// Readable append requests of a stream, up to the first that is not.
trait MapWhileValid {
    fn map_while_valid(self) -> BoxStream<'static, openraft::raft::AppendEntriesRequest<TypeConfig>>;
}

impl MapWhileValid for Streaming<peer::AppendRequest> {
    fn map_while_valid(self) -> BoxStream<'static, openraft::raft::AppendEntriesRequest<TypeConfig>> {
        futures::stream::unfold(self, |mut stream| async move {
            let request = stream.message().await.ok()??;
            match convert::append_in(request) {
                Ok(request) => Some((request, stream)),
                Err(error) => {
                    tracing::warn!(%error, "a member sent an append request that cannot be read");
                    None
                }
            }
        })
        .boxed()
    }
}
