//! One direction of a link with a limited rate. Each connection has a send buffer, as a socket has. The connections
//! take turns to put packets into one queue, which drains at the link's rate. So a small message waits for the queue
//! if it has a connection of its own, and for the whole send buffer if it follows a large one on the same connection.

use std::{
    collections::VecDeque,
    io,
    sync::{Arc, Mutex, MutexGuard, Weak},
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::{Buf, BytesMut};
use tokio::time::{Instant, sleep_until};
use turmoil::net::TcpStream;

/// The bytes that a connection accepts ahead of the link; further writes wait.
const SEND_BUFFER_BYTES_MAX: usize = 256 << 10;
/// The bytes in the link's queue; further packets wait in their send buffers.
const QUEUE_BYTES_MAX: usize = 32 << 10;
/// Larger than a real packet, which saves events.
const PACKET_BYTES_MAX: usize = 4 << 10;
/// Time must pass even while a tiny packet is sent again and again to a closed window.
const PACKET_TIME_MIN: Duration = Duration::from_micros(50);
/// Timers are no finer, so packets that are due within this time leave together.
const TIMER_RESOLUTION: Duration = Duration::from_millis(1);

/// The speed of a link in one direction. The default has no delay and no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkSpeed {
    /// turmoil delays the segments. This adds the answers to attempts to connect, which turmoil gives at once.
    pub one_way: Duration,
    /// 0: no limit.
    pub kbit_s: u64,
}

impl LinkSpeed {
    pub fn new(one_way: Duration, kbit_s: u64) -> Self {
        Self { one_way, kbit_s }
    }

    /// How long the link takes to send so many bytes.
    pub fn time_for(self, bytes: u64) -> Duration {
        Duration::from_micros((bytes * 8_000).checked_div(self.kbit_s).unwrap_or(0))
    }

    /// How long a packet waits in a full queue.
    pub fn queue_time(self) -> Duration {
        self.time_for(QUEUE_BYTES_MAX as u64)
    }
}

/// The link from one host to another. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Link(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    speed: LinkSpeed,
    /// Owned by the task that sends, so that the end of the process closes the connections.
    traffic: Weak<Mutex<Traffic>>,
}

#[derive(Default)]
struct Traffic {
    /// The connections with bytes that are not in the queue yet, in the order of their turns.
    waiting: VecDeque<Flow>,
    /// Each packet is the next so many bytes of a connection's send buffer.
    queue: VecDeque<(Flow, usize)>,
    queued_bytes: usize,
}

/// A connection with its send buffer. It is closed when its owner has dropped it and the buffer is empty.
#[derive(Clone)]
pub(crate) struct Flow(Arc<Mutex<Socket>>);

pub(crate) struct Socket {
    pub stream: TcpStream,
    unsent: BytesMut,
    /// So many of the first unsent bytes are in the link's queue.
    queued_bytes: usize,
    is_waiting: bool,
    is_dropped: bool,
    is_broken: bool,
    writer: Option<Waker>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no panic while a link is locked")
}

impl Flow {
    pub fn new(stream: TcpStream) -> Self {
        Self(Arc::new(Mutex::new(Socket {
            stream,
            unsent: BytesMut::new(),
            queued_bytes: 0,
            is_waiting: false,
            is_dropped: false,
            is_broken: false,
            writer: None,
        })))
    }

    pub fn socket(&self) -> MutexGuard<'_, Socket> {
        lock(&self.0)
    }
}

impl Socket {
    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Ready once the send buffer is empty.
    pub fn poll_sent(&mut self, cx: &Context<'_>) -> Poll<()> {
        if !self.has_unsent() {
            return Poll::Ready(());
        }
        self.writer = Some(cx.waker().clone());
        Poll::Pending
    }

    /// The owner is gone. The rest is still sent, unless the connection was reset.
    pub fn abandon(&mut self, is_reset: bool) {
        self.is_dropped = true;
        if is_reset {
            self.discard();
        }
    }

    fn discard(&mut self) {
        (self.is_broken, self.queued_bytes) = (true, 0);
        self.unsent.clear();
    }

    /// Hands a packet that has passed the link to turmoil.
    fn deliver(&mut self, bytes: usize) {
        if self.is_broken {
            return;
        }
        self.queued_bytes -= bytes;
        match self.stream.try_write(&self.unsent[..bytes]) {
            Ok(written) => self.unsent.advance(written),
            // The receiver's window is closed: the bytes are sent again.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && !self.is_dropped => {}
            Err(_) => self.discard(),
        }
        if let Some(writer) = self.writer.take() {
            writer.wake();
        }
    }
}

impl Traffic {
    /// Gives the connection a turn if it has bytes for the queue.
    fn offer(&mut self, flow: &Flow) {
        let mut socket = flow.socket();
        if socket.unsent.len() > socket.queued_bytes && !std::mem::replace(&mut socket.is_waiting, true) {
            self.waiting.push_back(flow.clone());
        }
    }

    /// Fills the queue, and takes its first packet.
    fn next(&mut self) -> Option<(Flow, usize)> {
        while self.queued_bytes + PACKET_BYTES_MAX <= QUEUE_BYTES_MAX {
            let Some(flow) = self.waiting.pop_front() else { break };
            let mut socket = flow.socket();
            let bytes = (socket.unsent.len() - socket.queued_bytes).min(PACKET_BYTES_MAX);
            socket.queued_bytes += bytes;
            socket.is_waiting = false;
            drop(socket);
            self.offer(&flow);
            self.queued_bytes += bytes;
            self.queue.push_back((flow, bytes));
        }
        self.queue.pop_front().inspect(|(_, bytes)| self.queued_bytes -= bytes)
    }
}

impl Link {
    pub fn speed(&self) -> LinkSpeed {
        lock(&self.0).speed
    }

    pub fn set_speed(&self, speed: LinkSpeed) {
        lock(&self.0).speed = speed;
    }

    /// Takes as much of `data` as the connection's send buffer has room for.
    pub fn poll_send(&self, cx: &Context<'_>, flow: &Flow, data: &[u8]) -> Poll<io::Result<usize>> {
        let mut socket = flow.socket();
        if socket.is_broken {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let room = SEND_BUFFER_BYTES_MAX - socket.unsent.len();
        if room == 0 {
            socket.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let taken = room.min(data.len());
        socket.unsent.extend_from_slice(&data[..taken]);
        drop(socket);
        lock(&self.traffic()).offer(flow);
        Poll::Ready(Ok(taken))
    }

    /// Starts the task that sends, unless it runs.
    fn traffic(&self) -> Arc<Mutex<Traffic>> {
        let mut state = lock(&self.0);
        state.traffic.upgrade().unwrap_or_else(|| {
            let traffic = Arc::default();
            state.traffic = Arc::downgrade(&traffic);
            tokio::spawn(self.clone().send(Arc::clone(&traffic)));
            traffic
        })
    }

    /// Runs until the link is idle.
    async fn send(self, traffic: Arc<Mutex<Traffic>>) {
        let mut free_at = Instant::now();
        loop {
            let next = lock(&traffic).next();
            match next {
                Some((flow, bytes)) => {
                    free_at += self.speed().time_for(bytes as u64).max(PACKET_TIME_MIN);
                    if free_at > Instant::now() + TIMER_RESOLUTION {
                        sleep_until(free_at).await;
                    }
                    flow.socket().deliver(bytes);
                    lock(&traffic).offer(&flow);
                }
                None if free_at > Instant::now() => sleep_until(free_at).await,
                None => return,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::RefCell, rc::Rc};

    use keelstone_env::Env;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::{Host, clock::elapsed};

    /// 125,000 bytes a second.
    const KBIT_S: u64 = 1_000;

    /// Runs `sender` on a thin link. Returns, for each connection in the order of their ends, its bytes and when it ended.
    fn received<F>(sender: impl FnOnce(Env) -> F) -> Vec<(usize, f64)>
    where
        F: std::future::Future<Output = io::Result<()>> + 'static,
    {
        let mut sim = turmoil::Builder::new().max_message_latency(Duration::ZERO).build();
        let (from, to) = (Host::new(1, "from", 0), Host::new(1, "to", 0));
        from.connections.set_link_speed("to", LinkSpeed::new(Duration::ZERO, KBIT_S));
        let ends = Rc::new(RefCell::new(Vec::new()));
        let noted = Rc::clone(&ends);
        sim.host("to", move || {
            let (env, noted) = (to.env(), Rc::clone(&noted));
            async move {
                let listener = env.net().bind("to:1").await?;
                loop {
                    let (mut io, noted) = (listener.accept().await?.0, Rc::clone(&noted));
                    tokio::task::spawn_local(async move {
                        let mut all = Vec::new();
                        io.read_to_end(&mut all).await.unwrap();
                        assert!(all == pattern(all.len()), "the bytes are in order");
                        noted.borrow_mut().push((all.len(), elapsed().as_secs_f64()));
                    });
                }
            }
        });
        let sending = sender(from.env());
        sim.client("from", async move {
            sending.await?;
            sleep_until(Instant::now() + Duration::from_secs(4)).await;
            Ok(())
        });
        sim.run().unwrap();
        ends.take()
    }

    fn pattern(bytes: usize) -> Vec<u8> {
        (0..bytes).map(|i| (i % 251) as u8).collect()
    }

    async fn send(env: &Env, bytes: usize) -> io::Result<()> {
        env.net().connect("to", 1).await?.write_all(&pattern(bytes)).await
    }

    #[test]
    fn connections_share_the_rate() {
        let ends = received(|env| async move { tokio::try_join!(send(&env, 125_000), send(&env, 250_000)).map(drop) });
        let [(125_000, first_s), (250_000, second_s)] = ends[..] else { panic!("{ends:?}") };
        assert!((1.7..2.3).contains(&first_s) && (3.0..3.1).contains(&second_s), "{ends:?}");
    }

    #[test]
    fn a_writer_waits_for_its_send_buffer_and_another_connection_only_for_the_queue() {
        let ends = received(|env| async move {
            send(&env, SEND_BUFFER_BYTES_MAX + 125_000).await?;
            assert!((1.0..1.1).contains(&elapsed().as_secs_f64()), "{:?}", elapsed());
            send(&env, 10).await
        });
        let [(10, small_s), (_, large_s)] = ends[..] else { panic!("{ends:?}") };
        assert!((1.2..1.4).contains(&small_s) && large_s > 3.0, "{ends:?}");
    }
}
