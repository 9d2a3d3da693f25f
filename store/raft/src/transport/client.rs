//! The RPC client by which one member calls another.

use std::ops::{Deref, DerefMut};

use tonic::{Response, Status, service::interceptor::InterceptedService, transport::Channel};

use crate::{
    peer::{self, answer::Result as Outcome, call::Method, peer_client::PeerClient},
    transport::{
        connection::{Destination, FramedConnection},
        peers::Address,
    },
};

type Grpc = PeerClient<InterceptedService<Channel, Address>>;

/// The RPCs of another member. The frequent ones use a framed connection if that member supports it; all
/// others use gRPC. Clones share their connections.
#[derive(Clone)]
pub(crate) struct Client {
    grpc: Grpc,
    /// For the calls that carry commands, which may be large.
    data: FramedConnection,
    /// For the small calls, which must not wait behind those.
    control: FramedConnection,
}

/// Defines the RPCs that prefer a framed connection and fall back to gRPC.
macro_rules! prefer_framed {
    ($($name:ident, $connection:ident, $rpc:ident, $method:ident, $request:ident -> $response:ident;)*) => {$(
        pub(crate) async fn $name(&mut self, request: peer::$request) -> Result<Response<peer::$response>, Status> {
            match self.$connection.call(Method::$method(request)).await? {
                Ok(Outcome::$method(response)) => Ok(Response::new(response)),
                Err(Method::$method(request)) => self.grpc.$rpc(request).await,
                _ => Err(Status::internal("the answer is to another call")),
            }
        }
    )*};
}

impl Client {
    pub(crate) fn new(grpc: Grpc, to: Destination) -> Self {
        Self { grpc, data: FramedConnection::new(to.clone()), control: FramedConnection::new(to) }
    }

    prefer_framed! {
        append, data, append, Append, AppendRequest -> AppendResponse;
        forward, data, forward, Forward, ForwardRequest -> ForwardResponse;
        heartbeat, control, append, Append, AppendRequest -> AppendResponse;
        read_index, control, read_index, ReadIndex, ReadIndexRequest -> ReadIndexResponse;
        current_vote, control, current_vote, CurrentVote, CurrentVoteRequest -> CurrentVoteResponse;
        lease, control, lease, Lease, LeaseRequest -> LeaseResponse;
    }

    /// Whether there is a framed connection, on which commands reach the other member in the order in which they are sent.
    ///
    /// # Errors
    /// If the other member cannot be reached.
    pub(crate) async fn has_framed_connection(&self) -> Result<bool, Status> {
        self.data.is_up().await
    }

    /// Establishes the framed connections before they are needed. A failure shows when they are.
    pub(crate) async fn connect(self) {
        let _ = tokio::join!(self.control.is_up(), self.data.is_up());
    }
}

/// All other RPCs, by gRPC.
impl Deref for Client {
    type Target = Grpc;

    fn deref(&self) -> &Grpc {
        &self.grpc
    }
}

impl DerefMut for Client {
    fn deref_mut(&mut self) -> &mut Grpc {
        &mut self.grpc
    }
}
