//! The server side of a framed connection.

use std::{
    future::{Future, poll_fn},
    io,
    task::{Context, Poll, ready},
};

use futures::{SinkExt, StreamExt, stream::FuturesUnordered};
use keelstone_env::{BoxedIo, Env, GrpcStream};
use tokio::{io::AsyncReadExt, sync::watch};
use tonic::Status;

use super::{CALLS_RUNNING_MAX, PREFACE, SERVER_SILENCE_MAX, Wire, heartbeat::HeartbeatTimer, wire};
use crate::{
    RaftNode,
    peer::{self, answer::Result as Outcome, call::Method},
    transport::service::PeerHandler,
};

impl RaftNode {
    /// Serves a framed connection of another member until it ends. Any other connection is given back, for a
    /// gRPC server. Drop the future when the member stops.
    pub async fn serve_framed(&self, mut stream: GrpcStream) -> Option<GrpcStream> {
        match stream.take_preface(PREFACE).await {
            Ok(false) => return Some(stream),
            Ok(true) => {}
            // The other side sent no preface.
            Err(_) => return None,
        }
        let handler = PeerHandler::new(self.clone());
        let is_for_us = |cluster, member| handler.check_address(Some(cluster), Some(member));
        // The first bytes of a large append say nothing yet, but its sender has appended before.
        let leader = watch::Sender::new(None);
        let answer = |method: Method| {
            if let Method::Append(request) = &method {
                leader.send_if_modified(|known| std::mem::replace(known, request.vote) != request.vote);
            }
            handler.answer(method)
        };
        let arriving = || leader.borrow().iter().for_each(|vote| handler.note_leader(vote));
        if let Err(error) = serve(&self.core().env, stream.into_io(), is_for_us, answer, arriving).await {
            tracing::debug!(%error, "a connection from a member was closed");
        }
        self.core().peers.contacts.connection_ended.send_replace(());
        None
    }

    #[deprecated(since = "0.2.0", note = "use `serve_framed`")]
    pub async fn serve_line(&self, stream: GrpcStream) -> Option<GrpcStream> {
        self.serve_framed(stream).await
    }
}

/// Does the handshake and answers calls, until the other end hangs up or is silent. Calls `arriving` when it has
/// received a part of a call.
pub(super) async fn serve<F>(
    env: &Env,
    mut io: BoxedIo,
    is_for_us: impl FnOnce(u64, u64) -> Result<(), Status>,
    answer: impl Fn(Method) -> F,
    arriving: impl Fn(),
) -> io::Result<()>
where
    F: Future<Output = Result<Outcome, Status>>,
{
    let is_for_us = is_for_us(io.read_u64().await?, io.read_u64().await?);
    let mut wire = wire(io);
    wire.send(peer::Answer { id: 0, result: is_for_us.clone().err().map(refused) }).await?;
    if is_for_us.is_err() {
        return Ok(());
    }
    let run = |call: peer::Call| {
        let answered = call.method.map(&answer);
        async move {
            let result = match answered {
                Some(answered) => Some(answered.await.unwrap_or_else(refused)),
                None => None,
            };
            peer::Answer { id: call.id, result }
        }
    };
    let (running, heartbeat) = (FuturesUnordered::new(), HeartbeatTimer::new(env.clone()));
    let mut server = Server { wire, run, arriving, running, heartbeat, is_receiving: false };
    poll_fn(|cx| server.poll(cx)).await
}

fn refused(status: Status) -> Outcome {
    Outcome::Refused(peer::Refusal { code: status.code() as i32, text: status.message().to_owned() })
}

struct Server<R, A, F> {
    wire: Wire<peer::Call, peer::Answer>,
    run: R,
    arriving: A,
    running: FuturesUnordered<F>,
    heartbeat: HeartbeatTimer,
    /// A part of a call has arrived since the last tick.
    is_receiving: bool,
}

impl<R, A, F> Server<R, A, F>
where
    R: Fn(peer::Call) -> F,
    A: Fn(),
    F: Future<Output = peer::Answer>,
{
    /// Starts the calls that have arrived, in their order, and writes the answers that are ready. Ready when
    /// the connection has ended.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            while self.wire.poll_ready_unpin(cx)?.is_ready() {
                let Poll::Ready(Some(answer)) = self.running.poll_next_unpin(cx) else { break };
                self.wire.start_send_unpin(answer)?;
            }
            if self.running.len() >= CALLS_RUNNING_MAX {
                break;
            }
            match self.wire.poll_next_unpin(cx)? {
                Poll::Ready(Some(call)) => self.running.push((self.run)(call)),
                Poll::Ready(None) => return Poll::Ready(Ok(())),
                Poll::Pending => break,
            }
            self.heartbeat.reset();
        }
        if self.heartbeat.note_buffered(self.wire.read_buffer().len()) {
            self.is_receiving = true;
            (self.arriving)();
        }
        while let Poll::Ready(silence) = self.heartbeat.poll_tick(cx) {
            if silence > SERVER_SILENCE_MAX {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            // The caller's heartbeats wait behind its call.
            if std::mem::take(&mut self.is_receiving) {
                self.wire.start_send_unpin(peer::Answer::default())?;
            }
        }
        ready!(self.wire.poll_flush_unpin(cx))?;
        Poll::Pending
    }
}
