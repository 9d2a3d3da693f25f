//! The peer listener, which serves the other members.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, pin_mut};
use http::Request;
use hyper::body::Incoming;
use hyper_util::{rt::TokioTimer, server::conn::auto};
use keelstone_env::{Calls, Env, GrpcStream, Listener, TlsAcceptor, incoming};
use keelstone_raft::RaftNode;
use tokio::task::JoinHandle;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::{service::Routes, transport::server::Connected};
use tower::Service;

use crate::{constants::*, listeners::connection, member::Member};

/// A ping may wait behind the state that another member fetches over a thin link.
const PING_TIMEOUT: Duration = Duration::from_secs(60);

/// Serves the other members until this one has stopped; certificates with one of `refused_names` are turned away.
pub(crate) fn serve(
    env: &Env,
    member: &Arc<Member>,
    listener: Box<dyn Listener>,
    tls: Option<Arc<dyn TlsAcceptor>>,
    refused_names: Vec<String>,
) -> JoinHandle<()> {
    let stop = member.peers_stopping.clone();
    let routes = Routes::new(member.raft.peer_service()).prepare();
    let raft = member.raft.clone();
    let accepted = incoming(listener, tls);
    env.spawn(async move {
        let connections = TaskTracker::new();
        pin_mut!(accepted);
        loop {
            let next = tokio::select! {
                biased;
                () = stop.cancelled() => break,
                next = accepted.next() => next,
            };
            let Some(Ok(stream)) = next else { break };
            if stream.connect_info().identity.is_some_and(|peer| refused_names.contains(&peer.common_name)) {
                continue;
            }
            connections.spawn(serve_one(raft.clone(), routes.clone(), stream, stop.clone()));
        }
        connections.close();
        connections.wait().await;
    })
}

/// Serves one peer connection. Its streams never end by themselves: they are cut once the last answers are out.
async fn serve_one(raft: RaftNode, routes: Routes, stream: GrpcStream, stop: CancellationToken) {
    let ended = async {
        stop.cancelled().await;
        tokio::time::sleep(PEER_DRAIN_TIME_MAX).await;
    };
    let other = tokio::select! {
        biased;
        other = raft.serve_framed(stream) => other,
        () = ended => None,
    };
    let Some(stream) = other else { return };
    let service =
        |_: &Calls| hyper::service::service_fn(move |request: Request<Incoming>| routes.clone().call(request));
    connection::serve(stream, builder, service, &stop, PEER_DRAIN_TIME_MAX).await;
}

fn builder(calls: Calls) -> auto::Builder<Calls> {
    let mut builder = auto::Builder::new(calls).http2_only();
    builder
        .http2()
        .timer(TokioTimer::new())
        .auto_date_header(false)
        // A large fixed window would let a snapshot fill a thin link's queues for a minute.
        .adaptive_window(true)
        .keep_alive_interval(Some(HTTP2_PING_INTERVAL))
        .keep_alive_timeout(PING_TIMEOUT);
    builder
}
