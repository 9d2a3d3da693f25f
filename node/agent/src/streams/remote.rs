//! A remote command between a client's WebSocket and the SPDY streams of the runtime.

use std::{
    io,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use keelstone_env::Io;
use keelstone_machinery::status::ApiStatus;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    select,
    sync::Mutex,
    time::{MissedTickBehavior, interval, timeout},
};

use super::{
    channels::{self, Channel},
    socket::{FromClient, Gone, ToClient},
    spdy::{Frame, FrameReader, FrameWriter},
};
use crate::{
    constants::{PING_PERIOD, STREAM_PIECE_BYTES_MAX, STREAMS_IDLE_MAX, STREAMS_OPEN_WAIT},
    runtime::Streams,
};

/// Joins the two sides until one of them ends, and tells the client how the command has ended.
pub async fn join<C: Io>(mut to: ToClient<C>, mut from: FromClient<C>, runtime: impl Io, streams: Streams) {
    let (reader, writer) = tokio::io::split(runtime);
    let mut session = Session {
        from_runtime: FrameReader::new(reader),
        to_runtime: Mutex::new(FrameWriter::new(writer)),
        channels: Channel::of(streams),
        active: AtomicBool::new(true),
    };
    let ended = match timeout(STREAMS_OPEN_WAIT, session.open()).await {
        Ok(Ok(())) => session.run(&mut to, &mut from).await,
        Ok(Err(error)) => End::Broken(error.to_string()),
        Err(_) => End::Broken("timed out waiting for the streams to open".into()),
    };
    let why = match ended {
        End::Gone => return,
        End::Told => String::new(),
        End::Idle => "the connection was idle for too long".to_owned(),
        End::Broken(why) => format!("the container runtime closed the connection: {why}"),
    };
    if !why.is_empty() {
        let status = ApiStatus::internal(why).to_value().to_string();
        if to.send(Channel::Error.message(status.as_bytes())).await == Err(Gone) {
            return;
        }
    }
    to.close(from).await;
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum End {
    /// The client has gone.
    Gone,
    /// The runtime has told how the command ended.
    Told,
    Idle,
    /// The runtime has gone without a word about the command.
    Broken(String),
}

impl From<Gone> for End {
    fn from(_: Gone) -> Self {
        Self::Gone
    }
}

struct Session<R, W> {
    from_runtime: FrameReader<R>,
    to_runtime: Mutex<FrameWriter<W>>,
    /// In the order of their SPDY streams, whose numbers are 1, 3, 5...
    channels: Vec<Channel>,
    /// Somebody has said something since the last ping.
    active: AtomicBool,
}

fn stream_of(channels: &[Channel], channel: Channel) -> Option<u32> {
    channels.iter().position(|c| *c == channel).and_then(|index| u32::try_from(2 * index + 1).ok())
}

fn channel_of(channels: &[Channel], stream: u32) -> Option<Channel> {
    let index = usize::try_from(stream / 2).ok().filter(|_| stream % 2 == 1)?;
    channels.get(index).copied()
}

impl<R: AsyncRead + Unpin, W: AsyncWrite + Unpin> Session<R, W> {
    /// Opens the streams. Runtimes throw away what comes on one that they have not agreed to yet.
    async fn open(&mut self) -> io::Result<()> {
        let to_runtime = self.to_runtime.get_mut();
        for channel in &self.channels {
            let stream = stream_of(&self.channels, *channel).unwrap_or_default();
            let headers = vec![("streamtype".to_owned(), channel.stream_type().to_owned())];
            to_runtime.send(&Frame::SynStream { stream, headers, last: false }).await?;
        }
        let mut agreed = 0;
        while agreed < self.channels.len() {
            match self.from_runtime.next().await? {
                Some(Frame::SynReply { .. }) => agreed += 1,
                Some(ping @ Frame::Ping { .. }) => to_runtime.send(&ping).await?,
                Some(Frame::Reset { .. } | Frame::GoAway) | None => {
                    return Err(io::Error::other("a stream was refused"));
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    async fn run<C: Io>(&mut self, to: &mut ToClient<C>, from: &mut FromClient<C>) -> End {
        let Self { from_runtime, to_runtime, channels, active } = self;
        select! {
            end = output(from_runtime, to_runtime, channels, active, to) => end.unwrap_or_else(|end| end),
            () = input(from, to_runtime, channels, active) => End::Gone,
        }
    }
}

/// Passes on what the client says, until it goes.
async fn input<C: Io, W: AsyncWrite + Unpin>(
    from: &mut FromClient<C>,
    to_runtime: &Mutex<FrameWriter<W>>,
    channels: &[Channel],
    active: &AtomicBool,
) {
    let mut takes = true;
    while let Some(message) = from.next().await {
        active.store(true, Ordering::Relaxed);
        let Some(said) = channels::read(&message) else { continue };
        let Some(stream) = stream_of(channels, said.channel) else { continue };
        let mut rest = said.data;
        // Once the command has ended nobody takes its input; what it said last is still on its way to the client.
        while takes && (said.last || !rest.is_empty()) {
            let data = rest.split_to(rest.len().min(STREAM_PIECE_BYTES_MAX));
            let last = said.last && rest.is_empty();
            takes = to_runtime.lock().await.send(&Frame::Data { stream, data, last }).await.is_ok();
            if last {
                break;
            }
        }
    }
}

/// Passes on what the command says, until its end has been told.
async fn output<C: Io, R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    from_runtime: &mut FrameReader<R>,
    to_runtime: &Mutex<FrameWriter<W>>,
    channels: &[Channel],
    active: &AtomicBool,
    to: &mut ToClient<C>,
) -> Result<End, End> {
    let mut pings = interval(PING_PERIOD);
    pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut quiet = Duration::ZERO;
    let mut told = false;
    // Tells the client that the command runs.
    let first = channels.iter().copied().find(|c| matches!(c, Channel::Stdout | Channel::Stderr));
    to.send(first.unwrap_or(Channel::Error).message(b"")).await?;
    let gone = |told: bool, why: String| if told { End::Told } else { End::Broken(why) };
    loop {
        let frame = select! {
            frame = from_runtime.next() => frame,
            _ = pings.tick() => {
                quiet = if active.swap(false, Ordering::Relaxed) { Duration::ZERO } else { quiet + PING_PERIOD };
                if quiet > STREAMS_IDLE_MAX {
                    return Ok(End::Idle);
                }
                to.ping().await?;
                continue;
            }
        };
        match frame {
            Ok(Some(Frame::Data { stream, data, last })) => {
                active.store(true, Ordering::Relaxed);
                let Some(channel) = channel_of(channels, stream) else { continue };
                if !data.is_empty() {
                    told |= channel == Channel::Error;
                    to.send(channel.message(&data)).await?;
                }
                if last && channel == Channel::Error {
                    return Ok(gone(told, "the command's exit status was not reported".into()));
                }
            }
            Ok(Some(Frame::Reset { stream })) if channel_of(channels, stream) == Some(Channel::Error) => {
                return Ok(gone(told, "the command's streams were reset".into()));
            }
            // Never waits for a command that does not read: that one may wait for its output to be taken. A ping that
            // finds input on its way needs no answer.
            Ok(Some(ping @ Frame::Ping { .. })) => {
                if let Ok(mut to_runtime) = to_runtime.try_lock() {
                    let _ = to_runtime.send(&ping).await;
                }
            }
            Ok(Some(Frame::GoAway) | None) => return Ok(gone(told, "no reason was given".into())),
            Ok(Some(_)) => {}
            Err(error) => return Ok(gone(told, error.to_string())),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::{SinkExt, StreamExt};
    use tokio::{
        io::{DuplexStream, ReadHalf, WriteHalf, duplex},
        time::Instant,
    };
    use tokio_tungstenite::{
        WebSocketStream,
        tungstenite::{Message, protocol::Role},
    };

    use super::*;
    use crate::streams::socket;

    const ALL: Streams = Streams { stdin: true, stdout: true, stderr: true, tty: false };

    type FromAgent = FrameReader<ReadHalf<DuplexStream>>;
    type ToAgent = FrameWriter<WriteHalf<DuplexStream>>;

    /// A client, and a runtime that has agreed to all streams: 1 error, 3 stdin, 5 stdout, 7 stderr.
    async fn joined() -> (WebSocketStream<DuplexStream>, FromAgent, ToAgent) {
        let ((client, near), (far, runtime)) = (duplex(1 << 10), duplex(1 << 10));
        tokio::spawn(async move {
            let (to, from) = socket::open(near).await;
            join(to, from, far, ALL).await;
        });
        let (reader, writer) = tokio::io::split(runtime);
        let (mut from_agent, mut to_agent) = (FrameReader::new(reader), FrameWriter::new(writer));
        for (number, kind) in [(1, "error"), (3, "stdin"), (5, "stdout"), (7, "stderr")] {
            let headers = vec![("streamtype".to_owned(), kind.to_owned())];
            let opened = from_agent.next().await.unwrap();
            assert_eq!(opened, Some(Frame::SynStream { stream: number, headers, last: false }));
            to_agent.send(&Frame::SynReply { stream: number, headers: Vec::new(), last: false }).await.unwrap();
        }
        let client = WebSocketStream::from_raw_socket(client, Role::Client, None).await;
        (client, from_agent, to_agent)
    }

    fn data(stream: u32, data: &'static str, last: bool) -> Frame {
        Frame::Data { stream, data: Bytes::from(data), last }
    }

    /// The messages that the client receives until the end, without pings: the channel and the text of each.
    async fn heard(client: &mut WebSocketStream<DuplexStream>) -> Vec<(u8, String)> {
        let mut heard = Vec::new();
        while let Some(Ok(message)) = client.next().await {
            if let Message::Binary(message) = message {
                heard.push((message[0], String::from_utf8_lossy(&message[1..]).into_owned()));
            }
        }
        heard
    }

    #[tokio::test]
    async fn input_can_end_alone_and_the_end_comes_last() {
        let (mut client, mut from_agent, mut to_agent) = joined().await;
        for message in [&b"\0hello"[..], b"\x02nonsense", b"\xff\0"] {
            client.send(Message::binary(message.to_vec())).await.unwrap();
        }
        assert_eq!(from_agent.next().await.unwrap(), Some(data(3, "hello", false)));
        assert_eq!(from_agent.next().await.unwrap(), Some(data(3, "", true)));
        to_agent.send(&Frame::Ping { id: 2 }).await.unwrap();
        assert_eq!(from_agent.next().await.unwrap(), Some(Frame::Ping { id: 2 }));
        for frame in [data(5, "out", false), data(7, "err", true), data(1, "{}", false), Frame::Reset { stream: 1 }] {
            to_agent.send(&frame).await.unwrap();
        }
        let wanted = [(1, ""), (1, "out"), (2, "err"), (3, "{}")].map(|(n, text)| (n, text.to_owned()));
        assert_eq!(heard(&mut client).await, wanted);
    }

    #[tokio::test]
    async fn a_client_that_goes_ends_the_streams() {
        let (client, mut from_agent, _to_agent) = joined().await;
        drop(client);
        assert!(matches!(from_agent.next().await, Ok(None) | Err(_)));
    }

    #[tokio::test]
    async fn a_runtime_that_goes_is_a_failure() {
        let (mut client, from_agent, to_agent) = joined().await;
        drop((from_agent, to_agent));
        let heard = heard(&mut client).await;
        let (channel, status) = heard.last().unwrap();
        assert_eq!(*channel, 3);
        assert!(status.contains("\"Failure\"") && status.contains("closed the connection"), "{status}");
    }

    #[tokio::test(start_paused = true)]
    async fn silence_is_broken_by_pings_and_ends_after_hours() {
        let (mut client, _from_agent, _to_agent) = joined().await;
        let (began, mut pings) = (Instant::now(), 0_u32);
        let status = loop {
            match client.next().await.unwrap().unwrap() {
                Message::Ping(_) => pings += 1,
                Message::Binary(message) if message[0] == 3 => break message,
                _ => {}
            }
        };
        assert!(began.elapsed() >= STREAMS_IDLE_MAX && began.elapsed() < STREAMS_IDLE_MAX + 3 * PING_PERIOD);
        assert!(pings >= (STREAMS_IDLE_MAX.as_secs() / PING_PERIOD.as_secs()) as u32);
        assert!(String::from_utf8_lossy(&status).contains("idle for too long"));
    }

    #[tokio::test]
    async fn a_slow_client_slows_the_command_down() {
        let (_client, _from_agent, mut to_agent) = joined().await;
        let much = Frame::Data { stream: 5, data: vec![b'x'; 1 << 20].into(), last: false };
        let sending = timeout(Duration::from_millis(200), to_agent.send(&much)).await;
        assert!(sending.is_err(), "nobody has read it, and nobody may keep it");
    }
}
