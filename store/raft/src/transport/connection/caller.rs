//! The client side of a framed connection.

use std::{
    collections::BTreeMap,
    future::poll_fn,
    io,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll, ready},
};

use futures::{
    FutureExt, SinkExt, StreamExt,
    future::{BoxFuture, Shared},
};
use keelstone_env::{Env, TlsConnector, dial};
use tokio::{
    io::AsyncWriteExt,
    sync::{mpsc, oneshot, watch},
    time::Instant,
};
use tonic::{Code, Status};

use super::{
    CALLER_SILENCE_MAX, CALLS_QUEUED_MAX, CONNECT_TIME_MAX, GRPC_FALLBACK_TIME, PREFACE, Wire,
    heartbeat::HeartbeatTimer, wire,
};
use crate::{
    pace::Pacer,
    peer::{self, answer::Result as Outcome, call::Method},
};

/// The member that a connection is for, and how to reach it.
#[derive(Clone)]
pub(crate) struct Destination {
    pub env: Env,
    /// `host:port`
    pub address: String,
    pub tls: Option<Arc<dyn TlsConnector>>,
    pub cluster: u64,
    pub member: u64,
    /// Signalled when a connection to the member ends.
    pub ended: watch::Sender<()>,
    pub pacer: Pacer,
}

/// The framed connection to one member, shared by all its callers. It connects at first use, and reconnects
/// when it has broken.
#[derive(Clone)]
pub(crate) struct FramedConnection {
    to: Arc<Destination>,
    state: Arc<Mutex<Option<Shared<BoxFuture<'static, State>>>>>,
}

#[derive(Clone)]
enum State {
    Up(mpsc::Sender<Calling>),
    /// The member does not support framed connections. gRPC is used until this time, then the connection is retried.
    GrpcUntil(Instant),
    Down(Arc<io::Error>),
}

struct Calling {
    method: Method,
    reply: oneshot::Sender<Outcome>,
}

/// Connecting failed: the call certainly never left this member.
#[derive(Debug, thiserror::Error)]
#[error("no connection")]
struct NotConnected(#[source] Arc<io::Error>);

fn not_connected(error: Arc<io::Error>) -> Status {
    let mut status = Status::unavailable(format!("no connection: {error}"));
    status.set_source(Arc::new(NotConnected(error)));
    status
}

/// True if the call certainly never left this member.
pub(crate) fn never_connected(cause: &(dyn std::error::Error + 'static)) -> bool {
    cause.is::<NotConnected>()
}

impl State {
    fn is_over(&self, now: Instant) -> bool {
        match self {
            Self::Up(calls) => calls.is_closed(),
            Self::GrpcUntil(end) => now >= *end,
            Self::Down(_) => true,
        }
    }
}

impl FramedConnection {
    pub fn new(to: Destination) -> Self {
        Self { to: Arc::new(to), state: Arc::default() }
    }

    /// Whether the member accepts a framed connection, which is then established.
    ///
    /// # Errors
    /// If the member cannot be reached.
    pub async fn is_up(&self) -> Result<bool, Status> {
        Ok(self.calls().await?.is_some())
    }

    /// Calls the member; gives the method back if the caller must fall back to gRPC.
    pub async fn call(&self, method: Method) -> Result<Result<Outcome, Method>, Status> {
        let Some(calls) = self.calls().await? else { return Ok(Err(method)) };
        let (reply, outcome) = oneshot::channel();
        let queued = calls.send(Calling { method, reply }).await;
        queued.map_err(|_| not_connected(Arc::new(io::ErrorKind::NotConnected.into())))?;
        match outcome.await.map_err(|_| Status::unavailable("the connection to the member was closed"))? {
            Outcome::Refused(peer::Refusal { code, text }) => Err(Status::new(Code::from_i32(code), text)),
            outcome => Ok(Ok(outcome)),
        }
    }

    async fn calls(&self) -> Result<Option<mpsc::Sender<Calling>>, Status> {
        match self.state().await {
            State::Up(calls) => Ok(Some(calls)),
            State::GrpcUntil(_) => Ok(None),
            State::Down(error) => Err(not_connected(error)),
        }
    }

    /// The connection's state. Callers that arrive while it is being established wait for the same attempt.
    fn state(&self) -> Shared<BoxFuture<'static, State>> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        match &*state {
            Some(known) if !known.peek().is_some_and(|state| state.is_over(self.to.env.now())) => known.clone(),
            _ => state.insert(connect(Arc::clone(&self.to)).boxed().shared()).clone(),
        }
    }
}

async fn connect(to: Arc<Destination>) -> State {
    let io = match dial(&to.env, &to.address, to.tls.as_deref(), CONNECT_TIME_MAX).await {
        Ok(io) => io,
        Err(error) => return State::Down(Arc::new(error)),
    };
    let mut wire = wire(io);
    match tokio::time::timeout(CONNECT_TIME_MAX, handshake(&mut wire, &to)).await {
        Ok(Ok(None)) => {
            let (calls, new) = mpsc::channel(CALLS_QUEUED_MAX);
            to.env.spawn(run(wire, new, Arc::clone(&to)));
            State::Up(calls)
        }
        Ok(Ok(Some(refusal))) => State::Down(Arc::new(io::Error::other(refusal))),
        Ok(Err(_)) => State::GrpcUntil(to.env.now() + GRPC_FALLBACK_TIME),
        Err(_) => State::Down(Arc::new(io::ErrorKind::TimedOut.into())),
    }
}

/// The handshake: names the cluster and member that the connection is for. Returns the reason if the other
/// side refuses.
async fn handshake(wire: &mut Wire<peer::Answer, peer::Call>, to: &Destination) -> io::Result<Option<String>> {
    let head = [&PREFACE[..], &to.cluster.to_be_bytes(), &to.member.to_be_bytes()].concat();
    wire.get_mut().write_all(&head).await?;
    wire.get_mut().flush().await?;
    let answer = wire.next().await.ok_or(io::ErrorKind::UnexpectedEof)??;
    Ok(match answer.result {
        Some(Outcome::Refused(refusal)) => Some(refusal.text),
        _ => None,
    })
}

async fn run(wire: Wire<peer::Answer, peer::Call>, new: mpsc::Receiver<Calling>, to: Arc<Destination>) {
    let heartbeat = HeartbeatTimer::new(to.env.clone());
    let mut caller = Caller { to, wire, new, waiting: BTreeMap::new(), last_id: 0, heartbeat };
    // Callers that wait for an answer learn of the end when their reply channel is dropped.
    if let Err(error) = poll_fn(|cx| caller.poll(cx)).await {
        tracing::debug!(%error, "the connection to a member was closed");
        caller.to.ended.send_replace(());
    }
}

struct Caller {
    to: Arc<Destination>,
    wire: Wire<peer::Answer, peer::Call>,
    new: mpsc::Receiver<Calling>,
    /// The callers that wait for an answer, by the call's id.
    waiting: BTreeMap<u64, oneshot::Sender<Outcome>>,
    last_id: u64,
    heartbeat: HeartbeatTimer,
}

impl Caller {
    /// Writes new calls, delivers the answers that have arrived, and sends a heartbeat if the member is
    /// silent. Ready when the connection has ended, or all its handles are dropped.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            while self.wire.poll_ready_unpin(cx)?.is_ready() {
                match self.new.poll_recv(cx) {
                    Poll::Ready(Some(Calling { method, reply })) => self.send(Some(method), Some(reply))?,
                    Poll::Ready(None) => return Poll::Ready(Ok(())),
                    Poll::Pending => break,
                }
            }
            match self.wire.poll_next_unpin(cx)? {
                Poll::Ready(Some(peer::Answer { id, result })) => {
                    if let (Some(reply), Some(outcome)) = (self.waiting.remove(&id), result) {
                        // The caller may have gone away.
                        let _ = reply.send(outcome);
                    }
                }
                Poll::Ready(None) => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
                Poll::Pending => break,
            }
            self.heartbeat.reset();
        }
        self.heartbeat.note_buffered(self.wire.read_buffer().len());
        while let Poll::Ready(silence) = self.heartbeat.poll_tick(cx) {
            if silence > CALLER_SILENCE_MAX + self.to.pacer.link_timeout(self.to.member) {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            if !silence.is_zero() {
                self.send(None, None)?;
            }
        }
        ready!(self.wire.poll_flush_unpin(cx))?;
        Poll::Pending
    }

    fn send(&mut self, method: Option<Method>, reply: Option<oneshot::Sender<Outcome>>) -> io::Result<()> {
        self.last_id += 1;
        self.waiting.extend(reply.map(|reply| (self.last_id, reply)));
        self.wire.start_send_unpin(peer::Call { id: self.last_id, method })
    }
}
