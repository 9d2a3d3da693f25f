//! openraft's network: the client side of AppendEntries, votes and snapshots.

use std::{future::Future, io, sync::Arc, time::Duration};

use futures::{Stream, StreamExt, TryStreamExt, future::BoxFuture, stream::BoxStream};
use keelstone_env::{
    Env,
    bug::{self, Bug, TimingBug},
    fault::{self, Point},
};
use keelstone_mvcc::Mvcc;
use openraft::{
    OptionalSend,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, RaftNetworkFactory, RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use tokio::sync::watch;
use tonic::{Response, Status};

use crate::{
    MemberInfo, RaftStatus, Timing,
    constants::{APPENDS_IN_FLIGHT_MAX, ELECTION_ROUND_MAX, REPEATED_LATE, STREAM_ERROR_PAUSE},
    peer,
    state::{
        snapshot::SnapshotHandle,
        state_check,
        transfer::{self, Transfers},
    },
    transport::{
        client::Client,
        convert::{self, Invalid},
        peers::Peers,
    },
    types::{Snapshot, TypeConfig, Vote},
};

pub(crate) type Error = RPCError<TypeConfig>;

/// Makes the clients that openraft asks for.
pub(crate) struct Network {
    pub env: Env,
    /// This member.
    pub id: u64,
    pub mvcc: Arc<Mvcc>,
    pub peers: Peers,
    pub transfers: Transfers,
    pub status: watch::Receiver<RaftStatus>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: u64, member: &MemberInfo) -> Link {
        Link {
            env: self.env.clone(),
            id: self.id,
            mvcc: Arc::clone(&self.mvcc),
            target,
            transfers: self.transfers.clone(),
            peers: self.peers.clone(),
            status: self.status.clone(),
            first_address: member.peer_address.clone(),
        }
    }
}

/// openraft's client for one member.
pub(crate) struct Link {
    pub env: Env,
    id: u64,
    mvcc: Arc<Mvcc>,
    pub target: u64,
    transfers: Transfers,
    pub peers: Peers,
    pub status: watch::Receiver<RaftStatus>,
    /// Until the status has the member.
    first_address: String,
}

/// All failures are "unreachable", which makes openraft back off before it retries.
pub(crate) fn unreachable(error: impl std::fmt::Display) -> Error {
    RPCError::Unreachable(Unreachable::new(&io::Error::other(error.to_string())))
}

fn refused(status: &Status) -> Error {
    unreachable(format!("{:?}: {}", status.code(), status.message()))
}

impl Link {
    /// openraft keeps a link for a leader's whole term, also when the member gets another address.
    fn address(&self) -> String {
        self.status
            .borrow()
            .members
            .get(&self.target)
            .map_or(&self.first_address, |member| &member.peer_address)
            .clone()
    }

    fn client(&self) -> Result<Client, Error> {
        self.peers.client(self.target, &self.address()).map_err(unreachable)
    }

    /// Makes an idempotent call. The simulation now and then duplicates it and delivers the copy late, as a
    /// network may.
    pub(crate) async fn call<M, T, F>(
        &self,
        limit: Duration,
        message: M,
        call: impl Fn(Client, M) -> F,
    ) -> Result<T, Error>
    where
        M: Clone,
        F: Future<Output = Result<Response<T>, Status>> + Send + 'static,
    {
        let client = self.client()?;
        if fault::rare(Point::PeerRepeat) {
            let again = call(client.clone(), message.clone());
            self.env.spawn(async move {
                tokio::time::sleep(REPEATED_LATE).await;
                // Nobody waits for the answer.
                drop(again.await);
            });
        }
        within(limit, call(client, message)).await
    }
}

/// Awaits a call with a time-out.
pub(crate) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Error> {
    match tokio::time::timeout(limit, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(refused(&status)),
        Err(_) => Err(unreachable("no answer in time")),
    }
}

pub(crate) type Appended = Result<AppendResult<TypeConfig>, Error>;

impl RaftNetworkV2<TypeConfig> for Link {
    type SnapshotData = SnapshotHandle;

    async fn append_entries(&mut self, request: AppendEntriesRequest<TypeConfig>, _option: RPCOption) -> Appended {
        let call = |mut client: Client, message| async move { client.append(message).await };
        let answer = self.call(self.peers.pacer.timing().request_max, convert::append_out(request), call).await?;
        convert::append_result_in(answer).map_err(unreachable)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Appended>, Error>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if input.size_hint() == (1, Some(1)) {
                // A heartbeat, also one that confirms reads: opening a stream for it would cost more than a call.
                let Some(request) = input.next().await else { return Ok(futures::stream::empty().boxed()) };
                fault::pause(Point::PeerAppend).await;
                let answer = self.heartbeat(request).await?;
                return Ok(futures::stream::iter([Ok(answer)]).boxed());
            }
            let limit = self.peers.pacer.timing().election_timeout();
            if bug::planted(Bug::CommitWithoutQuorum) {
                let client = self.client()?;
                return Ok(input.then(move |request| append_or_forge(client.clone(), request, limit)).boxed());
            }
            let opened = async {
                fault::pause(Point::PeerAppend).await;
                let mut client = self.client()?;
                if client.has_framed_connection().await.map_err(|status| refused(&status))? {
                    return Ok(append_all(client, input).boxed());
                }
                let answers = within(limit, client.append_stream(input.map(convert::append_out)));
                Ok(answers.await?.boxed())
            };
            match opened.await {
                Ok(answers) => {
                    let (contacts, target) = (&self.peers.contacts, self.target);
                    Ok(answers.inspect_ok(move |_| contacts.note_answer(target)).then(appended).boxed())
                }
                Err(error) => {
                    // openraft opens the next stream at once when this one failed before it was read.
                    tokio::time::sleep(STREAM_ERROR_PAUSE).await;
                    Err(error)
                }
            }
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Error> {
        fault::pause(Point::PeerVote).await;
        // On a long link, a leader that connects only after its election would be silent for too long.
        self.env.spawn(self.client()?.connect());
        // A late vote is as good as any, until the election timer begins the next term.
        let is_impatient = TimingBug::FixedVoteTime.is_planted() || bug::planted(Bug::VoteWithoutQuorum);
        let limit = if is_impatient { Timing::default().election_min } else { ELECTION_ROUND_MAX };
        let message = convert::vote_request_out(&request);
        match self.call(limit, message, |mut client, message| async move { client.vote(message).await }).await {
            Ok(response) => convert::vote_response_in(response).map_err(unreachable),
            Err(_) if bug::planted(Bug::VoteWithoutQuorum) => {
                Ok(VoteResponse::new(request.vote, request.last_log_id, true))
            }
            Err(error) => Err(error),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let client = self.peers.snapshot_client(self.target, &self.address()).map_err(unreachable)?;
        if state_check::is_in_doubt(&self.mvcc, self.id) {
            // It leads no longer once another member can.
            return Err(unreachable("this member's own state is in doubt").into());
        }
        let _transfer = self.transfers.begin(self.target, snapshot.meta.last_log_id.map_or(0, |last| last.index()));
        let parts = transfer::snapshot_parts(self.env.clone(), vote, snapshot);
        let response = tokio::select! {
            biased;
            closed = cancel => return Err(closed.into()),
            response = transfer::send(client, parts) => response?,
        };
        Ok(SnapshotResponse::new(convert::vote_in(response.vote).map_err(unreachable)?))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, Error> {
        let message = peer::TransferRequest {
            from_leader: Some(convert::vote_out(request.from_leader())),
            to_node: *request.to_node_id(),
            last_log_id: request.last_log_id().map(convert::log_id_out),
        };
        let mut client = self.client()?;
        let response = within(self.peers.pacer.timing().request_max, client.transfer_leader(message)).await?;
        transfer_response_in(&request, response).map_err(unreachable)
    }
}

/// Pipelines AppendEntries: sends requests without waiting for the answers, which come in order.
fn append_all(
    client: Client,
    input: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static,
) -> impl Stream<Item = Result<peer::AppendResponse, Status>> {
    let answers = input.map(move |request| {
        let mut client = client.clone();
        async move { Ok(client.append(convert::append_out(request)).await?.into_inner()) }
    });
    answers.buffered(APPENDS_IN_FLIGHT_MAX)
}

async fn appended(answer: Result<peer::AppendResponse, Status>) -> Appended {
    match answer {
        Ok(answer) => convert::append_result_in(answer).map_err(unreachable),
        Err(status) => {
            tokio::time::sleep(STREAM_ERROR_PAUSE).await;
            Err(refused(&status))
        }
    }
}

/// openraft 1802 put back: a member that an append does not reach counts as if it had taken it.
async fn append_or_forge(
    mut client: Client,
    request: AppendEntriesRequest<TypeConfig>,
    limit: Duration,
) -> Result<AppendResult<TypeConfig>, Error> {
    let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
    match within(limit, client.append(convert::append_out(request))).await {
        Ok(answer) => convert::append_result_in(answer).map_err(unreachable),
        Err(_) => Ok(Ok(last)),
    }
}

fn transfer_response_in(
    request: &TransferLeaderRequest<TypeConfig>,
    response: peer::TransferResponse,
) -> Result<TransferLeaderResponse<TypeConfig>, Invalid> {
    if response.accepted {
        return Ok(Ok(()));
    }
    Ok(Err(match response.vote {
        Some(vote) => {
            TransferLeaderError::VoteChanged { expected: *request.from_leader(), actual: convert::vote_in(Some(vote))? }
        }
        None => TransferLeaderError::LogNotFlushed {
            expected: request.last_log_id().copied(),
            actual: response.flushed.map(convert::log_id_in),
        },
    }))
}
