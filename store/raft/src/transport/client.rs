//! The RPC client by which one member calls another.

use std::ops::{Deref, DerefMut};

use tonic::{service::interceptor::InterceptedService, transport::Channel, Response, Status};

use crate::{
    peer::{self, answer::Result as Outcome, call::Method, peer_client::PeerClient},
    transport::{connection::FramedConnection, peers::Address},
};

type Grpc = PeerClient<InterceptedService<Channel, Address>>;

/// The RPCs of another member. The frequent ones use the framed connection if that member supports it; all
/// others use gRPC. Clones share their connections.
#[derive(Clone)]
pub(crate) struct Client {
    grpc: Grpc,
    connection: FramedConnection,
}

/// Defines the RPCs that prefer the framed connection and fall back to gRPC.
macro_rules! prefer_framed {
    ($($name:ident, $method:ident, $request:ident -> $response:ident;)*) => {$(
        pub(crate) async fn $name(&mut self, request: peer::$request) -> Result<Response<peer::$response>, Status> {
            match self.connection.call(Method::$method(request)).await? {
                Ok(Outcome::$method(response)) => Ok(Response::new(response)),
                Err(Method::$method(request)) => self.grpc.$name(request).await,
                _ => Err(Status::internal("the answer is to another call")),
            }
        }
    )*};
}

impl Client {
    pub(crate) fn new(grpc: Grpc, connection: FramedConnection) -> Self {
        Self { grpc, connection }
    }

    prefer_framed! {
        append, Append, AppendRequest -> AppendResponse;
        forward, Forward, ForwardRequest -> ForwardResponse;
        read_index, ReadIndex, ReadIndexRequest -> ReadIndexResponse;
        current_vote, CurrentVote, CurrentVoteRequest -> CurrentVoteResponse;
        lease, Lease, LeaseRequest -> LeaseResponse;
    }

    /// Whether there is a framed connection, on which calls reach the other member in the order in which they are made.
    ///
    /// # Errors
    /// If the other member cannot be reached.
    pub(crate) async fn has_framed_connection(&self) -> Result<bool, Status> {
        self.connection.is_up().await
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
